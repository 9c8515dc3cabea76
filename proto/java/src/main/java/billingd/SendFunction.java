package billingd;

/** The function of {@link Client#chargeOnce}. It cannot return {@link Failed}. */
@FunctionalInterface
public interface SendFunction {
    /** Has the duties of {@link ChargeFunction#send}. */
    Outcome send(Permission permission) throws Exception;
}
