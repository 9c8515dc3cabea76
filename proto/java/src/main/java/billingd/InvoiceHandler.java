package billingd;

/** Your work for a due invoice. It runs in a thread of {@link Client#run}. */
@FunctionalInterface
public interface InvoiceHandler {
    /**
     * Reads the invoice from your database, calls {@link Client#charge}, and stores the result.
     * Return only when that is done, because {@code run} does not wait for a future.
     */
    void handle(String invoiceId) throws Exception;
}
