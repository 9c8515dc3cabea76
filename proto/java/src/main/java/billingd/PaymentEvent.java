package billingd;

/** What has become of a payment after its request, as a webhook tells it. */
public sealed interface PaymentEvent permits PaymentStatus, Returned, Refunded, Reversed {
    /** The provider's id of the payment. An event must have one. */
    String paymentId();
}
