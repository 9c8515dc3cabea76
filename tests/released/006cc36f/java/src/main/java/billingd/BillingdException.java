package billingd;

/** The base of all exceptions that concern the cluster or a lease. */
public abstract class BillingdException extends RuntimeException {
    private static final long serialVersionUID = 1;

    /** The cause may be null. */
    protected BillingdException(String message, Throwable cause) {
        super(message, cause);
    }
}
