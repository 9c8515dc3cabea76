package billingd;

/** What the provider's search shows for an earlier attempt. */
public sealed interface LookUpOutcome permits Charged, Pending, Failed, NoPayment {}
