//! The search over own charges: instances of an application call Begin, their own provider and
//! Finish. This file has the steps and the properties, which the provider's books decide. `ledger`
//! has billingd's rules.
//!
//! Each instance asks for one permission. No step is ever forced, so a report that an instance does
//! not make covers both a lost report and a crash before it. There is one clock, and it is right.

mod ledger;

use stateright::{Model, Property};

use crate::balance::RIGHT_MONEY;
use crate::config::{MissingRules, OwnChargeSettings, Rule};
use crate::describe::Described;
use crate::model::ONE_CHARGE;
use crate::state::only_if;
pub(crate) use ledger::IdSet;
use ledger::{ATTEMPTS, AttemptState, Ledger};

const INSTANCES_MAX: usize = 3;
/// A second name for a payment, such as the id of its bank transaction. The other payment ids count
/// an attempt's charges from 0.
const OTHER_NAME: u8 = 7;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Outcome {
    /// With the id of the payment.
    Charged(u8),
    Declined,
    NotSent,
    Unknown,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Phase {
    /// It has no answer to its Begin yet.
    Asking,
    /// It has crashed without an answer to its Begin.
    Crashed,
    Permitted,
    /// It has sent its request, and waits for the provider's reply.
    Waiting,
    /// It sends nothing more to the provider. It reports this outcome late, repeatedly or never.
    Stopped(Outcome),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Instance {
    phase: Phase,
    /// The attempt of its permission.
    attempt: u8,
    /// Its request may still reach the provider.
    is_in_flight: bool,
}

impl Instance {
    fn has_stopped(&self) -> bool {
        matches!(self.phase, Phase::Crashed | Phase::Stopped(_))
    }
}

/// The provider's books for one attempt.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Books {
    charges: u8,
    /// The charges that the ledger has been told of.
    reported: IdSet,
    is_key_forgotten: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct OwnChargeState {
    ledger: Ledger,
    instances: [Instance; INSTANCES_MAX],
    books: [Books; ATTEMPTS],
    /// A look-up has found no payment of this attempt, and is not reported yet.
    empty_look_up: Option<u8>,
}

/// How a report names a payment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Naming {
    NoId,
    Id,
    OtherName,
}

/// One event. `who` is the index of an instance, and `at` that of an attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// A Begin reaches the ledger. It is not answered if the answer is lost, or if it is a delayed
    /// copy.
    Begin {
        who: usize,
        is_repeat: bool,
        is_answered: bool,
    },
    Send {
        who: usize,
    },
    StopsUnsent {
        who: usize,
    },
    /// A crash, a time-out or an exception. A reply that comes later is lost.
    GivesUp {
        who: usize,
    },
    Arrives {
        who: usize,
        is_approved: bool,
    },
    RequestLost {
        who: usize,
    },
    Finish {
        who: usize,
        naming: Naming,
    },
    /// After its "unknown", a holder finds no payment at the provider and takes that for a decline.
    DeclinesAfterUnknown {
        who: usize,
    },
    LeaseEnds,
    Drains {
        at: usize,
    },
    KeyGrowsOld {
        at: usize,
    },
    KeyForgotten {
        at: usize,
    },
    ReportFound {
        at: usize,
        charge: u8,
        naming: Naming,
    },
    FindsNothing,
    ReportNotCharged,
}

#[derive(Clone, Copy, Debug)]
pub struct OwnChargeModel {
    pub settings: OwnChargeSettings,
    pub missing: MissingRules,
}

impl OwnChargeState {
    fn charges(&self) -> u8 {
        self.books.iter().map(|books| books.charges).sum()
    }

    fn instances_of(&self, at: usize) -> impl Iterator<Item = &Instance> {
        let instances = self.instances.iter();
        instances.filter(move |instance| usize::from(instance.attempt) == at)
    }

    fn has_request_in_flight(&self, at: usize) -> bool {
        self.instances_of(at).any(|instance| instance.is_in_flight)
    }

