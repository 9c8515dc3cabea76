//! The search over one payment that a bank returns, gives back and takes again under one id. Its news
//! may have a second id, or come before the invoice. This file has the steps and the properties,
//! which the provider's books decide. `ledger` has billingd's rules.
//!
//! Each status begins at an even time, and a person looks at the odd time after it. A day has two
//! statuses.

mod ledger;

use stateright::{Model, Property};

use crate::balance::RIGHT_MONEY;
use crate::config::{MissingRules, ReversalSettings};
use crate::describe::Described;
use crate::model::ONE_CHARGE;
use crate::state::only_if;
use ledger::{Ledger, SecondId, TimeRange};

/// The statuses of the payment, in the order in which it gets them.
const HISTORY: [Status; 5] = [
    Status::Succeeded,
    Status::Returned,
    Status::Reversed,
    Status::Returned,
    Status::Reversed,
];
const DAY: u8 = 4;

/// The status of the payment at the provider.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Status {
    Succeeded,
    Returned,
    Reversed,
}

/// How news is dated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Date {
    Exact,
    Day,
    Missing,
}

/// What the ledger hears.
#[derive(Clone, Copy)]
struct News {
    status: Status,
    range: TimeRange,
    has_second_id: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ReversalState {
    ledger: Ledger,
    /// The time of the success, which decides which statuses share a day.
    start: u8,
    /// The position of the present status in [`HISTORY`].
    now: u8,
    /// Any news has arrived.
    is_announced: bool,
    /// News of the present status has arrived.
    is_present_heard: bool,
    has_new_payment: bool,
    /// The new payment was made after the news that the first one has the money.
    is_charged_twice: bool,
}

/// One event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    Changes,
    News { position: u8, date: Date },
    FirstBegin,
    AnswersAboutReturn,
    JoinsIds,
    StrikesSecondId,
    NewAttempt,
}

#[derive(Clone, Copy, Debug)]
pub struct ReversalModel {
    pub settings: ReversalSettings,
    pub missing: MissingRules,
}

fn status_at(position: u8) -> Status {
    HISTORY[usize::from(position)]
}

impl ReversalState {
    fn has_money(&self) -> bool {
        status_at(self.now) != Status::Returned
    }

    fn time_of(&self, position: u8) -> u8 {
        self.start + 2 * position
    }

    fn range_of(&self, position: u8, date: Date) -> TimeRange {
        let time = self.time_of(position);
        let first = time - time % DAY;
        match date {
            Date::Exact => TimeRange::at(time),
            Date::Day => TimeRange {
                first,
                last: first + DAY - 1,
            },
            Date::Missing => TimeRange::UNKNOWN,
        }
    }
}

impl ReversalModel {
    /// Changes the state by one step. `None`: the step is not possible.
    fn apply(&self, state: &mut ReversalState, step: Step) -> Option<()> {
        let missing = self.missing;
        match step {
            Step::Changes => {
                only_if(usize::from(state.now) + 1 < HISTORY.len())?;
                state.now += 1;
                state.is_present_heard = false;
            }
            Step::News { position, date } => {
                let news = News {
                    status: status_at(position),
                    range: state.range_of(position, date),
                    has_second_id: self.settings.second_id,
                };
                state.ledger.news(missing, news);
                state.is_announced = true;
                state.is_present_heard |= position == state.now;
            }
            Step::FirstBegin => {
                only_if(state.is_announced)?;
                state.ledger.is_stated = true;
            }
            Step::AnswersAboutReturn => {
                only_if(state.ledger.is_stated && state.ledger.has_return(missing).is_none())?;
                let now = state.time_of(state.now) + 1;
                state.ledger.answer(!state.has_money(), now);
            }
            Step::JoinsIds => {
                only_if(state.ledger.asks_about_id(missing))?;
                state.ledger.second_id = SecondId::Joined;
            }
            Step::StrikesSecondId => {
                only_if(state.ledger.second_id == SecondId::InQuestion)?;
                state.ledger.second_id = SecondId::Struck;
            }
            Step::NewAttempt => {
                let ledger = state.ledger;
                only_if(ledger.is_stated && !state.has_new_payment)?;
                only_if(!ledger.has_question(missing) && ledger.payments(missing) == 0)?;
                state.has_new_payment = true;
                let is_known = state.is_present_heard || self.settings.before_news;
                state.is_charged_twice = state.has_money() && is_known;
            }
        }
        Some(())
    }

