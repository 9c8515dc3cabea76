package billingd;

/**
 * You have given money back. It returns an overpayment, is goodwill, or needs a person.
 *
 * @param paymentId the provider's id of the payment
 * @param refundId the provider's id of the refund. If it is the payment's, a person is asked
 * @param amountMinor what has gone back
 */
public record Refunded(String paymentId, String refundId, long amountMinor)
        implements PaymentEvent, LookUpAnswer {}
