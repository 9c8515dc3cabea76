//! The ledger's rules for tickets, proofs and checks. Knows neither the provider's books nor what
//! the holders really do.

use super::{Answer, AskFirstModel, HOLDERS, Outcome, PROVIDERS};
use crate::config::Rule;
use crate::own_charge::IdSet;
use crate::state::only_if;

/// Why the ledger asks for a look-up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Purpose {
    OpenAttempt,
    NotSent,
    NextAttempt,
    Check,
    CheckOfNotSent,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Ticket {
    pub purpose: Purpose,
    pub reference: u8,
    pub provider: u8,
    leader: u8,
    was_wait_over: bool,
    /// Stands for the digest. A rollback can make it fit again.
    attempts: Attempts,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct OpenAttempt {
    reference: u8,
    provider: u8,
    /// Stands for the times that tell two attempts with one reference apart.
    holder: u8,
    has_holder_ended: bool,
}

/// The part of the invoice that a ticket's digest covers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Attempts {
    next_reference: u8,
    open: Option<OpenAttempt>,
    payments: IdSet,
}

/// A payment that no check has found yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Check {
    payment: u8,
    reference: u8,
    provider: u8,
    is_missed: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Ledger {
    attempts: Attempts,
    /// The reference that was reported as not sent, until it has been looked up.
    not_sent: Option<u8>,
    /// The answered ticket for the next attempt. It never expires, because that would only withhold
    /// a permission.
    answered: Option<Ticket>,
    check: Option<Check>,
    /// The references that were reported as not sent or ended by "no payment", until their check.
    unchecked_not_sent: IdSet,
    /// A reference has appeared that the ledger has not issued.
    has_lost_entries: bool,
    /// The time in flight has passed for the open attempt, or for the payment.
    is_wait_over: bool,
    pub has_proof: [bool; PROVIDERS],
    pub leader: u8,
}

impl Ledger {
    pub fn is_paid(&self) -> bool {
        self.attempts.payments.count() > 0
    }

    pub fn has_open_attempt(&self) -> bool {
        self.attempts.open.is_some()
    }

    /// Whether a second payment is listed, or an alert names the invoice.
    pub fn is_reported(&self) -> bool {
        self.attempts.payments.count() > 1
            || self.has_lost_entries
            || self.check.is_some_and(|check| check.is_missed)
    }

    pub fn awaits_check(&self) -> bool {
        self.is_paid() && (self.check.is_some() || self.unchecked_not_sent.count() > 0)
    }

    pub fn end_wait(&mut self) {
        self.is_wait_over = self.has_open_attempt() || self.awaits_check();
    }

    fn has_fresh_answer(&self, model: &AskFirstModel, provider: u8) -> bool {
        self.answered.is_some_and(|ticket| {
            ticket.attempts == self.attempts
                && ticket.provider == provider
                && (ticket.leader == self.leader || !model.has(Rule::FreshNeedsSameLeader))
        })
    }

    fn next_check(&self, provider: u8) -> Option<(Purpose, u8)> {
        if let Some(check) = self.check {
            return (check.provider == provider).then_some((Purpose::Check, check.reference));
        }
        let reference = (0..HOLDERS as u8).rfind(|at| self.unchecked_not_sent.contains(*at))?;
        Some((Purpose::CheckOfNotSent, reference))
    }

    /// Returns the ticket with which a Begin is refused, if any.
    pub fn ticket(&self, model: &AskFirstModel, provider: u8) -> Option<Ticket> {
        let (purpose, reference) = if self.is_paid() {
            only_if(self.is_wait_over || !model.has(Rule::CheckAfterWait))?;
            self.next_check(provider)?
        } else if let Some(open) = self.attempts.open {
            (Purpose::OpenAttempt, open.reference)
        } else if let Some(reference) = self.not_sent {
            (Purpose::NotSent, reference)
        } else {
            only_if(model.has(Rule::LookUpBeforeAttempt))?;
            only_if(!self.has_fresh_answer(model, provider))?;
            (Purpose::NextAttempt, self.attempts.next_reference)
        };
        Some(Ticket {
            purpose,
            reference,
            provider,
            leader: self.leader,
            was_wait_over: self.is_wait_over,
            attempts: self.attempts,
        })
    }

