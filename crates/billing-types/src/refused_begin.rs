//! What an invoice stores about the calls that its application makes in vain. The rule is in
//! `ledger/collection/refused_begins.rs`.

use serde::{Deserialize, Serialize};

use crate::ids::{AmountMinor, WallTime};
use crate::own_charge::OwnDebt;

/// The Begins in a row that were refused for a cause which no wait of the invoice ends.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RefusedBegins {
    /// Of the newest one.
    pub cause: BeginRefusal,
    pub since: WallTime,
    /// There was more than one.
    pub is_repeated: bool,
}

/// Why a Begin was refused, with what its caller has stated. An invoice stores a variant by its
/// position.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BeginRefusal {
    OtherAmount(AmountMinor),
    Outdated {
        version: u64,
        highest: u64,
    },
    OtherDebt(OwnDebt),
    /// By an outage of its provider, by an operator, or because the nodes' clocks differ.
    Paused,
}
