//! The rules of releases 1 to 3, where they differ from today's. Nodes replay old log entries with
//! them, and use them until an upgrade is finished. Never change their effect.
//!
//! All other rules are shared. Their newer parts depend on fields that only release 4 sets, or on
//! one of the two predicates here.

mod records;
mod release_2;
mod release_3;

use super::*;
use crate::release::BALANCES;

impl Ledger {
    pub(super) fn run_as_released(&mut self, command: &Command) -> Result<Reply, Rejection> {
        let result = match self.has_balances() {
            true => self.run_release_3(command),
            false => self.run_release_2(command),
        };
        // In these releases, a payment concerns one invoice.
        self.context.money_in.clear();
        result
    }

    /// Whether every node has the rules of balances.
    pub(super) fn has_balances(&self) -> bool {
        self.release >= BALANCES
    }

    /// Whether every node has the rules of debts.
    pub(super) fn has_debts(&self) -> bool {
        self.release >= DEBTS
    }
}
