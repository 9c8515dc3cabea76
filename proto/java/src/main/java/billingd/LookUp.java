package billingd;

/**
 * The attempt that your look-up is to find. It has only the name that you send to the provider. A
 * search for the other one would find no payment, and the customer would pay again.
 */
public final class LookUp {
    private final ChargeState state;
    private final boolean sendsReference;

    LookUp(ChargeState state, boolean sendsReference) {
        this.state = state;
        this.sendsReference = sendsReference;
    }

    /** The key of its permission. Throws with {@code sendsReference(true)}. */
    public String key() {
        if (sendsReference) {
            throw new IllegalStateException(
                    "with sendsReference(true), send and search for the reference");
        }
        return state.key();
    }

    /** The reference of its permission. Throws without {@code sendsReference(true)}. */
    public String reference() {
        if (!sendsReference) {
            throw new IllegalStateException(
                    "search for the key, or send the reference with sendsReference(true)");
        }
        return state.reference();
    }

    /**
     * The provider's id of the pending payment, or its hash if it has over 128 bytes or a control
     * character. Null: the outcome is unknown.
     */
    public String paymentId() {
        return state.paymentId().isEmpty() ? null : state.paymentId();
    }
}
