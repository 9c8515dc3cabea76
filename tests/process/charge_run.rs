//! Charge runs with real processes: a node, the sandbox, and workers that are stopped,
//! suspended and killed. The sandbox's books show the charges.

use anyhow::Result;
use billing_client::AcquireOptions;
use billing_client::v1::{self, InvoiceStatus};
use billing_testkit::harness::{
    Cluster, Process, Provider, Signal, TEST_KEY, TIMEOUT, invoice, wait_until,
};

use crate::common::one_node;

struct TestBed {
    cluster: Cluster,
    provider: Provider,
    folder: tempfile::TempDir,
}

impl TestBed {
    async fn start(sandbox_flags: &[&str]) -> Result<TestBed> {
        let folder = tempfile::tempdir()?;
        Ok(TestBed {
            cluster: Cluster::start(one_node(folder.path().join("cluster"))).await?,
            provider: Provider::start(folder.path(), sandbox_flags).await?,
            folder,
        })
    }

    /// Submits invoices. Every tenth customer is `broke`.
    async fn submit(&self, count: usize) -> Result<()> {
        let invoices = (0..count).map(|number| {
            let customer = if number % 10 == 9 { "broke" } else { "solvent" };
            invoice(format!("inv-{number}"), customer, 1_000 + number as i64)
        });
        self.cluster.submit(invoices).await
    }

    /// Starts a worker whose session outlasts the stalls of a busy machine.
    fn worker(&self, name: &str, flags: &[&str]) -> Result<Process> {
        self.worker_with_ttl(name, "1m", flags)
    }

    fn worker_with_ttl(&self, name: &str, ttl: &str, flags: &[&str]) -> Result<Process> {
        let flags = [&["--session-ttl", ttl], flags].concat();
        self.provider
            .worker(name, &self.cluster.endpoints(), &flags)
    }

    async fn count(&self, status: InvoiceStatus) -> Result<usize> {
        let request = v1::ListInvoicesRequest {
            status: status.into(),
            page_size: 1_000,
            ..Default::default()
        };
        let found = self.cluster.client.list_invoices(request).await?;
        Ok(found.invoices.len())
    }
}

#[tokio::test]
async fn a_run_charges_each_invoice_once_although_the_provider_loses_replies() -> Result<()> {
    let faults = "--lose-reply-every 5 --garble-share 0.05 --seed 7";
    let faults: Vec<&str> = faults.split(' ').collect();
    let mut test = TestBed::start(&faults).await?;
    let payers = test.folder.path().join("payers.csv");
    let table = "customer_id,provider_customer,payment_method\nsolvent,,pm_card_visa\nbroke,,pm_card_visa_chargeDeclinedStolenCard\n";
    std::fs::write(&payers, table)?;
    test.submit(60).await?;
    let payers = payers.display().to_string();
    let mut worker = test.worker("w", &["--until-empty", "--payers", &payers])?;
    worker.expect_exit(0, &["charged=54 declined=6"]).await?;
    // A stolen card is not retried.
    assert_eq!(test.count(InvoiceStatus::Failed).await?, 6);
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
    test.submit(30).await?;
    let mut stopped = test.worker("stopped", &slow[..2])?;
    test.provider.wait_for_charges(5).await?;
    stopped.signal(Signal::TERM)?;
    stopped.expect_exit(0, &[]).await?;
    assert_eq!(
        test.count(InvoiceStatus::InDoubt).await?,
        0,
        "the stopped worker left a charge in doubt"
    );
    assert_eq!(
        test.count(InvoiceStatus::Processing).await?,
        0,
        "the stopped worker kept a lease"
    );

    test.submit(31).await?;
    // The test leases the new invoice, so that no worker ends its run before `suspended` has lost
    // its session.
    let client = test.cluster.client.clone();
    let held = client.acquire("inv-30", "test", AcquireOptions::default());
    let held = held.await?;
    // These sessions really expire. If a stall ends one early, its worker opens another.
    let mut killed = test.worker_with_ttl("killed", "2s", &slow)?;
    let mut suspended = test.worker_with_ttl("suspended", "2s", &slow)?;
    for worker in [&mut killed, &mut suspended] {
        worker.wait_for_words("session opened").await?;
    }
    // Most invoices come only now, so that neither worker has finished when it is hit.
    test.submit(90).await?;
    test.provider.wait_for_charges(36).await?;
    killed.kill()?;
    suspended.signal(Signal::STOP)?;
    wait_until("only the test has a session", TIMEOUT, async || {
        Ok(client.status().await?.sessions == 1)
    })
    .await?;
    let mut last = test.worker("last", &["--until-empty"])?;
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
    test.submit(20).await?;
    let declined = [
        "--until-empty",
        "--payment-method",
        "pm_card_visa_chargeDeclinedStolenCard",
    ];
    let mut first = test.worker("first", &declined)?;
    first.expect_exit(0, &[]).await?;
    assert_eq!(test.count(InvoiceStatus::Failed).await?, 20);
    // Their payment objects belong to the first worker's account, and they are due before all
    // others.
    for number in 0..20 {
        test.cluster
            .client
            .requeue_invoice(&format!("inv-{number}"), "the card was replaced")
            .await?;
    }
    test.submit(25).await?;
    let other_account = [
        "--until-empty",
        "--account",
        "another",
        "--concurrency",
        "4",
    ];
    let mut other = test.worker("other", &other_account)?;
    other
        .expect_exit(1, &["account is default, not another"])
        .await?;
    assert_eq!(test.provider.charged().await?, 5);
    assert_eq!(
        test.count(InvoiceStatus::Processing).await?,
        0,
        "the worker kept a lease"
    );
    let mut right = test.worker("right", &["--until-empty"])?;
    right.expect_exit(0, &[]).await?;
    test.provider.expect_paid(&test.cluster.client, 25).await?;
    test.cluster.stop().await
}

#[tokio::test]
async fn a_run_does_not_wait_for_a_lease_on_an_id_that_is_no_invoice() -> Result<()> {
    let mut test = TestBed::start(&[]).await?;
    test.submit(3).await?;
    let session = test.cluster.client.session("cron").await?;
    let report_job = session.acquire("report-job").await?;
    let mut worker = test.worker("w", &["--until-empty"])?;
    worker.expect_exit(0, &["charged=3"]).await?;
    assert!(report_job.is_valid());
    test.cluster.stop().await
}
