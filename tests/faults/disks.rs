//! Disks that lose unsynced writes when the power fails. They are mounted in a private namespace,
//! which ends with this program.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use anyhow::{Context, Result};
use billing_env::Env;
use billing_testkit::harness::own_charges::OwnChargeLoad;
use billing_testkit::harness::{
    AcquireLoad, Cluster, ClusterOptions, NodeHost, Output, Process, TIMEOUT, private_mounts, run,
    wait_until,
};

use crate::{
    CHARGES, Fault, GRANTS, NODES,
    needs::{Need, lossy_disk},
};

pub const FAULTS: &[Fault] = &[Fault {
    name: "disk: the power fails and unsynced writes are lost",
    needs: &[Need::Mounts, Need::Fuse],
    run: || Box::pin(power_fails()),
}];

/// A disk that loses unsynced writes when its power fails: a `lossy_disk` process in front of the
/// folder `platter`.
struct Disk {
    program: PathBuf,
    platter: PathBuf,
    mounted: PathBuf,
    server: Option<Process>,
    log: PathBuf,
}

impl Disk {
    fn new(program: &Path, folder: &Path, id: usize) -> Result<Disk> {
        let disk = Disk {
            program: program.to_owned(),
            platter: folder.join(format!("platter-{id}")),
            mounted: folder.join(format!("disk-{id}")),
            server: None,
            log: folder.join(format!("disk-{id}.log")),
        };
        fs::create_dir(&disk.platter)?;
        fs::create_dir(&disk.mounted)?;
        Ok(disk)
    }

    async fn power_on(&mut self) -> Result<()> {
        let seed = Env::real().random.next_u64();
        let mut command = Command::new(&self.program);
        command
            .arg(&self.platter)
            .arg(&self.mounted)
            .arg(seed.to_string());
        let mut server = Process::start("lossy_disk", command, &Output::File(self.log.clone()))?;
        let mount_path = self.mounted.to_str().context("a path in UTF-8")?.to_owned();
        wait_until("the disk is mounted", TIMEOUT, async || {
            server.check_running()?;
            // The mounts of this thread's namespace. Those of the process may differ.
            Ok(fs::read_to_string("/proc/thread-self/mounts")?.contains(&mount_path))
        })
        .await?;
        self.server = Some(server);
        Ok(())
    }

    /// Ends the file system. Each unsynced page is randomly lost, kept or torn.
    async fn power_off(&mut self) -> Result<()> {
        let mut server = self.server.take().context("the power is already off")?;
        // This call fails, because the file system ends during it.
        let _ = fs::File::create(self.mounted.join("power-off"));
        server.expect_exit(0, &[]).await?;
        run(Command::new("umount").arg("-l").arg(&self.mounted))?.expect(0, &[])?;
        Ok(())
    }
}

async fn power_fails() -> Result<()> {
    const ROUNDS: usize = 8;
    private_mounts()?;
    let folder = tempfile::tempdir()?;
    let program = lossy_disk(folder.path())?;
    let mut disks = Vec::new();
    let mut hosts = Vec::new();
    for id in 1..=NODES {
        let mut disk = Disk::new(&program, folder.path(), id)?;
        disk.power_on().await?;
        let mut host = NodeHost::here(["env".to_owned()]);
        host.disk = Some(disk.mounted.clone());
        hosts.push(host);
        disks.push(disk);
    }
    let mut options = ClusterOptions::new(folder.path().join("nodes"));
    options.hosts = hosts;
    // So often that some power cuts happen during a snapshot.
    options.flags = ["--snapshot-every", "200"].map(str::to_owned).to_vec();
    let mut cluster = Cluster::start(options).await?;
    let client = cluster.client.clone();
    let load = AcquireLoad::start(&client, 8).await?;
    let charges = OwnChargeLoad::start(&client).await?;
    for round in 0..ROUNDS {
        load.wait_for_grants(GRANTS).await?;
        // The random pause puts each power cut at another moment.
        let pause_ms = Env::real().random.next_u64() % 300;
        tokio::time::sleep(Duration::from_millis(pause_ms)).await;
        // Either all nodes lose power, or only the leader.
        let affected: Vec<usize> = match round % 3 {
            2 => vec![cluster.wait_for_leader().await?],
            _ => (1..=NODES).collect(),
        };
        // If the disks lose this payment's attempt, another instance charges the invoice again.
        let unreported = charges.hold_reply().await?;
        for &id in &affected {
            cluster.kill(id)?;
        }
        for &id in &affected {
            disks[id - 1].power_off().await?;
        }
        if affected.len() < NODES {
            load.wait_for_grants(GRANTS).await?;
        }
        for &id in &affected {
            disks[id - 1].power_on().await?;
            cluster.start_node(id)?;
        }
        cluster.wait_for_leader().await?;
        charges.wait_for_charges(CHARGES).await?;
        drop(unreported);
        println!(
            "  round {round}: power cut for nodes {affected:?}; {} grants and {} own charges so far",
            load.granted(),
            charges.charged()
        );
    }
    load.wait_for_grants(GRANTS).await?;
    cluster.wait_for_agreement().await?;
    // Both loads stop at once, so that neither grows while the other is checked.
    let (checked, paid) = tokio::try_join!(
        load.stop_and_check(&client),
        charges.stop_and_check(&client)
    )?;
    println!("  {checked} acknowledged leases kept their tokens after {ROUNDS} power cuts");
    println!("  {paid} own charges are paid, each once");
    cluster.stop().await
}
