//! Reads facts out of an invoice as the ledger has returned it.

use billing_proto::v1;

/// Returns the invoice as it was submitted, with its customer and total. None: no amount is known
/// yet. The test is the amount and not the owner, because a user's `LedgerPort` may show no owner.
pub(crate) fn debt(recorded: &v1::InvoiceBalance) -> Option<&v1::Invoice> {
    let bill = recorded.invoice.as_ref()?.invoice.as_ref();
    bill.filter(|bill| bill.amount_minor > 0)
}

/// Whether the ledger knows the invoice: it has an amount or a payment, or waits for its amount. An
/// id that is only leased is no invoice.
pub(crate) fn is_known(recorded: &v1::InvoiceBalance) -> bool {
    let has_payment = |read: &v1::GetInvoiceResponse| !read.charge_references.is_empty();
    debt(recorded).is_some() || recorded.awaits_debt || recorded.invoice.iter().any(has_payment)
}

/// Returns the entries of the invoice's balance, such as payments and refunds. Includes the struck
/// (voided) ones.
pub(crate) fn entries(recorded: &v1::InvoiceBalance) -> impl Iterator<Item = &v1::Entry> {
    recorded.balance.iter().flat_map(|balance| &balance.entries)
}

/// Whether the entry is a payment that counts only because an operator has resolved it as charged.
pub(crate) fn is_unconfirmed_payment(entry: &v1::Entry) -> bool {
    entry.kind() == v1::EntryKind::Payment && entry.is_typed && !entry.struck
}
