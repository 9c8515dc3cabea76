//! The stored form of a deferral. The rule is in `ledger/collection/deferrals.rs`.

use serde::{Deserialize, Serialize};

use crate::day::Day;
use crate::ids::{Evidence, WallTime};

/// The word that an invoice is not to be charged before a day, as when its customer has promised a
/// transfer. The debt stays open.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deferral {
    /// The day as it was typed.
    pub day: Day,
    /// When that day begins in the sender's time zone.
    pub until: WallTime,
    pub note: Evidence,
}
