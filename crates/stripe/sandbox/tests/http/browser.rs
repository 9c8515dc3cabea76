//! A customer who pays in a browser, with a publishable key and a client secret.

use serde_json::Value;

use crate::support::{HttpResponse, PAYMENT_INTENTS, TestClient, VISA, charge_form};

/// The payment form of the invoice `inv-1`.
struct Page {
    browser: TestClient,
    intent: String,
    secret: String,
}

impl Page {
    async fn open() -> Page {
        let mut browser = TestClient::new().await;
        let intent = browser.intent("inv-1").await;
        let read = browser.get(&format!("{PAYMENT_INTENTS}/{intent}")).await;
        browser.auth = Some("Bearer pk_test_sandbox".to_owned());
        Page {
            browser,
            intent,
            secret: read.text("/client_secret").to_owned(),
        }
    }

    async fn pay(&self, card: &str) -> HttpResponse {
        let form = format!("client_secret={}&payment_method={card}", self.secret);
        self.browser.confirm(&self.intent, &form).await
    }

    fn challenge(&self, outcome: &str) -> Result<Value, Value> {
        let path = format!("/_config/authenticate/{}", self.intent);
        let sandbox_handle = self.browser.sandbox.sandbox_handle();
        sandbox_handle.configure(&path, &format!("outcome={outcome}"))
    }

    async fn status(&self) -> String {
        let Page { intent, secret, .. } = self;
        let path = format!("{PAYMENT_INTENTS}/{intent}?client_secret={secret}");
        self.browser.get(&path).await.text("/status").to_owned()
    }
}

const CHALLENGED: &str = "pm_card_authenticationRequired";
const UNEXPECTED_STATE: (u16, &str) = (400, "payment_intent_unexpected_state");

#[tokio::test]
async fn a_customer_tries_cards_until_one_pays_and_then_cannot_pay_again() {
    let page = Page::open().await;
    let declined = page.pay("pm_card_visa_chargeDeclined").await;
    assert_eq!(declined.refusal(), (402, "card_declined"));
    assert_eq!(page.status().await, "requires_payment_method");
    for (outcome, status) in [
        ("failure", "requires_payment_method"),
        ("success", "succeeded"),
    ] {
        let waiting = page.pay(CHALLENGED).await;
        assert_eq!(waiting.text("/status"), "requires_action");
        assert_eq!(waiting.body["last_payment_error"], Value::Null);
        page.challenge(outcome).expect("a challenge is open");
        assert_eq!(page.status().await, status);
    }
    assert_eq!(page.pay("pm_card_visa").await.refusal(), UNEXPECTED_STATE);
    let charges = page.browser.charge_statuses("inv-1").await;
    assert_eq!(charges, ["failed", "succeeded"]);
}

#[tokio::test]
async fn a_cancellation_ends_the_challenge_and_the_client_secret() {
    let page = Page::open().await;
    page.pay(CHALLENGED).await;
    let cancel = format!("{PAYMENT_INTENTS}/{}/cancel", page.intent);
    let sandbox_handle = page.browser.sandbox.sandbox_handle();
    sandbox_handle
        .execute("POST", &cancel, "")
        .expect("cancelled");
    page.challenge("success").expect_err("no challenge is open");
    assert_eq!(page.pay("pm_card_visa").await.refusal(), UNEXPECTED_STATE);
    assert!(page.browser.charge_statuses("inv-1").await.is_empty());
}

#[tokio::test]
async fn a_publishable_key_needs_the_client_secret_and_sees_no_merchant_fields() {
    let page = Page::open().await;
    let browser = &page.browser;
    let intent = &page.intent;
    let without = browser.confirm(intent, VISA).await;
    assert_eq!(without.refusal(), (400, "parameter_missing"));
    let wrong = format!("{VISA}&client_secret={intent}_secret_other");
    let wrong = browser.confirm(intent, &wrong).await;
    assert_eq!(wrong.refusal(), (400, "payment_intent_invalid_parameter"));
    for refused in [
        browser.get(PAYMENT_INTENTS).await,
        browser.post(PAYMENT_INTENTS, &charge_form("inv-2")).await,
    ] {
        assert_eq!(refused.refusal(), (403, "secret_key_required"));
    }

    let card = "type=card&card[number]=4242424242424242";
    let card = browser.post("/v1/payment_methods", card).await;
    let paid = page.pay(card.text("/id")).await;
    assert_eq!(paid.text("/status"), "succeeded");
    assert_eq!(paid.body.get("metadata"), None);
}