    fn report_charge(&mut self, at: usize, charge: u8, naming: Naming) {
        self.books[at].reported.insert(charge);
        let payment_id = match naming {
            Naming::NoId => None,
            Naming::Id => Some(charge),
            Naming::OtherName => Some(OTHER_NAME),
        };
        self.ledger.charged(at, payment_id);
    }

    /// A person or the application looks the unresolved attempt up, and finds no payment. The
    /// ledger cannot check the rules that they follow here.
    fn find_nothing(&mut self) -> Option<()> {
        let ledger = &self.ledger;
        let at = ledger.unresolved()?;
        let attempt = ledger.attempts[at];
        only_if(self.books[at].charges == 0)?;
        only_if(ledger.invites_look_up(at))?;
        for (id, instance) in (0..).zip(&self.instances) {
            let rule = if id == attempt.last_holder {
                Rule::LastHolderStopped
            } else {
                Rule::EarlierHoldersStopped
            };
            if attempt.holders.contains(id) && ledger.has(rule) {
                only_if(instance.has_stopped())?;
                only_if(!instance.is_in_flight || !ledger.has(Rule::InFlightCountsFromStop))?;
            }
        }
        self.empty_look_up = Some(at as u8);
        Some(())
    }
}

impl OwnChargeModel {
    fn request_id(&self, who: usize) -> u8 {
        if self.settings.same_ids { 0 } else { who as u8 }
    }

    /// Whether the instance has a permission, and may still use it.
    fn may_send(&self, state: &OwnChargeState, who: usize) -> bool {
        let instance = state.instances[who];
        let is_in_time = !state.ledger.attempts[usize::from(instance.attempt)].is_drained
            || state.ledger.lease == Some(self.request_id(who));
        instance.phase == Phase::Permitted && (is_in_time || self.settings.stalls)
    }

    /// Changes the state by one step. `None`: the step is not possible.
    fn apply(&self, state: &mut OwnChargeState, step: Step) -> Option<()> {
        match step {
            Step::Begin {
                who,
                is_repeat,
                is_answered,
            } => {
                self.begin(state, who, is_repeat, is_answered)?;
            }
            Step::Send { who } => {
                only_if(self.may_send(state, who))?;
                let instance = &mut state.instances[who];
                instance.phase = Phase::Waiting;
                instance.is_in_flight = true;
            }
            Step::StopsUnsent { who } => {
                only_if(state.instances[who].phase == Phase::Permitted)?;
                state.instances[who].phase = Phase::Stopped(Outcome::NotSent);
            }
            Step::GivesUp { who } => {
                let holds_attempt = state.ledger.used_ids.contains(self.request_id(who));
                state.instances[who].phase = match state.instances[who].phase {
                    Phase::Asking if holds_attempt => Phase::Crashed,
                    Phase::Permitted | Phase::Waiting => Phase::Stopped(Outcome::Unknown),
                    Phase::Asking | Phase::Crashed | Phase::Stopped(_) => return None,
                };
            }
            Step::Arrives { who, is_approved } => self.arrive(state, who, is_approved)?,
            Step::RequestLost { who } => {
                // A sender that still waits can only give up, so it may as well do that first.
                only_if(state.instances[who].has_stopped())?;
                state.instances[who].is_in_flight = false;
            }
            Step::Finish { who, naming } => self.finish(state, who, naming)?,
            Step::DeclinesAfterUnknown { who } => {
                let instance = state.instances[who];
                let at = usize::from(instance.attempt);
                only_if(instance.phase == Phase::Stopped(Outcome::Unknown))?;
                only_if(state.ledger.attempts[at].was_unknown && state.books[at].charges == 0)?;
                state.ledger.no_charge(at, Some(AttemptState::Closing));
            }
            Step::LeaseEnds => state.ledger.end_lease(),
            Step::Drains { at } => {
                only_if(state.ledger.attempts[at].state != AttemptState::Unused)?;
                only_if(!state.has_request_in_flight(at))?;
                let attempt = &mut state.ledger.attempts[at];
                attempt.is_drained = true;
                attempt.is_wait_over = attempt.is_unresolved();
            }
            Step::KeyGrowsOld { at } => {
                only_if(self.settings.keys)?;
                only_if(state.ledger.attempts[at].state != AttemptState::Unused)?;
                state.ledger.attempts[at].is_key_old = true;
            }
            Step::KeyForgotten { at } => {
                let attempt = state.ledger.attempts[at];
                only_if(attempt.is_key_old && attempt.is_drained && state.books[at].charges > 0)?;
                let is_stalled = |who: usize| {
                    usize::from(state.instances[who].attempt) == at && self.may_send(state, who)
                };
                let may_arrive =
                    state.has_request_in_flight(at) || (0..INSTANCES_MAX).any(is_stalled);
                only_if(self.settings.stalls_outlive_keys || !may_arrive)?;
                state.books[at].is_key_forgotten = true;
            }
            Step::ReportFound { at, charge, naming } => {
                only_if(charge < state.books[at].charges)?;
                state.report_charge(at, charge, naming);
            }
            Step::FindsNothing => state.find_nothing()?,
            Step::ReportNotCharged => {
                let at = state.empty_look_up?;
                state.ledger.not_charged(usize::from(at))?;
            }
        }
        state.ledger.update_review();
        // The report of a look-up changes nothing once its attempt has ended.
        let unresolved = state.ledger.unresolved();
        state
            .empty_look_up
            .take_if(|at| Some(usize::from(*at)) != unresolved);
        Some(())
    }

