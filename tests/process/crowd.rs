//! A cluster with thousands of sessions, waiters and leases: no session is lost, waiters are served
//! in order, and the leases of dead sessions expire. Build the binary first (`make test`).

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use billing_client::{AcquireOptions, FencingToken, Session, SessionOptions};
use billing_proto::v1::{self, lease_service_client::LeaseServiceClient};
use billing_testkit::harness::{Cluster, ClusterOptions, wait_until};
use futures::{StreamExt, TryStreamExt, stream};
use tokio::time::timeout;
use tonic::transport::Endpoint;

const SESSIONS: usize = 2_000;
const WAITERS: usize = 1_000;
/// Groups of waiters. Each group is queued before the next one starts.
const WAITER_GROUPS: usize = 10;
/// Sessions without keep-alives, and the number of leases that each one holds.
const DEAD_SESSIONS: usize = 20;
const LEASES_PER_DEAD_SESSION: usize = 50;
/// Clients that acquire and release leases during the test.
const LOAD_CLIENTS: usize = 64;

/// The TTL of the sessions that are kept alive. Keep-alives come every few seconds.
const TTL: Duration = Duration::from_secs(30);
const DEAD_SESSION_TTL: Duration = Duration::from_secs(10);
/// Time-out of each wait. An idle machine needs a tenth of it.
const TIMEOUT: Duration = Duration::from_secs(240);
/// The longest wait that a request may ask for. When it ends, the request is refused.
const WAIT_MAX: Duration = Duration::from_secs(300);
const CONCURRENT_REQUESTS: usize = 64;

/// Waits until the leader's numbers of leases, waiters and sessions satisfy `wanted`.
async fn wait_for_counts(
    cluster: &mut Cluster,
    what: &str,
    wanted: impl Fn(u64, u64, u64) -> bool,
) -> Result<()> {
    let leader = cluster.wait_for_leader().await?;
    let mut last = (0, 0, 0);
    let counted = wait_until(what, TIMEOUT, async || {
        let view = cluster.view(leader).await?;
        last = (view.leases, view.waiters, view.sessions);
        Ok(wanted(view.leases, view.waiters, view.sessions))
    });
    let counted = counted.await;
    counted.with_context(|| format!("leases, waiters, sessions: {last:?}"))
}

/// Opens sessions with leases and never keeps them alive, as if their process had died.
async fn open_dead_sessions(cluster: &mut Cluster) -> Result<()> {
    let leader = cluster.wait_for_leader().await?;
    let channel = Endpoint::from_shared(format!("http://{}", cluster.endpoint(leader)))?
        .connect()
        .await?;
    let mut leases = LeaseServiceClient::new(channel);
    for number in 0..DEAD_SESSIONS {
        let request = v1::OpenSessionRequest {
            session_id: Vec::new(),
            holder: format!("dead-{number}"),
            ttl_ms: u64::try_from(DEAD_SESSION_TTL.as_millis())?,
        };
        let opened = leases.open_session(request).await?.into_inner();
        let session = opened.session.context("a session without an id")?;
        let items = (1..=LEASES_PER_DEAD_SESSION)
            .map(|seq| v1::AcquireLeaseRequest {
                invoice_id: format!("dead-{number}-{seq}"),
                session_id: session.session_id.clone(),
                seq: seq as u64,
                done_below: 1,
                ..Default::default()
            })
            .collect();
        let request = v1::AcquireLeasesRequest { items };
        let acquired = leases.acquire_leases(request).await?.into_inner();
        for item in acquired.items {
            ensure!(
                matches!(
                    item.result,
                    Some(v1::acquire_leases_response::item::Result::Granted(_))
                ),
                "a free invoice was not granted: {item:?}"
            );
        }
    }
    Ok(())
}

/// Waits for the lease on the contended invoice. Returns its token and the waiter's group.
async fn wait_for_lease(session: Session, group: usize) -> Result<(FencingToken, usize)> {
    let guard = session
        .acquire("inv-1", AcquireOptions::wait(WAIT_MAX))
        .await?;
    let token = guard.token();
    ensure!(
        guard.release().await?,
        "the lease had ended before its release"
    );
    Ok((token, group))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_thousand_waiters_are_served_in_order_and_no_session_is_lost() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut options = ClusterOptions::new(folder.path());
    "warn".clone_into(&mut options.log);
    let mut cluster = Cluster::start(options).await?;
    let client = cluster.client.clone();
    let sessions: Vec<Session> = stream::iter(0..SESSIONS)
        .map(|number| client.open_session(SessionOptions::new(format!("alive-{number}"), TTL)))
        .buffered(CONCURRENT_REQUESTS)
        .try_collect()
        .await?;

    // Other clients acquire and release leases during the whole test.
    let stop = Arc::new(AtomicBool::new(false));
    let load: Vec<_> = sessions[WAITERS..]
        .iter()
        .take(LOAD_CLIENTS)
        .enumerate()
        .map(|(caller, session)| {
            let (session, stop) = (session.clone(), stop.clone());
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
            waiting.push(tokio::spawn(wait_for_lease(session.clone(), group)));
        }
        let queued = waiting.len() as u64;
        let what = "a group of waiters is queued";
        wait_for_counts(&mut cluster, what, |_, waiters, _| waiters >= queued).await?;
    }

    // Their leases must expire while the queue is served.
    open_dead_sessions(&mut cluster).await?;
    let (freed, mut served) = (held.release().await?, Vec::new());
    ensure!(freed, "the holder's lease had ended");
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
