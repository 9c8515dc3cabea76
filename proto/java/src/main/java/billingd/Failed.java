package billingd;

import java.time.Duration;

/**
 * A payment has failed for good. While the provider may retry it, it is {@link Pending}.
 *
 * @param paymentId the provider's id of the payment
 * @param code the provider's code, such as {@code insufficient_funds}
 * @param retryIn the wait, of at most 31 days. Null: a day, or the wait of {@link Declined} if a
 *     {@link ChargeFunction} returns this
 * @param never no further attempt follows, and the invoice needs a person
 */
public record Failed(String paymentId, String code, Duration retryIn, boolean never)
        implements PaymentStatus {
    /** A failure with the default wait. */
    public Failed(String paymentId, String code) {
        this(paymentId, code, null, false);
    }

    /** A failure with your own wait. */
    public Failed(String paymentId, String code, Duration retryIn) {
        this(paymentId, code, retryIn, false);
    }

    /** A failure after which no attempt may follow, for example for a closed account. */
    public static Failed never(String paymentId, String code) {
        return new Failed(paymentId, code, null, true);
    }
}
