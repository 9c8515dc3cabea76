//! The tickets with which the ledger asks for a look-up, and their form as text.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::ids::{ClusterTime, OutOfBounds, WallTime};

/// Ties the answer of a look-up to the state in which the ledger has asked for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LookUpTicket {
    /// The look-up has begun after this time.
    pub asked_at: ClusterTime,
    /// A digest of that time, the attempt and the invoice's tracked payments.
    pub state: u64,
}

impl fmt::Display for LookUpTicket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}-{:016x}", self.asked_at.0, self.state)
    }
}

impl std::str::FromStr for LookUpTicket {
    type Err = OutOfBounds;
    fn from_str(text: &str) -> Result<Self, OutOfBounds> {
        let number = |digits| u64::from_str_radix(digits, 16).ok();
        let ticket = text.split_once('-').and_then(|(asked_at, state)| {
            Some(Self {
                asked_at: ClusterTime(number(asked_at)?),
                state: number(state)?,
            })
        });
        ticket.ok_or_else(|| OutOfBounds::new("ticket", "one that Begin has returned"))
    }
}

/// The ticket from release 9 on. It also says who was asked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SearchTicket {
    pub ticket: LookUpTicket,
    /// A digest of the caller's provider, and of whether it sends the reference. 0: the caller has
    /// got the payment's id, and need not search.
    pub search: u64,
    /// The date of the question, which says whether it was a payment's check. The cluster time
    /// cannot tell, because it stands still without a leader.
    pub asked_on: WallTime,
}

impl fmt::Display for SearchTicket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{:x}.{:x}", self.ticket, self.search, self.asked_on.0)
    }
}

impl std::str::FromStr for SearchTicket {
    type Err = OutOfBounds;
    fn from_str(text: &str) -> Result<Self, OutOfBounds> {
        let ticket = text.split_once('.').and_then(|(ticket, rest)| {
            let (search, asked_on) = rest.split_once('.')?;
            Some(Self {
                ticket: ticket.parse().ok()?,
                search: u64::from_str_radix(search, 16).ok()?,
                asked_on: WallTime(u64::from_str_radix(asked_on, 16).ok()?),
            })
        });
        ticket.ok_or_else(|| OutOfBounds::new("ticket", "one that Begin has returned"))
    }
}
