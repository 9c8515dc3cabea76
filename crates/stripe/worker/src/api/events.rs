//! Turns the audit log into events for applications. A cursor names a record and its hash, so the
//! worker notices if a restore has replaced the history. The doc comments of the public types are
//! text of the OpenAPI file. `event_details.rs` fills the fields that need other records.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::slice;
use std::time::Duration;

use billing_client::{Failure, Rejection, v1};
use billing_gate::{RefusalKind, refusal_kind};
use billing_types::{AuditEvent, AuditRecord, EntryKind, FencingToken, Finality, Reference};
use futures::{StreamExt, TryStreamExt, stream};
use jiff::Timestamp;

use super::call::RunningCall;
use super::error::{ApiError, Reason};

/// A page ends after this many audit records, most of which are no events.
const RECORDS_MAX: u64 = 10_000;
/// The most histories that one call reads at the same time.
const HISTORIES_AT_ONCE: usize = 16;
/// A page ends early after this time, so that long or archived histories cannot make every repeat
/// of a call time out.
const HISTORIES_WITHIN: Duration = Duration::from_secs(5);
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
    PersonNeeded,
}

/// A change of an invoice. `current` is as of this reading. All other fields are as of the event,
/// and are the same at every reading while the audit log has the invoice's `created`.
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
    #[cfg_attr(feature = "program", schema(format = DateTime))]
    pub next_attempt_at: Option<String>,
    /// With `paid`: whether the debt has no earlier `paid` event. Null: the audit log no longer
    /// reaches back far enough to tell.
    pub first: Option<bool>,
    /// Null: the id has no debt now.
    pub current: Option<CurrentInvoice>,
}

/// The amount of an entry or a dispute. Its currency can differ from the invoice's.
#[derive(Debug, PartialEq, Eq, serde::Serialize)]
#[cfg_attr(feature = "program", derive(utoipa::ToSchema))]
pub struct EntryAmount {
    pub amount_minor: u64,
    /// Null: the entry has come before its debt, and has named no currency.
    pub currency: Option<String>,
}

