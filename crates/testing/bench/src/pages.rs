//! Measures a node's CPU time for the lists and searches of the web UI: in a small ledger, in a large
//! one with nearly all invoices open, and in the same one after they are paid.

use std::time::Duration;

use anyhow::{Result, ensure};
use billing_client::AcquireOptions;
use billing_testkit::harness::{TIMEOUT, wait_until};
use billing_testkit::http;

use crate::{
    charges,
    cluster::BenchCluster,
    common::CommonArgs,
    cpu,
    invoices::{self, EARLY},
    report::{Report, number},
};

/// Each page is read this often. The worst read counts, because later ones may reuse its counts.
const SAMPLES: u32 = 5;
/// The kernel counts CPU time in steps of this size.
const STEP_MS: f64 = 10.0;
/// The invoices that stay open in the end.
const OPEN: u64 = 1_000;

/// Each page with its path, and a text that it must have. The searches find only some of the oldest
/// invoices, so they read every name.
const PAGES: [(&str, &str, &str); 7] = [
    ("overview", "/", "Collected"),
    ("needs a person", "/invoices?needs=any", "Any reason"),
    ("unpaid", "/invoices?unpaid=1", "Next page"),
    ("paid", "/invoices?status=PAID", "Next page"),
    ("all", "/invoices", "Next page"),
    (
        "beginning of an id",
        "/invoices?name=inv-00000001",
        "inv-000000017",
    ),
    (
        "beginning of a customer",
        "/invoices?name=customer-50-ea",
        "inv-000000017",
    ),
];

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Invoices of the large ledger
    #[arg(long, default_value_t = 200_000, value_parser = clap::value_parser!(u64).range(20_000..=1_000_000))]
    invoices: u64,
}

pub async fn run(common: &CommonArgs, args: &Args) -> Result<Report> {
    let mut cluster = BenchCluster::with_pages(common).await?;
    invoices::submit(&cluster, 0..EARLY - OPEN).await?;
    charges::charge_all(&cluster.nodes.client).await?;
    invoices::submit(&cluster, EARLY - OPEN..EARLY).await?;
    let small = measure(&mut cluster).await?;
    for first in (EARLY..args.invoices).step_by(EARLY as usize) {
        invoices::submit(&cluster, first..args.invoices.min(first + EARLY)).await?;
    }
    let open = measure(&mut cluster).await?;
    eprintln!(
        "{} invoices are submitted, and are now charged",
        number(args.invoices as f64)
    );
    charges::charge_all(&cluster.nodes.client).await?;
    invoices::submit(&cluster, args.invoices..args.invoices + OPEN).await?;
    let paid = measure(&mut cluster).await?;
    cluster.stop().await?;

    let row = |(nth, (name, ..)): (usize, &(&str, &str, &str))| {
        let ratio = open[nth].max(paid[nth]) / small[nth].max(STEP_MS);
        vec![
            (*name).to_owned(),
            number(small[nth]),
            number(open[nth]),
            number(paid[nth]),
            format!("{ratio:.1}"),
        ]
    };
    let [few, many] = [EARLY, args.invoices].map(|count| number(count as f64));
    let mut report = Report::default();
    report.table(
        &[
            "ms of CPU for a page",
            &format!("among {few}"),
            &format!("{many}, open"),
            &format!("{many}, paid"),
            "worst ratio",
        ],
        &PAGES.iter().enumerate().map(row).collect::<Vec<_>>(),
    );
    report.line("the target for each list and search is 200 ms");
    report.fact("pages", PAGES.map(|(name, ..)| name).to_vec());
    report.fact("small_ms", small);
    report.fact("open_ms", open);
    report.fact("paid_ms", paid);
    Ok(report)
}

/// Returns the node's highest CPU time for each of [`PAGES`], in milliseconds.
async fn measure(cluster: &mut BenchCluster) -> Result<Vec<f64>> {
    let pid = cluster.pids()?[0];
    let address = cluster.nodes.http_address(1);
    // A snapshot or the archive may still be written.
    wait_until("the node is idle", TIMEOUT, async || {
        let before = cpu::used(pid)?;
        tokio::time::sleep(Duration::from_secs(2)).await;
        Ok(cpu::used(pid)? - before < Duration::from_millis(100))
    })
    .await?;
    let mut times = Vec::new();
    for (name, path, text) in PAGES {
        let mut worst = Duration::ZERO;
        for _ in 0..SAMPLES {
            // The web UI reuses its counts while the ledger stands still.
            let lease = cluster
                .nodes
                .client
                .acquire("pages", "bench", AcquireOptions::default());
            lease.await?.release().await?;
            let before = cpu::used(pid)?;
            let page = http::get(&format!("http://{address}{path}")).await?;
            worst = worst.max(cpu::used(pid)? - before);
            ensure!(page.body.contains(text), "{name} lacks {text}: {page:?}");
        }
        times.push(worst.as_secs_f64() * 1e3);
    }
    Ok(times)
}
