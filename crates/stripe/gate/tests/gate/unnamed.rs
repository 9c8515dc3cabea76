//! Payments of the customer that name no invoice. `inv-1` is for 1500.

use std::time::Duration;

use billing_gate::Gate;
use billing_types::{Command, Detail, InvoiceStatus as Status, PostponeInvoice, RetryInMs};

use crate::balances::{refund, retry};
use crate::earlier::{BY_CARD, invoiced};
use crate::proxy::{Proxy, Script};
use crate::several::BY_DEBIT;
use crate::world::{VISA, World, id};

const DAY: Duration = Duration::from_hours(24);

/// The customer pays through a link that passes no metadata on.
async fn pay(world: &World, customer: &str, form: &str) -> String {
    let form = format!("customer={customer}&{form}");
    world.create("/v1/payment_intents", &form).await
}

async fn pay_all(world: &World, customer: &str) -> String {
    let form = format!("amount=1500&currency=eur&{BY_CARD}");
    pay(world, customer, &form).await
}

/// Checks that the gate asks about the payment, and sends no charge.
async fn check_asked(world: &World, gate: &Gate, payment: &str) {
    let charges = world.total("charges");
    world.check(gate, "inv-1", "not handled").await;
    world.assert_held("inv-1", payment);
    assert_eq!(world.total("charges"), charges);
}

#[tokio::test]
async fn the_gate_asks_until_a_retry_says_that_the_payment_is_for_something_else() {
    for (profile, declined) in [
        ("stripe", false),
        ("stripe", true),
        ("stripe-charges", false),
    ] {
        let (world, customer, _) = invoiced(declined).await;
        let proxy = Proxy::start(&world, Script::Forward).await;
        let gate = proxy.gate(&world, profile, &customer, VISA);
        let form = format!("amount=1500&currency=eur&customer={customer}&source=tok_visa");
        let paid = match profile {
            "stripe" => pay_all(&world, &customer).await,
            _ => world.create("/v1/charges", &form).await,
        };
        // A retry from before the question is no answer, and neither is the end of the wait.
        retry(&world);
        check_asked(&world, &gate, &paid).await;
        check_asked(&world, &gate, &paid).await;
        // A worker that cron starts has not run since.
        world.clock.advance(7 * DAY);
        retry(&world);
        world.check_paid_once(&gate, "inv-1").await;
    }
}

#[tokio::test]
async fn a_payment_that_a_person_assigns_to_the_invoice_pays_it() {
    for by_metadata in [false, true] {
        let (world, customer, gate) = invoiced(true).await;
        let paid = pay_all(&world, &customer).await;
        check_asked(&world, &gate, &paid).await;
        let charges = world.total("charges");
        if by_metadata {
            let path = format!("/v1/payment_intents/{paid}");
            world.create(&path, "metadata[invoice_id]=inv-1").await;
            retry(&world);
            world.check(&gate, "inv-1", "charged earlier: PAID").await;
        } else {
            world.transfer(&paid, 1500);
        }
        assert_eq!(world.status("inv-1"), Status::Paid);
        assert_eq!(world.total("charges"), charges);
    }
}

#[tokio::test]
async fn an_answer_outlasts_a_decline_and_covers_no_later_payment() {
    let (world, customer, gate) = invoiced(false).await;
    let poor = world.gate_of_customer(&customer, "pm_card_chargeDeclinedInsufficientFunds");
    let first = pay_all(&world, &customer).await;
    let second = pay_all(&world, &customer).await;
    check_asked(&world, &gate, &first).await;
    world.assert_held("inv-1", &second);
    retry(&world);
    for _ in 0..2 {
        world.check(&poor, "inv-1", "declined: PENDING").await;
    }
    let third = pay_all(&world, &customer).await;
    check_asked(&world, &gate, &format!("invoice: {third}")).await;
}

#[tokio::test]
async fn a_retry_for_another_reason_is_no_answer() {
    let (world, customer, gate) = invoiced(false).await;
    let paid = pay_all(&world, &customer).await;
    check_asked(&world, &gate, &paid).await;
    let held = world.lease("inv-1");
    world.desk.accept(Command::PostponeInvoice(PostponeInvoice {
        invoice: id("inv-1"),
        token: billing_gate::HeldLease::token(&held),
        reason: Detail::new("the key is refused").expect("a text"),
        retry_in: RetryInMs::new(60_000).expect("a wait"),
    }));
    retry(&world);
    check_asked(&world, &gate, &paid).await;
}

#[tokio::test]
async fn only_money_of_the_amount_due_from_the_weeks_before_the_due_date_asks() {
    let world = World::new().await;
    let customer = world.customer("").await;
    let gate = world.gate_of_customer(&customer, VISA);
    pay_all(&world, &customer).await;
    world.clock.advance(26 * DAY);
    world.submit("inv-1");
    for form in [
        format!("amount=1499&currency=eur&{BY_CARD}"),
        format!("amount=1500&currency=usd&{BY_CARD}"),
        format!("amount=1500&currency=eur&{BY_CARD}&metadata[invoice_id]=other"),
        "amount=1500&currency=eur".to_owned(),
    ] {
        pay(&world, &customer, &form).await;
    }
    refund(&world, &pay_all(&world, &customer).await, 1500).await;
    world.check_paid_once(&gate, "inv-1").await;
}

#[tokio::test]
async fn the_rest_after_a_transfer_and_a_direct_charge_ask_too() {
    let (world, customer, gate) = invoiced(false).await;
    world.transfer("bank-1", 500);
    let form = format!("amount=1000&currency=eur&customer={customer}&source=tok_visa");
    let paid = world.create("/v1/charges", &form).await;
    check_asked(&world, &gate, &paid).await;
}

#[tokio::test]
async fn the_gate_waits_for_a_running_debit_and_asks_once_it_has_succeeded() {
    let (world, customer, gate) = invoiced(false).await;
    let form = format!("amount=1500&currency=eur&{BY_DEBIT}");
    let debit = pay(&world, &customer, &form).await;
    world.check(&gate, "inv-1", "not handled").await;
    world.assert_reason("inv-1", "is being processed");
    world
        .create(&format!("/_config/end_debit/{debit}"), "outcome=success")
        .await;
    check_asked(&world, &gate, &debit).await;
}

#[tokio::test]
async fn a_payment_from_before_the_invoices_first_statement_asks() {
    let world = World::new().await;
    let customer = world.customer("").await;
    let paid = pay_all(&world, &customer).await;
    world.clock.advance(24 * DAY);
    world.submit("inv-1");
    check_asked(&world, &world.gate_of_customer(&customer, VISA), &paid).await;
}
