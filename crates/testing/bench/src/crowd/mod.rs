//! Measures a crowd: 100,000 sessions must stay alive while 10,000 clients wait for one invoice,
//! while others acquire as fast as they can, and while 100,000 leases expire at once. Fails when a
//! session is lost or the queue is served out of order.

mod keepers;

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use billing_proto::v1::{pipeline_request, pipeline_response};
use billing_testkit::harness::wait_until;
use futures::{StreamExt, TryStreamExt, stream};
use serde::Serialize;

use self::keepers::{KeepAliveThread, last_beats};
use crate::{
    cluster::{BenchCluster, Memory},
    common::CommonArgs,
    invoices::Invoices,
    load::Size,
    report::{Report, number},
    stats::{Latencies, Percentiles},
    ways::{self, Way},
    wire::{self, Lane, Leases, Session},
};

const INVOICE: &str = "crowd-one";
const TTL: Duration = Duration::from_secs(30);
/// Long enough to acquire all leases that are to expire, on a busy machine too.
const EXPIRING_TTL: Duration = Duration::from_secs(60);
const WAIT: Duration = Duration::from_secs(300);
/// Long enough for at least one keep-alive of every session.
const PHASE_LENGTH: Duration = Duration::from_secs(15);
const CONNECTIONS: usize = 8;
/// Sessions that are opened or filled at the same time.
const AT_ONCE: usize = 64;
/// The waiters queue in this many waves, each after the one before is in the queue: that gives the
/// expected order.
const WAVES: usize = 10;
const LEASES_PER_SESSION: u64 = 100;
const STORM_CALLERS: usize = 256;
const POLL_INTERVAL: Duration = Duration::from_millis(10);
const PATIENCE: Duration = Duration::from_secs(60);
/// Cluster time has a resolution of one millisecond.
const EARLY_MAX: Duration = Duration::from_millis(2);

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Sessions kept alive throughout
    #[arg(long, default_value_t = 100_000, value_parser = clap::value_parser!(u32).range(8..=1_000_000))]
    sessions: u32,
    /// Waiters on one invoice, each in a session of its own
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(10..=100_000))]
    waiters: u32,
    /// Leases that expire at once
    #[arg(long, default_value_t = 100_000, value_parser = clap::value_parser!(u64).range(100..=1_000_000))]
    expiring: u64,
}

#[derive(Debug, Serialize)]
struct Queue {
    waiters: usize,
    served: usize,
    /// Granted before a waiter of an earlier wave.
    out_of_order: usize,
    handoffs_per_second: f64,
    /// From the first release to the grant.
    wait: Percentiles,
}

#[derive(Debug, Serialize)]
struct Expiry {
    leases: u64,
    sessions: usize,
    /// From the earliest possible end of a lease until it had ended.
    delay: Percentiles,
}

pub async fn run(common: &CommonArgs, args: &Args) -> Result<Report> {
    let mut cluster = BenchCluster::start(common).await?;
    let mut memory = vec![cluster.memory("fresh")?];
    let endpoint = cluster.leader_endpoint().await?;

    eprintln!("opening {} sessions", args.sessions);
    let sessions = usize::try_from(args.sessions)?;
    let keepers = KeepAliveThread::start(&endpoint, sessions, TTL).await?;
    memory.push(cluster.memory("all sessions open")?);
    eprintln!("nothing else");
    keepers.enter("nothing else");
    tokio::time::sleep(PHASE_LENGTH).await;

    eprintln!("{} waiters on one invoice", args.waiters);
    keepers.enter("the queue forms and is served");
    let queue = queue(&mut cluster, &mut memory, usize::try_from(args.waiters)?).await?;

    eprintln!("acquire storm");
    keepers.enter("acquire storm");
    let size = Size::of(STORM_CALLERS, CONNECTIONS);
    let way = Way::Pipeline;
    let storm = ways::measure(&mut cluster, way, Invoices::Own, size, PHASE_LENGTH).await?;

    eprintln!("{} leases expire", args.expiring);
    let expiring = hold_expiring(&endpoint, args.expiring).await?;
    memory.push(cluster.memory("expiring leases held")?);
    keepers.enter("mass expiry");
    let expiry = expire(&mut cluster, expiring, args.expiring).await?;
    memory.push(cluster.memory("after the mass expiry")?);

    let kept = keepers.stop().await?;
    cluster.nodes.all_running()?;
    cluster.stop().await?;
    let mut report = Report::default();
    report.line(format!(
        "{} sessions of TTL {} s kept alive throughout: {} lost",
        number(sessions as f64),
        TTL.as_secs(),
        kept.lost
    ));
    report.fact("sessions", sessions);
    report.fact("sessions_lost", kept.lost);
    show_beats(&mut report, &kept.beats);
    report.line(format!(
        "storm: {} pairs/s by {STORM_CALLERS} callers",
        number(storm.per_second())
    ));
    report.line(format!(
        "{} waiters on one invoice: {} served, {} out of order, {} hand-offs/s; wait once it was free: {}",
        number(queue.waiters as f64),
        number(queue.served as f64),
        queue.out_of_order,
        number(queue.handoffs_per_second),
        queue.wait
    ));
    report.line(format!(
        "{} leases of {} sessions expire at once; delay: {}",
        number(expiry.leases as f64),
        number(expiry.sessions as f64),
        expiry.delay
    ));
    report.fact("queue", serde_json::to_value(&queue)?);
    report.fact("expiry", serde_json::to_value(&expiry)?);
    report.table(
        &["resident memory, MB", "node 1", "node 2", "node 3"],
        &memory.iter().map(Memory::row).collect::<Vec<_>>(),
    );
    report.fact("memory", serde_json::to_value(&memory)?);
    ensure!(
        kept.lost == 0,
        "{} sessions were lost:\n{}",
        kept.lost,
        report.text
    );
    ensure!(
        queue.served == queue.waiters && queue.out_of_order == 0,
        "the queue was not served in order:\n{}",
        report.text
    );
    Ok(report)
}

