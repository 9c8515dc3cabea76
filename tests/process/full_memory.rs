//! A node at its memory limit refuses new invoices, and still charges the invoices that it has.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use billing_client::{Client, Failure, v1};
use billing_testkit::harness::{TIMEOUT, invoice, wait_for};

use crate::common::TestBed;

/// `None`: the node has accepted the call, or has not answered in time.
pub fn refusal<T>(answer: Result<T, Failure>) -> Result<Option<tonic::Status>> {
    match answer {
        Err(Failure::NotApplied(refusal)) if refusal.code() == tonic::Code::ResourceExhausted => {
            Ok(Some(refusal))
        }
        Ok(_) | Err(Failure::NotApplied(_) | Failure::Unknown(_)) => Ok(None),
        Err(failure) => Err(failure.into()),
    }
}

#[tokio::test]
async fn a_node_at_its_memory_limit_refuses_new_invoices_and_goes_on_charging() -> Result<()> {
    let limit = "--memory-max=128".to_owned();
    let mut test = TestBed::with_options(&[], |options| options.flags.push(limit)).await?;
    let cluster = &test.cluster;
    cluster.submit([invoice("first", "cus-1", 1_000)]).await?;

    let hurried = Client::builder()
        .endpoints(cluster.endpoints())
        .deadline(Duration::from_secs(2))
        .build()?;
    let mut ids = (0_u64..).map(|number| format!("inv-{number:0>100}"));
    let row = |id: &str| vec![v1::Row::new(invoice(id, "cus-1", 900))];
    let debt = |id: &str| v1::DebtStatement::new(invoice(id, "cus-1", 1_000), v1::Owner::Operator);
    // The node accepts invoices again when its memory falls below the limit, so the test fills it
    // until the node refuses a batch, the next new debt and the next new row.
    let refusals = wait_for("all that is new is refused", TIMEOUT, async || {
        let batch: Vec<_> = ids
            .by_ref()
            .take(1_000)
            .map(|id| invoice(&id, &id, 1_000))
            .collect();
        let Some(of_batch) = refusal(hurried.submit_invoices(batch, |_| {}).await)? else {
            return Ok(None);
        };
        let new = debt(&ids.next().context("an id")?);
        let Some(of_debt) = refusal(hurried.state_debt(new).await)? else {
            return Ok(None);
        };
        let new = row(&ids.next().context("an id")?);
        let of_row = refusal(hurried.report_rows("shop", new).await)?;
        Ok(of_row.map(|of_row| [of_batch, of_debt, of_row]))
    })
    .await?;
    for refusal in refusals {
        ensure!(refusal.message().contains("memory"), "{refusal}");
    }
    cluster.client.state_debt(debt("first")).await?;
    let known = cluster.client.report_rows("shop", row("first")).await?;
    ensure!(known.corrected == 1, "{known:?}");

    let mut worker = test.start_worker("worker", &["--limit", "3"])?;
    worker.expect_exit(0, &["charged=3"]).await?;
    test.cluster.all_running()?;
    test.cluster.stop().await
}
