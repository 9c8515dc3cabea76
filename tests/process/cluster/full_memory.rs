//! A node at its memory limit refuses new invoices, and still charges the invoices that it has.
//! Ended leases do not bring it to that point.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use billing_client::{Client, Failure, v1};
use billing_core::limits::{AUDIT_CHUNK_RECORDS, AUDIT_RECORDS_KEPT};
use billing_testkit::harness::steps::{back_up, billingctl, start_cluster};
use billing_testkit::harness::{Cluster, TIMEOUT, invoice, wait_for, wait_until};
use futures::TryStreamExt;

use crate::office::Office;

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
#[ignore = "long"]
async fn a_node_at_its_memory_limit_refuses_new_invoices_and_goes_on_charging() -> Result<()> {
    let limit = "--memory-max=128".to_owned();
    let mut test = Office::with_options(|options| options.flags.push(limit)).await?;
    let cluster = &test.cluster;
    let bills = ["first", "a", "b", "c"].map(|id| invoice(id, "cus-1", 1_000));
    cluster.submit(bills.clone()).await?;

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

    for bill in &bills[1..] {
        test.app.charge_due(&cluster.client, bill, None).await?;
    }
    assert_eq!(test.app.amounts(), [1_000; 3]);
    test.cluster.all_running()?;
    test.cluster.stop().await
}

/// Takes and releases a thousand leases without a session.
async fn end_a_thousand_leases(client: &Client) -> Result<()> {
    let acquire = |number| v1::AcquireLeaseRequest {
        invoice_id: format!("lock-{number}"),
        holder: "ana".to_owned(),
        ttl_ms: 60_000,
        ..Default::default()
    };
    let mut releases = Vec::new();
    for granted in client
        .acquire_leases((0..1_000).map(acquire).collect())
        .await?
    {
        let lease = granted?.lease.context("a lease")?;
        releases.push(v1::ReleaseLeaseRequest {
            invoice_id: lease.invoice_id,
            token: lease.token,
            ..Default::default()
        });
    }
    client.release_leases(releases).await?;
    Ok(())
}

fn resident_megabytes(cluster: &mut Cluster) -> Result<u64> {
    let status = std::fs::read_to_string(format!("/proc/{}/status", cluster.node(1)?.pid()))?;
    let line = status.lines().find(|line| line.starts_with("VmRSS:"));
    let kilobytes = line.and_then(|line| line.split_whitespace().nth(1));
    Ok(kilobytes.context("no VmRSS")?.parse::<u64>()? / 1_024)
}

#[tokio::test]
#[ignore = "long"]
async fn a_node_that_ended_leases_have_filled_takes_invoices() -> Result<()> {
    let (_folder, mut cluster) = start_cluster(1, &["--memory-max=64"]).await?;
    // The node compares once a second, so invoices keep coming while it goes further above.
    let mut submitted = 0;
    wait_until("the node is well above its limit", TIMEOUT, async || {
        for _ in 0..5 {
            end_a_thousand_leases(&cluster.client).await?;
        }
        submitted += 1;
        let id = format!("inv-{submitted}");
        cluster.submit([invoice(id, "cus-1", 1_000)]).await?;
        Ok(resident_megabytes(&mut cluster)? > 80)
    })
    .await?;
    cluster.kill(1)?;
    cluster.start_node(1)?;
    cluster.wait_for_leader().await?;
    cluster.submit([invoice("last", "cus-1", 1_000)]).await?;
    cluster.stop().await
}

#[tokio::test]
#[ignore = "long"]
async fn a_backup_counts_the_audit_records_that_have_left_the_memory() -> Result<()> {
    let (_folder, mut cluster) = start_cluster(1, &[]).await?;
    let at_least = u64::from(AUDIT_RECORDS_KEPT) + 2 * AUDIT_CHUNK_RECORDS as u64;
    for _ in 0..at_least.div_ceil(2_000) {
        end_a_thousand_leases(&cluster.client).await?;
    }
    let newest = cluster.client.read_audit_log(at_least, 0);
    let newest: Vec<_> = newest.try_collect().await?;
    let count = newest.last().context("no record")?.index;
    back_up(&cluster).await?;
    let counted = format!("audit records  {count}\n");
    billingctl(&cluster, "cluster verify backup", 0, &[&counted]).await?;
    cluster.stop().await
}
