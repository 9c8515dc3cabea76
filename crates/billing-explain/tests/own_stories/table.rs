//! The row of an application that reads only events. After each command it must equal what
//! `GetOwnInvoice` shows, and each entry that has changed must have had an event.

use billing_core::{InvoiceId, Ledger};
use billing_explain::events::of_nodes;
use billing_proto::v1;

#[derive(Clone, Default)]
pub struct Table {
    /// The index of the last audit record that was read.
    index: u64,
    row: Option<v1::EventInvoice>,
    /// The first thing that the events have got wrong.
    pub fault: Option<String>,
}

impl Table {
    /// Reads the new events of the invoice, and judges them.
    pub fn follow(&mut self, ledger: &Ledger, id: &InvoiceId) {
        let events = events_after(self.index, ledger, id);
        self.index = ledger.audit_last_index();
        let before = self.row.clone();
        if let Some(last) = events.last() {
            self.row.clone_from(&last.current);
        }
        let Some(row) = &self.row else {
            let is_known = ledger.own_invoice(id, None).is_ok();
            let fault = is_known.then(|| "the invoice has no event".to_owned());
            self.fault = self.fault.take().or(fault);
            return;
        };
        let fault = stale_row(row, ledger, id)
            .or_else(|| wrong_entries(row))
            .or_else(|| unnamed_entry(before.as_ref()?, row, &events));
        self.fault = self.fault.take().or(fault);
    }
}

/// Returns the invoice's events after the audit record at `index`.
pub fn events_after(index: u64, ledger: &Ledger, id: &InvoiceId) -> Vec<v1::Event> {
    let (records, _) = ledger.audit(index + 1, usize::MAX);
    let current = ledger.event_invoice(id, None);
    records
        .iter()
        .filter(|record| record.event_invoice().as_ref() == Some(id))
        .map(|record| of_nodes::event(record, String::new(), id, current.as_ref()))
        .collect()
}

fn stale_row(row: &v1::EventInvoice, ledger: &Ledger, id: &InvoiceId) -> Option<String> {
    let own = v1::OwnInvoice::from(ledger.own_invoice(id, None).ok()?);
    let view = ledger.invoice_view(id);
    let mut shown = row.clone();
    if let Some(view) = view {
        shown.status = view.status.to_string();
        shown.owed_minor = view.balance.owed.cast_signed();
    }
    shown.customer_id = own.customer_id;
    shown.currency = own.currency;
    shown.total_minor = own.total_minor;
    shown.version = own.version;
    shown.credited_minor = own.credited_minor;
    shown.paid_minor = own.paid_minor;
    shown.returned_minor = own.returned_minor;
    shown.refunded_minor = own.refunded_minor;
    shown.due_minor = own.due_minor;
    shown.to_refund_minor = own.to_refund_minor;
    shown.needs_person = own.needs_person;
    let reason = ledger.person_reasons()(id);
    shown.person_reason = reason.map_or("", |reason| reason.as_str()).to_owned();
    (shown != *row).then(|| format!("the table has {row:?}, and billingd shows {shown:?}"))
}

/// The entries must add up to the row's sums.
fn wrong_entries(row: &v1::EventInvoice) -> Option<String> {
    let sum = |kind: &str| -> i64 {
        let entries = row
            .entries
            .iter()
            .filter(|entry| entry.kind == kind && entry.currency == row.currency);
        entries.map(|entry| entry.amount_minor).sum()
    };
    let adds_up = sum("payment") + sum("transfer") - sum("dispute") == row.paid_minor
        && sum("refund") == row.refunded_minor
        && sum("credit_note") == row.credited_minor;
    let is_stated = row.total_minor > 0;
    (is_stated && !adds_up).then(|| format!("the entries do not add up in {row:?}"))
}

/// An entry that is new, or has another amount, needs an event with its id and an amount. So does one
/// that no longer counts, unless it goes on under the provider's id.
fn unnamed_entry(
    before: &v1::EventInvoice,
    after: &v1::EventInvoice,
    events: &[v1::Event],
) -> Option<String> {
    let lacks = |row: &v1::EventInvoice, entry: &v1::EventEntry| {
        let mut entries = row.entries.iter();
        !entries.any(|other| other.id == entry.id && other.amount_minor == entry.amount_minor)
    };
    let new = after.entries.iter().filter(|entry| lacks(before, entry));
    let gone = before.entries.iter().filter(|entry| lacks(after, entry));
    let is_derived = |entry: &v1::EventEntry| entry.id.starts_with("L.");
    let is_named = |entry: &v1::EventEntry| {
        let mut named = events.iter().filter_map(|event| event.entry.as_ref());
        named.any(|named| named.id == entry.id && (named.amount_minor > 0 || is_split(events)))
    };
    let mut changed = new.chain(gone.filter(|entry| !is_derived(entry)));
    let unnamed = changed.find(|entry| !is_named(entry))?;
    Some(format!("no event names {unnamed:?}: {events:?}"))
}

/// A split that is taken back has the amount 0.
fn is_split(events: &[v1::Event]) -> bool {
    events.iter().any(|event| event.kind == "split")
}
