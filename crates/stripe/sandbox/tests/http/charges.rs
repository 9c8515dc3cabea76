//! The older Charges API: each request charges at once, and only its idempotency key prevents a
//! second charge.

use std::time::Duration;

use crate::support::{HttpResponse, TestClient};

const CHARGES: &str = "/v1/charges";
const VISA: &str = "tok_visa";
const NO_FUNDS: &str = "tok_visa_chargeDeclinedInsufficientFunds";

fn charge_form(invoice: &str, source: &str) -> String {
    format!(
        "amount=1500&currency=usd&source={source}&metadata[invoice_id]={invoice}&metadata[idempotency_key]=t.1.{invoice}"
    )
}

async fn charge(client: &TestClient, key: Option<&str>, source: &str) -> HttpResponse {
    let form = charge_form("inv-1", source);
    client.post_keyed(CHARGES, key, &form).await
}

async fn search(client: &TestClient, key: &str) -> HttpResponse {
    let query = format!("metadata['idempotency_key']:\"{key}\"");
    let found = client.search(CHARGES, &query).await;
    assert_eq!(found.status, 200, "{found:?}");
    found
}

#[tokio::test]
async fn a_charge_is_made_at_once_and_replayed_and_found_by_its_key() {
    let client = TestClient::new().await;
    let paid = charge(&client, Some("k"), VISA).await;
    assert_eq!(
        (paid.text("/object"), paid.text("/status")),
        ("charge", "succeeded")
    );
    assert_eq!(
        (&paid.body["amount"], &paid.body["payment_intent"]),
        (&1500.into(), &serde_json::Value::Null)
    );
    let again = charge(&client, Some("k"), VISA).await;
    assert!(again.replayed && again.body == paid.body);
    assert_eq!(client.charge_statuses("inv-1").await, ["succeeded"]);
    let id = paid.text("/id");
    let found = search(&client, "t.1.inv-1").await;
    assert_eq!(found.listed("/id"), [id]);
    assert_eq!(found.listed("/status"), ["succeeded"]);
    assert!(search(&client, "t.2.inv-1").await.listed("/id").is_empty());
    let one = client.get_charge(id).await;
    assert_eq!(one.body, paid.body);
}

#[tokio::test]
async fn the_same_request_with_another_key_charges_again() {
    let client = TestClient::new().await;
    for key in ["k1", "k2"] {
        charge(&client, Some(key), VISA).await;
    }
    assert_eq!(
        client.charge_statuses("inv-1").await,
        ["succeeded", "succeeded"]
    );
    assert_eq!(
        client.get("/_config/books").await.body["totals"]["charged_twice"],
        1
    );
}

#[tokio::test]
async fn a_decline_returns_402_and_is_replayed_unless_declines_are_forgotten() {
    for forget_declines in [false, true] {
        let faults = format!("forget_declines={forget_declines}");
        let client = TestClient::with_faults(&faults).await;
        let no = charge(&client, Some("k"), NO_FUNDS).await;
        assert_eq!(no.refusal(), (402, "card_declined"));
        assert_eq!(no.text("/error/type"), "card_error");
        assert_eq!(no.text("/error/decline_code"), "insufficient_funds");
        let failed = client.get_charge(no.text("/error/charge")).await;
        assert_eq!(failed.text("/status"), "failed");
        assert_eq!(failed.text("/failure_code"), "card_declined");
        assert_eq!(failed.text("/outcome/reason"), "insufficient_funds");
        let again = charge(&client, Some("k"), NO_FUNDS).await;
        assert_eq!(again.replayed, !forget_declines);
        let found = search(&client, "t.1.inv-1").await;
        assert_eq!(found.listed("/id").len(), 1 + usize::from(forget_declines));
    }
    let client = TestClient::with_faults("decline_share=1").await;
    let drawn = charge(&client, Some("k"), VISA).await;
    assert_eq!(drawn.status, 402);
}

#[tokio::test]
async fn search_has_a_lag_and_retrieval_has_none() {
    let client = TestClient::with(|settings| settings.search_lag = Duration::from_hours(1)).await;
    let paid = charge(&client, None, VISA).await;
    assert!(search(&client, "t.1.inv-1").await.listed("/id").is_empty());
    let one = client.get_charge(paid.text("/id")).await;
    assert_eq!(one.text("/status"), "succeeded");
}

#[tokio::test]
async fn a_bank_debit_is_pending_before_it_succeeds_or_fails() {
    for (source, ends) in [
        ("pm_usBankAccount", "succeeded"),
        ("pm_usBankAccount_insufficientFunds", "failed"),
    ] {
        let client =
            TestClient::with(|settings| settings.processing = Duration::from_millis(150)).await;
        let pending = charge(&client, Some("k"), source).await;
        assert_eq!(pending.text("/status"), "pending");
        client.wait_for_charges("inv-1", &[ends]).await;
        let replayed = charge(&client, Some("k"), source).await;
        assert!(replayed.replayed);
        assert_eq!(replayed.body, pending.body);
        let found = search(&client, "t.1.inv-1").await;
        assert_eq!(found.text("/data/0/status"), ends);
    }
}

#[tokio::test]
async fn invalid_parameters_are_named_and_quotes_in_a_search_are_escaped() {
    let client = TestClient::new().await;
    let forms = "currency=usd&source=tok_visa                         amount
        amount=1500&source=tok_visa                                  currency
        amount=1500&currency=usd                                     source
        amount=1500&currency=usd&source=tok_visa&capture=false       capture
        amount=1500&currency=usd&source=tok_visa&payment_method=pm_1 payment_method
        amount=1500&currency=usd&source=tok_visa&customer=cus_nobody customer";
    client.check_invalid(CHARGES, Some("k"), forms).await;
    // The key has stored none of these refusals.
    let mended = charge(&client, Some("k"), VISA).await;
    assert_eq!((mended.status, mended.replayed), (200, false));
    // A direct charge cannot ask the customer to authenticate.
    let absent = charge(&client, None, "tok_authenticationRequired").await;
    assert_eq!(absent.text("/error/code"), "authentication_required");
    let odd = charge_form("a%22b%5C", VISA);
    let paid = client.post(CHARGES, &odd).await;
    let found = search(&client, "t.1.a\\\"b\\\\").await;
    assert_eq!(found.listed("/id")[0], paid.text("/id"));
}
