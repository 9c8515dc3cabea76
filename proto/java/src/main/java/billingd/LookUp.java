package billingd;

/**
 * What your look-up is to search for. It has only the attempt's name that you send to the provider.
 * A search for the other one would find no payment, and the customer would pay again.
 */
public final class LookUp {
    private final Json request;
    private final Json recorded;
    private final ChargeState state;
    private final String pendingId;

    /** Takes the fields of the Begin, and the body whose state has the ticket. */
    LookUp(Json request, Json asked, String pendingId) {
        this.request = request;
        this.recorded = asked.object("state");
        this.state = Wire.state(asked);
        this.pendingId = pendingId;
    }

    /** Search for exactly this id. */
    public String invoiceId() {
        return request.text("invoice_id");
    }

    /** The customer whose payments you are to search. */
    public String customerId() {
        return recordedOrStated("customer_id");
    }

    /** The ISO 4217 code of the invoice. */
    public String currency() {
        return recordedOrStated("currency");
    }

    /** Whether the attempt is pending or unknown. Otherwise it has ended, or is the next one. */
    public boolean isOpen() {
        return isOpen(state);
    }

    /** The key of its permission. Throws with {@code sendsReference(true)}. */
    public String key() {
        if (request.flag("sends_reference")) {
            throw new IllegalStateException(
                    "with sendsReference(true), send and search for the reference");
        }
        return state.key();
    }

    /** The reference of its permission. Throws without {@code sendsReference(true)}. */
    public String reference() {
        if (!request.flag("sends_reference")) {
            throw new IllegalStateException(
                    "search for the key, or send the reference with sendsReference(true)");
        }
        return state.reference();
    }

    /**
     * The provider's id of the pending payment, or its hash if it has over 128 bytes or a control
     * character. Null: none is pending, or billingd checks that your search finds the payment.
     */
    public String paymentId() {
        return pendingId.isEmpty() ? null : pendingId;
    }

    static boolean isOpen(ChargeState state) {
        return state.reason() == ChargeReason.OUTCOME_UNKNOWN
                || state.reason() == ChargeReason.PENDING;
    }

    /** A node of version 0.8 leaves these fields empty. */
    private String recordedOrStated(String name) {
        return recorded.text(name).isEmpty() ? request.text(name) : recorded.text(name);
    }
}
