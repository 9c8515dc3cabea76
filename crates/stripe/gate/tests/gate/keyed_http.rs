//! Charges through a JSON API that a profile describes.

use billing_env::Env;
use billing_gate::{ChargeOutcome, Endpoint, Gate, GateConfig, Profile, SecretKey};
use billing_testkit::http::Request;
use billing_types::InvoiceStatus;
use serde_json::json;

use crate::proxy::{Proxy, Script};
use crate::released;
use crate::world::World;

/// The sandbox's JSON API, with the fields of the first release.
const RELEASED_PROFILE: &str = r#"
[acme]
api = "keyed_http"
as_of = "2026-12-18"
sources = []
api_version = ""
key_retention = "24h"
sticky_declines = false
stored_errors = false
single_use_object = false
look_up = true
look_up_lag = "0s"
in_flight_max = "10m"
valid_for = "30m"
cancel = false
request_timeout = "30s"
pending_every = "1h"

[acme.http]
charge = "/json/payments"
body = { amount = "{amount}", currency = "{currency}", invoice = "{invoice}", source = "{payment_method}" }
reference = "/id"
state = "/status"
succeeded = ["succeeded"]
look_up = "/json/payments?key={idempotency_key}"
look_up_list = "/payments"
"#;

/// `more`: further lines of the table `http`.
fn config(world: &World, more: &str) -> GateConfig {
    GateConfig {
        provider: "acme".to_owned(),
        profile: Profile::named("acme", &format!("{RELEASED_PROFILE}{more}")).expect("a profile"),
        ..world.config("pm_card_visa")
    }
}

fn gate(world: &World, proxy: &Proxy, more: &str) -> Gate {
    world.gate_with("", |changed| {
        *changed = config(world, more);
        changed.endpoint = Endpoint::plain(&proxy.address).expect("an address");
    })
}

#[tokio::test]
async fn rupiah_wait_for_the_providers_decimals_and_are_sent_in_its_unit() {
    let world = World::new().await;
    let proxy = Proxy::start(&world, Script::Forward).await;
    world.submit_amount("inv-1", 15_000_000, "IDR");
    let waits = world.run(&gate(&world, &proxy, ""), "inv-1").await;
    assert!(
        matches!(&waits, ChargeOutcome::Postponed { why } if why.contains("http.decimals")),
        "{waits:?}"
    );
    assert_eq!((proxy.requests().len(), world.attempts("inv-1")), (0, 0));

    let gate = gate(&world, &proxy, "decimals = { IDR = 0 }");
    world.check_paid_once(&gate, "inv-1").await;
    world.submit_amount("inv-2", 15_000_050, "IDR");
    world.check(&gate, "inv-2", "declined: FAILED").await;
    let [sent] = &proxy.requests()[..] else {
        panic!("{:?}", proxy.requests())
    };
    let body = sent["body"].as_str().expect("a body");
    assert!(body.contains(r#""amount":150000,"#), "{body}");
}

#[tokio::test]
async fn a_payment_of_another_amount_goes_to_review() {
    let world = World::new().await;
    let partial = Script::Edit(|payment| payment["amount"] = json!(700));
    let proxy = Proxy::start(&world, partial).await;
    world.submit("inv-1");
    let gate = gate(&world, &proxy, "");
    world.check(&gate, "inv-1", "charged: REVIEW").await;
}

#[tokio::test]
async fn a_look_up_that_lists_another_invoices_payment_pays_nothing() {
    let world = World::new().await;
    let unfiltered = Script::Edit(|answer| {
        answer["payments"] = json!([{ "id": "p-2", "status": "succeeded", "invoice": "inv-2" }]);
    });
    let proxy = Proxy::start(&world, unfiltered).await;
    let gate = gate(&world, &proxy, "");
    world.submit("inv-1");
    world.dies_at("after_begin", &gate, "inv-1").await;
    world.check(&gate, "inv-1", "in doubt").await;
    world.assert_charged("inv-1", InvoiceStatus::InDoubt, 0);
}

/// The body and the fingerprint are built as version 0.2 built them.
#[tokio::test]
async fn an_attempt_of_the_first_release_continues() {
    for (currency, was_sent, more) in [
        ("EUR", false, ""),
        ("EUR", true, ""),
        ("IDR", false, "decimals = { IDR = 2 }"),
        ("IDR", true, ""),
    ] {
        let world = World::new().await;
        let proxy = Proxy::start(&world, Script::Forward).await;
        world.submit_amount("inv-1", 1500, currency);
        let body = format!(
            r#"{{"amount":1500,"currency":"{currency}","invoice":"inv-1","source":"pm_card_visa"}}"#
        );
        let held = released::begin(&world, "acme", b"key:", ["", &body]).await;
        if was_sent {
            let request = Request::new("POST /json/payments").body("application/json", &body);
            world
                .call(request.header("Idempotency-Key", "test.1.inv-1"))
                .await;
        }
        world.release(&held);
        let gate = gate(&world, &proxy, more);
        world.check_paid_once(&gate, "inv-1").await;
        assert_eq!(world.attempts("inv-1"), 1);
    }
}

#[tokio::test]
async fn without_live_the_key_or_the_url_must_prove_a_test() {
    const REAL: &str = "https://api.acme.example";
    const TEST: &str = "https://test.acme.example";
    const LOCAL: &str = "http://127.0.0.1:1";
    let world = World::new().await;
    for (url, key, live, refusal) in [
        (REAL, "AQEyhmfx", false, "pass --live"),
        (REAL, "sk_a1b2c3", false, "pass --live"),
        (REAL, "AQEyhmfx", true, ""),
        (REAL, "test_a1b2c3", false, ""),
        (REAL, "sk_sbox_a1b2c3", true, "this is a test key"),
        (TEST, "AQEyhmfx", false, ""),
        (TEST, "AQEyhmfx", true, "use the provider's live URL"),
        (LOCAL, "AQEyhmfx", false, ""),
        (LOCAL, "live_a1b2c3", false, "pass --live"),
    ] {
        let config = GateConfig {
            endpoint: url.parse().expect("a URL"),
            key: SecretKey::of_any_provider(key).expect("a key"),
            live,
            ..config(&world, &format!("test_url = \"{TEST}/\""))
        };
        // A new gate connects to nothing.
        let said = Gate::new(Env::real(), config)
            .err()
            .map(|error| error.to_string())
            .unwrap_or_default();
        assert!(
            said.contains(refusal) && said.is_empty() == refusal.is_empty(),
            "{url} {key} {live}: {said}"
        );
    }
}
