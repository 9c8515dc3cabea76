//! Charges at providers without single-use objects. Idempotency keys prevent a second charge. If
//! the provider keeps no keys either, the gate sends one request, and an operator decides about a
//! lost reply.

use std::time::Duration;

use billing_gate::{Gate, GateConfig, Payers, Profile, SHIPPED};
use billing_types::InvoiceStatus;

use crate::charges::check_bank_debits;
use crate::world::{QUIET, World, summary};

const VISA: &str = "tok_visa";
const NO_FUNDS: &str = "tok_visa_chargeDeclinedInsufficientFunds";

/// How long a provider with `Promises::keys` remembers them.
pub const KEY_RETENTION: Duration = Duration::from_hours(2);

/// The guarantees of a provider without single-use objects.
#[derive(Clone, Copy, Debug)]
pub struct Promises {
    pub keys: bool,
    pub sticky: bool,
    pub look_up: bool,
}

const ALL: Promises = Promises {
    keys: true,
    sticky: true,
    look_up: true,
};
const LOOSE: Promises = Promises {
    sticky: false,
    ..ALL
};
const BLIND: Promises = Promises {
    look_up: false,
    ..ALL
};
const NOTHING: Promises = Promises {
    keys: false,
    sticky: false,
    look_up: false,
};

impl Promises {
    pub fn gate(self, world: &World, method: &str) -> Gate {
        self.gate_with(world, method, |_| {})
    }

    fn gate_with(self, world: &World, method: &str, change: impl FnOnce(&mut GateConfig)) -> Gate {
        let mut profile = Profile::named("stripe-charges", SHIPPED).expect("shipped");
        profile.key_retention = if self.keys {
            KEY_RETENTION
        } else {
            Duration::ZERO
        };
        profile.stored_errors = self.keys;
        profile.sticky_declines = self.sticky;
        profile.look_up = self.look_up;
        profile.look_up_lag = Duration::ZERO;
        profile.in_flight_max = Duration::from_secs(600);
        profile.late_completion = Some(false);
        world.gate_with(method, |config| {
            config.provider = "tried".to_owned();
            config.profile = profile;
            change(config);
        })
    }
}

#[tokio::test]
async fn a_due_invoice_is_charged_once_and_its_reference_is_the_charge() {
    let world = World::with_invoice().await;
    let gate = world.gate_with(VISA, |config| {
        config.provider = "stripe-charges".to_owned();
        config.profile = Profile::named("stripe-charges", SHIPPED).expect("shipped");
    });
    world.check_paid_once(&gate, "inv-1").await;
    assert!(world.reference("inv-1").starts_with("ch_"));
    assert_eq!(world.total("payment_intents"), 0);
}

#[tokio::test]
async fn the_next_lease_holder_continues_with_the_same_key() {
    for promises in [ALL, LOOSE, BLIND] {
        for place in ["after_begin", "before_send", "after_send", "before_settle"] {
            println!("{place}, {promises:?}");
            let world = World::with_invoice().await;
            let gate = promises.gate(&world, VISA);
            world.dies_at(place, &gate, "inv-1").await;
            let next = promises.gate(&world, VISA);
            world.check_paid_once(&next, "inv-1").await;
            assert_eq!((world.attempts("inv-1"), world.total("charges")), (1, 1));
        }
    }
}

#[tokio::test]
async fn a_stored_decline_is_final_after_a_take_over_too() {
    for promises in [ALL, BLIND] {
        for taken_over_at in [None, Some("before_send"), Some("after_send")] {
            println!("{taken_over_at:?}, {promises:?}");
            let world = World::with_invoice().await;
            let poor = promises.gate(&world, NO_FUNDS);
            if let Some(place) = taken_over_at {
                world.dies_at(place, &poor, "inv-1").await;
            }
            world.check(&poor, "inv-1", "declined: PENDING").await;
            assert_eq!(world.total("charges"), 1, "one no under one key");
            let gate = promises.gate(&world, VISA);
            world.check_paid_once(&gate, "inv-1").await;
            assert_eq!(world.attempts("inv-1"), 2);
        }
    }
}

