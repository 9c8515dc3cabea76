//! Measures acquire and release pairs on billingd, and on etcd and NATS if asked: the same number
//! of callers and connections on the same disk. Each round measures every figure once, so that a
//! busy moment of the machine affects all of them.

use std::{fmt, time::Duration};

use anyhow::{Context, Result};
use serde::Serialize;

use crate::{
    cluster::{self, BenchCluster},
    common::CommonArgs,
    disk,
    invoices::Invoices,
    load::{Measurement, Size},
    peers::{Peer, Running},
    report::{Report, number},
    stats::{Latencies, Median, Percentiles, fairness, median_of},
    ways::{self, Way},
};

/// Longer than a caller ever waits in the queue.
const WAIT: Duration = Duration::from_secs(60);

#[derive(Debug, clap::Args)]
pub struct Args {
    /// How many callers at once, one figure each
    #[arg(long, value_delimiter = ',', default_value = "1,16,64,256", value_name = "N,...", value_parser = clap::value_parser!(u16).range(1..=10_000))]
    callers: Vec<u16>,
    /// All callers want the same invoice, and each release hands it to the next waiter
    #[arg(long)]
    shared: bool,
    /// Connections that the callers share
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u8).range(1..=64))]
    connections: u8,
    /// Ways to ask billingd, one figure each
    #[arg(long, value_delimiter = ',', value_enum, default_values_t = [Way::Plain, Way::Leader, Way::Pipeline], value_name = "WAY,...")]
    ways: Vec<Way>,
    /// Also measure each way on a second cluster with mutual TLS and roles, as a `worker`
    #[arg(long)]
    tls: bool,
}

#[derive(Debug, clap::Args)]
pub struct ArgsWithPeers {
    #[command(flatten)]
    pub load: Args,
    /// Peers to measure
    #[arg(long, value_delimiter = ',', value_enum, default_values_t = [Peer::Etcd, Peer::Nats], value_name = "PEER,...")]
    pub peers: Vec<Peer>,
}

/// The measured system, and the way to use it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(untagged)]
enum Subject {
    Billingd(Way),
    Peer(Peer),
}

impl Subject {
    /// Whether a caller can wait until another one releases.
    fn can_wait(self) -> bool {
        !matches!(
            self,
            Subject::Billingd(Way::Batch) | Subject::Peer(Peer::Nats)
        )
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Subject::Billingd(way) => write!(f, "billingd, {way}"),
            Subject::Peer(Peer::Etcd) => f.write_str("etcd"),
            Subject::Peer(Peer::Nats) => f.write_str("NATS"),
        }
    }
}

/// The rounds of one figure.
struct Cell {
    who: Subject,
    tls: bool,
    callers: usize,
    rounds: Vec<Measurement>,
}

/// One line of the table.
#[derive(Debug, Serialize)]
struct Figure {
    who: Subject,
    /// With mutual TLS and roles.
    tls: bool,
    callers: usize,
    per_second: Median,
    /// Of one pair, or of one batch of a hundred.
    latency: Percentiles,
    /// CPU time of a pair on all three servers together.
    server_us: Median,
    client_us: Median,
    /// Of the least even round.
    fairness: f64,
}

