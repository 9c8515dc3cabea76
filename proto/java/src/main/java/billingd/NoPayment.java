package billingd;

/** The provider has answered, and shows no payment for the attempt. */
public record NoPayment() implements LookUpAnswer {}
