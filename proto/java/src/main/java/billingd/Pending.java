package billingd;

import java.time.Duration;

/**
 * The provider decides later, as with a bank debit. No attempt follows until news or a look-up
 * brings the outcome.
 *
 * @param paymentId the provider's id of the payment. Without one, the outcome is unknown
 * @param expectedIn the time until its expected end, or null. A person is asked three days after
 *     that, and after 21 days at the latest
 * @param currency the ISO 4217 code in upper case. Null: the invoice's
 */
public record Pending(String paymentId, Duration expectedIn, String currency)
        implements PaymentStatus {
    /** A payment without an expected end. */
    public Pending(String paymentId) {
        this(paymentId, null);
    }

    /** A payment in the invoice's currency. */
    public Pending(String paymentId, Duration expectedIn) {
        this(paymentId, expectedIn, null);
    }
}
