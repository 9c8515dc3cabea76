//! billingd's rules for reversals, second ids and early news. Knows nothing of the provider's books.

use super::{News, Status};
use crate::config::{MissingRules, Rule};

/// When a status can have begun.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct TimeRange {
    pub first: u8,
    pub last: u8,
}

impl TimeRange {
    pub const UNKNOWN: TimeRange = TimeRange {
        first: 0,
        last: u8::MAX,
    };

    pub fn at(time: u8) -> TimeRange {
        TimeRange {
            first: time,
            last: time,
        }
    }

    /// When the newer of two statuses can have begun.
    fn newer(self, other: Option<TimeRange>) -> TimeRange {
        let other = other.unwrap_or(self);
        TimeRange {
            first: self.first.max(other.first),
            last: self.last.max(other.last),
        }
    }
}

/// What the ledger makes of the payment's second id.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum SecondId {
    #[default]
    Unheard,
    InQuestion,
    Joined,
    Struck,
    /// It counts as a further payment.
    Counted,
}

/// The record of one invoice. Before the first Begin, it stands for the news that is kept.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Ledger {
    /// A Begin has stated the debt.
    pub is_stated: bool,
    pub has_payment: bool,
    pub second_id: SecondId,
    returned: Option<TimeRange>,
    reversed: Option<TimeRange>,
    /// The newest arrival was a reversal. Only a ledger that lacks a rule sets this.
    has_reversal_come_last: bool,
}

impl Ledger {
    /// Records news about the payment.
    pub fn news(&mut self, missing: MissingRules, news: News) {
        if self.drops(missing, news) {
            return;
        }
        if news.has_second_id && self.second_id == SecondId::Unheard {
            self.second_id = if missing.has(Rule::SecondIdIsQuestion) {
                SecondId::Counted
            } else {
                SecondId::InQuestion
            };
        }
        let is_reversal = news.status == Status::Reversed;
        self.has_payment |= !is_reversal || !missing.has(Rule::ReversalProvesSuccess);
        let keeps_range = if news.range == TimeRange::UNKNOWN {
            Rule::UndatedIsUnknown
        } else {
            Rule::DayIsRange
        };
        let range = if missing.has(keeps_range) {
            TimeRange::at(news.range.first)
        } else {
            news.range
        };
        match news.status {
            Status::Succeeded => return,
            Status::Returned => self.returned = Some(range.newer(self.returned)),
            Status::Reversed => self.reversed = Some(range.newer(self.reversed)),
        }
        if missing.has(Rule::DatesOrderReversals) || missing.has(Rule::UnclearOrderAsks) {
            self.has_reversal_come_last = is_reversal;
        }
    }

    /// Whether a missing rule loses this news.
    fn drops(&self, missing: MissingRules, news: News) -> bool {
        let is_early = !self.is_stated;
        let is_reversal = news.status == Status::Reversed;
        [
            (Rule::ReversalCounts, is_reversal),
            (
                Rule::ReversalMayComeFirst,
                is_reversal && self.returned.is_none(),
            ),
            (Rule::SecondIdIsKept, news.has_second_id),
            (
                Rule::JoinedIdNamesPayment,
                self.second_id == SecondId::Joined,
            ),
            (Rule::EarlyNewsIsKept, is_early),
            (
                Rule::EarlyReturnIsKept,
                is_early && news.status == Status::Returned,
            ),
        ]
        .into_iter()
        .any(|(rule, applies)| applies && missing.has(rule))
    }

    /// Takes a person's word about the return, which is newer than all news so far.
    pub fn answer(&mut self, is_returned: bool, now: u8) {
        let (own, opposite) = if is_returned {
            (&mut self.returned, &mut self.reversed)
        } else {
            (&mut self.reversed, &mut self.returned)
        };
        if let Some(undated) = opposite
            .as_mut()
            .filter(|range| range.last == TimeRange::UNKNOWN.last)
        {
            undated.last = undated.first.max(now);
        }
        let after = opposite.map_or(now, |range| range.last + 1);
        *own = Some(TimeRange::at(after.max(now)));
    }

    /// Whether a return is recorded and not reversed. None: the dates cannot tell.
    pub fn has_return(&self, missing: MissingRules) -> Option<bool> {
        let by_arrival = Some(!self.has_reversal_come_last);
        match (self.returned, self.reversed) {
            (None, _) => Some(false),
            (Some(_), None) => Some(true),
            _ if missing.has(Rule::DatesOrderReversals) => by_arrival,
            (Some(returned), Some(reversed)) if reversed.last < returned.first => Some(true),
            (Some(returned), Some(reversed)) if returned.last < reversed.first => Some(false),
            _ if missing.has(Rule::UnclearOrderAsks) => by_arrival,
            _ => None,
        }
    }

    /// Whether a person must say which payment the second id names.
    pub fn asks_about_id(&self, missing: MissingRules) -> bool {
        match self.second_id {
            SecondId::InQuestion => true,
            SecondId::Struck => {
                self.has_return(missing) == Some(true) && !missing.has(Rule::ReturnOfStruckIdAsks)
            }
            SecondId::Unheard | SecondId::Joined | SecondId::Counted => false,
        }
    }

    pub fn has_question(&self, missing: MissingRules) -> bool {
        self.has_return(missing).is_none() || self.asks_about_id(missing)
    }

    /// How many payments count. A return under a second id takes from that id's entry.
    pub fn payments(&self, missing: MissingRules) -> u8 {
        let first = u8::from(self.has_payment);
        let returns = u8::from(self.has_return(missing) == Some(true));
        match self.second_id {
            SecondId::Joined if missing.has(Rule::JoinBringsReturns) => first,
            SecondId::Unheard | SecondId::Joined => first - returns,
            SecondId::InQuestion | SecondId::Struck => first,
            SecondId::Counted => first + 1 - returns,
        }
    }
}
