package billingd;

import java.time.Instant;

/**
 * One entry of {@link AllFound}.
 *
 * @param status a payment, a return, a refund or a reversal. It needs the payment's id
 * @param reference the reference or key that the provider shows with it. Null: it shows none. Such
 *     a payment needs a person, unless it states the invoice's customer, currency and amount due
 * @param at the provider's time of this status, or null
 * @param customerId your id of the customer who has paid, or null
 * @param purpose what a {@link Refunded} was for, or null
 */
public record Found(
        PaymentEvent status,
        String reference,
        Instant at,
        String customerId,
        RefundPurpose purpose) {
    /** An entry without a date or a customer. */
    public Found(PaymentEvent status, String reference) {
        this(status, reference, null, null, null);
    }

    /** An entry without a purpose. */
    public Found(PaymentEvent status, String reference, Instant at, String customerId) {
        this(status, reference, at, customerId, null);
    }
}
