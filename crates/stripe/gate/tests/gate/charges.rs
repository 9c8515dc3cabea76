//! Charges without faults, and clear refusals.

use std::sync::Arc;
use std::time::Duration;

use billing_env::Env;
use billing_gate::{ChargeOutcome, Endpoint, Gate, GateConfig, Payers, Profile};
use billing_gate::{SHIPPED, SecretKey};
use billing_types::InvoiceStatus;

use crate::world::{VISA, World, everyone};

#[tokio::test]
async fn a_due_invoice_is_charged_once_and_its_reference_is_the_object() {
    let world = World::with_invoice().await;
    world.check_paid_once(&world.gate(VISA), "inv-1").await;
    assert!(world.reference("inv-1").starts_with("pi_"));
    assert!(world.try_lease("inv-1").is_none(), "nothing is left to do");
}

#[tokio::test]
async fn a_soft_decline_is_tried_again_on_the_same_object() {
    let world = World::with_invoice().await;
    let poor = world.gate("pm_card_visa_chargeDeclinedInsufficientFunds");
    world.check(&poor, "inv-1", "declined: PENDING").await;
    // The customer has another card now. A new attempt may have another fingerprint.
    world.check_paid_once(&world.gate(VISA), "inv-1").await;
    assert_eq!(world.attempts("inv-1"), 2);
    let objects = world.total("payment_intents");
    assert_eq!(objects, 1, "the object belongs to the invoice");
}

#[tokio::test]
async fn a_hard_decline_fails_the_invoice() {
    for card in [
        "pm_card_visa_chargeDeclinedStolenCard",
        // The customer is not there to authenticate.
        "pm_card_authenticationRequired",
    ] {
        let world = World::with_invoice().await;
        world
            .check(&world.gate(card), "inv-1", "declined: FAILED")
            .await;
        assert_eq!(world.charged("inv-1"), 0);
    }
}

#[tokio::test]
async fn a_bank_debit_waits_and_its_later_end_is_looked_up() {
    check_bank_debits(World::gate).await;
}

/// The provider processes a bank debit for ten minutes. Then it succeeds, or the bank returns it.
pub async fn check_bank_debits(gate: impl Fn(&World, &str) -> Gate) {
    for (method, status, charged) in [
        ("pm_usBankAccount", InvoiceStatus::Paid, 1),
        (
            "pm_usBankAccount_insufficientFunds",
            InvoiceStatus::Pending,
            0,
        ),
    ] {
        println!("{method}");
        let world = World::with(|settings| settings.processing = Duration::from_secs(600)).await;
        world.submit("inv-1");
        let gate = gate(&world, method);
        world.check(&gate, "inv-1", "pending: WAITING").await;
        // Looked up too early.
        world.check(&gate, "inv-1", "pending: WAITING").await;
        world.clock.advance(Duration::from_secs(601));
        world.run(&gate, "inv-1").await;
        world.assert_charged("inv-1", status, charged);
        assert_eq!(world.total("charges"), 1);
    }
}

#[tokio::test]
async fn a_customer_without_a_payment_method_is_waited_for() {
    let world = World::with_invoice().await;
    let gate = world.gate_with("", |config| {
        config.payers = Payers::Listed(Default::default())
    });
    let waits = world.run(&gate, "inv-1").await;
    assert!(
        matches!(&waits, ChargeOutcome::Postponed { why } if why.contains("ana has no payment method")),
        "{waits:?}"
    );
    let seen = (world.status("inv-1"), world.attempts("inv-1"));
    assert_eq!(seen, (InvoiceStatus::Pending, 0));
    assert_eq!(world.total("payment_intents"), 0);
    gate.set_payers(everyone(None, VISA));
    world.check_paid_once(&gate, "inv-1").await;
}

#[tokio::test]
async fn a_profile_without_a_provider_and_a_live_key_in_plain_text_are_refused() {
    let world = World::new().await;
    let make = |provider: &str, key: &str, live: bool, url: &str| {
        let config = GateConfig {
            provider: provider.to_owned(),
            profile: Profile::named(provider, SHIPPED).expect("shipped"),
            endpoint: url.parse().expect("a URL"),
            key: SecretKey::new(key).expect("a key"),
            live,
            ..world.config("")
        };
        assert!(!format!("{config:?}").contains(key), "the key is hidden");
        Gate::new(Env::real(), config).map(|_| ())
    };
    // A new gate connects to nothing.
    let plain = "http://127.0.0.1:1";
    let encrypted = "https://127.0.0.1:1";
    for (provider, key, live, url, refusal) in [
        ("manual", "sk_test_x", false, plain, "NoProvider"),
        ("stripe", "sk_live_x", false, plain, "LiveKeyWithoutLive"),
        ("stripe", "sk_live_x", true, plain, "LiveKeyInPlain"),
        ("stripe", "sk_test_x", true, encrypted, "TestKeyWithLive"),
    ] {
        let error = make(provider, key, live, url).expect_err(refusal);
        assert!(format!("{error:?}").starts_with(refusal), "{error:?}");
    }
    assert!(make("stripe", "sk_live_x", true, encrypted).is_ok());
}

#[tokio::test]
async fn a_provider_that_is_not_there_leaves_no_doubt_and_uses_up_no_attempt() {
    let world = World::with_invoice().await;
    let stopped = World::new().await.sandbox;
    let address = stopped.local_addr().to_string();
    let stopped = Arc::into_inner(stopped).expect("no other owner");
    stopped.stop().await;
    let nowhere = world.gate_with(VISA, |config| {
        config.endpoint = Endpoint::plain(&address).expect("an address");
    });
    let unreached = world.run(&nowhere, "inv-1").await;
    assert!(
        matches!(&unreached, ChargeOutcome::NotHandled { why, key_refused: false } if why.contains(&address)),
        "{unreached:?}"
    );
    assert_eq!(world.status("inv-1"), InvoiceStatus::Pending);
    world.check_paid_once(&world.gate(VISA), "inv-1").await;
    assert_eq!(world.attempts("inv-1"), 2);
}
