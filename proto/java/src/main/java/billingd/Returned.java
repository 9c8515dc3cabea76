package billingd;

/**
 * The bank has taken money back. It is owed again, and charged only after a retry.
 *
 * @param paymentId the provider's id of the payment
 * @param returnId the provider's id of the return. If it is the payment's, a person is asked
 * @param amountMinor what has gone back
 */
public record Returned(String paymentId, String returnId, long amountMinor)
        implements PaymentEvent, LookUpAnswer {}
