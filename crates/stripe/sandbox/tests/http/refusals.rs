//! Requests that are refused before any card is charged: rate limits, invalid API keys and amounts.

use std::time::Duration;

use billing_sandbox::Limits;

use crate::support::{HttpResponse, PAYMENT_INTENTS, TestClient};

fn limit_headers(response: &HttpResponse) -> [Option<&str>; 3] {
    [
        "retry-after",
        "stripe-should-retry",
        "stripe-rate-limited-reason",
    ]
    .map(|name| response.header(name))
}

#[tokio::test]
async fn a_rate_limited_request_is_not_executed_and_its_key_can_be_used_again() {
    let mut client = TestClient::with_faults("rate=2").await;
    for invoice in ["inv-1", "inv-2"] {
        let paid = client.charge(Some(invoice), invoice).await;
        assert_eq!(paid.status, 200);
        assert_eq!(limit_headers(&paid), [None, Some("false"), None]);
    }
    let refused = client.charge(Some("inv-3"), "inv-3").await;
    assert_eq!(refused.refusal(), (429, "rate_limit"));
    assert_eq!(
        limit_headers(&refused),
        [Some("1"), Some("false"), Some("global-rate")]
    );
    assert_eq!(
        client.get("/v1/charges").await.status,
        429,
        "GET requests must count, too"
    );
    assert!(client.charge_statuses("inv-3").await.is_empty());

    let ours = client.auth.replace("Bearer sk_test_other".to_owned());
    let other = client.charge(Some("inv-4"), "inv-4").await;
    assert_eq!(other.status, 200, "another account has its own limit");
    client.auth = ours;
    tokio::time::sleep(Duration::from_secs(1)).await; // The time in Retry-After.
    let paid = client.charge(Some("inv-3"), "inv-3").await;
    assert_eq!((paid.status, paid.replayed), (200, false));
    assert_eq!(client.charge_statuses("inv-3").await, ["succeeded"]);
}

#[tokio::test]
async fn refuse_all_refuses_every_request_until_it_is_switched_off() {
    let client = TestClient::new().await;
    let set = async |faults: &str| {
        let changed = client.post("/_config/faults", faults).await;
        assert_eq!(changed.status, 200, "{faults}");
    };
    for (status, code) in [(401, "api_key_expired"), (403, ""), (429, "rate_limit")] {
        set(&format!("refuse_all={status}&retry_after_s=30")).await;
        for _ in 0..2 {
            let refused = client.charge(Some("k"), "inv-1").await;
            assert_eq!(refused.refusal(), (status, code));
            assert_eq!(refused.text("/error/type"), "invalid_request_error");
            let retry_after = (status == 429).then_some("30");
            assert_eq!(refused.header("retry-after"), retry_after);
        }
        assert_eq!(client.get(PAYMENT_INTENTS).await.status, status);
    }
    set("retry_after_s=0").await;
    let refused = client.get(PAYMENT_INTENTS).await;
    assert_eq!(
        limit_headers(&refused),
        [None, Some("false"), Some("global-rate")]
    );
    assert!(client.charge_statuses("inv-1").await.is_empty());
    set("refuse_all=0").await;
    let paid = client.charge(Some("k"), "inv-1").await;
    assert_eq!((paid.status, paid.replayed), (200, false));

    let unknown = client.post("/_config/faults", "refuse_all=418").await;
    assert_eq!(unknown.text("/error/param"), "refuse_all");
}

#[tokio::test]
async fn an_error_shows_only_the_end_of_the_api_key() {
    let mut client = TestClient::with_faults("refuse_all=401").await;
    client.auth = Some("Bearer sk_test_51AbcdefGhij".to_owned());
    let expired = client.get(PAYMENT_INTENTS).await;
    assert_eq!(
        expired.text("/error/message"),
        "Expired API Key provided: sk_test_********Ghij"
    );
    client.set_faults("refuse_all=403");
    let refused = client.get(PAYMENT_INTENTS).await;
    let message = refused.text("/error/message");
    assert!(message.contains("'sk_test_********Ghij' does not have the required permissions"));
}

#[tokio::test]
async fn a_key_stores_the_refusal_of_an_amount_below_stripes_minimum() {
    let client = TestClient::with(|settings| settings.amount_limits = Limits::Stripe).await;
    let body = "amount=49&currency=usd";
    for replayed in [false, true] {
        let refused = client.post_keyed(PAYMENT_INTENTS, Some("k"), body).await;
        assert_eq!(refused.refusal(), (400, "amount_too_small"));
        assert_eq!(refused.replayed, replayed);
    }
    let taken = client.post(PAYMENT_INTENTS, "amount=30&currency=gbp").await;
    assert_eq!(taken.status, 200);
}
