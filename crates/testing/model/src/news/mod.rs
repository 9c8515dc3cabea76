//! The search over the news of one own payment, which fails or is returned, and may be presented
//! again. This file has the steps and the properties, which the provider's books decide. `ledger`
//! has billingd's rules.
//!
//! The payment's attempt had one holder, and all news names it. A second attempt pays at once. The
//! date of a status is its position in the payment's history.

mod ledger;

use stateright::{Model, Property};

use crate::balance::RIGHT_MONEY;
use crate::config::{MissingRules, NewsSettings, Rule, Warning};
use crate::describe::Described;
use crate::model::ONE_CHARGE;
use crate::own_charge::IdSet;
use crate::state::only_if;
use ledger::Ledger;

/// Pending, succeeded, returned, pending again, and its outcome.
const HISTORY_MAX: usize = 5;

/// The status of the payment at the provider.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Status {
    Pending,
    Succeeded,
    Failed,
    Returned,
}

/// A look-up whose answer has not reached the ledger yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct LookUp {
    /// The date of the status that it has found.
    found: u8,
    was_waiting: bool,
    is_outdated: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct NewsState {
    ledger: Ledger,
    /// The provider's books. Entries after `now` mean nothing.
    history: [Status; HISTORY_MAX],
    now: u8,
    /// The date of the second presentation.
    presented_again: Option<u8>,
    /// The date of the status that the provider's search shows.
    shown: u8,
    /// The dates of the statuses that news has brought.
    delivered: IdSet,
    look_up: Option<LookUp>,
    /// The best warning of the second presentation that the ledger has had before a second attempt.
    warning: Warning,
    has_second_payment: bool,
}

/// One event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    Becomes(Status),
    HolderReports,
    News { date: u8, is_dated: bool },
    WaitEnds,
    LooksUp { found: u8 },
    Answers,
    Retry,
    SecondAttempt,
}

#[derive(Clone, Copy, Debug)]
pub struct NewsModel {
    pub settings: NewsSettings,
    pub missing: MissingRules,
}

impl NewsState {
    fn status_at(&self, date: u8) -> Status {
        self.history[usize::from(date)]
    }

    fn has_money(&self) -> bool {
        self.status_at(self.now) == Status::Succeeded
    }

    fn advance(&mut self, next: Status) -> Option<()> {
        let is_first = self.presented_again.is_none();
        only_if(match self.status_at(self.now) {
            Status::Pending => matches!(next, Status::Succeeded | Status::Failed),
            Status::Succeeded => is_first && next == Status::Returned,
            Status::Failed | Status::Returned => is_first && next == Status::Pending,
        })?;
        self.now += 1;
        self.history[usize::from(self.now)] = next;
        if next == Status::Pending {
            self.presented_again = Some(self.now);
        }
        Some(())
    }

    /// Notes that the ledger is about to hear of the status with this date.
    fn warn(&mut self, date: u8, is_orderable: bool) {
        if self.has_second_payment || self.presented_again.is_none_or(|again| date < again) {
            return;
        }
        let warning = if is_orderable || self.ledger.has_heard_of_loss() {
            Warning::Clear
        } else {
            Warning::LikeRepeat
        };
        self.warning = self.warning.max(warning);
    }

    /// Whether a person is asked, at once or when the pending payment is overdue.
    fn is_listed(&self) -> bool {
        let ledger = &self.ledger;
        ledger.has_question
            || ledger.needs_retry
            || ledger.is_pending
            || (self.has_second_payment && ledger.is_paid())
    }
}

impl NewsModel {
    fn has(&self, rule: Rule) -> bool {
        !self.missing.has(rule)
    }

    /// Changes the state by one step. `None`: the step is not possible.
    fn apply(&self, state: &mut NewsState, step: Step) -> Option<()> {
        let ledger_before = state.ledger;
        match step {
            Step::Becomes(status) => state.advance(status)?,
            Step::HolderReports => state.ledger.holder_reports_pending(self),
            Step::News { date, is_dated } => {
                // A repeat that its date gives away tells the ledger nothing new.
                if !is_dated || !state.ledger.is_late(date) {
                    state.warn(date, self.settings.all_dated);
                }
                state.delivered.insert(date);
                let status = state.status_at(date);
                state.ledger.news(self, status, is_dated.then_some(date));
            }
            Step::WaitEnds => {
                only_if(state.ledger.is_waiting)?;
                state.ledger.is_waiting = false;
                let is_heard_pending = |date: &u8| {
                    state.delivered.contains(*date) && state.status_at(*date) == Status::Pending
                };
                let heard = (0..=state.now).rfind(is_heard_pending).unwrap_or(0);
                state.shown = state.shown.max(heard);
                return Some(());
            }
            Step::LooksUp { found } => {
                only_if(state.look_up.is_none())?;
                only_if(state.ledger.has_ticket())?;
                state.shown = found;
                state.look_up = Some(LookUp {
                    found,
                    was_waiting: state.ledger.is_waiting,
                    is_outdated: false,
                });
            }
            Step::Answers => {
                let look_up = state.look_up.take()?;
                let found = state.status_at(look_up.found);
                let is_pending = found == Status::Pending;
                if !look_up.is_outdated || state.ledger.is_new_payment(found) {
                    // After a failure, a look-up's "pending" looks like that of a lagging search.
                    if !is_pending || state.ledger.is_pending {
                        state.warn(look_up.found, false);
                    }
                    state.ledger.answer(self, found, look_up.was_waiting);
                }
            }
            Step::Retry => {
                only_if(!state.ledger.has_question)?;
                only_if(!state.ledger.is_pending)?;
                let looks_first = !self.settings.all_dated && self.has(Rule::RetryLooksFirst);
                only_if(!looks_first || !state.has_money())?;
                state.ledger.needs_retry = false;
            }
            Step::SecondAttempt => {
                only_if(state.ledger.permits_attempt(self))?;
                state.has_second_payment = true;
            }
        }
        if state.ledger != ledger_before
            && let Some(look_up) = &mut state.look_up
        {
            look_up.is_outdated = true;
        }
        Some(())
    }

