package billingd;

/** Like {@link SearchFunction}, but it cannot return {@link Returned} or {@link Refunded}. */
@FunctionalInterface
public interface LookUpFunction {
    /** Returns what the provider shows. Throw if the search fails, which changes nothing. */
    LookUpOutcome lookUp(LookUp attempt) throws Exception;
}
