//! Behaviour that clients know from Stripe's API: PaymentIntents, cards, lists and errors.

use std::time::Duration;

use crate::support::{PAYMENT_INTENTS, TestClient, VISA, charge_form};
use serde_json::json;

#[tokio::test]
async fn a_customers_card_is_charged_once_and_the_charge_carries_the_metadata() {
    let client = TestClient::new().await;
    let customer = client
        .post("/v1/customers", "name=Ana&metadata[ours]=cust-1")
        .await;
    let card = client
        .post("/v1/payment_methods", "type=card&card[number]=4242424242424242&card[exp_month]=4&card[exp_year]=2040&card[cvc]=314")
        .await;
    let customer = customer.text("/id").to_owned();
    let card = card.text("/id").to_owned();
    let attached = client
        .post(
            &format!("/v1/payment_methods/{card}/attach"),
            &format!("customer={customer}"),
        )
        .await;
    assert_eq!(attached.text("/customer"), customer);
    let found = client.get(&format!("/v1/customers/{customer}")).await;
    assert_eq!(found.text("/metadata/ours"), "cust-1");

    let body = format!(
        "amount=1500&currency=USD&customer={customer}&payment_method={card}&confirm=true&off_session=true&metadata[invoice_id]=inv-1"
    );
    let paid = client
        .post_keyed(PAYMENT_INTENTS, Some("inv-1"), &body)
        .await;
    assert_eq!((paid.status, paid.text("/status")), (200, "succeeded"));
    let charge = client.get_charge(paid.text("/latest_charge")).await;
    assert_eq!(charge.text("/metadata/invoice_id"), "inv-1");
    assert_eq!(charge.text("/currency"), "usd");
    assert_eq!(charge.text("/payment_intent"), paid.text("/id"));
    assert_eq!(client.charge_statuses("inv-1").await, ["succeeded"]);

    let again = client.confirm(paid.text("/id"), VISA).await;
    assert_eq!(again.refusal(), (400, "payment_intent_unexpected_state"));
    assert_eq!(again.text("/error/payment_intent/status"), "succeeded");
    assert_eq!(client.charge_statuses("inv-1").await, ["succeeded"]);
}

#[tokio::test]
async fn a_decline_removes_the_method_and_an_update_clears_the_error() {
    let client = TestClient::new().await;
    let intent = client.intent("inv-1").await;
    client
        .confirm(&intent, "payment_method=pm_card_chargeDeclined")
        .await;
    let bare = client.confirm(&intent, "").await;
    assert_eq!(bare.refusal(), (400, "payment_intent_unexpected_state"));
    let path = format!("{PAYMENT_INTENTS}/{intent}");
    let updated = client.post(&path, "metadata[note]=called").await;
    assert_eq!(updated.body["last_payment_error"], json!(null));
    let found = client.search(PAYMENT_INTENTS, "metadata['note']:'called'");
    assert_eq!(found.await.listed("/metadata/invoice_id"), ["inv-1"]);
}

#[tokio::test]
async fn a_transfer_succeeds_when_all_of_its_money_has_arrived() {
    let client = TestClient::new().await;
    let intent = client.intent("inv-1").await;
    client
        .confirm(&intent, "payment_method=pm_sandbox_bankTransfer")
        .await;
    let path = format!("/_config/transfer/{intent}");
    let part = client.post(&path, "amount=500").await.body;
    let instructions = &part["next_action"]["display_bank_transfer_instructions"];
    assert_eq!(instructions["amount_remaining"], 1000);
    client.post(&path, "amount=1000").await;
    assert_eq!(client.charge_statuses("inv-1").await, ["succeeded"]);
}

#[tokio::test]
async fn an_authorization_is_captured_or_released() {
    let client = TestClient::new().await;
    for (step, status) in [("capture", "succeeded"), ("cancel", "released")] {
        let form = charge_form(step) + "&capture_method=manual";
        let held = client.post(PAYMENT_INTENTS, &form).await;
        assert_eq!(client.charge_statuses(step).await, ["authorized"]);
        let path = format!("{PAYMENT_INTENTS}/{}/{step}", held.text("/id"));
        client.post(&path, "").await;
        assert_eq!(client.charge_statuses(step).await, [status]);
    }
}

#[tokio::test]
async fn some_cards_are_declined_when_attached_and_some_only_when_charged() {
    let client = TestClient::new().await;
    let customer = client.customer().await;
    let attach = async |method: &str| {
        let path = format!("/v1/payment_methods/{method}/attach");
        let owner = format!("customer={customer}");
        client.post(&path, &owner).await
    };
    let at_once = attach("pm_card_chargeDeclined").await;
    assert_eq!(at_once.text("/error/code"), "card_declined");
    let later = attach("pm_card_chargeCustomerFail").await;
    assert_eq!(later.status, 200);
    let body = format!(
        "amount=900&currency=eur&customer={customer}&payment_method={}&confirm=true",
        later.text("/id")
    );
    let no = client.post(PAYMENT_INTENTS, &body).await;
    assert_eq!(no.text("/error/decline_code"), "generic_decline");
    let other = client.customer().await;
    let stolen = body.replace(&customer, &other);
    let refused = client.post(PAYMENT_INTENTS, &stolen).await;
    assert_eq!(refused.status, 400, "another customer's card");
}

