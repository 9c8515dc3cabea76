//! A node with a thousand sessions and hundreds of waiters: no session is lost, waiters are served
//! in order, and the leases of dead sessions expire. `make bench BENCH=crowd` has larger numbers.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use billing_client::{AcquireOptions, Client, FencingToken, Session, SessionOptions};
use billing_testkit::harness::steps::one_node;
use billing_testkit::harness::{Cluster, TIMEOUT, check_lease, wait_until};
use futures::future::try_join_all;
use futures::{StreamExt, TryStreamExt, stream};
use tokio::time::timeout;

const SESSIONS: usize = 1_000;
const WAITERS: usize = 200;
/// Groups of waiters. Each group is queued before the next one starts.
const WAITER_GROUPS: usize = 10;
/// Sessions without keep-alives, and the number of leases that each one holds.
const DEAD_SESSIONS: usize = 20;
const LEASES_PER_DEAD_SESSION: usize = 50;
/// Clients that acquire and release leases during the test.
const LOAD_CLIENTS: usize = 8;

/// The TTL of the sessions that are kept alive. Keep-alives come every few seconds.
const TTL: Duration = Duration::from_secs(30);
const DEAD_SESSION_TTL: Duration = Duration::from_secs(5);
/// The longest wait that a request may ask for. When it ends, the request is refused.
const WAIT_MAX: Duration = Duration::from_secs(300);
const CONCURRENT_REQUESTS: usize = 64;

/// Waits until the node's numbers of leases, waiters and sessions satisfy `wanted`.
async fn wait_for_counts(
    cluster: &mut Cluster,
    what: &str,
    wanted: impl Fn(u64, u64, u64) -> bool,
) -> Result<()> {
    let mut last = (0, 0, 0);
    let counted = wait_until(what, TIMEOUT, async || {
        let view = cluster.view(1).await?;
        last = (view.leases, view.waiters, view.sessions);
        Ok(wanted(view.leases, view.waiters, view.sessions))
    })
    .await;
    counted.with_context(|| format!("leases, waiters, sessions: {last:?}"))
}

/// Opens sessions with leases on a runtime of their own. Their keep-alives end with that runtime,
/// as if their process had died.
fn open_dead_sessions(endpoint: &str) -> Result<()> {
    let runtime = tokio::runtime::Runtime::new()?;
    runtime.block_on(async {
        let client = Client::builder()
            .endpoints([endpoint])
            .deadline(TIMEOUT)
            .build()?;
        for number in 0..DEAD_SESSIONS {
            let options = SessionOptions::new(format!("dead-{number}"), DEAD_SESSION_TTL);
            let session = client.open_session(options).await?;
            let acquire = async |nth| {
                let invoice = format!("dead-{number}-{nth}");
                session.acquire(&invoice, AcquireOptions::default()).await
            };
            let leases = try_join_all((0..LEASES_PER_DEAD_SESSION).map(acquire)).await?;
            // Dropping them would release them.
            std::mem::forget(leases);
        }
        Ok(())
    })
}

/// Waits for the lease on the contended invoice. Returns its token and the waiter's group.
async fn wait_for_lease(
    client: Client,
    session: Session,
    group: usize,
) -> Result<(FencingToken, usize)> {
    let guard = session
        .acquire("inv-1", AcquireOptions::wait(WAIT_MAX))
        .await?;
    let token = guard.token();
    check_lease(&client, &guard).await?;
    guard.release().await?;
    Ok((token, group))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long"]
async fn hundreds_of_waiters_are_served_in_order_and_no_session_is_lost() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut options = one_node(folder.path());
    "warn".clone_into(&mut options.log);
    let mut cluster = Cluster::start(options).await?;
    let client = cluster.client.clone();
    let sessions: Vec<Session> = stream::iter(0..SESSIONS)
        .map(|number| client.open_session(SessionOptions::new(format!("alive-{number}"), TTL)))
        .buffered(CONCURRENT_REQUESTS)
        .try_collect()
        .await?;
    let first_deadlines: Vec<_> = sessions.iter().map(Session::valid_until).collect();

    // Other clients acquire and release leases during the whole test.
    let stop = Arc::new(AtomicBool::new(false));
    let load: Vec<_> = sessions[WAITERS..]
        .iter()
        .take(LOAD_CLIENTS)
        .enumerate()
        .map(|(caller, session)| {
            let session = session.clone();
            let stop = stop.clone();
            tokio::spawn(async move {
                let mut pairs = 0_u64;
                while !stop.load(Ordering::Relaxed) {
                    let guard = session
                        .acquire(&format!("load-{caller}"), AcquireOptions::default())
                        .await?;
                    guard.release().await?;
                    pairs += 1;
                }
                anyhow::Ok(pairs)
            })
        })
        .collect();

    let holder = client
        .open_session(SessionOptions::new("holder", TTL))
        .await?;
    let held = holder.acquire("inv-1", AcquireOptions::default()).await?;
    let mut waiting = Vec::new();
    for group in 0..WAITER_GROUPS {
        let each = WAITERS / WAITER_GROUPS;
        for session in &sessions[group * each..][..each] {
            let waiter = wait_for_lease(client.clone(), session.clone(), group);
            waiting.push(tokio::spawn(waiter));
        }
        let queued = waiting.len() as u64;
        let what = "a group of waiters is queued";
        wait_for_counts(&mut cluster, what, |_, waiters, _| waiters >= queued).await?;
    }

    // Their leases must expire while the node is busy with the queue and the load.
    let endpoint = cluster.endpoint(1);
    tokio::task::spawn_blocking(move || open_dead_sessions(&endpoint)).await??;
    check_lease(&client, &held).await?;
    held.release().await?;
    let mut served = Vec::new();
    for waiter in waiting {
        let served_in_time = timeout(TIMEOUT, waiter)
            .await
            .context("a waiter was not served in time")?;
        served.push(served_in_time??);
    }
    // Each grant has a higher token, so the order of the tokens is the order of the grants.
    served.sort_unstable();
    assert_eq!(served.len(), WAITERS);
    assert!(
        served.is_sorted_by_key(|(_, group)| group),
        "a waiter was served before an earlier group"
    );

    let what = "the dead processes' leases expire";
    wait_for_counts(&mut cluster, what, |leases, _, alive| {
        alive == (SESSIONS + 1) as u64 && leases <= LOAD_CLIENTS as u64
    })
    .await?;
    wait_until("every session was kept alive", TIMEOUT, async || {
        Ok(sessions
            .iter()
            .zip(&first_deadlines)
            .all(|(session, first)| session.valid_until() > *first))
    })
    .await?;
    stop.store(true, Ordering::Relaxed);
    for caller in load {
        ensure!(caller.await?? > 0, "a load client got no lease");
    }
    let what = "all leases are released";
    wait_for_counts(&mut cluster, what, |leases, waiters, _| {
        leases == 0 && waiters == 0
    })
    .await?;
    let lost = sessions.iter().filter(|session| !session.is_valid());
    assert_eq!(lost.count(), 0, "sessions were lost");
    cluster.stop().await
}
