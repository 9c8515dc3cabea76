//! Customers, their default payment methods, and customer ids that a test chooses.

use serde_json::Value;

use crate::support::{HttpResponse, TestClient};

const CUSTOMERS: &str = "/v1/customers";
const DEFAULT: &str = "invoice_settings[default_payment_method]";
const EXPANDED: &str = "expand[]=invoice_settings.default_payment_method";

fn default_of(customer: &HttpResponse) -> &str {
    customer.text("/invoice_settings/default_payment_method")
}

#[tokio::test]
async fn a_customers_default_method_is_returned_as_an_id_or_expanded() {
    let client = TestClient::new().await;
    let body = format!("name=Ana&payment_method=pm_card_visa&{DEFAULT}=pm_card_visa");
    let ana = client.post_keyed(CUSTOMERS, Some("k"), &body).await;
    let method = default_of(&ana).to_owned();
    assert!(
        method.starts_with("pm_") && method != "pm_card_visa",
        "{ana:?}"
    );

    let path = format!("{CUSTOMERS}/{}", ana.text("/id"));
    assert_eq!(default_of(&client.get(&path).await), method);
    let whole = client.get(&format!("{path}?{EXPANDED}")).await;
    let card = &whole.body["invoice_settings"]["default_payment_method"];
    assert_eq!(card["id"], method.as_str());
    assert_eq!(card["customer"], ana.text("/id"));
    assert_eq!(card["card"]["last4"], "4242");

    let charge = format!(
        "amount=900&currency=eur&customer={}&payment_method={method}&confirm=true&off_session=true",
        ana.text("/id")
    );
    let paid = client.post("/v1/payment_intents", &charge).await;
    assert_eq!(paid.text("/status"), "succeeded");
}

#[tokio::test]
async fn a_default_method_can_be_changed_and_cleared_and_must_be_attached_to_the_customer() {
    let client = TestClient::new().await;
    let ana = client.post(CUSTOMERS, "metadata[a]=1").await;
    let path = format!("{CUSTOMERS}/{}", ana.text("/id"));
    assert_eq!(
        ana.body["invoice_settings"]["default_payment_method"],
        Value::Null
    );

    let attach = format!("customer={}", ana.text("/id"));
    let attached = "/v1/payment_methods/pm_card_mastercard/attach";
    let card = client.post(attached, &attach).await;
    let change = format!("{DEFAULT}={}&metadata[b]=2&metadata[a]=", card.text("/id"));
    let changed = client.post(&path, &change).await;
    assert_eq!(default_of(&changed), card.text("/id"));
    assert_eq!(changed.body["metadata"], serde_json::json!({ "b": "2" }));
    let named = client.post(&path, "name=Ana").await;
    assert_eq!(
        default_of(&named),
        card.text("/id"),
        "an update must keep fields that it does not name"
    );

    for refused in [
        client.post(&path, &format!("{DEFAULT}=pm_card_visa")).await,
        client.post(CUSTOMERS, &change).await,
    ] {
        assert_eq!(refused.status, 400);
        assert_eq!(refused.text("/error/param"), DEFAULT);
    }
    let cleared = client.post(&path, &format!("{DEFAULT}=")).await;
    assert_eq!(
        cleared.body["invoice_settings"]["default_payment_method"],
        Value::Null
    );
    let nobody = client.post("/v1/customers/cus_nobody", "name=Ana").await;
    assert_eq!(nobody.status, 404);
}

#[tokio::test]
async fn a_test_can_choose_a_customers_id() {
    let client = TestClient::new().await;
    let config = "/_config/customers";
    let body = format!("id=cus-7&payment_method=pm_usBankAccount&{DEFAULT}=pm_usBankAccount");
    let made = client.post(config, &body).await;
    assert_eq!(made.text("/id"), "cus-7");
    let found = client.get("/v1/customers/cus-7").await;
    assert_eq!(found.body, made.body);
    let again = client.post(config, &body).await;
    assert_eq!(again.text("/error/code"), "resource_already_exists");
    for odd in ["id=a/b", "id=", "name=Ana", "id=a%20b"] {
        let refused = client.post(config, odd).await;
        assert_eq!(refused.text("/error/param"), "id", "{odd}");
    }

    // If attaching the card is declined, no customer is created.
    let broke = "id=cus-8&payment_method=pm_card_chargeDeclined";
    assert_eq!(client.post(config, broke).await.status, 402);
    assert_eq!(client.get("/v1/customers/cus-8").await.status, 404);

    // The same through `SandboxHandle::configure`, without a connection.
    let sandbox_handle = client.sandbox.sandbox_handle();
    let made = sandbox_handle
        .configure(config, "id=cus-9")
        .expect("a new id");
    assert_eq!(made["object"], "customer");
    let refused = sandbox_handle
        .configure(config, "id=cus-9")
        .expect_err("taken");
    assert_eq!(refused["error"]["code"], "resource_already_exists");
    assert!(sandbox_handle.configure(CUSTOMERS, "name=Ana").is_err());
}

#[tokio::test]
async fn a_deleted_customer_can_be_read_and_not_charged() {
    let client = TestClient::new().await;
    let customer = client.customer().await;
    let path = format!("/v1/customers/{customer}");
    let deleted = client.send("DELETE", &path, None, "").await;
    assert_eq!(deleted.expect("a response").status, 200);
    assert_eq!(client.get(&path).await.body["deleted"], true);
    let form = format!("amount=1500&currency=usd&customer={customer}");
    let refused = client.post("/v1/payment_intents", &form).await;
    assert_eq!(refused.refusal(), (400, "resource_missing"));
}

#[tokio::test]
async fn a_saved_card_can_expire_under_its_id() {
    let client = TestClient::new().await;
    client.post("/_config/payment_methods", "id=pm_7").await;
    let charge = "amount=900&currency=eur&payment_method=pm_7&confirm=true";
    let paid = client.post("/v1/payment_intents", charge).await;
    assert_eq!(paid.text("/status"), "succeeded");

    let path = "/_config/payment_methods/pm_7";
    let unknown = client.post(path, "like=pm_card_unknown").await;
    assert_eq!(unknown.text("/error/param"), "like");
    let expired = "like=pm_card_chargeDeclinedExpiredCard";
    assert_eq!(client.post(path, expired).await.text("/card/last4"), "4242");
    let declined = client.post("/v1/payment_intents", charge).await;
    assert_eq!(declined.text("/error/code"), "expired_card");
}
