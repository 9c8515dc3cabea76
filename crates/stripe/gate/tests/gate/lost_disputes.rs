//! Lost disputes of which money has come back. `inv-1` is for 1500.

use std::time::Duration;

use billing_gate::{Gate, Receipt};
use billing_types::{Collection, InvoiceStatus as Status, PersonReason};
use serde_json::Value;

use crate::balances::{collect, pay, record, refund, retry};
use crate::earlier::invoiced;
use crate::proxy::{Proxy, Script};
use crate::world::{VISA, World};

async fn decide(world: &World, payment: &str, form: &str) {
    world.clock.advance(Duration::from_secs(60));
    let path = format!("/_config/return/{payment}");
    world.create(&path, form).await;
}

/// Checks that workers ask until an operator has retried the invoice, and then take 1000.
async fn check_asked(world: &World, gate: &Gate) {
    for _ in 0..2 {
        world.check(gate, "inv-1", "not handled").await;
        world.assert_held(
            "inv-1",
            "took 15.00 EUR and gave 5.00 EUR back. If 10.00 EUR",
        );
    }
    world.clock.advance(Duration::from_secs(1));
    retry(world);
    let paid = (Status::Paid, vec![1500, 1000]);
    assert_eq!(collect(world, gate).await, paid);
}

#[tokio::test]
async fn a_dispute_that_is_won_in_part_counts_with_its_rest_and_asks() {
    for comes_back_later in [false, true] {
        let (world, customer, gate) = invoiced(false).await;
        let paid = pay(&world, &customer, 1500, "").await;
        refund(&world, &paid, 500).await;
        record(&world, &paid).await;
        if comes_back_later {
            decide(&world, &paid, "status=lost").await;
            record(&world, &paid).await;
        }
        decide(&world, &paid, "reinstated=500").await;
        assert_eq!(record(&world, &paid).await, Receipt::Recorded);
        assert!(matches!(record(&world, &paid).await, Receipt::Ignored(_)));
        world.assert_charged("inv-1", Status::Failed, 1);
        assert_eq!(world.view("inv-1").balance.due, 1000);
        retry(&world);
        check_asked(&world, &gate).await;
    }
}

#[tokio::test]
async fn a_disputed_payment_that_no_list_shows_is_read_before_a_charge() {
    for (decision, status) in [
        ("reinstated=500", Status::Pending),
        ("status=won", Status::Paid),
    ] {
        let world = World::with_invoice().await;
        let gate = world.gate(VISA);
        world.check_paid_once(&gate, "inv-1").await;
        let paid = world.reference("inv-1");
        decide(&world, &paid, "status=lost").await;
        record(&world, &paid).await;
        decide(&world, &paid, decision).await;
        retry(&world);
        world.run(&gate, "inv-1").await;
        world.assert_charged("inv-1", status, 1);
        if status == Status::Pending {
            check_asked(&world, &gate).await;
        }
    }
}

/// Lets each dispute in an answer take three payments back.
fn bundle(answer: &mut Value) {
    if answer["object"] == "dispute" {
        answer["amount"] = 4500.into();
        answer["balance_transactions"] = serde_json::json!([{"amount": -4500, "currency": "eur"}]);
    }
    match answer {
        Value::Object(fields) => fields.values_mut().for_each(bundle),
        Value::Array(items) => items.iter_mut().for_each(bundle),
        _ => {}
    }
}

#[tokio::test]
async fn a_dispute_above_its_payment_needs_a_person_when_it_is_recorded() {
    for (script, reason) in [
        (Script::Forward, PersonReason::MoneyReturned),
        (Script::Edit(bundle), PersonReason::ReconcileFinding),
    ] {
        let (world, customer, _) = invoiced(false).await;
        let proxy = Proxy::start(&world, script).await;
        let gate = proxy.gate(&world, "stripe", &customer, VISA);
        world.check_paid_once(&gate, "inv-1").await;
        let paid = world.reference("inv-1");
        decide(&world, &paid, "status=lost").await;
        let recorded = gate.record_payment(&world.desk, &paid).await;
        assert_eq!(recorded.expect("recorded"), Receipt::Recorded);
        let collection = world.view("inv-1").collection.expect("a case");
        assert_eq!(collection.case, Some(Collection::NeedsPerson(reason)));
        for finding in collection.findings {
            let words = "has taken 45.00 EUR, but its payment was only 15.00 EUR";
            assert!(finding.as_str().contains(words), "{finding}");
        }
    }
}

#[tokio::test]
async fn a_dispute_that_is_lost_won_and_lost_again_is_a_plain_loss() {
    let (world, customer, gate) = invoiced(false).await;
    let paid = pay(&world, &customer, 1500, "").await;
    for status in ["lost", "won", "lost"] {
        decide(&world, &paid, &format!("status={status}")).await;
    }
    assert_eq!(collect(&world, &gate).await, (Status::Paid, vec![1500]));
    assert_eq!(world.view("inv-1").balance.disputed, 1500);
}
