//! What a cancelled invoice still owes: the payments that the merchant has kept, less their
//! disputes.
//!
//! An invoice of 86 is cancelled with 33 paid, and 53 more arrive. If a bank then takes 11 of the
//! 33 back, 22 are owed, and all 53 are to be refunded. If the merchant wins, 33 are owed again.

use crate::ledger::record::state::Invoice;
use crate::legacy_entry::{Decision, Entry, KeptPayment};

impl Invoice {
    /// Stores which payments make up the kept sum. Runs before each change of money, so it also
    /// serves an invoice that release 3 has cancelled. If more than that sum has come already,
    /// nothing shows which payments were kept, and none are named.
    pub(super) fn name_kept_payments_v4(&mut self) {
        let (Some(Decision::Cancelled { kept, .. }), Some(bill)) =
            (self.decision_v4(), &self.submission)
        else {
            self.extension.kept_payments = None;
            return;
        };
        if self.extension.kept_payments.is_some() {
            return;
        }
        // Release 3 has let 11 of a late payment make up for a dispute, and advised a refund of the
        // other 42. So after a dispute, refunded money has come too.
        let sums = self.sums_v4();
        let has_come = match sums.balance.disputed {
            0 => sums.kept,
            _ => sums.balance.paid,
        };
        if has_come > kept {
            return;
        }
        let entries = self.entries_v4();
        let as_kept = |payment: &Entry| {
            let worth = self.net_paid_v4(&entries, payment);
            let part = worth.saturating_sub(payment.refunded_excess(&entries));
            (part > 0).then(|| KeptPayment {
                id: payment.id.clone(),
                with_disputes: part + self.taken_from_v4(&entries, payment).1,
            })
        };
        self.extension.kept_payments = Some(
            entries
                .iter()
                .filter(|entry| entry.is_money_in(bill.currency) && !entry.struck)
                .filter_map(as_kept)
                .collect(),
        );
    }

    /// What banks have taken from the kept payments.
    pub(super) fn kept_and_disputed_v4(&self) -> u64 {
        let entries = self.entries_v4();
        let disputed = |kept: &KeptPayment| {
            let payment = entries.iter().find(|entry| entry.id == kept.id)?;
            let (refunded, disputed) = self.taken_from_v4(&entries, payment);
            // The balance leaves out the refunds of a struck payment. A customer who has got 33
            // back by a refund and again by a dispute must not get them a third time.
            let left_out = if payment.struck { refunded } else { 0 };
            disputed.min(kept.with_disputes).checked_sub(left_out)
        };
        self.extension
            .kept_payments
            .iter()
            .flatten()
            .filter_map(disputed)
            .sum()
    }

    /// Changes the kept sum by the disputes since [`Self::kept_and_disputed_v4`] was `before`.
    pub(super) fn follow_kept_disputes_v4(&mut self, before: u64) {
        let now = self.kept_and_disputed_v4();
        if let Some(Decision::Cancelled { kept, .. }) = &mut self.extension.decision
            && self.extension.kept_payments.is_some()
        {
            *kept = (*kept + before).saturating_sub(now);
        }
    }
}
