//! The date of a provider's news, which may be an instant, a whole day, or unknown.

use serde::{Deserialize, Serialize};

use crate::ids::WallTime;

/// The earliest and the latest time at which something can have happened, both included.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimeRange {
    pub first: WallTime,
    pub last: WallTime,
}

impl TimeRange {
    /// The range of news without a date.
    pub const UNKNOWN: Self = Self {
        first: WallTime(0),
        last: WallTime(u64::MAX),
    };

    /// Returns the range of an exact time.
    #[must_use]
    pub fn at(at: WallTime) -> Self {
        Self {
            first: at,
            last: at,
        }
    }

    /// Returns the time under which the books have the event. A range without an end has its start.
    #[must_use]
    pub fn middle(self) -> WallTime {
        if self.last == Self::UNKNOWN.last {
            self.first
        } else {
            self.first.plus(self.first.ms_until(self.last) / 2)
        }
    }

    /// Returns the range of the newer one of two events.
    #[must_use]
    pub fn newer(self, other: Option<Self>) -> Self {
        let other = other.unwrap_or(self);
        Self {
            first: self.first.max(other.first),
            last: self.last.max(other.last),
        }
    }
}
