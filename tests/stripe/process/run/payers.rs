//! Operators change the payers file while a worker runs.

use anyhow::Result;
use billing_client::v1;
use billing_testkit::harness::{TIMEOUT, invoice, wait_until};

use crate::common::TestBed;

/// Starts a test bed with one invoice for each customer.
async fn start(customers: &[&str]) -> Result<TestBed> {
    let test = TestBed::start(&[]).await?;
    let invoices = customers
        .iter()
        .map(|customer| invoice(format!("inv-{customer}"), customer, 1_000));
    test.cluster.submit(invoices).await?;
    Ok(test)
}

async fn wait_until_paid(test: &TestBed, customer: &str) -> Result<()> {
    wait_until(&format!("{customer} pays"), TIMEOUT, async || {
        let id = format!("inv-{customer}");
        let found = test.cluster.client.get_invoice(&id, false).await?;
        Ok(found.status() == v1::InvoiceStatus::Paid)
    })
    .await
}

#[tokio::test]
async fn a_customer_added_to_the_payers_file_is_charged_by_the_running_worker() -> Result<()> {
    let mut test = start(&["early", "late"]).await?;
    let file = test.write_payers(&["early,,pm_card_visa"])?;
    let mut worker = test.start_worker("w", &["--payers", &file])?;
    wait_until_paid(&test, "early").await?;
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
    test.write_payers(&["early,,pm_card_visa", "late,,pm_card_visa"])?;
    wait_until_paid(&test, "late").await?;
    worker.terminate(&[]).await?;
    assert_eq!(test.provider.charged().await?, 2);
    test.cluster.stop().await
}
