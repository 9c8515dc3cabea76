//! The search over when the ledger asks for a look-up, and what it believes: a look-up may be blind
//! or lag, a request may leave after `send` has raised, and the ledger may be rolled back. This
//! file has the steps and the properties, which the provider's books decide. `ledger` has
//! billingd's rules.
//!
//! The providers have no keys, and decide at once. Each holder gets one permission and sends one
//! request at most, so its index is also the id of its payment. No step is ever forced.

mod ledger;

use stateright::{Model, Property};

use crate::balance::RIGHT_MONEY;
use crate::config::{AskFirstSettings, Demand, MissingRules, Rule, Sight};
use crate::describe::Described;
use crate::model::ONE_CHARGE;
use crate::state::only_if;
use ledger::{Ledger, Purpose, Ticket};

const HOLDERS: usize = 3;
const PROVIDERS: usize = 2;

/// What a holder reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// With the id of the payment.
    Charged(u8),
    Declined,
    NotSent,
    NoAnswer,
    /// `send` has raised, and a request that has not left yet still may.
    Unknown,
}

/// What has become of a holder's request. The provider's books have the last two.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Request {
    /// The holder has no permission yet.
    #[default]
    None,
    MayLeave,
    NeverArrives,
    Declined,
    Charged,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Holder {
    reference: u8,
    provider: u8,
    request: Request,
    /// The request is in flight, or the provider's search does not show it yet.
    is_hidden: bool,
    may_report: bool,
}

impl Holder {
    fn has_reached_provider(&self) -> bool {
        matches!(self.request, Request::Declined | Request::Charged)
    }

    fn is_shown(&self) -> bool {
        self.has_reached_provider() && !self.is_hidden
    }
}

/// A successful or a failed payment that a look-up shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Found {
    reference: u8,
    is_charged: bool,
}

/// What a look-up has found, by the id of the payment.
type Answer = [Option<Found>; HOLDERS];

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct AskFirstState {
    ledger: Ledger,
    /// The copy to which the ledger may be rolled back, once.
    copy: Option<Ledger>,
    holders: [Holder; HOLDERS],
    /// A look-up whose answer has not reached the ledger yet.
    look_up: Option<(Ticket, Answer)>,
}

/// One event. `who` is the index of a holder or of its payment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    Begin {
        who: usize,
        provider: u8,
    },
    Send {
        who: usize,
        result: Request,
    },
    SearchShows {
        who: usize,
    },
    Finish {
        who: usize,
        outcome: Outcome,
    },
    /// The time in flight passes, so the search shows each request that has left and arrived.
    WaitEnds,
    /// A caller gets a ticket, and searches at its own provider.
    LooksUp {
        provider: u8,
        is_blind: bool,
    },
    Answers,
    /// The provider's look-up finds the payment of another invoice.
    Proves {
        provider: u8,
    },
    Copy,
    RollBack,
}

#[derive(Clone, Copy, Debug)]
pub struct AskFirstModel {
    pub settings: AskFirstSettings,
    pub missing: MissingRules,
}

impl AskFirstState {
    fn charges(&self) -> usize {
        let has_charged = |holder: &&Holder| holder.request == Request::Charged;
        self.holders.iter().filter(has_charged).count()
    }

    /// Whether the customer has paid twice, and the ledger is done with the invoice in silence.
    fn hides_second_charge(&self) -> bool {
        self.charges() > 1
            && self.ledger.is_paid()
            && !self.ledger.awaits_check()
            && !self.ledger.is_reported()
    }

    /// Returns all that the provider shows, or else one status for the ticket's reference.
    fn search(&self, ticket: Ticket, lists: bool) -> Answer {
        let all = self.holders.map(|holder| {
            (holder.is_shown() && holder.provider == ticket.provider).then_some(Found {
                reference: holder.reference,
                is_charged: holder.request == Request::Charged,
            })
        });
        if lists {
            return all;
        }
        let newest_success_or_failure = (0..HOLDERS)
            .filter(|who| all[*who].is_some_and(|found| found.reference == ticket.reference))
            .max_by_key(|who| self.holders[*who].request == Request::Charged);
        std::array::from_fn(|who| all[who].filter(|_| newest_success_or_failure == Some(who)))
    }
}

impl AskFirstModel {
    fn has(&self, rule: Rule) -> bool {
        !self.missing.has(rule)
    }

    fn is_always_blind(&self, provider: u8) -> bool {
        self.settings.sight == Sight::FirstIsBlind && provider == 0
    }

