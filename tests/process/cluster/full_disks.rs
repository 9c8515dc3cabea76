//! Small disks that fill up. Nodes postpone snapshots and refuse new work, and none of them ends.
//! The disks are tmpfs mounts in a private namespace, which needs root.

use std::fs;
use std::io::Write;
use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use billing_client::{AcquireOptions, Client, SessionOptions, v1};
use billing_testkit::harness::steps::billingctl;
use billing_testkit::harness::{
    Cluster, ClusterOptions, NodeHost, TIMEOUT, check_leases, invoice, invoices, mount,
    private_mounts, wait_for, wait_until,
};

use crate::cluster::full_memory::refusal;

const MB: u64 = 1_000_000;
/// The exit code of `billingd` for a disk that fails or is full.
const EXIT_DISK: i32 = 6;

/// A cluster in which each node has a disk of its own.
struct SmallDisks {
    // Dropped before the folder: it ends the processes.
    cluster: Cluster,
    disks: Vec<PathBuf>,
    _folder: tempfile::TempDir,
}

impl SmallDisks {
    /// `None` without the right to mount: the test is skipped.
    async fn start(nodes: usize, bytes: u64) -> Result<Option<SmallDisks>> {
        if !billing_testkit::require("the right to mount", private_mounts().is_ok()) {
            return Ok(None);
        }
        let folder = tempfile::tempdir()?;
        let mut options = ClusterOptions::new(folder.path().join("nodes"));
        options.nodes = nodes;
        let mut disks = Vec::new();
        for id in 1..=nodes {
            let disk = folder.path().join(format!("disk-{id}"));
            fs::create_dir(&disk)?;
            let size = format!("size={bytes}");
            let path = disk.to_str().context("a path in UTF-8")?;
            mount(&["-t", "tmpfs", "-o", &size, "none", path])?;
            let mut host = NodeHost::here(["env".to_owned()]);
            host.disk = Some(disk.clone());
            options.hosts.push(host);
            disks.push(disk);
        }
        Ok(Some(SmallDisks {
            cluster: Cluster::start(options).await?,
            disks,
            _folder: folder,
        }))
    }

    /// Another program writes files until each disk has only `free` bytes left.
    async fn fill(&mut self, free: u64) -> Result<()> {
        for id in 1..=self.disks.len() {
            self.fill_one(id, free).await?;
        }
        Ok(())
    }

    async fn fill_one(&mut self, id: usize, free: u64) -> Result<()> {
        let has = self.cluster.view(id).await?.disk_free_bytes;
        let file = usize::try_from(has.saturating_sub(free))?;
        let others = self.disks[id - 1].join("other-files");
        let mut others = fs::File::options().create(true).append(true).open(others)?;
        Ok(others.write_all(&vec![1; file])?)
    }

    fn free(&self) -> Result<()> {
        for disk in &self.disks {
            fs::remove_file(disk.join("other-files"))?;
        }
        Ok(())
    }
}

/// Invoices with long ids, which fill a disk sooner.
fn large(numbers: Range<usize>) -> impl Iterator<Item = v1::Invoice> + Send {
    numbers.map(|number| invoice(format!("inv-{number:0>100}"), &"c".repeat(128), 100))
}

#[tokio::test]
#[ignore = "long"]
async fn a_snapshot_without_room_is_postponed_and_the_node_goes_on() -> Result<()> {
    let Some(mut test) = SmallDisks::start(1, 24 * MB).await? else {
        return Ok(());
    };
    test.cluster.submit(invoices(40_000)).await?;
    // The log writer acknowledges a batch before it writes the batch to sled, and finishes that
    // before the next batch. After this small one, `fill` sees the final free space.
    let small = invoice("small", "cus-1", 100);
    test.cluster.submit([small]).await?;
    test.fill(5 * MB + MB / 2).await?;
    let no_space = ["no space left on the disk for a snapshot", "or more"];
    billingctl(&test.cluster, "cluster snapshot", 2, &no_space).await?;
    // The node still takes new work.
    let one_more = invoice("one-more", "cus-1", 100);
    test.cluster.submit([one_more]).await?;
    test.cluster.all_running()?;
    // Removing the other files is not always enough: the size of sled's file differs from run to run.
    let disk = test.disks[0].to_str().context("a path in UTF-8")?;
    mount(&["-o", "remount,size=64m", disk])?;
    billingctl(&test.cluster, "cluster snapshot", 0, &[]).await?;
    test.cluster.stop().await
}

