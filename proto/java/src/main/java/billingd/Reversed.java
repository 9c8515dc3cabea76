package billingd;

/**
 * A return or a refund is undone: the dispute is won, or the refund has failed. Report both with
 * their dates, or a person must say which is newer.
 *
 * @param paymentId the provider's id of the payment
 * @param reversedId the provider's id of the return or the refund
 */
public record Reversed(String paymentId, String reversedId) implements PaymentEvent {}
