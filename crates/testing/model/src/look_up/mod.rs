//! The search over own payments whose outcome is not known at once: bank debits, lost replies and
//! look-ups that lag. This file has the steps and the properties, which the provider's books
//! decide. `ledger` has billingd's rules.
//!
//! Each holder asks for one permission and makes one payment at most, so its index is also the id
//! of that payment. No step is ever forced: a holder that has vanished or is frozen takes no step.
//! There is no lease, because a lease may end at any moment.
//!
//! The look-up has its proof, and none precedes a new attempt. `ask_first` searches those rules.

mod ledger;

use stateright::{Model, Property};

use crate::balance::RIGHT_MONEY;
use crate::config::{LookUpSettings, MissingRules, Rule, Stall};
use crate::describe::Described;
use crate::model::ONE_CHARGE;
use crate::state::only_if;
use ledger::{ATTEMPTS, KeyAge, Ledger, Ticket};

/// A third holder is represented by the permission that the next Begin would get.
const HOLDERS: usize = 2;

/// The status of a payment at the provider.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Status {
    Pending,
    Succeeded,
    Failed,
}

/// What a holder reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Outcome {
    /// With the id of the payment.
    Pending(u8),
    Declined,
    NotSent,
    /// Its request has left, and is over without a reply.
    NoAnswer,
    /// Its request may still leave.
    Unknown,
}

/// What a look-up has found.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Answer {
    Found(u8, Status),
    NoPayment,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
enum Phase {
    #[default]
    Idle,
    Permitted,
    /// It has sent its request, and waits for the provider's reply.
    Waiting,
    /// Its function has ended. It reports this outcome late, repeatedly or never.
    Ended(Outcome),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Holder {
    phase: Phase,
    attempt: u8,
    /// Its request may still reach the provider.
    is_in_flight: bool,
    has_reported_end: bool,
    /// The provider's books: the payment that its request has made.
    payment: Option<Status>,
    /// The status that the provider's search shows for that payment.
    shown: Option<Status>,
}

impl Holder {
    fn has_live_payment(&self) -> bool {
        matches!(self.payment, Some(Status::Pending | Status::Succeeded))
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct LookUpState {
    ledger: Ledger,
    holders: [Holder; HOLDERS],
    /// A look-up whose answer has not reached the ledger yet.
    look_up: Option<(Ticket, Answer)>,
}

/// One event. `who` is the index of a holder or of its payment, and `at` that of an attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    Begin {
        who: usize,
    },
    Send {
        who: usize,
    },
    /// The function ends without a reply. After a request, "not sent" comes from a library that
    /// retries and raises only its last error.
    GivesUp {
        who: usize,
        outcome: Outcome,
    },
    Arrives {
        who: usize,
        is_accepted: bool,
    },
    Finish {
        who: usize,
    },
    /// `send` raises, so the holder reports "unknown". A thread or a queue still has its request.
    Raises {
        who: usize,
    },
    Decides {
        who: usize,
        status: Status,
    },
    News {
        who: usize,
        status: Status,
        has_reference: bool,
        /// It is a "pending" whose date shows that the payment's failure has overtaken it.
        is_late: bool,
    },
    WaitEnds,
    KeyAges {
        at: usize,
    },
    /// A caller gets a ticket and searches. A search by invoice also finds earlier attempts.
    LooksUp {
        is_lagging: bool,
        is_by_invoice: bool,
    },
    Answers,
}

#[derive(Clone, Copy, Debug)]
pub struct LookUpModel {
    pub settings: LookUpSettings,
    pub missing: MissingRules,
}

impl LookUpState {
    fn charges(&self) -> usize {
        let has_charged = |holder: &&Holder| holder.payment == Some(Status::Succeeded);
        self.holders.iter().filter(has_charged).count()
    }

    fn holders_of(&self, at: usize) -> impl Iterator<Item = (u8, &Holder)> {
        (0..)
            .zip(&self.holders)
            .filter(move |(_, holder)| usize::from(holder.attempt) == at)
    }

    /// The payment that the provider's search shows for an attempt. A failed one comes last.
    fn search(&self, at: usize) -> Option<Answer> {
        let (id, status) = self
            .holders_of(at)
            .filter_map(|(id, holder)| Some((id, holder.shown?)))
            .min_by_key(|(_, status)| *status == Status::Failed)?;
        Some(Answer::Found(id, status))
    }

