//! Measures own charges on a filled ledger, beside the same two steps on an etcd and a PostgreSQL
//! that are filled alike. One load charges only new invoices. The other is a monthly run, in which
//! most calls meet an invoice that is paid already. Then the shipped clients make their calls on
//! the same clusters.

mod calls;
mod chargers;
mod figures;
pub mod growth;
mod http;
mod invoice;
pub mod operations;
mod postgres;
mod systems;
mod work;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use billing_testkit::harness::Release;
use clap::ValueEnum;

use self::chargers::Way;
use self::figures::{Cell, MONTHLY_HEAD, NEW_HEAD, NodeFigures};
use self::postgres::ReplicatedPostgres;
use self::systems::System;
use self::work::{CALLS_PER_NEW_INVOICE, Work};
use crate::{
    cluster::{self, NODES},
    common::{CommonArgs, release},
    disk,
    peers::etcd,
    report::Report,
};

/// A shorter round would often miss the snapshots.
const ROUND_LENGTH_MIN: Duration = Duration::from_secs(5);
const MONTHLY_WAYS: [Way; 4] = [Way::Plain, Way::Client, Way::Etcd, Way::EtcdAnyNode];

#[derive(Debug, clap::Args)]
pub struct Args {
    /// How many callers at once, one figure each
    #[arg(long, value_delimiter = ',', default_value = "1,64,256", value_name = "N,...", value_parser = clap::value_parser!(u16).range(1..=10_000))]
    callers: Vec<u16>,
    /// The invoices that each system has charged before the first round
    #[arg(long, default_value_t = 300_000, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=100_000_000))]
    paid: u64,
    /// Ways to charge, one figure each
    #[arg(long, value_delimiter = ',', value_enum, default_values_t = Way::value_variants().to_vec(), value_name = "WAY,...")]
    ways: Vec<Way>,
    /// Also measure billingd's ways on this release, such as 0.7 or `last`. The first run builds its
    /// node from the history, which takes minutes
    #[arg(long, value_name = "VERSION", value_parser = release)]
    against: Option<&'static Release>,
    #[command(flatten)]
    calls: calls::Args,
}

pub async fn run(common: &CommonArgs, args: &Args) -> Result<Report> {
    let most_callers = *args.callers.iter().max().context("no number of callers")?;
    let folder = cluster::folder(common)?;
    let (mut systems, versions) = start(common, args, folder.path(), most_callers).await?;
    // Before the filling, so that a missing tool costs no time.
    let applications = calls::start(&args.calls, &mut systems, args.against, folder.path()).await?;
    let mut filled = Vec::new();
    for system in &mut systems {
        system.fill(args.paid).await?;
        filled.push(match system.resident_peak()? {
            Some(bytes) => Some((bytes, system.restart().await?)),
            None => None,
        });
        eprintln!("{} has {} paid invoices", system.name, args.paid);
    }
    let mut new = cells(&systems, &args.ways, &args.callers, || Work::New {
        until: u64::MAX,
    });
    let mut monthly = cells(&systems, &args.ways, &[most_callers], || Work::MonthlyRun {
        paid: args.paid,
        latencies: Arc::default(),
    });
    monthly.retain(|cell| MONTHLY_WAYS.contains(&cell.way));
    let length = common.length().max(ROUND_LENGTH_MIN);
    let mut syncs = Vec::new();
    for round in common.each_round() {
        syncs.push(disk::measure(folder.path(), common.length())?);
        for cell in new.iter_mut().chain(&mut monthly) {
            let system = systems
                .iter_mut()
                .find(|system| system.serves(cell.way) && system.release == cell.release)
                .context("no such system")?;
            let turn = system.measure(cell.way, cell.callers.into(), cell.work.clone(), length);
            let measured = turn
                .await
                .with_context(|| format!("{}: {}", system.name, cell.way))?;
            cell.rounds.push(measured);
        }
        eprintln!("round {round} of {} done", common.rounds);
    }
    let mut ends = Vec::new();
    let mut nodes = Vec::new();
    for (system, filled) in systems.iter_mut().zip(filled) {
        ends.push(format!("{} with {}", system.name, system.invoices.paid()));
        if let Some(((filled_bytes, restart), end_bytes)) = filled.zip(system.resident_peak()?) {
            nodes.push(NodeFigures {
                release: system.release,
                filled_bytes,
                end_bytes,
                restart,
            });
        }
    }

    let mut report = Report::default();
    disk::show(&syncs, &mut report);
    for version in versions {
        report.line(version);
    }
    report.line(format!(
        "all began with {} paid invoices, and ended: {}",
        args.paid,
        ends.join(", ")
    ));
    report.line("x etcd: HTTP and calls to any node are divided by etcd's calls to any node, the others by those to its leader");
    report.line(format!(
        "charges of new invoices, without a provider: medians (least to most) of {} rounds of {length:?}",
        common.rounds
    ));
    figures::show(&new, &NEW_HEAD, ["figures", "ratios"], &mut report)?;
    if !monthly.is_empty() {
        report.line(format!(
            "\na monthly run: one call in {CALLS_PER_NEW_INVOICE} charges, and the others meet a paid invoice"
        ));
        let facts = ["monthly_run", "monthly_run_ratios"];
        figures::show(&monthly, &MONTHLY_HEAD, facts, &mut report)?;
    }
    if !nodes.is_empty() {
        figures::show_nodes(&nodes, &mut report)?;
        calls::measure(
            common,
            &args.calls,
            applications,
            &mut systems,
            args.paid,
            &mut report,
        )
        .await
        .inspect_err(|_| print!("{}", report.text))?;
    }
    for system in systems {
        system.stop().await?;
    }
    Ok(report)
}

/// Starts the systems that `args` needs. Also returns the versions of etcd and PostgreSQL.
async fn start(
    common: &CommonArgs,
    args: &Args,
    folder: &Path,
    most_callers: u16,
) -> Result<(Vec<System>, Vec<String>)> {
    // The build comes first: a cluster might change its leader while the compiler takes the cores.
    let released = match args.against {
        Some(release) => Some((release.version, release.optimized("billingd")?)),
        None => None,
    };
    let mut systems = Vec::new();
    let mut versions = Vec::new();
    if args.ways.contains(&Way::Etcd) || args.ways.contains(&Way::EtcdAnyNode) {
        versions.push(etcd::version()?);
        systems.push(System::etcd(folder).await?);
    }
    if args.ways.contains(&Way::Postgres) {
        let servers = ReplicatedPostgres::start(&common.folder, most_callers.into()).await?;
        versions.push(servers.version()?);
        systems.push(System::postgres(servers, folder)?);
    }
    if args.ways.iter().any(|way| way.is_billingd()) {
        systems.push(System::billingd(common, NODES, None).await?);
        if released.is_some() {
            systems.push(System::billingd(common, NODES, released).await?);
        }
    }
    Ok((systems, versions))
}

/// Returns a cell for each way at each system that serves it, for one number of callers after the
/// other. So a release's turn directly follows the same turn of this build.
fn cells(systems: &[System], ways: &[Way], callers: &[u16], work: impl Fn() -> Work) -> Vec<Cell> {
    let mut cells = Vec::new();
    for &callers in callers {
        for &way in ways {
            let serving = systems.iter().filter(|system| system.serves(way));
            cells.extend(serving.map(|system| Cell {
                way,
                release: system.release,
                callers,
                work: work(),
                rounds: Vec::new(),
            }));
        }
    }
    cells
}
