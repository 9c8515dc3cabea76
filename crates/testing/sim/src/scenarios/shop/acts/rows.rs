//! What the shop does to the rows of its table.

use std::collections::BTreeSet;

use anyhow::{Context, Result};

use super::{OutsideActors, part_of};
use crate::scenarios::shop::debt::Share;
use crate::scenarios::shop::state::Shop;

/// The shop raises a row that asks for `open`. `None`: the customer has paid it.
pub fn add_late_fee(shop: &mut Shop, debt: usize, open: u64) -> Option<Result<()>> {
    if shop.standing(debt).unpaid() == 0 {
        return None;
    }
    let fee = part_of(shop, debt, open)?;
    shop.debts[debt].total += fee;
    shop.debts[debt].fees += fee;
    Some(shop.publish(debt))
}

impl OutsideActors {
    /// Voids a row that one payment of billingd has paid, and issues a copy under a new number. The
    /// customer owes the amount once, so that payment is meant for the copy.
    pub(super) fn reissue(&mut self, shop: &mut Shop, nth: usize) -> Option<Result<()>> {
        let debt = &shop.debts[nth];
        let truth = shop.standing(nth);
        let booked = shop.table_of(nth)?.booked(&debt.id).ok()?;
        let payment = shop.payments.of(&debt.id).find(|payment| {
            let is_kept = payment.ours && !payment.disputed && payment.refunded == 0;
            is_kept && payment.paid() == debt.total && booked.contains(&payment.id)
        })?;
        let is_plain = truth.paid == debt.total && truth.running == 0 && !truth.cancelled;
        if !is_plain || debt.closed_with.is_some() || !self.may_bill_again(shop, nth) {
            return None;
        }
        let share = Share {
            payment: payment.id.clone(),
            paid_invoice: debt.id.clone(),
            amount: debt.total,
            is_listed: true,
        };
        self.for_both.push(share.payment.clone());
        Some(issue_copy(shop, nth, share))
    }
}

/// As in ERPNext, the void row loses its payments.
fn issue_copy(shop: &mut Shop, nth: usize, share: Share) -> Result<()> {
    let debt = &mut shop.debts[nth];
    debt.closed_with = Some(BTreeSet::new());
    debt.was_reissued = true;
    if let Some(table) = &mut shop.table {
        let id = &debt.id;
        table.change(format!("DELETE FROM payments WHERE invoice_id = '{id}'"))?;
    }
    shop.publish(nth)?;
    let copy = shop.bill_again(nth, share.amount)?;
    shop.debts[copy].share = Some(share);
    // The copy was never chargeable.
    shop.debts[copy].history.clear();
    Ok(())
}

/// Voids or deletes the row. The shop keeps the payments that it has booked.
pub fn close_row(shop: &mut Shop, debt: usize, deletes: bool) -> Result<()> {
    let kept = shop.bookings(debt)?.into_iter().map(|(id, _)| id);
    shop.debts[debt].closed_with = Some(kept.collect());
    let id = &shop.debts[debt].id;
    let table = shop.table.as_mut().context("no table")?;
    if deletes {
        table.change(format!("DELETE FROM invoices WHERE id = '{id}'"))
    } else {
        shop.publish(debt)
    }
}

/// Whether the row looks the same if it has a typed transfer already, under another text. For example,
/// a row of 80 has a transfer of 40, and the operator types 40. Without a total, a discount looks
/// like that too, and so does a row that no worker has read.
pub fn may_have_transfer(shop: &Shop, nth: usize) -> Result<bool> {
    let debt = &shop.debts[nth];
    if shop.lacks_total(nth) {
        return Ok(!shop.is_stated(nth) || shop.row_open(nth)? != Some(debt.statements[0].amount));
    }
    Ok(debt.transfers.keys().any(|id| debt.booked.contains(id)))
}
