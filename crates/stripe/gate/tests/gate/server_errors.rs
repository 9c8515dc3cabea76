//! A server error holds an invoice up for seconds. Its attempt ends as soon as no confirmation can
//! have left, or the provider has cancelled the object. It uses up no retry, and hides no decline.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use billing_env::Clock;
use billing_gate::Gate;
use billing_types::{Command, InvoiceStatus, RequeueInvoice, UnpaidCause};
use futures::future::join_all;
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::json;

use crate::proxy::{Proxy, Script};
use crate::world::{QUIET, VISA, World, id, summary};

const DECLINED: &str = "pm_card_chargeCustomerFail";
const STOLEN: &str = "pm_card_chargeDeclinedStolenCard";
const DAY_MS: u64 = 86_400_000;

type PathFilter = fn(&str) -> bool;

/// The next confirmation gets a stored 500 with these faults, and no other request fails.
fn fail_one_confirmation(world: &World, faults: &'static str) {
    world.faults_at("before_send", faults);
    world.faults_at("after_send", "");
}

/// The next confirmation gets a stored 500 and does nothing. The cancellation fails too, so the
/// attempt stays in doubt.
async fn fail_confirmation_and_cancellation(world: &World, gate: &Gate) {
    world.faults_at("before_send", "error_before_share=1");
    world.check(gate, "inv-1", "in doubt").await;
    world.faults("");
}

#[track_caller]
fn assert_tried_again_in_a_second(world: &World) {
    let view = world.view("inv-1");
    assert_eq!(view.status, InvoiceStatus::Pending);
    assert!(view.next_try_in_ms <= 1_000, "{} ms", view.next_try_in_ms);
    assert_eq!(world.cause("inv-1"), Some(UnpaidCause::Temporary));
}

/// Starts a proxy that answers the selected requests with 503 while the returned flag is set.
async fn outage(world: &World, selects: PathFilter) -> (Arc<Proxy>, Arc<AtomicBool>) {
    let is_down = Arc::new(AtomicBool::new(false));
    let flag = is_down.clone();
    let fails = move |_: &str, path: &str| flag.load(Ordering::SeqCst) && selects(path);
    let proxy = Proxy::start(world, Script::Fail(Box::new(fails))).await;
    (proxy, is_down)
}

/// Returns a customer, and the id of a method that they have saved.
async fn customer_with_saved(world: &World, method: &str) -> (String, String) {
    let customer = world.customer("").await;
    let path = format!("/v1/payment_methods/{method}/attach");
    let saved = world.create(&path, &format!("customer={customer}")).await;
    (customer, saved)
}

#[tokio::test]
async fn a_500_at_the_creation_ends_the_attempt_and_the_next_one_cancels_its_object() {
    for (faults, statuses) in [
        ("error_before_share=1", &["succeeded"][..]),
        ("error_after_share=1", &["canceled", "succeeded"]),
    ] {
        let world = World::with_invoice().await;
        let gate = world.gate_of_customer(&world.customer("").await, VISA);
        world.faults(faults);
        world.check(&gate, "inv-1", "not handled").await;
        assert_tried_again_in_a_second(&world);
        world.faults("");
        world.check_paid_once(&gate, "inv-1").await;
        assert_eq!(world.intents("status").await, statuses);
    }
}

#[tokio::test]
async fn a_500_at_the_creation_ends_no_attempt_whose_object_another_gate_has_recorded() {
    let world = World::faulty("ignore_keys=true").await;
    world.submit("inv-1");
    let held = world.lease("inv-1");
    let gate = world.gate(VISA);
    let (begun, create) = world.places.stall("after_begin");
    let (checked, confirm) = world.places.stall("checked");
    let first = async {
        let outcome = world.charge(&gate, &held).await;
        assert_eq!(summary(&outcome), "not handled");
        assert_eq!(world.status("inv-1"), InvoiceStatus::InDoubt);
        world.faults("");
        confirm.send(()).expect("it still sleeps");
    };
    let second = async {
        begun.await.expect("it stalls");
        world.charge(&gate, &held).await;
    };
    let between = async {
        checked.await.expect("it stalls");
        world.faults("ignore_keys=true&error_before_share=1");
        create.send(()).expect("it still sleeps");
    };
    tokio::join!(first, second, between);
    world.assert_paid_once("inv-1");
}

