package billingd;

/**
 * Your HTTP library has made this very request, and it is over without a result: a time-out, a
 * broken connection, a status 5xx. A look-up that finds no payment can then end the attempt. Never
 * return it when you only stop waiting, as for a task of an executor.
 *
 * @param detail why, for the audit log
 */
public record NoAnswer(String detail) implements SendOutcome {}
