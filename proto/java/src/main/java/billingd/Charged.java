package billingd;

/**
 * The customer was charged.
 *
 * @param paymentId the provider's id of the payment. Null: the cluster derives one from the key
 * @param amountMinor what was taken. Null: the amount of the permission
 * @param currency the ISO 4217 code in upper case. Null: the invoice's
 */
public record Charged(String paymentId, Long amountMinor, String currency)
        implements PaymentStatus {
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

    /** A payment of this amount, which may be null. */
    public Charged(String paymentId, Long amountMinor) {
        this(paymentId, amountMinor, null);
    }

    /** A payment of this amount in this currency. */
    public Charged(String paymentId, long amountMinor, String currency) {
        this(paymentId, Long.valueOf(amountMinor), currency);
    }
}
