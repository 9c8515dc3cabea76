//! The life of a payment over HTTP: pending, news, look-ups, and a permission that is given back.

use std::time::UNIX_EPOCH;

use anyhow::{Context, Result};
use billing_testkit::harness::{TIMEOUT, wait_for};
use serde_json::{Value, json};

use super::charges::{finish, permission, post, refusal, report};
use super::{begin, problem, start, with};

const HOUR_MS: u64 = 3_600_000;

/// A Begin of a caller with a look-up, whose time in flight is over at once.
pub fn begin_with_look_up(invoice_id: &str) -> Value {
    let mut body = begin(invoice_id, "ana");
    body["sends_reference"] = json!(true);
    body["has_look_up"] = json!(true);
    body["in_flight_ms"] = json!(1);
    body["send_window_ms"] = json!(1_000);
    body
}

pub async fn state_after(node: &str, route: &str, body: &Value) -> Result<Value> {
    Ok(post(node, route, body).await?.ok()?.json()?["state"].take())
}

/// Answers the look-up before a permission with "no payment", and returns that permission.
pub async fn permission_after_look_up(node: &str, invoice_id: &str) -> Result<Value> {
    let nothing = answer(node, invoice_id, "no_payment").await?;
    state_after(node, "answer-look-up", &nothing).await?;
    permission(node, &begin_with_look_up(invoice_id)).await
}

/// Leaves an attempt with the outcome `unknown` or `no_answer`, and returns its permission.
async fn lose_outcome(node: &str, invoice_id: &str, outcome: &str) -> Result<Value> {
    let granted = permission_after_look_up(node, invoice_id).await?;
    let mut lost = with(report(&granted, outcome), "detail", "time-out");
    // It proves nothing beside `unknown`, and `no_answer` implies it.
    lost["function_ended"] = json!(outcome == "unknown");
    finish(node, &lost).await?;
    Ok(granted)
}

/// Lets the look-up find a payment that was just made, so that its "no payment" counts.
async fn prove_look_up(node: &str) -> Result<()> {
    let granted = permission_after_look_up(node, "proof").await?;
    let charged = with(report(&granted, "charged"), "payment_id", "pay_proof");
    let paid = finish(node, &charged).await?;
    let found = json!({"key": paid["key"], "ticket": paid["look_up_ticket"], "answer": "charged",
        "payment_id": "pay_proof"});
    state_after(node, "answer-look-up", &found).await.map(drop)
}

/// Returns an answer with a ticket that was issued after the time in flight.
async fn answer(node: &str, invoice_id: &str, word: &str) -> Result<Value> {
    let asked = wait_for("a look-up counts", TIMEOUT, async || {
        let state = refusal(node, &begin_with_look_up(invoice_id)).await?;
        Ok((state["wait_ms"].as_u64().unwrap_or(0) == 0).then_some(state))
    })
    .await?;
    Ok(json!({"key": asked["key"], "ticket": asked["look_up_ticket"], "answer": word}))
}

/// Leaves the pending payment `pay_INVOICE`, and returns news about it that lacks a status.
async fn start_debit(node: &str, invoice_id: &str) -> Result<Value> {
    let granted = permission_after_look_up(node, invoice_id).await?;
    let payment_id = format!("pay_{invoice_id}");
    let mut pending = with(report(&granted, "pending"), "payment_id", &*payment_id);
    pending["expected_in_ms"] = json!(120 * HOUR_MS);
    pending["function_ended"] = json!(true);
    finish(node, &pending).await?;

    let reference = granted["reference"].as_str().context("no reference")?;
    assert_eq!(reference.len(), 20);
    let state = refusal(node, &begin(invoice_id, "ben")).await?;
    assert_eq!(state["reason"], "pending");
    assert!(state["key"] == granted["key"] && state["reference"] == reference);
    assert!(state["payment_id"] == payment_id && state.get("look_up_ticket").is_none());
    Ok(json!({"invoice_id": invoice_id, "payment_id": payment_id, "reference": reference}))
}

#[tokio::test]
async fn a_chargeback_that_has_only_the_day_of_the_win_is_listed() -> Result<()> {
    const MIDNIGHT_MS: u64 = 1_767_916_800_000;
    let (_folder, cluster) = start(1, &[]).await?;
    let node = &cluster.http_address(1);
    let granted = permission(node, &begin("inv-7", "ana")).await?;
    let charged = with(report(&granted, "charged"), "payment_id", "pay_1");
    finish(node, &charged).await?;
    let news = |status: &str, at_unix_ms: u64| {
        json!({"invoice_id": "inv-7", "payment_id": "pay_1", "status": status, "id": "dp_1",
            "amount_minor": 4_900, "at_unix_ms": at_unix_ms})
    };
    let day = json!({"first_unix_ms": MIDNIGHT_MS, "last_unix_ms": MIDNIGHT_MS + 24 * HOUR_MS - 1});
    for (body, needs_person) in [
        (news("returned", MIDNIGHT_MS - 100 * HOUR_MS), true),
        (news("reversed", MIDNIGHT_MS + 10 * HOUR_MS), false),
        // As an instant, midnight is older than the win.
        (news("returned", MIDNIGHT_MS), false),
        (with(news("returned", MIDNIGHT_MS), "day", day), true),
    ] {
        let state = state_after(node, "report-payment", &body).await?;
        assert_eq!(state["needs_person"], needs_person, "{body}");
    }
    Ok(())
}

