//! Under full load, ClusterTime keeps pace with the true time. If the time between propose and
//! apply were lost with each entry, leases would expire too late on a busy cluster.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use billing_core::{Actor, SessionId};
use billing_server::node::Node;

use super::proposals::{self, start_ticking};
use super::steps::finish_run;
use crate::properties::broken;
use crate::world::World;

const LASTS: Duration = Duration::from_secs(30);
/// Share of the true time. The declared drift of clocks is 1 %.
const PACE_MIN: f64 = 0.98;
const PACE_MAX: f64 = 1.02;
/// Tasks that propose one command after the other, without a pause.
const TICKERS: u64 = 12;
const LEASERS: u64 = 4;
const ENTRIES_MIN: u64 = 1_500;

/// Runs the scenario described at the top of this file. Fails if a check or a property fails.
pub fn run(world: &mut World) -> Result<()> {
    let leader = world.wait_for_leader(&world.node_ids())?;
    let stop = start_ticking(world, leader, TICKERS)?;
    for number in 0..LEASERS {
        let stop = stop.clone();
        drop(world.start_on_node(leader, move |node| async move {
            // The commands are within all limits, so none is refused.
            lease(&node, number, &stop).await.is_ok()
        })?);
    }
    world.run_for(Duration::from_secs(1))?;
    let now = |world: &World| {
        let status = world.status(leader).context("the leader is gone")?;
        anyhow::Ok((status.cluster_time.0, status.applied.unwrap_or(0)))
    };
    let (from, applied) = now(world)?;
    world.run_for(LASTS)?;
    let (to, applied_then) = now(world)?;
    stop.store(true, Ordering::Relaxed);
    let entries = applied_then - applied;
    ensure!(entries > ENTRIES_MIN, "only {entries} entries: no load");
    let pace = (to - from) as f64 / LASTS.as_millis() as f64;
    world.note(format_args!("{entries} entries, pace {pace:.4}"));
    if !(PACE_MIN..=PACE_MAX).contains(&pace) {
        let what = format!("ClusterTime ran at {pace:.4} of true time over {entries} entries");
        return Err(broken("expiry_in_time", None, what));
    }
    finish_run(world)
}

/// Opens sessions and acquires leases, so that entries change more than the time.
async fn lease(node: &Node, number: u64, stop: &AtomicBool) -> Result<()> {
    for turn in 0_u64.. {
        let mut id = [0; 16];
        id[..8].copy_from_slice(&number.to_le_bytes());
        id[8..].copy_from_slice(&turn.to_le_bytes());
        let session = SessionId::new(id);
        let open = proposals::open_session(session, "busy", 1_000)?;
        // Answers do not matter here, only entries.
        let _ = node.propose(Actor::ledger(), open).await;
        for seq in 1..=10 {
            let invoice = format!("busy-{number}-{seq}");
            let acquire = proposals::acquire(session, seq, 0, &invoice)?;
            let _ = node.propose(Actor::ledger(), acquire).await;
            if stop.load(Ordering::Relaxed) {
                return Ok(());
            }
        }
    }
    Ok(())
}