    fn may_report(&self, holder: Holder, outcome: Outcome) -> bool {
        match outcome {
            Outcome::Charged(_) => holder.request == Request::Charged,
            Outcome::Declined => holder.request == Request::Declined,
            Outcome::NotSent if holder.request == Request::MayLeave => true,
            Outcome::NotSent => {
                self.settings.false_not_sent && (self.settings.faults_in_lag || !holder.is_hidden)
            }
            Outcome::NoAnswer => holder.request != Request::MayLeave,
            Outcome::Unknown => true,
        }
    }

    fn roll_back(&self, state: &mut AskFirstState) -> Option<()> {
        state.ledger = state.copy.take()?;
        state.ledger.leader += 1;
        for holder in &mut state.holders {
            only_if(self.settings.gaps || holder.request != Request::NeverArrives)?;
            if !self.settings.faults_in_lag {
                only_if(holder.request != Request::MayLeave && !holder.is_hidden)?;
                holder.may_report = false;
            }
        }
        Some(())
    }

    /// Changes the state by one step. `None`: the step is not possible.
    fn apply(&self, state: &mut AskFirstState, step: Step) -> Option<()> {
        match step {
            Step::Begin { who, provider } => {
                state.holders[who] = Holder {
                    reference: state.ledger.begin(self, who as u8, provider)?,
                    provider,
                    request: Request::MayLeave,
                    is_hidden: false,
                    may_report: true,
                };
            }
            Step::Send { who, result } => {
                let holder = &mut state.holders[who];
                only_if(holder.request == Request::MayLeave)?;
                only_if(self.settings.demand != Demand::Listed || !state.ledger.is_paid())?;
                holder.request = result;
                holder.is_hidden = holder.has_reached_provider();
            }
            Step::SearchShows { who } => state.holders[who].is_hidden = false,
            Step::Finish { who, outcome } => {
                let holder = &mut state.holders[who];
                only_if(holder.may_report && self.may_report(*holder, outcome))?;
                holder.may_report = false;
                if outcome == Outcome::NotSent && holder.request == Request::MayLeave {
                    holder.request = Request::NeverArrives;
                }
                state
                    .ledger
                    .finish(self, holder.reference, holder.provider, outcome);
            }
            Step::WaitEnds => {
                state.ledger.end_wait();
                for holder in &mut state.holders {
                    holder.is_hidden = false;
                }
            }
            Step::LooksUp { provider, is_blind } => {
                only_if(state.look_up.is_none())?;
                only_if(
                    self.settings.sight == Sight::BlindAtTimes
                        || is_blind == self.is_always_blind(provider),
                )?;
                let ticket = state.ledger.ticket(self, provider)?;
                let answer = if is_blind {
                    Answer::default()
                } else {
                    state.search(ticket, self.settings.lists)
                };
                state.look_up = Some((ticket, answer));
            }
            Step::Answers => {
                let (ticket, answer) = state.look_up.take()?;
                state.ledger.answer(self, ticket, answer);
            }
            Step::Proves { provider } => {
                // No rule reads a proof unless an attempt is open.
                only_if(!self.is_always_blind(provider) && state.ledger.has_open_attempt())?;
                state.ledger.has_proof[usize::from(provider)] = true;
            }
            Step::Copy => {
                only_if(self.settings.rolls_back && state.ledger.leader == 0)?;
                state.copy = Some(state.ledger);
            }
            Step::RollBack => self.roll_back(state)?,
        }
        Some(())
    }
}

impl Model for AskFirstModel {
    type State = AskFirstState;
    type Action = Step;

    fn init_states(&self) -> Vec<AskFirstState> {
        vec![AskFirstState::default()]
    }

    fn actions(&self, state: &AskFirstState, steps: &mut Vec<Step>) {
        use Step::*;
        let providers = 0..self.settings.providers;
        for (who, holder) in state.holders.iter().enumerate() {
            if holder.request == Request::None {
                // Holders are alike, so they may as well begin in order.
                steps.extend(providers.clone().map(|provider| Begin { who, provider }));
                break;
            }
            let results = [Request::Charged, Request::Declined, Request::NeverArrives];
            steps.extend(results.map(|result| Send { who, result }));
            let outcomes = [
                Outcome::Charged(who as u8),
                Outcome::Declined,
                Outcome::NotSent,
                Outcome::NoAnswer,
                Outcome::Unknown,
            ];
            steps.extend(outcomes.map(|outcome| Finish { who, outcome }));
            steps.push(SearchShows { who });
        }
        for provider in providers {
            steps.extend([false, true].map(|is_blind| LooksUp { provider, is_blind }));
            steps.push(Proves { provider });
        }
        steps.extend([WaitEnds, Answers, Copy, RollBack]);
    }

