//! The daily reconciliation covers the workers' database, and its findings need a person until a
//! later run has seen them gone.

use anyhow::Result;
use billing_client::v1::{self, PersonReason};
use billing_client::{Client, Token};
use billing_testkit::harness::steps::{billingctl, one_node, run_in};
use billing_testkit::harness::{Cluster, Finished, Provider, TIMEOUT, run};
use billing_testkit::http;

use crate::common::{TestBed, worker_command};
use crate::source::shop::{Billing, Shop};

/// A period that has none of the test's payments.
const LONG_AGO: &str = "--since 2020-01 --until 2020-01";

async fn need(cluster: &Cluster, id: &str) -> Result<Option<PersonReason>> {
    Ok(cluster.client.get_balance(id, false).await?.person_reason())
}

async fn stored(cluster: &Cluster) -> Result<Vec<v1::OpenFinding>> {
    let report = cluster.client.collection_report(false).await?;
    Ok(report.findings)
}

/// Runs `reconcile` with the settings of a worker whose source is the file `source`.
fn reconcile_as_worker(
    shop: &Shop,
    billing: &Billing<'_>,
    source: &str,
    flags: &str,
) -> Result<Finished> {
    let provider = format!("http://{}", billing.provider.address());
    let line = format!("reconcile --wait 0s {flags}");
    let mut command = worker_command(&billing.cluster, &provider, &line)?;
    command.env("BILLING_WORKER_SOURCE", source);
    run(command
        .env("DATABASE_URL", &shop.url)
        .current_dir(&shop.folder))
}

