//! The part of a random run in which faults occur. Each seed draws its kinds of faults, their times
//! and durations.
//!
//! Drawing the set of faults is swarm testing (Groce and others, ISSTA 2012): if all faults were
//! possible in every run, some combinations would never occur.

use std::time::Duration;

use anyhow::Result;

use crate::faults::{Faults, Kind};
use crate::profile::Provider;
use crate::world::World;

/// The work that a scenario gives the cluster during the faults.
pub trait Load {
    /// Adds the work that is due, and any faults of its own. Called before each step.
    fn advance(&mut self, world: &mut World, faults: &mut Faults) -> Result<()>;
}

/// A load, and the faults that hit it.
pub struct FaultyPhase<L> {
    pub load: L,
    kinds: Vec<Kind>,
    pub faults: Faults,
    /// The average pause between two faults, in ms.
    pub pause_ms: u64,
}

impl<L: Load> FaultyPhase<L> {
    /// Draws the kinds of faults that are not `left_out`, each with a chance of one half. Of the
    /// runs in which clocks drift, one in eight lets them exceed the declared drift. Such a run
    /// checks the sandbox for a second charge only if it has single-use objects.
    pub fn with_load(
        world: &mut World,
        load: L,
        faults: Faults,
        left_out: &[Kind],
    ) -> Result<Self> {
        let may_exceed_drift = world.random.below(8) == 0;
        // The operator's machine accepts tasks from its first step on.
        world.run_for(Duration::from_millis(5))?;
        let kinds: Vec<Kind> = Kind::ALL
            .into_iter()
            .filter(|kind| !left_out.contains(kind) && world.random.below(2) == 0)
            .collect();
        if may_exceed_drift && kinds.contains(&Kind::Drift) {
            world.guarantees.clocks_keep_drift = false;
            world.guarantees.one_charge = world.settings.provider == Provider::Objects;
        }
        world.note(format_args!(
            "faults of this seed: {kinds:?}, clocks keep drift: {}",
            world.guarantees.clocks_keep_drift
        ));
        Ok(FaultyPhase {
            load,
            kinds,
            faults,
            pause_ms: 2_000,
        })
    }

    /// Adds this kind of fault to the run, with a chance of one half.
    pub fn maybe_enable(&mut self, world: &World, kind: Kind) {
        if world.random.below(2) == 0 {
            self.kinds.push(kind);
            world.note(format_args!("and {kind:?}"));
        }
    }

    /// Advances the simulation by `lasts`. Meanwhile it injects faults, ends the faults that are
    /// due, and advances the load. Calls `also` at each step. Faults may remain when it returns.
    pub fn run_for(
        &mut self,
        world: &mut World,
        lasts: Duration,
        mut also: impl FnMut(&mut World) -> Result<()>,
    ) -> Result<()> {
        let until = world.elapsed() + lasts;
        let mut next = world.elapsed();
        while world.elapsed() < until {
            self.faults.heal_due(world)?;
            self.load.advance(world, &mut self.faults)?;
            also(world)?;
            if world.elapsed() >= next && !self.kinds.is_empty() {
                let kind = world.random.one_of(&self.kinds);
                self.faults.bring(world, kind)?;
                let pause = Duration::from_millis(50 + world.random.below(2 * self.pause_ms));
                next = world.elapsed() + pause;
            }
            world.step()?;
        }
        Ok(())
    }

    /// Like [`FaultyPhase::run_for`], for a time that the seed draws.
    pub fn run_between_ms(&mut self, world: &mut World, from: u64, to: u64) -> Result<()> {
        let lasts = world.random.between_ms(from, to);
        self.run_for(world, lasts, |_| Ok(()))
    }
}
