//! A worker stalls between the begin of a charge and its request, and is cut off or stopped until
//! its lease has ended. Another worker takes over the attempt meanwhile. When the first one
//! continues, its key may still be used, so only the check before the request holds it back.

use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::steps::{finish_run, pick, submit_payable};
use crate::machines::worker_name;
use crate::profile::{Provider, VALID_FOR};
use crate::random::SeededRandom;
use crate::world::{World, WorldSettings};

const TTL: Duration = Duration::from_millis(1_500);
const ROUNDS: u64 = 2;

#[derive(Debug, Clone, Copy)]
enum WorkerFault {
    CutOff,
    Stopped,
}

/// The settings of the simulated world for this scenario.
pub fn settings(random: &SeededRandom) -> WorldSettings {
    let keys_only = [Provider::StickyKeys, Provider::LooseKeys, Provider::Nothing];
    WorldSettings {
        workers: 2,
        provider: random.one_of(&keys_only),
        worker_ttl: TTL,
        ..WorldSettings::default()
    }
}

/// Runs the scenario described at the top of this file. Fails if a check or a property fails.
pub fn run(world: &mut World) -> Result<()> {
    for _ in 0..ROUNDS {
        one_round(world)?;
    }
    finish_run(world)
}

fn one_round(world: &mut World) -> Result<()> {
    let one = worker_name(1);
    let other = worker_name(2);
    world.run_for(Duration::from_secs(1))?;
    world.stop_machine(&other, false);
    world.run_for(Duration::from_secs(1))?;
    let place = pick(world, &["after_begin", "before_send"])?;
    let away = pick(world, &[WorkerFault::CutOff, WorkerFault::Stopped])?;
    // After the end of its lease, and well before the key's time window ends.
    let stall = TTL + world.random.between_ms(5_000, 8_000);
    ensure!(
        stall + Duration::from_secs(2) < VALID_FOR,
        "the key would be too old"
    );
    world.workers[&1].machine.pauses.stall_at(place, stall);
    let invoice = submit_payable(world)?;
    world.wait_until("the attempt is begun", |world| {
        let known = world.replay().invoices().get(&invoice);
        known.is_some_and(|known| known.attempt.is_some())
    })?;
    // The answer arrives, and the worker stalls.
    world.run_for(Duration::from_millis(100))?;
    let stalled = format!("{one} stalls at {place} for {stall:?}");
    let since = world
        .record
        .lines()
        .iter()
        .rev()
        .find(|(_, line)| *line == stalled)
        .map(|(at, _)| *at);
    let goes_on = since.with_context(|| format!("{one} did not stall at {place}"))? + stall;
    world.note(format_args!("{one} is away: {away:?}"));
    match away {
        WorkerFault::CutOff => world.cut_off_client(&one),
        WorkerFault::Stopped => world.stop_machine(&one, false),
    }
    world.resume_machine(&other);
    if matches!(away, WorkerFault::Stopped) {
        // Resumes it just before the stall ends, so that its clock runs when it checks the lease.
        let stands = goes_on.saturating_sub(world.elapsed());
        world.run_for(stands.saturating_sub(Duration::from_millis(100)))?;
        world.resume_machine(&one);
    }
    let left = goes_on.saturating_sub(world.elapsed());
    // Long enough for a request to arrive at the provider.
    world.run_for(left + Duration::from_secs(4))?;
    world.reconnect_client(&one);
    world.note(format_args!("{one} reaches the cluster"));
    world.run_for(Duration::from_secs(2))
}