    fn begin(
        &self,
        state: &mut OwnChargeState,
        who: usize,
        is_repeat: bool,
        is_answered: bool,
    ) -> Option<()> {
        only_if(self.settings.lost_begins || (is_answered && !is_repeat))?;
        // Instances are alike, so they may as well get their first leases in order.
        only_if(who == 0 || state.ledger.used_ids.contains(self.request_id(who - 1)))?;
        let at = state.ledger.begin(self.request_id(who), is_repeat)?;
        if is_answered {
            let instance = &mut state.instances[who];
            only_if(instance.phase == Phase::Asking)?;
            instance.phase = Phase::Permitted;
            instance.attempt = at as u8;
        }
        Some(())
    }

    /// The provider carries a request out. With keys it repeats a charge's reply, but no decline.
    fn arrive(&self, state: &mut OwnChargeState, who: usize, is_approved: bool) -> Option<()> {
        let instance = &mut state.instances[who];
        only_if(instance.is_in_flight)?;
        let books = &mut state.books[usize::from(instance.attempt)];
        let outcome = if self.settings.keys && books.charges > 0 && !books.is_key_forgotten {
            Outcome::Charged(0)
        } else if is_approved {
            books.charges += 1;
            Outcome::Charged(books.charges - 1)
        } else {
            Outcome::Declined
        };
        instance.is_in_flight = false;
        if instance.phase == Phase::Waiting {
            instance.phase = Phase::Stopped(outcome);
        }
        Some(())
    }

    fn finish(&self, state: &mut OwnChargeState, who: usize, naming: Naming) -> Option<()> {
        let Phase::Stopped(outcome) = state.instances[who].phase else {
            return None;
        };
        let at = usize::from(state.instances[who].attempt);
        match outcome {
            Outcome::Charged(charge) => state.report_charge(at, charge, naming),
            Outcome::Declined => state.ledger.no_charge(at, Some(AttemptState::Closing)),
            Outcome::NotSent => state.ledger.not_sent(at, self.request_id(who)),
            Outcome::Unknown => state.ledger.unknown(at),
        }
        if state.ledger.lease == Some(self.request_id(who)) {
            state.ledger.end_lease();
        }
        Some(())
    }

