//! Lists show every charge immediately, and whether it was refunded.

use std::time::Duration;

use serde_json::{Value, json};

use crate::support::{PAYMENT_INTENTS, TestClient, charge_form};

const WITH_CHARGES: &str = "expand[]=data.latest_charge";

async fn pay(client: &TestClient, customer: &str, invoice: &str) -> Value {
    let body = charge_form(invoice) + "&customer=" + customer;
    let paid = client.post(PAYMENT_INTENTS, &body).await;
    assert_eq!(paid.text("/status"), "succeeded");
    paid.body
}

/// The invoice ids of a list's objects, in order.
async fn invoices(client: &TestClient, path: &str) -> Vec<String> {
    let list = client.get(path).await;
    assert_eq!(list.status, 200, "{path}");
    let names = list.listed("/metadata/invoice_id");
    names.into_iter().map(str::to_owned).collect()
}

#[tokio::test]
async fn a_customers_payments_are_listed_immediately_newest_first_with_their_charges() {
    // Search finds nothing for an hour, so the lists must not depend on it.
    let client = TestClient::with(|settings| settings.search_lag = Duration::from_hours(1)).await;
    for id in ["cus_a", "cus_b"] {
        let body = format!("id={id}");
        let made = client.post("/_config/customers", &body).await;
        assert_eq!(made.status, 200);
    }
    let first = pay(&client, "cus_a", "inv-1").await;
    pay(&client, "cus_b", "inv-2").await;
    pay(&client, "cus_a", "inv-3").await;
    for path in [PAYMENT_INTENTS, "/v1/charges"] {
        let mine = format!("{path}?customer=cus_a");
        assert_eq!(invoices(&client, &mine).await, ["inv-3", "inv-1"]);
    }

    let second = first["created"].as_u64().expect("a time");
    for (filter, found) in [
        (format!("created[gte]={second}"), 2),
        (format!("created[gt]={}", second + 3_600), 0),
        (format!("created[lt]={second}"), 0),
        (
            format!("created[gte]={second}&created[lte]={}", second + 3_600),
            2,
        ),
        (format!("created[gte]={second}&created[lt]={second}"), 0),
    ] {
        let path = format!("{PAYMENT_INTENTS}?customer=cus_a&limit=100&{filter}");
        assert_eq!(invoices(&client, &path).await.len(), found, "{filter}");
        let path = format!("/v1/charges?{filter}");
        assert_eq!(invoices(&client, &path).await.is_empty(), found == 0);
    }

    let bare = client.get(PAYMENT_INTENTS).await;
    assert!(bare.text("/data/0/latest_charge").starts_with("ch_"));
    let whole = client
        .get(&format!("{PAYMENT_INTENTS}?{WITH_CHARGES}"))
        .await;
    let charge = &whole.body["data"][0]["latest_charge"];
    assert_eq!(charge["id"], bare.body["data"][0]["latest_charge"]);
    assert_eq!(
        (&charge["refunded"], &charge["amount_refunded"]),
        (&json!(false), &json!(0))
    );
}

#[tokio::test]
async fn no_more_is_refunded_than_was_paid() {
    let client = TestClient::new().await;
    let made = client.post("/_config/customers", "id=cus_a").await;
    assert_eq!(made.status, 200);
    let by_intent = pay(&client, "cus_a", "inv-1").await;
    let by_charge = pay(&client, "cus_a", "inv-2").await;
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let refunds = [
        format!("payment_intent={}&reason=duplicate", text(&by_intent["id"])),
        format!("charge={}&amount=1500", text(&by_charge["latest_charge"])),
    ];
    for refund in &refunds {
        let given_back = client.post_keyed("/v1/refunds", Some(refund), refund).await;
        assert_eq!(given_back.text("/status"), "succeeded", "{given_back:?}");
        assert_eq!(given_back.body["amount"], 1500);
        assert!(
            client
                .post_keyed("/v1/refunds", Some(refund), refund)
                .await
                .replayed
        );
        let twice = client.post("/v1/refunds", refund).await;
        assert_eq!(twice.text("/error/code"), "charge_already_refunded");
    }
    let list = client
        .get(&format!("{PAYMENT_INTENTS}?customer=cus_a&{WITH_CHARGES}"))
        .await;
    for intent in list.body["data"].as_array().expect("a list") {
        assert_eq!(
            intent["status"], "succeeded",
            "a refund must not change the status"
        );
        assert_eq!(intent["latest_charge"]["refunded"], true);
        assert_eq!(intent["latest_charge"]["amount_refunded"], 1500);
    }
    assert_eq!(client.charge_statuses("inv-1").await, ["succeeded"]);
    let books = client.get("/_config/books").await;
    assert_eq!(books.body["totals"]["refunded"], 2);

    let unpaid = client.intent("inv-3").await;
    let part = pay(&client, "cus_a", "inv-4").await;
    for (body, status) in [
        (format!("payment_intent={unpaid}"), 400),
        (
            format!("payment_intent={}&amount=1501", text(&part["id"])),
            400,
        ),
        ("payment_intent=pi_nobody".to_owned(), 404),
        ("charge=ch_nobody".to_owned(), 404),
        (String::new(), 400),
    ] {
        let refused = client.post("/v1/refunds", &body).await;
        assert_eq!(refused.status, status, "{body}");
    }
}

