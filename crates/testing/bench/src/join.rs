//! Measures how long a new node takes to join a cluster with many invoices, and the latency of
//! leases meanwhile. The leader's log is purged first, so that the new node needs a snapshot. A
//! failed call or a change of leader ends the measurement: clients must not notice a join.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use billing_client::v1;
use serde::Serialize;

use crate::{
    cluster::{BenchCluster, NODES},
    common::CommonArgs,
    invoices::{self, Invoices},
    load::{Load, Size, Window},
    plain,
    report::{Report, megabytes, number},
    stats::Percentiles,
};

/// A node counts as caught up when it is at most this many entries behind the leader. The leader
/// promotes no node before.
const BEHIND_MAX: u64 = 100;
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const SAY_AGAIN: Duration = Duration::from_secs(5);
/// The log must first grow longer than the part that is kept behind a snapshot.
const PURGED_WITHIN: Duration = Duration::from_secs(600);

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Invoices in the ledger
    #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u64).range(1_000..=10_000_000))]
    invoices: u64,
    /// Callers that acquire and release meanwhile, each on an invoice of its own
    #[arg(long, default_value_t = 16, value_parser = clap::value_parser!(u16).range(1..=1_000))]
    callers: u16,
    /// Seconds after which the run fails if the new node has no vote
    #[arg(long, default_value_t = 900, value_parser = clap::value_parser!(u64).range(1..=7_200), value_name = "SECONDS")]
    within: u64,
}

/// Resident memory of each node, in bytes.
#[derive(Debug, Serialize)]
struct Resident {
    before: Vec<u64>,
    /// The new node is the last one.
    after: Vec<u64>,
}

/// Times of the join, from the start of the new node's process.
#[derive(Debug, Serialize)]
struct Joined {
    snapshot_bytes: u64,
    /// Until it had installed the snapshot.
    installed_seconds: f64,
    /// Until it had applied all but [`BEHIND_MAX`] of the leader's entries.
    caught_up_seconds: f64,
    voter_seconds: f64,
}

/// Acquire and release pairs before or during the join.
#[derive(Debug, Serialize)]
struct PairFigures {
    pairs: Percentiles,
    /// The longest time without a completed pair.
    gap_ms: f64,
    /// When the gap ended, from the start of this side.
    gap_at_seconds: f64,
    seconds: f64,
}

impl PairFigures {
    fn new(window: &Window) -> PairFigures {
        let (gap, gap_ended) = window.longest_pause();
        PairFigures {
            pairs: window.latencies.figures(),
            gap_ms: gap.as_secs_f64() * 1_000.0,
            gap_at_seconds: gap_ended.as_secs_f64(),
            seconds: window.length().as_secs_f64(),
        }
    }
}

pub async fn run(common: &CommonArgs, args: &Args) -> Result<Report> {
    let mut cluster = BenchCluster::start(common).await?;
    invoices::submit(&cluster, 0..args.invoices).await?;
    eprintln!("{} invoices are submitted", number(args.invoices as f64));
    let leader = cluster.leader().await?;
    let endpoint = cluster.nodes.endpoint(leader);
    let endpoints = vec![endpoint.clone()];
    let callers = usize::from(args.callers);
    let size = Size::of(callers, callers);
    let open = move || plain::callers(endpoints, None, Invoices::Own, size);
    let mut load = Load::start(open).await?;
    let snapshot_bytes = purge(&mut cluster, &endpoint, &mut load).await?;
    eprintln!(
        "the leader's log is purged behind a snapshot of {} MB",
        megabytes(snapshot_bytes)
    );
    let term = cluster.nodes.client.status_of(&endpoint).await?.term;
    load.next_window();
    tokio::time::sleep(common.length()).await;
    load.check()?;
    let before = cluster.memory("before")?.resident_bytes;
    let without = PairFigures::new(&load.next_window());
    let mut joined = join(args, &mut cluster, &endpoint, &mut load).await?;
    joined.snapshot_bytes = snapshot_bytes;
    let during = PairFigures::new(&load.next_window());
    load.check()?;
    let after = cluster.memory("after")?.resident_bytes;
    load.stop().await?;
    cluster.nodes.all_running()?;
    let leads = cluster.nodes.client.status_of(&endpoint).await?;
    ensure!(
        (leads.leader_id, leads.term) == (leads.node_id, term),
        "the leader changed while the node joined"
    );
    cluster.stop().await?;
    let resident = Resident { before, after };
    show(args, &joined, &without, &during, &resident)
}

