//! A worker has charged an invoice and cannot reach any node when it wants to settle, in some runs
//! for longer than its client's time-out. It repeats the settlement under the same key until it is
//! answered. No such invoice ends in REVIEW.

use anyhow::{Result, ensure};
use billing_core::AuditEvent;

use super::steps::{finish_run, submit};
use crate::machines::worker_name;
use crate::profile::Provider;
use crate::random::SeededRandom;
use crate::world::{World, WorldSettings};

/// A client gives up after 10 s, and the gate repeats the call.
const CUT_OFF_MS: (u64, u64) = (500, 25_000);
const ROUNDS: u64 = 3;
const WORKER: u64 = 1;
const PLACE: &str = "before_settle";

/// The settings of the simulated world for this scenario.
pub fn settings(random: &SeededRandom) -> WorldSettings {
    // Not a provider without keys: there the gate must not repeat a request.
    let keys_or_objects = [Provider::Objects, Provider::StickyKeys, Provider::LooseKeys];
    WorldSettings {
        workers: WORKER,
        provider: random.one_of(&keys_or_objects),
        ..WorldSettings::default()
    }
}

/// Runs the scenario described at the top of this file. Fails if a check or a property fails.
pub fn run(world: &mut World) -> Result<()> {
    world.wait_for_leader(&world.node_ids())?;
    let worker = worker_name(WORKER);
    for _ in 0..ROUNDS {
        let stall = world.random.between_ms(5, 400);
        let pauses = world.workers[&WORKER].machine.pauses.clone();
        pauses.stall_at(PLACE, stall);
        submit(world, 2)?;
        world.wait_until("a worker is about to settle", |_| !pauses.is_set(PLACE))?;
        world.cut_off_client(&worker);
        let lasts = world.random.between_ms(CUT_OFF_MS.0, CUT_OFF_MS.1);
        world.note(format_args!("{worker} reaches no node for {lasts:?}"));
        world.run_for(lasts)?;
        world.reconnect_client(&worker);
        world.note(format_args!("{worker} reaches all nodes again"));
        world.run_between_ms(0, 20_000)?;
    }
    finish_run(world)?;
    let any = |wanted: fn(&AuditEvent) -> bool| {
        world.records().iter().any(|seen| wanted(&seen.record.what))
    };
    ensure!(
        any(|what| matches!(what, AuditEvent::Paid)),
        "nothing was paid"
    );
    ensure!(
        !any(|what| matches!(what, AuditEvent::PutInReview { .. })),
        "an invoice went to REVIEW because its charge was reported late"
    );
    Ok(())
}