#[tokio::test]
async fn news_ends_a_pending_payment_and_counts_once() -> Result<()> {
    let (_folder, cluster) = start(1, &[]).await?;
    let node = &cluster.http_address(1);
    for (id, fields, reason) in [
        ("a", json!({"status": "succeeded"}), "paid"),
        ("b", json!({"status": "pending"}), "pending"),
        ("c", json!({"status": "failed", "code": 51}), "not_before"),
        (
            "d",
            json!({"status": "failed", "never": true}),
            "needs_person",
        ),
        (
            "e",
            json!({"status": "succeeded", "amount_minor": 3_000}),
            "needs_person",
        ),
        (
            "f",
            json!({"status": "returned", "id": "rt_1", "amount_minor": 4_900}),
            "needs_person",
        ),
        (
            "g",
            json!({"status": "refunded", "id": "rf_1", "amount_minor": 4_900}),
            "paid",
        ),
    ] {
        let mut news = start_debit(node, id).await?;
        for (field, value) in fields.as_object().context("no fields")? {
            news[field] = value.clone();
        }
        for _ in 0..2 {
            let state = state_after(node, "report-payment", &news).await?;
            assert_eq!(state["reason"], reason, "{id}");
        }
        let state = refusal(node, &begin(id, "ben")).await?;
        assert_eq!(state["reason"], reason, "{id}");
    }
    let waiting = refusal(node, &begin("c", "ben")).await?;
    assert!(
        waiting["wait_ms"].as_u64() > Some(23 * HOUR_MS),
        "{waiting}"
    );
    Ok(())
}

#[tokio::test]
async fn a_won_chargeback_pays_the_invoice_until_the_bank_takes_the_money_again() -> Result<()> {
    let (_folder, cluster) = start(1, &[]).await?;
    let node = &cluster.http_address(1);
    let mut news = start_debit(node, "a").await?;
    news["id"] = json!("dp_1");
    news["amount_minor"] = json!(4_900);
    let now_ms = u64::try_from(UNIX_EPOCH.elapsed()?.as_millis())?;
    for (status, hours_ago, reason) in [
        ("returned", 3, "needs_person"),
        ("reversed", 2, "paid"),
        ("returned", 3, "paid"),
        ("returned", 1, "needs_person"),
    ] {
        news["status"] = json!(status);
        news["at_unix_ms"] = json!(now_ms - hours_ago * HOUR_MS);
        let state = state_after(node, "report-payment", &news).await?;
        assert_eq!(state["reason"], reason, "{status} {hours_ago}");
        assert_eq!(state["needs_person"], reason != "paid", "{state}");
    }
    Ok(())
}

#[tokio::test]
async fn a_look_up_finds_that_money_has_gone_back() -> Result<()> {
    let (_folder, cluster) = start(1, &[]).await?;
    let node = &cluster.http_address(1);
    for (word, reason) in [("returned", "needs_person"), ("refunded", "paid")] {
        let payment_id = start_debit(node, word).await?["payment_id"].take();
        let mut found = with(answer(node, word, word).await?, "payment_id", payment_id);
        found["id"] = json!("back_1");
        found["amount_minor"] = json!(4_900);
        let state = state_after(node, "answer-look-up", &found).await?;
        assert_eq!(state["reason"], reason, "{word}");
        let name = json!({"invoice_id": word});
        let invoice = post(node, "get-own-invoice", &name).await?.ok()?.json()?;
        assert_eq!(invoice[format!("{word}_minor")], 4_900, "{invoice}");
    }
    Ok(())
}

