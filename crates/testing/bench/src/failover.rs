//! Measures how long no client can acquire a lease after the leader was killed, stopped or
//! disconnected, in billingd and in etcd. Checks that every lease that billingd acknowledged still
//! exists afterwards.

mod busy;
mod callers;
mod python;
mod servers;

use std::{
    fmt,
    path::PathBuf,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use billing_testkit::harness::{FaultyDisks, Signal, VirtualNetwork, wait_for};
use clap::ValueEnum;
use serde::Serialize;

use crate::{
    cluster::{self, NODES},
    common::CommonArgs,
    load::Size,
    peers::etcd,
    report::Report,
    stats::{Median, median, median_of},
};
use callers::Callers;
use servers::{RECOVERED_WITHIN, Servers};

/// The gap counts as over when grants have come for this long without a [`PAUSE`]: it may have
/// several parts.
const CALM_FOR: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_millis(250);

#[derive(Debug, clap::Args)]
pub struct Args {
    /// What happens to the leader, one table row each; `link` needs network namespaces, hence root
    #[arg(long, value_delimiter = ',', value_enum, default_values_t = [Fault::Kill, Fault::Stop, Fault::Link], value_name = "KIND,...")]
    kind: Vec<Fault>,
    /// The system whose leader gets the same faults, except `busy`
    #[arg(long, value_enum, default_value_t = Peers::Etcd)]
    peers: Peers,
    /// A Python that has the package of proto/python. Its client gets the same faults, except `busy`
    #[arg(long, value_name = "PROGRAM")]
    python: Option<PathBuf>,
    /// Faults of each kind
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u8).range(1..=200))]
    runs: u8,
    /// How many callers acquire and release meanwhile
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u16).range(1..=1_000))]
    callers: u16,
    /// Connections that billingd's callers share
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u8).range(1..=64))]
    connections: u8,
    /// How long nothing happens to the leader under `busy`
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u16).range(1..=3_600), value_name = "SECONDS")]
    busy_for: u16,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Peers {
    /// Three members with default settings; `etcd` must be on the PATH
    Etcd,
    /// billingd alone
    None,
}

/// The measured system.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
enum Subject {
    Billingd,
    /// billingd, through the Python client.
    Python,
    Etcd,
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Subject::Billingd => "billingd",
            Subject::Python => "billingd from Python",
            Subject::Etcd => "etcd",
        })
    }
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
    /// Nothing, while every core is kept busy and syncs are slow at times: it must stay the leader
    Busy,
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Fault::Kill => "kill -9",
            Fault::Stop => "SIGSTOP",
            Fault::Link => "link cut",
            Fault::Busy => "nothing (busy cores, slow syncs)",
        })
    }
}

/// Results of one kind of fault.
#[derive(Debug, Serialize)]
struct Figure {
    who: Subject,
    kind: Fault,
    runs: usize,
    gap_ms: Median,
    /// In the order of the runs.
    gaps_ms: Vec<f64>,
    /// The longest pause between two grants without a fault, over all runs.
    calm_pause_ms: f64,
    /// The number of terms that began, with or without a winner.
    leaders_changed: u64,
    acquired: u64,
    /// Calls that failed or whose outcome is unknown.
    failed: u64,
    /// Acknowledged leases that were looked up after a fault. A missing one ends the run with an
    /// error.
    leases_checked: u64,
    /// Of the syncs that were slowed down, as the nodes measured them.
    slow_sync_ms: Median,
    slow_syncs: usize,
}

