//! The answers of Begin and Finish: to good requests, to repeats and to bad input.

use anyhow::{Context, Result};
use billing_testkit::harness::steps::billingctl;
use billing_testkit::harness::{TIMEOUT, invoice, wait_for};
use billing_testkit::http::{Request, Response};
use serde_json::{Value, json};

use super::{acquire, begin, call, charge_request, problem, start, with};

pub async fn post(node: &str, route: &str, body: &Value) -> Result<Response> {
    charge_request(route, body).send(node).await
}

pub async fn permission(node: &str, body: &Value) -> Result<Value> {
    post(node, "begin", body).await?.ok()?.json()
}

/// Checks that Begin fails with status 409 and without a permission's fields. Returns the state.
pub async fn refusal(node: &str, body: &Value) -> Result<Value> {
    let response = post(node, "begin", body).await?;
    problem(&response, 409, "no_permission")?;
    let mut body = response.json()?;
    assert!(body["key"].is_null() && body["token"].is_null(), "{body}");
    Ok(body["state"].take())
}

pub fn report(permission: &Value, outcome: &str) -> Value {
    json!({"key": permission["key"], "token": permission["token"], "outcome": outcome})
}

/// Returns the state after the report.
pub async fn finish(node: &str, report: &Value) -> Result<Value> {
    Ok(post(node, "finish", report).await?.ok()?.json()?["state"].take())
}

#[tokio::test]
#[ignore = "long"]
async fn only_the_first_begin_and_its_marked_repeat_have_status_200() -> Result<()> {
    let (_folder, cluster) = start(3, &[]).await?;
    let [one, two, three] = [1, 2, 3].map(|id| cluster.http_address(id));
    let first = begin("inv-7", "ana");
    let granted = permission(&one, &first).await?;
    assert_eq!(granted["amount_minor"], 4_900);
    assert!(granted["token"].is_string(), "{granted}");
    let repeat = with(first.clone(), "repeat", true);
    let again = permission(&two, &repeat).await?;
    assert_eq!(report(&again, "charged"), report(&granted, "charged"));
    for other in [
        first,
        with(begin("inv-7", "ana"), "repeat", true),
        with(repeat.clone(), "holder", "ben"),
    ] {
        let state = refusal(&three, &other).await?;
        assert!(state["reason"] == "held" && state["holder"] == "ana");
    }
    let constant_id = with(repeat.clone(), "invoice_id", "inv-8");
    let constant_id = post(&one, "begin", &constant_id).await?;
    assert!(problem(&constant_id, 400, "invalid_request")?.contains("request_id"));
    let lease = json!({"id": "inv-7", "token": granted["token"]});
    call(&two, "renew", &lease).await?;

    let charged = with(report(&granted, "charged"), "payment_id", "pay_1");
    let paid = json!({"reason": "paid", "message": "the invoice is paid", "payment_id": "pay_1",
        "needs_person": false});
    for node in [&three, &one] {
        assert_eq!(finish(node, &charged).await?, paid);
    }
    for late in [repeat, begin("inv-7", "ben")] {
        assert_eq!(refusal(&two, &late).await?, paid);
    }
    Ok(())
}

