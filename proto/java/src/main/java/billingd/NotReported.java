package billingd;

/**
 * The cluster has not confirmed the outcome of a charge, so the invoice may need a person. Keep the
 * key and the outcome: {@link Client#reportCharged} takes a payment at any time.
 */
public final class NotReported extends BillingdException {
    private static final long serialVersionUID = 1;

    private final String key;
    private final transient SendOutcome outcome;

    NotReported(String key, SendOutcome outcome, Throwable cause) {
        super("%s for attempt %s is not recorded: %s".formatted(outcome, key, cause), cause);
        this.key = key;
        this.outcome = outcome;
    }

    /** The key of the attempt. */
    public String key() {
        return key;
    }

    /** The outcome that the client has tried to report. */
    public SendOutcome outcome() {
        return outcome;
    }
}
