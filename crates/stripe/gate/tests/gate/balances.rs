//! Part payments, refunds and disputes that the gate finds at the provider and records as entries.
//! `inv-1` is for 1500.

use std::time::Duration;

use billing_gate::{Endpoint, Gate, LocalLedger, Receipt};
use billing_types::{
    Command, Evidence, InvoiceStatus as Status, Reference, RetryInvoice, StrikePayment, WallTime,
};

use crate::earlier::{BY_CARD, invoiced};
use crate::proxy::{Proxy, Script};
use crate::world::{VISA, World, id};

const DAY: Duration = Duration::from_hours(24);

/// The customer pays on the shop's page. `customer` is empty for a guest.
pub async fn pay(world: &World, customer: &str, amount: u64, more: &str) -> String {
    let mut form =
        format!("amount={amount}&currency=eur&metadata[invoice_id]=inv-1&{BY_CARD}{more}");
    if !customer.is_empty() {
        form += &format!("&customer={customer}");
    }
    world.create("/v1/payment_intents", &form).await
}

pub async fn refund(world: &World, payment: &str, amount: u64) -> String {
    let form = format!("payment_intent={payment}&amount={amount}");
    world.create("/v1/refunds", &form).await
}

pub async fn lose_dispute(world: &World, payment: &str, amount: u64) {
    let path = format!("/_config/return/{payment}");
    world.create(&path, &format!("amount={amount}")).await;
}

/// Charges `inv-1` until it has ended. Returns its status and the amounts in the provider's
/// records.
pub async fn collect(world: &World, gate: &Gate) -> (Status, Vec<u64>) {
    for _ in 0..5 {
        if matches!(world.status("inv-1"), Status::Pending | Status::InDoubt) {
            world.run(gate, "inv-1").await;
        }
    }
    (world.status("inv-1"), world.amounts())
}

pub async fn record(world: &World, payment: &str) -> Receipt {
    let gate = world.gate(VISA);
    let recorded = gate.record_payment(&world.desk, payment).await;
    recorded.expect("recorded")
}

pub fn retry(world: &World) {
    let retry = RetryInvoice {
        invoice: id("inv-1"),
        reason: None,
        only_waiting: false,
    };
    world.desk.accept(Command::RetryInvoice(retry));
}

#[tokio::test]
async fn the_remainder_is_charged_once_after_part_payments() {
    for profile in ["stripe", "stripe-charges"] {
        for (parts, status, at_provider) in [
            (&[400][..], Status::Paid, &[400, 1100][..]),
            (&[400, 600], Status::Paid, &[400, 600, 500]),
            (&[750, 750], Status::Paid, &[750, 750]),
            (&[1000, 1000], Status::Review, &[1000, 1000]),
        ] {
            let (world, customer, _) = invoiced(false).await;
            for part in parts {
                pay(&world, &customer, *part, "").await;
            }
            let proxy = Proxy::start(&world, Script::Forward).await;
            let gate = proxy.gate(&world, profile, &customer, VISA);
            let expected = (status, at_provider.to_vec());
            assert_eq!(
                collect(&world, &gate).await,
                expected,
                "{profile} {parts:?}"
            );
        }
    }
}

#[tokio::test]
async fn a_part_payment_after_a_decline_replaces_the_object() {
    let (world, customer, gate) = invoiced(true).await;
    pay(&world, &customer, 400, "").await;
    assert_eq!(
        collect(&world, &gate).await,
        (Status::Paid, vec![400, 1100])
    );
    assert_eq!(world.intents("amount").await, [1500, 400, 1100]);
    assert_eq!(world.intents("status").await[0], "canceled");
}

#[tokio::test]
async fn a_guests_payment_counts_or_asks_if_it_names_another_customer() {
    for (named, status) in [("ana", Status::Paid), ("ben", Status::Review)] {
        let (world, _, gate) = invoiced(false).await;
        let paid = pay(&world, "", 1500, &format!("&metadata[customer_id]={named}")).await;
        assert_eq!(collect(&world, &gate).await, (status, vec![1500]));
        assert!(matches!(record(&world, &paid).await, Receipt::Ignored(_)));
    }
}

