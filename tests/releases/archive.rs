//! This version reads the invoices and audit records that a release has archived. `archive.tar.xz`
//! has the folder of a killed node, its backup, and what that release printed of both.

use std::{collections::BTreeMap, fs, path::Path};

use anyhow::{Context, Result, ensure};
use billing_client::{ChargeOutcome, OwnCharge, v1};
use billing_testkit::harness::{Cluster, NodeHost, TIMEOUT, wait_until};
use serde_json::{Value, json};

use crate::shared::{
    facts::Facts,
    features::{ARCHIVE_FOLDER, Release, since},
    node::{restore, start, unpack},
    printed::{Compare, add_json, check_csv},
};

fn read_json(path: &Path) -> Result<Value> {
    Ok(serde_json::from_slice(&fs::read(path)?)?)
}

async fn printed_json(cluster: &Cluster, line: &str) -> Result<Value> {
    let arguments: Vec<&str> = line.split(' ').chain(["-o", "json"]).collect();
    let printed = cluster.billingctl(&arguments).await?.expect(0, &[])?;
    Ok(serde_json::from_str(&printed)?)
}

/// Fails unless each reference and each payment id in `names.json` finds exactly its invoice.
async fn check_search(cluster: &Cluster, files: &Path) -> Result<()> {
    let invoices: BTreeMap<String, String> =
        serde_json::from_value(read_json(&files.join("names.json"))?)?;
    let request = v1::FindInvoiceIdsRequest {
        names: invoices.keys().cloned().collect(),
        stale_ok: false,
    };
    let url = format!("http://{}", cluster.endpoint(1));
    let channel = tonic::transport::Endpoint::new(url)?.connect().await?;
    let search = async || {
        let mut service = v1::search_service_client::SearchServiceClient::new(channel.clone());
        anyhow::Ok(
            service
                .find_invoice_ids(request.clone())
                .await?
                .into_inner(),
        )
    };
    wait_until("the archive is indexed", TIMEOUT, async || {
        Ok(search().await?.unindexed_records == 0)
    })
    .await?;
    let found: Vec<(u32, String)> = search()
        .await?
        .found
        .into_iter()
        .map(|found| (found.name_index, found.invoice_id))
        .collect();
    let expected: Vec<(u32, String)> = (0..).zip(invoices.into_values()).collect();
    ensure!(!expected.is_empty(), "nothing to search for");
    ensure!(found == expected, "found {found:?}");
    Ok(())
}

/// Fails unless the hash chain leads from the first record to the release's last one, and an
/// archived invoice has the history that the release printed.
async fn check_audit_log(cluster: &Cluster, release: &Release, files: &Path) -> Result<()> {
    let verified = printed_json(cluster, "audit verify").await?;
    ensure!(verified["from_the_start"] == json!(true), "{verified}");
    let released = read_json(&files.join("audit.json"))?;
    let read_last = format!("audit read --from {} --limit 1", released["last_index"]);
    let last = &printed_json(cluster, &read_last).await?["records"][0];
    ensure!(
        last["hash"].is_string() && last["hash"] == released["hash"],
        "{last}"
    );

    let [released, today] = [
        read_json(&files.join("history.json"))?,
        printed_json(cluster, "invoice history inv-004").await?,
    ]
    .map(|history| {
        let mut facts = Facts::default();
        add_json(&mut facts, "history", "", &history, Compare::Values);
        facts
    });
    today.check_includes(&released, release, "archive-audit")
}

async fn check_ledger(cluster: &Cluster, release: &Release, files: &Path) -> Result<()> {
    let list = files.join("invoices.csv");
    check_csv(cluster, release, "archive", "list", &list).await?;
    let movements = files.join("movements.csv");
    check_csv(cluster, release, "archive", "movements", &movements).await?;
    check_search(cluster, files).await?;
    check_audit_log(cluster, release, files).await?;

    let oldest = OwnCharge::new("inv-000", 1_000, "EUR", "cus_6");
    let send = async |_| Ok(ChargeOutcome::charged("a-second-payment"));
    let again = cluster.client.charge_once(&oldest, "app", send).await?;
    ensure!(
        again.outcome.is_none() && again.state.payment_id == "pay_0",
        "{again:?}"
    );
    Ok(())
}

#[tokio::test]
#[ignore = "needs xz"]
async fn the_data_folder_with_an_archive_opens_whole() -> Result<()> {
    for release in since(ARCHIVE_FOLDER) {
        let folder = tempfile::tempdir()?;
        let files = folder.path();
        unpack(&release.folder().join("archive.tar.xz"), files)?;
        let move_data = |node: &Path, _: &str| Ok(fs::rename(files.join("node"), node)?);
        let mut cluster = start(NodeHost::here([]), &files.join("cluster"), move_data).await?;
        let checked = check_ledger(&cluster, release, files).await;
        checked.context(release.version)?;
        cluster.stop().await?;
    }
    Ok(())
}

#[tokio::test]
#[ignore = "needs xz"]
async fn the_backup_with_an_archive_is_restored_whole() -> Result<()> {
    for release in since(ARCHIVE_FOLDER) {
        let folder = tempfile::tempdir()?;
        let files = folder.path();
        unpack(&release.folder().join("archive.tar.xz"), files)?;
        let mut cluster = restore(&files.join("ledger.backup"), &files.join("restored")).await?;
        let checked = check_ledger(&cluster, release, files).await;
        checked.context(release.version)?;
        cluster.stop().await?;
    }
    Ok(())
}
