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
    /// Declined without proof that the decline is final. No holder continues it.
    Closing,
    /// Its sole holder has reported "not sent", and the next Begin gets the same key.
    NotSent,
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
    holders: IdSet,
    /// The holders that have reported `function_ended`.
    ended: IdSet,
    /// All holders had reported their end at least the time in flight before the key's end.
    pub has_ended_in_time: bool,
    is_reopened: bool,
    /// The time in flight has passed since the last permission or report.
    pub is_wait_over: bool,
}

impl Attempt {
    pub fn is_unresolved(&self) -> bool {
        !matches!(self.state, AttemptState::Unused | AttemptState::Ended)
    }

    pub fn have_all_holders_ended(&self) -> bool {
        self.holders == self.ended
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
    /// It has failed, and the ledger has never known it as pending.
    Remembered,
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
    fn join(&mut self, at: usize) {
        self.attempt.get_or_insert(at as u8);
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

    /// Returns the attempt that a Begin would continue or open. It can be beyond `ATTEMPTS`.
    pub fn next_permission(&self, model: &LookUpModel) -> Option<usize> {
        only_if(!self.is_paid() && !self.has_pending())?;
        let Some(at) = self.unresolved() else {
            return Some(self.attempts_used());
        };
        let attempt = &self.attempts[at];
        let is_honoured = model.settings.keys && attempt.key == KeyAge::Fresh;
        match attempt.state {
            AttemptState::Open => is_honoured.then_some(at),
            AttemptState::NotSent if is_honoured => {
                (attempt.is_wait_over || !model.has(Rule::ReopeningWaits)).then_some(at)
            }
            AttemptState::NotSent => (!model.has(Rule::OldKeyIsLookedUp)).then_some(at + 1),
            AttemptState::Unused | AttemptState::Closing | AttemptState::Ended => None,
        }
    }

    /// Returns the attempt that the caller may send, or None for a refusal.
    pub fn begin(&mut self, model: &LookUpModel, who: u8) -> Option<usize> {
        let at = self.next_permission(model)?;
        if let Some(earlier) = self.unresolved().filter(|earlier| *earlier != at) {
            self.attempts[earlier].end();
        }
        let attempt = self.attempts.get_mut(at)?;
        if attempt.state == AttemptState::NotSent {
            attempt.holders = IdSet::default();
            attempt.ended = IdSet::default();
            attempt.is_reopened = true;
        }
        attempt.state = AttemptState::Open;
        attempt.holders.insert(who);
        attempt.has_ended_in_time = false;
        attempt.is_wait_over = false;
        Some(at)
    }

    /// Takes a holder's report.
    pub fn finish(
        &mut self,
        model: &LookUpModel,
        who: u8,
        at: usize,
        outcome: Outcome,
        function_ended: bool,
    ) {
        if let Outcome::Pending(id) = outcome {
            // This is the first status of the payment, so all news about it is newer.
            let payment = &mut self.payments[usize::from(id)];
            payment.join(at);
            match payment.known {
                Known::New => payment.known = Known::Pending,
                Known::Remembered => payment.known = Known::Failed,
                Known::Pending | Known::Unclear | Known::Failed | Known::Succeeded => {}
            }
        }
        let attempt = &mut self.attempts[at];
        if !attempt.holders.contains(who) {
            return;
        }
        if function_ended || !model.has(Rule::EndIsStated) {
            attempt.ended.insert(who);
        }
        if model.has(Rule::ReportRestartsWait) {
            attempt.is_wait_over = false;
        }
        if model.settings.keys && attempt.key == KeyAge::Fresh {
            attempt.has_ended_in_time = attempt.have_all_holders_ended();
        }
        let is_sole = attempt.holders.count() == 1;
        let keeps_key = model.settings.keys && model.has(Rule::NotSentKeepsKey);
        match outcome {
            Outcome::NotSent if is_sole && keeps_key => attempt.state = AttemptState::NotSent,
            Outcome::NotSent | Outcome::Declined if is_sole => attempt.end(),
            Outcome::Declined => attempt.state = AttemptState::Closing,
            Outcome::NotSent | Outcome::Unknown | Outcome::Pending(_) => {}
        }
    }

    /// Takes news without a date. A date could only make the ledger drop it.
    pub fn news(&mut self, model: &LookUpModel, id: u8, status: Status, reference: Option<usize>) {
        let newest = self.attempts_used() - 1;
        let payment = &mut self.payments[usize::from(id)];
        match reference {
            Some(at) => payment.join(at),
            None if !model.has(Rule::NewsIsNotForNewest) => payment.join(newest),
            None => {}
        }
        payment.known = match (status, payment.known) {
            (Status::Succeeded, _) => Known::Succeeded,
            (Status::Pending, Known::New) => Known::Pending,
            (Status::Pending, Known::Remembered | Known::Failed) => Known::Unclear,
            (Status::Failed, Known::New) => Known::Remembered,
            (Status::Failed, Known::Pending) => Known::Failed,
            (Status::Pending | Status::Failed, known) => known,
        };
    }

    /// Returns the ticket that a refused Begin has, if any.
    pub fn ticket(&self) -> Option<Ticket> {
        let at = self.unresolved()?;
        Some(Ticket {
            attempt: at as u8,
            was_wait_over: self.attempts[at].is_wait_over,
            is_outdated: false,
        })
    }

    /// Whether the ledger takes this answer.
    pub fn counts(&self, model: &LookUpModel, ticket: Ticket, answer: Answer) -> bool {
        let brings_new_payment = match answer {
            Answer::Found(id, Status::Pending | Status::Succeeded) => {
                self.payments[usize::from(id)].known == Known::New
            }
            Answer::Found(_, Status::Failed) | Answer::NoPayment => false,
        };
        !ticket.is_outdated || brings_new_payment || !model.has(Rule::AnswerNeedsSameState)
    }

    /// Takes an answer that [counts](Self::counts).
    pub fn answer(&mut self, model: &LookUpModel, ticket: Ticket, answer: Answer) {
        let at = usize::from(ticket.attempt);
        match answer {
            Answer::Found(id, status @ (Status::Pending | Status::Succeeded)) => {
                self.news(model, id, status, Some(at));
            }
            Answer::Found(id, Status::Failed) => {
                let payment = &mut self.payments[usize::from(id)];
                if payment.is_pending() {
                    payment.known = Known::Failed;
                    if !model.has(Rule::FoundFailureJoinsNothing) {
                        payment.join(at);
                    }
                } else if !model.has(Rule::OtherFailureIsNoPayment) {
                    self.attempts[at].end();
                }
                self.no_payment(model, ticket);
            }
            Answer::NoPayment => self.no_payment(model, ticket),
        }
    }

    fn no_payment(&mut self, model: &LookUpModel, ticket: Ticket) {
        let is_running =
            |payment: &Tracked| payment.is_pending() && payment.attempt == Some(ticket.attempt);
        let attempt = &mut self.attempts[usize::from(ticket.attempt)];
        if (ticket.was_wait_over || !model.has(Rule::TicketAfterWait))
            && (attempt.have_all_holders_ended() || !model.has(Rule::NoPaymentNeedsEnds))
            && !self.payments.iter().any(is_running)
            && model.has(Rule::NoPaymentEndsAttempt)
        {
            attempt.end();
        }
    }

    /// Ends the unresolved attempt if its payment has an outcome. Runs after each step.
    pub fn end_by_payment(&mut self, model: &LookUpModel) {
        let Some(at) = self.unresolved() else {
            return;
        };
        let has = |known: Known| {
            let attempt = Some(at as u8);
            self.payments.contains(&Tracked { known, attempt })
        };
        let attempt = &mut self.attempts[at];
        let is_sole = attempt.holders.count() == 1
            && (!attempt.is_reopened || !model.has(Rule::ReopenedIsNotSole));
        let is_last_request = is_sole
            || attempt.has_ended_in_time
            || (attempt.key != KeyAge::Forgotten && !model.has(Rule::HonouredKeyIsNoProof))
            || !model.has(Rule::FailureNeedsLastRequest);
        let is_running = has(Known::Pending) || has(Known::Unclear);
        if has(Known::Succeeded) || (has(Known::Failed) && !is_running && is_last_request) {
            attempt.end();
        }
    }
}
