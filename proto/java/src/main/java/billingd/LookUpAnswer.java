package billingd;

/** What the provider's search shows: all for the invoice, or the status of the asked attempt. */
public sealed interface LookUpAnswer
        permits AllFound, PaymentStatus, Returned, Refunded, NoPayment {}