#[tokio::test]
async fn after_a_500_at_the_confirmation_the_object_is_cancelled_and_never_paid_later() {
    for faults in [
        "error_before_share=1",
        "complete_late_share=1&complete_late_ms=30000",
    ] {
        let world = World::with_invoice().await;
        let gate = world.gate(VISA);
        fail_one_confirmation(&world, faults);
        world.check(&gate, "inv-1", "not handled").await;
        assert_tried_again_in_a_second(&world);
        world.check_paid_once(&gate, "inv-1").await;
        world.clock.advance(QUIET);
        assert_eq!(world.intents("status").await, ["canceled", "succeeded"]);
        assert_eq!(world.attempts("inv-1"), 2);
    }
}

#[tokio::test]
async fn an_attempt_stays_in_doubt_until_its_object_is_cancelled() {
    for wait in [Duration::ZERO, QUIET] {
        let world = World::with_invoice().await;
        let gate = world.gate(VISA);
        fail_confirmation_and_cancellation(&world, &gate).await;
        world.clock.advance(wait);
        world.faults("error_before_share=1");
        world.check(&gate, "inv-1", "in doubt").await;
        world.faults("");
        world.check(&gate, "inv-1", "not handled").await;
        assert_tried_again_in_a_second(&world);
        world.check_paid_once(&gate, "inv-1").await;
    }
}

#[tokio::test]
async fn a_confirmation_that_is_carried_out_before_the_cancellation_pays_the_invoice() {
    let world = World::with_invoice().await;
    let gate = world.gate(VISA);
    world.faults_at("before_send", "complete_late_share=1&complete_late_ms=500");
    world.faults_at("after_send", "error_before_share=1");
    world.check(&gate, "inv-1", "in doubt").await;
    world.faults("");
    world.check_paid_once(&gate, "inv-1").await;
    assert_eq!(world.attempts("inv-1"), 1);
}

#[tokio::test]
async fn a_500_uses_up_no_retry() {
    let world = World::with_invoice().await;
    let gate = world.gate(DECLINED);
    for _ in 0..7 {
        fail_one_confirmation(&world, "error_before_share=1");
        world.check(&gate, "inv-1", "not handled").await;
        assert_tried_again_in_a_second(&world);
        world.check(&gate, "inv-1", "declined: PENDING").await;
    }
    world.check(&gate, "inv-1", "declined: FAILED").await;
    assert_eq!(world.total("charges"), 8);
}

#[tokio::test]
async fn a_decline_behind_a_500_counts() {
    let world = World::with_invoice().await;
    for (method, expected) in [
        (DECLINED, "declined: PENDING"),
        (DECLINED, "declined: PENDING"),
        (STOLEN, "declined: FAILED"),
    ] {
        fail_one_confirmation(&world, "error_after_share=1");
        world.check(&world.gate(method), "inv-1", expected).await;
    }
    assert_eq!(world.cause("inv-1"), Some(UnpaidCause::MethodCondemned));
    assert_eq!(world.total("charges"), 3);
}

#[tokio::test]
async fn a_decline_that_comes_just_before_the_cancellation_counts() {
    let world = World::with_invoice().await;
    let clock = world.clock.clone();
    // The cancellation is slow, and the provider carries the confirmation out meanwhile.
    let delays = move |_: &str, path: &str| {
        if path.ends_with("/cancel") {
            clock.advance(Duration::from_secs(60));
        }
        false
    };
    let proxy = Proxy::start(&world, Script::Fail(Box::new(delays))).await;
    let (customer, card) = customer_with_saved(&world, DECLINED).await;
    let gate = proxy.gate(&world, "stripe", &customer, &card);
    fail_one_confirmation(&world, "complete_late_share=1&complete_late_ms=30000");
    world.check(&gate, "inv-1", "declined: PENDING").await;
    assert_eq!(world.intents("status").await, ["canceled"]);
    assert!(world.view("inv-1").next_try_in_ms > DAY_MS / 2);
    world.check(&gate, "inv-1", "declined: PENDING").await;
}

#[tokio::test]
async fn a_refused_debit_behind_a_500_is_not_presented_again() {
    for is_retry in [false, true] {
        let world = World::with_invoice().await;
        let debit = "pm_usBankAccount_debitNotAuthorized";
        let (customer, account) = customer_with_saved(&world, debit).await;
        if is_retry {
            let card = world.gate_of_customer(&customer, DECLINED);
            world.check(&card, "inv-1", "declined: PENDING").await;
        }
        let (proxy, is_down) = outage(&world, |_| true).await;
        let gate = proxy.gate(&world, "stripe", &customer, &account);
        world.faults_at("before_send", "error_after_share=1");
        let flag = is_down.clone();
        let go_down = async move { flag.store(true, Ordering::SeqCst) };
        world.places.once("after_send", go_down);
        world.check(&gate, "inv-1", "in doubt").await;
        world.clock.advance(Duration::from_secs(600));
        world.faults("");
        // The next holder's provider has a clock that is an hour behind the cluster's.
        let behind = Script::Edit(|answer| {
            if let Some(created) = answer.pointer_mut("/latest_charge/created") {
                *created = json!(created.as_u64().map(|at| at.saturating_sub(3_600)));
            }
        });
        let proxy = Proxy::start(&world, behind).await;
        let next = proxy.gate(&world, "stripe", &customer, &account);
        world.check(&next, "inv-1", "declined: FAILED").await;
        assert_eq!(world.total("charges"), if is_retry { 2 } else { 1 });
    }
}