    /// Returns the reference that the caller may send, or None for a refusal.
    pub fn begin(&mut self, model: &AskFirstModel, holder: u8, provider: u8) -> Option<u8> {
        only_if(!self.is_paid() && self.ticket(model, provider).is_none())?;
        let reference = self.attempts.next_reference;
        self.attempts.next_reference += 1;
        self.attempts.open = Some(OpenAttempt {
            reference,
            provider,
            holder,
            has_holder_ended: false,
        });
        self.answered = None;
        Some(reference)
    }

    /// Takes a holder's report. A ledger that was rolled back also issues its tokens again, so it
    /// cannot tell two holders of one reference apart.
    pub fn finish(&mut self, model: &AskFirstModel, reference: u8, provider: u8, outcome: Outcome) {
        if let Outcome::Charged(payment) = outcome {
            return self.record_payment(model, payment, reference, provider);
        }
        let open = self.attempts.open.as_mut();
        let Some(open) = open.filter(|open| open.reference == reference) else {
            return;
        };
        match outcome {
            Outcome::NoAnswer => open.has_holder_ended = true,
            Outcome::Unknown => open.has_holder_ended |= !model.has(Rule::UnknownEndsNoHolder),
            Outcome::NotSent => {
                self.attempts.open = None;
                self.not_sent = model.has(Rule::NotSentIsLookedUp).then_some(reference);
                if model.has(Rule::PaymentIsChecked) && model.has(Rule::NotSentIsChecked) {
                    self.unchecked_not_sent.insert(reference);
                }
            }
            Outcome::Charged(_) | Outcome::Declined => self.attempts.open = None,
        }
        self.is_wait_over = false;
    }

    /// Only the first payment needs its check, because a second one lists the invoice. The payment
    /// of a lost attempt gets none. Drops the fields that no rule reads once the invoice is paid.
    fn record_payment(&mut self, model: &AskFirstModel, payment: u8, reference: u8, provider: u8) {
        if !self.is_paid() {
            let check = Check {
                payment,
                reference,
                provider,
                is_missed: false,
            };
            let is_lost = reference >= self.attempts.next_reference;
            for later in reference..HOLDERS as u8 {
                self.unchecked_not_sent.remove(later);
            }
            *self = Self {
                check: (model.has(Rule::PaymentIsChecked) && !is_lost).then_some(check),
                unchecked_not_sent: self.unchecked_not_sent,
                has_lost_entries: self.has_lost_entries || is_lost,
                leader: self.leader,
                ..Self::default()
            };
        }
        self.attempts.payments.insert(payment);
    }

    /// Takes the answer of a look-up. If the state has changed since the ticket, only money counts.
    pub fn answer(&mut self, model: &AskFirstModel, ticket: Ticket, answer: Answer) {
        let is_current = ticket.attempts == self.attempts;
        for (payment, found) in (0..).zip(answer) {
            let Some(found) = found else { continue };
            if found.is_charged {
                self.record_payment(model, payment, found.reference, ticket.provider);
            } else if is_current && !self.is_paid() && model.has(Rule::FoundReferenceIsUsedUp) {
                self.use_up(found.reference);
            }
        }
        if !is_current {
            return;
        }
        match ticket.purpose {
            Purpose::Check => self.end_check(answer),
            Purpose::CheckOfNotSent => self.unchecked_not_sent.remove(ticket.reference),
            _ if self.is_paid() => {}
            Purpose::OpenAttempt => self.no_payment(model, ticket),
            Purpose::NotSent => self.not_sent = None,
            Purpose::NextAttempt => self.answered = Some(ticket),
        }
    }

    fn use_up(&mut self, reference: u8) {
        if reference >= self.attempts.next_reference {
            self.attempts.next_reference = reference + 1;
            self.has_lost_entries = true;
        }
    }

    fn no_payment(&mut self, model: &AskFirstModel, ticket: Ticket) {
        if let Some(open) = self.attempts.open
            && ticket.was_wait_over
            && open.has_holder_ended
            && (ticket.provider == open.provider || !model.has(Rule::NoPaymentNeedsProvider))
            && (self.has_proof[usize::from(ticket.provider)]
                || !model.has(Rule::NoPaymentNeedsProof))
        {
            self.attempts.open = None;
            self.is_wait_over = false;
            if model.has(Rule::PaymentIsChecked) {
                self.unchecked_not_sent.insert(ticket.reference);
            }
        }
    }

    fn end_check(&mut self, answer: Answer) {
        let Some(check) = &mut self.check else { return };
        if answer[usize::from(check.payment)].is_some() {
            self.check = None;
        } else {
            check.is_missed = true;
        }
    }
}