    fn look_up(
        &mut self,
        model: &LookUpModel,
        is_lagging: bool,
        is_by_invoice: bool,
    ) -> Option<()> {
        only_if(self.look_up.is_none())?;
        let ticket = self.ledger.ticket(model)?;
        if !is_lagging {
            for holder in &mut self.holders {
                holder.shown = holder.payment;
            }
        }
        let mut found = self.search(usize::from(ticket.attempt));
        if is_by_invoice {
            found = found.or_else(|| self.search(0));
        }
        self.look_up = Some((ticket, found.unwrap_or(Answer::NoPayment)));
        Some(())
    }

    /// The time in flight passes. Each request that preceded a report of its function's end is now
    /// lost or shows in the search. Nothing is known of the other holders' requests.
    fn end_wait(&mut self) -> Option<()> {
        let at = self.ledger.unresolved_or_unsent()?;
        self.ledger.attempts[at].is_wait_over = true;
        for holder in &mut self.holders {
            if holder.has_reported_end && usize::from(holder.attempt) == at {
                holder.is_in_flight = false;
                holder.shown = holder.shown.or(holder.payment.and(Some(Status::Pending)));
            }
        }
        Some(())
    }

    /// The key becomes too old for a further holder, or the provider forgets it as `stall` allows.
    fn age_key(&mut self, at: usize, stall: Stall) -> Option<()> {
        let attempt = self.ledger.attempts[at];
        let senders = self
            .holders_of(at)
            .filter(|(_, holder)| holder.is_in_flight || holder.phase == Phase::Permitted)
            .count();
        if attempt.key == KeyAge::Fresh {
            only_if(attempt.is_unresolved() || attempt.is_unsent() || senders > 0)?;
            self.ledger.attempts[at].key = KeyAge::Old;
            return Some(());
        }
        only_if(stall != Stall::WithinKeyLife)?;
        let has_failed = self
            .holders_of(at)
            .any(|(_, holder)| holder.payment == Some(Status::Failed));
        only_if(senders == 1 && has_failed && !attempt.has_ended_in_time)?;
        self.ledger.attempts[at].key = KeyAge::Forgotten;
        Some(())
    }
}

impl LookUpModel {
    fn has(&self, rule: Rule) -> bool {
        !self.missing.has(rule)
    }

    /// Changes the state by one step. `None`: the step is not possible.
    fn apply(&self, state: &mut LookUpState, step: Step) -> Option<()> {
        let ledger_before = state.ledger;
        match step {
            Step::Begin { who } => {
                only_if(state.holders[who].phase == Phase::Idle)?;
                // Holders are alike, so they may as well begin in order.
                only_if(who == 0 || state.holders[who - 1].phase != Phase::Idle)?;
                state.holders[who].attempt = state.ledger.begin(self, who as u8)? as u8;
                state.holders[who].phase = Phase::Permitted;
            }
            Step::Send { who } => {
                only_if(state.holders[who].phase == Phase::Permitted)?;
                state.holders[who].phase = Phase::Waiting;
                state.holders[who].is_in_flight = true;
            }
            Step::GivesUp { who, outcome } => {
                let may_be_false = self.settings.keys
                    && (who == 0 || self.settings.stall != Stall::AfterLateFailure);
                only_if(match state.holders[who].phase {
                    Phase::Permitted => outcome == Outcome::NotSent,
                    Phase::Waiting => outcome == Outcome::NoAnswer || may_be_false,
                    Phase::Idle | Phase::Ended(_) => false,
                })?;
                state.holders[who].phase = Phase::Ended(outcome);
            }
            Step::Arrives { who, is_accepted } => self.arrive(state, who, is_accepted)?,
            Step::Finish { who } => {
                let holder = &mut state.holders[who];
                let Phase::Ended(outcome) = holder.phase else {
                    return None;
                };
                holder.has_reported_end = true;
                let at = usize::from(holder.attempt);
                state.ledger.finish(self, who as u8, at, outcome);
            }
            Step::Raises { who } => {
                only_if(state.holders[who].phase == Phase::Permitted)?;
                let at = usize::from(state.holders[who].attempt);
                state.ledger.finish(self, who as u8, at, Outcome::Unknown);
            }
            Step::Decides { who, status } => {
                only_if(state.holders[who].payment == Some(Status::Pending))?;
                if status == Status::Failed && self.settings.stall == Stall::AfterLateFailure {
                    let at = usize::from(state.holders[who].attempt);
                    only_if(state.ledger.attempts[at].key != KeyAge::Fresh)?;
                }
                state.holders[who].payment = Some(status);
            }
            Step::News {
                who,
                status,
                has_reference,
                is_late,
            } => {
                let holder = state.holders[who];
                only_if(holder.payment? == status || status == Status::Pending)?;
                let reference = has_reference.then_some(usize::from(holder.attempt));
                state
                    .ledger
                    .news(self, who as u8, status, reference, is_late);
            }
            Step::WaitEnds => return state.end_wait(),
            Step::KeyAges { at } => return state.age_key(at, self.settings.stall),
            Step::LooksUp {
                is_lagging,
                is_by_invoice,
            } => return state.look_up(self, is_lagging, is_by_invoice),
            Step::Answers => {
                let (ticket, answer) = state.look_up.take()?;
                state.ledger.answer(self, ticket, answer);
            }
        }
        if state.ledger != ledger_before
            && let Some((ticket, _)) = &mut state.look_up
        {
            ticket.is_outdated = true;
        }
        // An answer that can have no effect may as well be lost, which saves states.
        let ledger = &state.ledger;
        state
            .look_up
            .take_if(|(ticket, answer)| !ledger.counts(self, *ticket, *answer));
        Some(())
    }

