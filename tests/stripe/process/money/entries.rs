//! An operator's entries beside the payments of a worker.

use crate::common::TestBed;
use crate::shared::worker::Worker;
use anyhow::Result;
use billing_client::AttemptOutcome;
use billing_client::Terms;
use billing_client::v1;
use billing_core::FencingToken;
use billing_testkit::harness::Cluster;
use billing_testkit::harness::invoice;
use billing_testkit::harness::steps::billingctl;
use billing_testkit::harness::steps::start_cluster;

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