#[tokio::test]
async fn a_card_that_needs_authentication_is_declined_off_session() {
    let client = TestClient::new().await;
    let intent = client.intent("inv-5").await;
    let card = "payment_method=pm_card_authenticationRequired";
    let absent = format!("{card}&off_session=true");
    let off = client.confirm(&intent, &absent).await;
    assert_eq!(off.refusal(), (402, "authentication_required"));
    let on = client.confirm(&intent, card).await;
    assert_eq!(on.text("/status"), "requires_action");
    assert_eq!(on.text("/next_action/type"), "use_stripe_sdk");
    let authenticate = format!("/_config/authenticate/{intent}");
    let failed = client.post(&authenticate, "outcome=failure").await;
    assert_eq!(
        failed.text("/last_payment_error/code"),
        "payment_intent_authentication_failure"
    );
    client.confirm(&intent, card).await;
    let passed = client.post(&authenticate, "outcome=success").await;
    assert_eq!(passed.text("/status"), "succeeded");
    assert_eq!(
        client.charge_statuses("inv-5").await,
        ["failed", "succeeded"]
    );
}

#[tokio::test]
async fn a_bank_debit_is_processing_before_it_succeeds_or_fails() {
    let client =
        TestClient::with(|settings| settings.processing = Duration::from_millis(150)).await;
    for (invoice, method, ending) in [
        ("inv-6", "pm_usBankAccount", "succeeded"),
        ("inv-7", "pm_usBankAccount_insufficientFunds", "failed"),
        ("inv-8", "pm_usBankAccount_processing", "pending"),
    ] {
        let intent = client.intent(invoice).await;
        let body = format!("payment_method={method}");
        let processing = client.confirm(&intent, &body).await;
        assert_eq!(processing.text("/status"), "processing");
        let again = client.confirm(&intent, VISA).await;
        assert_eq!(again.refusal(), (400, "payment_intent_unexpected_state"));
        client.wait_for_charges(invoice, &[ending]).await;
    }
}

#[tokio::test]
async fn lists_have_pages_and_filters_and_begin_with_the_newest() {
    let client = TestClient::new().await;
    let customer = client.customer().await;
    let mut charges = Vec::new();
    for number in 0..25 {
        let mut body = charge_form(&format!("inv-{number}"));
        if number % 5 == 0 {
            body += &format!("&customer={customer}");
        }
        let paid = client.post(PAYMENT_INTENTS, &body).await;
        charges.push(paid.text("/latest_charge").to_owned());
    }
    charges.reverse();
    let mut seen = Vec::new();
    let mut after = String::new();
    loop {
        let page = client.get(&format!("/v1/charges?limit=10{after}")).await;
        assert_eq!(page.body["total_count"], 25);
        seen.extend(page.listed("/id").into_iter().map(str::to_owned));
        let last = page.listed("/id").pop().expect("never an empty page here");
        after = format!("&starting_after={last}");
        if page.body["has_more"] == false {
            break;
        }
    }
    assert_eq!(seen, charges);
    let mine = client
        .get(&format!("/v1/charges?customer={customer}&limit=3"))
        .await
        .body;
    assert_eq!(
        (mine["total_count"].as_u64(), mine["has_more"].as_bool()),
        (Some(5), Some(true))
    );
    assert_eq!(mine["data"][0]["metadata"]["invoice_id"], "inv-20");
    let intents = client
        .get(&format!("/v1/payment_intents?customer={customer}"))
        .await
        .body;
    assert_eq!(intents["data"].as_array().map(Vec::len), Some(5));
    let nobody = client.get("/v1/charges?starting_after=ch_nobody").await;
    assert_eq!(nobody.text("/error/code"), "resource_missing");
    let too_many = client.get("/v1/charges?limit=101").await;
    assert_eq!(too_many.text("/error/param"), "limit");
}

