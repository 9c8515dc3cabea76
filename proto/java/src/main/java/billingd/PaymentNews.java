package billingd;

/** What has become of a payment after its request, as a webhook tells it. */
public sealed interface PaymentNews permits PaymentStatus, Returned, Refunded {
    /** The provider's id of the payment. News must have one. */
    String paymentId();
}
