//! Measures how long no client can acquire a lease after the leader was killed, stopped or
//! disconnected. Checks that every acknowledged lease still exists afterwards.

mod callers;

use std::{
    fmt,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail, ensure};
use billing_client::Client;
use billing_testkit::harness::{Cluster, ClusterOptions, Signal, VirtualNetwork};
use clap::ValueEnum;
use serde::Serialize;

use crate::{
    cluster::{self, NODES},
    common::Common,
    machine,
    report::Report,
    stats::{Median, median},
};
use callers::Callers;

/// The run fails when the cluster has not recovered after this time.
const RECOVERED_WITHIN: Duration = Duration::from_secs(60);
/// The gap counts as over when grants have come for this long without a [`PAUSE`]: it may have
/// several parts.
const CALM_FOR: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_millis(250);
const LOOK_AGAIN: Duration = Duration::from_millis(20);
/// The next fault waits until every node is at most this many entries behind.
const BEHIND_MAX: u64 = 1_000;

#[derive(Debug, clap::Args)]
pub struct Args {
    /// What happens to the leader, one table row each; `link` needs network namespaces, hence root
    #[arg(long, value_delimiter = ',', value_enum, default_values_t = [Fault::Kill, Fault::Stop, Fault::Link], value_name = "KIND,...")]
    kind: Vec<Fault>,
    /// Faults of each kind
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u8).range(1..=200))]
    runs: u8,
    /// How many callers acquire and release meanwhile
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u16).range(1..=1_000))]
    callers: u16,
    /// Connections that the callers share
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u8).range(1..=64))]
    connections: u8,
    /// How long nothing happens to the leader under `busy`
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u16).range(1..=3_600), value_name = "SECONDS")]
    busy_for: u16,
    /// One more flag for every node, such as --node-flag=--heartbeat=200ms
    #[arg(long = "node-flag", allow_hyphen_values = true, value_name = "FLAG")]
    node_flags: Vec<String>,
}

/// A fault of the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
enum Fault {
    /// SIGKILL; started again afterwards
    Kill,
    /// SIGSTOP; SIGCONT afterwards
    Stop,
    /// Every packet to and from its machine is lost; connected again afterwards
    Link,
    /// Nothing, while every core is kept busy: it must stay the leader
    Busy,
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Fault::Kill => "kill -9",
            Fault::Stop => "SIGSTOP",
            Fault::Link => "link cut",
            Fault::Busy => "nothing (all cores busy)",
        })
    }
}

/// Results of one kind of fault.
#[derive(Debug, Serialize)]
struct Figure {
    kind: Fault,
    runs: usize,
    gap_ms: Median,
    /// In the order of the runs.
    gaps_ms: Vec<f64>,
    /// The longest pause between two grants without a fault, over all runs.
    calm_pause_ms: f64,
    leaders_changed: u64,
    acquired: u64,
    /// Calls that failed or whose outcome is unknown.
    failed: u64,
    /// Acknowledged leases that were looked up after a fault. A missing one ends the run with an
    /// error.
    leases_checked: u64,
}

pub async fn run(common: &Common, args: &Args) -> Result<Report> {
    let mut figures = Vec::new();
    // Last, because it moves this thread to a network of its own.
    let (cut, others): (Vec<Fault>, Vec<Fault>) =
        args.kind.iter().partition(|kind| **kind == Fault::Link);
    for kind in others {
        figures.push(measure(common, args, kind, None).await?);
    }
    if !cut.is_empty() {
        let lan = VirtualNetwork::create(NODES)?;
        figures.push(measure(common, args, Fault::Link, Some(&lan)).await?);
    }
    let mut report = Report::default();
    report.line(format!(
        "no acquire succeeded for, in ms: {} callers over {} connections, {} nodes",
        args.callers, args.connections, NODES
    ));
    report.table(&HEAD, &figures.iter().map(Figure::row).collect::<Vec<_>>());
    for figure in &figures {
        let gaps: Vec<String> = figure
            .gaps_ms
            .iter()
            .map(|gap| format!("{gap:.0}"))
            .collect();
        report.line(format!("{}: {}", figure.kind, gaps.join(" ")));
    }
    report.line("after each fault, every lease that was looked up still had its token");
    report.fact("figures", serde_json::to_value(&figures)?);
    Ok(report)
}