    /// The fault in this state, apart from a second charge.
    fn wrong(&self, state: &NewsState) -> Option<&'static str> {
        let is_all_heard = state.delivered.count() == state.now + 1;
        let is_recorded = state.ledger.is_paid();
        if state.now <= 1 && state.ledger.has_question {
            Some("a plain success or failure raises a question")
        } else if !is_all_heard || state.is_listed() {
            None
        } else if is_recorded && !state.has_money() {
            Some("all news has come, and the invoice is paid without money and not listed")
        } else if !is_recorded && state.has_money() {
            Some("all news has come, and a payment is neither recorded nor listed")
        } else {
            None
        }
    }
}

impl Model for NewsModel {
    type State = NewsState;
    type Action = Step;

    fn init_states(&self) -> Vec<NewsState> {
        vec![NewsState {
            ledger: Ledger::default(),
            history: [Status::Pending; HISTORY_MAX],
            now: 0,
            presented_again: None,
            shown: 0,
            delivered: IdSet::default(),
            look_up: None,
            warning: Warning::None,
            has_second_payment: false,
        }]
    }

    fn actions(&self, state: &NewsState, steps: &mut Vec<Step>) {
        use Status::*;
        use Step::*;
        steps.extend([Pending, Succeeded, Failed, Returned].map(Becomes));
        for date in 0..=state.now {
            steps.push(News {
                date,
                is_dated: true,
            });
            if !self.settings.all_dated {
                steps.push(News {
                    date,
                    is_dated: false,
                });
            }
        }
        steps.extend((state.shown..=state.now).map(|found| LooksUp { found }));
        steps.extend([HolderReports, WaitEnds, Answers, Retry, SecondAttempt]);
    }

    fn next_state(&self, before: &NewsState, step: Step) -> Option<NewsState> {
        let mut after = *before;
        self.apply(&mut after, step)?;
        (after != *before).then_some(after)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(ONE_CHARGE, |model: &Self, state: &NewsState| {
                let is_beyond_limit = state.presented_again.is_some()
                    && state.warning < model.settings.warning_needed;
                !(state.has_second_payment && state.has_money()) || is_beyond_limit
            }),
            Property::always(RIGHT_MONEY, |model: &Self, state: &NewsState| {
                model.wrong(state).is_none()
            }),
            Property::sometimes(
                "the second attempt pays after a second presentation has failed",
                |_, state: &NewsState| state.has_second_payment && state.warning == Warning::Clear,
            ),
            Property::sometimes(
                "the second attempt pays after a return",
                |_, state: &NewsState| state.has_second_payment && state.ledger.has_return,
            ),
        ]
    }
}

impl Described for NewsModel {
    fn describe(&self, before: &NewsState, step: Step, after: &NewsState) -> String {
        let status = |date: u8| format!("{:?} of day {date}", after.status_at(date));
        let mut line = match step {
            Step::Becomes(next) => format!("day {}: the payment is {next:?}", after.now),
            Step::HolderReports => "the holder reports pending".to_owned(),
            Step::News { date, is_dated } => {
                let with = if is_dated { "with" } else { "without" };
                format!("news {with} its date: {}", status(date))
            }
            Step::WaitEnds => "the time in flight ends".to_owned(),
            Step::LooksUp { found } => format!("a look-up finds {}", status(found)),
            Step::Answers => "the look-up's answer reaches the ledger".to_owned(),
            Step::Retry => "an operator retries the invoice".to_owned(),
            Step::SecondAttempt => "a second attempt begins: CHARGED".to_owned(),
        };
        if let Some(wrong) = self.wrong(after)
            && self.wrong(before).is_none()
        {
            line += &format!(". WRONG: {wrong}");
        }
        line
    }
}
