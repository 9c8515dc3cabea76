package billingd;

/**
 * What a {@link ChargeFunction} returns: the {@link PaymentStatus} of the provider's payment, or
 * another {@link Outcome} if there is no payment.
 */
public sealed interface SendOutcome permits PaymentStatus, Outcome {}
