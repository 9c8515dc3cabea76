//! This version restores the backups of a released `billingctl dev`. `api.tar.xz` has them, and the
//! lists that the release printed.

use anyhow::Result;
use billing_core::release::JOURNAL;

use crate::shared::{
    features::{HTTP_API, since},
    node::{host_at_time_of, restore, restore_on, unpack},
    printed::{check_csv, pause_own_charges},
};

#[tokio::test]
#[ignore = "long"]
async fn the_backup_of_billingctl_dev_keeps_every_balance() -> Result<()> {
    for release in since(HTTP_API) {
        let folder = tempfile::tempdir()?;
        let files = folder.path();
        unpack(&release.folder().join("api.tar.xz"), files)?;
        let backup = files.join("ledger.backup");
        let host = host_at_time_of(&backup)?;
        let mut cluster = restore_on(host, &backup, &files.join("restored")).await?;
        let list = files.join("invoices.csv");
        pause_own_charges(&list, "own-")?;
        check_csv(&cluster, release, "dev", "list", &list).await?;
        cluster.stop().await?;
    }
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn the_compressed_backup_of_billingctl_dev_keeps_every_movement() -> Result<()> {
    for release in since(JOURNAL) {
        let folder = tempfile::tempdir()?;
        let files = folder.path();
        unpack(&release.folder().join("api.tar.xz"), files)?;
        let mut cluster = restore(&files.join("ledger.backup.gz"), &files.join("restored")).await?;
        let movements = files.join("movements.csv");
        check_csv(&cluster, release, "dev", "movements", &movements).await?;
        cluster.stop().await?;
    }
    Ok(())
}