#[tokio::test]
async fn doubtful_news_is_refused() -> Result<()> {
    let (_folder, cluster) = start(1, &[]).await?;
    let node = &cluster.http_address(1);
    let mut returned = with(start_debit(node, "a").await?, "status", "returned");
    returned["id"] = json!("rt_1");
    returned["amount_minor"] = json!(4_900);
    for (field, value, words) in [
        ("status", json!("paid"), "expected one of `succeeded`"),
        ("payment_id", json!(true), "payment_id must be"),
        ("id", Value::Null, "id must be"),
        ("amount_minor", Value::Null, "amount_minor must be"),
        ("amount", json!(49), "unknown field `amount`"),
        ("checked", json!(true), "unknown field `checked`"),
    ] {
        let response = post(
            node,
            "report-payment",
            &with(returned.clone(), field, value),
        )
        .await?;
        let detail = problem(&response, 400, "invalid_request")?;
        assert!(detail.contains(words), "{field}: {detail}");
    }
    let in_seconds = with(
        with(returned, "status", "failed"),
        "at_unix_ms",
        1_798_000_000,
    );
    let response = post(node, "report-payment", &in_seconds).await?;
    assert!(problem(&response, 400, "invalid_request")?.contains("in milliseconds"));
    assert_eq!(
        refusal(node, &begin("a", "ben")).await?["reason"],
        "pending"
    );
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn only_a_plain_no_payment_after_no_answer_permits_a_new_attempt() -> Result<()> {
    let (_folder, cluster) = start(1, &[]).await?;
    let node = &cluster.http_address(1);
    prove_look_up(node).await?;
    let first = lose_outcome(node, "ended", "no_answer").await?;
    lose_outcome(node, "running", "unknown").await?;

    let nothing = answer(node, "ended", "no_payment").await?;
    let mut wrong = vec![
        json!({"key": nothing["key"], "ticket": nothing["ticket"]}),
        json!({"key": nothing["key"], "answer": "no_payment"}),
        with(nothing.clone(), "ticket", ""),
        with(nothing.clone(), "payment_id", "pay_1"),
        with(nothing.clone(), "outcome", "charged"),
    ];
    let words = [
        "",
        "none",
        "No_Payment",
        "not_charged",
        "unknown",
        "failed",
        "pending",
    ];
    let others = [Value::Null, json!(false), json!(3), json!({}), json!([])];
    for value in words.map(Value::from).into_iter().chain(others) {
        wrong.push(with(nothing.clone(), "answer", value));
    }
    for body in wrong {
        let response = post(node, "answer-look-up", &body).await?;
        problem(&response, 400, "invalid_request").with_context(|| body.to_string())?;
    }
    let state = refusal(node, &begin("ended", "ben")).await?;
    assert_eq!(state["reason"], "outcome_unknown");

    let state = state_after(node, "answer-look-up", &nothing).await?;
    assert!(
        state["reason"] == "not_before" && state["wait_ms"] == 0,
        "{state}"
    );
    let second = permission_after_look_up(node, "ended").await?;
    assert_ne!(second["reference"], first["reference"]);

    let nothing = answer(node, "running", "no_payment").await?;
    let state = state_after(node, "answer-look-up", &nothing).await?;
    assert_eq!(state["reason"], "outcome_unknown");
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_look_up_finds_a_payment_and_only_its_outcome_ends_a_pending_one() -> Result<()> {
    let (_folder, cluster) = start(1, &[]).await?;
    let node = &cluster.http_address(1);
    lose_outcome(node, "a", "unknown").await?;
    lose_outcome(node, "b", "no_answer").await?;
    for (id, word, payment_id, reason) in [
        ("a", "charged", Some("pay_a"), "paid"),
        ("b", "pending", Some("pay_b"), "pending"),
        ("b", "no_payment", None, "pending"),
        ("b", "failed", Some("pay_earlier"), "pending"),
        ("b", "failed", Some("pay_b"), "not_before"),
    ] {
        let found = with(answer(node, id, word).await?, "payment_id", payment_id);
        let state = state_after(node, "answer-look-up", &found).await?;
        assert_eq!(state["reason"], reason, "{id} {word}");
    }
    Ok(())
}

#[tokio::test]
async fn a_look_up_needs_the_time_in_flight_and_the_setting_of_the_attempt() -> Result<()> {
    let (_folder, cluster) = start(1, &[]).await?;
    let node = &cluster.http_address(1);
    let unstated = post(node, "begin", &with(begin("a", "ana"), "has_look_up", true)).await?;
    assert!(problem(&unstated, 400, "invalid_request")?.contains("in_flight_ms"));

    lose_outcome(node, "a", "no_answer").await?;
    for sends_reference in [false, true] {
        let body = with(begin_with_look_up("a"), "sends_reference", sends_reference);
        let state = refusal(node, &body).await?;
        assert_eq!(state["look_up_ticket"].is_string(), sends_reference);
    }
    Ok(())
}

#[tokio::test]
async fn a_permission_that_is_given_back_needs_no_person_and_is_not_given_again() -> Result<()> {
    let (_folder, cluster) = start(1, &[]).await?;
    let node = &cluster.http_address(1);
    let name =
        |body: &Value| json!({"invoice_id": body["invoice_id"], "request_id": body["request_id"]});
    let lost = begin("a", "ana");
    permission(node, &lost).await?;
    let state = state_after(node, "give-back", &name(&lost)).await?;
    assert_eq!(state["reason"], "not_before");
    assert!(
        state_after(node, "give-back", &name(&lost))
            .await?
            .is_null()
    );
    wait_for("the next caller may charge", TIMEOUT, async || {
        let response = post(node, "begin", &begin("a", "ben")).await?;
        Ok((response.status == 200).then_some(()))
    })
    .await?;

    let late = begin("b", "ana");
    assert!(
        state_after(node, "give-back", &name(&late))
            .await?
            .is_null()
    );
    problem(&post(node, "begin", &late).await?, 410, "lease_ended")?;
    Ok(())
}
