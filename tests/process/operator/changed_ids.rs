//! A spreadsheet changes the ids of a file that was submitted before. The provider's books show that
//! the customer pays once.

use anyhow::Result;
use billing_testkit::harness::invoice;
use billing_testkit::harness::steps::run_in;

use crate::office::{Office, charged, ctl, submit};

#[tokio::test]
async fn an_id_without_its_zeros_is_not_charged_again() -> Result<()> {
    let test = Office::start().await?;
    ctl(&test, &submit(&test, "001041,ana,8000,EUR")?, 0, &[])?;
    assert_eq!(charged(&test).await?, [8000]);

    let saved = submit(&test, "1041,ana,8000,EUR\n1042,ana,8000,EUR")?;
    let words = ["invoice 1041 has the customer", "write its id as 001041"];
    ctl(&test, &format!("{saved} --dry-run"), 1, &words)?;
    ctl(&test, &saved, 1, &words)?;
    let mended = submit(&test, "001041,ana,8000,EUR\n1042,ana,8000,EUR")?;
    ctl(&test, &mended, 0, &["unchanged  2"])?;
    assert_eq!(charged(&test).await?, [8000, 8000]);
    Ok(())
}

#[tokio::test]
async fn an_invoice_that_only_looks_like_another_is_submitted_on_request() -> Result<()> {
    let test = Office::start().await?;
    let both = submit(&test, "2026.1,ana,8000,EUR\n2026.10,ana,8000,EUR")?;
    let advice = "--separate-invoice 2026.10";
    ctl(&test, &both, 1, &["2026.1 in line 2", advice])?;
    assert_eq!(charged(&test).await?, [8000]);
    ctl(&test, &both, 1, &["2026.1, which is submitted", advice])?;
    ctl(&test, &format!("{both} {advice}"), 0, &["submitted  1"])?;
    ctl(&test, &both, 0, &["unchanged  2"])?;
    assert_eq!(charged(&test).await?, [8000, 8000]);
    Ok(())
}

/// billingctl reads a small ledger as a whole, and a large one by customer.
#[tokio::test]
async fn each_change_is_found_in_a_small_ledger_and_in_a_large_one() -> Result<()> {
    let changed = [
        ("7,ana", "007,ana"),
        ("8,ana", "8.0,ana"),
        ("2026-03,ana", "Mar-26,ana"),
        ("1234567890123456789,ana", "1234567890123450000,ana"),
        ("009,00053", "9,53"),
    ];
    let (originals, saved): (Vec<_>, Vec<_>) = changed.into_iter().unzip();
    let file = |lines: &[&str]| lines.join(",8000,EUR\n") + ",8000,EUR";
    let test = Office::start().await?;
    ctl(&test, &submit(&test, &file(&originals))?, 0, &[])?;
    let words = ["submitted  0", "refused    5"];
    ctl(&test, &submit(&test, &file(&saved))?, 1, &words)?;

    // These sort before the other ids.
    let others = (0..100).map(|nth| invoice(format!("#{nth}"), "cy", 100));
    test.cluster.submit(others).await?;
    ctl(&test, &submit(&test, &file(&saved))?, 1, &words)?;

    let other_debts = "07,ben,8000,EUR\n0007,ana,8001,EUR\n00007,ana,8000,USD";
    ctl(&test, &submit(&test, other_debts)?, 0, &["submitted  3"])?;
    // The known id is being corrected, so only the file shows that the new one is like it.
    let corrected = submit(&test, "08,ana,5000,EUR\n8,ana,5000,EUR")?;
    let words = ["invoice 08 has", "8 in line 3", "1 of them corrected"];
    ctl(&test, &corrected, 1, &words)?;
    Ok(())
}

#[test]
fn a_dry_run_without_a_cluster_compares_the_lines_of_its_file() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let file = "invoice_id,customer_id,amount_minor,currency\n007,ana,80,EUR\n7,ana,80,EUR\n";
    std::fs::write(folder.path().join("open.csv"), file)?;
    // A port that the test holds, and on which nothing listens.
    let socket = tokio::net::TcpSocket::new_v4()?;
    socket.bind("127.0.0.1:0".parse()?)?;
    let endpoint = socket.local_addr()?;
    let line = format!("billingctl --endpoints {endpoint} invoice submit open.csv --dry-run");
    let words = ["not compared with submitted invoices", "007 in line 2"];
    run_in(folder.path(), &line)?.expect(1, &words).map(drop)
}
