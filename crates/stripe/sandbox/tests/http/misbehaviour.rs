//! Idempotency keys as Stripe documents them, and every injected fault. The books show the charges.

use std::time::Duration;

use futures::future::join_all;

use crate::support::{PAYMENT_INTENTS, TestClient, VISA, charge_form};

#[tokio::test]
async fn a_key_with_other_parameters_or_another_path_is_refused_without_a_charge() {
    let client = TestClient::new().await;
    client.charge(Some("k"), "inv-1").await;
    for (path, invoice) in [(PAYMENT_INTENTS, "inv-2"), ("/v1/customers", "inv-1")] {
        let other = client
            .post_keyed(path, Some("k"), &charge_form(invoice))
            .await;
        assert_eq!(other.status, 400);
        assert_eq!(other.text("/error/type"), "idempotency_error");
    }
    assert!(client.charge_statuses("inv-2").await.is_empty());
    let too_long = "k".repeat(256);
    assert_eq!(client.charge(Some(&too_long), "inv-3").await.status, 400);
}

#[tokio::test]
async fn each_account_has_its_own_idempotency_keys() {
    let mut client = TestClient::new().await;
    client.charge(Some("k"), "inv-1").await;
    client.auth = Some("Bearer sk_test_other".to_owned());
    assert!(!client.charge(Some("k"), "inv-1").await.replayed);
}

#[tokio::test]
async fn fifty_concurrent_requests_under_one_key_make_one_charge() {
    let client = TestClient::with_faults("delay_ms=30..60").await;
    let responses = join_all((0..50).map(|_| client.charge(Some("k"), "inv-1"))).await;
    let (done, refused): (Vec<_>, Vec<_>) = responses
        .iter()
        .partition(|response| response.status == 200);
    let executed = done.iter().filter(|response| !response.replayed);
    assert_eq!(executed.count(), 1);
    for response in &done {
        assert_eq!(response.text("/id"), done[0].text("/id"));
    }
    for response in refused {
        assert_eq!(response.refusal(), (409, "idempotency_key_in_use"));
    }
    assert_eq!(client.charge_statuses("inv-1").await, ["succeeded"]);
}

#[tokio::test]
async fn a_payment_intent_is_paid_once_even_if_keys_are_ignored() {
    let client = TestClient::with_faults("ignore_keys=true&delay_ms=0..20").await;
    let intent = client.intent("inv-1").await;
    let responses = join_all((0..50).map(|_| client.confirm(&intent, VISA))).await;
    let paid = responses.iter().filter(|response| response.status == 200);
    assert_eq!(paid.count(), 1);
    assert_eq!(client.charge_statuses("inv-1").await, ["succeeded"]);
}

#[tokio::test]
async fn a_charge_with_a_lost_response_is_replayed_under_its_key() {
    let client = TestClient::with_faults("lose_reply_every=2").await;
    let first = client.send("POST", "/v1/customers", None, "").await;
    let form = charge_form("inv-1");
    let second = client.send("POST", PAYMENT_INTENTS, Some("k"), &form).await;
    assert!(first.is_some() && second.is_none());
    assert_eq!(client.charge_statuses("inv-1").await, ["succeeded"]);
    let replay = client.charge(Some("k"), "inv-1").await;
    assert_eq!((replay.status, replay.replayed), (200, true));
    assert_eq!(client.charge_statuses("inv-1").await, ["succeeded"]);
}

#[tokio::test]
async fn a_request_is_executed_although_its_client_disconnects() {
    let client = TestClient::with_faults("delay_ms=150").await;
    let charge = client.charge(Some("k"), "inv-1");
    let hung_up = tokio::time::timeout(Duration::from_millis(50), charge).await;
    assert!(hung_up.is_err());
    client.wait_for_charges("inv-1", &["succeeded"]).await;
}

#[tokio::test]
async fn a_500_is_replayed_whether_or_not_the_request_was_executed() {
    for (faults, booked) in [
        ("error_before_share=1", Vec::<&str>::new()),
        ("error_after_share=1", vec!["succeeded"]),
    ] {
        let client = TestClient::with_faults(faults).await;
        let first = client.charge(Some("k"), "inv-1").await;
        assert_eq!((first.status, first.replayed), (500, false));
        assert_eq!(first.text("/error/type"), "api_error");
        client.set_faults("");
        let again = client.charge(Some("k"), "inv-1").await;
        assert_eq!((again.status, again.replayed), (500, true));
        assert_eq!(client.charge_statuses("inv-1").await, booked);
    }
}

