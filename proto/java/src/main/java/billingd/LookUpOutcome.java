package billingd;

/** What the provider's search shows for an earlier attempt. */
public sealed interface LookUpOutcome permits PaymentStatus, NoPayment {}
