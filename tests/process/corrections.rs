//! An operator corrects common mistakes with `billingctl` on a real cluster. The test itself acts
//! as the worker. Build the binaries first (`make test`).

use std::time::Duration;

use anyhow::{Result, ensure};
use billing_client::{AcquireOptions, Client, LeaseGuard, Outcome, Session, SessionOptions};
use billing_core::{
    Charged, DeclineCode, Detail, Finality, NotCharged, ObjectId, Reference, Retry, RetryInMs,
    RetryWaits,
};
use billing_testkit::harness::{Cluster, Finished, invoice};

use crate::common::one_node;

const DAY_MS: u64 = 86_400_000;

/// Submits a row of a CSV file with `billingctl`.
async fn submit(cluster: &Cluster, row: &str) -> Result<Finished> {
    let file = cluster.folder().join("invoices.csv").display().to_string();
    let header = "invoice_id,customer_id,amount_minor,currency,due_at";
    std::fs::write(&file, format!("{header}\n{row}\n"))?;
    cluster.billingctl(&["invoice", "submit", &file]).await
}

struct Worker {
    client: Client,
    session: Session,
}

impl Worker {
    /// Leases the invoice and opens an attempt whose payment object is `pi-<invoice>`.
    async fn begin(&self, invoice: &str) -> Result<(LeaseGuard, String)> {
        let lease = self
            .session
            .acquire(invoice, AcquireOptions::default())
            .await?;
        let begun = self
            .client
            .begin_charge(invoice, lease.token(), None)
            .await?;
        let object = format!("pi-{invoice}");
        self.client
            .attach_provider_object(invoice, lease.token(), &object)
            .await?;
        Ok((lease, begun.attempt.idempotency_key))
    }

    async fn settle(&self, lease: LeaseGuard, key: &str, outcome: Outcome) -> Result<()> {
        let (invoice, token) = (lease.invoice_id().to_owned(), lease.token());
        self.client
            .settle_charge(&invoice, token, key, &outcome)
            .await?;
        lease.settled();
        Ok(())
    }
}

fn charged(reference: &str) -> Result<Outcome> {
    Ok(Outcome::Charged(Charged {
        reference: Reference::new(reference)?,
        amount: None,
        currency: None,
    }))
}

#[tokio::test]
async fn an_operator_corrects_common_mistakes_with_billingctl() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut cluster = Cluster::start(one_node(folder.path())).await?;
    let client = cluster.client.clone();
    let session = SessionOptions::new("worker-1", Duration::from_secs(30));
    let session = client.open_session(session).await?;
    let worker = Worker { client, session };

    correct_an_amount(&cluster, &worker).await?;
    record_a_bank_transfer(&cluster, &worker).await?;
    cancel_during_a_charge(&cluster, &worker).await?;
    strike_a_second_payment(&cluster, &worker).await?;
    retry_a_declined_invoice(&cluster, &worker).await?;

    worker.session.close().await?;
    cluster.stop().await
}

/// Submits an invoice with a wrong amount, cancels it, and submits it again with the right amount.
async fn correct_an_amount(cluster: &Cluster, worker: &Worker) -> Result<()> {
    submit(cluster, "fix-1,cus-1,10000,EUR,")
        .await?
        .expect(0, &["submitted  1\n"])?;
    submit(cluster, "fix-1,cus-1,2000,EUR,")
        .await?
        .expect(0, &["submitted  1, 1 of them corrected"])?;
    let cancel = ["invoice", "cancel", "fix-1", "--reason", "wrong amount"];
    cluster
        .billingctl(&cancel)
        .await?
        .expect(0, &["CANCELLED"])?;
    let requeue = "billingctl invoice requeue fix-1 --reason";
    submit(cluster, "fix-1,cus-1,1000,EUR,")
        .await?
        .expect(0, &["stays CANCELLED", requeue])?;
    cluster
        .billingctl(&["invoice", "requeue", "fix-1", "--reason", "right amount"])
        .await?
        .expect(0, &["PENDING"])?;
    let (lease, key) = worker.begin("fix-1").await?;
    worker.settle(lease, &key, charged("pi-fix-1")?).await?;
    cluster
        .billingctl(&["invoice", "get", "fix-1"])
        .await?
        .expect(0, &["PAID", "10.00 EUR", "pi-fix-1"])?;
    let other_number = "then submit it under another number";
    submit(cluster, "fix-1,cus-1,3000,EUR,")
        .await?
        .expect(1, &["amount_minor 1000, not 3000", other_number])?;
    submit(cluster, "fix-1,cus-1,1000,EUR,2027-01-01")
        .await?
        .expect(1, &["keep the recorded due date; nothing else is needed"])?;
    Ok(())
}

async fn record_a_bank_transfer(cluster: &Cluster, worker: &Worker) -> Result<()> {
    cluster.submit([invoice("moved-1", "cus-1", 500)]).await?;
    cluster.submit([invoice("moved-2", "cus-1", 500)]).await?;
    let paid = |invoice| ["invoice", "paid", invoice, "--reference", "transfer 4711"];
    cluster
        .billingctl(&paid("moved-1"))
        .await?
        .expect(0, &["PAID", "cus-1", "5.00 EUR"])?;
    cluster
        .billingctl(&paid("moved-2"))
        .await?
        .expect(1, &["transfer 4711 is the payment of invoice moved-1"])?;
    let leased = worker
        .session
        .acquire("moved-1", AcquireOptions::default())
        .await;
    ensure!(leased.is_err(), "a paid invoice was leased for a charge");
    Ok(())
}

