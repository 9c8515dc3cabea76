//! An application changes its invoice over HTTP, names its ledger, and writes numbers in any form.

use anyhow::{Context, Result};
use serde_json::{Value, json};

use super::charges::{finish, permission, post, refusal, report};
use super::{acquire, begin, charge_request, lease_on, problem, request, start, with};

async fn invoice_after(node: &str, route: &str, body: Value) -> Result<Value> {
    let body = with(body, "invoice_id", "inv");
    post(node, route, &body).await?.ok()?.json()
}

fn begin_version(total_minor: i64, version: u64) -> Value {
    let body = with(begin("inv", "ana"), "total_minor", total_minor);
    with(body, "version", version)
}

#[tokio::test]
async fn an_invoice_changes_and_its_rest_is_charged() -> Result<()> {
    let (_folder, cluster) = start(1, &[]).await?;
    let node = &cluster.http_address(1);
    let granted = permission(node, &begin_version(4_900, 0)).await?;
    finish(node, &with(report(&granted, "declined"), "never", true)).await?;
    let state = refusal(node, &begin_version(5_400, 1)).await?;
    assert!(state["reason"] == "needs_person" && state["total_minor"] == 5_400);
    let entry = |id: &str| json!({"id": id, "amount_minor": 1_000, "currency": "EUR"});
    for _ in 0..2 {
        invoice_after(node, "record-own-transfer", entry("bank-1")).await?;
        invoice_after(node, "record-own-credit-note", entry("note-1")).await?;
        invoice_after(node, "retry-own-invoice", json!({"retry_id": "card-2"})).await?;
    }
    let read = invoice_after(node, "get-own-invoice", json!({})).await?;
    assert!(read["due_minor"] == 3_400 && read["version"] == 1, "{read}");
    let outdated = refusal(node, &begin_version(4_900, 0)).await?;
    assert_eq!(outdated["reason"], "outdated");

    let rest = with(begin_version(5_400, 1), "amount_minor", 3_400);
    let granted = permission(node, &rest).await?;
    finish(node, &report(&granted, "unknown")).await?;
    let other_total = post(node, "begin", &begin("inv", "ben")).await?;
    problem(&other_total, 400, "invalid_request")?;
    assert_eq!(other_total.json()?["state"]["key"], granted["key"]);

    let void = json!({"invoice_id": "void"});
    problem(&post(node, "get-own-invoice", &void).await?, 409, "refused")?;
    post(node, "cancel-own-invoice", &void).await?.ok()?;
    let cancelled = refusal(node, &begin("void", "ana")).await?;
    assert_eq!(cancelled["reason"], "cancelled");
    Ok(())
}

#[tokio::test]
async fn a_submitted_invoice_is_due_and_so_is_its_late_fee() -> Result<()> {
    let (_folder, cluster) = start(1, &[]).await?;
    let node = &cluster.http_address(1);
    let submit = async |total_minor: i64, version: u64| {
        let debt = begin_version(total_minor, version);
        let body = json!({"total_minor": total_minor, "version": version,
            "currency": debt["currency"], "customer_id": debt["customer_id"]});
        invoice_after(node, "submit-own-invoice", body).await
    };
    let collect = async |total_minor: i64, version: u64| {
        let wanted = json!({"prefix": "in", "wait_ms": 5_000});
        let due = post(node, "get-due-invoices", &wanted)
            .await?
            .ok()?
            .json()?;
        assert_eq!(due, json!({"invoice_ids": ["inv"]}));
        let body = with(
            begin_version(total_minor, version),
            "at_most_minor",
            total_minor,
        );
        let granted = permission(node, &body).await?;
        let paid = with(
            report(&granted, "charged"),
            "payment_id",
            format!("pay_{version}"),
        );
        finish(node, &paid).await?;
        anyhow::Ok(granted["amount_minor"].clone())
    };
    submit(4_900, 1).await?;
    assert_eq!(collect(4_900, 1).await?, 4_900);
    assert_eq!(submit(5_400, 2).await?["needs_person"], true);
    let no_fee = json!({"invoice_id": "inv", "retry_id": "fee-1", "amount_minor": null});
    let refused = post(node, "retry-own-invoice", &no_fee).await?;
    problem(&refused, 400, "invalid_request")?;
    let no_bound = with(begin("unbounded", "ana"), "at_most_minor", Value::Null);
    problem(
        &post(node, "begin", &no_bound).await?,
        400,
        "invalid_request",
    )?;
    let fee = json!({"retry_id": "fee-1", "amount_minor": 500});
    assert_eq!(
        invoice_after(node, "retry-own-invoice", fee).await?["needs_person"],
        false
    );
    assert_eq!(collect(5_400, 2).await?, 500);

    let free = refusal(node, &with(begin("free", "ana"), "total_minor", 0)).await?;
    assert_eq!(free["reason"], "paid");
    Ok(())
}

