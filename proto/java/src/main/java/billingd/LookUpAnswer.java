package billingd;

/** What the provider's search shows for an earlier attempt. */
public sealed interface LookUpAnswer permits PaymentStatus, Returned, Refunded, NoPayment {}
