//! Measures own charges on a filled ledger, beside the same two steps on an etcd that is filled
//! alike. One load charges only new invoices. The other is a monthly run, in which most calls meet
//! an invoice that is paid already.

mod chargers;
pub mod growth;
mod work;

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use parking_lot::Mutex;
use serde::Serialize;

use self::chargers::Way;
use self::work::{CALLS_PER_NEW_INVOICE, Invoices, LatenciesByKind, Work};
use crate::{
    cluster::{self, BenchCluster},
    common::CommonArgs,
    disk,
    load::{self, Measurement},
    peers::etcd::{self, Etcd},
    report::{Report, number},
    stats::{Latencies, Median, Percentiles, median_of},
};

/// A shorter round would often miss the snapshots.
const ROUND_LENGTH_MIN: Duration = Duration::from_secs(5);
const WAYS: [Way; 3] = [Way::Plain, Way::Client, Way::Etcd];
const NEW_HEAD: [&str; 7] = [
    "who",
    "callers",
    "charges/s",
    "x etcd",
    "p50 ms",
    "server us",
    "client us",
];
const MONTHLY_HEAD: [&str; 8] = [
    "who",
    "callers",
    "calls/s",
    "x etcd",
    "paid: p50 ms",
    "paid: worst ms",
    "new: p50 ms",
    "new: worst ms",
];

#[derive(Debug, clap::Args)]
pub struct Args {
    /// How many callers at once, one figure each
    #[arg(long, value_delimiter = ',', default_value = "1,64,256", value_name = "N,...", value_parser = clap::value_parser!(u16).range(1..=10_000))]
    callers: Vec<u16>,
    /// The invoices that both systems have charged before the first round
    #[arg(long, default_value_t = 300_000, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=100_000_000))]
    paid: u64,
}

/// The two measured systems, each with its own invoices.
struct Systems {
    cluster: BenchCluster,
    cluster_invoices: Invoices,
    etcd: Etcd,
    etcd_invoices: Invoices,
}

/// The rounds of one figure.
struct Cell {
    way: Way,
    callers: u16,
    work: Work,
    rounds: Vec<Measurement>,
}

/// One line of a table.
#[derive(Debug, Serialize)]
struct Figure {
    who: Way,
    callers: u16,
    per_second: Median,
    /// Calls a second, divided by etcd's of the same round.
    ratio: Median,
    /// Of the calls that charge.
    new_latency: Percentiles,
    /// Of the calls that meet a paid invoice. Only a monthly run has them.
    paid_latency: Option<Percentiles>,
    /// CPU time of a call on all three servers together.
    server_us: Median,
    client_us: Median,
}

pub async fn run(common: &CommonArgs, args: &Args) -> Result<Report> {
    let version = etcd::version()?;
    let folder = cluster::folder(common)?;
    let mut systems = Systems {
        cluster: BenchCluster::start(common).await?,
        cluster_invoices: Invoices::default(),
        etcd: Etcd::start(folder.path(), None).await?,
        etcd_invoices: Invoices::default(),
    };
    systems.fill(args.paid).await?;
    let mut new = cells(&args.callers, || Work::New { until: u64::MAX });
    let most_callers = args.callers.iter().max().context("no number of callers")?;
    let mut monthly = cells(&[*most_callers], || Work::MonthlyRun {
        paid: args.paid,
        latencies: Arc::new(Mutex::new(LatenciesByKind::default())),
    });
    let length = common.length().max(ROUND_LENGTH_MIN);
    let mut syncs = Vec::new();
    for round in common.each_round() {
        syncs.push(disk::measure(folder.path(), common.length())?);
        for cell in new.iter_mut().chain(&mut monthly) {
            let measured = systems.measure(cell, length).await?;
            cell.rounds.push(measured);
        }
        eprintln!("round {round} of {} done", common.rounds);
    }
    systems.cluster.stop().await?;

    let mut report = Report::default();
    disk::show(&syncs, &mut report);
    report.line(&version);
    report.line(format!(
        "both began with {} paid invoices; billingd ended with {}, and etcd with {}",
        args.paid,
        systems.cluster_invoices.paid(),
        systems.etcd_invoices.paid()
    ));
    report.line(format!(
        "charges of new invoices, without a provider: medians (least to most) of {} rounds of {length:?}",
        common.rounds
    ));
    let new = figures(&new);
    report.table(&NEW_HEAD, &new.iter().map(Figure::row).collect::<Vec<_>>());
    report.line(format!(
        "\na monthly run: one call in {CALLS_PER_NEW_INVOICE} charges, and the others meet a paid invoice"
    ));
    let monthly = figures(&monthly);
    let rows: Vec<_> = monthly.iter().map(Figure::row).collect();
    report.table(&MONTHLY_HEAD, &rows);
    report.fact("figures", serde_json::to_value(&new)?);
    report.fact("monthly_run", serde_json::to_value(&monthly)?);
    Ok(report)
}