    /// The fault in this state, apart from a second charge.
    fn wrong(&self, state: &ReversalState) -> Option<&'static str> {
        let payments = state.ledger.payments(self.missing);
        if payments > 1 {
            Some("one payment counts twice")
        } else if state.ledger.has_question(self.missing) {
            let is_plain = self.settings.exact_dates && !self.settings.second_id;
            is_plain.then_some("news with exact dates raises a question")
        } else if !state.is_present_heard || !state.ledger.is_stated {
            None
        } else if payments == 1 && !state.has_money() {
            Some("the newest news has come, and money that is gone still counts")
        } else if payments == 0 && state.has_money() {
            Some("the newest news has come, and money that is there does not count")
        } else {
            None
        }
    }
}

impl Model for ReversalModel {
    type State = ReversalState;
    type Action = Step;

    fn init_states(&self) -> Vec<ReversalState> {
        // Unless the payment is from the checkout, its holder has reported it.
        let mut ledger = Ledger::default();
        ledger.is_stated = !self.settings.early;
        ledger.has_payment = !self.settings.early;
        let starting_at = |start| ReversalState {
            ledger,
            start,
            now: 0,
            is_announced: false,
            is_present_heard: false,
            has_new_payment: false,
            is_charged_twice: false,
        };
        vec![starting_at(0), starting_at(DAY / 2)]
    }

    fn actions(&self, state: &ReversalState, steps: &mut Vec<Step>) {
        use Step::{
            AnswersAboutReturn, Changes, FirstBegin, JoinsIds, NewAttempt, StrikesSecondId,
        };
        let dates: &[Date] = if self.settings.exact_dates {
            &[Date::Exact]
        } else {
            &[Date::Exact, Date::Day, Date::Missing]
        };
        for position in 0..=state.now {
            steps.extend(dates.iter().map(|&date| Step::News { position, date }));
        }
        steps.extend([
            Changes,
            FirstBegin,
            AnswersAboutReturn,
            JoinsIds,
            StrikesSecondId,
            NewAttempt,
        ]);
    }

    fn next_state(&self, before: &ReversalState, step: Step) -> Option<ReversalState> {
        let mut after = *before;
        self.apply(&mut after, step)?;
        (after != *before).then_some(after)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(ONE_CHARGE, |_, state: &ReversalState| {
                !state.is_charged_twice
            }),
            Property::always(RIGHT_MONEY, |model: &Self, state: &ReversalState| {
                model.wrong(state).is_none()
            }),
            Property::sometimes(
                "a dispute that is won after a new payment leaves an overpayment",
                |model: &Self, state: &ReversalState| {
                    state.has_new_payment
                        && state.has_money()
                        && state.ledger.payments(model.missing) == 1
                },
            ),
        ]
    }
}

impl Described for ReversalModel {
    fn describe(&self, before: &ReversalState, step: Step, after: &ReversalState) -> String {
        let status = |position| format!("{:?} at {}", status_at(position), after.time_of(position));
        let mut line = match step {
            Step::Changes => format!("the payment is {}", status(after.now)),
            Step::News { position, date } => {
                let with = match date {
                    Date::Exact => "with its date",
                    Date::Day => "with its day",
                    Date::Missing => "without its date",
                };
                format!("news {with}: {}", status(position))
            }
            Step::FirstBegin => "the first Begin states the debt".to_owned(),
            Step::AnswersAboutReturn => "a person says whether the return stands".to_owned(),
            Step::JoinsIds => "a person says that both ids name one payment".to_owned(),
            Step::StrikesSecondId => "a person strikes the second id".to_owned(),
            Step::NewAttempt => "a new attempt begins: CHARGED".to_owned(),
        };
        if let Some(wrong) = self.wrong(after)
            && self.wrong(before).is_none()
        {
            line += &format!(". WRONG: {wrong}");
        }
        line
    }
}
