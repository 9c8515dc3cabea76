package billingd;

/** Your search at the payment provider, for an attempt that is pending or unknown. */
@FunctionalInterface
public interface SearchFunction {
    /**
     * Reads all payments of the attempt, from all pages. A success wins, then a running payment,
     * and only then a failure. Throw if the search fails, which changes nothing.
     */
    LookUpAnswer lookUp(LookUp attempt) throws Exception;
}