#[tokio::test]
async fn a_decline_that_is_not_kept_is_final_after_a_sole_send_only() {
    let blind = Promises {
        look_up: false,
        ..LOOSE
    };
    for promises in [LOOSE, blind] {
        println!("{promises:?}");
        let world = World::faulty("forget_declines=true").await;
        let poor = promises.gate(&world, NO_FUNDS);
        let gate = promises.gate(&world, VISA);
        world.submit("sole");
        world.check(&poor, "sole", "declined: PENDING").await;
        world.check_paid_once(&gate, "sole").await;

        // After a take-over or a second send, another request with the key may have succeeded or
        // still may.
        for invoice in ["taken", "twice"] {
            world.submit(invoice);
            if invoice == "taken" {
                world.dies_at("before_send", &poor, invoice).await;
            } else {
                world.faults_at("before_send", "forget_declines=true&lose_reply_every=1");
                world.faults_at("after_send", "forget_declines=true");
            }
            world.check(&poor, invoice, "declined: IN_DOUBT").await;
            let sent = world.total("charges");
            if !promises.look_up {
                world.clock.advance(QUIET);
                world.assert_charged(invoice, InvoiceStatus::Review, 0);
                assert_eq!(world.total("charges"), sent);
                continue;
            }
            // The attempt is closing: gates look it up and send nothing. The second look-up is late
            // enough to end it.
            for found in ["nothing found: IN_DOUBT", "nothing found: PENDING"] {
                world.check(&gate, invoice, found).await;
                assert_eq!(world.total("charges"), sent, "{invoice}");
                world.clock.advance(QUIET);
            }
            world.check_paid_once(&gate, invoice).await;
        }
    }
}

/// The two can differ: a restored ledger distrusts stored declines, and an operator may correct a
/// profile while attempts are open.
#[tokio::test]
async fn a_decline_counts_as_kept_only_where_the_terms_and_the_profile_say_so() {
    for (opens, takes_over) in [(ALL, LOOSE), (LOOSE, ALL)] {
        let world = World::with_invoice().await;
        let first = opens.gate(&world, NO_FUNDS);
        world.dies_at("before_send", &first, "inv-1").await;
        let next = takes_over.gate(&world, NO_FUNDS);
        world.check(&next, "inv-1", "declined: IN_DOUBT").await;
    }
}

#[tokio::test]
async fn a_lost_reply_is_looked_up() {
    for faults in [
        "lose_reply_every=1",
        "error_after_share=1",
        "garble_share=1",
    ] {
        println!("{faults}");
        let world = World::faulty(faults).await;
        world.submit("inv-1");
        // Every reply to a charge is lost or unreadable, so only the look-up shows the outcome.
        world
            .check_paid_once(&ALL.gate(&world, VISA), "inv-1")
            .await;
    }
}

#[tokio::test]
async fn a_lost_reply_without_a_look_up_is_asked_for_again_under_its_key() {
    let world = World::faulty("lose_reply_every=2").await;
    let gate = BLIND.gate(&world, VISA);
    // The reply to the second POST is lost. The provider answers the third with the stored reply.
    for invoice in ["inv-1", "inv-2"] {
        world.submit(invoice);
        world.check_paid_once(&gate, invoice).await;
    }
    assert_eq!(world.total("charges"), 2);
}

#[tokio::test]
async fn a_look_up_that_is_behind_is_no_reason_for_another_key() {
    let lag = Duration::from_secs(300);
    let world = World::with(|settings| settings.search_lag = lag).await;
    let gate = ALL.gate_with(&world, VISA, |config| config.profile.look_up_lag = lag);
    world.submit("inv-1");
    world.faults_at("before_send", "lose_reply_every=1");
    world.check(&gate, "inv-1", "in doubt").await;
    assert_eq!(world.charged("inv-1"), 1, "three sends, one key");
    // By then the send window is over, and the provider's search shows the charge.
    world.clock.advance(QUIET);
    world.check_paid_once(&gate, "inv-1").await;
    assert_eq!(world.attempts("inv-1"), 1);
}

