//! Shows where a node's memory and disk level off under many short leases. Each lease has a new id.
//! The ledger remembers each ended session for a while, and each request without a session.

use std::{
    ops::Range,
    path::Path,
    time::{Duration, Instant},
};

use anyhow::Result;
use billing_client::{AcquireOptions, Client, SessionOptions};
use billing_testkit::harness::wait_until;
use futures::{StreamExt, TryStreamExt, stream};
use serde::Serialize;

use crate::{
    cluster::{BenchCluster, bytes_on_disk},
    common::CommonArgs,
    cpu,
    report::{Report, megabytes, number},
    restart,
};

/// The leases are taken in this many runs, each with figures of its own.
const RUNS: u64 = 10;
const CALLERS: usize = 256;
const SESSION_TTL: Duration = Duration::from_secs(30);
/// A node that has not written to its archive for this long has nothing left to index.
const ARCHIVE_QUIET: Duration = Duration::from_secs(3);
const INDEX_PATIENCE: Duration = Duration::from_hours(1);

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Leases that are acquired and released. The archive stops growing at 50 million
    #[arg(long, default_value_t = 5_000_000, value_parser = clap::value_parser!(u64).range(1_000..=1_000_000_000))]
    leases: u64,
    /// Which sessions hold the leases. Each value is measured on a new node
    #[arg(long, value_delimiter = ',', default_value = "none,shared")]
    sessions: Vec<Sessions>,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Sessions {
    /// The callers open no session
    None,
    /// One session holds all leases
    Shared,
    /// A caller opens and closes a session for each lease
    Each,
}

impl Sessions {
    /// The key of the figures in the JSON, and their heading.
    fn names(self) -> (&'static str, &'static str) {
        match self {
            Sessions::None => ("none", "without a session"),
            Sessions::Shared => ("shared", "in one session"),
            Sessions::Each => ("each", "with a session for each lease"),
        }
    }
}

/// One node after a run.
#[derive(Debug, Serialize)]
struct Sample {
    /// With those of the earlier runs.
    leases: u64,
    resident_bytes: u64,
    /// Since the start of the node.
    resident_peak_bytes: u64,
    log_bytes: u64,
    snapshots_bytes: u64,
    archive_bytes: u64,
}

pub async fn run(common: &CommonArgs, args: &Args) -> Result<Report> {
    let mut report = Report::default();
    for sessions in &args.sessions {
        let (key, heading) = sessions.names();
        let measured = measure(common, args.leases, *sessions).await?;
        report.line(format!("{heading}:\n{}", measured.text));
        report.fact(key, measured.json);
    }
    Ok(report)
}

async fn measure(common: &CommonArgs, leases: u64, sessions: Sessions) -> Result<Report> {
    let mut cluster = BenchCluster::with_nodes(common, 1).await?;
    let mut samples = Vec::new();
    for run in 0..RUNS {
        let from = leases * run / RUNS;
        let to = leases * (run + 1) / RUNS;
        acquire_and_release(&cluster.nodes.client, from..to, sessions).await?;
        samples.push(sample(&mut cluster, to)?);
        eprintln!("{} leases have ended", number(to as f64));
    }

    let row = |sample: &Sample| {
        let bytes = [
            sample.resident_bytes,
            sample.resident_peak_bytes,
            sample.log_bytes,
            sample.snapshots_bytes,
            sample.archive_bytes,
        ];
        let leases = std::iter::once(number(sample.leases as f64));
        leases.chain(bytes.map(megabytes)).collect()
    };
    let mut report = Report::default();
    report.table(
        &[
            "ended leases",
            "memory, MB",
            "peak",
            "log",
            "snapshots",
            "archive",
        ],
        &samples.iter().map(row).collect::<Vec<_>>(),
    );
    report.fact("samples", serde_json::to_value(samples)?);
    restart::measure(&mut cluster, &mut report).await?;
    measure_index(&cluster.nodes.data(1), &mut report).await?;
    cluster.stop().await?;
    Ok(report)
}

/// Waits until the archive's index has caught up, and reports the archive's size then. Until then
/// the samples lack most of the index.
async fn measure_index(data: &Path, report: &mut Report) -> Result<()> {
    let begun = Instant::now();
    let archive = data.join("archive");
    wait_until("the index is complete", INDEX_PATIENCE, async || {
        let written = archive.metadata()?.modified()?;
        Ok(written.elapsed().is_ok_and(|since| since >= ARCHIVE_QUIET))
    })
    .await?;
    let seconds = begun.elapsed().saturating_sub(ARCHIVE_QUIET).as_secs();
    let bytes = archive_bytes(data)?;
    report.line(format!(
        "the index is complete {seconds} s later, and the archive has {} MB",
        megabytes(bytes)
    ));
    report.fact("index_seconds", seconds);
    report.fact("indexed_archive_bytes", bytes);
    Ok(())
}

fn archive_bytes(data: &Path) -> Result<u64> {
    Ok(bytes_on_disk(&data.join("archive"))? + bytes_on_disk(&data.join("archive.sums"))?)
}

async fn acquire_and_release(
    client: &Client,
    numbers: Range<u64>,
    sessions: Sessions,
) -> Result<()> {
    let open_session = || client.open_session(SessionOptions::new("bench", SESSION_TTL));
    let shared = open_session().await?;
    let pair = async |number: u64| {
        // Like the ids of real locks, these come in no order.
        let id = format!("lock-{:016x}", number.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        let options = AcquireOptions::default();
        match sessions {
            Sessions::None => {
                client
                    .acquire(&id, "bench", options)
                    .await?
                    .release()
                    .await?;
            }
            Sessions::Shared => {
                shared.acquire(&id, options).await?.release().await?;
            }
            Sessions::Each => {
                let session = open_session().await?;
                session.acquire(&id, options).await?.release().await?;
                session.close().await?;
            }
        }
        anyhow::Ok(())
    };
    let pairs = stream::iter(numbers).map(pair).buffer_unordered(CALLERS);
    pairs.try_collect::<()>().await?;
    shared.close().await?;
    Ok(())
}

fn sample(cluster: &mut BenchCluster, leases: u64) -> Result<Sample> {
    let data = cluster.nodes.data(1);
    let log_bytes = bytes_on_disk(&data.join("log"))?;
    let snapshots_bytes = bytes_on_disk(&data.join("snapshots"))?;
    let pid = cluster.nodes.node(1)?.pid();
    Ok(Sample {
        leases,
        resident_bytes: cpu::resident(pid)?,
        resident_peak_bytes: cpu::resident_peak(pid)?,
        log_bytes,
        snapshots_bytes,
        archive_bytes: archive_bytes(&data)?,
    })
}
