//! Faults between BeginCharge and SettleCharge, at a provider with single-use objects. Each invoice
//! is charged once at most, and the ledger ends with the true outcome.

use std::sync::atomic::Ordering;
use std::time::Duration;

use billing_types::InvoiceStatus;

use crate::world::{QUIET, VISA, World, summary};

#[tokio::test]
async fn a_confirmation_without_a_clear_answer_is_looked_up() {
    for faults in [
        "lose_reply_every=1",
        "error_after_share=1",
        "garble_share=1",
    ] {
        println!("{faults}");
        let world = World::with_invoice().await;
        world.faults_at("before_send", faults);
        world.check_paid_once(&world.gate(VISA), "inv-1").await;
    }
}

#[tokio::test]
async fn a_creation_without_a_clear_answer_is_repeated_under_its_key_and_then_given_up() {
    for faults in ["lose_reply_every=1", "garble_share=1"] {
        println!("{faults}");
        let world = World::with_invoice().await;
        let customer = world.customer("").await;
        world.faults(faults);
        let gate = world.gate_of_customer(&customer, VISA);
        world.check(&gate, "inv-1", "not handled").await;
        assert_eq!(world.total("payment_intents"), 1, "several sends, one key");
        world.faults("");
        world.check_paid_once(&gate, "inv-1").await;
        assert_eq!(world.intents("status").await, ["canceled", "succeeded"]);
    }
}

/// The first confirmation charges, and its reply is lost. The provider then refuses the secret key,
/// which proves nothing about the first confirmation.
#[tokio::test]
async fn a_payment_that_was_sent_is_not_taken_for_unsent_when_the_provider_then_refuses_the_key() {
    let world = World::with_invoice().await;
    world.faults_at("before_send", "lose_reply_every=1");
    world.faults_at("after_send", "refuse_all=401");
    // The worker has to end.
    world.check(&world.gate(VISA), "inv-1", "key refused").await;
    world.assert_charged("inv-1", InvoiceStatus::InDoubt, 1);
    world.faults("");
    world.check_paid_once(&world.gate(VISA), "inv-1").await;
}

#[tokio::test]
async fn a_look_up_too_early_proves_nothing() {
    let world = World::with_invoice().await;
    // The send window ends before the gate sends. A look-up proves nothing yet, because
    // `in_flight_max` has not passed since, and this provider cancels no objects.
    world.advance_at("before_send", Duration::from_mins(31));
    let gate = world.gate_with(VISA, |config| config.profile.cancel = false);
    let held = world.lease("inv-1");
    world.charge(&gate, &held).await;
    world.assert_charged("inv-1", InvoiceStatus::InDoubt, 0);
    assert_eq!(world.attempts("inv-1"), 1);
    world.clock.advance(QUIET);
    world.check(&gate, "inv-1", "nothing found: PENDING").await;
    world.check_paid_once(&gate, "inv-1").await;
}

#[tokio::test]
async fn nothing_is_sent_under_a_lost_lease() {
    for place in ["before_begin", "before_send"] {
        println!("{place}");
        let world = World::with_invoice().await;
        let held = world.lease("inv-1");
        world.lose_lease_at(place, &held);
        let outcome = world.charge(&world.gate(VISA), &held).await;
        assert_eq!(summary(&outcome), "lease lost");
        assert_eq!(world.total("charges"), 0);
        world.release(&held);
        world.check_paid_once(&world.gate(VISA), "inv-1").await;
    }
}

/// A worker is suspended until its session has ended, and wakes up just before BeginCharge. Another
/// worker has charged the invoice meanwhile.
#[tokio::test]
async fn a_worker_that_slept_while_another_one_charged_has_lost_its_lease() {
    let world = World::with_invoice().await;
    let slept = world.lease("inv-1");
    world.release(&slept);
    world.check_paid_once(&world.gate(VISA), "inv-1").await;
    let outcome = world.charge(&world.gate(VISA), &slept).await;
    assert_eq!(summary(&outcome), "lease lost");
    world.assert_paid_once("inv-1");
}

#[tokio::test]
async fn a_send_that_comes_an_hour_late_changes_nothing() {
    for forget in [false, true] {
        let world = World::with_invoice().await;
        let slow = world.gate(VISA);
        let fast = world.gate(VISA);
        world.charge_late(&slow, &fast, "inv-1", forget).await;
        world.assert_paid_once("inv-1");
    }
}

#[tokio::test]
async fn the_attempt_of_a_dead_holder_is_continued_on_its_object_or_looked_up() {
    for (place, sent) in [("before_send", false), ("after_send", true)] {
        let world = World::with_invoice().await;
        world.dies_at(place, &world.gate(VISA), "inv-1").await;
        assert_eq!(world.charged("inv-1"), usize::from(sent), "{place}");
        if sent {
            world.sandbox.sandbox_handle().forget_keys();
        }
        world.check_paid_once(&world.gate(VISA), "inv-1").await;
        let counts = (world.attempts("inv-1"), world.total("payment_intents"));
        assert_eq!(counts, (1, 1), "{place}");
    }
}

