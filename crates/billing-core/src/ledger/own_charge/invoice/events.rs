//! Says what an event shows of its invoice. See docs/reference/events.md.

use billing_account::{Book, Line, lost_here};
use billing_types::event_view::{EventEntryView, EventInvoiceView};
use billing_types::{AmountMinor, EntryKind, FactKind, Reference};

use crate::ledger::own_charge::state::check_is_own;
use crate::ledger::record::Invoice;

pub(crate) fn event_view_of(invoice: &Invoice, to_refund: u64) -> EventInvoiceView {
    let account = invoice.account();
    let mut balance = if invoice.has_journal() {
        account.balance
    } else {
        invoice.balance()
    };
    balance.to_refund = to_refund;
    let lines = account.book.lines.iter();
    EventInvoiceView {
        status: invoice.status(),
        is_own: check_is_own(invoice).is_ok(),
        debt: invoice.debt(),
        version: invoice.highest_version(),
        balance,
        need: invoice.extension.announced,
        entries: lines
            .map(|line| event_entry(invoice, &account.book, line))
            .collect(),
    }
}

/// Whether `test` holds for the id of every entry that was ever recorded. Needs no account.
pub(crate) fn all_entries(invoice: &Invoice, test: impl Fn(&Reference) -> bool) -> bool {
    invoice.journal().iter().all(|fact| match &fact.kind {
        FactKind::Entry(posting) => test(&posting.id),
        _ => true,
    })
}

fn event_entry(invoice: &Invoice, book: &Book, line: &Line) -> EventEntryView {
    let counted = match line.kind() {
        _ if !line.counts => 0,
        EntryKind::Payment | EntryKind::Transfer => line.amount.saturating_sub(line.moved),
        EntryKind::Dispute { .. } => lost_here(book, line),
        EntryKind::CreditNote | EntryKind::Refund { .. } => line.amount,
    };
    let mut kind = line.kind().clone();
    if let EntryKind::Refund { payment } | EntryKind::Dispute { payment } = &mut kind {
        *payment = event_id_of(invoice, payment);
    }
    let journal = invoice.extension.journal.as_deref().unwrap_or_default();
    let first_amount = match journal.get(line.position).map(|fact| &fact.kind) {
        Some(FactKind::Entry(posting)) => posting.amount,
        _ => None,
    };
    // The line's own amount is cut to what its payment has left.
    let amount = line.posting.amount.map_or(line.amount, AmountMinor::get);
    EventEntryView {
        recorded_id: line.id().clone(),
        id: event_id_of(invoice, line.id()),
        kind,
        currency: line.posting.currency.or(book.currency),
        first_amount: first_amount.map_or(amount, AmountMinor::get),
        amount,
        counted,
    }
}

/// Returns the provider's id of an entry. A payment that is recorded again keeps an id such as
/// `pay_7#2`, so that no two entries have the same one.
fn event_id_of(invoice: &Invoice, entry: &Reference) -> Reference {
    if invoice.repeated_payment(entry) == entry {
        invoice.provider_id_of(entry).clone()
    } else {
        entry.clone()
    }
}