#[tokio::test]
#[ignore = "long"]
async fn a_lost_booking_needs_a_person_until_a_run_has_read_its_row() -> Result<()> {
    let shop = Shop::sqlite()?.with_invoices(2).await?;
    let billing = Billing::start(&shop).await?;
    let cluster = &billing.cluster;
    let reconcile = |flags: &str| reconcile_as_worker(&shop, &billing, "billing.toml", flags);
    billing.charge_all(0, &[]).await?;
    shop.sql("UPDATE invoices SET status = 'open' WHERE id = 1")
        .await?;
    reconcile("--since 7d")?.expect(1, &["1 differing in the database"])?;
    assert_eq!(
        need(cluster, "1").await?,
        Some(PersonReason::ReconcileFinding)
    );
    assert_eq!(need(cluster, "2").await?, None);
    for (line, words) in [
        ("invoice list --needs-person", "reconcile_finding"),
        ("invoice explain 1", "Found: in the database"),
        ("doctor", "reconcile_finding"),
    ] {
        billingctl(cluster, line, 0, &[words]).await?;
    }

    shop.sql("UPDATE invoices SET status = 'paid' WHERE id = 1")
        .await?;
    let left_out = ["left out: the database of source"];
    reconcile("--since 7d --skip-source")?.expect(0, &left_out)?;
    reconcile_as_worker(&shop, &billing, "unmounted.toml", "--since 7d")?
        .expect(2, &["2 charged", "the workers' database was not compared"])?;
    assert_eq!(stored(cluster).await?.len(), 1);

    let clean = reconcile("--since 7d")?.expect(0, &["0 differing"])?;
    assert!(!clean.contains("left out"), "{clean}");
    assert_eq!(need(cluster, "1").await?, None);
    assert_eq!(stored(cluster).await?, []);
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_run_over_another_period_or_account_ends_no_finding_that_stands() -> Result<()> {
    let test = TestBed::with_http(1, &[]).await?;
    let cluster = &test.cluster;
    test.submit(&["twice"]).await?;
    test.charge_all(&[], &["charged=1"]).await?;
    test.charge("twice", 500, "eur").await?;
    test.charge("stranger", 500, "eur").await?;
    let unnamed = test.charge("", 500, "eur").await?;
    let found = ["null unknown", "stranger unknown", "twice twice"];
    test.reconcile("--since yesterday", &found)?;
    assert_eq!(
        need(cluster, "twice").await?,
        Some(PersonReason::ReconcileFinding)
    );
    billingctl(cluster, "doctor", 0, &["2 differences", &unnamed]).await?;
    let node = cluster.http_address(1);
    let metrics = http::get(&format!("http://{node}/metrics")).await?.body;
    assert!(metrics.contains("billingd_findings_without_invoice 2"));
    assert!(metrics.contains("{reason=\"reconcile_finding\"} 1"));
    let overview = http::get(&format!("http://{node}/")).await?.body;
    assert!(overview.contains("Records differ") && overview.contains(&unnamed));

    let report = test.reconcile(LONG_AGO, &[])?;
    assert_eq!(report["earlier_findings"].as_array().map(Vec::len), Some(3));
    test.reconcile(&format!("{LONG_AGO} --ignore-unnamed"), &[])?;
    test.reconcile(&format!("{LONG_AGO} --account other"), &[])?;
    assert_eq!(stored(cluster).await?.len(), 3);

    // With the second payment recorded, the ledger asks its own question.
    test.reconcile("--since yesterday --fix", &found)?;
    assert_eq!(need(cluster, "twice").await?, Some(PersonReason::Question));
    test.worker(&format!("reconcile {LONG_AGO} --dismiss typo"))?
        .expect(2, &["no such finding"])?;
    test.reconcile(
        &format!("{LONG_AGO} --dismiss stranger --dismiss {unnamed}"),
        &[],
    )?;
    assert_eq!(stored(cluster).await?, []);
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn each_invoice_of_a_guests_list_has_a_finding_and_none_is_charged() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    test.submit(&["first"]).await?;
    test.charge_all(&[], &["charged=1"]).await?;
    test.submit(&["a", "b"]).await?;
    test.charge("a,b", 100, "eur").await?;
    test.reconcile("--since yesterday", &["a not_paid", "b not_paid"])?;
    test.reconcile(LONG_AGO, &[])?;
    assert_eq!(stored(&test.cluster).await?.len(), 2);

    test.charge_all(&["--skip-search"], &["charged=0"]).await?;
    for id in ["a", "b"] {
        assert_eq!(need(&test.cluster, id).await?, Some(PersonReason::Question));
    }
    test.reconcile(LONG_AGO, &[])?;
    assert_eq!(stored(&test.cluster).await?, []);
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_worker_finds_a_guests_list_without_a_finding() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    test.submit(&["a", "b"]).await?;
    test.charge("a,b", 100, "eur").await?;
    test.post("/_config/customers", "id=cus_ana").await?;
    let payers = test.write_payers(&["ana,cus_ana,pm_card_visa"])?;
    test.charge_all(&["--payers", &payers], &["charged=0"])
        .await?;
    for id in ["a", "b"] {
        assert_eq!(need(&test.cluster, id).await?, Some(PersonReason::Question));
    }
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn other_sales_fill_only_a_part_of_the_ledgers_room() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    test.submit(&["twice"]).await?;
    test.charge_all(&[], &["charged=1"]).await?;
    for _ in 0..53 {
        test.charge("", 500, "eur").await?;
    }
    test.worker("reconcile --since 7d")?
        .expect(1, &["53 unknown"])?;
    test.charge("twice", 500, "eur").await?;
    test.worker("reconcile --since 7d")?
        .expect(1, &["1 twice"])?;
    let reason = need(&test.cluster, "twice").await?;
    assert_eq!(reason, Some(PersonReason::ReconcileFinding));
    let findings = stored(&test.cluster).await?;
    assert_eq!(findings.len(), 52);
    let mut details = findings.iter().flat_map(|open| &open.finding);
    assert!(details.any(|finding| finding.detail.starts_with("3 more")));

    let settled = "--since 7d --ignore-unnamed --dismiss stripe/default";
    test.reconcile(settled, &["twice twice"])?;
    assert_eq!(stored(&test.cluster).await?.len(), 1);
    Ok(())
}

#[tokio::test]
async fn a_reader_gets_the_findings_and_stores_none() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let create = "billingctl token create --hashes hashes --name auditor --roles reader";
    let token = folder.path().join("token");
    std::fs::write(&token, run_in(&folder, create)?.expect(0, &[])?)?;
    let mut options = one_node(folder.path().join("cluster"));
    options.flags = vec![format!("--token-hashes={}/hashes", folder.path().display())];
    let mut cluster = Cluster::spawn(options)?;
    let reader = Client::builder().endpoints(cluster.endpoints());
    cluster.client = reader
        .deadline(TIMEOUT)
        .token(Token::read(token)?)
        .build()?;
    cluster.wait_for_agreement().await?;
    let test = TestBed {
        provider: Provider::start(folder.path(), &[]).await?,
        cluster,
        folder,
    };
    test.reconcile("--since 7d --token-file token", &[])?;
    test.charge("stranger", 500, "eur").await?;
    test.worker("reconcile --since 7d --token-file token")?
        .expect(
            1,
            &[
                "stranger",
                "not stored in the ledger",
                "needs the role gate",
            ],
        )?;
    assert_eq!(stored(&test.cluster).await?, []);
    Ok(())
}
