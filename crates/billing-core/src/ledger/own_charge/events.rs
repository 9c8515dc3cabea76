//! Says what an event shows of its invoice, and gives each change of an own invoice a record.
//!
//! No rule has to remember that. The ledger compares each own invoice before and after a command,
//! and notes what the command's audit records have left out. See docs/reference/events.md.
//!
//! Every replica does this for every command, and a view needs the invoice's whole account. So the
//! ledger keeps the earlier record, and builds views only if they can show an untold change.

use std::borrow::Cow;
use std::sync::Arc;

use billing_account::{Book, Line, lost_here};

use crate::audit::NotedChange;
use crate::entry::EntryKind;
use crate::event_view::{EventEntryView, EventInvoiceView};
use crate::ids::{AmountMinor, InvoiceId, Reference};
use crate::journal::FactKind;
use crate::ledger::Ledger;
use crate::ledger::legacy::Addition;
use crate::ledger::record::context::ToldChange;
use crate::ledger::record::packed::unpack;
use crate::ledger::record::state::Invoice;

/// An own invoice as it was before the current command.
#[derive(Clone)]
pub(crate) struct InvoiceBefore {
    /// Shared with the ledger's table, so a rule that changes the invoice changes a copy.
    invoice: Arc<Invoice>,
    /// The only part of a view that also depends on the rest of the ledger.
    to_refund: u64,
}

impl Ledger {
    /// Returns what an event shows of the invoice, or None if the id is no invoice. `archived` is
    /// its record, if it has left the memory.
    #[must_use]
    pub fn event_invoice(
        &self,
        id: &InvoiceId,
        archived: Option<&[u8]>,
    ) -> Option<EventInvoiceView> {
        let archived = archived.and_then(unpack).map(Cow::Owned);
        let invoice = archived.or_else(|| self.invoices.peek(id))?;
        let is_invoice = !invoice.is_lease_only() || invoice.has_own_charges();
        is_invoice.then(|| invoice.event_view(self.sum_to_refund(&invoice)))
    }

    /// Keeps an own invoice that a rule is about to get, unless the command has had it before.
    pub(crate) fn keep_invoice_before(&mut self, invoice: &Arc<Invoice>) {
        if self.lacks_invoice_before(invoice) {
            let before = InvoiceBefore {
                invoice: Arc::clone(invoice),
                to_refund: self.sum_to_refund(invoice),
            };
            self.work.before.insert(invoice.id.clone(), Some(before));
        }
    }
}

impl Ledger {
    /// Notes an invoice that a rule has just made an own one.
    pub(crate) fn note_if_newly_own(&mut self, invoice: &Invoice) {
        if self.lacks_invoice_before(invoice) {
            self.work.before.insert(invoice.id.clone(), None);
        }
    }

    fn lacks_invoice_before(&self, invoice: &Invoice) -> bool {
        invoice.has_own_charges()
            && self.cx.has(Addition::Events)
            && !self.work.before.contains_key(&invoice.id)
    }

    /// Ends a command: writes a record for each change of an own invoice that has no event yet.
    pub(crate) fn note_untold_changes(&mut self) {
        let mut told = std::mem::take(&mut self.cx.effects.told);
        if !self.work.before.is_empty() {
            told.sort_unstable();
        }
        for (id, before) in std::mem::take(&mut self.work.before) {
            let start = told.partition_point(|(other, _)| *other < id);
            let end = told.partition_point(|(other, _)| *other <= id);
            for change in self.untold_changes(&id, before.as_ref(), &told[start..end]) {
                self.cx.append_ledger_audit(change.event(&id));
            }
        }
        // The next command reuses the memory.
        told.clear();
        self.cx.effects.told = told;
    }

