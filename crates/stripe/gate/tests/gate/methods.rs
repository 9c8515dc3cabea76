//! Saved payment methods other than a current card: older cards, wallets and bank debits.

use std::time::Duration;

use billing_gate::{Gate, Payer, Payers};
use billing_types::InvoiceStatus;
use serde_json::json;

use crate::proxy::{Proxy, Script};
use crate::world::World;

const NO_FUNDS: &str = "pm_usBankAccount_insufficientFunds";
const DEBIT_TAKES: Duration = Duration::from_hours(4 * 24);

/// Submits an invoice and charges it until it has ended. Returns its status and the number of
/// charges, failed ones too.
async fn collect(world: &World, gate: &Gate) -> (InvoiceStatus, u64) {
    world.submit("inv-1");
    for _ in 0..20 {
        if let Some(held) = world.lease_unless_ended("inv-1") {
            world.charge(gate, &held).await;
            world.clock.advance(DEBIT_TAKES);
        }
    }
    (world.status("inv-1"), world.total("charges"))
}

#[tokio::test]
async fn without_funds_a_debit_is_repeated_twice_and_a_card_seven_times() {
    for profile in ["stripe", "stripe-charges"] {
        for (method, tries) in [
            (NO_FUNDS, 3),
            ("pm_card_chargeDeclinedInsufficientFunds", 8),
        ] {
            let world = World::new().await;
            let proxy = Proxy::start(&world, Script::Forward).await;
            let gate = proxy.gate(&world, profile, &world.customer("").await, method);
            assert_eq!(
                collect(&world, &gate).await,
                (InvoiceStatus::Failed, tries),
                "{profile} {method}"
            );
        }
    }
}

#[tokio::test]
async fn a_debit_that_is_returned_for_an_unknown_reason_is_not_repeated() {
    let world = World::new().await;
    let unknown = Script::Edit(|answer| {
        if answer["last_payment_error"].is_object() {
            answer["last_payment_error"] = json!({
                "type": "invalid_request_error",
                "code": "brand_new_code",
                "payment_method": { "type": "sepa_debit" },
            });
        }
    });
    let proxy = Proxy::start(&world, unknown).await;
    let gate = proxy.gate(&world, "stripe", &world.customer("").await, NO_FUNDS);
    assert_eq!(collect(&world, &gate).await, (InvoiceStatus::Failed, 1));
}

#[tokio::test]
async fn a_gate_without_a_payer_still_records_why_a_debit_was_returned() {
    let world = World::with_invoice().await;
    let gate = world.gate("pm_usBankAccount_accountClosed");
    world.check(&gate, "inv-1", "pending: WAITING").await;
    world.clock.advance(DEBIT_TAKES);
    gate.set_payers(Payers::Listed(Default::default()));
    world.check(&gate, "inv-1", "declined: FAILED").await;
}

#[tokio::test]
async fn an_older_default_card_is_charged() {
    for profile in ["stripe", "stripe-charges"] {
        let world = World::new().await;
        let older = Script::Edit(|answer| {
            if let Some(method) = answer.pointer_mut("/invoice_settings/default_payment_method") {
                answer["default_source"] = method.take();
            }
        });
        let proxy = Proxy::start(&world, older).await;
        let gate = proxy.gate(&world, profile, &world.customer_with("tok_visa").await, "");
        assert_eq!(collect(&world, &gate).await, (InvoiceStatus::Paid, 1));
    }
}

#[tokio::test]
async fn a_saved_wallet_is_charged_and_the_payment_names_the_invoice() {
    let world = World::new().await;
    let gate = world.gate_of_customer(&world.customer_with("pm_sandbox_paypal").await, "");
    assert_eq!(collect(&world, &gate).await, (InvoiceStatus::Paid, 1));
    assert_eq!(world.intents("description").await, ["Invoice inv-1"]);
}

#[tokio::test]
async fn a_canadian_debit_waits_two_weeks_for_its_mandate() {
    const DEBIT: &str = "pm_sandbox_acssDebit";
    for (method, mandate, expected) in [
        (DEBIT, "", (InvoiceStatus::Failed, 0)),
        (DEBIT, "mandate_1", (InvoiceStatus::Paid, 1)),
        ("", "mandate_1", (InvoiceStatus::Paid, 1)),
    ] {
        let world = World::new().await;
        let payer = Payer {
            provider_customer: Some(world.customer_with(DEBIT).await),
            payment_method: method.to_owned(),
        };
        let gate = world.gate("");
        gate.set_payers(Payers::Everyone(payer.with_mandate(mandate)));
        assert_eq!(collect(&world, &gate).await, expected, "{method} {mandate}");
        assert_eq!(world.attempts("inv-1") > 1, mandate.is_empty());
    }
}
