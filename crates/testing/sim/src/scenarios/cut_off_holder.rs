//! A lease holder is cut off from the cluster right after a keep-alive was answered, and *acts*
//! (uses the lease) until its guard says that the lease has ended. A rival asks for the lease all
//! the time, and must not get it earlier. The cluster is quiet, so that its last entry is old when
//! the keep-alive arrives, or has slow disks, so that the answer is late.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::Result;
use billing_client::{AcquireOptions, Client, SessionOptions};
use billing_core::{Actor, CloseSession, Command, Reply, SessionId};
use billing_env::BootTime;
use billing_server::node::Node;
use parking_lot::Mutex;

use super::proposals;
use super::steps::{finish_run, pick, set_sync_takes};
use crate::machines::OPERATOR;
use crate::machines::node::SYNC_TAKES;
use crate::record::RunRecord;
use crate::world::World;

const ROUNDS: u64 = 3;
/// Long, because the leader then ticks rarely.
const TTL: Duration = Duration::from_secs(20);
/// Longer than the holder's, so that it does not make the leader tick more often.
const RIVAL_TTL_MS: u64 = 300_000;
const ACT_EVERY: Duration = Duration::from_millis(10);
const ASK_EVERY: Duration = Duration::from_millis(30);
/// The rival begins to ask this long before the end of the TTL.
const ASKED_BEFORE: Duration = Duration::from_secs(5);

#[derive(Debug, Clone, Copy)]
enum Cluster {
    Quiet,
    SlowDisks,
}

/// Runs the scenario described at the top of this file. Fails if a check or a property fails.
pub fn run(world: &mut World) -> Result<()> {
    for round in 0..ROUNDS {
        one_round(world, round)?;
    }
    finish_run(world)
}

/// The holder's state, as the scenario sees it.
#[derive(Default)]
struct HolderView {
    valid_until: Mutex<Option<BootTime>>,
    over: AtomicBool,
}

impl HolderView {
    fn valid_until(&self) -> Option<BootTime> {
        *self.valid_until.lock()
    }
}

fn one_round(world: &mut World, round: u64) -> Result<()> {
    let leader = world.wait_for_leader(&world.node_ids())?;
    let lock = format!("cut-off-{round}");
    let cluster = pick(world, &[Cluster::Quiet, Cluster::SlowDisks])?;
    let belief = Arc::new(HolderView::default());
    let record = world.record.clone();
    let shared_belief = belief.clone();
    let wanted = lock.clone();
    drop(world.start_as_operator(async move |client| {
        hold(&client, &wanted, &record, &shared_belief).await;
    })?);
    world.wait_until("the lease is held", |_| belief.valid_until().is_some())?;
    world.run_between_ms(0, 3_000)?;
    if matches!(cluster, Cluster::SlowDisks) {
        for host in world.hosts.values() {
            let sync = world.random.between_ms(700, 1_400);
            host.disk.set_sync_takes(sync);
        }
    }
    let before = belief.valid_until();
    world.wait_until("a keep-alive is answered", |_| {
        belief.valid_until() > before
    })?;
    world.cut_off_client(OPERATOR);
    world.note(format_args!(
        "round {round}: the holder of {lock} was answered and is cut off, {cluster:?}"
    ));
    set_sync_takes(world, SYNC_TAKES);
    world.run_for(TTL - ASKED_BEFORE)?;
    let record = world.record.clone();
    let mut number = [0xc0; 16];
    number[0] = u8::try_from(round)?;
    let rival = world.start_on_node(leader, move |node| async move {
        want(&node, SessionId::new(number), &lock, &record).await
    })?;
    world.done("the rival is granted the lease", rival)??;
    world.wait_until("the holder stops", |_| belief.over.load(Ordering::Relaxed))?;
    world.reconnect_client(OPERATOR);
    world.run_for(Duration::from_secs(1))
}

/// Acts as the holder while the guard is valid.
async fn hold(client: &Client, lock: &str, record: &RunRecord, belief: &HolderView) {
    let options = SessionOptions::new("holder", TTL);
    let Ok(session) = client.open_session(options).await else {
        return; // The driver fails with a time-out, because no lease is held.
    };
    let Ok(guard) = session.acquire(lock, AcquireOptions::default()).await else {
        return;
    };
    while guard.is_valid() {
        record.act(lock, guard.token().0, "holder");
        *belief.valid_until.lock() = Some(session.valid_until());
        client.env().clock.sleep(ACT_EVERY).await;
    }
    record.note(format_args!(
        "the holder of {lock} stops: {:?}",
        guard.loss()
    ));
    belief.over.store(true, Ordering::Relaxed);
}

/// Asks for the lease until it is granted, and acts once.
async fn want(node: &Node, session: SessionId, lock: &str, record: &RunRecord) -> Result<()> {
    let actor = Actor::ledger;
    let open = proposals::open_session(session, "rival", RIVAL_TTL_MS)?;
    while !matches!(node.propose(actor(), open.clone()).await, Ok(Ok(_))) {
        tokio::time::sleep(ASK_EVERY).await;
    }
    for seq in 1_u64.. {
        let acquire = proposals::acquire(session, seq, seq, lock)?;
        if let Ok(Ok(Reply::Leased(leased))) = node.propose(actor(), acquire).await {
            record.act(lock, leased.lease.token.0, "rival");
            record.note(format_args!("the rival is granted {lock}"));
            break;
        }
        tokio::time::sleep(ASK_EVERY).await;
    }
    // A session that is not closed expires.
    let _ = node
        .propose(actor(), Command::CloseSession(CloseSession { session }))
        .await;
    Ok(())
}
