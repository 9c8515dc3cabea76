//! The `swarm` scenario (random faults under load) with changes of the membership: nodes are added,
//! replaced and removed while faults occur.

use std::time::Duration;

use anyhow::{Result, ensure};
use tokio::sync::oneshot;

use super::faulty_phase::{FaultyPhase, Load};
use super::steps::{begin_add, begin_promote, begin_remove, pick, wait_until_ended};
use super::swarm;
use crate::faults::Kind;
use crate::random::SeededRandom;
use crate::world::{World, WorldSettings};

/// A node that was away during its removal asks the others at least once a minute.
const ENDS_WITHIN: Duration = Duration::from_secs(150);

/// The settings of the simulated world for this scenario.
pub fn settings(random: &SeededRandom) -> WorldSettings {
    WorldSettings {
        // The number of members changes during the run.
        nodes: 3,
        ..swarm::settings(random)
    }
}

/// Runs the scenario described at the top of this file. Fails if a check or a property fails.
pub fn run(world: &mut World) -> Result<()> {
    let mut faulty = FaultyPhase::begin(world)?;
    faulty.submit_due_at_once();
    faulty.maybe_enable(world, Kind::ReadsFail);
    let mut changes = Changes::default();
    run_faults(world, &mut faulty, &mut changes)?;
    run_faults(world, &mut faulty, &mut changes)?;
    swarm::end(world)
}

/// Runs faults and changes for some time, then ends the faults and completes the changes.
pub(super) fn run_faults(
    world: &mut World,
    faulty: &mut FaultyPhase<impl Load>,
    changes: &mut Changes,
) -> Result<()> {
    let lasts = world.random.between_ms(15_000, 40_000);
    faulty.run_for(world, lasts, |world| changes.advance(world))?;
    faulty.faults.heal_all(world)?;
    changes.finish(world)
}

/// The changes of the membership, in the steps of an operator: add a learner, start it, make it a
/// voter in place of another member. Removed nodes exit.
#[derive(Default)]
pub(super) struct Changes {
    under_way: Option<Change>,
    /// The next change does not begin earlier.
    next: Duration,
    /// Nodes that were removed, as far as the operator knows. Each must exit.
    leaving: Vec<u64>,
}

struct Change {
    what: &'static str,
    job: oneshot::Receiver<()>,
    then: MembershipStep,
}

#[derive(Debug, Clone, Copy)]
enum MembershipStep {
    Start { fresh: u64, replaces: Option<u64> },
    Promoted,
    Removed,
}

impl Changes {
    /// Begins the next change, or the next step of the current one.
    fn advance(&mut self, world: &mut World) -> Result<()> {
        // The repair of a fault takes nodes out of this set.
        world.may_end.extend(&self.leaving);
        match self.under_way.take() {
            None if world.elapsed() >= self.next => self.begin(world),
            None => Ok(()),
            Some(mut change) => match change.job.try_recv() {
                Ok(()) => self.step_done(world, change.what, change.then),
                Err(_) => {
                    self.under_way = Some(change);
                    Ok(())
                }
            },
        }
    }

    fn pause(&mut self, world: &World) {
        self.next = world.elapsed() + world.random.between_ms(1_000, 15_000);
    }

    fn begin(&mut self, world: &mut World) -> Result<()> {
        let voters = self.voters(world);
        let victim = leaving(world, &voters, world.current_leader())?;
        let remove = voters.len() > 3 && world.random.below(2) == 0;
        let change = if remove {
            self.leaving.push(victim);
            world.may_end.insert(victim);
            Change {
                what: "remove a member",
                job: begin_remove(world, victim)?,
                then: MembershipStep::Removed,
            }
        } else {
            let fresh = world.new_node_id();
            let replaces = (voters.len() > 3 || world.random.below(2) == 0).then_some(victim);
            Change {
                what: "add a learner",
                job: begin_add(world, fresh)?,
                then: MembershipStep::Start { fresh, replaces },
            }
        };
        world.note(format_args!(
            "somebody wants to {}: {:?}",
            change.what, change.then
        ));
        self.under_way = Some(change);
        Ok(())
    }

    fn voters(&self, world: &World) -> Vec<u64> {
        world
            .hosts
            .keys()
            .copied()
            .filter(|id| !self.leaving.contains(id))
            .collect()
    }

    fn step_done(&mut self, world: &mut World, what: &str, then: MembershipStep) -> Result<()> {
        world.note(format_args!("done: {what}"));
        match then {
            MembershipStep::Start { fresh, replaces } => {
                world.add_node(fresh);
                world.note(format_args!("node {fresh} joins"));
                if let Some(victim) = replaces {
                    self.leaving.push(victim);
                    world.may_end.insert(victim);
                }
                self.under_way = Some(Change {
                    what: "promote a member",
                    job: begin_promote(world, fresh, replaces)?,
                    then: MembershipStep::Promoted,
                });
            }
            MembershipStep::Promoted | MembershipStep::Removed => self.pause(world),
        }
        Ok(())
    }

    /// Completes the current change after the faults. Checks that removed nodes have exited, and
    /// that all others are members.
    fn finish(&mut self, world: &mut World) -> Result<()> {
        world.may_end.extend(&self.leaving);
        while let Some(Change { what, job, then }) = self.under_way.take() {
            world.done(what, job)?;
            self.step_done(world, what, then)?;
        }
        for victim in std::mem::take(&mut self.leaving) {
            gone(world, victim)?;
        }
        let voters = world.node_ids();
        ensure!(voters.len() >= 3, "{voters:?} are left");
        world.wait_for_leader(&voters)?;
        self.pause(world);
        Ok(())
    }
}

/// Chooses a node to remove, often the leader. One initial node always remains, because clients
/// are configured with the addresses of the initial nodes.
fn leaving(world: &World, voters: &[u64], leader: Option<u64>) -> Result<u64> {
    let is_initial_member = |id: &&u64| **id <= world.settings.nodes;
    let initial_members = voters.iter().filter(is_initial_member).count();
    let may_go = |id: &u64| initial_members > 1 || !is_initial_member(&id);
    match leader.filter(|id| voters.contains(id) && may_go(id)) {
        Some(leader) if world.random.below(2) == 0 => Ok(leader),
        _ => {
            let may_go: Vec<u64> = voters.iter().copied().filter(may_go).collect();
            pick(world, &may_go)
        }
    }
}

/// Waits until the removed node has exited, and removes its machine.
fn gone(world: &mut World, id: u64) -> Result<()> {
    world.note(format_args!("node {id} is no member any more"));
    if world.hosts[&id].node().is_none() && world.hosts[&id].ended().is_none() {
        world.restart(id);
    }
    let why = wait_until_ended(world, id, ENDS_WITHIN)?;
    ensure!(why.contains("was removed"), "node {id} ended with {why:?}");
    world.retire(id);
    Ok(())
}