    /// The provider starts a debit or declines. While it honours the key, it repeats the reply
    /// "pending", but no decline.
    fn arrive(&self, state: &mut LookUpState, who: usize, is_accepted: bool) -> Option<()> {
        only_if(state.holders[who].is_in_flight)?;
        let at = usize::from(state.holders[who].attempt);
        let is_honoured = self.settings.keys && state.ledger.attempts[at].key != KeyAge::Forgotten;
        let earlier = state
            .holders_of(at)
            .find_map(|(id, holder)| holder.payment.and(Some(id)));
        let holder = &mut state.holders[who];
        let outcome = match earlier {
            Some(id) if is_honoured => Outcome::Pending(id),
            _ if is_accepted => {
                holder.payment = Some(Status::Pending);
                Outcome::Pending(who as u8)
            }
            _ => Outcome::Declined,
        };
        holder.is_in_flight = false;
        if holder.phase == Phase::Waiting {
            holder.phase = Phase::Ended(outcome);
        }
        Some(())
    }

    /// Whether an attempt outlasts the time in flight and two look-ups, although all its holders
    /// have reported and no debit runs. Two payments of one attempt are a question in any case.
    fn needs_needless_person(&self, state: &LookUpState) -> bool {
        let Some(at) = state.ledger.unresolved() else {
            return false;
        };
        let is_over = |holder: &Holder| {
            (holder.phase == Phase::Idle || holder.has_reported_end)
                && holder.payment != Some(Status::Pending)
        };
        let payments = state
            .holders_of(at)
            .filter_map(|(_, holder)| holder.payment);
        if payments.count() > 1 || !state.holders_of(at).all(|(_, holder)| is_over(holder)) {
            return false;
        }
        let mut later = *state;
        later.look_up = None;
        let look_up = Step::LooksUp {
            is_lagging: false,
            is_by_invoice: false,
        };
        let round = [Step::WaitEnds, look_up, Step::Answers];
        for step in round.into_iter().chain(round) {
            // A step is impossible only once the attempt has ended.
            let _ = self.apply(&mut later, step);
        }
        later.ledger.unresolved().is_some() && !later.ledger.is_paid()
    }

    /// The fault in this state, apart from a second charge.
    fn wrong(&self, state: &LookUpState) -> Option<&'static str> {
        let next = state.ledger.next_permission(self);
        let is_overlooked = |holder: &Holder| {
            holder.has_live_payment() && next.is_some_and(|at| at != usize::from(holder.attempt))
        };
        if state.ledger.is_paid() && state.charges() == 0 {
            Some("the invoice is paid without money")
        } else if state.holders.iter().any(is_overlooked) {
            Some("the next Begin gets a new key, although a debit runs or has succeeded")
        } else if self.needs_needless_person(state) {
            Some("all holders have reported, and only a person can end the attempt")
        } else {
            None
        }
    }
}

impl Model for LookUpModel {
    type State = LookUpState;
    type Action = Step;

    fn init_states(&self) -> Vec<LookUpState> {
        vec![LookUpState::default()]
    }

