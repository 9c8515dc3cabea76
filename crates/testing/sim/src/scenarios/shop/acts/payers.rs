//! What happens to a customer, and to the customer's payment method, at the provider.

use anyhow::Result;

use super::{Act, OutsideActors, correct};
use crate::scenarios::shop::customer::NextBill;
use crate::scenarios::shop::debt::Way;
use crate::scenarios::shop::methods::{Method, NEW_CUSTOMER};
use crate::scenarios::shop::state::Shop;

/// The customer of an unpaid debt saves a method that works. An application calls with it at once.
pub fn change_card(shop: &mut Shop, debt: usize) -> Option<Result<()>> {
    let method = shop.customer_of(debt).method;
    if shop.standing(debt).unpaid() == 0 || !method.works() {
        return None;
    }
    Some(shop.replace_method(debt, method).and_then(|()| {
        if shop.debts[debt].way != Way::Api {
            return Ok(());
        }
        [debt]
            .into_iter()
            .chain(shop.debts[debt].sibling)
            .try_for_each(|debt| shop.state(debt))
    }))
}

/// The customer's card stops working, and keeps its id. `None`: the customer has no card.
pub fn spoil_card(shop: &mut Shop, debt: usize, act: Act) -> Option<Result<()>> {
    let card = &shop.debts[debt].payer.payment_method;
    let like = match act {
        Act::ExpireCard => Method::Expired,
        Act::LoseCard => Method::Stolen,
        _ => Method::Removed,
    };
    shop.methods
        .is_card(card)
        .then(|| shop.methods.change(&shop.world.provider, card, like))
}

/// `None`: the customer has paid, has two invoices, or is named by the application's calls.
pub fn delete_customer(shop: &mut Shop, nth: usize) -> Option<Result<()>> {
    let is_unpaid = shop.standing(nth).unpaid() > 0;
    let debt = &mut shop.debts[nth];
    if !is_unpaid || debt.way == Way::Api || debt.sibling.is_some() || debt.is_customer_deleted {
        return None;
    }
    let path = format!("/v1/customers/{}", debt.payer.provider_customer.as_ref()?);
    debt.is_customer_deleted = true;
    debt.was_customer_deleted = true;
    Some(shop.world.provider.execute("DELETE", &path, "").map(drop))
}

/// The customer of an unpaid debt gets a new id at the provider, with a card that works.
pub fn new_customer(shop: &mut Shop, nth: usize) -> Option<Result<()>> {
    let debt = &shop.debts[nth];
    if debt.sibling.is_some() || shop.standing(nth).unpaid() == 0 {
        return None;
    }
    if debt.way != Way::Api {
        return Some(shop.replace_customer(nth));
    }
    // Before its first call billingd has no list of the former id, and the search lags.
    if !shop.is_stated(nth) {
        return None;
    }
    let mut next = debt.statement().clone();
    next.customer = format!("{NEW_CUSTOMER}{nth}_{}", debt.methods.len());
    let added = shop
        .world
        .provider
        .add_customer(&next.customer)
        .and_then(|()| shop.save_method(nth, Method::Visa));
    Some(added.and(correct(shop, nth, next)?))
}

impl OutsideActors {
    /// Whether the payer may get a second invoice. A payer with two gets no correction.
    pub fn may_bill_again(&self, shop: &Shop, debt: usize) -> bool {
        let debt = &shop.debts[debt];
        debt.sibling.is_none()
            && debt.statements.len() == 1
            && !debt.was_customer_deleted
            && !self.mistakes.contains_key(&debt.customer)
    }

    /// Bills the payer of a debt that billingd has tried to charge.
    pub(super) fn bill_again(&self, shop: &mut Shop, debt: usize) -> Option<Result<()>> {
        let is_tried = shop
            .payments
            .of(&shop.debts[debt].id)
            .any(|payment| payment.ours);
        (is_tried && self.may_bill_again(shop, debt)).then(|| {
            let second = shop.bill_again(debt, NextBill::SECOND_TOTAL)?;
            shop.state(second)
        })
    }
}
