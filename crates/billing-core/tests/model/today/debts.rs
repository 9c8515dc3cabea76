//! A second ledger for today's rules about one debt: owners, corrections, money before the debt and
//! the gap after a restore. It has a few counters and no entries. Both ledgers must accept the same
//! commands, and show the same status and sums.

use billing_core::InvoiceStatus::{self, Cancelled, Failed, Paid, Pending, Review, Waiting};
use billing_core::Owner;

use super::{ReferenceModel, follow};
use crate::check::Play;
use crate::dice::Dice;

#[derive(Default)]
struct DebtModel {
    owner: Option<Owner>,
    revision: u32,
    amount: u64,
    credited: u64,
    /// Transfers and our payment, less the dispute.
    paid: u64,
    /// Our payment from before a restore.
    charged: u64,
    disputed: u64,
    /// The lowest debt since the first statement, or since the last one for a PAID invoice.
    lowest: u64,
    /// The most that payments and credit notes have covered at any time.
    covered_max: u64,
    /// The money that had come when the rest was cancelled, less its disputes since.
    kept: Option<u64>,
    status: Option<InvoiceStatus>,
}

impl DebtModel {
    fn whole(&self) -> u64 {
        self.amount.saturating_sub(self.credited)
    }

    fn owed(&self) -> u64 {
        self.kept.unwrap_or(self.whole())
    }

    fn lacking(&self) -> u64 {
        self.owed().saturating_sub(self.paid)
    }

    /// The part of the debt that was not covered at any time, although we charged all that was due.
    fn gap(&self) -> u64 {
        let never_covered = self.lowest.saturating_sub(self.covered_max);
        if self.charged > 0 {
            never_covered.min(self.lacking())
        } else {
            0
        }
    }

    fn state(&mut self, owner: Owner, amount: u64, is_entitled: bool) -> bool {
        let has_entries = self.paid + self.credited + self.disputed > 0;
        let is_draft = !has_entries && owner == Owner::Operator;
        if self.owner.is_some() && amount != self.amount {
            let is_owner = owner == Owner::Api || self.owner == Some(owner);
            let is_open = match self.status {
                Some(Paid) => self.gap() > 0 && amount + self.gap() >= self.amount,
                Some(Cancelled) => is_draft,
                _ => (self.kept.is_none() && self.whole() > 0) || is_draft,
            };
            if !(is_owner && is_open && (is_entitled || is_draft)) {
                return false;
            }
        }
        let is_new = amount != self.amount;
        if is_new {
            self.revision += 1;
        }
        self.amount = amount;
        if self.owner.is_none() || (is_new && self.status == Some(Paid)) {
            self.lowest = amount;
        }
        self.lowest = self.lowest.min(amount);
        self.owner.get_or_insert(owner);
        self.decide();
        if owner == Owner::Api && !matches!(self.status, Some(Paid | Cancelled)) {
            self.owner = Some(owner);
        }
        true
    }

    fn decide(&mut self) {
        self.covered_max = self.covered_max.max(self.paid + self.credited);
        let is_due = self.lacking() > self.gap();
        self.status = Some(match self.status {
            _ if self.owner.is_none() => Waiting,
            _ if self.paid > self.owed() => Review,
            Some(Waiting) if is_due && self.disputed > 0 => Failed,
            None | Some(Waiting | Pending) if is_due => Pending,
            _ if is_due => Failed,
            _ if self.kept.is_none() && self.paid > 0 => Paid,
            _ => Cancelled,
        });
    }
}

impl ReferenceModel for DebtModel {
    fn act(&mut self, dice: &mut Dice, nth: u64) -> (String, bool) {
        let debt = dice.between(5, 9) * 10;
        let sum = dice.between(1, 4) * 10;
        let is_stated = self.owner.is_some();
        let is_entitled = dice.percent(70);
        let early = "on inv awaiting anyone";
        let dated = format!("dated {}s", nth + 1);
        let line = match dice.below(8) {
            0 => {
                let line = format!(
                    "op states inv of {debt} {}",
                    if is_entitled { "late" } else { "" }
                );
                return (line, self.state(Owner::Operator, debt, is_entitled));
            }
            1 | 2 => {
                let revision = if is_entitled {
                    self.revision
                } else {
                    self.revision.saturating_sub(1)
                };
                let line = format!("app states inv of {debt} replacing {revision}");
                return (line, self.state(Owner::Api, debt, is_entitled));
            }
            3 if is_stated || self.credited == 0 => {
                let line = format!("op records credit c{nth} of {sum} {dated} {early}");
                if is_stated && sum > self.lacking() {
                    return (line, false);
                }
                self.credited += sum;
                line
            }
            4 | 5 if !is_stated && self.charged == 0 => {
                self.charged = sum;
                self.paid += sum;
                format!("op records payment pi_1 of {sum} attempt 99 dated 0s {early}")
            }
            4 | 5 if self.charged > self.disputed => {
                self.disputed += 10;
                self.paid -= 10;
                self.kept = self.kept.map(|kept| kept - 10);
                format!("op records dispute d{nth} of 10 {dated} from pi_1 on inv")
            }
            6 if matches!(self.status, Some(Pending | Failed)) => {
                self.kept = Some(self.paid);
                "op cancels inv".to_owned()
            }
            _ => {
                self.paid += sum;
                format!("op records transfer t{nth} of {sum} {dated} {early}")
            }
        };
        self.decide();
        (line, true)
    }

    fn compare(&self, play: &Play, story: &str) {
        let view = play.view("inv").expect("each first command is accepted");
        assert_eq!(Some(view.status), self.status, "{story}");
        let stated = view.stated.map(|stated| (stated.owner, stated.revision));
        assert_eq!(stated, self.owner.zip(Some(self.revision)), "{story}");
        let gap = self.gap();
        let excess = self
            .owner
            .map_or(0, |_| self.paid.saturating_sub(self.owed()));
        let sums = view.balance;
        let choice = view
            .next_step
            .filter(|step| step.kind == billing_core::NextStepKind::KeepOrRefund);
        assert_eq!(
            (
                sums.due,
                sums.gap,
                choice.map_or(sums.to_refund, |step| step.amount)
            ),
            (self.lacking() - gap, gap, excess),
            "{story}"
        );
    }
}

#[test]
fn debts_follow_a_naive_model() {
    follow::<DebtModel>();
}