fn show_beats(report: &mut Report, beats: &[(&str, Latencies)]) {
    let mut rows = Vec::new();
    let mut facts = Vec::new();
    for (phase, latencies) in beats {
        let percentiles = latencies.figures();
        let mut row = vec![(*phase).to_owned(), number(percentiles.count as f64)];
        row.extend(
            [
                percentiles.p50_ms,
                percentiles.p99_ms,
                percentiles.p999_ms,
                percentiles.most_ms,
            ]
            .map(|ms| format!("{ms:.1}")),
        );
        rows.push(row);
        facts.push(serde_json::json!({"phase": phase, "latency": percentiles}));
    }
    let title = "keep-alives, from when they were due";
    let head = [title, "beats", "p50 ms", "p99 ms", "p99.9 ms", "worst ms"];
    report.table(&head, &rows);
    report.fact("keep_alives", facts);
}

/// Opens sessions over one connection, in order.
async fn open_all(leases: &Leases, name: &str, count: usize) -> Result<Vec<Session>> {
    stream::iter(0..count)
        .map(|number| {
            let mut leases = leases.clone();
            let holder = format!("{name}-{number}");
            async move { Session::open(&mut leases, &holder, TTL * 10).await }
        })
        .buffered(AT_ONCE)
        .try_collect()
        .await
}

/// A client in the queue of the invoice.
struct Waiter {
    lane: Lane,
    session: Session,
    wave: usize,
}

struct Served {
    wave: usize,
    token: u64,
    at: Instant,
}

impl Waiter {
    /// Waits for the lease and releases it at once.
    async fn wait(mut self) -> Result<Served> {
        use pipeline_request::Request;
        use pipeline_response::Result as Answer;
        let request = self.session.acquire(INVOICE, WAIT);
        let token = match self.lane.ask(Request::AcquireLease(request)).await? {
            Answer::AcquireLease(granted) => wire::token(granted)?,
            other => anyhow::bail!("an acquire was answered with {other:?}"),
        };
        let at = Instant::now();
        let request = wire::release(INVOICE, token);
        self.lane.ask(Request::ReleaseLease(request)).await?;
        Ok(Served {
            wave: self.wave,
            token,
            at,
        })
    }
}

