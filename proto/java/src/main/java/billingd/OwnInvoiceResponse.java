package billingd;

/** What {@link Client#readOwnInvoice} has read. All its values are from the same moment. */
public final class OwnInvoiceResponse {
    private final OwnInvoice invoice;
    private final long toRefundMinor;

    OwnInvoiceResponse(Json response) {
        this.invoice = Wire.invoice(response);
        this.toRefundMinor = response.number("to_refund_minor");
    }

    /** The invoice's state and its other sums. */
    public OwnInvoice invoice() {
        return invoice;
    }

    /**
     * What the customer has paid too much. It is zero during any question, open dispute or running
     * payment, and for an excess of recorded transfers alone.
     *
     * <p>billingd does not make a refund happen only once: the sum stays until you report it.
     */
    public long toRefundMinor() {
        return toRefundMinor;
    }

    @Override
    public String toString() {
        return "OwnInvoiceResponse[invoice=%s, toRefundMinor=%s]".formatted(invoice, toRefundMinor);
    }
}
