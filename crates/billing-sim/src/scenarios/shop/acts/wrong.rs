//! When the operator makes a mistake, and what waits until it is mended. `../mistakes.rs` has the
//! requests.

use anyhow::Result;
use billing_core::AuditEvent;

use super::{Act, FollowUp, OutsideActors, part_of};
use crate::scenarios::shop::debt::{Way, is_stated};
use crate::scenarios::shop::mistakes::{Mistake, OpenMistake};
use crate::scenarios::shop::state::Shop;

impl OutsideActors {
    /// Starts the mistake that `act` names. `None`: it is impossible now.
    pub(super) fn make_mistake(
        &mut self,
        shop: &mut Shop,
        act: Act,
        debt: usize,
    ) -> Option<Result<()>> {
        let id = shop.debts[debt].id.clone();
        let is_quiet = shop.operator.is_idle() && shop.application.is_idle();
        if self.mistake.is_some() || !is_quiet || !is_stated(shop.world.records(), &id) {
            return None;
        }
        let mistake = self.draw_mistake(shop, act, debt)?;
        for affected in [debt].into_iter().chain(shop.debts[debt].sibling) {
            shop.debts[affected].had_mistake = true;
        }
        self.chores.push(FollowUp::NoticeMistake);
        let started =
            mistake.and_then(|mistake| OpenMistake::start(shop.world, debt, &id, mistake));
        Some(started.map(|mistake| self.mistake = Some(mistake)))
    }

    fn draw_mistake(&mut self, shop: &mut Shop, act: Act, debt: usize) -> Option<Result<Mistake>> {
        let truth = shop.standing(debt);
        let unpaid = truth.unpaid();
        self.papers += 1;
        let id = format!("wrong-{}", self.papers);
        let mistake = match act {
            Act::WrongTransfer => {
                let amount = part_of(shop, shop.debts[debt].total)?;
                Mistake::Transfer { id, amount }
            }
            Act::WrongMarkPaid if unpaid > 0 => Mistake::Transfer { id, amount: 0 },
            Act::WrongAmount => {
                let real = part_of(shop, unpaid)?;
                let id = self.transfer(shop, debt, real);
                let typed = 2 * real;
                Mistake::Amount { id, typed, real }
            }
            Act::WrongCreditNote if shop.debts[debt].way != Way::Row => {
                let amount = part_of(shop, unpaid)?;
                Mistake::CreditNote { id, amount }
            }
            Act::WrongSplit if truth.paid > 0 && unpaid == 0 => {
                let other = shop.debts[debt].sibling?;
                let most = shop.standing(other).unpaid();
                // A wrong answer about a real share would let billingd charge the rest of it.
                if most == 0 || shop.debts[other].share.is_some() {
                    return None;
                }
                let to = shop.debts[other].id.clone();
                Mistake::Split { to, most }
            }
            Act::WrongStrike if truth.paid > 0 && unpaid == 0 => Mistake::Strike,
            Act::WrongCancel if unpaid > 0 => Mistake::Cancel,
            Act::WrongKeep if truth.excess_over(truth.price) > 0 => {
                return Some(shop.newest_key(debt).map(|key| Mistake::Keep { key }));
            }
            _ => return None,
        };
        Some(Ok(mistake))
    }

    /// Whether a mistake stands on this debt, or on the customer's other one.
    pub(super) fn has_mistake(&self, shop: &Shop, debt: usize) -> bool {
        let wrong = self.mistake.as_ref().map(|mistake| mistake.debt);
        wrong.is_some_and(|wrong| wrong == debt || shop.debts[wrong].sibling == Some(debt))
    }

    /// Mends the mistake that stands, if any, and waits for that. No new fault begins meanwhile.
    pub(super) fn mend_now(&mut self, shop: &mut Shop) -> Result<()> {
        let Some(mistake) = &mut self.mistake else {
            return Ok(());
        };
        mistake.notice();
        let fault_kinds = std::mem::take(&mut shop.fault_kinds);
        shop.end_faults()?;
        shop.wait_until("the mistake is mended", |_| mistake.is_mended())?;
        shop.fault_kinds = fault_kinds;
        self.finish_mending(shop);
        Ok(())
    }

    /// Forgets a mistake once it is mended, and lets the operator repeat the requests that have
    /// mended it. That must change nothing, and the operator repeats them after a restore too.
    ///
    /// If billingd has charged while the mistake stood, the operator also discards the backups.
    /// After a restore, only the lost mistake would explain why that charge was too small.
    pub fn finish_mending(&mut self, shop: &mut Shop) {
        let Some(mistake) = self.mistake.take_if(|mistake| mistake.is_mended()) else {
            return;
        };
        let debt = &shop.debts[mistake.debt];
        let sibling = debt.sibling.map(|sibling| &shop.debts[sibling]);
        let has_charged = shop.world.records()[mistake.records_before..]
            .iter()
            .filter(|seen| seen.record.what == AuditEvent::Begun)
            .any(|seen| {
                [debt]
                    .into_iter()
                    .chain(sibling)
                    .any(|debt| seen.is_of(&debt.id))
            });
        if has_charged {
            self.backup = None;
            self.next_backup = None;
        }
        let id = debt.id.clone();
        for request in mistake.into_requests() {
            shop.operator.ask(&id, request);
        }
    }
}
