package billingd;

/**
 * The request may have charged the customer, or may still do so. If a look-up finds no payment, a
 * person is asked. So throw instead when the request has ended, as after a server error.
 *
 * @param detail why, for the audit log
 */
public record Unknown(String detail) implements SendOutcome {}
