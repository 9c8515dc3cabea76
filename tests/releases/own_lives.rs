//! This version continues own invoices that a release has left in the middle of their lives:
//! running debits, fees, returns, refunds and cancellations. `own.tar.xz` has the folder of that
//! killed node, its backup, and the lists that it printed.

use std::{env, fs, iter, path::Path};

use anyhow::{Context, Result, ensure};
use billing_core::release::{ONE_SUM, RELEASE};
use billing_testkit::harness::{
    Cluster, TIMEOUT, binary, run, steps::python_with_client, wait_until,
};

use crate::shared::{
    features::{OWN_LIVES, Release, since},
    node::{host_at_time_of, restore_on, start, unpack},
    printed::{check_csv, pause_own_charges},
};

const PROGRAM: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/releases/own_lives.py");

/// Unpacks the release's `own.tar.xz` to `files`, and starts its node. The node's clock shows that
/// day, because a debit that has run for weeks needs a person.
async fn start_released_node(release: &Release, files: &Path) -> Result<Cluster> {
    unpack(&release.folder().join("own.tar.xz"), files)?;
    let host = host_at_time_of(&files.join("ledger.backup"))?;
    let move_data = |node: &Path, _: &str| Ok(fs::rename(files.join("node"), node)?);
    start(host, &files.join("cluster"), move_data).await
}

/// Rewrites the list of version 0.7, in which four totals still wait. The upgrade lets them count.
fn count_waiting_totals(list: &Path) -> Result<()> {
    // The invoice, its cells in 0.7, and those cells now.
    let changes = [
        ("debit-fee", "4900,EUR", "5400,EUR"),
        ("debit-fee", "4900,0,0,0,0,4900", "5400,0,0,0,0,5400"),
        ("discount-refunded", "4900,EUR", "4000,EUR"),
        ("discount-refunded", "4900,0,4900,900", "4000,0,4900,900"),
        ("discount-refunded", "NEEDS_PERSON,INVOICE_CHANGED", ","),
        ("fee-elsewhere", "4900,EUR", "5400,EUR"),
        ("fee-open", "4900,EUR", "5400,EUR"),
        ("fee-open", "4900,0,4900,0", "5400,0,4900,0"),
    ];
    let recorded = fs::read_to_string(list)?;
    let mut rows: Vec<String> = recorded.lines().map(str::to_owned).collect();
    for (invoice, before, after) in changes {
        let start = format!("{invoice},");
        let row = rows.iter_mut().find(|row| row.starts_with(&start));
        let row = row.context(invoice)?;
        ensure!(row.matches(before).count() == 1, "{before} in {row}");
        *row = row.replace(before, after);
    }
    Ok(fs::write(list, rows.join("\n"))?)
}

async fn check_lists(release: &Release, cluster: &Cluster, files: &Path) -> Result<()> {
    if release.number < ONE_SUM {
        wait_until("the upgrade is finished", TIMEOUT, async || {
            let views = cluster.views().await;
            let mut views = views.iter().flatten();
            Ok(views.any(|view| view.release_in_use == RELEASE))
        })
        .await?;
        count_waiting_totals(&files.join("invoices.csv"))?;
    }
    check_csv(cluster, "list", &files.join("invoices.csv")).await?;
    check_csv(cluster, "movements", &files.join("movements.csv")).await
}

#[tokio::test]
#[ignore = "needs xz and libfaketime"]
async fn the_data_folder_with_own_invoices_gives_the_same_lists() -> Result<()> {
    for release in since(OWN_LIVES) {
        let folder = tempfile::tempdir()?;
        let mut cluster = start_released_node(release, folder.path()).await?;
        let compared = check_lists(release, &cluster, folder.path()).await;
        compared.context(release.version)?;
        cluster.stop().await?;
    }
    Ok(())
}

#[tokio::test]
#[ignore = "needs xz and libfaketime"]
async fn the_backup_with_own_invoices_gives_the_same_lists() -> Result<()> {
    for release in since(OWN_LIVES) {
        let folder = tempfile::tempdir()?;
        let files = folder.path();
        unpack(&release.folder().join("own.tar.xz"), files)?;
        let backup = files.join("ledger.backup");
        let host = host_at_time_of(&backup)?;
        let mut cluster = restore_on(host, &backup, &files.join("restored")).await?;
        pause_own_charges(&files.join("invoices.csv"), "")?;
        check_lists(release, &cluster, files)
            .await
            .context(release.version)?;
        cluster.stop().await?;
    }
    Ok(())
}

#[tokio::test]
#[ignore = "needs Python"]
async fn a_program_continues_the_lives_of_a_releases_own_invoices() -> Result<()> {
    // The program calls `billingctl`.
    let mut programs = binary("billingctl")?;
    programs.pop();
    let path = env::var_os("PATH").unwrap_or_default();
    let path = env::join_paths(iter::once(programs).chain(env::split_paths(&path)))?;
    for release in since(OWN_LIVES) {
        let Some(mut python) = python_with_client() else {
            return Ok(());
        };
        let folder = tempfile::tempdir()?;
        let mut cluster = start_released_node(release, folder.path()).await?;
        python
            .args([PROGRAM, "check", &cluster.endpoint(1)])
            .env("PATH", &path);
        run(&mut python)?
            .expect(0, &["0 own invoices differ"])
            .context(release.version)?;
        cluster.stop().await?;
    }
    Ok(())
}