/// An event's invoice at the time of the reading, which may be long after the event.
#[derive(Clone, Debug, serde::Serialize)]
#[cfg_attr(feature = "program", derive(utoipa::ToSchema))]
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
    /// When a worker tries it. Null: no attempt is scheduled, or the cluster is not upgraded yet.
    #[cfg_attr(feature = "program", schema(format = DateTime))]
    pub next_attempt_at: Option<String>,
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
    /// follow. A page also ends early if the histories of its invoices are slow to read.
    pub async fn events(self, after: String, limit: usize) -> Result<Events, ApiError> {
        let mut page = self.read_page(after, limit).await?;
        self.add_histories(&mut page).await?;
        self.add_current(&mut page.events).await?;
        Ok(page)
    }

    /// Returns the page without `current`, and without the fields that need a history.
    async fn read_page(&self, after: String, limit: usize) -> Result<Events, ApiError> {
        let from = if after.is_empty() {
            Some(0)
        } else {
            cursor_index(&after)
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

    /// Completes the events from the histories of their invoices, with one read for each invoice.
    /// After `HISTORIES_WITHIN`, ends the page before the first event that still lacks its history.
    async fn add_histories(&self, page: &mut Events) -> Result<(), ApiError> {
        let began = self.clock().monotonic();
        let reads = stream::iter(by_invoice(&page.events)).map(|(id, positions)| {
            let client = self.client().clone();
            async move { (positions, client.get_invoice_history(&id, false).await) }
        });
        let mut reads = pin!(reads.buffered(HISTORIES_AT_ONCE));
        let mut is_late = false;
        while let Some((positions, history)) = reads.next().await {
            if is_late {
                // The events before this position are complete, and there is at least one.
                page.events.truncate(positions[0]);
                page.cursor = page.events[positions[0] - 1].cursor.clone();
                page.has_more = true;
                break;
            }
            let sent = match history {
                // The audit log no longer reaches back to the invoice.
                Err(Failure::Rejected(Rejection::NotFound { .. })) => Vec::new(),
                sent => sent?,
            };
            let history: Vec<_> = sent.iter().map(decode).collect::<Result<_, _>>()?;
            let cursors: BTreeMap<_, _> = sent.iter().map(cursor).zip(0..).collect();
            for position in positions {
                let event = &mut page.events[position];
                if event.kind == EventKind::PersonNeeded {
                    // The record of a need is in no invoice's history.
                    let index = cursor_index(&event.cursor).ok_or_else(history_changed)?;
                    let earlier = history.partition_point(|record| record.index < index);
                    event.add_debt(&history[..earlier]);
                } else {
                    let own = cursors.get(&event.cursor).ok_or_else(history_changed)?;
                    event.add_details(&history, *own);
                }
            }
            is_late = self.clock().monotonic().since(began) >= HISTORIES_WITHIN;
        }
        Ok(())
    }

    /// Sets `current` of each event.
    async fn add_current(&self, events: &mut [Event]) -> Result<(), ApiError> {
        let ids: BTreeSet<_> = events.iter().map(|event| &*event.invoice_id).collect();
        let ids: Vec<_> = ids.into_iter().collect();
        let read = self.client().get_balances(&ids, false).await?;
        let invoices: BTreeMap<_, _> = read.into_iter().flatten().filter_map(current).collect();
        for event in events {
            event.current = invoices.get(&event.invoice_id).cloned();
        }
        Ok(())
    }
}

/// Returns each invoice whose history is needed, with the positions of its events, in the order of
/// their first ones. A `created` event needs none, so a large file of invoices is quick to follow.
fn by_invoice(events: &[Event]) -> Vec<(String, Vec<usize>)> {
    let mut invoices: BTreeMap<String, Vec<usize>> = BTreeMap::new();
    for (position, event) in events.iter().enumerate() {
        if event.kind != EventKind::Created {
            let positions = invoices.entry(event.invoice_id.clone()).or_default();
            positions.push(position);
        }
    }
    let mut invoices: Vec<_> = invoices.into_iter().collect();
    invoices.sort_by_key(|(_, positions)| positions[0]);
    invoices
}

/// The error for a history that lacks a record of the page. A restore or the removal of old records
/// has come between the two reads.
fn history_changed() -> ApiError {
    ApiError::new(Reason::Unavailable, "the audit log has changed meanwhile")
}

/// Returns the invoice's id and its present state, or `None` if it has no debt.
fn current(read: v1::InvoiceBalance) -> Option<(String, CurrentInvoice)> {
    let total = read.journal.and_then(|journal| journal.books?.total);
    let debt = read.invoice?.invoice.filter(|debt| debt.amount_minor > 0)?;
    let balance = read.balance?;
    let next_attempt_at = read
        .collection
        .and_then(|collection| collection.next_attempt_at)
        .map(|at| time(at.seconds.unsigned_abs().saturating_mul(1_000)));
    let invoice = CurrentInvoice {
        customer: debt.customer_id,
        currency: debt.currency,
        due_minor: balance.due_minor,
        paid_minor: balance.paid_minor,
        owed_minor: balance.owed_minor,
        other_money_minor: total.map_or(0, |total| total.other_minor),
        next_attempt_at,
    };
    Some((debt.invoice_id, invoice))
}

/// Returns the cursor of a record: its index and the start of its hash.
fn cursor(record: &v1::AuditRecord) -> String {
    let hash = record.hash.get(..CURSOR_HASH_BYTES).unwrap_or_default();
    format!("{}-{}", record.index, hex::encode(hash))
}

/// Returns the index of a cursor's record. None: the text is no cursor.
fn cursor_index(cursor: &str) -> Option<u64> {
    let (index, _) = cursor.split_once('-')?;
    index.parse().ok().filter(|index| *index > 0)
}

/// An unreadable record is an error, because skipping it could hide an event for good.
fn decode(sent: &v1::AuditRecord) -> Result<AuditRecord, ApiError> {
    AuditRecord::from_canonical(&sent.canonical, [0; 32]).map_err(|_| {
        let why = "the cluster has records of a newer release: upgrade this worker";
        ApiError::new(Reason::Unavailable, why)
    })
}

/// Returns the event of an audit record, or `None` if the record is no event for applications.
fn event(sent: &v1::AuditRecord) -> Result<Option<Event>, ApiError> {
    let record = decode(sent)?;
    let need = record.person_needed();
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
        _ if need.is_some() => (EventKind::PersonNeeded, None),
        _ => return Ok(None),
    };
    let mut event = Event {
        cursor: cursor(sent),
        kind,
        invoice_id: sent.invoice_id.clone(),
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
        event.add_details(slice::from_ref(&record), 0);
    }
    if let Some(need) = need {
        event.invoice_id = need.invoice.to_string();
        event.reason = Some(need.reason.as_str().to_owned());
    }
    Ok(Some(event))
}
