package billingd;

/**
 * What became of one request to the provider: the {@link PaymentStatus} of its payment, or why
 * there is none. No outcome checks its fields when it is built, because an exception there would
 * lose a payment. The audit log keeps the texts, so put no secrets in them.
 */
public sealed interface SendOutcome permits PaymentStatus, Declined, NotSent, NoAnswer, Unknown {}
