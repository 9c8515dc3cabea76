//! Operators change the payers file while a worker runs, and limit how many invoices it charges.

use std::path::Path;

use anyhow::Result;
use billing_client::v1;
use billing_testkit::harness::{Cluster, Process, Provider, Signal, TIMEOUT, invoice, wait_until};

use crate::common::one_node;

struct TestBed {
    cluster: Cluster,
    provider: Provider,
    folder: tempfile::TempDir,
}

impl TestBed {
    /// Starts a cluster and a provider, and submits one invoice for each customer.
    async fn start(customers: &[&str]) -> Result<TestBed> {
        let folder = tempfile::tempdir()?;
        let cluster = Cluster::start(one_node(folder.path().join("cluster"))).await?;
        let invoices = customers
            .iter()
            .map(|customer| invoice(format!("inv-{customer}"), customer, 1_000));
        cluster.submit(invoices).await?;
        Ok(TestBed {
            cluster,
            provider: Provider::start(folder.path(), &[]).await?,
            folder,
        })
    }

    fn worker(&self, name: &str, flags: &[&str]) -> Result<Process> {
        self.provider.worker(name, &self.cluster.endpoints(), flags)
    }

    async fn wait_until_paid(&self, customer: &str) -> Result<()> {
        wait_until(&format!("{customer} pays"), TIMEOUT, async || {
            let id = format!("inv-{customer}");
            let found = self.cluster.client.get_invoice(&id, false).await?;
            Ok(found.status() == v1::InvoiceStatus::Paid)
        })
        .await
    }
}

fn write_payers(path: &Path, customers: &[&str]) -> Result<()> {
    let mut table = "customer_id,provider_customer,payment_method\n".to_owned();
    for customer in customers {
        table.push_str(&format!("{customer},,pm_card_visa\n"));
    }
    Ok(std::fs::write(path, table)?)
}

#[tokio::test]
async fn a_customer_added_to_the_payers_file_is_charged_by_the_running_worker() -> Result<()> {
    let mut test = TestBed::start(&["early", "late"]).await?;
    let file = test.folder.path().join("payers.csv");
    write_payers(&file, &["early"])?;
    let mut worker = test.worker("w", &["--payers", &file.display().to_string()])?;
    test.wait_until_paid("early").await?;
    wait_until(
        "the worker reports the customer without a payment method",
        TIMEOUT,
        async || {
            let read = test.cluster.client.get_invoice("inv-late", false).await?;
            Ok(read.next_attempt_in_ms > 0 && read.reason.contains("payer"))
        },
    )
    .await?;

    // A file with a mistake is ignored.
    std::fs::write(&file, "customer_id,oops\n")?;
    worker.wait_for_words("payers are not used").await?;
    write_payers(&file, &["early", "late"])?;
    test.wait_until_paid("late").await?;
    worker.signal(Signal::TERM)?;
    worker.expect_exit(0, &[]).await?;
    assert_eq!(test.provider.charged().await?, 2);
    test.cluster.stop().await
}

#[tokio::test]
async fn a_worker_ends_after_charging_its_limit() -> Result<()> {
    let mut test = TestBed::start(&["a", "b", "c", "d", "e"]).await?;
    let mut first = test.worker("first", &["--limit", "2"])?;
    first.expect_exit(0, &[]).await?;
    assert_eq!(test.provider.charged().await?, 2);
    let mut rest = test.worker("rest", &["--until-empty"])?;
    rest.expect_exit(0, &[]).await?;
    test.provider.expect_paid(&test.cluster.client, 5).await?;
    test.cluster.stop().await
}