pub async fn run(common: &CommonArgs, args: &Args) -> Result<Report> {
    let mut report = Report::default();
    let with_etcd = |kind: &Fault| args.peers == Peers::Etcd && *kind != Fault::Busy;
    if args.kind.iter().any(with_etcd) {
        let version = etcd::version()?;
        report.line(&version);
        report.fact("peers", vec![version]);
    }
    let mut kinds = args.kind.clone();
    // Last, because it moves this thread to a network of its own.
    kinds.sort_by_key(|kind| *kind == Fault::Link);
    let mut figures = Vec::new();
    for kind in kinds {
        let lan = (kind == Fault::Link)
            .then(|| VirtualNetwork::create(NODES))
            .transpose()?;
        figures.push(measure(common, args, Subject::Billingd, kind, lan.as_ref()).await?);
        if args.python.is_some() && kind != Fault::Busy {
            figures.push(measure(common, args, Subject::Python, kind, lan.as_ref()).await?);
        }
        if with_etcd(&kind) {
            figures.push(measure(common, args, Subject::Etcd, kind, lan.as_ref()).await?);
        }
    }
    report.line(format!(
        "no acquire succeeded for, in ms: {} callers, {NODES} nodes, {} connections to billingd",
        args.callers, args.connections
    ));
    let rows: Vec<_> = figures.iter().map(|one| one.row(&figures)).collect();
    report.table(&HEAD, &rows);
    for figure in &figures {
        let gaps: Vec<String> = figure
            .gaps_ms
            .iter()
            .map(|gap| format!("{gap:.0}"))
            .collect();
        report.line(format!(
            "{}, {}: {}",
            figure.who,
            figure.kind,
            gaps.join(" ")
        ));
        if figure.kind == Fault::Busy {
            report.line(figure.under_stress(args));
        }
    }
    report.line("after each fault, every lease that was looked up in billingd still had its token");
    report.fact("figures", serde_json::to_value(&figures)?);
    Ok(report)
}

const HEAD: [&str; 11] = [
    "leader",
    "runs",
    "median",
    "x etcd",
    "least",
    "worst",
    "pause before",
    "elections",
    "leases checked",
    "acquired",
    "failed",
];

impl Figure {
    fn under_stress(&self, args: &Args) -> String {
        format!(
            "{} elections in {} s with all cores busy; {} slow syncs took a median of {:.0} ms, at worst {:.0} ms",
            self.leaders_changed,
            args.busy_for,
            self.slow_syncs,
            self.slow_sync_ms.middle,
            self.slow_sync_ms.most
        )
    }

    /// `all` has etcd's figures to compare with.
    fn row(&self, all: &[Figure]) -> Vec<String> {
        let etcd = all
            .iter()
            .find(|one| (one.who, one.kind) == (Subject::Etcd, self.kind));
        vec![
            format!("{}, {}", self.who, self.kind),
            self.runs.to_string(),
            format!("{:.0}", self.gap_ms.middle),
            etcd.map_or("-".to_owned(), |etcd| {
                format!("{:.2}", self.gap_ms.middle / etcd.gap_ms.middle)
            }),
            format!("{:.0}", self.gap_ms.least),
            format!("{:.0}", self.gap_ms.most),
            format!("{:.0}", self.calm_pause_ms),
            self.leaders_changed.to_string(),
            self.leases_checked.to_string(),
            self.acquired.to_string(),
            self.failed.to_string(),
        ]
    }
}

