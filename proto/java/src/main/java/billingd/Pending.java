package billingd;

import java.time.Duration;

/**
 * The provider decides later, as with a bank debit. No attempt follows until news or a look-up
 * brings the outcome.
 *
 * @param paymentId the provider's id of the payment. Without one, the outcome is unknown
 * @param expectedIn the time until its expected end, or null. A person is asked three days after
 *     that, and after 21 days at the latest
 */
public record Pending(String paymentId, Duration expectedIn) implements PaymentStatus {
    /** A payment without an expected end. */
    public Pending(String paymentId) {
        this(paymentId, null);
    }
}
