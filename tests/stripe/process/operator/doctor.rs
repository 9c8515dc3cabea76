//! What `billingctl doctor` says about workers and their invoices.

use std::fs;

use anyhow::Result;
use billing_testkit::harness::invoice;
use billing_testkit::harness::steps::{billingctl, run_in, wait_for_doctor};

use crate::common::TestBed;

#[tokio::test]
#[ignore = "long"]
async fn the_failed_invoices_of_a_worker_are_named_with_their_own_step() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    let cluster = &test.cluster;
    let bills = [("stolen", 1_000), ("huge", 100_000_000_000)];
    cluster
        .submit(bills.map(|(id, minor)| invoice(id, "ana", minor)))
        .await?;
    let stolen = ["--payment-method", "pm_card_visa_chargeDeclinedStolenCard"];
    test.charge_all(&stolen, &["declined=1", "rejected=1"])
        .await?;
    wait_for_doctor(cluster, "WARN failed 2 invoices, 1,000,000,010.00 EUR open").await?;
    let amount = ["the provider refuses this amount or currency"];
    billingctl(cluster, "invoice get huge", 0, &amount).await?;

    // The earlier decline does not hide a refund.
    let client = &cluster.client;
    client.mark_invoice_paid("stolen", "transfer").await?;
    client
        .strike_payment("stolen", "transfer", "refunded")
        .await?;
    wait_for_doctor(cluster, "stolen: the customer may have been refunded").await
}

#[tokio::test]
#[ignore = "long"]
async fn a_token_that_is_revoked_at_one_worker_only_is_named() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    let token =
        |line: &str| run_in(&test.folder, &format!("billingctl token {line}"))?.expect(0, &[]);
    token("create --hashes first --name shop --roles application")?;
    token("create --hashes first --name agency --roles application")?;
    let hashes = fs::read_to_string(test.folder.path().join("first"))?;
    let start = |name: &str| {
        let file = test.write(name, &hashes)?;
        let flags = ["--api-listen=127.0.0.1:0", "--api-token-hashes", &file];
        test.start_worker(name, &flags)
    };
    let mut first = start("first")?;
    let mut second = start("second")?;
    let cluster = &test.cluster;
    wait_for_doctor(cluster, "ok workers 2 running workers").await?;
    token("revoke --hashes first --name agency")?;
    wait_for_doctor(cluster, "WARN workers the API tokens differ").await?;

    // The node forgets a killed worker after a while, and a stopped one at once.
    second.kill()?;
    wait_for_doctor(cluster, "ok workers 1 running worker").await?;
    first.terminate(&[]).await?;
    assert_eq!(
        cluster.client.workers_of(&cluster.endpoints()[0]).await?,
        []
    );
    Ok(())
}
