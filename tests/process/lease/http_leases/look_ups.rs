//! The look-up before each permission over HTTP: its ticket, its list, and the outcome `no_answer`.

use anyhow::{Context, Result};
use serde_json::{Value, json};

use super::charges::{finish, permission, post, refusal, report};
use super::payments::{begin_with_look_up, permission_after_look_up, state_after};
use super::{begin, problem, start, with};

/// Returns the answer `all` to the ticket of a new Begin.
async fn list(node: &str, invoice_id: &str, found: Value) -> Result<Value> {
    let asked = refusal(node, &begin_with_look_up(invoice_id)).await?;
    Ok(
        json!({"key": asked["key"], "ticket": asked["look_up_ticket"], "answer": "all", "found": found}),
    )
}

async fn own_invoice(node: &str, invoice_id: &str) -> Result<Value> {
    let name = json!({"invoice_id": invoice_id});
    post(node, "get-own-invoice", &name).await?.ok()?.json()
}

#[tokio::test]
async fn the_ticket_and_the_permission_name_the_customer_and_the_currency() -> Result<()> {
    let (_folder, cluster) = start(1, &[]).await?;
    let node = &cluster.http_address(1);
    let asked = refusal(node, &begin_with_look_up("inv-7")).await?;
    assert!(asked["reason"] == "not_before" && asked["wait_ms"] == 0);
    assert!(asked["customer_id"] == "cus_42" && asked["currency"] == "EUR");

    let nothing = list(node, "inv-7", json!([])).await?;
    let state = state_after(node, "answer-look-up", &nothing).await?;
    assert!(state.get("customer_id").is_none(), "{state}");
    let granted = permission(node, &begin_with_look_up("inv-7")).await?;
    assert_eq!(granted["invoice_id"], "inv-7");
    for field in ["key", "reference", "customer_id", "currency"] {
        assert_eq!(granted[field], asked[field], "{field}");
    }
    Ok(())
}

#[tokio::test]
async fn each_status_of_a_list_reaches_the_ledger_in_any_order() -> Result<()> {
    const AT_MS: u64 = 1_767_916_800_000;
    let (_folder, cluster) = start(1, &[]).await?;
    let node = &cluster.http_address(1);
    let granted = permission_after_look_up(node, "inv-7").await?;
    finish(node, &report(&granted, "no_answer")).await?;
    let mut found = [
        json!({"status": "failed", "code": 51, "payment_id": "pay_0"}),
        json!({"status": "pending", "expected_in_ms": 1_000, "currency": "EUR"}),
        json!({"status": "succeeded", "amount_minor": 4_900, "currency": "EUR"}),
        json!({"status": "returned", "id": "dp_1", "amount_minor": 4_900}),
        json!({"status": "reversed", "id": "dp_1"}),
        json!({"status": "refunded", "id": "rf_1", "amount_minor": 900, "purpose": "goodwill"}),
    ];
    for (hour, item) in (0..).zip(&mut found) {
        if item["payment_id"].is_null() {
            item["payment_id"] = json!("pay_1");
        }
        item["reference"] = granted["reference"].clone();
        item["at_unix_ms"] = json!(AT_MS + hour * 3_600_000);
    }
    found.reverse();
    let all = list(node, "inv-7", json!(found)).await?;
    for _ in 0..2 {
        let state = state_after(node, "answer-look-up", &all).await?;
        assert!(
            state["reason"] == "paid" && state["needs_person"] == false,
            "{state}"
        );
    }
    let invoice = own_invoice(node, "inv-7").await?;
    let sums = ["paid_minor", "returned_minor", "refunded_minor"].map(|sum| &invoice[sum]);
    assert_eq!(sums, [4_900, 0, 900], "{invoice}");
    Ok(())
}

#[tokio::test]
async fn a_payment_without_a_reference_pays_only_with_customer_currency_and_amount() -> Result<()> {
    let (_folder, cluster) = start(1, &[]).await?;
    let node = &cluster.http_address(1);
    for (left_out, reason) in [
        ("reference", "paid"),
        ("customer_id", "needs_person"),
        ("currency", "needs_person"),
        ("amount_minor", "needs_person"),
    ] {
        let payment = json!({"payment_id": format!("pay_{left_out}"), "status": "succeeded",
            "customer_id": "cus_42", "currency": "EUR", "amount_minor": 4_900});
        let found = json!([with(payment, left_out, Value::Null)]);
        let all = list(node, left_out, found).await?;
        let state = state_after(node, "answer-look-up", &all).await?;
        assert_eq!(state["reason"], reason, "{left_out}");
    }
    Ok(())
}

#[tokio::test]
async fn a_list_that_is_too_long_or_doubtful_is_no_answer() -> Result<()> {
    let (_folder, cluster) = start(1, &[]).await?;
    let node = &cluster.http_address(1);
    let failure = |nth: usize| json!({"payment_id": format!("pay_{nth}"), "status": "failed"});
    let failures = |count| (0..count).map(failure).collect::<Value>();
    let all = list(node, "inv-7", failures(200)).await?;
    for (field, value, words) in [
        ("found", failures(201), "at most 200"),
        ("found", Value::Null, "found"),
        ("found", json!([null]), "found"),
        ("found", json!([{"status": "succeeded"}]), "payment_id"),
        ("found", json!([{"payment_id": "pay_1"}]), "status"),
        (
            "found",
            json!([with(failure(1), "amount", 49)]),
            "unknown field `amount`",
        ),
        ("answer", json!("no_payment"), "only the answer all"),
    ] {
        let response = post(node, "answer-look-up", &with(all.clone(), field, value)).await?;
        let detail = problem(&response, 400, "invalid_request").context(words)?;
        assert!(detail.contains(words), "{words}: {detail}");
    }
    let state = refusal(node, &begin_with_look_up("inv-7")).await?;
    assert!(state["look_up_ticket"].is_string(), "{state}");

    state_after(node, "answer-look-up", &all).await?;
    permission(node, &begin_with_look_up("inv-7")).await?;
    Ok(())
}

#[tokio::test]
async fn a_pending_payment_in_another_currency_does_not_pay_the_invoice() -> Result<()> {
    let (_folder, cluster) = start(1, &[]).await?;
    let node = &cluster.http_address(1);
    for (currency, reason) in [("EUR", "paid"), ("CHF", "needs_person")] {
        let granted = permission(node, &begin(currency, "ana")).await?;
        let payment_id = format!("pay_{currency}");
        let pending = with(report(&granted, "pending"), "payment_id", &*payment_id);
        finish(node, &with(pending, "currency", currency)).await?;
        let news = json!({"invoice_id": currency, "payment_id": payment_id, "status": "succeeded"});
        let state = state_after(node, "report-payment", &news).await?;
        assert_eq!(state["reason"], reason, "{currency}");
    }
    Ok(())
}