const HEAD: [&str; 9] = [
    "leader",
    "runs",
    "median",
    "least",
    "worst",
    "pause before",
    "leases checked",
    "acquired",
    "failed",
];

impl Figure {
    fn row(&self) -> Vec<String> {
        vec![
            self.kind.to_string(),
            self.runs.to_string(),
            format!("{:.0}", self.gap_ms.middle),
            format!("{:.0}", self.gap_ms.least),
            format!("{:.0}", self.gap_ms.most),
            format!("{:.0}", self.calm_pause_ms),
            self.leases_checked.to_string(),
            self.acquired.to_string(),
            self.failed.to_string(),
        ]
    }
}

/// Repeats one kind of fault on one cluster under load.
async fn measure(
    common: &Common,
    args: &Args,
    kind: Fault,
    lan: Option<&VirtualNetwork>,
) -> Result<Figure> {
    let folder = cluster::folder(common)?;
    let mut nodes = Nodes::start(folder.path(), args, lan).await?;
    let mut callers = Callers::start(
        nodes.cluster.endpoints(),
        usize::from(args.callers),
        usize::from(args.connections),
    )
    .await?;
    let mut figure = Figure {
        kind,
        runs: 0,
        gap_ms: median(&[]),
        gaps_ms: Vec::new(),
        calm_pause_ms: 0.0,
        leaders_changed: 0,
        acquired: 0,
        failed: 0,
        leases_checked: 0,
    };
    let runs = if kind == Fault::Busy { 1 } else { args.runs };
    for run in 1..=runs {
        let fall = nodes.fall(&mut callers, kind, args).await?;
        figure.leases_checked += callers.check_leases(&nodes.cluster.client).await?;
        eprintln!(
            "{kind}, {run} of {runs}: {:.0} ms, node {} after node {}",
            ms(fall.gap),
            fall.after,
            fall.before
        );
        figure.runs += 1;
        figure.gaps_ms.push(ms(fall.gap));
        figure.calm_pause_ms = figure.calm_pause_ms.max(ms(fall.pause_before));
        figure.leaders_changed += fall.terms;
    }
    let done = callers.stop().await?;
    figure.acquired = done.acquired;
    figure.failed = done.failed;
    figure.gap_ms = median(&figure.gaps_ms);
    nodes.cluster.stop().await?;
    ensure!(
        kind != Fault::Busy || figure.leaders_changed == 0,
        "the leader was lost {} times although nothing happened to it",
        figure.leaders_changed
    );
    Ok(figure)
}

fn ms(duration: Duration) -> f64 {
    duration.as_secs_f64() * 1_000.0
}

/// Result of one fault.
struct Recovery {
    before: usize,
    after: usize,
    gap: Duration,
    pause_before: Duration,
    terms: u64,
}

/// The nodes, and the network between them where links are cut.
struct Nodes<'a> {
    cluster: Cluster,
    lan: Option<&'a VirtualNetwork>,
}

