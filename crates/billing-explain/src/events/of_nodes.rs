//! Builds the events that nodes serve. They have the worker's kinds and further ones, so that every
//! change of an own invoice has an event.
//!
//! A node reads the invoice for each event anyway. So it takes from there what the record lacks, and
//! reads no history.

use std::slice;

use billing_proto::convert::text_or_empty;
use billing_proto::v1;
use billing_types::audit::NotedChange;
use billing_types::event_view::{EventEntryView, EventInvoiceView};
use billing_types::{
    AuditEvent, AuditRecord, Currency, EntryKind, InvoiceId, PersonReason, Reference,
};

use super::details::entry_amount;
use super::{EventKind, kind_of};
use crate::audit::describe;

/// The kind of every event that has no other.
const CHANGED: &str = "changed";

/// Returns the event of a record for which [`AuditRecord::event_invoice`] has named `invoice`.
/// `current` is None if the ledger no longer has that invoice.
pub fn event(
    record: &AuditRecord,
    cursor: String,
    invoice: &InvoiceId,
    current: Option<&EventInvoiceView>,
) -> v1::Event {
    let debt = current.and_then(|current| current.debt.as_ref());
    v1::Event {
        cursor,
        kind: kind(record, current).to_owned(),
        invoice_id: invoice.to_string(),
        at_unix_ms: record.wall.0.cast_signed(),
        actor: record.actor.to_string(),
        entry: entry_of(record, current),
        reason: reason(record),
        detail: match record.decision() {
            Some(words) => words.to_string(),
            None => describe(&record.what, debt.map(|debt| debt.currency)),
        },
        current: current.map(invoice_now),
    }
}

fn kind(record: &AuditRecord, current: Option<&EventInvoiceView>) -> &'static str {
    // The audit log also strikes a payment that a bank has returned in full. That payment still counts
    // beside its return, so an application that removed it would lose the money twice.
    if let AuditEvent::PaymentStruck { reference, .. } = &record.what
        && find_entry(current, reference).is_some_and(|entry| entry.counted > 0)
    {
        return CHANGED;
    }
    if let Some((shared, _)) = kind_of(record) {
        return name(shared);
    }
    match &record.what {
        AuditEvent::Begun | AuditEvent::TakenOver | AuditEvent::CustomerAttemptOpened => "charging",
        // An application has its own codes, so every decline counts as the bank's.
        AuditEvent::Declined { proven: true, .. }
        | AuditEvent::NotCharged {
            proven: true,
            counted: true,
            ..
        } => name(EventKind::Declined),
        AuditEvent::Pending { .. } => "pending",
        AuditEvent::Unknown { .. } => "unknown",
        AuditEvent::Corrected { .. } => "corrected",
        AuditEvent::PaymentSplit { .. } => "split",
        _ => match record.noted_change().map(|(_, change)| change) {
            Some(NotedChange::NeedEnded) => "person_not_needed",
            Some(NotedChange::EntryCounts(_)) => name(EventKind::EntryCorrected),
            Some(NotedChange::EntryDropped(_)) => name(EventKind::Struck),
            _ => CHANGED,
        },
    }
}

/// Returns the name that the kind has in the worker's JSON.
fn name(kind: EventKind) -> &'static str {
    match kind {
        EventKind::Created => "created",
        EventKind::Declined => "declined",
        EventKind::Payment => "payment",
        EventKind::Transfer => "transfer",
        EventKind::CreditNote => "credit_note",
        EventKind::Refund => "refund",
        EventKind::Dispute => "dispute",
        EventKind::Struck => "struck",
        EventKind::Paid => "paid",
        EventKind::Failed => "failed",
        EventKind::Review => "review",
        EventKind::Cancelled => "cancelled",
        EventKind::Reopened => "reopened",
        EventKind::DisputeOpened => "dispute_opened",
        EventKind::DisputeWon => "dispute_won",
        EventKind::Undone => "undone",
        EventKind::EntryCorrected => "entry_corrected",
        EventKind::PersonNeeded => "person_needed",
    }
}

fn reason(record: &AuditRecord) -> String {
    match &record.what {
        AuditEvent::Declined { code, .. } | AuditEvent::NotCharged { code, .. } => code.to_string(),
        _ => text_or_empty(
            record
                .person_needed()
                .map(|need| need.reason.as_str())
                .as_ref(),
        ),
    }
}

