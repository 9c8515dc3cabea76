//! Measures what a worker with default settings and no work makes each node write to its disk.

use std::time::{Duration, Instant};

use anyhow::Result;
use serde::Serialize;

use crate::{
    cluster::BenchCluster,
    common::CommonArgs,
    machine,
    provider::{Shop, stop_worker},
    report::{Report, megabytes, number},
};

const DAY: Duration = Duration::from_hours(24);
/// The nodes finish the writes of their start, and the worker its first claim.
const WARM_UP: Duration = Duration::from_secs(2);

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Seconds to watch the nodes
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u32).range(10..=86_400))]
    window: u32,
}

/// What one node would write in a day.
#[derive(Debug, Serialize)]
struct Figure {
    node: usize,
    entries_per_day: u64,
    bytes_per_day: u64,
}

/// What one node has written so far.
struct Written {
    entries: u64,
    bytes: u64,
}

pub async fn run(common: &CommonArgs, args: &Args) -> Result<Report> {
    let mut cluster = BenchCluster::start(common).await?;
    let shop = Shop::open(cluster.folder(), &["--live"]).await?;
    let mut worker = shop.start_worker(0, shop.live_worker(&cluster, "info")?)?;
    worker.wait_for_words("session opened").await?;
    tokio::time::sleep(WARM_UP).await;

    let began = Instant::now();
    let before = written(&mut cluster).await?;
    tokio::time::sleep(Duration::from_secs(args.window.into())).await;
    let windows_per_day = DAY.div_duration_f64(began.elapsed());
    let after = written(&mut cluster).await?;
    stop_worker(&mut worker).await?;
    cluster.stop().await?;

    let per_day = |count: u64| (count as f64 * windows_per_day) as u64;
    let figures: Vec<_> = (1..)
        .zip(before.iter().zip(&after))
        .map(|(node, (before, after))| Figure {
            node,
            entries_per_day: per_day(after.entries - before.entries),
            bytes_per_day: per_day(after.bytes - before.bytes),
        })
        .collect();
    let row = |figure: &Figure| {
        vec![
            figure.node.to_string(),
            number(figure.entries_per_day as f64),
            megabytes(figure.bytes_per_day),
        ]
    };
    let mut report = Report::default();
    report.line(format!("one idle worker, watched for {} s", args.window));
    report.table(
        &["node", "log entries a day", "MB written a day"],
        &figures.iter().map(row).collect::<Vec<_>>(),
    );
    report.fact("figures", serde_json::to_value(figures)?);
    Ok(report)
}

/// Reads the counters of all nodes, in the order of their ids.
async fn written(cluster: &mut BenchCluster) -> Result<Vec<Written>> {
    let mut all = Vec::new();
    for (id, pid) in (1..).zip(cluster.pids()?) {
        all.push(Written {
            entries: cluster.nodes.view(id).await?.last_log_index,
            bytes: machine::bytes_written(pid)?,
        });
    }
    Ok(all)
}
