//! Random faults by seed: lost replies, status 500, damaged bodies, declines, gates that die at any
//! step, and keys that the provider forgets or ignores. In the end every invoice is PAID and was
//! charged once. Without single-use objects this holds while the provider keeps its keys, and an
//! invoice whose outcome cannot be looked up ends in REVIEW.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use billing_gate::Gate;
use billing_sandbox::Faults;
use billing_types::InvoiceStatus;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::sync::Notify;

use crate::keys::{KEY_RETENTION, Promises};
use crate::world::{QUIET, World};

const INVOICES: usize = 10;
const ROUNDS_MAX: usize = 60;
const PLACES: [&str; 6] = [
    "before_begin",
    "after_begin",
    "before_send",
    "checked",
    "after_send",
    "before_settle",
];

#[tokio::test]
async fn random_faults_never_charge_an_invoice_twice() {
    for seed in 0..4 {
        println!("seed {seed}");
        let faults = Faults {
            decline_share: 0.1,
            ignore_keys: seed % 3 == 2,
            forget_declines: seed % 2 == 1,
            ..frequent_faults()
        };
        let world = World::with(|settings| {
            settings.seed = seed;
            settings.faults = faults;
        })
        .await;
        let gate = || world.gate("pm_card_visa");
        for invoice in charge_all(&world, seed, true, gate).await {
            world.assert_paid_once(&invoice);
        }
    }
}

/// Without single-use objects, only idempotency keys prevent a second charge. The provider forgets
/// them after its retention time. The cases differ in whether it stores declines, can look charges
/// up, and keeps keys.
#[tokio::test]
#[ignore = "long"]
async fn one_charge_by_key_while_keys_are_kept_and_at_most_one_without() {
    let kinds = [
        (true, true, true),
        (true, false, true),
        (true, true, false),
        (true, false, false),
        (false, false, false),
    ];
    for (seed, (keys, sticky, look_up)) in (0..).zip(kinds) {
        println!("seed {seed}");
        let promises = Promises {
            keys,
            sticky,
            look_up,
        };
        let faults = Faults {
            decline_share: 0.15,
            ignore_keys: !keys,
            forget_declines: !sticky,
            ..frequent_faults()
        };
        let world = World::with(|settings| {
            settings.seed = seed;
            settings.faults = faults;
            settings.key_retention = KEY_RETENTION;
        })
        .await;
        let gate = || promises.gate(&world, "tok_visa");
        let mut paid = 0;
        for invoice in charge_all(&world, seed, false, gate).await {
            let status = world.status(&invoice);
            let charged = world.charged(&invoice);
            match status {
                InvoiceStatus::Paid => assert_eq!(charged, 1, "{invoice}"),
                InvoiceStatus::Review if !look_up => assert!(charged <= 1, "{invoice}"),
                other => panic!("{invoice} is {other}, charged {charged} times"),
            }
            paid += usize::from(status == InvoiceStatus::Paid);
        }
        assert!(
            paid > 0,
            "a gate that charges nothing passes all other checks"
        );
    }
}

fn frequent_faults() -> Faults {
    Faults {
        lose_reply_share: 0.2,
        error_before_share: 0.05,
        error_after_share: 0.1,
        garble_share: 0.05,
        ..Faults::default()
    }
}

/// Charges ten invoices until all have ended, each time through a new gate that may be disturbed.
/// `forget_keys`: the provider forgets its idempotency keys now and then. Returns the invoices.
async fn charge_all(
    world: &World,
    seed: u64,
    forget_keys: bool,
    gate: impl Fn() -> Gate,
) -> Vec<String> {
    world.clock.skip_pauses();
    let mut random = StdRng::seed_from_u64(seed);
    let invoices: Vec<String> = (0..INVOICES)
        .map(|number| format!("inv-{number}"))
        .collect();
    for invoice in &invoices {
        world.submit(invoice);
    }
    let died = Arc::new(Notify::new());
    for round in 0..ROUNDS_MAX {
        let mut open = 0;
        for invoice in &invoices {
            let Some(held) = world.lease_unless_ended(invoice) else {
                continue;
            };
            open += 1;
            disturb(world, &mut random, died.clone());
            let gate = gate();
            // The provider still carries out the requests of a dead gate.
            let ended_the_lease = tokio::select! {
                outcome = world.charge(&gate, &held) => outcome.ended_the_lease(),
                () = died.notified() => false,
            };
            if !ended_the_lease {
                world.release(&held);
            }
        }
        if open == 0 {
            break;
        }
        if round % 4 == 3 {
            world.clock.advance(QUIET);
        }
        if forget_keys && random.random_bool(0.2) {
            world.sandbox.sandbox_handle().forget_keys();
        }
    }
    assert_eq!(world.alarms(), 0);
    assert_eq!(world.total("charged_twice"), 0);
    invoices
}

/// Disturbs some of the charges, at a random pause point. `died` reports a dead gate.
fn disturb(world: &World, random: &mut StdRng, died: Arc<Notify>) {
    let place = PLACES[random.random_range(0..PLACES.len())];
    match random.random_range(0..10) {
        0 => world.places.once(place, async move {
            died.notify_one();
            std::future::pending().await
        }),
        1 => world.advance_at(place, Duration::from_mins(31)),
        2 => {
            let lost = random.random_range(1..=3);
            world.desk.lost_answers.store(lost, Ordering::SeqCst);
        }
        _ => {}
    }
}
