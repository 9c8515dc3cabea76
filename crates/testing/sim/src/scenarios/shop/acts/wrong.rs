//! When the operator makes a mistake, and what waits until it is mended. `../mistakes.rs` has the
//! requests.

use anyhow::Result;
use billing_core::AuditEvent;

use super::{Act, OutsideActors, part_of};
use crate::scenarios::shop::debt::Way;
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
        let customer = shop.debts[debt].customer;
        let mut debts = shop.customers[customer].debts.iter();
        let is_quiet = shop.operator.is_done_with(customer)
            && !debts.any(|debt| shop.application.is_calling_about(*debt));
        if self.mistakes.contains_key(&customer) || !is_quiet || !shop.is_stated(debt) {
            return None;
        }
        let mistake = self.draw_mistake(shop, act, debt)?;
        for affected in [debt].into_iter().chain(shop.debts[debt].sibling) {
            shop.debts[affected].had_mistake = true;
        }
        shop.customers[customer].has_open_mistake = true;
        let started =
            mistake.and_then(|mistake| OpenMistake::start(shop.world, debt, &id, mistake));
        Some(started.map(|mistake| drop(self.mistakes.insert(customer, mistake))))
    }

    fn draw_mistake(&mut self, shop: &mut Shop, act: Act, debt: usize) -> Option<Result<Mistake>> {
        let truth = shop.standing(debt);
        let unpaid = truth.unpaid();
        self.papers += 1;
        let id = format!("wrong-{}", self.papers);
        let mistake = match act {
            Act::WrongTransfer => {
                let amount = part_of(shop, debt, shop.debts[debt].total)?;
                Mistake::Transfer { id, amount }
            }
            Act::WrongMarkPaid if unpaid > 0 => Mistake::Transfer { id, amount: 0 },
            Act::WrongAmount => {
                let real = part_of(shop, debt, unpaid)?;
                let id = self.transfer(shop, debt, real);
                let typed = 2 * real;
                Mistake::Amount { id, typed, real }
            }
            Act::WrongCreditNote if shop.debts[debt].way != Way::Row => {
                let amount = part_of(shop, debt, unpaid)?;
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

    /// Mends the mistakes that stand, and waits for that. Call it without faults.
    pub(super) fn mend_now(&mut self, shop: &mut Shop) -> Result<()> {
        self.mistakes.values_mut().for_each(OpenMistake::notice);
        shop.wait_until("the mistakes are mended", |_| {
            self.mistakes.values_mut().all(OpenMistake::is_mended)
        })?;
        self.finish_mending(shop);
        shop.wait_for_operator()
    }

    /// Forgets each mistake that is mended, and lets the operator repeat the requests that have
    /// mended it. That must change nothing, and the operator repeats them after a restore too.
    ///
    /// If billingd has charged while the mistake stood, the operator also discards the backup.
    /// After a restore, only the lost mistake would explain why that charge was too small.
    pub fn finish_mending(&mut self, shop: &mut Shop) {
        for (customer, mut mistake) in std::mem::take(&mut self.mistakes) {
            if !mistake.is_mended() {
                self.mistakes.insert(customer, mistake);
                continue;
            }
            shop.customers[customer].has_open_mistake = false;
            let has_charged = shop.customers[customer].records.iter().any(|seen| {
                seen.record.index > mistake.records_before && seen.record.what == AuditEvent::Begun
            });
            if has_charged {
                self.backups.discard();
            }
            let debt = mistake.debt;
            for request in mistake.into_requests() {
                shop.ask(debt, request);
            }
        }
    }
}