#[tokio::test]
async fn a_guests_payment_for_another_customer_counts_only_by_the_answer() {
    for is_paid_before in [false, true] {
        let (world, _, gate) = invoiced(false).await;
        if is_paid_before {
            world.check_paid_once(&gate, "inv-1").await;
        }
        let paid = pay(&world, "", 1500, "&metadata[customer_id]=4711").await;
        assert_eq!(record(&world, &paid).await, Receipt::Recorded);
        assert_eq!(world.status("inv-1"), Status::Review);
        assert_eq!(world.view("inv-1").balance.to_refund, 0);

        world.desk.accept(Command::StrikePayment(StrikePayment {
            invoice: id("inv-1"),
            reference: Reference::new(&paid).expect("an id"),
            evidence: Evidence::new("another shop's").expect("a text"),
        }));
        assert!(matches!(record(&world, &paid).await, Receipt::Ignored(_)));
        let both = (Status::Paid, vec![1500, 1500]);
        assert_eq!(collect(&world, &gate).await, both);
    }
}

#[tokio::test]
async fn a_payment_for_another_customer_that_cannot_be_a_question_is_a_finding() {
    let of_ledger = "&metadata[customer_id]=ben&metadata[idempotency_key]=pilot.1.inv-1";
    let too_long = format!("&metadata[customer_id]={}", "x".repeat(400));
    for named in [of_ledger, &too_long] {
        for by_webhook in [false, true] {
            let (world, _, gate) = invoiced(false).await;
            let paid = pay(&world, "", 1500, named).await;
            if by_webhook {
                record(&world, &paid).await;
            } else {
                world.check(&gate, "inv-1", "charged: PAID").await;
            }
            let collection = world.view("inv-1").collection.expect("a case");
            assert!(collection.findings[0].as_str().contains(&paid));
        }
    }
}

#[tokio::test]
async fn a_recorded_payment_pays_the_invoice_after_its_refund_until_an_operator_strikes_it() {
    let (world, customer, gate) = invoiced(false).await;
    let paid = pay(&world, &customer, 1500, "").await;
    record(&world, &paid).await;
    refund(&world, &paid, 1500).await;
    record(&world, &paid).await;
    assert_eq!(collect(&world, &gate).await, (Status::Paid, vec![1500]));
    assert_eq!(world.view("inv-1").balance.refunded, 1500);

    let strike = StrikePayment {
        invoice: id("inv-1"),
        reference: Reference::new(&paid).expect("an id"),
        evidence: Evidence::new("paid with the wrong card").expect("a text"),
    };
    world.desk.accept(Command::StrikePayment(strike));
    retry(&world);
    assert_eq!(
        collect(&world, &gate).await,
        (Status::Paid, vec![1500, 1500])
    );
}

#[tokio::test]
async fn what_the_bank_took_back_pays_nothing_even_if_the_holder_dies_before_it_records_that() {
    for (lost, at_provider) in [(1500, vec![1500]), (300, vec![1500, 300])] {
        for (declined, dies) in [(false, false), (false, true), (true, true)] {
            let (world, customer, gate) = invoiced(declined).await;
            let paid = pay(&world, &customer, 1500, "").await;
            lose_dispute(&world, &paid, lost).await;
            if dies {
                world.dies_at("before_return", &gate, "inv-1").await;
                assert_eq!(world.view("inv-1").balance.due, 0);
            }
            let expected = (Status::Paid, at_provider.clone());
            assert_eq!(collect(&world, &gate).await, expected, "{declined} {dies}");
            assert_eq!(world.view("inv-1").balance.disputed, lost);
        }
    }
}

#[tokio::test]
async fn a_lost_dispute_is_owed_again_and_charged_only_after_a_retry() {
    let (world, _, gate) = invoiced(false).await;
    world.check_paid_once(&gate, "inv-1").await;
    let paid = world.reference("inv-1");
    lose_dispute(&world, &paid, 300).await;
    assert_eq!(record(&world, &paid).await, Receipt::Recorded);
    assert!(matches!(record(&world, &paid).await, Receipt::Ignored(_)));
    assert_eq!(collect(&world, &gate).await, (Status::Failed, vec![1500]));
    retry(&world);
    assert_eq!(
        collect(&world, &gate).await,
        (Status::Paid, vec![1500, 300])
    );
}