#[tokio::test]
async fn the_next_holder_does_not_count_the_decline_of_an_earlier_attempt() {
    // The same card, a day later.
    let world = World::with_invoice().await;
    let (customer, card) = customer_with_saved(&world, DECLINED).await;
    let gate = world.gate_of_customer(&customer, &card);
    world.check(&gate, "inv-1", "declined: PENDING").await;
    fail_confirmation_and_cancellation(&world, &gate).await;
    world.check(&gate, "inv-1", "not handled").await;

    // Another card, at once.
    let world = World::with_invoice().await;
    let stolen = world.gate(STOLEN);
    world.check(&stolen, "inv-1", "declined: FAILED").await;
    world.desk.accept(Command::RequeueInvoice(RequeueInvoice {
        invoice: id("inv-1"),
        reason: None,
    }));
    let gate = world.gate(VISA);
    fail_confirmation_and_cancellation(&world, &gate).await;
    world.check(&gate, "inv-1", "not handled").await;
    world.check_paid_once(&gate, "inv-1").await;
}

#[tokio::test]
#[ignore = "long"]
async fn each_failed_request_costs_a_second_and_the_wait_grows_during_an_outage() {
    let requests: [(_, PathFilter); 5] = [
        ("default method", |path| path.contains("/customers/")),
        ("creation and list", |path| path.ends_with("_intents")),
        ("list of charges", |path| path.ends_with("/charges")),
        ("search", |path| path.ends_with("/search")),
        ("confirmation", |path| path.ends_with("/confirm")),
    ];
    for (name, selects) in requests {
        println!("{name}");
        let world = World::with_invoice().await;
        let (proxy, is_down) = outage(&world, selects).await;
        let gate = proxy.gate(&world, "stripe", &world.customer_with(VISA).await, "");
        world.clock.skip_pauses();
        is_down.store(true, Ordering::SeqCst);
        world.check(&gate, "inv-1", "not handled").await;
        assert_tried_again_in_a_second(&world);
        for _ in 0..9 {
            world.check(&gate, "inv-1", "not handled").await;
        }
        assert!(world.view("inv-1").next_try_in_ms > 50_000);
        is_down.store(false, Ordering::SeqCst);
        world.check_paid_once(&gate, "inv-1").await;
    }
}

/// Charges 200 invoices while 2 % of the reads and of the other requests fail.
async fn charge_among_errors(seed: u64) {
    const INVOICES: u64 = 200;
    let world = World::with(|settings| settings.seed = seed).await;
    let random = Mutex::new(StdRng::seed_from_u64(seed));
    let fails = move |method: &str, _: &str| method == "GET" && random.lock().random_bool(0.02);
    let proxy = Proxy::start(&world, Script::Fail(Box::new(fails))).await;
    world.clock.skip_pauses();
    let mut repeated = 0;
    for number in 0..INVOICES {
        world.faults("");
        let customer = world.customer_with(VISA).await;
        let gate = proxy.gate(&world, "stripe", &customer, "");
        world.faults("error_before_share=0.007&error_after_share=0.007&complete_late_share=0.007");
        let invoice = format!("inv-{number}");
        world.submit_for(&customer, &invoice, 1500, "EUR");
        let due = world.clock.monotonic();
        while world.status(&invoice) != InvoiceStatus::Paid {
            world.run(&gate, &invoice).await;
            let took = world.clock.monotonic().since(due);
            assert!(took < Duration::from_secs(120), "seed {seed}: {invoice}");
        }
        repeated += world.attempts(&invoice) - 1;
    }
    assert!(repeated > 0, "seed {seed}: no error has ended an attempt");
    // The provider carries its late requests out.
    world.clock.advance(QUIET);
    assert_eq!(world.total("charges"), INVOICES, "seed {seed}");
    assert_eq!(world.total("charged_twice"), 0, "seed {seed}");
}

#[tokio::test]
#[ignore = "long"]
async fn with_2_percent_of_server_errors_every_invoice_is_paid_once_within_two_minutes() {
    join_all((0..3).map(charge_among_errors)).await;
}