/// The amounts and statuses in a list of refunds or disputes.
async fn returns(client: &TestClient, path: &str) -> String {
    let list = client.get(path).await;
    list.body["data"]
        .as_array()
        .expect("a list")
        .iter()
        .map(|object| format!("{} {}", object["amount"], object["status"]))
        .collect::<Vec<_>>()
        .join(", ")
        .replace('"', "")
}

#[tokio::test]
async fn parts_of_a_payment_go_back_with_their_dates_and_events() {
    let client = TestClient::new().await;
    let form = charge_form("inv-1") + "&at=100";
    let paid = client.post("/_config/v1/payment_intents", &form).await;
    let intent = paid.text("/id");
    let charge = paid.text("/latest_charge");
    client.post("/_config/events", "").await;
    let refund = async |form: &str| {
        let form = format!("payment_intent={intent}&{form}");
        client.post("/_config/v1/refunds", &form).await
    };
    let bank = format!("/_config/return/{intent}");

    refund("amount=100&at=200").await;
    let second = refund("amount=200&at=300").await;
    let failure = format!("/_config/fail_refund/{}", second.text("/id"));
    client.post(&failure, "").await;
    client
        .post(&bank, "amount=400&status=under_review&at=400")
        .await;
    assert_eq!(
        refund("amount=1").await.text("/error/code"),
        "charge_disputed"
    );
    client.post(&bank, "status=lost").await;
    client.post(&bank, "amount=50&status=won&at=500").await;
    assert_eq!(refund("at=600").await.body["amount"], 1000);

    for (path, expected) in [
        (
            format!("/v1/refunds?charge={charge}"),
            "1000 succeeded, 200 failed, 100 succeeded",
        ),
        ("/v1/refunds?created[lt]=300".to_owned(), "100 succeeded"),
        (
            format!("/v1/disputes?payment_intent={intent}"),
            "50 won, 400 lost",
        ),
        ("/v1/disputes?created[gte]=500".to_owned(), "50 won"),
    ] {
        assert_eq!(returns(&client, &path).await, expected, "{path}");
    }
    let charge = &client.get("/_config/objects").await.body["charges"][0];
    let fields = ["created", "amount_refunded", "refunded", "disputed"].map(|name| &charge[name]);
    assert_eq!(json!(fields), json!([100, 1100, false, true]));
    assert_eq!(client.charge_statuses("inv-1").await, ["succeeded"]);
    let events = client.post("/_config/events", "").await.body;
    let count = |kind: &str| {
        events
            .as_array()
            .expect("a list")
            .iter()
            .filter(|event| event["type"] == kind)
            .count()
    };
    let kinds = ["charge.refunded", "refund.updated", "charge.dispute.closed"];
    assert_eq!(kinds.map(count), [3, 1, 2]);
}

#[tokio::test]
async fn a_dispute_shows_the_money_that_it_has_moved() {
    let client = TestClient::new().await;
    let form = charge_form("inv-1");
    let paid = client.post("/_config/v1/payment_intents", &form).await;
    let bank = format!("/_config/return/{}", paid.text("/id"));
    for (form, expected) in [
        ("amount=400&status=warning_needs_response", json!([])),
        ("status=needs_response", json!([-400])),
        ("status=won", json!([-400, 400])),
        ("status=won", json!([-400, 400])),
        ("status=lost", json!([-400, 400, -400])),
        ("reinstated=100", json!([-400, 400, -400, 100])),
    ] {
        let dispute = client.post(&bank, form).await.body;
        let moved = dispute["balance_transactions"].as_array().expect("a list");
        let amounts: Vec<_> = moved.iter().map(|moved| &moved["amount"]).collect();
        assert_eq!(json!(amounts), expected, "{form}");
        assert_eq!(dispute["amount"], 400);
        assert!(dispute["evidence"].is_object() && dispute["evidence_details"].is_object());
    }
}
