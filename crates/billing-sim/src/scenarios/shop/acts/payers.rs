//! What happens to a customer, and to the customer's payment method, at the provider.

use std::time::Duration;

use anyhow::Result;

use super::{Act, DOLLAR, correct};
use crate::scenarios::shop::debt::{Way, is_stated};
use crate::scenarios::shop::methods::{EXPIRED, NEW_CUSTOMER, REMOVED, STOLEN, VISA, WORKING};
use crate::scenarios::shop::state::Shop;

/// No act adds a debt beyond this number.
const DEBTS_MAX: usize = 10;

/// The customer of an unpaid debt saves a method that works. An application calls with it at once.
pub fn change_card(shop: &mut Shop, debt: usize) -> Option<Result<()>> {
    if shop.standing(debt).unpaid() == 0 {
        return None;
    }
    let method = shop.random.one_of(&WORKING);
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
        Act::ExpireCard => EXPIRED,
        Act::LoseCard => STOLEN,
        _ => REMOVED,
    };
    (shop.methods.is_card(card)).then(|| shop.methods.change(&shop.world.provider, card, like))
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
    if !is_stated(shop.world.records(), &debt.id) {
        return None;
    }
    let mut next = debt.statement().clone();
    next.customer = format!("{NEW_CUSTOMER}{nth}_{}", debt.methods.len());
    let added = (shop.world.provider.add_customer(&next.customer))
        .and_then(|()| shop.save_method(nth, VISA));
    Some(added.and(correct(shop, nth, next)?))
}

/// Whether the customer may get a second invoice. A customer with two gets no correction.
pub fn may_bill_again(shop: &Shop, debt: usize) -> bool {
    let debt = &shop.debts[debt];
    debt.sibling.is_none()
        && debt.statements.len() == 1
        && !debt.was_customer_deleted
        && shop.debts.len() < DEBTS_MAX
}

/// Bills 50 to the customer of a debt that billingd has tried to charge.
pub fn bill_again(shop: &mut Shop, debt: usize) -> Option<Result<()>> {
    let is_tried = (shop.payments.of(&shop.debts[debt].id)).any(|payment| payment.ours);
    (is_tried && may_bill_again(shop, debt)).then(|| {
        let second = shop.bill(VISA, 50 * DOLLAR, Duration::ZERO, Some(debt))?;
        shop.state(second)
    })
}