async fn cancel_during_a_charge(cluster: &Cluster, worker: &Worker) -> Result<()> {
    cluster.submit([invoice("open-1", "cus-1", 500)]).await?;
    let (lease, key) = worker.begin("open-1").await?;
    let cancel = ["invoice", "cancel", "open-1", "--reason", "wrong customer"];
    let wait = [&cancel[..], &["--wait", "30s"]].concat();
    cluster.billingctl(&cancel).await?.expect(
        3,
        &["CHARGING", "a worker cancels it at the provider first"],
    )?;
    let object = ObjectId::new("pi-open-1")?;
    let (cancelled, settled) = tokio::join!(
        cluster.billingctl(&wait),
        worker.settle(lease, &key, Outcome::Cancelled { object })
    );
    settled?;
    cancelled?.expect(0, &["CANCELLED"])?;
    Ok(())
}

async fn strike_a_second_payment(cluster: &Cluster, worker: &Worker) -> Result<()> {
    cluster.submit([invoice("twice-1", "cus-1", 500)]).await?;
    let (lease, key) = worker.begin("twice-1").await?;
    let token = lease.token();
    worker.settle(lease, &key, charged("pi-twice-1")?).await?;
    let second = charged("pi-by-hand")?;
    worker
        .client
        .settle_charge("twice-1", token, &key, &second)
        .await?;
    let strike = "billingctl charge strike twice-1 --reference pi-by-hand --evidence TEXT";
    let refund = "billingctl invoice refunded twice-1 --payment pi-by-hand --amount 5.00";
    cluster
        .billingctl(&["doctor"])
        .await?
        .expect(1, &["FAIL  alarms", refund])?;
    cluster
        .billingctl(&["charge", "list", "--review"])
        .await?
        .expect(0, &["twice-1", refund])?;
    let words: Vec<&str> = strike.split(' ').skip(1).collect();
    cluster.billingctl(&words).await?.expect(0, &["PAID"])?;
    let doctor = cluster.billingctl(&["doctor"]).await?;
    ensure!(
        doctor.stdout.contains("alarms   no payment waits"),
        "{doctor:?}"
    );
    Ok(())
}

async fn retry_a_declined_invoice(cluster: &Cluster, worker: &Worker) -> Result<()> {
    cluster.submit([invoice("poor-1", "cus-1", 500)]).await?;
    let (lease, key) = worker.begin("poor-1").await?;
    let outcome = Outcome::NotCharged(Box::new(NotCharged {
        code: DeclineCode::new("insufficient_funds")?,
        reason: Some(Detail::new("Your card has insufficient funds.")?),
        finality: Finality::Object,
        retry: Retry::After(RetryWaits::new(vec![RetryInMs::new(DAY_MS)?])?),
    }));
    worker.settle(lease, &key, outcome).await?;
    cluster
        .billingctl(&["invoice", "get", "poor-1"])
        .await?
        .expect(0, &["next attempt  in ", "insufficient funds."])?;
    let retry = ["invoice", "retry", "--customer", "cus-1"];
    cluster
        .billingctl(&retry)
        .await?
        .expect(1, &["1 PENDING", "nothing changed; to go on, add --yes"])?;
    cluster
        .billingctl(&[&retry[..], &["--yes"]].concat())
        .await?
        .expect(0, &["poor-1   PENDING"])?;
    let (lease, key) = worker.begin("poor-1").await?;
    worker.settle(lease, &key, charged("pi-poor-1")?).await?;
    cluster
        .billingctl(&["invoice", "get", "poor-1"])
        .await?
        .expect(0, &["PAID", "pi-poor-1"])?;
    Ok(())
}

#[tokio::test]
async fn an_export_reaches_the_ledger_in_whole_invoices() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let cluster = Cluster::start(one_node(folder.path())).await?;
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
    let list = ["invoice", "list", "--customer", "ada", "-o", "csv"];
    // More than a batch lies between the two items.
    let others: String = (0..1_100)
        .map(|nth| format!("other-{nth},ben,1.00,\n"))
        .collect();
    let rows =
        format!("bill-1,ada,65.00,\n{others}bill-1,ada,700.00,\nbill-2,ada,9.00,2026-02-01\n");
    submit(&rows, &[])
        .await?
        .expect(1, &["--items sum for 765.00 USD"])?;
    let listed = cluster.billingctl(&list).await?.expect(0, &[])?;
    ensure!(!listed.contains("bill-"), "{listed}");
    submit(&rows, &["--items=sum"]).await?.expect(0, &[])?;
    cluster
        .billingctl(&list)
        .await?
        .expect(0, &["bill-1,ada,76500,"])?;

    let paid = "bill-0,ada,9.00,2026-02-01\nbill-1,ada,765.00,2026-02-02\n";
    submit(paid, &[])
        .await?
        .expect(1, &["bill-1 was submitted before"])?;
    cluster
        .billingctl(&["invoice", "paid", "bill-1", "--reference", "cash"])
        .await?
        .expect(0, &[])?;
    submit(paid, &[]).await?.expect(0, &[])?;
    Ok(())
}
