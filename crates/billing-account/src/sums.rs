//! The sums of an invoice, as `balance.rs` and `own_sum.rs` return them.

use billing_types::entry::Balance;
use billing_types::own_sum::OwnSum;

use crate::debt_without_total::RowDebt;

/// A [`Balance`] with the sums that only the rules need.
#[derive(Clone, Default)]
pub struct Sums {
    pub balance: Balance,
    /// What would be owed without a cancellation or an operator's decision.
    pub whole: u64,
    /// `Balance::paid` without the overpayments that were refunded.
    pub covered: u64,
    /// The gap, also if a cancellation has given it up.
    pub(crate) shortfall: u64,
    pub row: Option<RowDebt>,
    pub own: Option<OwnSum>,
    /// Set with `own`: the invoice was paid, and is not only cancelled or credited.
    pub(crate) is_own_paid: bool,
}

impl Sums {
    /// The sums on which the application or an operator acts.
    pub(crate) fn outcome(&self) -> (u64, u64, u64) {
        (self.balance.due, self.balance.to_refund, self.uncollected())
    }

    /// The open sum of a paid or cancelled own invoice.
    pub fn uncollected(&self) -> u64 {
        self.own.map_or(0, |own| own.uncollected)
    }

    /// The part of the whole debt that no money covers.
    pub fn lacking(&self) -> u64 {
        self.whole
            .saturating_sub(self.covered)
            .max(self.balance.due)
    }

    /// The money above the least that is owed. Unlike the sum to refund, it includes payments that
    /// a row may count.
    pub fn excess(&self) -> u64 {
        let balance = &self.balance;
        if self.own.is_some() {
            return balance.to_refund;
        }
        balance.paid.saturating_sub(balance.refunded + balance.owed)
    }
}