/// Waits until the leader has purged the start of its log. Returns the size of its snapshot.
async fn purge(cluster: &mut BenchCluster, leader: &str, load: &mut Load) -> Result<u64> {
    let since = Instant::now();
    loop {
        // Repeated until the log is long enough for a purge.
        let taken = cluster
            .nodes
            .client
            .take_snapshot_of(leader, PURGED_WITHIN)
            .await
            .context("no snapshot could be taken")?;
        tokio::time::sleep(POLL_INTERVAL).await;
        load.check()?;
        let status = cluster.nodes.client.status_of(leader).await?;
        if status.first_log_index > 1 {
            return Ok(taken.bytes);
        }
        ensure!(
            since.elapsed() < PURGED_WITHIN,
            "the leader purged nothing of {} entries",
            status.last_log_index
        );
        tokio::time::sleep(Duration::from_secs(2)).await;
    }
}

/// Starts the new node, and waits until it is a voter.
async fn join(
    args: &Args,
    cluster: &mut BenchCluster,
    leader: &str,
    load: &mut Load,
) -> Result<Joined> {
    let begun = Instant::now();
    let new_node = cluster.nodes.join(None, &["--voter", "--allow-even"])?;
    let endpoint = cluster.nodes.endpoint(new_node);
    let new_node = u64::try_from(new_node)?;
    let mut installed = None;
    let mut caught_up = None;
    let mut reported_at = begun;
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        load.check()?;
        cluster.nodes.all_running()?;
        // The new node is asked first, so that entries which the leader applies meanwhile count as
        // missing.
        let here = cluster
            .nodes
            .client
            .status_of(&endpoint)
            .await
            .unwrap_or_default();
        let leads = cluster.nodes.client.status_of(leader).await?;
        let took = begun.elapsed();
        if here.applied_index > 0 {
            installed.get_or_insert(took);
            if here.applied_index + BEHIND_MAX >= leads.applied_index {
                caught_up.get_or_insert(took);
            }
        }
        if reported_at.elapsed() >= SAY_AGAIN {
            reported_at = Instant::now();
            eprintln!(
                "{:.0} s: the new node has applied {} of {}, its snapshot reaches {}, the leader's {}, whose log begins at {}",
                took.as_secs_f64(),
                here.applied_index,
                leads.applied_index,
                here.snapshot_index,
                leads.snapshot_index,
                leads.first_log_index
            );
        }
        if votes(&leads, new_node) {
            // The leader promotes only a node that has caught up, even if no poll saw it.
            let installed = installed.unwrap_or(took);
            let caught_up = caught_up.unwrap_or(took);
            eprintln!("{:.1} s: the new node votes", took.as_secs_f64());
            return Ok(Joined {
                snapshot_bytes: 0,
                installed_seconds: installed.as_secs_f64(),
                caught_up_seconds: caught_up.as_secs_f64(),
                voter_seconds: took.as_secs_f64(),
            });
        }
        if took > Duration::from_secs(args.within) {
            bail!(
                "the new node has no vote after {took:?}: it has applied {} of {} entries",
                here.applied_index,
                leads.applied_index
            );
        }
    }
}

fn votes(status: &v1::GetStatusResponse, node: u64) -> bool {
    status
        .members
        .iter()
        .any(|member| member.node_id == node && member.voter)
}

fn show(
    args: &Args,
    joined: &Joined,
    without: &PairFigures,
    during: &PairFigures,
    resident: &Resident,
) -> Result<Report> {
    let mut report = Report::default();
    report.line(format!(
        "a node joined {NODES} others by a snapshot of {} MB, {} invoices in the ledger: it had a state after {:.1} s, had caught up after \
         {:.1} s and voted after {:.1} s",
        megabytes(joined.snapshot_bytes),
        number(args.invoices as f64),
        joined.installed_seconds,
        joined.caught_up_seconds,
        joined.voter_seconds
    ));
    let row = |what: &str, side: &PairFigures| {
        vec![
            what.to_owned(),
            number(side.pairs.count as f64),
            number(side.pairs.count as f64 / side.seconds),
            format!("{:.2}", side.pairs.p50_ms),
            format!("{:.2}", side.pairs.p99_ms),
            format!("{:.2}", side.pairs.p999_ms),
            format!("{:.2}", side.pairs.most_ms),
            format!("{:.2}", side.gap_ms),
            format!("{:.1}", side.gap_at_seconds),
        ]
    };
    report.table(
        &[
            "", "pairs", "/s", "p50 ms", "p99 ms", "p99.9 ms", "worst ms", "gap ms", "at s",
        ],
        &[row("before", without), row("during the join", during)],
    );
    report.line(format!(
        "{} callers, none of whose calls failed",
        args.callers
    ));
    let mb = |bytes: &[u64]| bytes.iter().copied().map(megabytes).collect::<Vec<_>>();
    report.line(format!(
        "resident memory of each node, MB: {} before, {} after, the new node last",
        mb(&resident.before).join(" "),
        mb(&resident.after).join(" ")
    ));
    report.fact("invoices", args.invoices);
    report.fact("joined", serde_json::to_value(joined)?);
    report.fact("before", serde_json::to_value(without)?);
    report.fact("during", serde_json::to_value(during)?);
    report.fact("resident_bytes", serde_json::to_value(resident)?);
    report.fact("failed", 0);
    Ok(report)
}
