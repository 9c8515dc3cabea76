package billingd;

/** Money that has moved, or a credit note. */
public final class EventEntry {
    private final Json fields;

    EventEntry(Json fields) {
        this.fields = fields;
    }

    /** The provider's id, the bank's reference, or the credit note's number. */
    public String id() {
        return fields.text("id");
    }

    /**
     * {@code payment}, {@code transfer}, {@code credit_note}, {@code refund}, or {@code dispute}
     * for money that a bank has taken back. A later release may add kinds.
     */
    public String kind() {
        return fields.text("kind");
    }

    /** Never negative. */
    public long amountMinor() {
        return fields.number("amount_minor");
    }

    /** Empty: the entry has come before its invoice, and has named no currency. */
    public String currency() {
        return fields.text("currency");
    }

    /** With {@code refund} and {@code dispute}: the id of the payment. Otherwise empty. */
    public String paymentId() {
        return fields.text("payment_id");
    }

    @Override
    public String toString() {
        return "EventEntry" + fields;
    }
}
