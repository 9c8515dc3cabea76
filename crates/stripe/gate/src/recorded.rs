//! Reads facts out of an invoice as the ledger has returned it.

use billing_proto::v1;

use crate::transactions::ProviderCharge;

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

/// Whether no operator or provider has voided the entry. A payment that a bank has taken back in
/// full still counts, together with its dispute. Only for an invoice with a journal.
pub(crate) fn counts(entry: &v1::Entry) -> bool {
    entry.void_reason() == v1::VoidReason::Unspecified
}

/// Returns the entry of the charge, even a void one. One that counts comes first.
pub(crate) fn entry_of<'a>(
    recorded: &'a v1::InvoiceBalance,
    charge: &ProviderCharge,
) -> Option<&'a v1::Entry> {
    entries(recorded)
        .filter(|entry| charge.has_reference(&entry.entry_id))
        .min_by_key(|entry| entry.struck)
}

/// Whether the entry is another customer's payment, about which an operator must decide.
pub(crate) fn is_payer_asked(entry: &v1::Entry) -> bool {
    entry.void_reason() == v1::VoidReason::OtherCustomer && entry.doubtful
}

/// Whether an operator has said that this payment by another customer is not for the invoice.
pub(crate) fn is_disowned(entry: &v1::Entry) -> bool {
    entry.void_reason() == v1::VoidReason::OtherCustomer && !entry.doubtful
}

/// Whether the entry is a payment that counts only because an operator has resolved it as charged.
pub(crate) fn is_unconfirmed_payment(entry: &v1::Entry) -> bool {
    entry.kind() == v1::EntryKind::Payment && entry.is_typed && !entry.struck
}

/// Whether the entry is a transfer that only an operator has typed, and that counts or was undone.
/// If the provider reports a payment with its id, the ledger counts that payment for good.
pub(crate) fn is_provable_transfer(entry: &v1::Entry) -> bool {
    let is_provable = match entry.void_reason() {
        v1::VoidReason::Unspecified => entry.is_typed,
        reason => reason == v1::VoidReason::Undone,
    };
    entry.kind() == v1::EntryKind::Transfer && entry.split_from.is_empty() && is_provable
}

/// Whether the report of this charge proves the transfer that the ledger has under `id`.
pub(crate) fn proves_transfer(
    recorded: &v1::InvoiceBalance,
    id: &str,
    charge: &ProviderCharge,
) -> bool {
    let currency = charge.currency.to_string();
    entries(recorded).any(|entry| {
        entry.entry_id == id && entry.currency == currency && is_provable_transfer(entry)
    })
}

/// Returns the id under which the ledger has struck (voided) the charge.
///
/// The ledger also lists an undone transfer as struck. That undo takes back an operator's typing
/// and says nothing about a real payment with the same id, so such a payment is not struck.
pub fn struck_id<'a>(recorded: &'a v1::InvoiceBalance, charge: &ProviderCharge) -> Option<&'a str> {
    let struck = &recorded.invoice.as_ref()?.struck_references;
    struck
        .iter()
        .map(String::as_str)
        .find(|id| charge.has_reference(id) && !proves_transfer(recorded, id, charge))
}