#[tokio::test]
async fn a_kept_error_with_nothing_done_ends_by_a_look_up_in_time_or_in_review() {
    for promises in [ALL, BLIND] {
        println!("{promises:?}");
        let world = World::with_invoice().await;
        world.faults_at("before_send", "error_before_share=1");
        let gate = promises.gate(&world, VISA);
        world.check(&gate, "inv-1", "in doubt").await;
        world.faults("");
        // The provider repeats the stored status 500 for this idempotency key.
        world.check(&gate, "inv-1", "in doubt").await;
        world.clock.advance(QUIET);
        if promises.look_up {
            world.check(&gate, "inv-1", "nothing found: PENDING").await;
            world.check_paid_once(&gate, "inv-1").await;
        } else {
            assert_eq!(world.status("inv-1"), InvoiceStatus::Review);
            assert_eq!(world.total("charges"), 0);
        }
    }
}

#[tokio::test]
async fn nothing_is_sent_after_the_window_or_under_a_lost_lease() {
    for promises in [ALL, BLIND, NOTHING] {
        println!("{promises:?}");
        let world = World::new().await;
        let gate = promises.gate(&world, VISA);
        world.submit("late");
        world.advance_at("before_send", Duration::from_mins(31));
        let held = world.lease("late");
        let late = summary(&world.charge(&gate, &held).await);
        assert!(!late.starts_with("nothing found"), "nobody looked: {late}");
        // The next lease holder is too late as well.
        let later = summary(&world.run(&gate, "late").await);
        assert_eq!(later.starts_with("nothing found"), promises.look_up);
        world.submit("lost");
        let held = world.lease("lost");
        world.lose_lease_at("before_send", &held);
        let lost = world.charge(&gate, &held).await;
        assert_eq!(summary(&lost), "lease lost");
        assert_eq!(world.total("charges"), 0);
    }
}

#[tokio::test]
async fn a_late_send_changes_nothing_while_its_key_is_kept_and_is_not_silent_after() {
    for forget in [false, true] {
        let world = World::with_invoice().await;
        let slow = ALL.gate(&world, VISA);
        let fast = ALL.gate(&world, VISA);
        world.charge_late(&slow, &fast, "inv-1", forget).await;
        if forget {
            // The request arrived after the provider forgot the key, so it charged again. Only a
            // single-use object prevents that. The ledger records both charges.
            world.assert_charged("inv-1", InvoiceStatus::Review, 2);
            assert_eq!(world.alarms(), 1);
        } else {
            world.assert_paid_once("inv-1");
        }
    }
}

#[tokio::test]
async fn two_charges_with_one_key_are_both_recorded() {
    let world = World::with(|settings| settings.search_lag = Duration::from_secs(60)).await;
    // The profile says that the provider keeps keys, but it ignores them.
    world.faults("ignore_keys=true&lose_reply_every=1");
    world.submit("inv-1");
    let gate = ALL.gate(&world, VISA);
    world.check(&gate, "inv-1", "in doubt").await;
    assert_eq!(world.charged("inv-1"), 3);
    world.clock.advance(Duration::from_secs(61));
    world.check(&gate, "inv-1", "charged: REVIEW").await;
    assert_eq!(world.status("inv-1"), InvoiceStatus::Review);
    assert_eq!(world.alarms(), 2, "one for each charge beyond the first");
}

#[tokio::test]
async fn a_bank_debit_waits_and_its_later_end_is_found() {
    for promises in [ALL, BLIND] {
        println!("{promises:?}");
        check_bank_debits(|world, method| promises.gate(world, method)).await;
    }
}

#[tokio::test]
async fn a_payment_that_outlasts_the_send_window_is_still_pending() {
    for promises in [ALL, LOOSE] {
        println!("{promises:?}");
        let world = World::with(|settings| settings.processing = Duration::from_mins(90)).await;
        world.submit("inv-1");
        let gate = promises.gate(&world, "pm_usBankAccount");
        world.dies_at("after_send", &gate, "inv-1").await;
        world.clock.advance(QUIET);
        world.check(&gate, "inv-1", "pending: WAITING").await;
        world.clock.advance(Duration::from_hours(1));
        world.check_paid_once(&gate, "inv-1").await;
        assert_eq!((world.attempts("inv-1"), world.total("charges")), (1, 1));
    }
}