    /// The fault in this state, apart from a second charge.
    fn wrong(&self, state: &OwnChargeState) -> Option<&'static str> {
        let ledger = &state.ledger;
        let charges = state.charges();
        let reported: u8 = state.books.iter().map(|books| books.reported.count()).sum();
        let is_unattended = ledger.lease.is_none() && !ledger.is_listed();
        let is_lost = |at: usize| {
            state.books[at].charges > ledger.attempts[at].payments()
                && ledger.next_permission() != Some(at)
        };
        if ledger.payments() > 0 && charges == 0 {
            Some("a payment is recorded that was never made")
        } else if ledger.payments_to_refund() > charges.saturating_sub(1) {
            Some("one charge is recorded as two payments, and one is to be refunded")
        } else if reported > 1 && !ledger.is_listed() {
            Some("two charges were reported, and the invoice is not listed")
        } else if is_unattended && !ledger.is_paid() && ledger.next_permission().is_none() {
            Some("the invoice is not paid, not listed, and not open to the next Begin")
        } else if is_unattended && !self.settings.at_limit && (0..ATTEMPTS).any(is_lost) {
            Some("a charge is not recorded, not listed, and no Begin continues its attempt")
        } else {
            None
        }
    }
}

impl Model for OwnChargeModel {
    type State = OwnChargeState;
    type Action = Step;

    fn init_states(&self) -> Vec<OwnChargeState> {
        let instance = Instance {
            phase: Phase::Asking,
            attempt: 0,
            is_in_flight: false,
        };
        vec![OwnChargeState {
            ledger: Ledger::new(self.missing, self.settings.keys),
            instances: [instance; INSTANCES_MAX],
            books: [Books::default(); ATTEMPTS],
            empty_look_up: None,
        }]
    }

    fn actions(&self, state: &OwnChargeState, steps: &mut Vec<Step>) {
        use Step::*;
        for who in 0..self.settings.instances {
            for is_repeat in [false, true] {
                steps.extend([true, false].map(|is_answered| Begin {
                    who,
                    is_repeat,
                    is_answered,
                }));
            }
            steps.extend([Send { who }, StopsUnsent { who }, GivesUp { who }]);
            steps.extend([true, false].map(|is_approved| Arrives { who, is_approved }));
            steps.extend([RequestLost { who }, DeclinesAfterUnknown { who }]);
            steps.extend([Naming::NoId, Naming::Id].map(|naming| Finish { who, naming }));
        }
        for (at, book) in state.books.iter().enumerate() {
            steps.extend([Drains { at }, KeyGrowsOld { at }, KeyForgotten { at }]);
            for charge in 0..book.charges {
                let namings = [Naming::NoId, Naming::Id, Naming::OtherName];
                steps.extend(namings.map(|naming| ReportFound { at, charge, naming }));
            }
        }
        steps.extend([LeaseEnds, FindsNothing, ReportNotCharged]);
    }

    fn next_state(&self, before: &OwnChargeState, step: Step) -> Option<OwnChargeState> {
        let mut after = *before;
        self.apply(&mut after, step)?;
        (after != *before).then_some(after)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let mut properties: Vec<Property<Self>> = vec![
            Property::always(ONE_CHARGE, |model: &Self, state: &OwnChargeState| {
                state.charges() <= 1 || model.settings.at_limit
            }),
            Property::always(RIGHT_MONEY, |model: &Self, state: &OwnChargeState| {
                model.wrong(state).is_none()
            }),
            Property::sometimes("PAID is reachable", |_, state: &OwnChargeState| {
                state.ledger.is_paid()
            }),
            Property::sometimes(
                "an unrecorded charge is listed",
                |_, state: &OwnChargeState| {
                    state.ledger.is_listed() && state.charges() > state.ledger.payments()
                },
            ),
        ];
        if !self.settings.same_ids {
            properties.push(Property::sometimes(
                "the second attempt pays after a look-up without a payment",
                |_, state: &OwnChargeState| {
                    state.instances[0].phase == Phase::Crashed
                        && state.books[1].charges == 1
                        && state.ledger.is_paid()
                },
            ));
        }
        if self.settings.keys {
            properties.push(Property::sometimes(
                "a second holder learns of the first holder's charge",
                |_, state: &OwnChargeState| {
                    let has_charge = |instance: &&Instance| {
                        instance.phase == Phase::Stopped(Outcome::Charged(0))
                    };
                    state.instances_of(0).filter(has_charge).count() > 1
                },
            ));
        }
        if self.settings.at_limit {
            properties.push(Property::sometimes(
                "an overpayment is listed for a refund",
                |_, state: &OwnChargeState| {
                    state.ledger.is_listed() && state.ledger.payments_to_refund() == 1
                },
            ));
        }
        properties
    }
}

