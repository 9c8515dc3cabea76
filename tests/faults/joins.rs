//! `billingd join` is killed before each change to its folder, and then repeated. The cluster was
//! restored, and each new node replaces a dead voter.

use std::{fs, path::Path, process::Command, time::Duration};

use anyhow::{Result, ensure};
use billing_testkit::harness::own_charges::OwnChargeLoad;
use billing_testkit::harness::{
    Cluster, ClusterOptions, NodeHost, TIMEOUT, binary, compile_library, invoices, run, wait_for,
};

use crate::{CHARGES, Fault, NODES};

pub const FAULTS: &[Fault] = &[
    Fault {
        name: "join: killed at every step in an idle cluster",
        needs: &[],
        run: || Box::pin(killed_at_every_step(false)),
    },
    Fault {
        name: "join: killed at every step in a busy cluster",
        needs: &[],
        run: || Box::pin(killed_at_every_step(true)),
    },
    Fault {
        name: "join: killed at every tenth step during own charges",
        needs: &[],
        run: || Box::pin(killed_during_own_charges()),
    },
];

const JOINED: &str = "this node has a vote";
/// A join has more steps than this.
const STEPS_MIN: usize = 50;
/// The later steps in a busy cluster are appends to the log.
const STEPS_MAX: usize = 150;
/// Each join copies the whole ledger. Without a pace, a slow join lets the ledger grow, and the next
/// join is slower still.
const SUBMIT_EVERY: Duration = Duration::from_millis(100);
/// The file with the number of the change before which the next process is killed. 0: none.
const KILL_AT: &str = "kill-at";
/// The file with a line for each change.
const CHANGES: &str = "changes";

async fn killed_at_every_step(is_busy: bool) -> Result<()> {
    let temporary = tempfile::tempdir()?;
    let folder = temporary.path();
    let mut cluster = start_restored(folder).await?;
    let client = cluster.client.clone();
    let load = tokio::spawn(async move {
        let mut pace = tokio::time::interval(SUBMIT_EVERY);
        for invoice in invoices(if is_busy { usize::MAX } else { 0 }) {
            pace.tick().await;
            // The outcome may be unknown while the leader changes.
            let _ = client.submit_invoices([invoice], |_| {}).await;
        }
    });

    let mut kills = 0;
    for step in watch_a_join(&mut cluster, folder).await? {
        fs::write(folder.join(KILL_AT), step.to_string())?;
        kills += usize::from(replace_last(&mut cluster).await?);
    }
    load.abort();
    println!("{kills} joins were killed and repeated");
    ensure!(kills >= STEPS_MIN, "only {kills} steps");
    Ok(())
}

async fn killed_during_own_charges() -> Result<()> {
    const KILL_EVERY: usize = 10;
    let temporary = tempfile::tempdir()?;
    let folder = temporary.path();
    let mut cluster = start_restored(folder).await?;
    let allow = ["cluster", "allow-charges", "--evidence", "none was made"];
    cluster.billingctl(&allow).await?.expect(0, &[])?;
    let charges = OwnChargeLoad::start(&cluster.client).await?;
    charges.wait_for_charges(CHARGES).await?;
    let mut kills = 0;
    let steps = watch_a_join(&mut cluster, folder).await?;
    for step in steps.into_iter().step_by(KILL_EVERY) {
        fs::write(folder.join(KILL_AT), step.to_string())?;
        let unreported = charges.hold_reply().await?;
        kills += usize::from(replace_last(&mut cluster).await?);
        charges.wait_for_charges(CHARGES).await?;
        drop(unreported);
    }
    let paid = charges.stop_and_check(&cluster.client).await?;
    println!("  {kills} joins were killed and repeated; {paid} own charges are paid, each once");
    ensure!(kills >= STEPS_MIN / KILL_EVERY, "only {kills} steps");
    Ok(())
}

/// Starts a restored cluster whose later nodes can be killed at a step of their join.
async fn start_restored(folder: &Path) -> Result<Cluster> {
    let mut options = restored(folder).await?;
    options.hosts = vec![NodeHost::here([]); NODES];
    options
        .hosts
        .resize(NODES + 1 + STEPS_MAX, interrupted_host(folder)?);
    Cluster::start(options).await
}

