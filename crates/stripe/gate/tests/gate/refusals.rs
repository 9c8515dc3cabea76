//! Refusals of the provider: the ledger shows their reason, and no attempt stays in doubt
//! if the provider carried nothing out.

use std::time::Duration;

use billing_env::Clock;
use billing_gate::{ChargeOutcome, ProviderProblem, Slowed};
use billing_sandbox::Limits;
use billing_types::{CancelInvoice, Command, InvoiceStatus, RequeueInvoice};
use serde_json::json;

use crate::proxy::{Proxy, Script};
use crate::world::{VISA, World, everyone, id, summary};

#[tokio::test]
async fn a_rate_limit_slows_the_whole_gate_and_leaves_no_doubt() {
    let world = World::faulty("refuse_all=429&retry_after_s=3000").await;
    world.submit("inv-1");
    let gate = world.gate(VISA);
    let limited = world.run(&gate, "inv-1").await;
    assert!(
        matches!(&limited, ChargeOutcome::NotHandled { why, key_refused: false } if why.contains("limits the rate")),
        "{limited:?}"
    );
    assert_eq!(world.status("inv-1"), InvoiceStatus::Pending);
    let Some(Slowed::Paused { left, .. }) = gate.slowed() else {
        panic!("{:?}", gate.slowed())
    };
    assert!(left > Duration::from_secs(2_900), "{left:?}");
}

#[tokio::test]
async fn a_refused_key_uses_up_no_attempt_and_shows_before_the_first_charge() {
    let world = World::faulty("refuse_all=401").await;
    let gate = world.gate(VISA);
    let problem = gate.check_provider().await;
    assert!(
        matches!(problem, Err(ProviderProblem::KeyRefused(_))),
        "{problem:?}"
    );
    world.submit("inv-1");
    // More tries than any retry schedule allows.
    for _ in 0..20 {
        world.check(&gate, "inv-1", "key refused").await;
    }
    assert_eq!(world.status("inv-1"), InvoiceStatus::Pending);
    world.faults("");
    assert!(gate.check_provider().await.is_ok());
    world.check_paid_once(&gate, "inv-1").await;
}

#[tokio::test]
async fn an_amount_below_the_minimum_fails_at_once_and_only_the_caller_gets_the_message() {
    let world = World::with(|settings| settings.amount_limits = Limits::AtLeast(2_000)).await;
    world.submit("inv-1");
    let no = world.run(&world.gate(VISA), "inv-1").await;
    assert!(
        matches!(&no, ChargeOutcome::Declined { code, status: InvoiceStatus::Failed, .. } if code.as_str() == "amount_too_small"),
        "{no:?}"
    );
    assert!(format!("{no:?}").contains("Amount must be at least"));
    world.assert_reason("inv-1", "rejects amount (amount_too_small, request req_");
    assert!(!format!("{:?}", world.view("inv-1")).contains("Amount must"));
}

#[tokio::test]
async fn no_message_of_the_provider_reaches_the_ledger() {
    for (path, status, kind) in [
        ("/confirm", 402, "card_error"),
        ("/confirm", 403, "invalid_request_error"),
        ("/confirm", 429, "invalid_request_error"),
        ("/confirm", 500, "api_error"),
        ("/payment_intents", 409, "idempotency_error"),
        ("/search", 500, "api_error"),
    ] {
        let world = World::with_invoice().await;
        world.clock.skip_pauses();
        let error = json!({ "type": kind, "code": "some_code", "message": "Ana Lima" });
        let proxy = Proxy::start(&world, Script::Reject(path, status, error)).await;
        let gate = proxy.gate(&world, "stripe", &world.customer("").await, VISA);
        world.run(&gate, "inv-1").await;
        let stored = format!("{:?}", world.desk.reports.lock());
        let is_clean = stored.contains("some_code") && !stored.contains("Ana Lima");
        assert!(is_clean, "{status}: {stored}");
    }
}

/// Charges `inv-1` to a removed card until it is FAILED. Returns the days since the first refusal.
async fn days_until_a_removed_card_fails(world: &World) -> u64 {
    let gate = world.gate("pm_sandbox_detached");
    world.check(&gate, "inv-1", "declined: PENDING").await;
    let first = world.clock.monotonic();
    for _ in 0..40 {
        if summary(&world.run(&gate, "inv-1").await) == "declined: FAILED" {
            return world.clock.monotonic().since(first).as_secs() / 86_400;
        }
    }
    panic!("the invoice is {}", world.status("inv-1"));
}

#[tokio::test]
async fn a_removed_card_fails_its_invoice_after_two_weeks_and_a_requeue_gives_it_two_more() {
    let world = World::with_invoice().await;
    assert_eq!(days_until_a_removed_card_fails(&world).await, 14);
    world.desk.accept(Command::RequeueInvoice(RequeueInvoice {
        invoice: id("inv-1"),
        reason: None,
    }));
    assert_eq!(days_until_a_removed_card_fails(&world).await, 14);
}

#[tokio::test]
async fn the_two_weeks_of_a_removed_card_begin_after_the_last_decline() {
    let world = World::with_invoice().await;
    for (method, attempts) in [("pm_sandbox_detached", 25), ("pm_card_chargeDeclined", 6)] {
        let gate = world.gate(method);
        for _ in 0..attempts {
            world.check(&gate, "inv-1", "declined: PENDING").await;
        }
    }
    assert_eq!(days_until_a_removed_card_fails(&world).await, 14);
}

#[tokio::test]
async fn a_typing_error_among_the_payers_costs_a_minute() {
    let world = World::with_invoice().await;
    let gate = world.gate_of_customer("cus_typo", VISA);
    world.check(&gate, "inv-1", "declined: PENDING").await;
    assert!(world.view("inv-1").next_try_in_ms <= 60_000);
    gate.set_payers(everyone(None, VISA));
    world.check_paid_once(&gate, "inv-1").await;
}

