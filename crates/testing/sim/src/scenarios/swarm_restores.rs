//! The `swarm` scenario (random faults under load) with a restore: a backup is taken during the
//! faults, charges continue, every disk is lost, and a new cluster is restored from the backup, in
//! some runs twice. The checks between restore and AllowCharges are those of `restore`.

use std::time::Duration;

use anyhow::{Context, Result};
use tokio::sync::oneshot;

use super::faulty_phase::{FaultyPhase, Load};
use super::restore::{
    backup_length, check_until_charges_allowed, comparable, greatest_token, lose_all, restore,
    take_backup,
};
use super::steps::until_done;
use super::swarm;
use crate::faults::{Faults, Kind};
use crate::random::SeededRandom;
use crate::world::{World, WorldSettings};

/// All messages of the lost nodes have arrived after this time.
const ALL_ARRIVED: Duration = Duration::from_secs(2);

/// The settings of the simulated world for this scenario.
pub fn settings(random: &SeededRandom) -> WorldSettings {
    WorldSettings {
        provider: comparable(random),
        workers: 2 + random.below(2),
        // Charges by hand are in no provider's books, so they could not be compared.
        by_hand: 0,
        callers: 2,
        ..swarm::settings(random)
    }
}

/// Runs the scenario described at the top of this file. Fails if a check or a property fails.
pub fn run(world: &mut World) -> Result<()> {
    let mut faulty = FaultyPhase::begin(world)?;
    faulty.submit_due_at_once();
    faulty.maybe_enable(world, Kind::ReadsFail);
    faulty.run_between_ms(world, 2_000, 20_000)?;
    let file = back_up(world, &mut faulty)?;
    let kept = backup_length(&file)?;
    world.note(format_args!("a backup holds {kept} records"));
    let mut greatest = 0;
    // One run in three loses all disks twice.
    for attempt in 0..=world.random.below(3) / 2 {
        faulty.run_between_ms(world, 500, 30_000)?;
        lose_cluster(world, &mut faulty.faults, kept)?;
        greatest = greatest.max(greatest_token(world));
        faulty.run_between_ms(world, 0, 20_000)?;
        let_last_messages_arrive(world, &mut faulty.faults)?;
        restore(world, &file, kept, u8::try_from(attempt)?)?;
        faulty.run_between_ms(world, 1_000, 30_000)?;
        faulty.faults.heal_all(world)?;
        check_until_charges_allowed(world, greatest, |world| faulty.submit_again(world))?;
    }
    faulty.run_between_ms(world, 15_000, 40_000)?;
    faulty.faults.heal_all(world)?;
    world.wait_for_leader(&world.node_ids())?;
    swarm::end(world)
}

/// Crashes all nodes for good, once the driver has seen the backup's `kept` records.
pub(super) fn lose_cluster(world: &mut World, faults: &mut Faults, kept: u64) -> Result<()> {
    world.wait_until("the backup is of what is known", |world| {
        world.records().len() as u64 >= kept
    })?;
    lose_all(world)?;
    faults.nodes_are_lost(world);
    Ok(())
}

/// Waits until no message of the lost nodes is on its way.
pub(super) fn let_last_messages_arrive(world: &mut World, faults: &mut Faults) -> Result<()> {
    faults.let_arrive(world)?;
    world.run_for(ALL_ARRIVED)
}

/// Takes a backup during the faults. If they prevent it, ends the faults first.
pub(super) fn back_up(world: &mut World, faulty: &mut FaultyPhase<impl Load>) -> Result<Vec<u8>> {
    let mut job = world.start_as_operator(|client| until_done(client, take_backup))?;
    faulty.run_between_ms(world, 5_000, 30_000)?;
    match job.try_recv() {
        Ok(file) => Ok(file),
        Err(oneshot::error::TryRecvError::Empty) => {
            faulty.faults.heal_all(world)?;
            world.done("take a backup", job)
        }
        Err(error) => Err(error).context("a backup"),
    }
}
