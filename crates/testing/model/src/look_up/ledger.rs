//! The ledger's rules for pending payments, look-ups and "not sent". Knows neither the provider's
//! books nor what the holders really do.

use super::{Answer, HOLDERS, LookUpModel, Outcome, Status};
use crate::config::Rule;
use crate::own_charge::IdSet;
use crate::state::only_if;

pub const ATTEMPTS: usize = 2;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum AttemptState {
    #[default]
    Unused,
    Open,
    /// No holder continues it: a decline is not proven final, or its key awaits a look-up.
    Closing,
    /// It has ended by its sole holder's "not sent", and the next Begin gets the same key.
    NotSent,
    /// It has ended by the decline of the holder that had opened it again.
    DeclinedAfterNotSent,
    Ended,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum KeyAge {
    #[default]
    Fresh,
    /// Another send window and the time in flight no longer fit into the key's life.
    Old,
    Forgotten,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Attempt {
    pub state: AttemptState,
    pub key: KeyAge,
    /// The holders that have not reported that their request is over.
    running: IdSet,
    /// The holder whose decline or "not sent" ends the attempt.
    sole_holder: Option<u8>,
    is_taken_over: bool,
    /// All holders had reported their end at least the time in flight before the key's end.
    pub has_ended_in_time: bool,
    is_reopened: bool,
    /// The time in flight has passed since the last permission or report.
    pub is_wait_over: bool,
}

impl Attempt {
    pub fn is_unresolved(&self) -> bool {
        matches!(self.state, AttemptState::Open | AttemptState::Closing)
    }

    /// Whether it has ended by a holder's word, although a request with its key may have been sent.
    pub fn is_unsent(&self) -> bool {
        matches!(
            self.state,
            AttemptState::NotSent | AttemptState::DeclinedAfterNotSent
        )
    }

    fn have_all_holders_ended(&self) -> bool {
        self.running.count() == 0
    }

    /// Takes a decline that does not end the attempt.
    fn close(&mut self) {
        self.state = AttemptState::Closing;
        self.sole_holder = None;
    }

    /// Ends the attempt, and drops the fields that no rule reads any more.
    fn end(&mut self) {
        *self = Self {
            state: AttemptState::Ended,
            key: self.key,
            has_ended_in_time: self.has_ended_in_time,
            ..Self::default()
        };
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
enum Known {
    #[default]
    New,
    Pending,
    /// It is pending after a failure, so only a look-up ends it.
    Unclear,
    Failed,
    Succeeded,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Tracked {
    known: Known,
    attempt: Option<u8>,
}

impl Tracked {
    fn is_pending(&self) -> bool {
        matches!(self.known, Known::Pending | Known::Unclear)
    }

    /// The attempt that has named a payment first keeps it.
    fn join(&mut self, named: Option<usize>) {
        self.attempt = self.attempt.or(named.map(|at| at as u8));
    }
}

/// What a Begin hands to a caller that is to look an attempt up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Ticket {
    pub attempt: u8,
    was_wait_over: bool,
    /// Stands for a digest that no longer matches.
    pub is_outdated: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Ledger {
    pub attempts: [Attempt; ATTEMPTS],
    payments: [Tracked; HOLDERS],
}

impl Ledger {
    pub fn unresolved(&self) -> Option<usize> {
        self.attempts.iter().position(Attempt::is_unresolved)
    }

    /// Returns the attempt that is unresolved, or that a Begin can make unresolved again.
    pub fn unresolved_or_unsent(&self) -> Option<usize> {
        self.attempts
            .iter()
            .position(|attempt| attempt.is_unresolved() || attempt.is_unsent())
    }

    fn attempts_used(&self) -> usize {
        let is_used = |attempt: &&Attempt| attempt.state != AttemptState::Unused;
        self.attempts.iter().filter(is_used).count()
    }

    pub fn is_paid(&self) -> bool {
        self.payments
            .iter()
            .any(|payment| payment.known == Known::Succeeded)
    }

    fn has_pending(&self) -> bool {
        self.payments.iter().any(Tracked::is_pending)
    }

    fn has_pending_of(&self, at: usize) -> bool {
        self.payments
            .iter()
            .any(|payment| payment.is_pending() && payment.attempt == Some(at as u8))
    }

    /// Returns the attempt that a Begin would continue or open. It can be beyond `ATTEMPTS`.
    pub fn next_permission(&self, model: &LookUpModel) -> Option<usize> {
        only_if(!self.is_paid() && !self.has_pending())?;
        let Some(at) = self.unresolved_or_unsent() else {
            return Some(self.attempts_used());
        };
        let attempt = &self.attempts[at];
        let is_honoured = model.settings.keys && attempt.key == KeyAge::Fresh;
        match attempt.state {
            AttemptState::Open => is_honoured.then_some(at),
            AttemptState::NotSent if is_honoured => Some(at),
            AttemptState::NotSent => (!model.has(Rule::OldKeyIsLookedUp)).then_some(at + 1),
            AttemptState::DeclinedAfterNotSent => {
                (!model.has(Rule::DeclinedKeyIsLookedUp)).then_some(at + 1)
            }
            AttemptState::Unused | AttemptState::Closing | AttemptState::Ended => None,
        }
    }

    /// Returns the attempt that the caller may send, or None for a refusal.
    pub fn begin(&mut self, model: &LookUpModel, who: u8) -> Option<usize> {
        let at = self.next_permission(model)?;
        if let Some(earlier) = self.unresolved_or_unsent().filter(|earlier| *earlier != at) {
            self.attempts[earlier].end();
        }
        let attempt = self.attempts.get_mut(at)?;
        if attempt.state == AttemptState::Open {
            attempt.is_taken_over = true;
            attempt.sole_holder = None;
        } else {
            attempt.is_reopened = attempt.state == AttemptState::NotSent;
            attempt.sole_holder = Some(who);
        }
        attempt.state = AttemptState::Open;
        attempt.running.insert(who);
        attempt.has_ended_in_time = false;
        attempt.is_wait_over = false;
        Some(at)
    }

    /// Takes a holder's report.
    pub fn finish(&mut self, model: &LookUpModel, who: u8, at: usize, outcome: Outcome) {
        let is_payment_running = self.has_pending_of(at);
        let attempt = &mut self.attempts[at];
        if attempt.is_unresolved() && attempt.running.contains(who) {
            let is_request_over = match outcome {
                Outcome::Unknown => !model.has(Rule::UnknownEndsNoHolder),
                Outcome::NoAnswer => model.has(Rule::NoAnswerEndsHolder),
                Outcome::Pending(_) | Outcome::Declined | Outcome::NotSent => true,
            };
            if is_request_over {
                attempt.running.remove(who);
            }
            if model.has(Rule::ReportRestartsWait) {
                attempt.is_wait_over = false;
            }
            if model.settings.keys && attempt.key == KeyAge::Fresh {
                attempt.has_ended_in_time = attempt.have_all_holders_ended();
            }
        }
        let is_final = attempt.sole_holder == Some(who) && !is_payment_running;
        let keeps_key = model.settings.keys && model.has(Rule::NotSentKeepsKey);
        match outcome {
            Outcome::Pending(id) => {
                if attempt.is_unresolved() {
                    self.payments[usize::from(id)].attempt = Some(at as u8);
                }
                // This is the first status of the payment, so all news about it is newer.
                self.pending(model, id, Some(at), true);
            }
            _ if !attempt.is_unresolved() => {}
            Outcome::NotSent if is_final && keeps_key => attempt.state = AttemptState::NotSent,
            Outcome::Declined if is_final && attempt.is_reopened => {
                attempt.state = AttemptState::DeclinedAfterNotSent;
            }
            Outcome::NotSent | Outcome::Declined if is_final => attempt.end(),
            Outcome::Declined => attempt.close(),
            Outcome::NoAnswer | Outcome::Unknown => attempt.sole_holder = None,
            Outcome::NotSent => {}
        }
    }

    /// Takes news. `is_late`: its date shows that it is older than the payment's failure.
    pub fn news(
        &mut self,
        model: &LookUpModel,
        id: u8,
        status: Status,
        reference: Option<usize>,
        is_late: bool,
    ) {
        let newest = self.attempts_used() - 1;
        let at = reference.or((!model.has(Rule::NewsIsNotForNewest)).then_some(newest));
        let payment = &mut self.payments[usize::from(id)];
        match status {
            Status::Pending => self.pending(model, id, at, is_late),
            Status::Succeeded => payment.known = Known::Succeeded,
            Status::Failed if payment.known == Known::Unclear => {}
            Status::Failed => self.failed(model, id, at),
        }
    }

    /// `is_late`: the report is known to be older than any failure of the payment.
    fn pending(&mut self, model: &LookUpModel, id: u8, named: Option<usize>, is_late: bool) {
        let payment = &mut self.payments[usize::from(id)];
        let at = payment.attempt.map(usize::from).or(named);
        if payment.known == Known::Failed && is_late {
            if let Some(at) = at.filter(|at| self.attempts[*at].is_unresolved()) {
                payment.join(Some(at));
                self.decline_by_failure(model, at);
            }
            return;
        }
        payment.join(named);
        payment.known = match payment.known {
            Known::New => Known::Pending,
            Known::Failed => Known::Unclear,
            Known::Pending | Known::Unclear | Known::Succeeded => return,
        };
        // A request that was reported as not sent has arrived, so its key is not kept.
        if let Some(at) = at.filter(|at| self.attempts[*at].is_unsent()) {
            self.attempts[at].end();
        }
    }

    fn failed(&mut self, model: &LookUpModel, id: u8, named: Option<usize>) {
        let payment = &mut self.payments[usize::from(id)];
        let was_pending = payment.is_pending();
        payment.join(named);
        payment.known = Known::Failed;
        if let Some(at) = payment.attempt.map(usize::from)
            && was_pending
            && self.attempts[at].is_unresolved()
        {
            self.decline_by_failure(model, at);
        }
    }

    /// Makes the failure of a pending payment the decline of its unresolved attempt.
    fn decline_by_failure(&mut self, model: &LookUpModel, at: usize) {
        let is_payment_running = self.has_pending_of(at);
        let attempt = &mut self.attempts[at];
        let had_other_holders =
            attempt.is_taken_over || (attempt.is_reopened && model.has(Rule::ReopenedIsNotSole));
        let is_last_request = !had_other_holders
            || attempt.key == KeyAge::Fresh
            || attempt.has_ended_in_time
            || !model.has(Rule::FailureNeedsLastRequest);
        if is_last_request && !is_payment_running {
            attempt.end();
        } else {
            attempt.close();
        }
    }

    /// Takes the Begin of a caller with a look-up, and returns the ticket of its refusal, if any.
    /// An unsent attempt becomes unresolved again if the caller would need a new key.
    pub fn ticket(&mut self, model: &LookUpModel) -> Option<Ticket> {
        if let Some(at) = self.unresolved_or_unsent()
            && self.attempts[at].is_unsent()
            && !self.has_pending()
            && self.next_permission(model).is_none()
        {
            self.attempts[at].close();
        }
        let of_pending = || {
            let payment = self.payments.iter().find(|payment| payment.is_pending())?;
            payment.attempt.map(usize::from)
        };
        let at = self.unresolved().or_else(of_pending)?;
        Some(Ticket {
            attempt: at as u8,
            was_wait_over: self.attempts[at].is_wait_over,
            is_outdated: false,
        })
    }

    /// Whether the ledger takes this answer.
    pub fn counts(&self, model: &LookUpModel, ticket: Ticket, answer: Answer) -> bool {
        let brings_new_payment = match answer {
            Answer::Found(id, Status::Pending) => {
                self.payments[usize::from(id)].known == Known::New
            }
            Answer::Found(_, Status::Succeeded) => true,
            Answer::Found(_, Status::Failed) | Answer::NoPayment => false,
        };
        !ticket.is_outdated || brings_new_payment || !model.has(Rule::AnswerNeedsSameState)
    }

    /// Takes an answer that [counts](Self::counts). The ledger also lets a failure wait for a time
    /// in flight after news. That only drops answers, and the `news` searches cover it.
    pub fn answer(&mut self, model: &LookUpModel, ticket: Ticket, answer: Answer) {
        let at = usize::from(ticket.attempt);
        let Answer::Found(id, status) = answer else {
            return self.no_payment(model, ticket);
        };
        let payment = self.payments[usize::from(id)];
        match status {
            // The search may lag.
            Status::Pending if payment.known == Known::Failed => {}
            Status::Pending | Status::Succeeded => self.news(model, id, status, Some(at), false),
            Status::Failed if payment.is_pending() => {
                let joined = (!model.has(Rule::FoundFailureJoinsNothing)).then_some(at);
                self.failed(model, id, joined);
            }
            Status::Failed if model.has(Rule::OtherFailureIsNoPayment) => {
                self.no_payment(model, ticket);
            }
            Status::Failed => self.attempts[at].end(),
        }
    }

    fn no_payment(&mut self, model: &LookUpModel, ticket: Ticket) {
        let at = usize::from(ticket.attempt);
        let is_payment_running = self.has_pending_of(at);
        let attempt = &mut self.attempts[at];
        if attempt.is_unresolved()
            && (ticket.was_wait_over || !model.has(Rule::TicketAfterWait))
            && (attempt.have_all_holders_ended() || !model.has(Rule::NoPaymentNeedsEnds))
            && !is_payment_running
            && model.has(Rule::NoPaymentEndsAttempt)
        {
            attempt.end();
        }
    }
}
