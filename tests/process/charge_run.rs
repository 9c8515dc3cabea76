//! Charge runs with real processes: a node, the sandbox, and workers that are stopped,
//! suspended and killed. The sandbox's books show the charges.

use anyhow::Result;
use billing_client::AcquireOptions;
use billing_client::v1::{self, InvoiceStatus};
use billing_testkit::harness::{Process, Signal, TEST_KEY, TIMEOUT, invoice, wait_until};

use crate::common::TestBed;

/// Submits invoices. Every tenth customer is `broke`.
async fn submit(test: &TestBed, count: usize) -> Result<()> {
    let invoices = (0..count).map(|number| {
        let customer = if number % 10 == 9 { "broke" } else { "solvent" };
        invoice(format!("inv-{number}"), customer, 1_000 + number as i64)
    });
    test.cluster.submit(invoices).await
}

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
async fn a_run_charges_each_invoice_once_although_the_provider_loses_replies() -> Result<()> {
    let faults = "--lose-reply-every 5 --garble-share 0.05 --seed 7";
    let faults: Vec<&str> = faults.split(' ').collect();
    let mut test = TestBed::start(&faults).await?;
    let broke = "broke,,pm_card_visa_chargeDeclinedStolenCard";
    let payers = test.write_payers(&["solvent,,pm_card_visa", broke])?;
    submit(&test, 60).await?;
    let mut worker = worker(&test, "w", &["--until-empty", "--payers", &payers])?;
    worker.expect_exit(0, &["charged=54 declined=6"]).await?;
    // A stolen card is not retried.
    assert_eq!(count(&test, InvoiceStatus::Failed).await?, 6);
    test.provider.expect_paid(&test.cluster.client, 54).await?;
    for printed in [worker.printed(), test.provider.process().printed()] {
        assert!(!printed.contains(TEST_KEY), "the key is in a log");
    }
    test.cluster.stop().await
}

#[tokio::test]
async fn each_invoice_is_charged_once_although_workers_are_stopped_suspended_and_killed()
-> Result<()> {
    let mut test = TestBed::start(&["--delay-ms", "20..80"]).await?;
    // Few charges at a time, so that a short run is still under way when a worker is hit.
    let slow = ["--concurrency", "4", "--until-empty"];
    submit(&test, 30).await?;
    let mut stopped = worker(&test, "stopped", &slow[..2])?;
    test.provider.wait_for_charges(5).await?;
    stopped.signal(Signal::TERM)?;
    stopped.expect_exit(0, &[]).await?;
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

    submit(&test, 31).await?;
    // The test leases the new invoice, so that no worker ends its run before `suspended` has lost
    // its session.
    let client = test.cluster.client.clone();
    let held = client.acquire("inv-30", "test", AcquireOptions::default());
    let held = held.await?;
    // These sessions really expire. If a stall ends one early, its worker opens another.
    let expiring = [&["--session-ttl", "2s"], &slow[..]].concat();
    let mut killed = test.start_worker("killed", &expiring)?;
    let mut suspended = test.start_worker("suspended", &expiring)?;
    for worker in [&mut killed, &mut suspended] {
        worker.wait_for_words("session opened").await?;
    }
    // Most invoices come only now, so that neither worker has finished when it is hit.
    submit(&test, 90).await?;
    test.provider.wait_for_charges(36).await?;
    killed.kill()?;
    suspended.signal(Signal::STOP)?;
    wait_until("only the test has a session", TIMEOUT, async || {
        Ok(client.status().await?.sessions == 1)
    })
    .await?;
    let mut last = worker(&test, "last", &["--until-empty"])?;
    test.provider.wait_for_charges(89).await?;
    suspended.signal(Signal::CONT)?;
    suspended
        .wait_for_words("session lost; opening another")
        .await?;
    held.release().await?;
    last.expect_exit(0, &[]).await?;
    suspended.expect_exit(0, &[]).await?;
    test.provider.expect_paid(&client, 90).await?;
    test.cluster.stop().await
}

#[tokio::test]
async fn invoices_that_a_worker_may_not_charge_do_not_delay_the_others() -> Result<()> {
    let mut test = TestBed::start(&[]).await?;
    submit(&test, 20).await?;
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
    submit(&test, 25).await?;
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
    submit(&test, 3).await?;
    let (client, options) = (&test.cluster.client, AcquireOptions::default());
    let report_job = client.acquire("report-job", "cron", options).await?;
    let mut worker = worker(&test, "w", &["--until-empty"])?;
    worker.expect_exit(0, &["charged=3"]).await?;
    assert!(report_job.is_valid());
    test.cluster.stop().await
}
