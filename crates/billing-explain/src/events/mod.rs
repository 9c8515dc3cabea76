//! Turns the audit log into events for applications. A cursor names a record and its hash, so a reader
//! notices if a restore has replaced the history. Pure.
//!
//! Workers and nodes share the cursors and the kinds. The types of this file are the worker's form, and
//! their doc comments are text of its OpenAPI file. `details.rs` fills the fields that need other
//! records. [`of_nodes`] and [`json`] have the nodes' form.

mod details;
pub mod json;
pub mod of_nodes;

use std::slice;

use billing_proto::convert::text_or_empty;
use billing_types::{
    AuditEvent, AuditRecord, EntryKind, FencingToken, Finality, Reference, RefusalKind,
    refusal_kind,
};
use jiff::Timestamp;

pub use details::{add_debt, add_details};

const CURSOR_HASH_BYTES: usize = 8;

/// What has happened to an invoice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum EventKind {
    Created,
    Declined,
    Payment,
    Transfer,
    CreditNote,
    Refund,
    Dispute,
    Struck,
    Paid,
    Failed,
    Review,
    Cancelled,
    Reopened,
    DisputeOpened,
    DisputeWon,
    Undone,
    EntryCorrected,
    PersonNeeded,
}

/// A change of an invoice. `current` is as of this reading. All other fields are as of the event,
/// and are the same at every reading while the audit log has the invoice's `created`.
#[derive(Debug, serde::Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Event {
    /// Continues behind this event.
    pub cursor: String,
    pub kind: EventKind,
    pub invoice_id: String,
    #[cfg_attr(feature = "openapi", schema(format = DateTime))]
    pub at: String,
    /// The id of the entry or the dispute, or the code of the decline.
    pub reference: Option<String>,
    /// As the debt names it. Null, like `amount_minor` and `currency`, if no debt is stated.
    pub customer: Option<String>,
    /// The invoice's total as it was last stated, also after a part payment. A table's row changes it
    /// only before the first attempt or entry: see `current.owed_minor`.
    pub amount_minor: Option<u64>,
    pub currency: Option<String>,
    /// The amount of the entry or the dispute that the event records or corrects.
    pub entry: Option<EntryAmount>,
    /// With `declined`: the code of the decline. With `failed`: the code of the decline or
    /// rejection that has caused it, if any. With `person_needed`: why, such as `no_method`.
    pub reason: Option<String>,
    /// With `declined`: the number of the attempt.
    pub attempt: Option<u32>,
    /// With `declined`: when a worker tries again. Null: this decline has scheduled no attempt.
    #[cfg_attr(feature = "openapi", schema(format = DateTime))]
    pub next_attempt_at: Option<String>,
    /// With `paid`: whether the debt has no earlier `paid` event. Null: the audit log no longer
    /// reaches back far enough to tell.
    pub first: Option<bool>,
    /// Null: the id has no debt now.
    pub current: Option<CurrentInvoice>,
}

/// The amount of an entry or a dispute. Its currency can differ from the invoice's.
#[derive(Debug, PartialEq, Eq, serde::Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct EntryAmount {
    pub amount_minor: u64,
    /// Null: the entry has come before its debt, and has named no currency.
    pub currency: Option<String>,
}

/// An event's invoice at the time of the reading, which may be long after the event.
#[derive(Clone, Debug, serde::Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct CurrentInvoice {
    pub customer: String,
    pub currency: String,
    /// What the customer still owes.
    pub due_minor: i64,
    /// Payments, transfers and other money, less what banks took back.
    pub paid_minor: i64,
    /// What the customer must pay in all.
    pub owed_minor: i64,
    /// The part of `paid_minor` that only your database has. No event tells of it.
    pub other_money_minor: i64,
    /// When a worker tries it. Null: no attempt is scheduled.
    #[cfg_attr(feature = "openapi", schema(format = DateTime))]
    pub next_attempt_at: Option<String>,
}

/// Events in the order in which they happened.
#[derive(Debug, Default, serde::Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Events {
    pub events: Vec<Event>,
    /// The `after` of your next call, also if `events` is empty.
    pub cursor: String,
    /// False: no more events exist now.
    pub has_more: bool,
}

/// Formats a Unix time as RFC 3339, rounded down to whole seconds.
pub fn time(unix_ms: u64) -> String {
    Timestamp::from_second((unix_ms / 1_000).cast_signed())
        .unwrap_or(Timestamp::MAX)
        .to_string()
}

