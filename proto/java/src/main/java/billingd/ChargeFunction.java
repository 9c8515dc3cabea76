package billingd;

/** Your call to the payment provider. It runs in the thread that has called the client. */
@FunctionalInterface
public interface ChargeFunction {
    /**
     * Sends one request, with the HTTP library's retries and redirects off. Let that library's
     * exceptions and interrupts pass: they mean an unknown outcome, and so does null.
     *
     * <p>When this method ends, no work that it has started may still send. If you stop waiting for
     * such work, let the {@code TimeoutException} pass, or make it the cause of your own exception.
     */
    SendOutcome send(Permission permission) throws Exception;
}
