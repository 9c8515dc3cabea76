//! Reads facts out of an invoice as the ledger has returned it.

use billing_proto::v1;

/// The stated debt. A user's `LedgerPort` may show no owner, so this goes by the amount.
pub(crate) fn debt(recorded: &v1::InvoiceBalance) -> Option<&v1::Invoice> {
    let bill = recorded.invoice.as_ref()?.invoice.as_ref();
    bill.filter(|bill| bill.amount_minor > 0)
}

/// Whether the invoice has a debt or a payment, or awaits its debt. An id that is only leased is no
/// invoice.
pub(crate) fn is_known(recorded: &v1::InvoiceBalance) -> bool {
    let has_payment = |read: &v1::GetInvoiceResponse| !read.charge_references.is_empty();
    debt(recorded).is_some() || recorded.awaits_debt || recorded.invoice.iter().any(has_payment)
}

pub(crate) fn entries(recorded: &v1::InvoiceBalance) -> impl Iterator<Item = &v1::Entry> {
    recorded.balance.iter().flat_map(|balance| &balance.entries)
}
