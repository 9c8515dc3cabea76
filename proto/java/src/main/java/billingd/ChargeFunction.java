package billingd;

/** Your call to the payment provider. It runs in the thread that has called the client. */
@FunctionalInterface
public interface ChargeFunction {
    /**
     * Sends one request, with the HTTP library's retries and redirects off. Return {@link NoAnswer}
     * for that library's own exceptions, and for a status 5xx. Let all other exceptions and
     * interrupts pass: they mean that the request may still leave, and so does null.
     */
    SendOutcome send(Permission permission) throws Exception;
}