#[tokio::test]
async fn a_request_may_be_executed_after_a_500_and_its_key_still_replays_the_500() {
    let client = TestClient::with_faults("complete_late_share=1&complete_late_ms=300").await;
    let unknown = client.charge(Some("k"), "inv-1").await;
    assert_eq!(unknown.status, 500);
    assert_eq!(unknown.header("stripe-should-retry"), Some("false"));
    assert!(
        client.charge_statuses("inv-1").await.is_empty(),
        "the charge was made too early"
    );
    let list = client.get(PAYMENT_INTENTS).await;
    assert_eq!(
        list.body["total_count"], 0,
        "a list must not contain it yet"
    );

    client.set_faults("");
    client.wait_for_charges("inv-1", &["succeeded"]).await;
    let list = client.get(PAYMENT_INTENTS).await;
    assert_eq!(list.text("/data/0/status"), "succeeded");
    let again = client.charge(Some("k"), "inv-1").await;
    assert_eq!((again.status, again.replayed), (500, true));
    assert_eq!(client.charge_statuses("inv-1").await, ["succeeded"]);
}

#[tokio::test]
async fn forgotten_objects_are_hidden_from_the_api_and_stay_in_the_books() {
    let client = TestClient::new().await;
    let paid = client.charge(None, "inv-1").await;
    let open = client.intent("inv-2").await;
    let forgotten = client.post("/_config/forget_objects", "").await;
    assert_eq!(forgotten.body["forgotten"], 2);
    let search = "search?query=metadata%5B%27invoice_id%27%5D%3A%27inv-1%27";
    for path in [
        PAYMENT_INTENTS.to_owned(),
        "/v1/charges".to_owned(),
        format!("{PAYMENT_INTENTS}/{search}"),
        format!("/v1/charges/{search}"),
    ] {
        let found = client.get(&path).await;
        assert_eq!(found.body["data"], serde_json::json!([]), "{path}");
    }
    let gone = client.confirm(&open, VISA).await;
    assert_eq!(gone.refusal(), (404, "resource_missing"));
    let charge = client.get_charge(paid.text("/latest_charge")).await;
    assert_eq!(charge.status, 404);
    assert_eq!(client.charge_statuses("inv-1").await, ["succeeded"]);

    let new = client.charge(None, "inv-3").await;
    let list = client.get(PAYMENT_INTENTS).await;
    assert_eq!(list.body["total_count"], 1);
    assert_eq!(list.text("/data/0/id"), new.text("/id"));
    assert_eq!(client.sandbox.sandbox_handle().forget_objects(), 1);
}

#[tokio::test]
async fn a_request_with_a_forgotten_key_charges_again() {
    let client =
        TestClient::with(|settings| settings.key_retention = Duration::from_millis(200)).await;
    client.charge(Some("k"), "inv-1").await;
    assert!(client.charge(Some("k"), "inv-1").await.replayed);
    tokio::time::sleep(Duration::from_millis(250)).await; // Longer than the retention.
    assert!(!client.charge(Some("k"), "inv-1").await.replayed);
    let forgotten = client.post("/_config/forget_keys", "").await;
    assert_eq!(forgotten.body["forgotten"], 1);
    assert!(!client.charge(Some("k"), "inv-1").await.replayed);
    assert_eq!(client.charge_statuses("inv-1").await.len(), 3);
}

#[tokio::test]
async fn a_forgotten_decline_is_executed_again() {
    let client = TestClient::with_faults("forget_declines=true&decline_share=1").await;
    assert_eq!(client.charge(Some("k"), "inv-1").await.status, 402);
    let change = async |form: &str| client.post("/_config/faults", form).await;
    let changed = change("decline_share=0").await;
    assert_eq!(
        changed.body["forget_declines"], true,
        "an update must keep faults that it does not name"
    );
    assert_eq!(client.charge(Some("k"), "inv-1").await.status, 200);
    for (form, param) in [("decline_share=2", "decline_share"), ("delay=2", "delay")] {
        let refused = change(form).await;
        assert_eq!(refused.status, 400);
        assert_eq!(refused.text("/error/param"), param);
    }
}

#[tokio::test]
async fn a_request_with_a_garbled_response_was_executed() {
    let client = TestClient::with_faults("garble_share=1").await;
    let response = client.charge(Some("k"), "inv-1").await;
    assert!(response.body.is_null(), "not JSON");
    assert_eq!(client.charge_statuses("inv-1").await, ["succeeded"]);
}

#[tokio::test]
async fn the_same_seed_injects_the_same_faults() {
    let mut runs = Vec::new();
    for _ in 0..2 {
        let client = TestClient::with(|settings| settings.seed = 3053).await;
        client.set_faults("error_before_share=0.3&decline_share=0.3");
        let mut statuses = Vec::new();
        for _ in 0..40 {
            statuses.push(client.charge(None, "inv-1").await.status);
        }
        runs.push(statuses);
    }
    assert_eq!(runs[0], runs[1]);
    for status in [200, 402, 500] {
        assert!(runs[0].contains(&status), "{:?}", runs[0]);
    }
}
