//! Payments that must not succeed any more: the amount has changed, the invoice is closed, the
//! customer has left a 3-D Secure page, or the payer has a new customer. `inv-1` is for 1500.

use std::time::Duration;

use billing_gate::{ChargeOutcome, Closed, Gate};
use billing_proto::v1;
use billing_types::InvoiceStatus as Status;

use crate::balances::{collect, lose_dispute, retry};
use crate::earlier::{BY_CARD, invoiced};
use crate::proxy::{Proxy, Script};
use crate::world::{VISA, World};

/// Closes the object of `inv-1`, which the ledger must have marked for that.
async fn close(world: &World, gate: &Gate) -> Closed {
    let view = world.view("inv-1");
    assert!(view.closing_object);
    let mut object = v1::ObjectToClose::default();
    object.provider_object = view.object.expect("an object").to_string();
    object.idempotency_key = "test.1.inv-1".to_owned();
    object.account = Some(gate.provider_account());
    gate.close_object(&world.desk, &object)
        .await
        .expect("reported")
}

async fn complete_challenge(world: &World) {
    let path = format!("/_config/authenticate/{}", world.open_challenge().await);
    world.create(&path, "outcome=success").await;
}

#[tokio::test]
async fn a_transfer_after_the_attempt_began_stops_the_old_amount() {
    for (profile, declined) in [
        ("stripe", false),
        ("stripe", true),
        ("stripe-charges", false),
    ] {
        let (world, customer, _) = invoiced(declined).await;
        let proxy = Proxy::start(&world, Script::Forward).await;
        let gate = proxy.gate(&world, profile, &customer, VISA);
        let transfer = async { world.transfer("t-1", 500) };
        world.run_while("after_begin", &gate, transfer).await;
        world.assert_charged("inv-1", Status::Pending, 0);
        assert!(
            world
                .intents("status")
                .await
                .iter()
                .all(|status| status == "canceled")
        );
        assert_eq!(collect(&world, &gate).await, (Status::Paid, vec![1000]));
    }
}

#[tokio::test]
async fn a_charge_without_an_answer_is_not_sent_again_after_a_transfer() {
    let (world, customer, gate) = invoiced(false).await;
    let proxy = Proxy::start(
        &world,
        Script::Reject("/confirm", 503, serde_json::json!({})),
    )
    .await;
    let failing = proxy.gate(&world, "stripe", &customer, VISA);
    let transfer = async { world.transfer("t-1", 500) };
    world.run_while("after_send", &failing, transfer).await;
    let requests = proxy.requests();
    let urls = requests
        .iter()
        .filter_map(|request| request["url"].as_str());
    assert_eq!(urls.filter(|url| url.ends_with("/confirm")).count(), 1);
    assert_eq!(collect(&world, &gate).await, (Status::Paid, vec![1000]));
}

#[tokio::test]
async fn a_debit_of_the_old_amount_that_succeeds_leaves_the_excess_to_refund() {
    let (world, customer, _) = invoiced(false).await;
    let gate = world.gate_of_customer(&customer, "pm_usBankAccount");
    world.check(&gate, "inv-1", "pending: WAITING").await;
    world.transfer("t-1", 500);
    assert!(matches!(close(&world, &gate).await, Closed::NotYet(_)));
    world.clock.advance(Duration::from_hours(4 * 24));
    assert_eq!(collect(&world, &gate).await, (Status::Review, vec![1500]));
    assert_eq!(world.view("inv-1").balance.to_refund, 500);
}

#[tokio::test]
async fn a_debit_that_the_bank_refuses_is_not_presented_again_whatever_follows() {
    let no_charge = Script::Edit(|answer| answer["latest_charge"] = serde_json::Value::Null);
    for (profile, events, script) in [
        ("stripe", "transfer", Script::Forward),
        ("stripe", "transfer, closer", Script::Forward),
        ("stripe", "transfer, cancel", Script::Forward),
        ("stripe", "transfer, cancel, closer", Script::Forward),
        ("stripe", "cancel", Script::Forward),
        ("stripe", "update", Script::Forward),
        ("stripe", "update", no_charge),
        ("stripe-charges", "transfer", Script::Forward),
    ] {
        let (world, customer, _) = invoiced(false).await;
        let proxy = Proxy::start(&world, script).await;
        let gate = proxy.gate(
            &world,
            profile,
            &customer,
            "pm_usBankAccount_debitNotAuthorized",
        );
        world.check(&gate, "inv-1", "pending: WAITING").await;
        world.clock.advance(Duration::from_hours(1));
        let object = world.view("inv-1").object.map(|object| object.to_string());
        let path = format!("/v1/payment_intents/{}", object.unwrap_or_default());
        for event in events.split(", ") {
            match event {
                "transfer" => world.transfer("t-1", 500),
                "cancel" => drop(world.create(&format!("{path}/cancel"), "").await),
                "update" => drop(world.create(&path, "metadata[note]=seen").await),
                _ => assert_eq!(close(&world, &gate).await, Closed::Cancelled),
            }
        }
        let ended = (collect(&world, &gate).await.0, world.total("charges"));
        assert_eq!(ended, (Status::Failed, 1), "{profile}: {events}");
    }
}