impl Described for OwnChargeModel {
    fn describe(&self, before: &OwnChargeState, step: Step, after: &OwnChargeState) -> String {
        let name = |who: usize| ["ana", "ben", "cem"][who];
        let key = |who: usize| format!("K{}", after.instances[who].attempt + 1);
        let named = |naming: Naming| match naming {
            Naming::NoId => "without an id",
            Naming::Id => "with its id",
            Naming::OtherName => "under another name",
        };
        let mut line = match step {
            Step::Begin {
                who,
                is_repeat,
                is_answered,
            } => {
                let call = if is_repeat { "repeats" } else { "calls" };
                if is_answered {
                    format!("{} {call} Begin, and may send {}", name(who), key(who))
                } else {
                    format!("{} {call} Begin, and its permission is lost", name(who))
                }
            }
            Step::Send { who } => format!("{} sends {}", name(who), key(who)),
            Step::StopsUnsent { who } => format!("{} stops without sending", name(who)),
            Step::GivesUp { who } => format!("{} crashes or gives up", name(who)),
            Step::Arrives { who, .. } => {
                let result = if after.charges() > before.charges() {
                    "CHARGED"
                } else if after.instances[who].phase == Phase::Stopped(Outcome::Declined) {
                    "a decline"
                } else {
                    "no new charge"
                };
                format!("{}'s request {} arrives: {result}", name(who), key(who))
            }
            Step::RequestLost { who } => format!("{}'s request is lost", name(who)),
            Step::Finish { who, naming } => {
                let report = match after.instances[who].phase {
                    Phase::Stopped(Outcome::Charged(_)) => format!("a charge {}", named(naming)),
                    Phase::Stopped(Outcome::Declined) => "a decline".to_owned(),
                    Phase::Stopped(Outcome::NotSent) => "not sent".to_owned(),
                    _ => "unknown".to_owned(),
                };
                format!("{} reports {report}", name(who))
            }
            Step::DeclinesAfterUnknown { who } => {
                format!("{} finds no payment yet, and reports a decline", name(who))
            }
            Step::LeaseEnds => "the lease ends".to_owned(),
            Step::Drains { at } => {
                format!("the send window of K{} and the time in flight end", at + 1)
            }
            Step::KeyGrowsOld { at } => format!("K{} nears the end of its life", at + 1),
            Step::KeyForgotten { at } => format!("the provider forgets K{}", at + 1),
            Step::ReportFound { at, naming, .. } => {
                format!(
                    "a look-up reports a charge of K{} {}",
                    at + 1,
                    named(naming)
                )
            }
            Step::FindsNothing => "a look-up finds no payment".to_owned(),
            Step::ReportNotCharged => "the look-up is reported as not charged".to_owned(),
        };
        if after.ledger.is_listed() && !before.ledger.is_listed() {
            line += "; the invoice is now in REVIEW";
        } else if after.ledger.is_paid() && !before.ledger.is_paid() {
            line += "; the invoice is now PAID";
        }
        if let Some(wrong) = self.wrong(after)
            && self.wrong(before).is_none()
        {
            line += &format!(". WRONG: {wrong}");
        }
        line
    }
}