    /// Returns the invoice's changes that need a record. `told` has its events of this command.
    fn untold_changes(
        &self,
        id: &InvoiceId,
        before: Option<&InvoiceBefore>,
        told: &[ToldChange],
    ) -> Vec<NotedChange> {
        let Some(after) = self.invoices.peek(id) else {
            return Vec::new();
        };
        let is_named =
            |entry: &Reference| told.iter().any(|(_, named)| named.as_ref() == Some(entry));
        let mut changes = Vec::new();
        let mut has_changed = true;
        if let Some(before) = before {
            let to_refund = self.sum_to_refund(&after);
            let is_untouched =
                std::ptr::eq(&*before.invoice, &*after) && before.to_refund == to_refund;
            // One event covers the status and the sums, but each changed entry needs its own.
            if is_untouched || (!told.is_empty() && after.all_entries(is_named)) {
                return changes;
            }
            let before = before.invoice.event_view(before.to_refund);
            let after = after.event_view(to_refund);
            let unnamed = after
                .entries
                .iter()
                .filter(|entry| !is_named(&entry.recorded_id));
            changes.extend(unnamed.filter_map(|entry| entry_change(&before, entry)));
            has_changed = before != after;
        }
        if has_changed && changes.is_empty() && told.is_empty() {
            changes.push(NotedChange::Other);
        }
        changes
    }
}

/// Returns the change of an entry, or None if it counts as it did `before`.
fn entry_change(before: &EventInvoiceView, entry: &EventEntryView) -> Option<NotedChange> {
    let id = &entry.recorded_id;
    let mut earlier = before.entries.iter();
    let earlier = earlier.find(|earlier| earlier.recorded_id == *id);
    match entry.counted {
        _ if earlier.and_then(as_counted) == as_counted(entry) => None,
        0 => Some(NotedChange::EntryDropped(id.clone())),
        _ => Some(NotedChange::EntryCounts(id.clone())),
    }
}

/// Returns the id and the amount with which the entry counts, if it does.
fn as_counted(entry: &EventEntryView) -> Option<(&Reference, u64)> {
    (entry.counted > 0).then_some((&entry.id, entry.counted))
}

impl Invoice {
    fn event_view(&self, to_refund: u64) -> EventInvoiceView {
        let account = self.account();
        let mut balance = if self.has_journal() {
            account.balance
        } else {
            self.balance()
        };
        balance.to_refund = to_refund;
        let lines = account.book.lines.iter();
        EventInvoiceView {
            status: self.status(),
            is_own: self.check_is_own().is_ok(),
            debt: self.debt(),
            version: self.highest_version(),
            balance,
            need: self.extension.announced,
            entries: lines
                .map(|line| self.event_entry(&account.book, line))
                .collect(),
        }
    }

    /// Whether `test` holds for the id of every entry that was ever recorded. Needs no account.
    fn all_entries(&self, test: impl Fn(&Reference) -> bool) -> bool {
        self.journal().iter().all(|fact| match &fact.kind {
            FactKind::Entry(posting) => test(&posting.id),
            _ => true,
        })
    }

    fn event_entry(&self, book: &Book, line: &Line) -> EventEntryView {
        let counted = match line.kind() {
            _ if !line.counts => 0,
            EntryKind::Payment | EntryKind::Transfer => line.amount.saturating_sub(line.moved),
            EntryKind::Dispute { .. } => lost_here(book, line),
            EntryKind::CreditNote | EntryKind::Refund { .. } => line.amount,
        };
        let mut kind = line.kind().clone();
        if let EntryKind::Refund { payment } | EntryKind::Dispute { payment } = &mut kind {
            *payment = self.event_id_of(payment);
        }
        let journal = self.extension.journal.as_deref().unwrap_or_default();
        let first_amount = match journal.get(line.position).map(|fact| &fact.kind) {
            Some(FactKind::Entry(posting)) => posting.amount,
            _ => None,
        };
        // The line's own amount is cut to what its payment has left.
        let amount = line.posting.amount.map_or(line.amount, AmountMinor::get);
        EventEntryView {
            recorded_id: line.id().clone(),
            id: self.event_id_of(line.id()),
            kind,
            currency: line.posting.currency.or(book.currency),
            first_amount: first_amount.map_or(amount, AmountMinor::get),
            amount,
            counted,
        }
    }

    /// Returns the provider's id of an entry. A payment that is recorded again keeps an id such as
    /// `pay_7#2`, so that no two entries have the same one.
    fn event_id_of(&self, entry: &Reference) -> Reference {
        if self.repeated_payment(entry) == entry {
            self.provider_id_of(entry).clone()
        } else {
            entry.clone()
        }
    }
}