#[tokio::test]
async fn a_lower_total_after_the_payment_is_the_sum_to_refund() -> Result<()> {
    let (_folder, cluster) = start(1, &[]).await?;
    let node = &cluster.http_address(1);
    let granted = permission(node, &begin_version(4_900, 1)).await?;
    finish(node, &report(&granted, "charged")).await?;
    let read = invoice_after(node, "get-own-invoice", json!({})).await?;
    assert_eq!(read["to_refund_minor"], 0);

    let state = refusal(node, &begin_version(4_000, 2)).await?;
    assert_eq!(state["reason"], "paid");
    let read = invoice_after(node, "get-own-invoice", json!({})).await?;
    assert_eq!(read["to_refund_minor"], 900);
    let over_grpc = cluster.client.get_own_invoice("inv").await?;
    assert_eq!(over_grpc.to_refund_minor, 900);
    Ok(())
}

#[tokio::test]
async fn a_node_refuses_a_request_for_another_ledger_and_names_its_own() -> Result<()> {
    let (_folder, cluster) = start(1, &[]).await?;
    let node = &cluster.http_address(1);
    let ledger = cluster.client.ledger(false).await?;
    let requests = || {
        [
            request("acquire", &acquire("job", "ana")),
            charge_request("begin", &begin("inv", "ana")),
        ]
    };
    // A new cluster may have the id of a lost one, so the id alone is another name.
    for request in requests() {
        let request = request.header("Billing-Ledger", &ledger.ledger_id);
        let refused = request.send(node).await?;
        problem(&refused, 421, "other_ledger")?;
        assert_eq!(refused.header("billing-ledger"), Some(&*ledger.ledger_name));
    }
    assert!(lease_on(node, "job").await?.is_null() && lease_on(node, "inv").await?.is_null());
    for request in requests() {
        let request = request.header("Billing-Ledger", &ledger.ledger_name);
        let answer = request.send(node).await?.ok()?;
        assert_eq!(answer.header("billing-ledger"), Some(&*ledger.ledger_name));
    }
    Ok(())
}

#[tokio::test]
async fn no_report_of_a_payment_is_refused_for_the_form_of_a_number() -> Result<()> {
    let (_folder, cluster) = start(1, &[]).await?;
    let node = &cluster.http_address(1);
    let forms = [
        json!(4_900.0),
        json!("4900"),
        json!("4900.00"),
        json!(4.9e3),
    ];
    for (number, amount) in forms.into_iter().enumerate() {
        let id = format!("inv-{number}");
        let granted = permission(node, &begin(&id, "ana")).await?;
        let token: u64 = granted["token"].as_str().context("no token")?.parse()?;
        let payment_id = 7_000 + number;
        let charged = json!({"key": granted["key"], "token": token, "outcome": "charged",
            "payment_id": payment_id, "amount_minor": amount});
        let state = finish(node, &charged).await?;
        assert_eq!(state["payment_id"], payment_id.to_string(), "{state}");

        let returned = json!({"invoice_id": id, "payment_id": payment_id as f64, "id": 9_000 + number,
            "status": "returned", "amount_minor": amount, "at_unix_ms": 1_790_000_000_000.5});
        post(node, "report-payment", &returned).await?.ok()?;
        let read = post(node, "get-own-invoice", &json!({"invoice_id": id})).await?;
        let read = read.ok()?.json()?;
        assert!(
            read["paid_minor"] == 0 && read["returned_minor"] == 4_900,
            "{read}"
        );
    }
    let granted = permission(node, &begin("euros", "ana")).await?;
    let in_euros = with(report(&granted, "charged"), "amount_minor", 49.5);
    problem(
        &post(node, "finish", &in_euros).await?,
        400,
        "invalid_request",
    )
    .map(drop)
}
