//! Invoices that were charged outside this ledger, by hand or by another ledger on the same
//! provider account.

use std::sync::Arc;
use std::time::Duration;

use billing_gate::Gate;
use billing_types::InvoiceStatus;
use serde_json::json;
use tokio::sync::Barrier;

use crate::proxy::{Proxy, Script};
use crate::world::{VISA, World};

pub const BY_CARD: &str = "confirm=true&payment_method=pm_card_mastercard";
const BY_3D_SECURE: &str = "confirm=true&payment_method=pm_card_authenticationRequired";

/// Returns the world, the customer and a gate that charges the customer's Visa card. `inv-1` is
/// submitted, and if `declined` it was declined once.
pub async fn invoiced(declined: bool) -> (World, String, Gate) {
    let world = World::with_invoice().await;
    let customer = world.customer("").await;
    if declined {
        let poor = world.gate_of_customer(&customer, "pm_card_chargeDeclinedInsufficientFunds");
        world.check(&poor, "inv-1", "declined: PENDING").await;
    }
    let gate = world.gate_of_customer(&customer, VISA);
    (world, customer, gate)
}

#[tokio::test]
async fn an_invoice_that_a_pilot_ledger_charged_is_adopted_and_not_charged_again() {
    let production = World::new().await;
    let pilot = production.other_ledger("pilot");
    let customer = production.customer("").await;
    for (world, outcome) in [
        (&pilot, "charged: PAID"),
        (&production, "charged earlier: PAID"),
    ] {
        world.submit("inv-1");
        let gate = world.gate_of_customer(&customer, VISA);
        world.check(&gate, "inv-1", outcome).await;
        world.assert_paid_once("inv-1");
    }
    assert_eq!(production.reference("inv-1"), pilot.reference("inv-1"));
}

/// If both gates create their objects before either lists the customer's payments, they cancel each
/// other's object and the customer is not charged yet. Otherwise one of them charges. They never
/// both charge.
#[tokio::test]
#[ignore = "long"]
async fn two_ledgers_that_charge_at_the_same_moment_charge_once() {
    let first = World::new().await;
    let second = first.other_ledger("second");
    let customer = first.customer("").await;
    for round in 0..10 {
        let invoice = format!("inv-{round}");
        let together = Arc::new(Barrier::new(2));
        for world in [&first, &second] {
            world.submit(&invoice);
            let together = together.clone();
            world.places.once("after_begin", async move {
                together.wait().await;
            });
        }
        let gates = [&first, &second].map(|world| world.gate_of_customer(&customer, VISA));
        tokio::join!(
            first.run(&gates[0], &invoice),
            second.run(&gates[1], &invoice)
        );
        assert!(first.charged(&invoice) <= 1, "{invoice} was charged twice");
        // The ledger that did not charge tries again, and finds the other ledger's payment.
        for (world, gate) in [
            (&first, &gates[0]),
            (&second, &gates[1]),
            (&first, &gates[0]),
        ] {
            while world.status(&invoice) != InvoiceStatus::Paid {
                world.run(gate, &invoice).await;
            }
        }
        assert_eq!(first.charged(&invoice), 1, "{invoice}");
    }
}

#[tokio::test]
async fn a_customer_who_pays_the_shop_after_a_decline_is_not_charged_by_the_retry() {
    let (world, customer, gate) = invoiced(true).await;
    let paid = world.shop_payment(&customer, BY_CARD).await;
    world.check(&gate, "inv-1", "charged earlier: PAID").await;
    world.assert_paid_once("inv-1");
    assert_eq!(world.reference("inv-1"), paid);
    assert_eq!(world.intents("status").await, ["canceled", "succeeded"]);
}

