package billingd;

/** A {@link LookUpAnswer} without money that has gone back. */
public sealed interface LookUpOutcome extends LookUpAnswer permits PaymentStatus, NoPayment {}
