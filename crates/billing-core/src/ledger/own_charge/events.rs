//! Says what an event shows of its invoice, and gives every change of an own invoice an audit record.
//!
//! No rule has to remember that. The ledger compares each own invoice before and after a command, and
//! notes what the command's records have left out. See docs/reference/events.md.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use crate::audit::NotedChange;
use crate::entry::EntryKind;
use crate::event_view::{EventEntryView, EventInvoiceView};
use crate::ids::{AmountMinor, InvoiceId, Reference};
use crate::journal::FactKind;
use crate::ledger::Ledger;
use crate::ledger::legacy::Addition;
use crate::ledger::money::book::{Book, Line};
use crate::ledger::money::own_sum::lost_here;
use crate::ledger::record::packed::unpack;
use crate::ledger::record::state::Invoice;

impl Ledger {
    /// Returns what an event shows of the invoice, or None if the id is no invoice. `archived` is its
    /// record, if it has left the memory.
    #[must_use]
    pub fn event_invoice(
        &self,
        id: &InvoiceId,
        archived: Option<&[u8]>,
    ) -> Option<EventInvoiceView> {
        let archived = archived.and_then(unpack).map(Cow::Owned);
        let invoice = archived.or_else(|| self.invoices.peek(id))?;
        let is_invoice = !invoice.is_lease_only() || invoice.has_own_charges();
        is_invoice.then(|| self.event_view(&invoice))
    }

    fn event_view(&self, invoice: &Invoice) -> EventInvoiceView {
        let account = invoice.account();
        let mut balance = if invoice.has_journal() {
            account.balance
        } else {
            invoice.balance()
        };
        balance.to_refund = self.sum_to_refund(invoice);
        let lines = account.book.lines.iter();
        EventInvoiceView {
            status: invoice.status(),
            is_own: invoice.check_is_own().is_ok(),
            debt: invoice.debt(),
            version: invoice.extension.version.as_ref().map(|known| known.number),
            balance,
            need: invoice.extension.announced,
            entries: lines
                .map(|line| invoice.event_entry(&account.book, line))
                .collect(),
        }
    }

    /// Keeps the view of an own invoice that a rule is about to get, unless the current command has
    /// had the invoice before.
    pub(in crate::ledger) fn keep_view_before(&mut self, invoice: &Invoice) {
        if self.lacks_view_before(invoice) {
            let view = Some(self.event_view(invoice));
            self.context.views_before.insert(invoice.id.clone(), view);
        }
    }

    /// Notes an invoice that a rule has just made an own one.
    pub(in crate::ledger) fn note_if_newly_own(&mut self, invoice: &Invoice) {
        if self.lacks_view_before(invoice) {
            self.context.views_before.insert(invoice.id.clone(), None);
        }
    }

    fn lacks_view_before(&self, invoice: &Invoice) -> bool {
        invoice.has_own_charges()
            && self.has(Addition::Events)
            && !self.context.views_before.contains_key(&invoice.id)
    }

    /// Ends a command: writes a record for each change of an own invoice that the records after the
    /// index `audited_before` do not tell.
    pub(in crate::ledger) fn note_untold_changes(&mut self, audited_before: u64) {
        let views_before = std::mem::take(&mut self.context.views_before);
        if views_before.is_empty() {
            return;
        }
        // The invoices that have an event, each with the entries that its events name.
        let mut told: BTreeMap<InvoiceId, BTreeSet<Reference>> = BTreeMap::new();
        for record in self.audit.from(audited_before + 1) {
            if let Some(id) = record.event_invoice() {
                told.entry(id).or_default().extend(record.event_entry());
            }
        }
        for (id, before) in views_before {
            let Some(after) = self.event_invoice(&id, None) else {
                continue;
            };
            for change in untold_changes(before.as_ref(), &after, told.get(&id)) {
                self.append_ledger_audit(change.event(&id));
            }
        }
    }
}

/// Returns the changes that need a record. `before` is None if the invoice was no own one. `told` has
/// the entries that the command's events name, and is None if the command has no event of the invoice.
fn untold_changes(
    before: Option<&EventInvoiceView>,
    after: &EventInvoiceView,
    told: Option<&BTreeSet<Reference>>,
) -> Vec<NotedChange> {
    let mut changes = Vec::new();
    if let Some(before) = before {
        for entry in &after.entries {
            let id = &entry.recorded_id;
            let mut earlier = before.entries.iter();
            let earlier = earlier.find(|earlier| earlier.recorded_id == *id);
            let is_same = earlier.and_then(as_counted) == as_counted(entry);
            if is_same || told.is_some_and(|told| told.contains(id)) {
                continue;
            }
            changes.push(match entry.counted {
                0 => NotedChange::EntryDropped(id.clone()),
                _ => NotedChange::EntryCounts(id.clone()),
            });
        }
    }
    if changes.is_empty() && told.is_none() && before != Some(after) {
        changes.push(NotedChange::Other);
    }
    changes
}

/// Returns the id and the amount with which the entry counts, if it does.
fn as_counted(entry: &EventEntryView) -> Option<(&Reference, u64)> {
    (entry.counted > 0).then_some((&entry.id, entry.counted))
}

impl Invoice {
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
