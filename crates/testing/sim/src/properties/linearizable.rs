//! The calls of all clients are linearizable, invoice by invoice: they have an order in which each
//! call takes effect between its request and its answer, and every answer is one that a sequential
//! model of the invoice, [`Table`], would give.
//!
//! Calls without an answer come from the audit log, as events that ended when the first node had
//! applied them. The same holds for events without a call, such as an expired lease, and for calls
//! that were answered by a ledger that a restore replaced.

use std::collections::{BTreeMap, BTreeSet};

use billing_core::{AuditEvent, LeaseEventKind};

use super::order_search::{Operation, OrderSearchResult, find_order};
use super::{FinalState, Property, PropertyResult};
use crate::record::{Call, CallAnswer, CallRequest, Forgotten};
use crate::replay::SeenRecord;

#[derive(Default)]
pub struct Linearizable;

/// An event in the history of an invoice.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    Called(CallRequest, CallAnswer),
    /// Known from the audit log only.
    Granted {
        token: u64,
    },
    Ended {
        token: u64,
    },
    /// A release or a settlement that may be the effect of an answered call. The search finds out
    /// which.
    EndedPerhapsByCall {
        token: u64,
    },
    Begun {
        number: u32,
    },
    Closed,
}

/// The sequential model of one invoice: its lease, its attempts, and whether it is closed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct Table {
    lease: Option<u64>,
    open: Option<u32>,
    attempts: u32,
    closed: bool,
}

/// Returns the table after the event. `None`: the event is impossible in this state.
fn after(table: Table, event: &Event) -> Option<Table> {
    let holds = |token: u64| table.lease == Some(token);
    let mut next = table;
    let possible = match event {
        Event::Granted { token }
        | Event::Called(CallRequest::Acquire, CallAnswer::Granted { token }) => {
            next.lease = Some(*token);
            table.lease.is_none() && !table.closed
        }
        Event::Ended { token } => {
            next.lease = None;
            holds(*token)
        }
        Event::EndedPerhapsByCall { token } => {
            if holds(*token) {
                next.lease = None;
            }
            true
        }
        Event::Begun { number } => {
            next.open = Some(*number);
            next.attempts = *number;
            table.open.is_none() && *number == table.attempts + 1
        }
        Event::Closed => {
            next = Table {
                lease: None,
                open: None,
                closed: true,
                ..table
            };
            true
        }
        Event::Called(CallRequest::Acquire, CallAnswer::Refused) => table.lease.is_some(),
        Event::Called(CallRequest::Renew { token }, CallAnswer::Renewed) => holds(*token),
        Event::Called(
            CallRequest::Renew { token }
            | CallRequest::Begin { token }
            | CallRequest::Settle { token, .. },
            CallAnswer::Stale,
        ) => !holds(*token),
        Event::Called(CallRequest::Release { token }, CallAnswer::Released { was_current }) => {
            if holds(*token) {
                next.lease = None;
            }
            // A repeated release gets this answer, too, when its first copy ended the lease.
            holds(*token) || !was_current
        }
        Event::Called(CallRequest::Get, CallAnswer::Holds { token }) => table.lease == *token,
        Event::Called(CallRequest::Begin { token }, CallAnswer::Begun { attempt }) => {
            next.open = Some(*attempt);
            next.attempts = *attempt;
            let number_fits = match table.open {
                Some(open) => open == *attempt,
                None => *attempt == table.attempts + 1,
            };
            holds(*token) && !table.closed && number_fits
        }
        Event::Called(CallRequest::Settle { token, charged }, CallAnswer::Settled) => {
            next.open = None;
            next.lease = None;
            next.closed |= charged;
            // A charge is recorded with any token. A decline counts only from the lease holder.
            *charged || holds(*token)
        }
        Event::Called(..) => false,
    };
    possible.then_some(next)
}

/// Searches for an order in which one table gives all answers of an invoice's history.
pub(super) fn order_of(history: Vec<Operation<Event>>) -> OrderSearchResult {
    find_order(history, Table::default(), after)
}

/// Builds one invoice's history from its answered calls and the events that only the audit log
/// knows. Leaves out the calls that a ledger may have answered before a restore replaced it.
pub(super) fn history(
    calls: &[&Call],
    records: &[&SeenRecord],
    forgotten: &Forgotten,
) -> Vec<Operation<Event>> {
    let mut operations = Vec::new();
    let mut granted = BTreeSet::new();
    let mut ended = BTreeSet::new();
    let mut begun = BTreeSet::new();
    for call in calls {
        let Some(returned) = call.returned else {
            continue; // The audit log has its result.
        };
        if forgotten.answer_to(call.called, returned) {
            continue;
        }
        match (&call.request, &call.answer) {
            (_, CallAnswer::Granted { token }) => {
                granted.insert(*token);
            }
            (CallRequest::Release { token }, CallAnswer::Released { was_current: true })
            | (CallRequest::Settle { token, .. }, CallAnswer::Settled) => {
                ended.insert(*token);
            }
            (CallRequest::Begin { token }, CallAnswer::Begun { attempt }) => {
                begun.insert((*token, *attempt));
            }
            _ => {}
        }
        operations.push(Operation {
            called: call.called,
            returned,
            event: Event::Called(call.request.clone(), call.answer.clone()),
        });
    }
    for seen in records {
        let record = &seen.record;
        let token = record.token.0;
        let number = record.key.as_ref().map_or(0, |key| key.number.get());
        let event = match &record.what {
            AuditEvent::Acquired { .. } if !granted.contains(&token) => Event::Granted { token },
            AuditEvent::Begun if !begun.contains(&(token, number)) => Event::Begun { number },
            AuditEvent::Paid | AuditEvent::Failed | AuditEvent::PutInReview { .. } => Event::Closed,
            AuditEvent::Released { .. } | AuditEvent::LeaseEnded { .. }
                if ended.contains(&token) =>
            {
                Event::EndedPerhapsByCall { token }
            }
            what => match what.lease() {
                Some((LeaseEventKind::Ended, _)) => Event::Ended { token },
                _ => continue,
            },
        };
        operations.push(Operation {
            called: seen.not_before,
            returned: seen.at,
            event,
        });
    }
    operations
}

impl Property for Linearizable {
    fn lost(&mut self, end: &FinalState<'_>) -> PropertyResult {
        self.end(end)
    }

    fn end(&mut self, end: &FinalState<'_>) -> PropertyResult {
        let calls = end.record.calls();
        let forgotten = end.record.forgotten();
        let mut by_invoice: BTreeMap<&str, Vec<&Call>> = BTreeMap::new();
        for call in &calls {
            by_invoice.entry(&call.invoice).or_default().push(call);
        }
        for (invoice, calls) in by_invoice {
            let own = |seen: &&SeenRecord| seen.is_of(invoice);
            let records: Vec<_> = end.records.iter().filter(own).collect();
            let history = history(&calls, &records, &forgotten);
            let wrong = |what: &str| Err((Some(invoice.to_owned()), what.to_owned()));
            match order_of(history) {
                OrderSearchResult::Exists => {}
                OrderSearchResult::Impossible => {
                    return wrong("no order of the calls explains what was answered");
                }
                OrderSearchResult::Undecided => {
                    return wrong("the search for an order took too long");
                }
            }
        }
        Ok(())
    }
}
