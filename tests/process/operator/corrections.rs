//! An operator corrects common mistakes with `billingctl` on a real cluster. The test itself acts
//! as the worker. Build the binaries first (`make test`).

use anyhow::{Result, ensure};
use billing_client::AttemptOutcome;
use billing_core::FencingToken;
use billing_testkit::harness::steps::{billingctl, start_cluster};
use billing_testkit::harness::{Cluster, invoice};

use crate::shared::worker::Worker;

/// Submits a row of a CSV file with `billingctl`, and checks its exit code and words.
async fn submit(cluster: &Cluster, row: &str, code: i32, words: &[&str]) -> Result<String> {
    let header = "invoice_id,customer_id,amount_minor,currency,due_at";
    let file = cluster.folder().join("invoices.csv");
    std::fs::write(file, format!("{header}\n{row}\n"))?;
    billingctl(cluster, "invoice submit invoices.csv", code, words).await
}

impl Worker {
    /// Makes an attempt that succeeds. Returns its token and key.
    async fn charge(&self, id: &str) -> Result<(FencingToken, String)> {
        let (lease, key) = self.begin(id, None).await?;
        let token = lease.token();
        let paid = AttemptOutcome::charged(&format!("pi_{id}"))?;
        self.client.settle_charge(id, token, &key, &paid).await?;
        lease.settled();
        Ok((token, key))
    }
}

#[tokio::test]
async fn an_operator_corrects_common_mistakes_with_billingctl() -> Result<()> {
    let (_folder, mut cluster) = start_cluster(1, &[]).await?;
    let worker = Worker::start(&cluster).await?;

    correct_an_amount(&cluster, &worker).await?;
    strike_a_second_payment(&cluster, &worker).await?;

    worker.session.close().await?;
    cluster.stop().await
}

/// Submits an invoice with a wrong amount, cancels it, and submits it again with the right amount.
async fn correct_an_amount(cluster: &Cluster, worker: &Worker) -> Result<()> {
    submit(cluster, "fix-1,cus-1,10000,EUR,", 0, &["submitted  1\n"]).await?;
    let corrected = ["submitted  1, 1 of them corrected"];
    submit(cluster, "fix-1,cus-1,2000,EUR,", 0, &corrected).await?;
    let cancel = "invoice cancel fix-1 --reason mistyped";
    billingctl(cluster, cancel, 0, &["CANCELLED"]).await?;
    let stays = [
        "stays CANCELLED",
        "billingctl invoice requeue fix-1 --reason",
    ];
    submit(cluster, "fix-1,cus-1,1000,EUR,", 0, &stays).await?;
    let requeue = "invoice requeue fix-1 --reason corrected";
    billingctl(cluster, requeue, 0, &["PENDING"]).await?;
    worker.charge("fix-1").await?;
    let paid = ["PAID", "10.00 EUR", "pi_fix-1"];
    billingctl(cluster, "invoice get fix-1", 0, &paid).await?;
    let other_amount = ["the amount 10.00 EUR, not 30.00 EUR", "--correct-attempted"];
    submit(cluster, "fix-1,cus-1,3000,EUR,", 1, &other_amount).await?;
    let other_date = ["not 2027-01-01 00:00:00 UTC", "keep the recorded due date"];
    submit(cluster, "fix-1,cus-1,1000,EUR,2027-01-01", 1, &other_date).await?;
    Ok(())
}

async fn strike_a_second_payment(cluster: &Cluster, worker: &Worker) -> Result<()> {
    cluster.submit([invoice("twice-1", "cus-1", 500)]).await?;
    let (token, key) = worker.charge("twice-1").await?;
    let second = AttemptOutcome::charged("pi-by-hand")?;
    worker
        .client
        .settle_charge("twice-1", token, &key, &second)
        .await?;
    let strike = "charge strike twice-1 --reference pi-by-hand --evidence TEXT";
    let refund = "billingctl invoice refunded twice-1 --payment pi-by-hand --amount 5.00";
    billingctl(cluster, "doctor", 1, &["FAIL  alarms", refund]).await?;
    billingctl(cluster, "charge list --review", 0, &["twice-1", refund]).await?;
    billingctl(cluster, strike, 0, &["PAID"]).await?;
    let doctor = cluster.billingctl(&["doctor"]).await?;
    ensure!(doctor.stdout.contains("no payment waits"), "{doctor:?}");
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn an_export_reaches_the_ledger_in_whole_invoices() -> Result<()> {
    let (_folder, cluster) = start_cluster(1, &[]).await?;
    let file = cluster.folder().join("export.csv").display().to_string();
    let submit = async |rows: &str, flags: &[&str]| {
        std::fs::write(
            &file,
            format!("invoice_id,customer_id,Line Total,Date Paid\n{rows}"),
        )?;
        let notation = [
            "--currency=USD",
            "--amounts=decimal",
            "--columns=amount=Line Total",
        ];
        cluster
            .billingctl(&[&["invoice", "submit", &file], &notation[..], flags].concat())
            .await
    };
    let list = "invoice list --customer ada -o csv";
    // More than a batch lies between the two items.
    let others: String = (0..1_100)
        .map(|nth| format!("other-{nth},ben,1.00,\n"))
        .collect();
    let rows =
        format!("bill-1,ada,65.00,\n{others}bill-1,ada,700.00,\nbill-2,ada,9.00,2026-02-01\n");
    submit(&rows, &[])
        .await?
        .expect(1, &["--items sum for 765.00 USD"])?;
    let listed = billingctl(&cluster, list, 0, &[]).await?;
    ensure!(!listed.contains("bill-"), "{listed}");
    submit(&rows, &["--items=sum"]).await?.expect(0, &[])?;
    billingctl(&cluster, list, 0, &["bill-1,ada,76500,"]).await?;

    let paid = "bill-0,ada,9.00,2026-02-01\nbill-1,ada,765.00,2026-02-02\n";
    submit(paid, &[])
        .await?
        .expect(1, &["bill-1 was submitted before"])?;
    billingctl(&cluster, "invoice paid bill-1 --reference cash", 0, &[]).await?;
    submit(paid, &[]).await?.expect(0, &[])?;
    Ok(())
}