#[tokio::test]
async fn the_object_of_a_paid_invoice_is_cancelled_or_its_payment_is_recorded() {
    for (completed, closed, status) in [
        (false, Closed::Cancelled, Status::Paid),
        (true, Closed::Paid, Status::Review),
    ] {
        let (world, _, gate) = invoiced(true).await;
        world.transfer("t-1", 1500);
        if completed {
            complete_challenge(&world).await;
        }
        assert_eq!(close(&world, &gate).await, closed);
        world.assert_charged("inv-1", status, usize::from(completed));
        assert!(!world.view("inv-1").closing_object);
        assert_ne!(world.intents("status").await[0], "requires_payment_method");
    }
}

#[tokio::test]
async fn a_payment_that_an_operator_recorded_by_its_charge_counts_once() {
    let (world, _, gate) = invoiced(true).await;
    complete_challenge(&world).await;
    let charge = world.intents("latest_charge").await.remove(0);
    world.transfer(charge.as_str().expect("an id"), 1500);
    assert_eq!(close(&world, &gate).await, Closed::Paid);
    world.assert_paid_once("inv-1");
    assert!(!world.view("inv-1").closing_object);
}

#[tokio::test]
async fn a_payment_that_was_lost_under_its_charges_id_does_not_undo_a_retry() {
    let (world, _, gate) = invoiced(true).await;
    complete_challenge(&world).await;
    let latest = world.intents("latest_charge").await.remove(0);
    let charge = latest.as_str().expect("an id");
    world.transfer(charge, 1500);
    lose_dispute(&world, charge, 1500).await;
    let recorded = gate.record_payment(&world.desk, charge).await;
    recorded.expect("recorded");
    retry(&world);
    close(&world, &gate).await;
    assert_eq!(collect(&world, &gate).await, (Status::Paid, vec![1500]));
}

#[tokio::test]
async fn closing_an_object_first_records_the_dispute_that_a_dead_holder_left_out() {
    let (world, customer, gate) = invoiced(true).await;
    let paid = world.shop_payment(&customer, BY_CARD).await;
    lose_dispute(&world, &paid, 1500).await;
    world.dies_at("before_return", &gate, "inv-1").await;
    assert_eq!(close(&world, &gate).await, Closed::Cancelled);
    world.assert_charged("inv-1", Status::Pending, 0);
}

#[tokio::test]
async fn a_challenge_is_awaited_with_its_own_sentence_and_cancelled_after_an_hour() {
    let (world, _, gate) = invoiced(true).await;
    world.open_challenge().await;
    retry(&world);
    let waits = world.run(&gate, "inv-1").await;
    assert!(
        matches!(waits, ChargeOutcome::NotHandled { .. }),
        "{waits:?}"
    );
    world.assert_reason("inv-1", "has not completed 3-D Secure");
    let reason = world.view("inv-1").reason.expect("a reason");
    assert!(
        reason.as_str().ends_with('Z'),
        "it names the deadline: {reason}"
    );
    world.assert_charged("inv-1", Status::Pending, 0);
    assert_eq!(world.intents("status").await, ["requires_action"]);

    world.clock.advance(Duration::from_hours(1));
    world.check(&gate, "inv-1", "cancelled: PENDING").await;
    world.check_paid_once(&gate, "inv-1").await;
    assert_eq!(world.intents("status").await, ["canceled", "succeeded"]);
}

#[tokio::test]
async fn a_challenge_that_was_completed_late_pays_the_invoice() {
    let (world, _, gate) = invoiced(true).await;
    world.clock.advance(Duration::from_hours(2));
    complete_challenge(&world).await;
    world.check_paid_once(&gate, "inv-1").await;
}

#[tokio::test]
async fn a_new_customer_gets_a_new_object() {
    let (world, _, _) = invoiced(true).await;
    let gate = world.gate_of_customer(&world.customer_with(VISA).await, "");
    world.check(&gate, "inv-1", "cancelled: PENDING").await;
    world.check_paid_once(&gate, "inv-1").await;
    assert_eq!(world.intents("status").await, ["canceled", "succeeded"]);
}

#[tokio::test]
async fn a_payment_of_the_former_customer_counts_although_the_search_lags() {
    let (world, former, _) = invoiced(true).await;
    world.shop_payment(&former, BY_CARD).await;
    let lags = Script::Edit(|answer| {
        if answer["object"] == "search_result" {
            answer["data"] = serde_json::json!([]);
        }
    });
    let proxy = Proxy::start(&world, lags).await;
    let gate = proxy.gate(&world, "stripe", &world.customer_with(VISA).await, "");
    assert_eq!(collect(&world, &gate).await, (Status::Paid, vec![1500]));
    assert_eq!(world.intents("status").await, ["canceled", "succeeded"]);
}
