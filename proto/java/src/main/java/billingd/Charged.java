package billingd;

/**
 * The customer was charged.
 *
 * @param paymentId the provider's id of the payment. Null: the cluster derives one from the key
 * @param amountMinor what was taken. Null: the amount of the permission
 */
public record Charged(String paymentId, Long amountMinor) implements PaymentStatus {
    /** A payment at a provider that gives no ids. */
    public Charged() {
        this(null, null);
    }

    /** A payment of the permitted amount. */
    public Charged(String paymentId) {
        this(paymentId, null);
    }

    /** A payment of this amount. */
    public Charged(String paymentId, long amountMinor) {
        this(paymentId, Long.valueOf(amountMinor));
    }
}
