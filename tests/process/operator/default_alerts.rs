//! The warnings that need no setting. Each test starts its nodes again with a later clock, so it also
//! shows that a warning outlasts a restart and an election.

use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use billing_client::{ChargeOutcome, PaymentNews};
use billing_testkit::harness::scrape::value;
use billing_testkit::harness::{Cluster, ClusterOptions, NodeHost, TIMEOUT, faketime, wait_until};

use super::broken_charging::{ALL_IS_WELL, call, doctor, expect};
use super::look_ups::Shop;
use crate::office::{Office, ctl};

const NODES: usize = 3;
const DAY_S: f64 = 86_400.0;

fn library() -> Option<PathBuf> {
    let library = faketime();
    let is_present = billing_testkit::require("libfaketime", library.is_some());
    library.filter(|_| is_present)
}

/// Restarts all nodes with wall clocks that are ahead by `offset`, such as `+90d`.
async fn restart(test: &mut Office, library: &Path, offset: &str) -> Result<()> {
    test.cluster.stop().await?;
    let mut options = ClusterOptions::new(test.folder.path());
    options.http = true;
    options.ports = test.cluster.ports();
    let host = NodeHost::here([
        "env".to_owned(),
        format!("LD_PRELOAD={}", library.display()),
        format!("FAKETIME={offset}"),
        "FAKETIME_DONT_FAKE_MONOTONIC=1".to_owned(),
    ]);
    options.hosts = vec![host; NODES];
    test.cluster = Cluster::start(options).await?;
    for node in 1..=NODES {
        test.cluster.wait_until_caught_up(node).await?;
    }
    Ok(())
}

/// Waits until each node has this metric, in whole multiples of `unit`.
async fn expect_metric(cluster: &Cluster, name: &str, unit: f64, expected: f64) -> Result<()> {
    for node in 1..=NODES {
        let address = cluster.http_address(node);
        let is_reached = async || Ok((value(&address, name).await? / unit).floor() == expected);
        wait_until(&format!("{name} is {expected}"), TIMEOUT, is_reached).await?;
    }
    Ok(())
}

fn expect_doctor(cluster: &Cluster, words: &[&str]) -> Result<()> {
    let said = doctor(cluster, 1)?;
    ensure!(words.iter().all(|words| said.contains(words)), "{said}");
    Ok(())
}

#[tokio::test]
#[ignore = "needs libfaketime"]
async fn a_stopped_job_and_missing_webhooks_are_noticed_after_35_days() -> Result<()> {
    const MISSING: &str = "payment_news_missing_seconds";
    let Some(library) = library() else {
        return Ok(());
    };
    let mut test = Office::with_http(NODES).await?;
    call(&test.cluster, "inv-1", "", ChargeOutcome::charged("pay_1")).await?;
    restart(&mut test, &library, "+34d").await?;
    expect_doctor(&test.cluster, &["ok calls", "ok webhooks"])?;

    restart(&mut test, &library, "+35d").await?;
    let cluster = &test.cluster;
    expect_metric(cluster, "application_silence_max_seconds", DAY_S, 35.0).await?;
    expect_metric(cluster, "application_silent_seconds", DAY_S, 35.0).await?;
    expect_metric(cluster, MISSING, DAY_S, 35.0).await?;
    expect(
        cluster,
        1,
        "cannot see returns",
        &["WARN calls", "WARN webhooks"],
    )
    .await?;

    // The export has nothing that the ledger lacks.
    let export = "payment_id,status,amount,currency,invoice_id\npay_1,succeeded,49.00,EUR,inv-1\n";
    let load = format!(
        "charge resolve --file {} --columns date= --yes",
        test.write("export.csv", export)?
    );
    ctl(&test, &format!("{load} --dry-run"), 0, &["no news"])?;
    expect_doctor(cluster, &["WARN webhooks"])?;
    ctl(&test, &load, 0, &["no news"])?;
    expect_metric(cluster, MISSING, 1.0, 0.0).await?;
    call(cluster, "inv-2", "", ChargeOutcome::charged("pay_2")).await?;
    expect(cluster, 1, ALL_IS_WELL, &["ok calls", "ok webhooks"]).await?;

    restart(&mut test, &library, "+71d").await?;
    expect_doctor(&test.cluster, &["WARN webhooks"])?;
    let webhook = PaymentNews::succeeded("inv-2", "pay_2", None);
    test.cluster.client.report_payment(webhook).await?;
    expect_metric(&test.cluster, MISSING, 1.0, 0.0).await?;
    expect_doctor(&test.cluster, &["ok webhooks"])
}

#[tokio::test]
#[ignore = "needs libfaketime"]
async fn ten_outcomes_that_stay_unknown_for_an_hour_are_noticed() -> Result<()> {
    const UNKNOWN: &str = "outcomes_long_unknown";
    let Some(library) = library() else {
        return Ok(());
    };
    let mut test = Office::with_http(NODES).await?;
    // Each has a provider of its own, so that no outage is seen.
    for name in ["a", "b", "c", "d", "e", "f", "g", "h", "i", "j"] {
        Shop::new(&test.cluster, name).send(name, "unknown").await?;
    }
    restart(&mut test, &library, "+45m").await?;
    expect_metric(&test.cluster, UNKNOWN, 1.0, 0.0).await?;

    restart(&mut test, &library, "+1h").await?;
    let cluster = &test.cluster;
    expect_metric(cluster, UNKNOWN, 1.0, 10.0).await?;
    let finding = "outcomes of 10 charges have been unknown for an hour";
    expect(cluster, 1, finding, &["WARN unknown", finding, "ok person"]).await?;

    Shop::new(cluster, "a").find_payment("a").await?;
    expect_metric(cluster, UNKNOWN, 1.0, 9.0).await?;
    expect_doctor(cluster, &["ok unknown"])
}