#[tokio::test]
async fn a_confirmation_still_at_work_is_in_use_and_then_found() {
    let world = World::with_invoice().await;
    let first = world.lease("inv-1");
    world.faults_at("before_send", "delay_ms=400");
    let gate = world.gate(VISA);
    // The connection breaks while the provider processes the confirmation.
    let charge = world.charge(&gate, &first);
    let cut = tokio::time::timeout(Duration::from_millis(150), charge).await;
    assert!(cut.is_err());
    world.release(&first);
    world.faults("");
    let gate = world.gate(VISA);
    for _ in 0..5 {
        if world.status("inv-1") == InvoiceStatus::Paid {
            break;
        }
        world.run(&gate, "inv-1").await;
    }
    world.assert_paid_once("inv-1");
}

#[tokio::test]
async fn two_gates_with_one_token_and_two_objects_confirm_one() {
    // The provider ignores idempotency keys, so each gate creates an object of its own.
    let world = World::faulty("ignore_keys=true").await;
    world.submit("inv-1");
    let held = world.lease("inv-1");
    let first = world.gate(VISA);
    let second = world.gate(VISA);
    let (stalled, wake) = world.places.stall("after_begin");
    let (end, ended) = tokio::sync::oneshot::channel();
    let late = async {
        let outcome = world.charge(&first, &held).await;
        end.send(()).expect("awaited");
        outcome
    };
    let meanwhile = async {
        stalled.await.expect("it stalls");
        world.places.once("before_send", async {
            wake.send(()).expect("it still sleeps");
            ended.await.expect("the first gate ends");
        });
        world.charge(&second, &held).await
    };
    let (late, other) = tokio::join!(late, meanwhile);
    assert_eq!(summary(&late), "charged: PAID", "{late:?}");
    assert_eq!(summary(&other), "charged: PAID", "{other:?}");
    world.assert_paid_once("inv-1");
    let objects = world.total("payment_intents");
    assert_eq!(objects, 2, "one of them was withdrawn");
}

#[tokio::test]
async fn keys_forgotten_between_two_creations_leave_one_confirmed_object() {
    let world = World::faulty("lose_reply_every=1").await;
    world.submit("inv-1");
    world.check(&world.gate(VISA), "inv-1", "not handled").await;
    world.sandbox.sandbox_handle().forget_keys();
    world.faults("");
    world.check_paid_once(&world.gate(VISA), "inv-1").await;
    assert_eq!(world.total("payment_intents"), 2);
}

#[tokio::test]
async fn declines_that_are_not_sticky_end_by_their_object() {
    let world = World::faulty("forget_declines=true&decline_share=1").await;
    world.submit("inv-1");
    let gate = world.gate_with(VISA, |config| config.profile.sticky_declines = false);
    world.check(&gate, "inv-1", "declined: PENDING").await;
    world.faults("forget_declines=true");
    world.check_paid_once(&gate, "inv-1").await;
}

#[tokio::test]
async fn lost_answers_of_the_ledger_are_asked_for_again() {
    for lost in 1..=3 {
        for place in ["before_begin", "after_begin", "before_settle"] {
            println!("{lost} lost {place}");
            let world = World::with_invoice().await;
            world.clock.skip_pauses();
            world.lose_answers_at(place, lost);
            world.run(&world.gate(VISA), "inv-1").await;
            world.desk.lost_answers.store(0, Ordering::SeqCst);
            if world.status("inv-1") != InvoiceStatus::Paid {
                world.run(&world.gate(VISA), "inv-1").await;
            }
            world.assert_paid_once("inv-1");
        }
    }
}

#[tokio::test]
async fn an_attempt_with_other_parameters_is_looked_up_and_never_sent_with_ours() {
    let world = World::with_invoice().await;
    let gate = world.gate(VISA);
    world.dies_at("before_send", &gate, "inv-1").await;
    let other = world.gate("pm_card_mastercard");
    world
        .check(&other, "inv-1", "nothing found: IN_DOUBT")
        .await;
    assert_eq!(world.charged("inv-1"), 0);
    world.clock.advance(QUIET);
    world.check(&other, "inv-1", "nothing found: PENDING").await;
    world.check_paid_once(&other, "inv-1").await;

    world.submit("inv-2");
    world.dies_at("before_send", &gate, "inv-2").await;
    let elsewhere = world.gate_with(VISA, |config| config.account = "another".to_owned());
    world.check(&elsewhere, "inv-2", "refused").await;
}