    fn next_state(&self, before: &AskFirstState, step: Step) -> Option<AskFirstState> {
        let mut after = *before;
        self.apply(&mut after, step)?;
        (after != *before).then_some(after)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(ONE_CHARGE, |model: &Self, state: &AskFirstState| {
                state.charges() <= 1 || model.settings.demand != Demand::OneCharge
            }),
            Property::always(RIGHT_MONEY, |_, state: &AskFirstState| {
                !state.hides_second_charge()
            }),
            Property::sometimes("the third attempt pays", |_, state: &AskFirstState| {
                state.holders[2].request == Request::Charged && state.ledger.is_paid()
            }),
            Property::sometimes(
                "a second charge is listed, where the search allows one",
                |model: &Self, state: &AskFirstState| {
                    model.settings.demand == Demand::OneCharge
                        || (state.charges() > 1 && state.ledger.is_reported())
                },
            ),
        ]
    }
}

impl AskFirstModel {
    /// Names the provider, if there are several.
    fn at(&self, provider: u8) -> &'static str {
        if self.settings.providers == 1 {
            ""
        } else {
            [" at provider A", " at provider B"][usize::from(provider)]
        }
    }

    fn describe_look_up(&self, ticket: Ticket, answer: Answer, is_blind: bool) -> String {
        let blind = if is_blind { "blind " } else { "" };
        let what = match ticket.purpose {
            Purpose::OpenAttempt => "look-up of the open attempt",
            Purpose::NotSent => "look-up of the unsent attempt",
            Purpose::NextAttempt => "look-up of the next reference",
            Purpose::Check => "check of",
            Purpose::CheckOfNotSent => "check of the earlier attempt",
        };
        let payments: Vec<String> = (1..)
            .zip(answer)
            .filter_map(|(id, found)| {
                let status = if found?.is_charged { "paid" } else { "failed" };
                Some(format!("P{id} {status}"))
            })
            .collect();
        let found = if payments.is_empty() {
            "nothing".to_owned()
        } else {
            payments.join(", ")
        };
        let at = self.at(ticket.provider);
        format!(
            "a {blind}{what} K{}{at} finds {found}",
            ticket.reference + 1
        )
    }
}

impl Described for AskFirstModel {
    fn describe(&self, before: &AskFirstState, step: Step, after: &AskFirstState) -> String {
        let name = |who: usize| ["ana", "ben", "cem"][who];
        let key = |who: usize| format!("K{}", after.holders[who].reference + 1);
        let mut line = match step {
            Step::Begin { who, provider } => {
                let at = self.at(provider);
                format!("{} calls Begin, and may send {}{at}", name(who), key(who))
            }
            Step::Send { who, result } => {
                let result = match result {
                    Request::Charged => format!("P{}, CHARGED", who + 1),
                    Request::Declined => format!("P{} fails", who + 1),
                    _ => "it is lost".to_owned(),
                };
                format!("{}'s request {} leaves: {result}", name(who), key(who))
            }
            Step::SearchShows { who } => format!("the search now shows P{}", who + 1),
            Step::Finish { who, outcome } => {
                let report = match outcome {
                    Outcome::Charged(_) => "its payment",
                    Outcome::Declined => "a decline",
                    Outcome::NotSent => "not sent",
                    Outcome::NoAnswer => "no answer",
                    Outcome::Unknown => "unknown, because send has raised",
                };
                format!("{} reports {report}", name(who))
            }
            Step::WaitEnds => "the time in flight passes".to_owned(),
            Step::LooksUp { is_blind, .. } => {
                let (ticket, answer) = after.look_up.expect("the step has made a look-up");
                self.describe_look_up(ticket, answer, is_blind)
            }
            Step::Answers
                if before.ledger.has_open_attempt() && !after.ledger.has_open_attempt() =>
            {
                "the look-up's answer reaches the ledger, and ends the attempt".to_owned()
            }
            Step::Answers => "the look-up's answer reaches the ledger".to_owned(),
            Step::Proves { provider } => {
                let at = self.at(provider);
                format!("a look-up{at} finds another invoice's payment, which is its proof")
            }
            Step::Copy => "the ledger's disk is copied".to_owned(),
            Step::RollBack => "the ledger is rolled back to that copy".to_owned(),
        };
        if after.hides_second_charge() && !before.hides_second_charge() {
            line += ". WRONG: the customer has paid twice, and nothing is listed";
        }
        line
    }
}
