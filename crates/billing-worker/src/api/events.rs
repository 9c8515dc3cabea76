//! Turns the audit log into events for applications. A cursor names a record and its hash, so the
//! worker notices if a restore has replaced the history. The doc comments of the three types are
//! text of the OpenAPI file.

use std::pin::pin;

use billing_client::{Failure, Rejection, v1};
use billing_core::{AuditEvent, AuditRecord, EntryKind, FencingToken, Finality, Reference};
use billing_gate::{RefusalKind, refusal_kind};
use futures::TryStreamExt;
use jiff::Timestamp;

use super::call::RunningCall;
use super::error::{ApiError, Reason};

/// A page ends after this many audit records, most of which are no events.
const RECORDS_MAX: u64 = 10_000;
const CURSOR_HASH_BYTES: usize = 8;

/// What has happened to an invoice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
#[cfg_attr(feature = "program", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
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
}

/// A change of an invoice.
#[derive(Debug, serde::Serialize)]
#[cfg_attr(feature = "program", derive(utoipa::ToSchema))]
pub struct Event {
    /// Continues behind this event.
    pub cursor: String,
    pub kind: EventKind,
    pub invoice_id: String,
    #[cfg_attr(feature = "program", schema(format = DateTime))]
    pub at: String,
    /// The id of the entry or the dispute, or the code of the decline.
    pub reference: Option<String>,
}

/// Events in the order in which they happened.
#[derive(Debug, Default, serde::Serialize)]
#[cfg_attr(feature = "program", derive(utoipa::ToSchema))]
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

impl RunningCall {
    /// Returns at most `limit` events after the cursor `after`, or from the oldest event if `after`
    /// is empty. `limit` is 1 or more. Fails if the audit log no longer has the cursor's record.
    ///
    /// Reads at most `RECORDS_MAX` audit records, so a page can be empty although more events
    /// follow.
    pub async fn events(self, after: String, limit: usize) -> Result<Events, ApiError> {
        let from = match after.split_once('-') {
            None if after.is_empty() => Some(0),
            Some((index, _)) => index.parse().ok().filter(|index| *index > 0),
            None => None,
        };
        let not_a_cursor = || ApiError::new(Reason::InvalidRequest, "after must be a cursor");
        let from = from.ok_or_else(not_a_cursor)?;
        let mut records = pin!(self.client().read_audit_log(from, RECORDS_MAX + 1));
        if from > 0 {
            match records.try_next().await {
                Ok(Some(record)) if cursor(&record) == after => {}
                Ok(_) | Err(Failure::Rejected(Rejection::IndexPurged { .. })) => {
                    let why = "the ledger has no such record, as after a restore";
                    return Err(ApiError::new(Reason::CursorGone, why));
                }
                Err(failure) => return Err(failure.into()),
            }
        }
        let mut page = Events {
            cursor: after,
            ..Events::default()
        };
        let mut read = 0;
        while !page.has_more
            && let Some(record) = records.try_next().await?
        {
            page.cursor = cursor(&record);
            page.events.extend(event(&record)?);
            read += 1;
            page.has_more = page.events.len() >= limit || read == RECORDS_MAX;
        }
        Ok(page)
    }
}

/// Returns the cursor of a record: its index and the start of its hash.
fn cursor(record: &v1::AuditRecord) -> String {
    let hash = record.hash.get(..CURSOR_HASH_BYTES).unwrap_or_default();
    format!("{}-{}", record.index, hex::encode(hash))
}

/// Returns the event of an audit record, or `None` if the record is no event for applications.
fn event(sent: &v1::AuditRecord) -> Result<Option<Event>, ApiError> {
    // An unreadable record is an error, because skipping it could hide an event for good.
    let record = AuditRecord::from_canonical(&sent.canonical, [0; 32]).map_err(|_| {
        let why = "the cluster has records of a newer release: upgrade this worker";
        ApiError::new(Reason::Unavailable, why)
    })?;
    let is_by_bank = |code| refusal_kind(code, true) == RefusalKind::Bank;
    let (kind, reference) = match &record.what {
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
            EntryKind::Payment | EntryKind::Transfer => return Ok(None),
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
        _ => return Ok(None),
    };
    Ok(Some(Event {
        cursor: cursor(sent),
        kind,
        invoice_id: sent.invoice_id.clone(),
        at: time(record.wall.0),
        reference: reference.map(str::to_owned),
    }))
}
