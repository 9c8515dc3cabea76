//! This version continues own invoices that a release has left in the middle of their lives:
//! running debits, fees, returns, refunds and cancellations. `own.tar.xz` has the folder of that
//! killed node, its backup, and the lists that it printed.

use std::{
    env, fs, iter,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result};
use billing_testkit::harness::{
    Cluster, TIMEOUT, binary, run,
    steps::{python_with_client, repository_path},
    wait_until,
};

use crate::shared::{
    features::{OWN_LIVES, Release, since},
    node::{host_at_time_of, restore_on, start, unpack},
    printed::{check_csv, pause_own_charges},
};

/// Unpacks the release's `own.tar.xz` to `files`, and starts its node. The node's clock shows that
/// day, because a debit that has run for weeks needs a person.
async fn start_released_node(release: &Release, files: &Path) -> Result<Cluster> {
    unpack(&release.folder().join("own.tar.xz"), files)?;
    let host = host_at_time_of(&files.join("ledger.backup"))?;
    let move_data = |node: &Path, _: &str| Ok(fs::rename(files.join("node"), node)?);
    start(host, &files.join("cluster"), move_data).await
}

async fn check_lists(release: &Release, cluster: &Cluster, files: &Path) -> Result<()> {
    let list = files.join("invoices.csv");
    check_csv(cluster, release, "own", "list", &list).await?;
    let movements = files.join("movements.csv");
    check_csv(cluster, release, "own", "movements", &movements).await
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
        // An invoice counts as paused only once the wait after its decline is over.
        wait_until("no invoice awaits its application", TIMEOUT, async || {
            let list = cluster
                .billingctl(&["invoice", "list", "-o", "csv"])
                .await?;
            Ok(!list.expect(0, &[])?.contains("AWAITS_APPLICATION"))
        })
        .await?;
        pause_own_charges(&files.join("invoices.csv"), "")?;
        check_lists(release, &cluster, files)
            .await
            .context(release.version)?;
        cluster.stop().await?;
    }
    Ok(())
}

/// Returns the program that has made the release's own invoices, and the words that its step `check`
/// prints if it has continued them all.
fn program_of(release: &Release) -> (PathBuf, &'static str) {
    if release.number == OWN_LIVES {
        let program = repository_path("tests/releases/own_lives.py");
        (program, "0 own invoices differ")
    } else {
        let program = release.folder().join("guide_program.py");
        (program, "0 invoices differ")
    }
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
        let (program, none_differ) = program_of(release);
        python
            .arg(program)
            .args(["check", &cluster.endpoint(1)])
            .current_dir(&folder)
            .env("PATH", &path);
        run(&mut python)?
            .expect(0, &[none_differ])
            .context(release.version)?;
        cluster.stop().await?;
    }
    Ok(())
}
