package billingd;

import java.util.List;

/** What one call of {@link Client#readEvents} has read. */
public final class EventPage {
    private final Json fields;

    EventPage(Json fields) {
        this.fields = fields;
    }

    /** The oldest first. */
    public List<InvoiceEvent> events() {
        return fields.objects("events").stream().map(InvoiceEvent::new).toList();
    }

    /** The {@code after} of your next call, also if the page has no event. */
    public String cursor() {
        return fields.text("cursor");
    }

    /** Whether more events may exist already, even if this page has none. */
    public boolean hasMore() {
        return fields.flag("has_more");
    }

    /**
     * Only for an empty {@code after}: whether the cluster no longer has its oldest events. Then
     * read each of your invoices once with {@link Client#readOwnInvoice}.
     */
    public boolean lacksOldest() {
        return fields.flag("lacks_oldest");
    }

    @Override
    public String toString() {
        return "EventPage" + fields;
    }
}
