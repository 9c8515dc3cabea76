//! Other users of the machine cannot read a data folder or a backup, with any umask and even if the
//! folder existed before.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use billing_testkit::harness::steps::{billingctl, start_cluster};
use billing_testkit::harness::{invoice, run};

const ALONE: &str = "PRIVATE_TEST_ALONE";

fn mode(path: &Path) -> Result<u32> {
    let metadata = fs::symlink_metadata(path).with_context(|| path.display().to_string())?;
    Ok(metadata.permissions().mode() & 0o777)
}

/// Checks that folders have mode 0700 and files 0600. Returns their number.
fn expect_private(path: &Path) -> Result<usize> {
    let expected = if path.is_dir() { 0o700 } else { 0o600 };
    let found = mode(path)?;
    ensure!(found == expected, "{}: {found:o}", path.display());
    let mut count = 1;
    if path.is_dir() {
        for entry in fs::read_dir(path)? {
            count += expect_private(&entry?.path())?;
        }
    }
    Ok(count)
}

/// Makes everything readable and writable for all users, as an older version may have left it.
fn open_to_all(path: &Path) -> Result<()> {
    let rights = if path.is_dir() { 0o777 } else { 0o666 };
    fs::set_permissions(path, Permissions::from_mode(rights))?;
    if path.is_dir() {
        for entry in fs::read_dir(path)? {
            open_to_all(&entry?.path())?;
        }
    }
    Ok(())
}

#[tokio::test]
async fn other_users_cannot_read_data_folders_or_backups() -> Result<()> {
    /// The folders for data, log, blobs and snapshots; the files identity, lock, high and journal;
    /// two files of sled.
    const ENTRIES_MIN: usize = 10;
    const NAME: &str = "cluster::private::other_users_cannot_read_data_folders_or_backups";
    // A umask belongs to the process, so this test runs again in a process of its own.
    if std::env::var_os(ALONE).is_none() {
        let mut again = Command::new(std::env::current_exe()?);
        return run(again.args(["--exact", NAME]).env(ALONE, "1"))?
            .expect(0, &["1 passed"])
            .map(drop);
    }
    rustix::process::umask(rustix::fs::Mode::empty());
    let (folder, mut cluster) = start_cluster(1, &[]).await?;
    // A node that has applied nothing takes no snapshot.
    cluster.submit([invoice("inv-1", "ana", 100)]).await?;
    billingctl(&cluster, "cluster snapshot", 0, &[]).await?;
    let count = expect_private(&cluster.data(1)).context("bootstrapped")?;
    ensure!(count > ENTRIES_MIN, "{count} files and folders");

    let joined = cluster.join(None, &[])?;
    cluster.view(joined).await?;
    expect_private(&cluster.data(joined)).context("joined")?;

    cluster.kill(1)?;
    open_to_all(&cluster.data(1))?;
    cluster.start_node(1)?;
    cluster.view(1).await?;
    expect_private(&cluster.data(1)).context("started again")?;

    let backup = folder.path().join("ledger.backup");
    let back_up = "cluster backup --out ledger.backup";
    billingctl(&cluster, back_up, 0, &[]).await?;
    expect_private(&backup)?;
    open_to_all(&backup)?;
    billingctl(&cluster, &format!("{back_up} --force"), 0, &[]).await?;
    expect_private(&backup).context("replaced")?;

    // Restores into a folder that exists already, such as a mounted volume.
    let volume = folder.path().join("volume");
    fs::create_dir(&volume)?;
    let peers = cluster.peers();
    let restore = format!("cluster restore ledger.backup --peers {peers} --node 1=volume");
    billingctl(&cluster, &restore, 0, &[]).await?;
    expect_private(&volume).context("restored")?;
    cluster.stop().await
}
