//! Runs against the sandbox as the manual describes them.

use anyhow::Result;
use billing_testkit::harness::invoice;

use crate::common::TestBed;

#[tokio::test]
async fn a_rehearsal_charges_payers_with_real_ids_and_not_one_with_a_typing_error() -> Result<()> {
    let mut test = TestBed::start(&["--stripe-limits"]).await?;
    let customers = ["ana", "ben", "cleo"];
    test.cluster
        .submit(customers.map(|name| invoice(format!("inv-{name}"), name, 1_500)))
        .await?;
    let payers = test.write_payers(&[
        "ana,cus_NffrFeUfNV2Hib,pm_1MqLiJLkdIwHu7ixUEgbFdYF",
        "ben,cus_NeZwdNtLEOXuvB,",
        "cleo,cus_NeZw,",
    ])?;
    let flags = ["--payers", &payers, "--rate=25", "--patience=5s"];
    let words = ["charged=2", "knows no customer cus_NeZw"];
    test.charge_all(&flags, &words).await?;
    assert_eq!(test.provider.charged().await?, 2);
    test.cluster.stop().await
}

#[tokio::test]
#[ignore = "long"]
async fn a_worker_below_its_limit_says_that_it_waits_or_ends_with_until_empty() -> Result<()> {
    let mut test = TestBed::start(&[]).await?;
    test.cluster
        .submit([invoice("inv-1", "ana", 1_500)])
        .await?;
    let mut waiting = test.start_worker("waiting", &["--limit", "2"])?;
    waiting
        .wait_for_words("no invoice is due after 1 of --limit 2")
        .await?;
    test.charge_all(&["--limit", "1"], &["charged=0"]).await?;
    test.cluster
        .submit([invoice("inv-2", "ana", 1_500)])
        .await?;
    waiting.expect_exit(0, &["charged=2"]).await?;
    test.cluster.stop().await
}