#[tokio::test]
async fn a_late_confirmation_cannot_charge_after_the_shops_payment_was_recorded() {
    let (world, customer, gate) = invoiced(false).await;
    let slow = world.lease("inv-1");
    let (stalled, wake) = world.places.stall("checked");
    let meanwhile = async {
        stalled.await.expect("it stalls");
        world.release(&slow);
        world.shop_payment(&customer, BY_CARD).await;
        world.check(&gate, "inv-1", "charged earlier: PAID").await;
        wake.send(()).expect("it still sleeps");
    };
    tokio::join!(world.charge(&gate, &slow), meanwhile);
    world.assert_paid_once("inv-1");
}

#[tokio::test]
async fn a_running_debit_holds_back_every_attempt_and_uses_up_none() {
    for declined in [false, true] {
        let (world, customer, gate) = invoiced(declined).await;
        let debit = "confirm=true&payment_method=pm_usBankAccount_processing";
        world.shop_payment(&customer, debit).await;
        for _ in 0..20 {
            world.check(&gate, "inv-1", "not handled").await;
        }
        world.assert_charged("inv-1", InvoiceStatus::Pending, 0);
        assert_eq!(world.total("payment_intents"), 2);
    }
}

#[tokio::test]
async fn the_shops_3d_secure_page_delays_the_charge_only_while_the_customer_may_be_there() {
    let (world, customer, gate) = invoiced(false).await;
    world.shop_payment(&customer, BY_3D_SECURE).await;
    world.check(&gate, "inv-1", "not handled").await;
    world.clock.advance(Duration::from_hours(1));
    world.check_paid_once(&gate, "inv-1").await;
    assert_eq!(world.intents("status").await[0], "requires_action");
}

#[tokio::test]
async fn a_debit_that_waits_for_micro_deposits_holds_the_charge_back_for_days() {
    let (world, customer, _) = invoiced(true).await;
    world.shop_payment(&customer, BY_3D_SECURE).await;
    let deposits = Script::Edit(|answer| {
        if let Some(action) = answer.pointer_mut("/data/0/next_action/type") {
            *action = json!("verify_with_microdeposits");
        }
    });
    let proxy = Proxy::start(&world, deposits).await;
    world.clock.advance(Duration::from_hours(2 * 24));
    let gate = proxy.gate(&world, "stripe", &customer, VISA);
    world.check(&gate, "inv-1", "not handled").await;
}

#[tokio::test]
async fn only_an_object_with_a_ledgers_key_of_the_invoice_is_cancelled() {
    for (key, status) in [
        ("", "requires_payment_method"),
        (
            "&metadata[idempotency_key]=order-7",
            "requires_payment_method",
        ),
        (
            "&metadata[idempotency_key]=shop.1.cart",
            "requires_payment_method",
        ),
        ("&metadata[idempotency_key]=pilot.1.inv-1", "canceled"),
    ] {
        let (world, customer, gate) = invoiced(false).await;
        world
            .shop_payment(&customer, &format!("metadata[customer_id]=ana{key}"))
            .await;
        world.check_paid_once(&gate, "inv-1").await;
        assert_eq!(world.intents("status").await[0], status, "{key}");
    }
}

#[tokio::test]
#[ignore = "long"]
async fn a_page_of_payments_that_is_too_large_is_read_in_parts() {
    let (world, customer, gate) = invoiced(false).await;
    world.shop_payment(&customer, BY_CARD).await;
    let large = format!(
        "description={}",
        "x".repeat(billing_gate::ANSWER_BYTES_MAX / 40)
    );
    for _ in 0..50 {
        world.shop_payment(&customer, &large).await;
    }
    world.check(&gate, "inv-1", "charged earlier: PAID").await;
}

#[tokio::test]
async fn a_payment_that_a_clerk_has_recorded_too_low_holds_the_charge_back() {
    let (world, customer, gate) = invoiced(false).await;
    let payment = world.shop_payment(&customer, BY_CARD).await;
    world.transfer(&payment, 500);
    world.check(&gate, "inv-1", "not handled").await;
    assert_eq!(world.total("charges"), 1);
}
