package billingd;

/** Your search at the payment provider. It may run several times in one call. */
@FunctionalInterface
public interface SearchFunction {
    /**
     * Returns {@link AllFound} with all payments of the invoice, from all pages. It runs before
     * each attempt, while one is open, and to check a new payment. Throw if the search fails:
     * nothing is charged then. An exception in a check is only logged.
     */
    LookUpAnswer lookUp(LookUp attempt) throws Exception;
}