/// Returns the cursor of a record: its index and the start of its hash.
pub fn cursor(index: u64, hash: &[u8]) -> String {
    let hash = hash.get(..CURSOR_HASH_BYTES).unwrap_or_default();
    format!("{index}-{}", hex::encode(hash))
}

/// Returns the index of a cursor's record. None: the text is no cursor.
pub fn cursor_index(cursor: &str) -> Option<u64> {
    let (index, _) = cursor.split_once('-')?;
    index.parse().ok().filter(|index| *index > 0)
}

/// Returns the kind and the reference of a record's event, or `None` if workers serve no such event.
fn kind_of(record: &AuditRecord) -> Option<(EventKind, Option<&str>)> {
    let is_by_bank = |code| refusal_kind(code, true) == RefusalKind::Bank;
    let found = match &record.what {
        AuditEvent::Submitted { .. } => (EventKind::Created, None),
        // A decline is an event only if it proves that the attempt can no longer charge.
        AuditEvent::Declined {
            code, proven: true, ..
        }
        | AuditEvent::NotCharged {
            code,
            counted: true,
            proven: true,
            ..
        } if is_by_bank(code.as_str()) => (EventKind::Declined, Some(code.as_str())),
        // A withdrawn attempt is never sent again, but stays open until its object is cancelled.
        AuditEvent::NotCharged {
            code,
            counted: true,
            finality,
            ..
        } if (record.token == FencingToken::NONE || *finality == Finality::Object)
            && is_by_bank(code.as_str()) =>
        {
            (EventKind::Declined, Some(code.as_str()))
        }
        AuditEvent::Charged { reference } => (EventKind::Payment, Some(reference.as_str())),
        AuditEvent::MarkedPaid { reference } => (EventKind::Transfer, Some(reference.as_str())),
        AuditEvent::PaymentStruck { reference, .. } => {
            (EventKind::Struck, Some(reference.as_str()))
        }
        AuditEvent::EntryRecorded { id, kind, .. } => match kind {
            EntryKind::CreditNote => (EventKind::CreditNote, Some(id.as_str())),
            EntryKind::Refund { .. } => (EventKind::Refund, Some(id.as_str())),
            EntryKind::Dispute { .. } => (EventKind::Dispute, Some(id.as_str())),
            // The record before this one has given the event.
            EntryKind::Payment | EntryKind::Transfer => return None,
        },
        AuditEvent::DisputeOpened { id, .. } => (EventKind::DisputeOpened, Some(id.as_str())),
        AuditEvent::DisputeWon { id } => (EventKind::DisputeWon, Some(id.as_str())),
        AuditEvent::Undone { entry, .. } => {
            (EventKind::Undone, entry.as_ref().map(Reference::as_str))
        }
        AuditEvent::EntryCorrected { id, .. } => (EventKind::EntryCorrected, Some(id.as_str())),
        AuditEvent::Paid => (EventKind::Paid, None),
        AuditEvent::Failed => (EventKind::Failed, None),
        AuditEvent::PutInReview { .. } => (EventKind::Review, None),
        AuditEvent::InvoiceCancelled { .. } => (EventKind::Cancelled, None),
        AuditEvent::Requeued { .. } => (EventKind::Reopened, None),
        _ if record.person_needed().is_some() => (EventKind::PersonNeeded, None),
        _ => return None,
    };
    Some(found)
}

/// Returns the event of an audit record, or `None` if workers serve no such event.
pub fn event(record: &AuditRecord) -> Option<Event> {
    let (kind, reference) = kind_of(record)?;
    let mut event = Event {
        cursor: cursor(record.index, &record.hash),
        kind,
        invoice_id: text_or_empty(record.invoice.as_ref()),
        at: time(record.wall.0),
        reference: reference.map(str::to_owned),
        customer: None,
        amount_minor: None,
        currency: None,
        entry: None,
        reason: None,
        attempt: None,
        next_attempt_at: None,
        first: None,
        current: None,
    };
    if kind == EventKind::Created {
        add_details(&mut event, slice::from_ref(record), 0);
    }
    if let Some(need) = record.person_needed() {
        event.invoice_id = need.invoice.to_string();
        event.reason = Some(need.reason.as_str().to_owned());
    }
    Some(event)
}
