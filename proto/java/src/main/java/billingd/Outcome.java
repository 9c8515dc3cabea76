package billingd;

/**
 * What became of one request to the provider. No outcome checks its fields when it is built,
 * because an exception there would lose a payment. The audit log keeps the texts, so put no secrets
 * in them.
 */
public sealed interface Outcome extends SendOutcome
        permits Charged, Pending, Declined, NotSent, Unknown {}