#[tokio::test]
async fn search_finds_metadata_after_the_lag() {
    let client =
        TestClient::with(|settings| settings.search_lag = Duration::from_millis(300)).await;
    let intent = client.intent("inv-9").await;
    let query = "/v1/payment_intents/search?query=metadata%5B%27invoice_id%27%5D%3A%27inv-9%27";
    let early = client.get(query).await;
    assert_eq!(early.body["data"], json!([]), "the lag has not passed yet");
    let retrieved = client.get(&format!("/v1/payment_intents/{intent}")).await;
    assert_eq!(retrieved.status, 200, "retrieving must have no lag");
    tokio::time::sleep(Duration::from_millis(350)).await; // Longer than the lag.
    assert_eq!(client.get(query).await.text("/data/0/id"), intent);
    let succeeded = format!("{query}%20AND%20status%3A%27succeeded%27");
    assert_eq!(client.get(&succeeded).await.body["data"], json!([]));
    let malformed = "/v1/payment_intents/search?query=amount%3E5";
    assert_eq!(client.get(malformed).await.status, 400);
}

#[tokio::test]
async fn a_search_joins_up_to_ten_clauses_by_or_and_never_mixes_it_with_and() {
    let client = TestClient::new().await;
    for invoice in ["a", "b", "c", "a OR b"] {
        client.intent(&invoice.replace(' ', "+")).await;
    }
    let of = |invoice: &str| format!("metadata['invoice_id']:'{invoice}'");
    let a = of("a");
    let b = of("b");
    for (query, expected) in [
        (format!("{a} OR {b}"), Some(2)),
        (format!("{a} or {}", of("a OR b")), Some(2)),
        (format!("{a} {b}"), Some(0)),
        ([a.as_str(); 10].join(" OR "), Some(1)),
        ([a.as_str(); 11].join(" OR "), None),
        (format!("{a} OR {b} AND {a}"), None),
        (format!("{a} {b} OR {a}"), None),
        (format!("({a} OR {b})"), None),
        (format!("{a} OR"), None),
    ] {
        let response = client.search(PAYMENT_INTENTS, &query).await;
        let found = response.body["data"].as_array().map(Vec::len);
        let status = expected.map_or(400, |_| 200);
        assert_eq!((response.status, found), (status, expected), "{query}");
    }
}

#[tokio::test]
async fn an_invalid_request_is_refused_with_the_parameter_and_the_reason() {
    let mut client = TestClient::new().await;
    let forms = "currency=usd                         amount          parameter_missing
        amount=15.5&currency=usd                     amount          parameter_invalid_integer
        amount=0&currency=usd                        amount          parameter_invalid_integer
        amount=100000000&currency=usd                amount          amount_too_large
        amount=15&currency=dollars                   currency        parameter_invalid
        amount=15&currency=usd&amuont=16             amuont          parameter_unknown
        amount=15&currency=usd&customer=cus_nobody   customer        resource_missing
        amount=15&currency=usd&confirm=true          payment_method  parameter_missing
        amount=15&currency=usd&payment_method=pm_card_nobody  payment_method  resource_missing";
    client.check_invalid(PAYMENT_INTENTS, None, forms).await;
    assert_eq!(
        client.get("/v1/payment_intents/pi_nobody").await.status,
        404
    );
    assert_eq!(client.get("/v1/payouts").await.status, 404);
    let too_large = client.post(PAYMENT_INTENTS, &"a".repeat(70_000)).await;
    assert_eq!(too_large.status, 413);
    assert_eq!(
        client.get("/_config/books").await.body["totals"]["payment_intents"],
        0,
        "an invalid request created a PaymentIntent"
    );
    for auth in [None, Some("Bearer sk_live_real"), Some("Basic ???")] {
        client.auth = auth.map(str::to_owned);
        let response = client.post(PAYMENT_INTENTS, "amount=15&currency=usd").await;
        assert_eq!(response.status, 401, "{auth:?}");
        assert!(
            !response.body.to_string().contains("sk_live_real"),
            "an error must not contain the key"
        );
    }
    // The header that `curl -u sk_test_sandbox:` sends.
    client.auth = Some("Basic c2tfdGVzdF9zYW5kYm94Og==".to_owned());
    let accepted = client.post(PAYMENT_INTENTS, "amount=15&currency=usd").await;
    assert_eq!(accepted.status, 200);
}

#[tokio::test]
async fn the_journal_has_one_line_per_charge() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("books.jsonl");
    let client = TestClient::with(|settings| settings.journal = Some(path.clone())).await;
    let intent = client.intent("inv-10").await;
    client
        .confirm(&intent, "payment_method=pm_card_chargeDeclined")
        .await;
    client.confirm(&intent, VISA).await;
    let lines: Vec<serde_json::Value> = std::fs::read_to_string(&path)
        .expect("written")
        .lines()
        .map(|line| serde_json::from_str(line).expect("JSON"))
        .collect();
    assert_eq!(lines.len(), 2);
    assert_eq!(
        (&lines[0]["status"], &lines[1]["status"]),
        (&"failed".into(), &"succeeded".into())
    );
    assert_eq!(lines[1]["invoice_id"], "inv-10");
}
