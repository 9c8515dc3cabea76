//! Makes the gate send every kind of request, and lets `stripe_types.py` compare them with the
//! types that Stripe generates from its API description.

use std::process::Command;

use billing_gate::ReturnKind;
use serde_json::{Value, json};

use crate::proxy::{Proxy, Script};
use crate::world::World;

async fn requests_of(profile: &str) -> Vec<Value> {
    let world = World::new().await;
    let proxy = Proxy::start(&world, Script::Forward).await;
    let customer = world.customer_with("pm_card_visa").await;
    // Both lists get a second page.
    for _ in 0..101 {
        let form = format!(
            "amount=1&currency=eur&customer={customer}&payment_method=tok_visa&confirm=true"
        );
        world.create("/v1/payment_intents", &form).await;
    }
    let pilot = "metadata[customer_id]=ana&metadata[idempotency_key]=pilot.1.inv-1";
    world.shop_payment(&customer, pilot).await;

    let gate = proxy.gate(&world, profile, &customer, "");
    gate.check_provider().await.expect("reached");
    world.submit("inv-1");
    world.check_paid_once(&gate, "inv-1").await;
    let charge = gate
        .find_charge(&world.reference("inv-1"))
        .await
        .expect("read")
        .expect("found");
    let refund = format!("charge={}&amount=100", charge.id);
    world.create("/v1/refunds", &refund).await;
    let recorded = gate.record_payment(&world.desk, charge.reference()).await;
    recorded.expect("recorded");
    world
        .create(&format!("/_config/return/{}", charge.id), "")
        .await;
    gate.list_charges(1..charge.created + 1, drop)
        .await
        .expect("listed");

    let created = 1..charge.created + 1;
    for kind in [ReturnKind::Refund, ReturnKind::Dispute] {
        let listed = gate.list_returns(kind, created.clone(), drop).await;
        listed.expect("listed");
    }
    gate.list_open_objects(created, drop).await.expect("listed");

    let debit = proxy.gate(
        &world,
        profile,
        &customer,
        "pm_usBankAccount_processing mandate_1",
    );
    let longest = "i".repeat(billing_types::limits::TEXT_BYTES_MAX);
    world.submit(&longest);
    for _ in 0..2 {
        world.check(&debit, &longest, "pending: WAITING").await;
    }
    proxy.requests()
}

#[tokio::test]
#[ignore = "needs Stripe's Python package: make test-stripe-types"]
async fn every_request_fits_stripes_types() {
    let mut requests = requests_of("stripe").await;
    requests.extend(requests_of("stripe-charges").await);
    let log = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&log, json!(requests).to_string()).expect("written");
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/gate/stripe_types.py");
    let python = std::env::var("PYTHON").unwrap_or_else(|_| "python3".to_owned());
    let checked = Command::new(python).arg(script).arg(log.path()).status();
    assert!(checked.expect("python3 starts").success());
}
