//! Gives each change of an own invoice an audit record.
//!
//! No rule has to remember that. The ledger compares each own invoice before and after a command,
//! and notes what the command's audit records have left out. See docs/reference/events.md.
//!
//! Every replica does this for every command, and a view needs the invoice's whole account. So the
//! ledger keeps the earlier record, and builds views only if they can show an untold change.

use std::sync::Arc;

use billing_types::audit::NotedChange;
use billing_types::event_view::{EventEntryView, EventInvoiceView};
use billing_types::{Addition, InvoiceId, Reference};

use crate::ledger::Ledger;
use crate::ledger::own_charge::{all_entries, event_view_of};
use crate::ledger::record::{Invoice, ToldChange};

/// An own invoice as it was before the current command.
#[derive(Clone)]
pub(crate) struct InvoiceBefore {
    /// Shared with the ledger's table, so a rule that changes the invoice changes a copy.
    invoice: Arc<Invoice>,
    /// The only part of a view that also depends on the rest of the ledger.
    to_refund: u64,
}

impl Ledger {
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
        while let Some((id, before)) = self.work.before.pop_first() {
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
            if is_untouched || (!told.is_empty() && all_entries(&after, is_named)) {
                return changes;
            }
            let before = event_view_of(&before.invoice, before.to_refund);
            let after = event_view_of(&after, to_refund);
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
