package billingd;

/**
 * You have given money back. {@link Client#reportRefund} and {@link Found} also take its {@link
 * RefundPurpose}.
 *
 * <p>Without a purpose, it is goodwill if the invoice has one payment, and was never overpaid or
 * lowered. Otherwise it returns an overpayment, and a person decides about any rest.
 *
 * @param paymentId the provider's id of the payment
 * @param refundId the provider's id of the refund. If it is the payment's, a person is asked
 * @param amountMinor what has gone back
 */
public record Refunded(String paymentId, String refundId, long amountMinor)
        implements PaymentEvent, LookUpAnswer {}