#[tokio::test]
async fn each_outcome_leads_to_its_state() -> Result<()> {
    let (_folder, cluster) = start(1, &[]).await?;
    let node = &cluster.http_address(1);
    for (id, outcome, field, value, reason) in [
        ("a", "declined", "code", json!("no_funds"), "not_before"),
        ("b", "declined", "never", json!(true), "needs_person"),
        (
            "c",
            "not_sent",
            "retry_in_ms",
            json!(300_000.5),
            "not_before",
        ),
        ("d", "unknown", "detail", json!("late"), "outcome_unknown"),
        ("e", "charged", "outcome", Value::Null, "outcome_unknown"),
        ("h", "pending", "payment_id", json!("pay_1"), "pending"),
        ("i", "pending", "payment_id", Value::Null, "outcome_unknown"),
        ("f", "charged", "amount_minor", json!(3_000), "needs_person"),
        ("g", "charged", "currency", json!("USD"), "needs_person"),
    ] {
        let granted = permission(node, &begin(id, "ana")).await?;
        let state = finish(node, &with(report(&granted, outcome), field, value)).await?;
        assert_eq!(state["reason"], reason, "{id}");
        let state = refusal(node, &begin(id, "ben")).await?;
        assert_eq!(state["reason"], reason, "{id}");
    }
    let waiting = refusal(node, &begin("c", "ben")).await?;
    assert!(waiting["wait_ms"].as_u64() > Some(60_000), "{waiting}");

    cluster.submit([invoice("part", "cus_42", 4_900)]).await?;
    let transfer = "invoice paid part --reference bank-1 --amount 30.00";
    billingctl(&cluster, transfer, 0, &[]).await?;
    let state = refusal(node, &begin("part", "ana")).await?;
    assert!(state["reason"] == "other_amount" && state["due_minor"] == 1_900);
    let rest = with(begin("part", "ana"), "amount_minor", 1_900);
    assert_eq!(permission(node, &rest).await?["amount_minor"], 1_900);
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_look_up_without_a_payment_counts_only_after_the_wait() -> Result<()> {
    let (_folder, cluster) = start(1, &[]).await?;
    let node = &cluster.http_address(1);
    let not_charged = async |id, in_flight_ms: u64| {
        let short = with(begin(id, "ana"), "send_window_ms", 1_000);
        let granted = permission(node, &with(short, "in_flight_ms", in_flight_ms)).await?;
        let state = finish(node, &report(&granted, "unknown")).await?;
        anyhow::Ok(json!({
            "key": state["key"],
            "outcome": "not_charged",
            "stopped_holder": state["holder"],
            "evidence": "the provider's list",
        }))
    };
    let early = post(node, "finish", &not_charged("inv-7", 300_000).await?).await?;
    problem(&early, 409, "too_early")?;
    assert!(early.json()?["retry_in_ms"].as_u64() > Some(0));

    let found_nothing = not_charged("inv-8", 1).await?;
    wait_for("a look-up counts", TIMEOUT, async || {
        let state = refusal(node, &begin("inv-8", "ben")).await?;
        Ok((state["wait_ms"] == 0).then_some(()))
    })
    .await?;
    finish(node, &found_nothing).await?;
    let next = permission(node, &begin("inv-8", "ben")).await?;
    assert_ne!(next["key"], found_nothing["key"]);
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_lease_shows_the_open_attempt_and_its_holder_continues_it_only_with_keys() -> Result<()> {
    let (_folder, cluster) = start(1, &[]).await?;
    let node = &cluster.http_address(1);
    let with_keys = |body| with(body, "keys_honoured_ms", 86_400_000);
    let first = permission(node, &with_keys(begin("inv-7", "ana"))).await?;
    finish(node, &report(&first, "unknown")).await?;

    let lease = call(node, "acquire", &acquire("inv-7", "ben")).await?;
    let open = json!({"number": 1, "key": first["key"]});
    assert_eq!(lease["open_attempt"], open);
    // A refusal uses its request id up.
    let under_lease = || with(begin("inv-7", "ben"), "token", lease["token"].clone());
    let state = refusal(node, &under_lease()).await?;
    assert_eq!(state["reason"], "outcome_unknown");
    let next = wait_for("the wait after a failed try is over", TIMEOUT, async || {
        let response = post(node, "begin", &with_keys(under_lease())).await?;
        (response.status == 200)
            .then(|| response.json())
            .transpose()
    })
    .await?;
    assert!(next["key"] == first["key"] && next["continued"] == true);
    assert_eq!(next["token"], lease["token"]);

    let plain = call(node, "acquire", &acquire("job", "ben")).await?;
    assert_eq!(plain.get("open_attempt"), None);
    Ok(())
}

#[tokio::test]
async fn a_begin_that_could_mean_wrong_money_is_refused() -> Result<()> {
    let (_folder, cluster) = start(1, &[]).await?;
    let node = &cluster.http_address(1);
    let random = "request_id must be a random UUID";
    let ids = [
        "inv-7-of-december-2026",
        "0b5ad2c641f74d0e9c558f3a7e1d6b24",
        "+b5ad2c6-41f7-4d0e-9c55-8f3a7e1d6b24",
        "0b5ad2c6-41f7-3d0e-9c55-8f3a7e1d6b24",
        "0b5ad2c6-41f7-5d0e-9c55-8f3a7e1d6b24",
        "0b5ad2c6-41f7-7d0e-9c55-8f3a7e1d6b24",
        "0b5ad2c6-41f7-4d0e-1c55-8f3a7e1d6b24",
        "00000000-0000-4000-8000-123456789abc",
    ];
    let fields = [
        ("amount", json!(1_900), "unknown field `amount`"),
        ("amount_minor", json!(0), "amount_minor must be 1 to"),
        ("total_minor", json!(49.5), "such as cents"),
        ("total_minor", json!("4900"), "such as cents"),
        ("total_minor", json!(-1), "total_minor must be"),
        ("repeat", json!("false"), "repeat must be true or false"),
        ("has_look_up", json!(1), "has_look_up must be true or false"),
        ("token", json!(1), "token must be a string"),
        ("in_flight_ms", json!(0), "above 0"),
        ("keys_honoured_ms", json!(86_400), "more than send_window"),
        ("invoice_id", json!("inv-7 "), "invoice_id must be"),
    ];
    let ids = ids.map(|id| ("request_id", json!(id), random));
    for (field, value, words) in fields.into_iter().chain(ids) {
        let body = with(begin("inv-7", "ana"), field, value);
        let detail = problem(&post(node, "begin", &body).await?, 400, "invalid_request")?;
        assert!(detail.contains(words), "{body}: {detail}");
    }
    let long = with(begin("inv-7", "ana"), "holder", "x".repeat(4_096));
    problem(&post(node, "begin", &long).await?, 413, "too_large")?;
    for route in ["begin", "finish"] {
        let line = format!("POST /v1/charges/{route}");
        let form = Request::new(&line).form("{}").send(node).await?;
        problem(&form, 415, "unsupported_media_type")?;
        let get = Request::new(&line.replace("POST", "GET"))
            .send(node)
            .await?;
        problem(&get, 405, "method_not_allowed")?;
    }
    problem(&post(node, "inv-7", &json!({})).await?, 404, "not_found")?;

    // As uuidgen writes it on macOS.
    let upper_case = "0B5AD2C6-41F7-4D0E-9C55-8F3A7E1D6B24";
    permission(node, &with(begin("inv-7", "ana"), "request_id", upper_case)).await?;
    let other_total = with(begin("inv-7", "ben"), "total_minor", 4_400);
    let other_total = post(node, "begin", &other_total).await?;
    assert!(problem(&other_total, 400, "invalid_request")?.contains("4900, as recorded"));
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn no_text_refuses_a_report_but_a_doubtful_amount_does() -> Result<()> {
    let (_folder, cluster) = start(1, &[]).await?;
    let node = &cluster.http_address(1);
    let long_text = "Error\n\tat charge()".repeat(5_000);
    let hash = billing_core::Reference::or_hash(&long_text);
    let stack_trace = json!(long_text).to_string();
    // Each value is JSON as a program may write it, with the payment id that it stands for.
    let values = [
        (r#""pay\u005f\"7\"""#, Some(r#"pay_"7""#)),
        ("4711", Some("4711")),
        ("true", None),
        (r#"{"id": 7}"#, None),
        (r#""""#, None),
        (r#""cut\ud83d""#, None),
        ("\"C:\\dir\nand a raw line break\"", None),
        (&stack_trace, Some(hash.as_str())),
    ];
    for (nth, (value, payment_id)) in values.into_iter().enumerate() {
        for (outcome, field, reason) in [
            ("charged", "payment_id", "paid"),
            ("declined", "code", "not_before"),
            ("unknown", "detail", "outcome_unknown"),
        ] {
            let granted = permission(node, &begin(&format!("{outcome}-{nth}"), "ana")).await?;
            let body = with(report(&granted, outcome), field, "VALUE").to_string();
            let body = body.replace("\"VALUE\"", value);
            let request = Request::new("POST /v1/charges/finish").body("application/json", &body);
            let state = request.send(node).await?.ok()?.json()?["state"].take();
            assert_eq!(state["reason"], reason, "{outcome} {nth}");
            if outcome == "charged" {
                let derived = granted["key"].as_str().context("no key")?;
                assert_eq!(state["payment_id"], payment_id.unwrap_or(derived));
            }
        }
    }

    let granted = permission(node, &begin("inv-7", "ana")).await?;
    for (field, value, words) in [
        ("amount", json!(3_000), "unknown field `amount`"),
        ("amount_minor", json!(0), "amount_minor must be 1 to"),
        ("outcome", json!("paid"), "expected one of `charged`"),
    ] {
        let body = with(report(&granted, "charged"), field, value);
        let detail = problem(&post(node, "finish", &body).await?, 400, "invalid_request")?;
        assert!(detail.contains(words), "{body}: {detail}");
    }
    let state = refusal(node, &begin("inv-7", "ben")).await?;
    assert_eq!(state["reason"], "held");
    Ok(())
}
