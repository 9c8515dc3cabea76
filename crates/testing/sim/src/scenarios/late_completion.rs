//! A provider without single-use objects answers 500, and executes the charge up to a minute later.
//! A look-up before that finds nothing, so it proves nothing. Each invoice is charged at most once,
//! and attempts without an answer end in REVIEW.
//!
//! The providers here have only idempotency keys. `StickyKeys` stores a decline under its key, and
//! `LooseKeys` does not. `JsonKeys` is like `LooseKeys` with a JSON API, and cannot list a
//! customer's earlier payments.

use std::time::Duration;

use anyhow::{Result, ensure};
use billing_core::AuditEvent;
use billing_sandbox::Faults;

use super::steps::{finish_run, pick, submit};
use crate::profile::Provider;
use crate::random::SeededRandom;
use crate::replay::SeenRecord;
use crate::world::{World, WorldSettings};

const ROUNDS: u64 = 4;

/// The settings of the simulated world for this scenario.
pub fn settings(random: &SeededRandom) -> WorldSettings {
    let keys_only = [
        Provider::StickyKeys,
        Provider::LooseKeys,
        Provider::JsonKeys,
    ];
    WorldSettings {
        workers: 2,
        provider: random.one_of(&keys_only),
        late_completion: true,
        ..WorldSettings::default()
    }
}

/// Runs the scenario described at the top of this file. Fails if a check or a property fails.
pub fn run(world: &mut World) -> Result<()> {
    for _ in 0..ROUNDS {
        let late = pick(world, &[500, 5_000, 25_000, 60_000])?;
        world.provider.set_faults(Faults {
            complete_late_share: 0.5,
            complete_late_ms: late,
            error_before_share: 0.1,
            ..world.provider.usual_faults()
        });
        submit(world, 3)?;
        world.run_between_ms(500, 20_000)?;
    }
    world.provider.behave();
    finish_run(world)?;
    // All late charges have been executed by now.
    world.run_for(Duration::from_secs(60))?;
    world.check_final_state()?;
    let reviewed = |seen: &SeenRecord| matches!(seen.record.what, AuditEvent::PutInReview { .. });
    ensure!(
        world.records().iter().any(reviewed),
        "every charge was answered: this run proves nothing"
    );
    Ok(())
}
