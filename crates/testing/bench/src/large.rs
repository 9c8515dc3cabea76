//! Measures nodes with a ledger of millions of invoices: what a charge costs while the ledger
//! grows, what a look-up costs, memory, disk space, and the start of a node after it was killed.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use billing_client::{AcquireOptions, Failure};
use serde::Serialize;

use crate::{
    charges,
    cluster::{BenchCluster, bytes_on_disk},
    common::CommonArgs,
    cpu, invoices, look_ups,
    report::{Report, megabytes, number},
    restart,
};

/// The invoices are paid in this many runs, each with figures of its own.
const RUNS: u64 = 10;
/// Invoices that are submitted before the workers charge them.
const DUE_MAX: usize = 100_000;
/// The first paid invoices, over which the memory of one is measured.
const FIRST_PAID: u64 = 50_000;

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Invoices that are submitted and charged
    #[arg(long, default_value_t = 10_000_000, value_parser = clap::value_parser!(u64).range(20_000..=100_000_000))]
    paid: u64,
    /// Invoices that are submitted afterwards, and stay open
    #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u64).range(1_000..=10_000_000))]
    open: u64,
    /// Nodes of the cluster. Each has the whole ledger, in memory and on this disk
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=5))]
    nodes: u8,
}

#[derive(Debug, Serialize)]
struct ChargeRun {
    /// With those of the earlier runs.
    paid: u64,
    per_second: f64,
    /// CPU time of one node to submit, claim, begin and settle an invoice.
    node_us: f64,
    /// Of the largest node.
    resident_bytes: u64,
}

pub async fn run(common: &CommonArgs, args: &Args) -> Result<Report> {
    let first_paid = args.paid.min(FIRST_PAID);
    let paid_invoice_bytes = memory_per_paid_invoice(common, first_paid).await?;
    let mut cluster = BenchCluster::with_nodes(common, args.nodes.into()).await?;
    charge_run(&mut cluster, 0, invoices::EARLY).await?;
    let small = look_ups::measure(&cluster.nodes.client, invoices::EARLY).await?;
    let mut runs = Vec::new();
    for run in 0..RUNS {
        let start = |run| invoices::EARLY + (args.paid - invoices::EARLY) * run / RUNS;
        let from = start(run);
        let to = start(run + 1);
        let run = charge_run(&mut cluster, from, to).await?;
        eprintln!("{} paid, {:.0} us each", number(to as f64), run.node_us);
        runs.push(run);
    }
    invoices::submit(&cluster, args.paid..args.paid + args.open).await?;
    let large = look_ups::measure(&cluster.nodes.client, args.paid).await?;
    let resident = largest(&mut cluster, cpu::resident)?;
    let peak = largest(&mut cluster, cpu::resident_peak)?;
    let disk = bytes_on_disk(&cluster.nodes.data(1))?;

    let row = |run: &ChargeRun| {
        vec![
            number(run.paid as f64),
            number(run.per_second),
            number(run.node_us),
            format!("{:.2}", run.node_us / runs[0].node_us),
            megabytes(run.resident_bytes),
        ]
    };
    let mut report = Report::default();
    report.table(
        &["paid", "invoices/s", "us of a node", "/ first run", "MB"],
        &runs.iter().map(row).collect::<Vec<_>>(),
    );
    report.line(format!(
        "the first {} paid invoices add {} bytes each to a node's memory",
        number(first_paid as f64),
        number(paid_invoice_bytes as f64)
    ));
    let head = [invoices::EARLY, args.paid + args.open];
    let [among_few, among_many] = head.map(|count| format!("ms among {}", number(count as f64)));
    let rows = small.iter().zip(&large).map(|(small, large)| {
        let figures =
            [small.ms, large.ms, large.ms / small.ms].map(|figure| format!("{figure:.2}"));
        std::iter::once(small.what.to_owned())
            .chain(figures)
            .collect()
    });
    report.table(
        &["look-up", &among_few, &among_many, "ratio"],
        &rows.collect::<Vec<_>>(),
    );
    report.line(format!(
        "with {} open invoices: {} MB of memory on the largest node, {} MB at the peak; {} MB on a disk",
        number(args.open as f64),
        megabytes(resident),
        megabytes(peak),
        megabytes(disk)
    ));
    restart::measure(&mut cluster, &mut report).await?;
    let begun = Instant::now();
    look_ups::check_report(&cluster.nodes.client, args.paid).await?;
    let first_report = begun.elapsed().as_secs_f64();
    check_first_invoice_is_refused(&cluster).await?;
    cluster.stop().await?;
    report.line(format!(
        "the first report after that takes {first_report:.2} s"
    ));
    report.fact("look_ups_small", serde_json::to_value(small)?);
    report.fact("look_ups_large", serde_json::to_value(large)?);
    report.fact("first_report_seconds", first_report);
    report.fact("runs", serde_json::to_value(runs)?);
    report.fact("paid_invoice_bytes", paid_invoice_bytes);
    report.fact("resident_bytes", resident);
    report.fact("resident_peak_bytes", peak);
    report.fact("disk_bytes", disk);
    Ok(report)
}

/// Charges `paid` invoices on a new node, and returns by how many bytes its resident memory has
/// grown for each. That includes their audit records, the log and the caches.
async fn memory_per_paid_invoice(common: &CommonArgs, paid: u64) -> Result<u64> {
    let mut cluster = BenchCluster::with_nodes(common, 1).await?;
    let empty = largest(&mut cluster, cpu::resident)?;
    let filled = charge_run(&mut cluster, 0, paid).await?.resident_bytes;
    cluster.stop().await?;
    Ok(filled.saturating_sub(empty) / paid)
}

/// Submits and charges the invoices with the numbers `from..to`.
async fn charge_run(cluster: &mut BenchCluster, from: u64, to: u64) -> Result<ChargeRun> {
    let pids = cluster.pids()?;
    let used = || -> Result<Duration> { pids.iter().copied().map(cpu::used).sum() };
    let begun = Instant::now();
    let used_before = used()?;
    let mut charged = 0;
    for first in (from..to).step_by(DUE_MAX) {
        invoices::submit(cluster, first..to.min(first + DUE_MAX as u64)).await?;
        charged += charges::charge_all(&cluster.nodes.client).await?;
    }
    ensure!(charged == to - from, "{charged} of {from}..{to} are paid");
    Ok(ChargeRun {
        paid: to,
        per_second: charged as f64 / begun.elapsed().as_secs_f64(),
        node_us: (used()? - used_before).as_micros() as f64 / (charged * pids.len() as u64) as f64,
        resident_bytes: largest(cluster, cpu::resident)?,
    })
}

/// A small memory is worth nothing if the nodes have forgotten a payment.
async fn check_first_invoice_is_refused(cluster: &BenchCluster) -> Result<()> {
    let client = &cluster.nodes.client;
    let id = invoices::id(0);
    let acquired = client.acquire(&id, "bench", AcquireOptions::default());
    let refused = matches!(acquired.await, Err(Failure::Rejected(_)));
    ensure!(refused, "{id} is paid, and its lease was not refused");
    Ok(())
}

fn largest(cluster: &mut BenchCluster, bytes_of: fn(u32) -> Result<u64>) -> Result<u64> {
    cluster
        .pids()?
        .into_iter()
        .try_fold(0, |largest, pid| Ok(bytes_of(pid)?.max(largest)))
}
