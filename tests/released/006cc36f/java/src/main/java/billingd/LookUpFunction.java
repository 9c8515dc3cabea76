package billingd;

/** Your search at the payment provider, for an attempt that is pending or unknown. */
@FunctionalInterface
public interface LookUpFunction {
    /** Returns what the provider shows. Throw if the search fails, which changes nothing. */
    LookUpOutcome lookUp(LookUp attempt) throws Exception;
}