/// Repeats one kind of fault on one cluster under load.
async fn measure(
    common: &CommonArgs,
    args: &Args,
    who: Subject,
    kind: Fault,
    lan: Option<&VirtualNetwork>,
) -> Result<Figure> {
    let folder = cluster::folder(common)?;
    let mut disks = None;
    let servers = match who {
        Subject::Billingd | Subject::Python => {
            let mut options = cluster::options(folder.path())?;
            if kind == Fault::Busy {
                disks = Some(FaultyDisks::install(&mut options)?);
            }
            Servers::billingd(options, lan).await?
        }
        Subject::Etcd => Servers::etcd(folder.path(), lan).await?,
    };
    let size = Size::of(args.callers.into(), args.connections.into());
    let python = args.python.as_deref().filter(|_| who == Subject::Python);
    let mut callers = servers.start_callers(size, python).await?;
    let mut site = Site {
        servers,
        lan,
        disks,
    };
    let mut figure = Figure {
        who,
        kind,
        runs: 0,
        gap_ms: median(&[]),
        gaps_ms: Vec::new(),
        calm_pause_ms: 0.0,
        leaders_changed: 0,
        acquired: 0,
        failed: 0,
        leases_checked: 0,
        slow_sync_ms: median(&[]),
        slow_syncs: 0,
    };
    let runs = if kind == Fault::Busy { 1 } else { args.runs };
    for run in 1..=runs {
        let (before, after) = site.fall(&mut callers, args, &mut figure).await?;
        if let Servers::Billingd(cluster) = &site.servers {
            figure.leases_checked += callers.check_leases(&cluster.client).await?;
        }
        let gap_ms = figure.gaps_ms[figure.runs - 1];
        eprintln!(
            "{who}, {kind}, {run} of {runs}: {gap_ms:.0} ms, node {after} after node {before}"
        );
    }
    (figure.acquired, figure.failed) = callers.stop().await?;
    figure.gap_ms = median(&figure.gaps_ms);
    if let Servers::Billingd(cluster) = &mut site.servers {
        cluster.stop().await?;
    }
    if let Some(disks) = site.disks {
        let syncs = disks.slow_syncs()?;
        ensure!(!syncs.is_empty(), "no sync of a node was slowed down");
        figure.slow_syncs = syncs.len();
        figure.slow_sync_ms = median_of(&syncs, |took| ms(*took));
    }
    ensure!(
        kind != Fault::Busy || figure.leaders_changed == 0,
        "the leader was lost although nothing happened to it: {}",
        figure.under_stress(args)
    );
    Ok(figure)
}

fn ms(duration: Duration) -> f64 {
    duration.as_secs_f64() * 1_000.0
}

/// The servers, with the network where links are cut and the disks where syncs are slow.
struct Site<'a> {
    servers: Servers,
    lan: Option<&'a VirtualNetwork>,
    disks: Option<FaultyDisks>,
}

impl Site<'_> {
    /// Adds one fault to `figure`. Returns the leader before and after it.
    async fn fall(
        &mut self,
        callers: &mut Callers,
        args: &Args,
        figure: &mut Figure,
    ) -> Result<(usize, usize)> {
        let (before, term) = self.servers.settled().await?;
        let began = Instant::now();
        let broken = calm(callers).await?;
        match figure.kind {
            Fault::Kill => self.servers.process(before)?.kill()?,
            Fault::Stop => self.servers.process(before)?.signal(Signal::STOP)?,
            Fault::Link => self.lan.context("no network to cut")?.disconnect(before)?,
            Fault::Busy => {
                let disks = self.disks.as_ref().context("no disks to slow down")?;
                let length = Duration::from_secs(args.busy_for.into());
                busy::stress(disks, length).await?;
            }
        }
        let over = calm(callers).await?;
        figure.gaps_ms.push(ms(callers.longest_pause(broken, over)));
        match figure.kind {
            Fault::Kill => self.servers.restart(before)?,
            Fault::Stop => self.servers.process(before)?.signal(Signal::CONT)?,
            Fault::Link => self.lan.context("no network to mend")?.reconnect(before)?,
            Fault::Busy => {}
        }
        let (after, term_after) = self.servers.settled().await?;
        let pause_before = callers.longest_pause(began, broken);
        figure.calm_pause_ms = figure.calm_pause_ms.max(ms(pause_before));
        figure.leaders_changed += term_after - term;
        figure.runs += 1;
        Ok((before, after))
    }
}

/// Waits until grants have come for [`CALM_FOR`] without a pause. Returns the end of that time.
async fn calm(callers: &mut Callers) -> Result<Instant> {
    let since = Instant::now();
    wait_for("leases are granted", RECOVERED_WITHIN, async || {
        callers.check_load()?;
        let now = Instant::now();
        let is_calm = now - since >= CALM_FOR && callers.longest_pause(now - CALM_FOR, now) < PAUSE;
        Ok(is_calm.then_some(now))
    })
    .await
}
