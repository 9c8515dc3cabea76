package billingd;

/**
 * The request may have charged the customer, or may still do so. If a look-up finds no payment, a
 * person is asked. So return {@link NoAnswer} if the request is over, as after a server error.
 *
 * @param detail why, for the audit log
 */
public record Unknown(String detail) implements SendOutcome {}