/// Returns the entry that the record is about, with the record's own amount if it has one.
fn entry_of(record: &AuditRecord, current: Option<&EventInvoiceView>) -> Option<v1::EventEntry> {
    let id = record.event_entry()?;
    let Some(known) = find_entry(current, &id) else {
        return unlisted_entry(record, &id);
    };
    let amount = match &record.what {
        AuditEvent::Charged { .. } | AuditEvent::MarkedPaid { .. } => known.first_amount,
        AuditEvent::PaymentSplit { amount, .. } => *amount,
        _ => stated_amount(record).unwrap_or(known.amount),
    };
    Some(listed_entry(known, amount))
}

fn find_entry<'a>(
    current: Option<&'a EventInvoiceView>,
    id: &Reference,
) -> Option<&'a EventEntryView> {
    let mut entries = current?.entries.iter();
    entries.find(|entry| entry.recorded_id == *id)
}

/// Returns what the record alone tells of an entry that its invoice lacks, such as an open dispute.
fn unlisted_entry(record: &AuditRecord, id: &Reference) -> Option<v1::EventEntry> {
    let amount = stated_amount(record).unwrap_or(0);
    match &record.what {
        AuditEvent::EntryRecorded { kind, currency, .. } => {
            Some(entry(id, kind, amount, *currency))
        }
        AuditEvent::DisputeOpened {
            payment, currency, ..
        } => {
            let payment = payment.clone();
            Some(entry(
                id,
                &EntryKind::Dispute { payment },
                amount,
                *currency,
            ))
        }
        AuditEvent::DisputeWon { .. } => {
            let won = v1::EventEntry {
                id: id.to_string(),
                kind: name(EventKind::Dispute).to_owned(),
                ..Default::default()
            };
            Some(won)
        }
        _ => None,
    }
}

fn stated_amount(record: &AuditRecord) -> Option<u64> {
    entry_amount(slice::from_ref(record), 0).map(|stated| stated.amount_minor)
}

fn listed_entry(known: &EventEntryView, amount: u64) -> v1::EventEntry {
    entry(&known.id, &known.kind, amount, known.currency)
}

fn entry(
    id: &Reference,
    kind: &EntryKind,
    amount: u64,
    currency: Option<Currency>,
) -> v1::EventEntry {
    let recorded_by = match kind {
        EntryKind::Payment => EventKind::Payment,
        EntryKind::Transfer => EventKind::Transfer,
        EntryKind::CreditNote => EventKind::CreditNote,
        EntryKind::Refund { .. } => EventKind::Refund,
        EntryKind::Dispute { .. } => EventKind::Dispute,
    };
    v1::EventEntry {
        id: id.to_string(),
        kind: name(recorded_by).to_owned(),
        amount_minor: minor(amount),
        currency: text_or_empty(currency.as_ref()),
        payment_id: text_or_empty(kind.payment()),
    }
}

fn invoice_now(view: &EventInvoiceView) -> v1::EventInvoice {
    let debt = view.debt.as_ref();
    v1::EventInvoice {
        status: view.status.to_string(),
        customer_id: text_or_empty(debt.map(|debt| &debt.customer)),
        currency: text_or_empty(debt.map(|debt| &debt.currency)),
        total_minor: minor(debt.map_or(0, |debt| debt.total.get())),
        version: view.version,
        credited_minor: minor(view.balance.credited),
        owed_minor: minor(view.balance.owed),
        paid_minor: minor(view.balance.paid),
        returned_minor: minor(view.balance.disputed),
        refunded_minor: minor(view.balance.refunded),
        due_minor: minor(view.balance.due),
        to_refund_minor: minor(view.balance.to_refund),
        needs_person: view.need.is_some(),
        person_reason: text_or_empty(view.need.map(PersonReason::as_str).as_ref()),
        entries: view
            .entries
            .iter()
            .filter(|entry| entry.counted > 0)
            .map(|entry| listed_entry(entry, entry.counted))
            .collect(),
    }
}

fn minor(sum: u64) -> i64 {
    i64::try_from(sum).unwrap_or(i64::MAX)
}
