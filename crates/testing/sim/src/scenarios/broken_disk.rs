//! The disk of one node refuses writes. The node exits at once, and the others continue. After the
//! repair it starts with everything that it had acknowledged.

use std::time::Duration;

use anyhow::{Result, ensure};
use billing_core::{Actor, Command};
use billing_store::sim::Fault;

use super::steps::{all_but, pick, wait_until_ended};
use crate::world::World;

const ENDS_WITHIN: Duration = Duration::from_secs(60);

/// Runs the scenario described at the top of this file. Fails if a check or a property fails.
pub fn run(world: &mut World) -> Result<()> {
    let all = world.node_ids();
    world.wait_for_leader(&all)?;
    let victim = pick(world, &all)?;
    let fault = pick(world, &[Fault::Broken, Fault::Full])?;
    let host = world.hosts[&victim].clone();
    host.disk.set_fault(fault);
    world.may_end.insert(victim);
    world.note(format_args!("the disk of node {victim} is {fault:?}"));
    let others = all_but(world, &[victim]);
    // Writes through another node until a command is applied without the broken disk.
    let applied = world.start_on_node(others[0], |node| async move {
        let mut applied = false;
        while !applied {
            applied = matches!(
                node.propose(Actor::ledger(), Command::Tick).await,
                Ok(Ok(_))
            );
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    })?;
    world.done("the others apply a command", applied)?;
    let reason = wait_until_ended(world, victim, ENDS_WITHIN)?;
    let advises = reason.contains("start the node again");
    ensure!(advises, "the message says what to do: {reason}");
    world.note(format_args!("node {victim} ended"));
    world.wait_for_leader(&others)?;

    // After the repair it has everything that it acknowledged, and catches up.
    host.disk.set_fault(Fault::None);
    world.may_end.remove(&victim);
    world.restart(victim);
    world.wait_until_applied()?;
    world.check_final_state()
}