/// Lets one join run to its end, and returns its steps.
async fn watch_a_join(cluster: &mut Cluster, folder: &Path) -> Result<Vec<usize>> {
    fs::write(folder.join(CHANGES), "")?;
    fs::write(folder.join(KILL_AT), "0")?;
    replace_last(cluster).await?;
    Ok(steps(&fs::read_to_string(folder.join(CHANGES))?))
}

/// The numbers of the changes, from 1. Of equal changes in a row, only the first and the last.
fn steps(changes: &str) -> Vec<usize> {
    let lines: Vec<&str> = [""]
        .into_iter()
        .chain(changes.lines())
        .chain([""])
        .collect();
    (1..)
        .zip(lines.windows(3))
        .filter(|(_, around)| around[0] != around[1] || around[1] != around[2])
        .map(|(step, _)| step)
        .take(STEPS_MAX)
        .collect()
}

/// Kills the newest node, and lets a new one replace it. True: the join was killed and repeated.
async fn replace_last(cluster: &mut Cluster) -> Result<bool> {
    let dead = cluster.endpoints().len();
    cluster.kill(dead)?;
    let flags = ["--replaces", &dead.to_string()];
    let id = cluster.join(None, &flags)?;
    let node = cluster.node(id)?;
    let ended = wait_for("the join ends", TIMEOUT, async || {
        let exited = node.exited()?;
        Ok((exited.is_some() || node.printed().contains(JOINED)).then_some(exited))
    });
    let Some(status) = ended.await? else {
        return Ok(false);
    };
    ensure!(status.code().is_none(), "{}", node.last_lines(10));
    cluster.join(Some(id), &flags)?;
    cluster.node(id)?.wait_for_words(JOINED).await?;
    Ok(true)
}

/// Restores the backup of a small cluster. Returns the options that start the restored nodes.
async fn restored(folder: &Path) -> Result<ClusterOptions> {
    let mut options = ClusterOptions::new(folder.join("lost"));
    // A restored cluster permits no charge for this time.
    options.bootstrap_flags = vec!["--ttl-max=2s".to_owned()];
    let mut lost = Cluster::start(options).await?;
    lost.submit(invoices(100)).await?;
    let backup = [
        "cluster",
        "backup",
        "--output=name",
        "--dir",
        &folder.to_string_lossy(),
    ];
    let backup = lost.billingctl(&backup).await?.expect(0, &[])?;
    lost.stop().await?;
    let mut restore = Command::new(binary("billingctl")?);
    restore.args([
        "cluster",
        "restore",
        backup.trim(),
        "--peers",
        &lost.peers(),
    ]);
    restore.args((1..=NODES).map(|id| format!("--node={id}=node-{id}")));
    run(restore.current_dir(folder))?.expect(0, &[])?;
    Ok(ClusterOptions {
        ports: lost.ports(),
        ..ClusterOptions::new(folder)
    })
}

/// A process on this host takes the file [`KILL_AT`] if it exists, and is then watched and killed.
fn interrupted_host(folder: &Path) -> Result<NodeHost> {
    let library = folder.join("interrupt.so");
    let disk = folder.join("disk");
    let source =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("crates/billing-store/tests/interrupt.c");
    compile_library(&source, &library)?;
    fs::create_dir(&disk)?;
    let take = r#"export INTERRUPT_AT=$(cat "$0"); rm "$0" || unset LD_PRELOAD; exec "$@""#;
    let enter = [
        "env".to_owned(),
        format!("LD_PRELOAD={}", library.display()),
        format!("INTERRUPT_DIR={}", disk.display()),
        format!("INTERRUPT_LOG={}", folder.join(CHANGES).display()),
        "INTERRUPT_HOW=kill".to_owned(),
        "sh".to_owned(),
        "-c".to_owned(),
        take.to_owned(),
        folder.join(KILL_AT).display().to_string(),
    ];
    Ok(NodeHost {
        disk: Some(disk),
        ..NodeHost::here(enter)
    })
}