impl Systems {
    async fn fill(&mut self, paid: u64) -> Result<()> {
        let endpoints = self.cluster.nodes.endpoints();
        let invoices = &self.cluster_invoices;
        invoices.fill(Way::Client, endpoints, paid).await?;
        eprintln!("billingd has {paid} paid invoices");
        let leader = self.etcd.leader().await?;
        let endpoints = vec![self.etcd.endpoint(leader)];
        self.etcd_invoices.fill(Way::Etcd, endpoints, paid).await?;
        eprintln!("etcd has {paid} paid invoices");
        Ok(())
    }

    async fn measure(&mut self, cell: &Cell, length: Duration) -> Result<Measurement> {
        let way = cell.way;
        let callers = cell.callers.into();
        let work = cell.work.clone();
        if way != Way::Etcd {
            let endpoints = self.cluster.nodes.endpoints();
            let invoices = self.cluster_invoices.clone();
            let open = move || invoices.callers(way, endpoints, callers, work);
            return self.cluster.measure(open, length).await;
        }
        let leader = self.etcd.leader().await?;
        let endpoints = vec![self.etcd.endpoint(leader)];
        let invoices = self.etcd_invoices.clone();
        let open = move || invoices.callers(way, endpoints, callers, work);
        let measured = load::measure(open, length, &self.etcd.pids()).await?;
        ensure!(
            self.etcd.leader().await? == leader,
            "etcd's leader changed during a measurement: the machine is too busy"
        );
        Ok(measured)
    }
}

/// Returns a cell for each way, for one number of callers after the other.
fn cells(callers: &[u16], work: impl Fn() -> Work) -> Vec<Cell> {
    let mut cells = Vec::new();
    for &callers in callers {
        cells.extend(WAYS.map(|way| Cell {
            way,
            callers,
            work: work(),
            rounds: Vec::new(),
        }));
    }
    cells
}

fn figures(cells: &[Cell]) -> Vec<Figure> {
    let (groups, _) = cells.as_chunks::<{ WAYS.len() }>();
    groups
        .iter()
        .flat_map(|group @ [.., etcd]| group.iter().map(move |cell| Figure::of(cell, etcd)))
        .collect()
}

impl Figure {
    fn of(cell: &Cell, etcd: &Cell) -> Figure {
        let (new_latency, paid_latency) = match &cell.work {
            Work::New { .. } => {
                let rounds = cell.rounds.iter().map(|round| &round.latencies);
                (Latencies::merged(rounds).figures(), None)
            }
            Work::MonthlyRun { latencies, .. } => {
                let latencies = latencies.lock();
                (latencies.new.figures(), Some(latencies.paid.figures()))
            }
        };
        let both: Vec<_> = cell.rounds.iter().zip(&etcd.rounds).collect();
        Figure {
            who: cell.way,
            callers: cell.callers,
            per_second: median_of(&cell.rounds, Measurement::per_second),
            ratio: median_of(&both, |(own, etcd)| own.per_second() / etcd.per_second()),
            new_latency,
            paid_latency,
            server_us: median_of(&cell.rounds, |round| {
                round.us_each(round.watched_cpu.iter().sum())
            }),
            client_us: median_of(&cell.rounds, |round| round.us_each(round.client_cpu)),
        }
    }

    fn row(&self) -> Vec<String> {
        let Median {
            middle,
            least,
            most,
        } = self.ratio;
        let mut row = vec![
            self.who.to_string(),
            self.callers.to_string(),
            self.per_second.to_string(),
            format!("{middle:.2} ({least:.2} to {most:.2})"),
        ];
        let new = self.new_latency;
        let rest = match self.paid_latency {
            Some(paid) => vec![paid.p50_ms, paid.most_ms, new.p50_ms, new.most_ms],
            None => vec![new.p50_ms, self.server_us.middle, self.client_us.middle],
        };
        row.extend(rest.into_iter().map(number));
        row
    }
}
