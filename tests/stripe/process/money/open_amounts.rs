//! A later export shows a submitted invoice as paid, partly paid or on hold. Each is for 80.00 EUR.

use anyhow::Result;
use billing_testkit::harness::steps::billingctl;

use crate::common::TestBed;

/// Submits lines with an id, a total, the open amount and a status.
async fn submit(test: &TestBed, lines: &str, flags: &str, code: i32, words: &[&str]) -> Result<()> {
    let lines: String = lines
        .lines()
        .flat_map(|line| ["ana,", line, "\n"])
        .collect();
    let export = test.write(
        "export.csv",
        &format!("Customer,Invoice,Total,Balance,Status\n{lines}"),
    )?;
    let line = format!(
        "invoice submit {export} --amounts decimal --currency EUR \
         --columns invoice_id=Invoice,customer_id=Customer,amount=Total {flags}"
    );
    billingctl(&test.cluster, &line, code, words)
        .await
        .map(drop)
}

async fn operate(test: &TestBed, line: &str) -> Result<()> {
    billingctl(&test.cluster, line, 0, &[]).await.map(drop)
}

/// Runs a worker, and returns all amounts that the provider has taken.
async fn charged(test: &TestBed) -> Result<Vec<u64>> {
    test.charge_all(&[], &[]).await?;
    test.amounts().await
}

#[tokio::test]
async fn an_open_amount_never_becomes_the_debt() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    let partly_paid = "inv,80.00,50.00,Open";
    for flags in ["--dry-run", ""] {
        submit(&test, partly_paid, flags, 1, &["has 50.00 EUR open"]).await?;
    }
    let undated = "invoice paid inv --reference t1 --amount 30.00EUR --even-if-unknown";
    operate(&test, undated).await?;
    submit(&test, "inv,80.00,80.00,Open", "", 0, &[]).await?;
    // The ledger now agrees with the export.
    submit(&test, partly_paid, "", 0, &[]).await?;
    assert_eq!(charged(&test).await?, [5000]);
    Ok(())
}

#[tokio::test]
async fn a_line_that_is_paid_now_holds_its_invoice_until_a_person_or_a_file_decides() -> Result<()>
{
    let test = TestBed::start(&[]).await?;
    let open = "a,80.00,80.00,Open\nb,80.00,80.00,Open";
    submit(&test, open, "", 0, &[]).await?;
    let paid = "a,80.00,0.00,Paid\nb,80.00,0.00,Paid";
    submit(&test, paid, "", 1, &["no new charge begins"]).await?;
    assert!(charged(&test).await?.is_empty());
    operate(&test, "invoice paid a --reference t1").await?;
    submit(&test, "a,80.00,0.00,Paid\nb,80.00,80.00,Open", "", 0, &[]).await?;
    assert_eq!(charged(&test).await?, [8000]);
    test.expect_balances(&["a PAID", "b PAID"]).await
}

#[tokio::test]
async fn a_line_that_asks_for_less_holds_its_invoice_until_both_agree() -> Result<()> {
    const HELD: &[&str] = &["no new charge begins"];
    let test = TestBed::start(&[]).await?;
    let all = "a,80.00,80.00,Open\nb,80.00,80.00,Open\nc,80.00,80.00,Open";
    submit(&test, all, "", 0, &[]).await?;
    submit(&test, "a,80.00,50.00,Open", "", 1, HELD).await?;
    let disputed = "b,80.00,80.00,Disputed\nc,80.00,80.00,Open";
    submit(&test, disputed, "--open Open", 1, HELD).await?;
    // Once an invoice has an entry, only --correct-attempted lowers it.
    operate(&test, "invoice paid c --reference t1 --amount 10.00EUR").await?;
    submit(&test, "c,70.00,70.00,Open", "", 1, HELD).await?;
    assert!(charged(&test).await?.is_empty());

    operate(&test, "invoice paid a --reference t2 --amount 30.00EUR").await?;
    submit(&test, "a,80.00,50.00,Open\nb,80.00,80.00,Open", "", 0, &[]).await?;
    submit(&test, "c,70.00,70.00,Open", "--correct-attempted", 0, &[]).await?;
    assert_eq!(charged(&test).await?, [5000, 8000, 6000]);
    Ok(())
}
