package billingd;

import java.util.List;

/** An invoice at the time of the call of {@link Client#readEvents}. */
public final class EventInvoice {
    private final Json fields;

    EventInvoice(Json fields) {
        this.fields = fields;
    }

    /** As billingctl shows it, such as {@code PENDING}, {@code PAID} or {@code CANCELLED}. */
    public String status() {
        return fields.text("status");
    }

    /** Your id of the customer. */
    public String customerId() {
        return fields.text("customer_id");
    }

    /** The ISO 4217 code. */
    public String currency() {
        return fields.text("currency");
    }

    /** Zero, with an empty currency and customer, until a charge has stated it. */
    public long totalMinor() {
        return fields.number("total_minor");
    }

    /** The highest version so far, or null. */
    public Long version() {
        return fields.has("version") ? fields.number("version") : null;
    }

    /** The sum of the credit notes. */
    public long creditedMinor() {
        return fields.number("credited_minor");
    }

    /** The total, less credit notes and what you have given up. */
    public long owedMinor() {
        return fields.number("owed_minor");
    }

    /** Payments and transfers, less what a bank has returned. */
    public long paidMinor() {
        return fields.number("paid_minor");
    }

    /** What a bank has taken back. */
    public long returnedMinor() {
        return fields.number("returned_minor");
    }

    /** What you have given back. */
    public long refundedMinor() {
        return fields.number("refunded_minor");
    }

    /** What remains to be charged. */
    public long dueMinor() {
        return fields.number("due_minor");
    }

    /** What the customer has paid too much. */
    public long toRefundMinor() {
        return fields.number("to_refund_minor");
    }

    /** Whether billingd lists the invoice for a person. */
    public boolean needsPerson() {
        return fields.flag("needs_person");
    }

    /** With {@link #needsPerson}: why, such as {@code money_returned}. Otherwise empty. */
    public String personReason() {
        return fields.text("person_reason");
    }

    /** The entries that count now, the oldest first. */
    public List<EventEntry> entries() {
        return fields.objects("entries").stream().map(EventEntry::new).toList();
    }

    @Override
    public String toString() {
        return "EventInvoice" + fields;
    }
}
