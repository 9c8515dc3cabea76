//! Uses the web page of real nodes in headless Chromium. The scripts beside this file hold the
//! checks. Needs `chromium` on the PATH, and the packages of package.json in NODE_PATH.

use std::process::Command;

use anyhow::Result;
use billing_client::{Outcome, Terms, v1};
use billing_core::{DeclineCode, Finality};
use billing_testkit::harness::{Cluster, ClusterOptions, binary, invoice, invoices, run};

use crate::common::{TestBed, Worker, run_in};

const HERE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/process/page");

fn has_browser() -> bool {
    let probe = r#"command -v chromium &&
        node -e "require.resolve('playwright-core'); require.resolve('axe-core')""#;
    let found = run(Command::new("sh").args(["-c", probe])).is_ok_and(|ran| ran.code == Some(0));
    let tools = "chromium, and the packages of tests/process/page/package.json";
    billing_testkit::require(tools, found)
}

/// Runs a script in the cluster's folder, against the page of node `id`.
fn browse(cluster: &Cluster, id: usize, script: &str, arguments: &[String]) -> Result<()> {
    let mut node = Command::new("node");
    node.arg(format!("{HERE}/{script}"))
        .args(arguments)
        .current_dir(cluster.folder())
        .env("PAGE_ADDRESS", cluster.http_address(id))
        .env("BILLINGCTL", binary("billingctl")?)
        .env("BILLINGCTL_ENDPOINTS", cluster.endpoint(id));
    print!("{}", run(&mut node)?.expect(0, &[])?);
    Ok(())
}

/// Makes one attempt through the object `pi_ID`, and reports these outcomes for it.
async fn attempt(worker: &Worker, id: &str, valid_for_ms: u64, outcomes: &[Outcome]) -> Result<()> {
    let terms = v1::ChargeTerms {
        valid_for_ms,
        in_flight_max_ms: 0,
        ..(&Terms::manual()).into()
    };
    let (lease, key) = worker.begin(id, Some(terms)).await?;
    let (client, token) = (&worker.client, lease.token());
    for outcome in outcomes {
        client.settle_charge(id, token, &key, outcome).await?;
    }
    lease.settled();
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_team_watches_a_run_and_corrects_invoices() -> Result<()> {
    if !has_browser() {
        return Ok(());
    }
    let mut test = TestBed::with_http(2, &[]).await?;
    let cluster = &mut test.cluster;
    cluster.submit(invoices(60)).await?;
    let worker = Worker::start(cluster).await?;
    let unknown = || vec![Outcome::Unknown { detail: None }];
    let declined = Outcome::Declined {
        code: DeclineCode::new("expired_card")?,
        retryable: false,
        finality: Finality::SoleSend,
    };
    let twice = vec![Outcome::charged("pi_twice")?, Outcome::charged("pi_again")?];
    for (id, valid_for_ms, outcomes) in [
        ("unanswered", 2_000, unknown()),
        ("doubt", 3_600_000, unknown()),
        ("declined", 3_600_000, vec![declined]),
        ("twice", 3_600_000, twice),
        ("held", 3_600_000, vec![]),
    ] {
        cluster
            .submit([invoice(id, "cus-2", 125_050)].into_iter())
            .await?;
        attempt(&worker, id, valid_for_ms, &outcomes).await?;
    }
    let pids = [cluster.node(1)?.pid(), cluster.node(2)?.pid()];
    browse(cluster, 1, "run.js", &pids.map(|pid| pid.to_string()))?;
    cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_shows_declines_and_a_lost_node() -> Result<()> {
    if !has_browser() {
        return Ok(());
    }
    let mut test = TestBed::with_http(3, &[]).await?;
    for (numbers, card, totals) in [
        (
            0..4,
            "pm_card_visa_chargeDeclinedInsufficientFunds",
            "declined=4",
        ),
        (4..10, "pm_card_visa", "charged=6"),
    ] {
        test.cluster
            .submit(invoices(numbers.end).skip(numbers.start))
            .await?;
        test.charge_all(&["--payment-method", card], &[totals])
            .await?;
    }
    let cluster = &mut test.cluster;
    let viewer = cluster.wait_for_leader().await? % 3 + 1;
    let other = viewer % 3 + 1;
    let arguments = [other.to_string(), cluster.node(other)?.pid().to_string()];
    browse(cluster, viewer, "faults.js", &arguments)?;
    cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_viewer_sees_sums_names_and_the_mode() -> Result<()> {
    if !has_browser() {
        return Ok(());
    }
    let mut test = TestBed::with_http(1, &[]).await?;
    let cluster = &test.cluster;
    let declined = [("small", 5_000), ("large", 90_000)];
    for (bills, card) in [
        (&[("paid", 33_333)][..], "pm_card_visa"),
        (&declined, "pm_card_visa_chargeDeclinedInsufficientFunds"),
    ] {
        let bills = bills
            .iter()
            .map(|(id, amount)| invoice(*id, "ben", *amount));
        cluster.submit(Vec::from_iter(bills)).await?;
        if card != "pm_card_visa" {
            let part =
                "invoice|paid|large|--amount=100.00|--date=2020-02-03T12:00:00Z|--reference=Ü 4711";
            cluster
                .billingctl(&Vec::from_iter(part.split('|')))
                .await?
                .expect(0, &[])?;
        }
        test.charge_all(&["--payment-method", card], &[]).await?;
    }
    browse(cluster, 1, "money.js", &[])?;
    test.cluster.stop().await
}

#[tokio::test]
async fn tokens_and_certificates_decide_what_a_viewer_may_do() -> Result<()> {
    if !has_browser() {
        return Ok(());
    }
    let folder = tempfile::tempdir()?;
    let init = "billingctl cluster init-tls --dir tls --node 1=127.0.0.1";
    run_in(&folder, init)?.expect(0, &[])?;
    std::fs::write(folder.path().join("tokens"), "")?;
    let files = [
        ("cacert", "tls/ca.crt"),
        ("cert", "tls/node-1.crt"),
        ("key", "tls/node-1.key"),
        ("token-hashes", "tokens"),
    ];
    let flags =
        files.map(|(flag, file)| format!("--{flag}={}", folder.path().join(file).display()));
    let mut cluster = Cluster::spawn(ClusterOptions {
        nodes: 1,
        http: true,
        flags: flags.into(),
        ..ClusterOptions::new(folder.path())
    })?;
    browse(&cluster, 1, "access.js", &[])?;
    cluster.stop().await
}
