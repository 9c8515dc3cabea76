//! An operator records part payments, credit notes and refunds with `billingctl`, on a real node.

use anyhow::Result;
use billing_client::{AttemptOutcome, Terms, v1};
use billing_core::FencingToken;
use billing_testkit::harness::steps::{billingctl, start_cluster};
use billing_testkit::harness::{Cluster, invoice};

use crate::common::TestBed;
use crate::office::{Office, charged};
use crate::shared::worker::Worker;

async fn start(ids: &[&str]) -> Result<Office> {
    let test = Office::start().await?;
    let bills: Vec<_> = ids.iter().map(|id| invoice(*id, "ana", 8_000)).collect();
    test.cluster.submit(bills).await?;
    Ok(test)
}

/// Runs `billingctl LINE`, and checks its exit code and words, however wide its columns are.
async fn check(cluster: &Cluster, line: &str, code: i32, words: &[&str]) -> Result<()> {
    let finished = cluster
        .billingctl(&line.split(' ').collect::<Vec<_>>())
        .await?;
    let printed = format!("{} {}", finished.stdout, finished.stderr)
        .split_whitespace()
        .collect::<Vec<_>>()
        .join(" ");
    assert_eq!(finished.code, Some(code), "{line}: {printed}");
    for words in words {
        assert!(printed.contains(words), "{line}: no {words:?} in {printed}");
    }
    Ok(())
}

/// Checks that `doctor` prints the words and finds no failure. Only the check `disk` may fail,
/// because one stalled sync of a busy machine is the 99th percentile of a new node.
async fn check_doctor(cluster: &Cluster, words: &str) -> Result<()> {
    let finished = cluster.billingctl(&["doctor"]).await?;
    let printed = finished
        .stdout
        .split_whitespace()
        .collect::<Vec<_>>()
        .join(" ");
    let failures = i32::from(printed.contains("FAIL disk"));
    assert_eq!(finished.code, Some(failures), "{finished:?}");
    for words in [words, &format!("WARN, {failures} FAIL")] {
        assert!(printed.contains(words), "no {words:?} in {printed}");
    }
    Ok(())
}

/// Opens an attempt at Stripe through the object `pi_ID`. Returns its token and key.
async fn begin(cluster: &Cluster, id: &str, live: bool) -> Result<(FencingToken, String)> {
    let terms = v1::ChargeTerms {
        provider: "stripe".into(),
        live,
        can_look_up: true,
        ..(&Terms::manual()).into()
    };
    let worker = Worker::start(cluster).await?;
    let (lease, key) = worker.begin(id, Some(terms)).await?;
    Ok((lease.token(), key))
}

#[tokio::test]
async fn an_application_charges_what_is_left_after_a_part_payment_and_a_credit_note() -> Result<()>
{
    let mut test = start(&["a", "b"]).await?;
    let cluster = &test.cluster;
    let part = "invoice paid a --reference t1 --amount 30,00 --date 2020-02-03";
    let credit = "invoice credit a --reference CN-1 --amount 10.00";
    for (line, open) in [(part, "50"), (part, "50"), (credit, "40"), (credit, "40")] {
        let open = format!("open {open}.00 EUR");
        check(cluster, line, 0, &["status PENDING", &open]).await?;
    }
    let cancel = "invoice cancel --customer ana --reason x --dry-run";
    check(cluster, cancel, 0, &["2 invoices, 120.00 EUR"]).await?;
    let february = "invoice list --payment-before 2020-03 -o csv";
    let row = ",7000,1000,3000,0,0,4000,0,2020-02-03T00:00:00Z,";
    check(cluster, february, 0, &[row]).await?;
    let since = ["no invoice matches"];
    check(cluster, "invoice list --payment-since 2020-03", 0, &since).await?;
    check(
        cluster,
        "invoice paid b --reference t2 --amount 5.00",
        0,
        &[],
    )
    .await?;
    let kept = ["CANCELLED", "5.00 EUR that the customer has paid"];
    check(cluster, "invoice cancel b --reason x", 0, &kept).await?;
    let requeue = "invoice requeue b --reason x --dry-run";
    check(cluster, requeue, 0, &["1 invoice, 75.00 EUR"]).await?;

    assert_eq!(charged(&test).await?, [4_000]);
    let story = [
        "It is paid.",
        r#"The amount of "t1" is 30.00 EUR."#,
        "Credit note CN-1 lowered the invoice by 10.00 EUR.",
    ];
    check(cluster, "invoice explain a", 0, &story).await?;
    test.cluster.stop().await
}

#[tokio::test]
#[ignore = "long"]
async fn a_recorded_refund_of_the_excess_ends_the_review() -> Result<()> {
    let mut test = start(&["a"]).await?;
    let cluster = &test.cluster;
    let refund = "invoice refunded a --payment t1 --amount 20.00 --reference";
    let too_much = "invoice paid a --reference t1 --amount 100.00";
    check(
        cluster,
        too_much,
        0,
        &["REVIEW", "20.00 EUR too much", refund],
    )
    .await?;
    for _ in 0..2 {
        let refunded = ["status PAID", "refunded 20.00 EUR"];
        check(cluster, &format!("{refund} r1"), 0, &refunded).await?;
    }
    let story = ["Refund r1 gave back 20.00 EUR of payment t1."];
    check(cluster, "invoice explain a", 0, &story).await?;
    test.cluster.stop().await
}

#[tokio::test]
#[ignore = "long"]
async fn doctor_names_the_test_payments_of_a_live_ledger() -> Result<()> {
    let (_folder, mut cluster) = start_cluster(1, &[]).await?;
    cluster
        .submit(["a", "b"].map(|id| invoice(id, "ana", 8_000)))
        .await?;
    let named =
        "WARN mode 1 invoice paid in test mode in a live ledger, so no money moved: a (pi_a)";
    for (id, live, said) in [("a", false, "ok mode"), ("b", true, named)] {
        let (token, key) = begin(&cluster, id, live).await?;
        let paid = AttemptOutcome::charged(&format!("pi_{id}"))?;
        cluster.client.settle_charge(id, token, &key, &paid).await?;
        check_doctor(&cluster, said).await?;
    }
    let strike = "charge strike a --reference pi_a --evidence test";
    billingctl(&cluster, strike, 0, &["FAILED"]).await?;
    check_doctor(&cluster, "ok mode").await?;
    cluster.stop().await
}

#[tokio::test]
async fn a_worker_charges_what_is_left_after_a_part_payment_and_a_credit_note() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    let cluster = &test.cluster;
    cluster
        .submit(["a", "b"].map(|id| invoice(id, "ana", 8_000)))
        .await?;
    for line in [
        "invoice paid a --reference t1 --amount 30.00",
        "invoice credit a --reference CN-1 --amount 10.00",
        "invoice paid b --reference t2 --amount 5.00",
        "invoice cancel b --reason x",
    ] {
        billingctl(cluster, line, 0, &[]).await?;
    }
    test.charge_all(&[], &["charged=1"]).await?;
    assert_eq!(test.amounts().await?, [4_000]);
    Ok(())
}
