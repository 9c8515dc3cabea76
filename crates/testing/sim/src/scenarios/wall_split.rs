//! One node is down and the leader's wall clock is a year ahead, so no majority knows the date. A
//! worker wants to charge, and dies before it sends. Then the cluster is down for longer than a
//! key may be sent. ClusterTime stood still, so only a deadline by the right wall clock can keep
//! the next lease holder from sending too late.

use std::time::Duration;

use anyhow::{Result, ensure};
use billing_core::AuditEvent;

use super::steps::{all_but, bill, finish_run, pick, submit_bills, writes};
use crate::clock::{EPOCH_S, YEAR_MS, runs_ahead};
use crate::machines::worker_name;
use crate::profile::{CUSTOMERS, KEY_RETENTION};
use crate::world::World;

const INVOICE: &str = "begun-in-a-split";
const AMOUNT: u64 = 500;
/// The leader has compared the clocks by then, although one node does not answer.
const COMPARED_WITHIN: Duration = Duration::from_secs(3);

/// Runs the scenario described at the top of this file. Fails if a check or a property fails.
pub fn run(world: &mut World) -> Result<()> {
    let all = world.node_ids();
    let leader = world.wait_for_leader(&all)?;
    let down = pick(world, &all_but(world, &[leader]))?;
    world.crash(down)?;
    let clock = world.hosts[&leader].machine.clock.clone();
    clock.set_wall_offset_ms(YEAR_MS);
    world.note(format_args!("node {leader} is a year ahead"));
    // The first stamp after the jump starts a comparison.
    writes(world, 1)?;
    world.run_for(COMPARED_WITHIN)?;

    let pauses = world.workers[&1].machine.pauses.clone();
    pauses.stall_at("before_send", KEY_RETENTION);
    let mut due = bill(INVOICE, CUSTOMERS[0].0, AMOUNT);
    due.due_at = Some(prost_types::Timestamp {
        seconds: EPOCH_S.try_into()?,
        nanos: 0,
    });
    world.invoices.insert(INVOICE.to_owned(), AMOUNT);
    submit_bills(world, vec![due])?;
    let claimed_ahead = |world: &World| {
        let claim = world
            .records()
            .iter()
            .filter(|seen| seen.is_of(INVOICE))
            .find(|seen| matches!(seen.record.what, AuditEvent::Acquired { .. }))?;
        Some(runs_ahead(claim.record.wall, claim.at))
    };
    world.wait_until("the worker claims the invoice", |world| {
        claimed_ahead(world).is_some()
    })?;
    ensure!(
        claimed_ahead(world) == Some(true),
        "the leader stamped the right date: this run proves nothing"
    );
    // The worker calls BeginCharge.
    world.run_for(Duration::from_secs(1))?;

    for id in all_but(world, &[down]) {
        world.crash(id)?;
    }
    pauses.forget();
    world.bounce_client(&worker_name(1));
    world.run_for(KEY_RETENTION)?;
    clock.set_wall_offset_ms(0);
    for id in all {
        world.restart(id);
    }
    finish_run(world)
}
