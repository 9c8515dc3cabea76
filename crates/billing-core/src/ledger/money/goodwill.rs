//! Stores what a refund of an own invoice was for. See docs/internals/own-sum.md#refunds.

use billing_types::RefundPurpose;
use billing_types::limits::ENTRIES_MAX;
use billing_types::{AmountMinor, Bound, FactKind, Origin, Reference, Rejection};

use super::journal::append_from;
use crate::ledger::record::{Context, Invoice, InvoiceHandle};

/// Keeps the purpose for a refund that may not be recorded yet. Returns false for a repeat. The
/// first purpose stays, because a person may have answered since.
pub(crate) fn keep_purpose(
    invoice: &mut InvoiceHandle,
    refund: &Reference,
    purpose: RefundPurpose,
) -> Result<bool, Rejection> {
    if stated_purpose(invoice, refund).is_some() {
        return Ok(false);
    }
    let known = invoice
        .extension
        .refund_purposes
        .as_ref()
        .map_or(0, Vec::len);
    Bound::ChargesPerInvoice.check(known, ENTRIES_MAX)?;
    let purposes = invoice
        .change()
        .extension
        .refund_purposes
        .get_or_insert_default();
    purposes.push((refund.clone(), purpose));
    Ok(true)
}

fn stated_purpose(invoice: &Invoice, refund: &Reference) -> Option<RefundPurpose> {
    let mut purposes = invoice.extension.refund_purposes.iter().flatten();
    purposes.find_map(|(id, purpose)| (id == refund).then_some(*purpose))
}

/// Returns the purpose of a refund that is about to count, and who says so. Without a stated one,
/// it is goodwill only in the plain case.
pub(crate) fn purpose_of(invoice: &Invoice, refund: &Reference) -> Option<(RefundPurpose, Origin)> {
    if let Some(stated) = stated_purpose(invoice, refund) {
        return Some((stated, Origin::Program));
    }
    let is_plain = invoice.has_plain_sum()
        && !invoice.may_be_charged()
        && invoice.next_debt().is_none()
        && invoice.account().is_plainly_paid();
    is_plain.then_some((RefundPurpose::Goodwill, Origin::Ledger))
}

/// Appends the purpose of this refund. Changes nothing for any other entry, or for a refund from
/// before release 9. The caller must be inside of `change_money`.
pub(crate) fn append_purpose(
    cx: &Context,
    invoice: &mut InvoiceHandle,
    id: &Reference,
    (purpose, origin): (RefundPurpose, Origin),
) {
    let account = invoice.account();
    let mut refunds = account.book.refunds();
    let Some(line) = refunds.find(|line| line.id() == id && account.book.is_plain(line.position))
    else {
        return;
    };
    let returned = match purpose {
        RefundPurpose::Goodwill => 0,
        // The line has less while an earlier refund counts that may yet be reversed.
        RefundPurpose::Overpayment => line.posting.amount.map_or(line.amount, AmountMinor::get),
    };
    let refund = id.clone();
    append_from(
        cx,
        origin,
        invoice,
        FactKind::RefundExplained { refund, returned },
    );
}