#[tokio::test]
async fn a_customer_pays_by_the_default_method_that_the_provider_has() {
    let world = World::new().await;
    for (invoice, customer, outcome) in [
        ("paid", world.customer_with(VISA).await, "charged: PAID"),
        ("waits", world.customer("").await, "postponed"),
    ] {
        world.submit(invoice);
        let gate = world.gate_of_customer(&customer, "");
        world.check(&gate, invoice, outcome).await;
    }
    assert_eq!(world.status("waits"), InvoiceStatus::Pending);
    world.assert_reason("waits", "no default payment method");
}

#[tokio::test]
async fn a_withdrawn_invoice_is_cancelled_at_the_provider_first() {
    let world = World::with_invoice().await;
    let gate = world.gate(VISA);
    // The worker loses its lease after the ledger recorded the object, and before it confirms it.
    let held = world.lease("inv-1");
    world.lose_lease_at("before_send", &held);
    let outcome = world.charge(&gate, &held).await;
    assert_eq!(summary(&outcome), "lease lost");
    world.release(&held);
    assert_eq!(world.status("inv-1"), InvoiceStatus::InDoubt);
    let withdraw = CancelInvoice {
        invoice: id("inv-1"),
        reason: None,
    };
    world.desk.accept(Command::WithdrawInvoice(withdraw));
    world.check(&gate, "inv-1", "cancelled: CANCELLED").await;
    assert_eq!(world.charged("inv-1"), 0);
}

#[tokio::test]
async fn a_missing_object_names_the_command_that_frees_the_invoice() {
    let world = World::with_invoice().await;
    let gate = world.gate(VISA);
    let sandbox_handle = world.sandbox.sandbox_handle();
    world.places.once("before_send", async move {
        sandbox_handle.forget_objects();
    });
    let doubt = world.run(&gate, "inv-1").await;
    assert!(
        matches!(&doubt, ChargeOutcome::InDoubt { why, .. } if why.contains("forget-object")),
        "{doubt:?}"
    );
}

#[tokio::test]
#[ignore = "long"]
async fn only_an_error_of_the_whole_account_stops_the_run_and_none_uses_up_an_attempt() {
    const INVALID: &str = "invalid_request_error";
    for (path, status, kind, code) in [
        ("/payment_intents", 400, INVALID, "testmode_charges_only"),
        ("/payment_intents", 400, INVALID, "brand_new_code"),
        ("/confirm", 400, INVALID, "payment_method_unactivated"),
        ("/confirm", 402, INVALID, "capability_not_active"),
        ("/confirm", 402, "card_error", "charge_exceeds_source_limit"),
    ] {
        println!("{code}");
        let world = World::new().await;
        world.clock.skip_pauses();
        let customer = world.customer("").await;
        let error = json!({ "type": kind, "code": code });
        let proxy = Proxy::start(&world, Script::Reject(path, status, error)).await;
        let refused = proxy.gate(&world, "stripe", &customer, VISA);
        world.submit("inv-1");
        let expected = match code {
            "testmode_charges_only" => "key refused",
            _ => "declined: PENDING",
        };
        for _ in 0..10 {
            world.check(&refused, "inv-1", expected).await;
        }
        let poor = world.gate_of_customer(&customer, "pm_card_chargeDeclined");
        for _ in 0..7 {
            world.check(&poor, "inv-1", "declined: PENDING").await;
        }
        world
            .check_paid_once(&world.gate_of_customer(&customer, VISA), "inv-1")
            .await;
    }
}

#[tokio::test]
async fn an_unknown_rejection_fails_no_invoice_and_the_tenth_customer_stops_the_run() {
    let world = World::new().await;
    let error = json!({ "type": "invalid_request_error", "message": "Not today." });
    let proxy = Proxy::start(&world, Script::Reject("/confirm", 400, error)).await;
    let gate = proxy.gate(&world, "stripe", &world.customer("").await, VISA);
    let removed = world.gate("pm_sandbox_detached");
    // Each customer has two invoices.
    for number in 0..22 {
        let customer = format!("c{}", number / 2);
        let invoice = format!("inv-{number}");
        world.submit_for(&customer, &invoice, 1500, "EUR");
        let expected = if number == 18 {
            "key refused"
        } else {
            "declined: PENDING"
        };
        world.check(&gate, &invoice, expected).await;
        world.submit_for(&customer, &number.to_string(), 1500, "EUR");
        world
            .check(&removed, &number.to_string(), "declined: PENDING")
            .await;
    }
}

#[tokio::test]
async fn a_retry_waits_as_long_as_the_card_network_asks() {
    let world = World::with_invoice().await;
    let error = json!({ "type": "card_error", "code": "declined", "network_advice_code": "27" });
    let proxy = Proxy::start(&world, Script::Reject("/confirm", 402, error)).await;
    let gate = proxy.gate(&world, "stripe", &world.customer("").await, VISA);
    world.check(&gate, "inv-1", "declined: PENDING").await;
    assert_eq!(world.view("inv-1").next_try_in_ms.div_ceil(86_400_000), 4);
}

#[tokio::test]
async fn a_locked_object_delays_no_other_charge() {
    let world = World::new().await;
    let error = json!({ "type": "invalid_request_error", "code": "lock_timeout" });
    let proxy = Proxy::start(&world, Script::Reject("/confirm", 429, error)).await;
    let gate = proxy.gate(&world, "stripe", &world.customer("").await, VISA);
    world.submit("inv-1");
    world.check(&gate, "inv-1", "not handled").await;
    assert_eq!(gate.slowed(), None);
    world.assert_charged("inv-1", InvoiceStatus::Pending, 0);
}