pub async fn run(common: &CommonArgs, args: &Args, peers: &[Peer]) -> Result<Report> {
    let folder = cluster::folder(common)?;
    let mut running = Running::start(folder.path(), peers).await?;
    let mut billingd = BenchCluster::start(common).await?;
    let mut secure = None;
    if args.tls {
        secure = Some(BenchCluster::secure(common).await?);
    }
    let (invoices, which) = if args.shared {
        (
            Invoices::Shared { wait: WAIT },
            "one invoice (etcd: its lock service)",
        )
    } else {
        (Invoices::Own, "separate invoices")
    };
    let mut cells = cells(args, peers);
    let mut syncs = Vec::new();
    let length = common.length();
    for round in common.each_round() {
        syncs.push(disk::measure(billingd.folder(), length)?);
        for cell in &mut cells {
            let size = Size::of(cell.callers, args.connections.into());
            cell.rounds.push(match cell.who {
                Subject::Billingd(way) => {
                    let cluster = if cell.tls {
                        secure.as_mut().context("no cluster has TLS")?
                    } else {
                        &mut billingd
                    };
                    ways::measure(cluster, way, invoices, size, length).await?
                }
                Subject::Peer(peer) => running.measure(peer, invoices, size, length).await?,
            });
        }
        eprintln!("round {round} of {} done", common.rounds);
    }
    for cluster in std::iter::once(billingd).chain(secure) {
        cluster.stop().await?;
    }

    let mut report = Report::default();
    disk::show(&syncs, &mut report);
    report.line(format!(
        "acquire and release pairs on {which}: {} connections; medians (least to most) of {} rounds of {} s; CPU per pair",
        args.connections, common.rounds, common.seconds
    ));
    for version in &running.versions {
        report.line(version);
    }
    let figures: Vec<_> = cells.iter().map(Figure::of).collect();
    let rows: Vec<_> = figures.iter().map(|one| one.row(&figures)).collect();
    report.table(&HEAD, &rows);
    report.fact("peers", running.versions);
    report.fact("figures", serde_json::to_value(&figures)?);
    Ok(report)
}

fn cells(args: &Args, peers: &[Peer]) -> Vec<Cell> {
    let subjects = args
        .ways
        .iter()
        .copied()
        .map(Subject::Billingd)
        .chain(peers.iter().copied().map(Subject::Peer))
        .filter(|who| !args.shared || who.can_wait());
    let mut cells = Vec::new();
    for &callers in &args.callers {
        for who in subjects.clone() {
            let cell = |tls| Cell {
                who,
                tls,
                callers: callers.into(),
                rounds: Vec::new(),
            };
            cells.push(cell(false));
            if args.tls && matches!(who, Subject::Billingd(_)) {
                cells.push(cell(true));
            }
        }
    }
    cells
}

const HEAD: [&str; 11] = [
    "who",
    "callers",
    "pairs/s",
    "x etcd",
    "x NATS",
    "x no TLS",
    "p50 ms",
    "p99 ms",
    "server us",
    "client us",
    "fairness",
];

impl Figure {
    fn of(cell: &Cell) -> Figure {
        let over = |figure: fn(&Measurement) -> f64| median_of(&cell.rounds, figure);
        Figure {
            who: cell.who,
            tls: cell.tls,
            callers: cell.callers,
            per_second: over(Measurement::per_second),
            latency: Latencies::merged(cell.rounds.iter().map(|one| &one.latencies)).figures(),
            server_us: over(|one| one.us_each(one.watched_cpu.iter().sum())),
            client_us: over(|one| one.us_each(one.client_cpu)),
            fairness: over(|one| fairness(&one.each)).least,
        }
    }

    /// `all` has the figures without TLS to compare with.
    fn row(&self, all: &[Figure]) -> Vec<String> {
        let times = |who| {
            let wanted = (who, false, self.callers);
            let other = all
                .iter()
                .find(|one| (one.who, one.tls, one.callers) == wanted);
            other.map_or("-".to_owned(), |other| {
                format!("{:.2}", self.per_second.middle / other.per_second.middle)
            })
        };
        vec![
            format!("{}{}", self.who, if self.tls { ", TLS" } else { "" }),
            self.callers.to_string(),
            self.per_second.to_string(),
            times(Subject::Peer(Peer::Etcd)),
            times(Subject::Peer(Peer::Nats)),
            if self.tls {
                times(self.who)
            } else {
                "-".to_owned()
            },
            format!("{:.2}", self.latency.p50_ms),
            format!("{:.2}", self.latency.p99_ms),
            number(self.server_us.middle),
            number(self.client_us.middle),
            format!("{:.3}", self.fairness),
        ]
    }
}