#[tokio::test]
#[ignore = "long"]
async fn nodes_with_full_disks_refuse_new_work_and_resume_by_themselves() -> Result<()> {
    const BATCH: usize = 1_000;
    const FULL_WITHIN: Duration = Duration::from_secs(300);
    let Some(mut test) = SmallDisks::start(3, 60 * MB).await? else {
        return Ok(());
    };
    let options = SessionOptions::new("witness", Duration::from_secs(60));
    let session = test.cluster.client.open_session(options).await?;
    let kept = session.acquire("kept", AcquireOptions::default()).await?;
    let released = session.acquire("free", AcquireOptions::default()).await?;
    test.fill(25 * MB).await?;

    // The ledger becomes too large for a snapshot.
    let hurried = Client::builder()
        .endpoints(test.cluster.endpoints())
        .deadline(Duration::from_secs(3))
        .build()?;
    let mut submitted = 0;
    wait_for("the disks are full", FULL_WITHIN, async || {
        // After a time-out or a partial submission, the batch is sent again.
        let batch = large(submitted..submitted + BATCH);
        let answer = hurried.submit_invoices(batch, |_| {}).await;
        if answer.is_ok() {
            submitted += BATCH;
        }
        refusal(answer)
    })
    .await?;

    // Between the space that new work needs and the log's reserve.
    test.fill(9 * MB).await?;
    let acquire = async || {
        hurried
            .acquire("new", "ana", AcquireOptions::default())
            .await
    };
    let refusal = wait_for("a new lease is refused", TIMEOUT, async || {
        let answer = acquire().await;
        ensure!(answer.is_err(), "a full disk takes a new lease");
        refusal(answer)
    })
    .await?;
    ensure!(refusal.message().contains("free space"), "{refusal:?}");
    billingctl(&test.cluster, "doctor", 1, &["no room for new work"]).await?;
    // What ends work still passes, and a supervisor has nothing to do.
    released.release().await?;
    let restarts = test.cluster.supervise(EXIT_DISK, Duration::from_secs(3));
    ensure!(restarts.await? == 0, "a node ended");

    test.free()?;
    let again = wait_for("new leases are granted again", TIMEOUT, async || {
        Ok(acquire().await.ok())
    });
    again.await?.release().await?;
    check_leases(&test.cluster.client, vec![kept]).await?;
    wait_until("all nodes have room", TIMEOUT, async || {
        let views = test.cluster.views().await;
        let with_room = views.iter().flatten().filter(|view| !view.disk_full);
        Ok(with_room.count() == 3)
    })
    .await?;
    test.cluster.stop().await
}

#[tokio::test]
#[ignore = "long"]
async fn a_long_log_makes_room_by_a_snapshot() -> Result<()> {
    let Some(mut test) = SmallDisks::start(1, 60 * MB).await? else {
        return Ok(());
    };
    // Repeated submissions make a long log and a small ledger, in far fewer entries than
    // --snapshot-every.
    for _ in 0..30 {
        test.cluster.submit(large(0..1_000)).await?;
    }
    let before = test.cluster.view(1).await?;
    ensure!(before.snapshot_index == 0, "{before:?}");
    test.fill(16 * MB).await?;
    wait_until("a snapshot replaces the log", TIMEOUT, async || {
        // An empty log would have no first entry.
        let one_more = invoice("one-more", "cus-1", 100);
        test.cluster.submit([one_more]).await?;
        let view = test.cluster.view(1).await?;
        Ok(view.snapshot_index > 0 && view.first_log_index > before.first_log_index)
    })
    .await?;
    test.cluster.stop().await
}

#[tokio::test]
#[ignore = "long"]
async fn a_leader_with_a_full_disk_hands_over_and_catches_up_later() -> Result<()> {
    let Some(mut test) = SmallDisks::start(3, 60 * MB).await? else {
        return Ok(());
    };
    test.cluster.submit(invoices(10)).await?;
    let (full, _) = test.cluster.wait_for_agreement().await?;
    test.fill_one(full, 3 * MB).await?;
    wait_until("another node leads", TIMEOUT, async || {
        Ok(test.cluster.wait_for_agreement().await?.0 != full)
    })
    .await?;
    // More than the full disk could take.
    test.cluster.submit(large(0..15_000)).await?;
    ensure!(test.cluster.view(full).await?.disk_full);

    fs::remove_file(test.disks[full - 1].join("other-files"))?;
    test.cluster.wait_until_caught_up(full).await?;
    test.cluster.stop().await
}
