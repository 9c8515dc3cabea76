//! The leader or the whole cluster stalls for about one TTL, and keep-alives wait. Either processes
//! are stopped or disks are slow. No lease is granted to another client before its holder's own
//! deadline. A session that its client still considers valid after the stall continues.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::Result;
use billing_client::{AcquireOptions, Client, SessionOptions};
use parking_lot::Mutex;

use super::steps::{finish_run, pick, set_sync_takes};
use crate::machines::node::SYNC_TAKES;
use crate::machines::node_name;
use crate::properties::broken;
use crate::record::RunRecord;
use crate::world::World;

const ROUNDS: u64 = 4;
const HOLDERS: u64 = 4;
const ACT_EVERY: Duration = Duration::from_millis(20);
/// A keep-alive sent with this much time left arrives before the deadline.
const HEARD_WITHIN: Duration = Duration::from_millis(400);

#[derive(Debug, Clone, Copy)]
enum Stall {
    Leader,
    Everybody,
    Disks,
}

/// Runs the scenario described at the top of this file. Fails if a check or a property fails.
pub fn run(world: &mut World) -> Result<()> {
    for round in 0..ROUNDS {
        one_round(world, round)?;
    }
    finish_run(world)
}

/// When a holder last *acted*: used the lease that it believed to hold.
type LastAct = Arc<Mutex<Option<Duration>>>;

fn one_round(world: &mut World, round: u64) -> Result<()> {
    let all = world.node_ids();
    let leader = world.wait_for_leader(&all)?;
    let ttl = world.random.between_ms(1_000, 4_000);
    let stall = pick(world, &[Stall::Leader, Stall::Everybody, Stall::Disks])?;
    let stop = Arc::new(AtomicBool::new(false));
    let mut holders: Vec<LastAct> = Vec::new();
    for number in 1..=HOLDERS {
        let last = LastAct::default();
        let lock = format!("stalled-{round}-{number}");
        let record = world.record.clone();
        let until = stop.clone();
        let shared_last = last.clone();
        let wanted = lock.clone();
        drop(world.start_as_operator(async move |client| {
            hold(&client, &wanted, ttl, &record, &until, &shared_last).await
        })?);
        world.wait_until("the lease is held", |_| last.lock().is_some())?;
        holders.push(last);
        let record = world.record.clone();
        let until = stop.clone();
        drop(
            world.start_as_operator(async move |client| {
                want(&client, &lock, &record, &until).await
            })?,
        );
    }
    world.run_between_ms(0, 1_500)?;
    let whole = u64::try_from(ttl.as_millis())?;
    let lasts = world.random.between_ms(whole / 3, whole * 13 / 10);
    world.note(format_args!(
        "round {round}: ttl {ttl:?}, {stall:?} stalls for {lasts:?}, node {leader} leads"
    ));
    let (stopped, sync) = match stall {
        Stall::Leader => (vec![leader], SYNC_TAKES),
        Stall::Everybody => (all, SYNC_TAKES),
        Stall::Disks => (Vec::new(), lasts),
    };
    set_sync_takes(world, sync);
    for &id in &stopped {
        world.stop_machine(&node_name(id), false);
    }
    world.run_for(lasts)?;
    for &id in &stopped {
        world.resume_machine(&node_name(id));
    }
    set_sync_takes(world, SYNC_TAKES);
    if matches!(stall, Stall::Disks) {
        // A sync that began late takes its full time.
        world.run_for(lasts)?;
    }
    let over = world.elapsed();
    world.run_for(2 * ttl + Duration::from_secs(3))?;
    let end = world.elapsed();

    for (number, last) in holders.iter().enumerate() {
        let last = last.lock().unwrap_or_default();
        // The holder stopped during the stall, or still holds the lease.
        let lived_on = last + Duration::from_millis(500) > end;
        if last > over + HEARD_WITHIN && !lived_on {
            let what = format!(
                "holder {} of round {round} was believed in until {last:?}, after the stall that ended at {over:?}, and then lost",
                number + 1
            );
            return Err(broken("expiry_in_time", None, what));
        }
    }
    stop.store(true, Ordering::Relaxed);
    world.run_for(Duration::from_secs(2))
}

/// Holds the lease, and acts while the guard is valid.
async fn hold(
    client: &Client,
    lock: &str,
    ttl: Duration,
    record: &RunRecord,
    stop: &AtomicBool,
    last: &LastAct,
) {
    let options = SessionOptions::new("holder", ttl);
    loop {
        let Ok(session) = client.open_session(options.clone()).await else {
            continue;
        };
        let Ok(guard) = session.acquire(lock, AcquireOptions::default()).await else {
            continue;
        };
        while guard.is_valid() && !stop.load(Ordering::Relaxed) {
            record.act(lock, guard.token().0, "holder");
            *last.lock() = Some(record.now());
            client.env().clock.sleep(ACT_EVERY).await;
        }
        if !guard.is_valid() {
            record.note(format_args!(
                "the holder of {lock} stops: {:?}",
                guard.loss()
            ));
        }
        // A session that is not closed expires.
        let _ = session.close().await;
        return;
    }
}

/// Waits for the lease, and acts when it is granted.
async fn want(client: &Client, lock: &str, record: &RunRecord, stop: &AtomicBool) {
    while !stop.load(Ordering::Relaxed) {
        let options = AcquireOptions::wait(Duration::from_secs(20)).ttl(Duration::from_secs(4));
        if let Ok(guard) = client.acquire(lock, "rival", options).await {
            if guard.is_valid() {
                record.act(lock, guard.token().0, "rival");
            }
            let _ = guard.release().await;
            return;
        }
    }
}
