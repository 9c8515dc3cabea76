//! What the web UI shows of a worker's invoices, in headless Chromium. The scripts beside this file
//! hold the checks.

use std::path::Path;

use anyhow::Result;
use billing_testkit::harness::invoice;

use crate::common::TestBed;
use crate::money::stated_totals::{add_row_paid_twice, read_row};
use crate::shared::browser::{has_browser, run_script};

const HERE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/process/operator/page");

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the browser"]
async fn a_person_compares_both_books_and_enters_the_total() -> Result<()> {
    if !has_browser() {
        return Ok(());
    }
    let mut test = TestBed::with_http(1, &[]).await?;
    add_row_paid_twice(&test.cluster.client, "twice").await?;
    read_row(&test.cluster.client, "open", 8_000, 3_000).await?;
    run_script(&test.cluster, 1, &Path::new(HERE).join("total.js"), &[])?;
    test.cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the browser"]
async fn a_clerk_sees_the_test_mode_and_the_declines_of_a_worker() -> Result<()> {
    if !has_browser() {
        return Ok(());
    }
    let mut test = TestBed::with_http(1, &[]).await?;
    for (id, amount, card) in [
        ("paid", 33_333, "visa"),
        ("secure", 8_000, "authenticationRequired"),
        ("expired", 24_900, "chargeDeclinedExpiredCard"),
        ("poor", 5_000, "visa_chargeDeclinedInsufficientFunds"),
    ] {
        test.cluster.submit([invoice(id, "ben", amount)]).await?;
        let card = format!("--payment-method=pm_card_{card}");
        test.charge_all(&[&card], &[]).await?;
    }
    run_script(&test.cluster, 1, &Path::new(HERE).join("worker.js"), &[])?;
    test.cluster.stop().await
}
