package billingd;

/**
 * The status of a payment at the provider. Write one function that returns it, and use that for the
 * charge, the look-up and the webhook.
 */
public sealed interface PaymentStatus extends SendOutcome, LookUpAnswer, PaymentEvent
        permits Charged, Pending, Failed {}