    fn actions(&self, state: &LookUpState, steps: &mut Vec<Step>) {
        use Step::*;
        // No permission follows, and the holders and the provider could have acted earlier.
        if state.ledger.is_paid() {
            return;
        }
        for (who, holder) in state.holders.iter().enumerate() {
            steps.extend([Begin { who }, Send { who }, Finish { who }, Raises { who }]);
            steps.extend(
                [Outcome::NotSent, Outcome::NoAnswer].map(|outcome| GivesUp { who, outcome }),
            );
            steps.extend([true, false].map(|is_accepted| Arrives { who, is_accepted }));
            if holder.payment.is_none() {
                continue;
            }
            steps.extend([Status::Succeeded, Status::Failed].map(|status| Decides { who, status }));
            for (status, is_late) in [
                (Status::Pending, false),
                (Status::Pending, true),
                (Status::Succeeded, false),
                (Status::Failed, false),
            ] {
                steps.extend([true, false].map(|has_reference| News {
                    who,
                    status,
                    has_reference,
                    is_late,
                }));
            }
        }
        if self.settings.keys {
            steps.extend((0..ATTEMPTS).map(|at| KeyAges { at }));
        }
        for is_lagging in [false, true] {
            steps.extend([false, true].map(|is_by_invoice| LooksUp {
                is_lagging,
                is_by_invoice,
            }));
        }
        steps.extend([WaitEnds, Answers]);
    }

    fn next_state(&self, before: &LookUpState, step: Step) -> Option<LookUpState> {
        let mut after = *before;
        self.apply(&mut after, step)?;
        (after != *before).then_some(after)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(ONE_CHARGE, |_, state: &LookUpState| state.charges() <= 1),
            Property::always(RIGHT_MONEY, |model: &Self, state: &LookUpState| {
                model.wrong(state).is_none()
            }),
            Property::sometimes(
                "the second attempt pays after a failed debit",
                |_, state: &LookUpState| {
                    state.holders[0].payment == Some(Status::Failed)
                        && state.holders[1].attempt == 1
                        && state.ledger.is_paid()
                },
            ),
            Property::sometimes(
                "the second attempt pays after a look-up without a payment",
                |_, state: &LookUpState| {
                    state.holders[0].phase == Phase::Ended(Outcome::NoAnswer)
                        && state.holders[0].payment.is_none()
                        && state.holders[1].attempt == 1
                        && state.ledger.is_paid()
                },
            ),
        ]
    }
}

impl Described for LookUpModel {
    fn describe(&self, before: &LookUpState, step: Step, after: &LookUpState) -> String {
        let name = |who: usize| ["ana", "ben"][who];
        let key = |who: usize| format!("K{}", after.holders[who].attempt + 1);
        let mut line = match step {
            Step::Begin { who } => format!("{} calls Begin, and may send {}", name(who), key(who)),
            Step::Send { who } => format!("{} sends {}", name(who), key(who)),
            Step::GivesUp { who, .. } => format!("{}'s function ends with an error", name(who)),
            Step::Arrives { who, .. } => {
                let result = if after.holders[who].payment.is_some() {
                    format!("the debit P{} starts", who + 1)
                } else {
                    "no new debit".to_owned()
                };
                format!("{}'s request {} arrives: {result}", name(who), key(who))
            }
            Step::Finish { who } => {
                let report = match after.holders[who].phase {
                    Phase::Ended(Outcome::Pending(id)) => format!("P{} as pending", id + 1),
                    Phase::Ended(Outcome::Declined) => "a decline".to_owned(),
                    Phase::Ended(Outcome::NotSent) => "not sent".to_owned(),
                    _ => "no answer".to_owned(),
                };
                format!("{} reports {report}, and its function's end", name(who))
            }
            Step::Raises { who } => {
                format!(
                    "{} reports unknown, and its request may still leave",
                    name(who)
                )
            }
            Step::Decides {
                who,
                status: Status::Succeeded,
            } => format!("P{} succeeds: CHARGED", who + 1),
            Step::Decides { who, .. } => format!("P{} fails", who + 1),
            Step::News {
                who,
                status,
                has_reference,
                is_late,
            } => {
                let late = if is_late { "late " } else { "" };
                let with = if has_reference { "with" } else { "without" };
                format!("{late}news {with} a reference: P{} {status:?}", who + 1)
            }
            Step::WaitEnds => "the time in flight ends".to_owned(),
            Step::KeyAges { at } if after.ledger.attempts[at].key == KeyAge::Old => {
                format!("K{} nears the end of its life", at + 1)
            }
            Step::KeyAges { at } => format!("the provider forgets K{}", at + 1),
            Step::LooksUp { .. } => match after.look_up {
                Some((_, Answer::Found(id, status))) => {
                    format!("a look-up finds P{} {status:?}", id + 1)
                }
                _ => "a look-up finds no payment".to_owned(),
            },
            Step::Answers => "the look-up's answer reaches the ledger".to_owned(),
        };
        if let Some(at) = before.ledger.unresolved()
            && after.ledger.unresolved() != Some(at)
        {
            line += &format!("; K{} ends", at + 1);
        }
        if let Some(wrong) = self.wrong(after)
            && self.wrong(before).is_none()
        {
            line += &format!(". WRONG: {wrong}");
        }
        line
    }
}