#[tokio::test]
async fn a_provider_without_keys_gets_one_request_and_an_operator_decides() {
    // The provider charges, the reply is lost, and the charge cannot be looked up.
    let world = World::faulty("ignore_keys=true&lose_reply_every=1").await;
    world.submit("sent");
    // The next lease holders send nothing.
    for _ in 0..4 {
        let gate = NOTHING.gate(&world, VISA);
        world.check(&gate, "sent", "in doubt").await;
    }
    world.clock.advance(QUIET);
    world.assert_charged("sent", InvoiceStatus::Review, 1);
    assert_eq!(world.total("charges"), 1);

    // The gate dies before it sends. The next lease holder cannot know that.
    let world = World::new().await;
    let gate = NOTHING.gate(&world, VISA);
    world.submit("unsent");
    world.dies_at("before_send", &gate, "unsent").await;
    world.check(&gate, "unsent", "in doubt").await;
    world.clock.advance(QUIET);
    assert_eq!(world.status("unsent"), InvoiceStatus::Review);
    assert_eq!(world.total("charges"), 0);

    // A decline of the only request is final, so a second attempt may charge.
    world.submit("poor");
    let poor = NOTHING.gate(&world, NO_FUNDS);
    world.check(&poor, "poor", "declined: PENDING").await;
    world.check_paid_once(&gate, "poor").await;
}

#[tokio::test]
async fn without_keys_a_look_up_finds_the_only_charge() {
    let promises = Promises {
        look_up: true,
        ..NOTHING
    };
    let world = World::faulty("ignore_keys=true&lose_reply_every=1").await;
    let gate = promises.gate(&world, VISA);
    world.submit("sent");
    world.check_paid_once(&gate, "sent").await;
    world.submit("unsent");
    world.dies_at("before_send", &gate, "unsent").await;
    world
        .check(&gate, "unsent", "nothing found: IN_DOUBT")
        .await;
    world.clock.advance(QUIET);
    world.check(&gate, "unsent", "nothing found: PENDING").await;
    world.check_paid_once(&gate, "unsent").await;
    assert_eq!((world.attempts("unsent"), world.total("charges")), (2, 2));
}

#[tokio::test]
async fn an_attempt_of_another_api_is_neither_sent_nor_looked_up() {
    let by_object = |world: &World, method: &str| {
        world.gate_with(method, |config| config.provider = "tried".to_owned())
    };
    let by_key = |world: &World| ALL.gate(world, "pm_card_visa");
    // Charged without an object, and the reply is lost. A gate that looks for an object finds none,
    // and must not take that for a proof.
    let world = World::new().await;
    world.submit("keyed");
    world.dies_at("after_send", &by_key(&world), "keyed").await;
    world.clock.advance(QUIET);
    let other = by_object(&world, "pm_card_visa");
    world.check(&other, "keyed", "in doubt, not recorded").await;
    world.check_paid_once(&by_key(&world), "keyed").await;
    // The gate dies after or before it confirms its object.
    for (place, charged) in [("after_send", 1), ("before_send", 0)] {
        println!("{place}");
        let world = World::new().await;
        world.submit("object");
        let gate = by_object(&world, "pm_card_visa");
        world.dies_at(place, &gate, "object").await;
        world.clock.advance(QUIET);
        let other = by_key(&world);
        world
            .check(&other, "object", "in doubt, not recorded")
            .await;
        world.assert_charged("object", InvoiceStatus::InDoubt, charged);
    }
    // A declined object can still be confirmed, so no attempt may charge without it.
    let world = World::new().await;
    world.submit("standing");
    let poor = by_object(&world, "pm_card_visa_chargeDeclinedInsufficientFunds");
    world.check(&poor, "standing", "declined: PENDING").await;
    world.check(&by_key(&world), "standing", "in doubt").await;
    assert_eq!(world.charged("standing"), 0);
}

#[tokio::test]
async fn an_attempt_with_another_payer_is_looked_up_by_its_key() {
    let world = World::new().await;
    let gate = ALL.gate(&world, VISA);
    // The customer is no longer among the payers, or has another card. Both gates find the charge
    // by its key.
    let nobody = ALL.gate_with(&world, "", |config| {
        config.payers = Payers::Listed(Default::default())
    });
    let other = ALL.gate(&world, "tok_mastercard");
    for (invoice, next) in [("inv-1", &nobody), ("inv-2", &other)] {
        world.submit(invoice);
        world.dies_at("after_send", &gate, invoice).await;
        world.check_paid_once(next, invoice).await;
    }
    world.submit("inv-3");
    world.check(&nobody, "inv-3", "postponed").await;
    assert_eq!(world.total("charges"), 2, "nothing was sent for it");
}
