//! Measures what an own charge costs the nodes while one ledger grows.

use std::time::Duration;

use anyhow::{Result, ensure};
use serde::Serialize;

use super::chargers::Way;
use super::work::Invoices;
use crate::{
    cluster::{BenchCluster, bytes_on_disk},
    common::CommonArgs,
    cpu,
    report::{Report, megabytes, number},
};

/// The charges of one figure. They cause several snapshots, so these count too.
const CHARGES: u64 = 50_000;
const HEAD: [&str; 5] = [
    "paid invoices",
    "server us",
    "x the first",
    "memory of a node, MB",
    "disk of a node, MB",
];

#[derive(Debug, clap::Args)]
pub struct Args {
    /// The sizes of the ledger, one figure each. Each must be 50,000 above the one before
    #[arg(long, value_delimiter = ',', default_value = "100000,300000,1000000", value_name = "N,...", value_parser = clap::value_parser!(u64).range(CHARGES..=100_000_000))]
    paid: Vec<u64>,
    /// Fail if a charge costs the servers more than this many times its CPU time at the first size
    #[arg(long, value_name = "RATIO")]
    fail_at_cost: Option<f64>,
}

/// One line of the table.
#[derive(Debug, Serialize)]
struct Figure {
    paid: u64,
    /// CPU time of a charge on all three servers together.
    server_us: f64,
    /// Of the node that has used most so far.
    resident_bytes_peak: u64,
    disk_bytes: u64,
}

pub async fn run(common: &CommonArgs, args: &Args) -> Result<Report> {
    ensure!(
        args.paid.is_sorted_by(|one, next| one + CHARGES <= *next),
        "each size in --paid must be {CHARGES} above the one before"
    );
    let mut cluster = BenchCluster::start(common).await?;
    let endpoints = cluster.nodes.endpoints();
    let pids = cluster.pids()?;
    let used = || -> Result<Duration> { pids.iter().copied().map(cpu::used).sum() };
    let invoices = Invoices::default();
    let mut figures = Vec::new();
    for &paid in &args.paid {
        let first = paid - CHARGES / 2;
        invoices.fill(Way::Client, endpoints.clone(), first).await?;
        let before = used()?;
        let last = first + CHARGES;
        invoices.fill(Way::Plain, endpoints.clone(), last).await?;
        let server_us = (used()? - before).as_secs_f64() * 1e6 / CHARGES as f64;
        let peaks = pids.iter().copied().map(cpu::resident_peak);
        figures.push(Figure {
            paid,
            server_us,
            resident_bytes_peak: peaks
                .collect::<Result<Vec<_>>>()?
                .into_iter()
                .fold(0, u64::max),
            disk_bytes: bytes_on_disk(&cluster.nodes.data(1))?,
        });
        eprintln!("{last} invoices are paid");
    }
    cluster.stop().await?;

    let mut report = Report::default();
    report.line(format!(
        "CPU time of a charge by plain calls, over the {CHARGES} charges around each size; memory at its peak"
    ));
    let rows: Vec<_> = figures.iter().map(|one| one.row(&figures[0])).collect();
    report.table(&HEAD, &rows);
    if let Some(limit) = args.fail_at_cost {
        check_cost(&figures, limit).inspect_err(|_| print!("{}", report.text))?;
    }
    report.fact("figures", serde_json::to_value(&figures)?);
    Ok(report)
}

impl Figure {
    fn row(&self, first: &Figure) -> Vec<String> {
        vec![
            number(self.paid as f64),
            number(self.server_us),
            format!("{:.2}", self.server_us / first.server_us),
            megabytes(self.resident_bytes_peak),
            megabytes(self.disk_bytes),
        ]
    }
}

/// Fails if a later figure costs more than `limit` times the first.
fn check_cost(figures: &[Figure], limit: f64) -> Result<()> {
    ensure!(figures.len() > 1, "nothing was compared");
    let first = &figures[0];
    for later in &figures[1..] {
        let cost = later.server_us / first.server_us;
        ensure!(
            cost <= limit,
            "a charge costs {cost:.2} times as much with {} paid invoices as with {}",
            later.paid,
            first.paid
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cost_that_grows_past_the_limit_fails() {
        let figure = |server_us| Figure {
            paid: 0,
            server_us,
            resident_bytes_peak: 0,
            disk_bytes: 0,
        };
        assert!(check_cost(&[figure(500.0), figure(690.0)], 1.4).is_ok());
        assert!(check_cost(&[figure(500.0), figure(710.0)], 1.4).is_err());
        assert!(check_cost(&[figure(500.0)], 1.4).is_err());
    }
}