async fn queue(
    cluster: &mut BenchCluster,
    memory: &mut Vec<Memory>,
    count: usize,
) -> Result<Queue> {
    let endpoint = cluster.leader_endpoint().await?;
    let mut first = wire::connect(&endpoint).await?;
    let mut holder = Session::open(&mut first, "holder", TTL * 10).await?;
    let held = first
        .acquire_lease(holder.acquire(INVOICE, Duration::ZERO))
        .await?
        .into_inner();
    let held = wire::token(held)?;
    let mut lanes = Vec::new();
    for _ in 0..CONNECTIONS {
        let mut leases = wire::connect(&endpoint).await?;
        lanes.push(Lane::open(&mut leases, count.div_ceil(CONNECTIONS)).await?);
    }
    let sessions = open_all(&first, "waiter", count).await?;
    let mut waiting = Vec::with_capacity(count);
    for (number, session) in sessions.into_iter().enumerate() {
        let waiter = Waiter {
            lane: lanes[number % CONNECTIONS]
                .pop()
                .context("more waiters than lanes")?,
            session,
            wave: number * WAVES / count,
        };
        let next_wave = (number + 1) * WAVES / count > waiter.wave;
        waiting.push(tokio::spawn(waiter.wait()));
        if next_wave {
            let what = format!("{} clients are in the queue", waiting.len());
            wait_until(&what, PATIENCE, async || {
                let view = cluster.nodes.client.status_of(&endpoint).await?;
                Ok(view.waiters >= waiting.len() as u64)
            })
            .await?;
        }
    }
    memory.push(cluster.memory("the queue stands")?);
    let freed = Instant::now();
    first.release_lease(wire::release(INVOICE, held)).await?;
    let mut served = Vec::with_capacity(count);
    for waiter in waiting {
        served.push(waiter.await.context("a waiter panicked")??);
    }
    served.sort_unstable_by_key(|served| served.token);
    let waits = served
        .iter()
        .map(|waiter| waiter.at.saturating_duration_since(freed));
    let last = waits.clone().max().unwrap_or_default();
    // Tokens grow with every grant, so in the order of tokens the waves must not decrease.
    let mut latest = 0;
    let mut out_of_order = 0;
    for served in &served {
        out_of_order += usize::from(served.wave < latest);
        latest = latest.max(served.wave);
    }
    Ok(Queue {
        waiters: count,
        served: served.len(),
        out_of_order,
        handoffs_per_second: served.len() as f64 / last.as_secs_f64(),
        wait: waits.collect::<Latencies>().figures(),
    })
}

/// Sessions that are not kept alive, so that their leases expire.
struct Expiring {
    leases: Leases,
    sessions: Vec<Session>,
}

async fn hold_expiring(endpoint: &str, leases: u64) -> Result<Expiring> {
    let connection = wire::connect(endpoint).await?;
    let firsts = (0..leases).step_by(usize::try_from(LEASES_PER_SESSION)?);
    let sessions = stream::iter(firsts)
        .map(|first| {
            let mut connection = connection.clone();
            let invoices: Vec<String> = (first..leases.min(first + LEASES_PER_SESSION))
                .map(|number| format!("expiring-{number}"))
                .collect();
            async move {
                let holder = format!("expiring-{first}");
                let mut session = Session::open(&mut connection, &holder, EXPIRING_TTL).await?;
                wire::acquire_all(&mut connection, &mut session, &invoices).await?;
                anyhow::Ok(session)
            }
        })
        .buffered(AT_ONCE)
        .try_collect()
        .await?;
    Ok(Expiring {
        leases: connection,
        sessions,
    })
}

/// Keeps the sessions alive one last time, all at once, and measures when their leases end.
async fn expire(cluster: &mut BenchCluster, mut expiring: Expiring, leases: u64) -> Result<Expiry> {
    let endpoint = cluster.leader_endpoint().await?;
    let held = cluster.nodes.client.status_of(&endpoint).await?.leases;
    ensure!(
        held >= leases,
        "{leases} leases should be held, the leader counts {held}: some expired before their time"
    );
    let sent = last_beats(&mut expiring.leases, &expiring.sessions).await?;
    let mut delay = Latencies::default();
    let per_session = usize::try_from(LEASES_PER_SESSION)?;
    let deadlines = |sent: Instant| std::iter::repeat_n(sent + EXPIRING_TTL, per_session);
    let mut deadlines = sent.into_iter().flat_map(deadlines);
    let mut gone = 0;
    let deadline = Instant::now() + EXPIRING_TTL + PATIENCE;
    while gone < leases {
        let left = cluster.nodes.client.status_of(&endpoint).await?.leases;
        let seen = Instant::now();
        let gone_now = held.saturating_sub(left).clamp(gone, leases);
        for earliest in deadlines.by_ref().take(usize::try_from(gone_now - gone)?) {
            ensure!(
                seen + EARLY_MAX >= earliest,
                "a lease ended {:?} before its time",
                earliest - seen
            );
            delay.record(seen.saturating_duration_since(earliest));
        }
        gone = gone_now;
        ensure!(
            seen < deadline,
            "{} of {leases} leases did not expire",
            leases - gone
        );
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(Expiry {
        leases,
        sessions: expiring.sessions.len(),
        delay: delay.figures(),
    })
}
