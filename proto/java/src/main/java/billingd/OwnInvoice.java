package billingd;

/**
 * What the ledger has of an invoice. {@link Client#readOwnInvoice} also has the sum to refund.
 *
 * @param invoiceId your id of the invoice
 * @param state what a charge would get now. NOT_BEFORE without a wait: a permission
 * @param totalMinor zero, with an empty currency and customer, until a call has stated it
 * @param currency the ISO 4217 code
 * @param customerId your id of the customer
 * @param version the highest so far, or null. Another customer or currency may not count yet
 * @param creditedMinor the sum of the credit notes
 * @param paidMinor payments and transfers, less what a bank has returned
 * @param refundedMinor what you have given back
 * @param returnedMinor what a bank has taken back
 * @param dueMinor what remains to be charged
 * @param needsPerson whether billingd lists the invoice for a person
 */
public record OwnInvoice(
        String invoiceId,
        ChargeState state,
        long totalMinor,
        String currency,
        String customerId,
        Long version,
        long creditedMinor,
        long paidMinor,
        long refundedMinor,
        long returnedMinor,
        long dueMinor,
        boolean needsPerson) {}
