//! The ledger learns the type of each decline and of each postponement.

use billing_gate::PayerChoice;
use billing_testkit::http::Request;
use billing_types::InvoiceStatus;
use billing_types::UnpaidCause::*;
use serde_json::json;

use crate::proxy::{Proxy, Script};
use crate::world::{VISA, World};

#[tokio::test]
async fn each_decline_of_a_card_has_its_cause() {
    let world = World::new().await;
    for (method, cause) in [
        ("pm_card_chargeDeclined", Declined),
        ("pm_card_chargeDeclinedExpiredCard", Declined),
        ("pm_card_chargeDeclinedInsufficientFunds", LackOfFunds),
        ("pm_card_chargeDeclinedLostCard", MethodCondemned),
        ("pm_card_chargeDeclinedStolenCard", MethodCondemned),
        ("pm_card_authenticationRequired", AuthenticationNeeded),
        ("pm_sandbox_detached", NoMethod),
    ] {
        world.submit(method);
        world.run(&world.gate(method), method).await;
        assert_eq!(world.cause(method), Some(cause), "{method}");
    }
}

#[tokio::test]
async fn a_missing_customer_is_told_from_a_missing_method() {
    let world = World::new().await;
    let without_method = world.customer("").await;
    let deleted = world.customer_with(VISA).await;
    let delete = Request::new(&format!("DELETE /v1/customers/{deleted}"));
    assert_eq!(world.call(delete).await["deleted"], true);
    for (customer, method, cause) in [
        (without_method.as_str(), "", NoMethod),
        (&without_method, "pm_typo", NoMethod),
        (&deleted, "", UnknownCustomer),
        (&deleted, VISA, UnknownCustomer),
        ("cus_typo", "", UnknownCustomer),
        ("cus_typo", VISA, UnknownCustomer),
    ] {
        let invoice = format!("{customer}-{method}");
        world.submit(&invoice);
        let gate = world.gate_of_customer(customer, method);
        world.run(&gate, &invoice).await;
        assert_eq!(world.cause(&invoice), Some(cause), "{invoice}");
    }
}

#[tokio::test]
async fn a_withheld_payer_is_a_missing_method() {
    let world = World::with_invoice().await;
    let held = world.lease("inv-1");
    let payer = PayerChoice::Withheld("add a method to the row".to_owned());
    let gate = world.gate(VISA);
    gate.charge_payer(&world.desk, &held, &held.bill, None, payer)
        .await;
    assert_eq!(world.cause("inv-1"), Some(NoMethod));
}

/// Charges `inv-1` while the provider answers requests to `path` with this error.
async fn refused(path: &'static str, status: u16, error: serde_json::Value) -> World {
    let world = World::with_invoice().await;
    world.clock.skip_pauses();
    let proxy = Proxy::start(&world, Script::Reject(path, status, error)).await;
    let gate = proxy.gate(&world, "stripe", &world.customer("").await, VISA);
    world.run(&gate, "inv-1").await;
    world
}

#[tokio::test]
async fn only_a_lasting_refusal_has_a_cause_that_needs_a_person() {
    let cases = [
        ("/search", 500, "", Temporary),
        ("/confirm", 429, "lock_timeout", Temporary),
        ("/confirm", 401, "", AccountRefused),
        ("/confirm", 400, "testmode_charges_only", AccountRefused),
        ("/confirm", 400, "payment_method_unactivated", Held),
    ];
    for (path, status, code, cause) in cases {
        let error = json!({ "type": "invalid_request_error", "code": code });
        let world = refused(path, status, error).await;
        assert_eq!(world.cause("inv-1"), Some(cause), "{status} {code}");
    }
}

#[tokio::test]
async fn a_final_decline_of_a_wallet_gets_no_further_attempt() {
    for (code, cause) in [
        ("compliance_violation", Declined),
        ("expired_payment_information", Declined),
        ("invalid_amount", AmountRefused),
        ("invalid_authorization", MethodCondemned),
        ("invalid_billing_agreement", MethodCondemned),
        ("invalid_payment_information", Declined),
        ("lost_or_stolen_card", MethodCondemned),
        ("recurring_not_supported_by_bank", Declined),
    ] {
        let error = json!({
            "type": "card_error",
            "code": "payment_method_provider_decline",
            "decline_code": code,
            "payment_method": { "type": "paypal" },
        });
        let world = refused("/confirm", 402, error).await;
        assert_eq!(world.status("inv-1"), InvoiceStatus::Failed, "{code}");
        assert_eq!(world.cause("inv-1"), Some(cause), "{code}");
    }
}

#[tokio::test]
async fn an_invoice_waits_for_the_running_debit_of_another_program() {
    let world = World::with_invoice().await;
    let customer = world.customer("").await;
    let debit = "payment_method=pm_usBankAccount_processing&confirm=true";
    world.shop_payment(&customer, debit).await;
    let gate = world.gate_of_customer(&customer, VISA);
    world.check(&gate, "inv-1", "not handled").await;
    assert_eq!(world.cause("inv-1"), Some(OtherPaymentRunning));
}