impl<'a> Nodes<'a> {
    async fn start(
        folder: &Path,
        args: &Args,
        lan: Option<&'a VirtualNetwork>,
    ) -> Result<Nodes<'a>> {
        let mut options = ClusterOptions::new(folder.join("nodes"));
        "warn".clone_into(&mut options.log);
        options.flags.clone_from(&args.node_flags);
        if let Some(lan) = lan {
            options.hosts = lan.hosts();
            // Plain text is acceptable: no other machine is in that network.
            options.flags.push("--insecure".to_owned());
        }
        let mut cluster = Cluster::start(options).await?;
        // Short, because a stopped node does not answer.
        cluster.client = Client::builder()
            .endpoints(cluster.endpoints())
            .attempt(Duration::from_millis(500))
            .build()?;
        Ok(Nodes { cluster, lan })
    }

    async fn fall(&mut self, callers: &mut Callers, kind: Fault, args: &Args) -> Result<Recovery> {
        let (before, term) = self.settled().await?;
        let calm = Instant::now();
        self.calm(callers, calm, Duration::ZERO).await?;
        let broken = Instant::now();
        let at_least = match kind {
            Fault::Kill => {
                self.cluster.kill(before)?;
                Duration::ZERO
            }
            Fault::Stop => {
                self.cluster.node(before)?.signal(Signal::STOP)?;
                Duration::ZERO
            }
            Fault::Link => {
                self.lan.context("no network to cut")?.disconnect(before)?;
                Duration::ZERO
            }
            Fault::Busy => Duration::from_secs(u64::from(args.busy_for)),
        };
        let busy = (kind == Fault::Busy).then(KeptBusy::start).transpose()?;
        let over = self.calm(callers, broken, at_least).await?;
        drop(busy);
        let gap = callers.longest_pause(broken, over);
        match kind {
            Fault::Kill => self.cluster.start_node(before)?,
            Fault::Stop => self.cluster.node(before)?.signal(Signal::CONT)?,
            Fault::Link => self.lan.context("no network to mend")?.reconnect(before)?,
            Fault::Busy => {}
        }
        let (after, term_after) = self.settled().await?;
        Ok(Recovery {
            before,
            after,
            gap,
            pause_before: callers.longest_pause(calm, broken),
            terms: term_after - term,
        })
    }

    /// Waits until grants have come for [`CALM_FOR`] without a pause, and for `at_least` in all.
    /// Returns the end of that time.
    async fn calm(
        &self,
        callers: &mut Callers,
        since: Instant,
        at_least: Duration,
    ) -> Result<Instant> {
        loop {
            tokio::time::sleep(LOOK_AGAIN).await;
            callers.check_load()?;
            let now = Instant::now();
            if now - since >= CALM_FOR + at_least
                && callers.longest_pause(now - CALM_FOR, now) < PAUSE
            {
                return Ok(now);
            }
            if now - since > RECOVERED_WITHIN + at_least {
                bail!("no lease was granted for {:?}", now - since);
            }
        }
    }

    /// Waits until every node follows one leader and has nearly caught up. Returns the leader and
    /// its term.
    async fn settled(&mut self) -> Result<(usize, u64)> {
        let since = Instant::now();
        loop {
            let views = self.cluster.views().await;
            let views: Vec<_> = views.into_iter().flatten().collect();
            let furthest = views.iter().map(|view| view.applied_index).max();
            if let Some((first, furthest)) = views.first().zip(furthest)
                && first.leader_id != 0
                && views.len() == NODES
                && views.iter().all(|view| {
                    (view.leader_id, view.term) == (first.leader_id, first.term)
                        && view.applied_index + BEHIND_MAX >= furthest
                })
            {
                return Ok((usize::try_from(first.leader_id)?, first.term));
            }
            self.cluster.all_running()?;
            ensure!(
                since.elapsed() < RECOVERED_WITHIN,
                "the nodes do not agree on a leader"
            );
            tokio::time::sleep(LOOK_AGAIN).await;
        }
    }
}

/// Keeps every core busy with one thread each, until dropped.
struct KeptBusy {
    over: Arc<AtomicBool>,
    threads: Vec<thread::JoinHandle<()>>,
}

impl KeptBusy {
    fn start() -> Result<KeptBusy> {
        let over = Arc::new(AtomicBool::new(false));
        let threads = (0..machine::cores()?)
            .map(|_| {
                let over = over.clone();
                thread::Builder::new()
                    .name("busy".to_owned())
                    .spawn(move || while !over.load(Ordering::Relaxed) {})
            })
            .collect::<Result<_, _>>()?;
        Ok(KeptBusy { over, threads })
    }
}

impl Drop for KeptBusy {
    fn drop(&mut self) {
        self.over.store(true, Ordering::Relaxed);
        for thread in self.threads.drain(..) {
            // The thread cannot panic.
            let _ = thread.join();
        }
    }
}
