//! Measures a crowd: 100,000 sessions must stay alive while 10,000 clients wait for one invoice,
//! while others acquire as fast as they can, and while 100,000 leases expire at once. Fails when a
//! session is lost or the queue is served out of order.

mod keepers;

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use billing_client::{AcquireOptions, Client, SessionOptions, v1};
use billing_testkit::harness::wait_until;
use futures::{StreamExt, TryStreamExt, future::try_join_all, stream};
use serde::Serialize;

use self::keepers::{Keepers, is_kept};
use crate::{
    cluster::{BenchCluster, Memory},
    common::Common,
    invoices::Invoices,
    load::Size,
    report::{Report, number},
    stats::{Latencies, Percentiles},
    ways::{self, Way},
    wire::{self, Leases, Session},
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
const LEASES_PER_SESSION: usize = 100;
const STORM_CALLERS: usize = 256;
const LOOK_AGAIN: Duration = Duration::from_millis(10);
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

pub async fn run(common: &Common, args: &Args) -> Result<Report> {
    let mut cluster = BenchCluster::start(common).await?;
    let mut memory = vec![cluster.memory("fresh")?];
    let endpoint = cluster.leader_endpoint().await?;

    eprintln!("opening {} sessions", args.sessions);
    let sessions = usize::try_from(args.sessions)?;
    let keepers = Keepers::start(&endpoint, sessions, TTL).await?;
    let mut beats = vec![("while the sessions are opened", keepers.take_latencies()?)];
    memory.push(cluster.memory("all sessions open")?);
    eprintln!("nothing else");
    tokio::time::sleep(PHASE_LENGTH).await;
    beats.push(("nothing else", keepers.take_latencies()?));

    eprintln!("{} waiters on one invoice", args.waiters);
    let queue = queue(&mut cluster, &mut memory, usize::try_from(args.waiters)?).await?;
    beats.push(("the queue forms and is served", keepers.take_latencies()?));

    eprintln!("acquire storm");
    let size = Size::of(STORM_CALLERS, CONNECTIONS);
    let way = Way::Pipeline;
    let storm = ways::measure(&mut cluster, way, Invoices::Own, size, PHASE_LENGTH).await?;

    eprintln!("{} leases expire", args.expiring);
    let expiring = hold_expiring(&endpoint, args.expiring).await?;
    memory.push(cluster.memory("expiring leases held")?);
    beats.push(("acquire storm", keepers.take_latencies()?));
    let expiry = expire(&mut cluster, expiring, args.expiring).await?;
    memory.push(cluster.memory("after the mass expiry")?);

    beats.push(("mass expiry", keepers.take_latencies()?));
    let lost = keepers.stop().await?;
    cluster.nodes.all_running()?;
    cluster.stop().await?;
    let mut report = Report::default();
    report.line(format!(
        "{} sessions of TTL {} s kept alive throughout: {lost} lost",
        number(sessions as f64),
        TTL.as_secs()
    ));
    report.fact("sessions", sessions);
    report.fact("sessions_lost", lost);
    show_beats(&mut report, &beats);
    report.line(format!(
        "storm: {} pairs/s by {STORM_CALLERS} callers",
        number(storm.per_second())
    ));
    report.line(format!(
        "{} waiters on one invoice: {} out of order, {} hand-offs/s; wait once it was free: {}",
        number(queue.waiters as f64),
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
    let text = &report.text;
    ensure!(lost == 0, "sessions were lost:\n{text}");
    ensure!(queue.out_of_order == 0, "not served in order:\n{text}");
    Ok(report)
}

fn show_beats(report: &mut Report, beats: &[(&str, Percentiles)]) {
    report.line("keep-alives, from when they were due:");
    let mut facts = Vec::new();
    for (phase, latency) in beats {
        report.line(format!("  {phase}: {} beats, {latency}", latency.count));
        facts.push(serde_json::json!({"phase": phase, "latency": latency}));
    }
    report.fact("keep_alives", facts);
}

async fn queue(
    cluster: &mut BenchCluster,
    memory: &mut Vec<Memory>,
    count: usize,
) -> Result<Queue> {
    let endpoint = cluster.leader_endpoint().await?;
    let client = Client::builder().endpoints([&endpoint]).deadline(PATIENCE);
    let client = client.connections(CONNECTIONS).build()?;
    let open = |number| client.open_session(SessionOptions::new(format!("waiter-{number}"), WAIT));
    let sessions = stream::iter(0..count).map(open).buffered(AT_ONCE);
    let sessions: Vec<_> = sessions.try_collect().await?;
    let held = client
        .acquire(INVOICE, "holder", AcquireOptions::default().ttl(WAIT))
        .await?;
    let mut waiting = Vec::with_capacity(count);
    for (wave, sessions) in sessions.chunks(count.div_ceil(WAVES)).enumerate() {
        waiting.extend(sessions.iter().cloned().map(|session| {
            tokio::spawn(async move {
                let lease = session.acquire(INVOICE, AcquireOptions::wait(WAIT)).await?;
                let granted = (lease.token(), wave, Instant::now());
                lease.release().await?;
                anyhow::Ok(granted)
            })
        }));
        wait_until("a wave is in the queue", PATIENCE, async || {
            Ok(client.status_of(&endpoint).await?.waiters >= waiting.len() as u64)
        })
        .await?;
    }
    memory.push(cluster.memory("the queue stands")?);

    let freed = Instant::now();
    held.release().await?;
    let served = try_join_all(waiting).await.context("a waiter panicked")?;
    let mut served = served.into_iter().collect::<Result<Vec<_>>>()?;
    // Tokens grow with every grant, so in the order of tokens the waves must not decrease.
    served.sort_unstable();
    let (mut wait, mut latest, mut out_of_order) = (Latencies::new()?, 0, 0);
    for (_, wave, at) in served {
        wait.record(at.saturating_duration_since(freed));
        out_of_order += usize::from(wave < latest);
        latest = latest.max(wave);
    }
    Ok(Queue {
        waiters: count,
        out_of_order,
        handoffs_per_second: count as f64 * 1e3 / wait.most_ms(),
        wait: wait.figures(),
    })
}

/// Sessions that are not kept alive, so that their leases expire.
struct Expiring {
    leases: Leases,
    sessions: Vec<Session>,
}

async fn hold_expiring(endpoint: &str, count: u64) -> Result<Expiring> {
    let leases = wire::connect(endpoint).await?;
    let fill = async |first| {
        let (mut leases, holder) = (leases.clone(), format!("expiring-{first}"));
        let mut session = Session::open(&mut leases, &holder, EXPIRING_TTL).await?;
        let acquire = |number| v1::AcquireLeaseRequest {
            done_below: 0,
            ..session.acquire(&format!("expiring-{number}"), Duration::ZERO)
        };
        let items = (first..count)
            .take(LEASES_PER_SESSION)
            .map(acquire)
            .collect();
        // `expire` notices a refused item, because it counts the leases.
        leases
            .acquire_leases(v1::AcquireLeasesRequest { items })
            .await?;
        anyhow::Ok(session)
    };
    let firsts = stream::iter((0..count).step_by(LEASES_PER_SESSION));
    let sessions = firsts.map(fill).buffered(AT_ONCE).try_collect().await?;
    Ok(Expiring { leases, sessions })
}

/// Keeps the sessions alive one last time, all at once, and measures when their leases end.
async fn expire(cluster: &mut BenchCluster, mut expiring: Expiring, leases: u64) -> Result<Expiry> {
    let endpoint = cluster.leader_endpoint().await?;
    let held = cluster.nodes.client.status_of(&endpoint).await?.leases;
    ensure!(
        held >= leases,
        "{leases} leases should be held, the leader counts {held}: some were refused or expired early"
    );
    let beat = |session: &Session| v1::KeepAliveRequest {
        tag: 0,
        session_id: session.id.clone(),
    };
    let beats = stream::iter(Vec::from_iter(expiring.sessions.iter().map(beat)));
    let earliest = Instant::now() + EXPIRING_TTL;
    let answers = expiring.leases.keep_alive(beats).await?.into_inner();
    let answers: Vec<_> = answers.try_collect().await?;
    ensure!(
        answers.iter().all(is_kept),
        "a session ended before its time"
    );
    let mut delay = Latencies::new()?;
    let mut gone = 0;
    while gone < leases {
        let left = cluster.nodes.client.status_of(&endpoint).await?.leases;
        let seen = Instant::now();
        let gone_now = held.saturating_sub(left).clamp(gone, leases);
        for _ in gone..gone_now {
            ensure!(
                seen + EARLY_MAX >= earliest,
                "a lease ended {:?} before its time",
                earliest - seen
            );
            delay.record(seen.saturating_duration_since(earliest));
        }
        gone = gone_now;
        ensure!(
            seen < earliest + PATIENCE,
            "{} of {leases} leases did not expire",
            leases - gone
        );
        tokio::time::sleep(LOOK_AGAIN).await;
    }
    Ok(Expiry {
        leases,
        sessions: expiring.sessions.len(),
        delay: delay.figures(),
    })
}
