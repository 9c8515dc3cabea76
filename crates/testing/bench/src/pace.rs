//! Measures how much of Stripe's rate limit live workers use with default settings. The sandbox
//! enforces the limits and answers slowly.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use billing_testkit::harness::invoice;
use serde::Serialize;

use crate::{
    cluster::BenchCluster,
    common::CommonArgs,
    provider::{LOG_CHARGES, Shop, charged},
    report::Report,
};

/// Stripe allows this many confirmations a second.
const CHARGES_PER_SECOND_MAX: f64 = 25.0;
/// On average a confirmation takes 1.2 s, and any other request 0.25 s.
pub const SANDBOX_FLAGS: [&str; 4] = [
    "--live",
    "--stripe-limits",
    "--delay-ms=175..325",
    "--confirm-delay-ms=665..1235",
];

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Workers on one account, one row each
    #[arg(long, value_delimiter = ',', default_values_t = [1, 3], value_name = "N,...", value_parser = clap::value_parser!(u8).range(1..=16))]
    workers: Vec<u8>,
    /// Invoices of each row
    #[arg(long, default_value_t = 3_000, value_parser = clap::value_parser!(u32).range(100..=100_000))]
    invoices: u32,
}

#[derive(Debug, Serialize)]
pub struct Figure {
    workers: u8,
    /// From the first charge to the last.
    per_second: f64,
    requests: u64,
    refused: u64,
}

pub async fn run(common: &CommonArgs, args: &Args) -> Result<Report> {
    let mut figures = Vec::new();
    for &workers in &args.workers {
        eprintln!("charging {} invoices; workers: {workers}", args.invoices);
        figures.push(measure(common, workers, args.invoices).await?);
    }
    report(args.invoices, &figures)
}

/// Formats the figures as a table with one row for each.
pub fn report(invoices: u32, figures: &[Figure]) -> Result<Report> {
    let mut report = Report::default();
    report.line(format!(
        "{invoices} invoices at Stripe's live limits, each charged once; a confirmation takes 1.2 s, other requests 0.25 s"
    ));
    let row = |figure: &Figure| {
        vec![
            figure.workers.to_string(),
            format!("{:.1}", figure.per_second),
            format!(
                "{:.1} %",
                100.0 * figure.per_second / CHARGES_PER_SECOND_MAX
            ),
            figure.requests.to_string(),
            format!(
                "{:.2} %",
                100.0 * figure.refused as f64 / figure.requests as f64
            ),
        ]
    };
    let head = [
        "workers",
        "charges/s",
        "of the limit",
        "requests",
        "refused",
    ];
    report.table(&head, &figures.iter().map(row).collect::<Vec<_>>());
    report.fact("figures", serde_json::to_value(figures)?);
    Ok(report)
}

async fn measure(common: &CommonArgs, workers: u8, invoices: u32) -> Result<Figure> {
    let cluster = BenchCluster::start(common).await?;
    let shop = Shop::open(cluster.folder(), &SANDBOX_FLAGS).await?;
    // The sandbox creates customers whose ids have Stripe's form.
    let due = (0..invoices)
        .map(|number| invoice(format!("inv-{number}"), &format!("cus_{number:014}"), 1_999));
    cluster.nodes.submit(due).await?;
    let mut running = Vec::new();
    for number in 0..workers {
        let mut command = shop.live_worker(&cluster, LOG_CHARGES)?;
        command.arg("--until-empty");
        running.push(shop.start_worker(number, command)?);
    }
    let mut ends = Vec::new();
    for worker in &mut running {
        worker.ended(Duration::from_secs(invoices.into())).await?;
        worker.expect_exit(0, &[]).await?;
        let log = worker.printed();
        ends.extend(log.lines().filter_map(charged).map(|(end, _)| end));
    }
    cluster.stop().await?;
    Figure::new(&shop, workers, invoices, &ends).await
}

impl Figure {
    /// Computes a run's figures from `ends`, the time at which each charge ended. Fails unless the
    /// sandbox has charged each invoice once.
    pub async fn new(shop: &Shop, workers: u8, invoices: u32, ends: &[Duration]) -> Result<Figure> {
        let totals = &shop.direct.get("/_config/books").await?["totals"];
        ensure!(
            totals["succeeded"] == invoices && totals["charged_twice"] == 0,
            "the sandbox has not charged each of {invoices} invoices once: {totals}"
        );
        let requests = shop.direct.get("/_config/requests").await?;
        let count = |name: &str| requests[name].as_u64().context("no count of requests");
        let (first, last) = ends
            .iter()
            .min()
            .zip(ends.iter().max())
            .context("no charge was logged")?;
        Ok(Figure {
            workers,
            per_second: f64::from(invoices - 1) / (*last - *first).as_secs_f64(),
            requests: count("admitted")? + count("rate_limited")?,
            refused: count("rate_limited")?,
        })
    }
}
