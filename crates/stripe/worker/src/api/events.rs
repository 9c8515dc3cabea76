//! Reads a page of events from the cluster: the audit log, and then the history and the present state of
//! each invoice. `billing_explain::events` turns the records into events.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::time::Duration;

use billing_client::{Failure, Rejection, v1};
use billing_explain::events::{self, add_debt, add_details, cursor_index};
use billing_types::{AuditRecord, CHAIN_START};
use futures::{StreamExt, TryStreamExt, stream};

use super::call::RunningCall;
use super::error::{ApiError, Reason};

pub use billing_explain::events::{CurrentInvoice, EntryAmount, Event, EventKind, Events, time};

/// A page ends after this many audit records, most of which are no events.
const RECORDS_MAX: u64 = 10_000;
/// The most histories that one call reads at the same time.
const HISTORIES_AT_ONCE: usize = 16;
/// A page ends early after this time, so that long or archived histories cannot make every repeat
/// of a call time out.
const HISTORIES_WITHIN: Duration = Duration::from_secs(5);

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
            page.events.extend(events::event(&decode(&record)?));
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
                    add_debt(event, &history[..earlier]);
                } else {
                    let own = cursors.get(&event.cursor).ok_or_else(history_changed)?;
                    add_details(event, &history, *own);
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

fn cursor(record: &v1::AuditRecord) -> String {
    events::cursor(record.index, &record.hash)
}

/// An unreadable record is an error, because skipping it could hide an event for good.
fn decode(sent: &v1::AuditRecord) -> Result<AuditRecord, ApiError> {
    let hash = sent.hash.as_slice().try_into().unwrap_or(CHAIN_START);
    AuditRecord::from_canonical(&sent.canonical, hash).map_err(|_| {
        let why = "the cluster has records of a newer release: upgrade this worker";
        ApiError::new(Reason::Unavailable, why)
    })
}