#[tokio::test]
async fn a_debit_that_was_returned_before_its_look_up_does_not_leave_the_invoice_paid() {
    let (world, customer, _) = invoiced(false).await;
    let gate = world.gate_of_customer(&customer, "pm_usBankAccount");
    world.check(&gate, "inv-1", "pending: WAITING").await;
    world.clock.advance(4 * DAY);
    let debit = world.intents("id").await.remove(0);
    lose_dispute(&world, debit.as_str().expect("an id"), 1500).await;
    world.check(&gate, "inv-1", "charged: FAILED").await;
}

#[tokio::test]
async fn a_returned_debit_pays_nothing_if_the_holder_dies_or_cannot_read_the_disputes() {
    let (world, customer, _) = invoiced(false).await;
    let gate = world.gate_of_customer(&customer, "pm_usBankAccount");
    world.check(&gate, "inv-1", "pending: WAITING").await;
    world.clock.advance(4 * DAY);
    let debit = world.intents("id").await.remove(0);
    lose_dispute(&world, debit.as_str().expect("an id"), 1500).await;
    world.clock.skip_pauses();
    let proxy = Proxy::start(&world, Script::Reject("/disputes", 500, "down".into())).await;
    let blind = world.gate_with("pm_usBankAccount", |config| {
        config.endpoint = Endpoint::plain(&proxy.address).expect("an address");
    });
    let outcome = world.run(&blind, "inv-1").await;
    assert_eq!(world.status("inv-1"), Status::InDoubt, "{outcome:?}");
    let (reached, _never) = world.places.stall("before_return");
    tokio::select! {
        outcome = world.run(&gate, "inv-1") => panic!("it has not stalled: {outcome:?}"),
        _ = reached => assert_eq!(world.status("inv-1"), Status::Failed),
    }
}

#[tokio::test]
async fn a_refund_of_the_excess_ends_the_review_until_it_fails() {
    let (world, customer, _) = invoiced(false).await;
    let paid = pay(&world, &customer, 2000, "").await;
    record(&world, &paid).await;
    assert_eq!(world.status("inv-1"), Status::Review);
    let refund = refund(&world, &paid, 500).await;
    record(&world, &paid).await;
    assert_eq!(world.status("inv-1"), Status::Paid);
    world
        .create(&format!("/_config/fail_refund/{refund}"), "")
        .await;
    assert_eq!(record(&world, &paid).await, Receipt::Recorded);
    assert_eq!(world.status("inv-1"), Status::Review);
    assert_eq!(world.view("inv-1").balance.to_refund, 500);
}

#[tokio::test]
async fn a_refund_that_fails_while_it_is_being_recorded_does_not_count() {
    let (world, customer, _) = invoiced(false).await;
    let paid = pay(&world, &customer, 2000, "").await;
    let path = format!("/_config/fail_refund/{}", refund(&world, &paid, 500).await);
    let provider = world.sandbox.sandbox_handle();
    let fail = async move { drop(provider.configure(&path, "").expect("failed")) };
    world.places.once("before_return", fail);
    record(&world, &paid).await;
    assert_eq!(world.view("inv-1").balance.to_refund, 500);
}

#[tokio::test]
async fn a_payment_has_the_date_of_its_charge() {
    for ours in [true, false] {
        let (world, customer, gate) = invoiced(true).await;
        if ours {
            let debit = world.gate_of_customer(&customer, "pm_usBankAccount");
            world.check(&debit, "inv-1", "pending: WAITING").await;
        } else {
            world.clock.advance(DAY);
            pay(&world, &customer, 1500, "").await;
        }
        world.clock.advance(40 * DAY);
        assert_eq!(collect(&world, &gate).await.0, Status::Paid);
        let charge = gate.find_charge(&world.reference("inv-1")).await;
        let created = charge.expect("read").expect("found").created;
        let entry = world.view("inv-1").entries.remove(0);
        assert_eq!(
            (entry.at, entry.own),
            (Some(WallTime(created * 1_000)), ours)
        );
    }
}

