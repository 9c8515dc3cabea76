//! How a charge run ends, and which invoices it leaves alone. The sandbox's books show the charges.

use anyhow::Result;
use billing_client::AcquireOptions;
use billing_client::v1::{self, InvoiceStatus};
use billing_testkit::harness::{Process, invoices};

use crate::common::TestBed;

/// Starts a worker whose session outlasts the stalls of a busy machine.
fn worker(test: &TestBed, name: &str, flags: &[&str]) -> Result<Process> {
    test.start_worker(name, &[&["--session-ttl", "1m"], flags].concat())
}

async fn count(test: &TestBed, status: InvoiceStatus) -> Result<usize> {
    let request = v1::ListInvoicesRequest {
        status: status.into(),
        page_size: 1_000,
        ..Default::default()
    };
    let found = test.cluster.client.list_invoices(request).await?;
    Ok(found.invoices.len())
}

#[tokio::test]
async fn a_stopped_worker_finishes_its_charges_and_releases_its_leases() -> Result<()> {
    let mut test = TestBed::start(&["--delay-ms", "20..80"]).await?;
    test.cluster.submit(invoices(30)).await?;
    // Few charges at a time, so that a short run is still under way when the worker is stopped.
    let mut stopped = worker(&test, "stopped", &["--concurrency", "4"])?;
    test.provider.wait_for_charges(5).await?;
    stopped.terminate(&[]).await?;
    assert_eq!(
        count(&test, InvoiceStatus::InDoubt).await?,
        0,
        "the stopped worker left a charge in doubt"
    );
    assert_eq!(
        count(&test, InvoiceStatus::Processing).await?,
        0,
        "the stopped worker kept a lease"
    );

    test.charge_all(&[], &[]).await?;
    test.provider.expect_paid(&test.cluster.client, 30).await?;
    test.cluster.stop().await
}

#[tokio::test]
#[ignore = "long"]
async fn invoices_that_a_worker_may_not_charge_do_not_delay_the_others() -> Result<()> {
    let mut test = TestBed::start(&[]).await?;
    test.cluster.submit(invoices(20)).await?;
    let declined = [
        "--until-empty",
        "--payment-method",
        "pm_card_visa_chargeDeclinedStolenCard",
    ];
    let mut first = worker(&test, "first", &declined)?;
    first.expect_exit(0, &[]).await?;
    assert_eq!(count(&test, InvoiceStatus::Failed).await?, 20);
    // Their payment objects belong to the first worker's account, and they are due before all
    // others.
    for number in 0..20 {
        test.cluster
            .client
            .requeue_invoice(&format!("inv-{number}"), "the card was replaced")
            .await?;
    }
    test.cluster.submit(invoices(25)).await?;
    let other_account = [
        "--until-empty",
        "--account",
        "another",
        "--concurrency",
        "4",
    ];
    let mut other = worker(&test, "other", &other_account)?;
    other
        .expect_exit(1, &["account is default, not another"])
        .await?;
    assert_eq!(test.provider.charged().await?, 5);
    assert_eq!(
        count(&test, InvoiceStatus::Processing).await?,
        0,
        "the worker kept a lease"
    );
    let mut right = worker(&test, "right", &["--until-empty"])?;
    right.expect_exit(0, &[]).await?;
    test.provider.expect_paid(&test.cluster.client, 25).await?;
    test.cluster.stop().await
}

#[tokio::test]
async fn a_run_does_not_wait_for_a_lease_on_an_id_that_is_no_invoice() -> Result<()> {
    let mut test = TestBed::start(&[]).await?;
    test.cluster.submit(invoices(3)).await?;
    let client = &test.cluster.client;
    let options = AcquireOptions::default();
    let report_job = client.acquire("report-job", "cron", options).await?;
    let mut worker = worker(&test, "w", &["--until-empty"])?;
    worker.expect_exit(0, &["charged=3"]).await?;
    assert!(report_job.is_valid());
    test.cluster.stop().await
}
