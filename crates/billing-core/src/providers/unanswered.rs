//! Notices that a provider's look-up has stopped answering the tickets before a permission. It only
//! informs people, and withholds nothing.

use crate::Ledger;
use crate::ids::{ClusterTime, InvoiceId, WallTime};
use crate::limits::LOOK_UP_FRESH_MS;
use crate::own_charge::OwnChargeState;
use crate::{SearchQuestion, SearchTicket};

/// At this number of tickets, a further one replaces the newest.
const TICKETS_MAX: usize = 64;

/// The tickets before a permission since the look-up has last answered, the oldest first.
#[derive(Debug, Default)]
pub(super) struct OpenTickets {
    tickets: Vec<OpenTicket>,
}

#[derive(Debug)]
struct OpenTicket {
    invoice: InvoiceId,
    /// Stands for the caller's provider and setting, which an answer does not name.
    search: u64,
    since: WallTime,
}

/// The invoice that has waited longest for the answer of a look-up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unanswered {
    pub invoice: InvoiceId,
    pub waited_ms: u64,
}

impl OpenTickets {
    /// Takes the refusal of a Begin, and returns the `search` of its ticket if that is new.
    pub fn note_refusal(&mut self, state: &OwnChargeState, wall: WallTime) -> Option<u64> {
        let question = question_before_permission(state)?;
        let invoice = &question.key.invoice;
        if self.tickets.iter().any(|open| open.invoice == *invoice) {
            return None;
        }
        self.tickets.truncate(TICKETS_MAX - 1);
        self.tickets.push(OpenTicket {
            invoice: invoice.clone(),
            search: question.ticket.search,
            since: wall,
        });
        Some(question.ticket.search)
    }

    /// Takes an answer of this provider's look-up. That shows that it works, unless the answer has
    /// come too late for a permission.
    pub fn note_answer(&mut self, answered: SearchTicket, now: ClusterTime) {
        if answered.ticket.asked_at.ms_until(now) <= LOOK_UP_FRESH_MS {
            self.tickets.retain(|open| open.search != answered.search);
        }
    }

    /// Skips an invoice that no longer waits, as after a transfer or a cancellation.
    pub fn oldest(&self, ledger: &Ledger, wall: WallTime) -> Option<Unanswered> {
        let mut tickets = self.tickets.iter();
        let oldest = tickets.find(|open| ledger.awaits_look_up_answer(&open.invoice))?;
        Some(Unanswered {
            invoice: oldest.invoice.clone(),
            waited_ms: oldest.since.ms_until(wall),
        })
    }
}

fn question_before_permission(state: &OwnChargeState) -> Option<&SearchQuestion> {
    match state {
        OwnChargeState::Search { state, question } => {
            matches!(**state, OwnChargeState::NotBefore { .. }).then_some(question)
        }
        OwnChargeState::WithTotal { state, .. } | OwnChargeState::WithNextCall { state, .. } => {
            question_before_permission(state)
        }
        _ => None,
    }
}