#[tokio::test]
async fn an_unknown_invoice_gets_only_a_payment_with_this_ledgers_key() {
    for (key, known) in [
        ("", false),
        ("pilot.1.inv-1", false),
        ("test.1.inv-1", true),
    ] {
        let world = World::new().await;
        let metadata = format!("&metadata[idempotency_key]={key}");
        let paid = pay(&world, "", 1500, &metadata).await;
        record(&world, &paid).await;
        let status = world.desk.view(&id("inv-1")).map(|view| view.status);
        assert_eq!(status, known.then_some(Status::Waiting), "{key}");
    }
}

#[tokio::test]
async fn a_restored_ledger_adopts_its_own_refunded_payment() {
    for profile in ["stripe", "stripe-charges"] {
        for keys_forgotten in [false, true] {
            let (lost, customer, _) = invoiced(false).await;
            let proxy = Proxy::start(&lost, Script::Forward).await;
            let gate = proxy.gate(&lost, profile, &customer, VISA);
            lost.check_paid_once(&gate, "inv-1").await;
            let charge = gate.find_charge(&lost.reference("inv-1")).await;
            let form = format!("charge={}", charge.expect("read").expect("found").id);
            lost.create("/v1/refunds", &form).await;
            if keys_forgotten {
                lost.sandbox.sandbox_handle().forget_keys();
            }
            let world = lost.restored();
            let gate = proxy.gate(&world, profile, &customer, VISA);
            assert_eq!(collect(&world, &gate).await, (Status::Paid, vec![1500]));
            let view = world.view("inv-1");
            assert_eq!((view.balance.refunded, view.entries[0].own), (1500, true));
        }
    }
}

/// The backup lacks a transfer of 500, so the ledger cannot know that nothing is due.
#[tokio::test]
async fn a_key_that_paid_another_amount_before_the_restore_leads_to_a_review() {
    let (lost, customer, _) = invoiced(false).await;

    let first_key = "&metadata[customer_id]=ana&metadata[idempotency_key]=test.1.inv-1";
    pay(&lost, &customer, 1000, first_key).await;
    let world = lost.restored();
    let gate = world.gate_of_customer(&customer, VISA);
    assert_eq!(collect(&world, &gate).await, (Status::Review, vec![1000]));
}

#[tokio::test]
async fn a_key_that_was_declined_with_another_amount_before_the_restore_costs_no_wait() {
    let lost = World::new().await;
    let customer = lost.customer("").await;
    lost.submit_amount("inv-1", 1000, "EUR");
    let poor = lost.gate_of_customer(&customer, "pm_card_chargeDeclinedInsufficientFunds");
    for _ in 0..2 {
        lost.check(&poor, "inv-1", "declined: PENDING").await;
        retry(&lost);
    }
    let world = lost.restored();
    let gate = world.gate_of_customer(&customer, VISA);
    // The first key has created an object, and the second has confirmed it.
    for _ in 0..2 {
        world.check(&gate, "inv-1", "not handled").await;
    }
    world.check_paid_once(&gate, "inv-1").await;
    assert_eq!(world.intents("status").await, ["canceled", "succeeded"]);
}

#[tokio::test]
#[ignore = "long"]
async fn nothing_is_charged_while_another_payment_cannot_be_recorded() {
    let (world, customer, gate) = invoiced(false).await;
    for number in 0..64 {
        world.transfer(&format!("t-{number}"), 1);
    }
    pay(&world, &customer, 400, "").await;
    assert_eq!(collect(&world, &gate).await.1, [400]);
}

#[tokio::test]
async fn the_cache_hides_no_dispute_and_no_later_payment() {
    let (world, customer, gate) = invoiced(false).await;
    let first = pay(&world, &customer, 400, "").await;
    world.check(&gate, "inv-1", "not handled").await;
    world.clock.advance(Duration::from_secs(60));
    lose_dispute(&world, &first, 100).await;
    pay(&world, &customer, 600, "").await;
    assert_eq!(
        collect(&world, &gate).await,
        (Status::Paid, vec![400, 600, 600])
    );
}
