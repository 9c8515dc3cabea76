package billingd;

import java.time.Instant;
import java.util.Optional;

/** A change of an invoice. */
public final class InvoiceEvent {
    private final Json fields;

    InvoiceEvent(Json fields) {
        this.fields = fields;
    }

    /** Identifies the event, and continues after it. */
    public String cursor() {
        return fields.text("cursor");
    }

    /**
     * Such as {@code payment}, {@code transfer}, {@code paid} or {@code person_needed}. A later
     * release may add kinds, so store {@link #current} for every kind.
     */
    public String kind() {
        return fields.text("kind");
    }

    /** Your id of the invoice. */
    public String invoiceId() {
        return fields.text("invoice_id");
    }

    /** When the cluster recorded the change. */
    public Instant at() {
        return Instant.ofEpochMilli(fields.number("at_unix_ms"));
    }

    /** Who has made the change, as the audit log names the caller. */
    public String actor() {
        return fields.text("actor");
    }

    /** The entry that the event records, corrects or takes back. */
    public Optional<EventEntry> entry() {
        return fields.optionalObject("entry").map(EventEntry::new);
    }

    /** With {@code declined}: the code. With {@code person_needed}: why. Otherwise empty. */
    public String reason() {
        return fields.text("reason");
    }

    /** The words of the audit log, for people. */
    public String detail() {
        return fields.text("detail");
    }

    /** The invoice now, which may be long after the event. Empty: the ledger has dropped it. */
    public Optional<EventInvoice> current() {
        return fields.optionalObject("current").map(EventInvoice::new);
    }

    @Override
    public String toString() {
        return "InvoiceEvent" + fields;
    }
}
