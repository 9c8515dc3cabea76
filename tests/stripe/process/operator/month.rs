//! The movements of money at the sandbox, in `billingctl invoice movements`.

use anyhow::{Context, Result};
use billing_testkit::harness::steps::billingctl;
use billing_testkit::harness::{invoice, run};
use serde_json::{Value, json};

use crate::common::{TestBed, worker_command};

#[tokio::test]
#[ignore = "long"]
async fn test_money_has_its_own_total_which_agrees_with_the_sandboxs_books() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    let cluster = &test.cluster;
    cluster
        .submit(["a", "b"].map(|id| invoice(id, "ana", 8_000)))
        .await?;
    let transfer = "invoice paid a --reference t1 --amount 10.00 --date 2020-02-03";
    billingctl(cluster, transfer, 0, &[]).await?;
    test.charge_all(&[], &["charged=2"]).await?;
    let charged: u64 = test.amounts().await?.iter().sum();
    let payment_of = async |id| -> Result<String> {
        let read = cluster.client.get_invoice(id, false).await?;
        read.charge_references.last().cloned().context("not paid")
    };
    let refund = format!("payment_intent={}&amount=250", payment_of("a").await?);
    test.provider.call("POST /v1/refunds", &refund).await?;
    let dispute = format!("POST /_config/return/{}", payment_of("b").await?);
    test.provider.call(&dispute, "amount=100").await?;
    let url = format!("http://{}", test.provider.address());
    // The totals below show whether it has recorded the refund and the dispute.
    run(&mut worker_command(
        cluster,
        &url,
        "reconcile --since yesterday --fix",
    )?)?;

    let real = json!({
        "currency": "EUR", "test": false, "movements": 1, "amount_minor": 1_000,
        "received_minor": 1_000, "refunded_minor": 0, "disputed_minor": 0,
    });
    let in_test = json!({
        "currency": "EUR", "test": true, "movements": 4, "amount_minor": charged - 350,
        "received_minor": charged, "refunded_minor": -250, "disputed_minor": -100,
    });
    for (period, totals) in [
        ("", json!([real, in_test])),
        ("--month 2020-02", json!([real])),
        ("--from yesterday --to today", json!([in_test])),
    ] {
        let line = format!("invoice movements -o json {period}");
        let list: Value = serde_json::from_str(&billingctl(cluster, &line, 0, &[]).await?)?;
        assert_eq!(list["totals"], totals, "{period}");
    }
    Ok(())
}
