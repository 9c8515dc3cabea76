//! What follows an act, hours or days later.

use anyhow::Result;

use super::OutsideActors;
use crate::profile::DAY;
use crate::scenarios::shop::operator::Request;
use crate::scenarios::shop::state::Shop;

pub enum Chore {
    /// The shop notices a payment on its page, and books it if the row owes that much.
    BookPayment {
        id: String,
    },
    /// The shop gives a booking the amount that a dispute has left.
    BookAgain {
        id: String,
    },
    /// The same, if the table has got that booking since the dispute.
    BookLoss {
        id: String,
    },
    /// The shop books a transfer if its row owes that much. Otherwise the operator records it.
    BookTransfer {
        reference: String,
    },
    /// The same, and the shop also books it on a row that owes nothing.
    BookExcess {
        reference: String,
    },
    /// The operator records a transfer in billingd.
    RecordTransfer {
        reference: String,
    },
    DecideDispute {
        id: String,
        status: &'static str,
    },
}

impl OutsideActors {
    /// Does the customer's chores, and lets the operator notice a mistake. The booking of a payment
    /// that is still processing stays pending.
    pub fn do_chores(&mut self, shop: &mut Shop, customer: usize) -> Result<()> {
        if let Some(mistake) = self.mistakes.get_mut(&customer) {
            mistake.notice();
        }
        let chores: Vec<_> = self
            .chores
            .extract_if(.., |(debt, _)| shop.debts[*debt].customer == customer)
            .collect();
        for (debt, chore) in chores {
            self.do_chore(shop, debt, chore)?;
            shop.read_books(customer)?;
        }
        Ok(())
    }

    fn do_chore(&mut self, shop: &mut Shop, debt: usize, chore: Chore) -> Result<()> {
        match chore {
            Chore::BookPayment { id } => {
                if shop
                    .payments
                    .find(&id)
                    .is_some_and(|payment| payment.is_running())
                {
                    self.chores.push((debt, Chore::BookPayment { id }));
                } else {
                    book_if_owed(shop, debt, &id)?;
                }
            }
            Chore::BookAgain { id } => drop(shop.book(debt, &id)?),
            Chore::BookLoss { id } => {
                let left = shop.debts[debt].net_amount_of(&id, &shop.payments);
                if shop
                    .bookings(debt)?
                    .iter()
                    .any(|(booked, amount)| *booked == id && *amount > left)
                {
                    shop.book(debt, &id)?;
                }
            }
            Chore::BookTransfer { reference } => {
                // Without a total, billingd cannot see what a row takes once its debt is paid.
                let is_unseen = shop.lacks_total(debt) && shop.standing(debt).unpaid() == 0;
                if is_unseen || !book_if_owed(shop, debt, &reference)? {
                    record_transfer(shop, debt, reference);
                }
            }
            Chore::BookExcess { reference } => {
                if shop.table_of(debt).is_some() && shop.debts[debt].closed_with.is_none() {
                    shop.book(debt, &reference)?;
                } else {
                    record_transfer(shop, debt, reference);
                }
            }
            Chore::RecordTransfer { reference } => record_transfer(shop, debt, reference),
            Chore::DecideDispute { id, status } => self.decide_dispute(shop, debt, id, status)?,
        }
        Ok(())
    }

    /// Does chores until none is left. Lets days pass for the debits that still run.
    pub fn finish_chores(&mut self, shop: &mut Shop) -> Result<()> {
        loop {
            self.chores
                .retain(|(debt, _)| shop.customer_of(*debt).failure.is_none());
            for customer in 0..shop.customers.len() {
                let done = self.do_chores(shop, customer);
                shop.blame(customer, done)?;
            }
            if self.chores.is_empty() {
                return Ok(());
            }
            shop.note_unbooked_money()?;
            shop.skip(4 * DAY)?;
            shop.run_briefly()?;
        }
    }
}

fn record_transfer(shop: &mut Shop, debt: usize, reference: String) {
    let amount = shop.debts[debt].transfers[&reference];
    shop.ask(debt, Request::transfer(reference, amount));
}

/// The shop books money on its row, or corrects its own booking. Returns false if the row does not
/// owe that much, or there is no table.
fn book_if_owed(shop: &mut Shop, nth: usize, reference: &str) -> Result<bool> {
    let Some(table) = shop.table_of(nth) else {
        return Ok(false);
    };
    let debt = &shop.debts[nth];
    let amount = debt.net_amount_of(reference, &shop.payments);
    let is_new = !table.booked(&debt.id)?.contains(reference);
    let fits = is_new && (1..=table.open(&debt.id)?).contains(&amount);
    if !(fits || debt.booked.contains(reference)) {
        return Ok(false);
    }
    shop.book(nth, reference).map(|_| true)
}
