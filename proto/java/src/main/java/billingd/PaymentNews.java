package billingd;

/** Any {@link PaymentEvent} except for a reversal. */
public sealed interface PaymentNews extends PaymentEvent permits PaymentStatus, Returned, Refunded {
    /** The provider's id of the payment. News must have one. */
    @Override
    String paymentId();
}
