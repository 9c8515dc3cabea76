//! What a cancelled invoice still owes: the present worth of the payments that the merchant has kept.
//!
//! An invoice of 86 is cancelled with 33 paid, and 53 more arrive. If a bank then takes 11 of the
//! 33 back, 22 are owed, and all 53 are to be refunded. If the merchant wins, 33 are owed again.

use super::state::Invoice;
use crate::entry::{Decision, Entry, KeptPayment};
use crate::ids::AmountMinor;
use crate::limits::AMOUNT_MINOR_MAX;

impl Invoice {
    pub fn is_cancelled(&self) -> bool {
        matches!(self.decision(), Some(Decision::Cancelled { .. }))
    }

    /// Gives up what is not paid yet. Without entries, the phase or the attempt says that.
    pub fn give_up_rest(&mut self, by_row: bool) {
        if self.has_entries() {
            let sums = self.sums();
            let kept = match self.awaits_debt() {
                true => self
                    .charges
                    .iter()
                    .map(|it| it.amount.map_or(AMOUNT_MINOR_MAX, AmountMinor::get))
                    .sum(),
                false => sums.kept.min(sums.balance.owed),
            };
            self.extension.decision = Some(Decision::Cancelled { kept, by_row });
            self.extension.kept_payments = None;
            // Nothing is charged, whether the row counts a dispute or not.
            self.count_disputes_in_question();
        }
    }

    /// Stores which payments make up the kept sum. Runs before each change of money, so it also
    /// serves an invoice that release 3 has cancelled. If more than that sum has come already,
    /// nothing shows which payments were kept, and none are named.
    pub(super) fn name_kept_payments(&mut self) {
        let (Some(Decision::Cancelled { kept, .. }), Some(bill)) =
            (self.decision(), &self.submission)
        else {
            self.extension.kept_payments = None;
            return;
        };
        if self.extension.kept_payments.is_some() || self.sums().kept > kept {
            return;
        }
        let entries = self.entries();
        let as_kept = |payment: &Entry| {
            let refunded_excess = payment.refunded_excess(&entries);
            let part = self
                .worth_of(&entries, payment)
                .saturating_sub(refunded_excess);
            (part > 0).then(|| KeptPayment {
                id: payment.id.clone(),
                refunded_excess,
                at_most: part + self.taken_from(&entries, payment).1,
            })
        };
        let payments = entries
            .iter()
            .filter(|it| it.is_money_in(bill.currency) && !it.struck);
        self.extension.kept_payments = Some(payments.filter_map(as_kept).collect());
    }

    /// None: the payments are not named, so the sum of the cancellation holds.
    ///
    /// A payment that an operator has struck keeps its worth here: a transfer of 33 may be struck
    /// because a webhook has recorded the same 33 since.
    pub(super) fn worth_of_kept_payments(&self, entries: &[Entry]) -> Option<u64> {
        let worth = |kept: &KeptPayment| {
            let worth = self.worth_of(entries, entries.iter().find(|it| it.id == kept.id)?);
            Some(worth.saturating_sub(kept.refunded_excess).min(kept.at_most))
        };
        let payments = self.extension.kept_payments.as_ref()?;
        Some(payments.iter().filter_map(worth).sum())
    }
}
