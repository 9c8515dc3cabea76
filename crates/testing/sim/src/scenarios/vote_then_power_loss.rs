//! A node votes and loses power before it hears from the leader that it elected. When it is back,
//! another candidate asks for its vote in the same term. It must remember its vote: otherwise two
//! leaders of one term would each have a majority, and the changes that one of them acknowledged
//! would be overwritten.

use std::time::Duration;

use anyhow::{Result, ensure};

use super::steps::{all_but, finish_run, leads, make_leader, pick, writes};
use crate::machines::node_name;
use crate::world::World;

const ROUNDS: u64 = 4;
const ELECTED_WITHIN: Duration = Duration::from_secs(3);
/// A node with a greater id can replace one with a lower id within a term, but not the other way
/// round. So the first leader has the greatest id.
const FIRST: u64 = 3;

/// Runs the scenario described at the top of this file. Fails if a check or a property fails.
pub fn run(world: &mut World) -> Result<()> {
    let mut votes_lost = 0;
    for _ in 0..ROUNDS {
        votes_lost += u64::from(one_round(world)?);
    }
    ensure!(
        votes_lost > 0,
        "no node lost power between its vote and the first entry: this run proves nothing"
    );
    finish_run(world)
}

/// Returns whether the node lost power between its vote and the first entry.
fn one_round(world: &mut World) -> Result<bool> {
    let all = world.node_ids();
    let lower = all_but(world, &[FIRST]);
    world.wait_for_leader(&all)?;
    writes(world, 2)?;
    let voter = pick(world, &lower)?;
    make_leader(world, voter)?;
    ensure!(
        world.wait_for_leader(&all)? == voter,
        "node {voter} does not lead"
    );
    writes(world, 1)?;
    world.wait_until_applied()?;
    let term = term(world, voter);
    let other = all_but(world, &[FIRST, voter])[0];
    let [first_name, voter_name, other_name] = [FIRST, voter, other].map(node_name);
    let first_name = first_name.as_str();
    let voter_name = voter_name.as_str();
    world.network().partition(first_name, other_name.as_str());
    // The node with the greatest id stands, the leader votes for it, and the third node does not
    // notice.
    drop(world.start_as_operator(async |client| client.transfer_leader(Some(FIRST)).await)?);
    let deadline = world.elapsed() + ELECTED_WITHIN;
    while self::term(world, voter) <= term && world.elapsed() < deadline {
        world.step()?;
    }
    // The vote is on its way. Messages from the new leader will not arrive.
    world.network().partition_oneway(first_name, voter_name);
    while !leads(world, FIRST) && world.elapsed() < deadline {
        world.step()?;
    }
    let elected = leads(world, FIRST) && self::term(world, FIRST) == term + 1;
    world.crash(voter)?;
    world.network().partition(first_name, voter_name);
    world.note(format_args!(
        "node {voter} voted for node {FIRST} and lost power; elected in the next term: {elected}"
    ));
    world.run_between_ms(0, 200)?;
    world.restart(voter);
    world.wait_for_leader(&lower)?;
    writes(world, 3)?;
    world.note(format_args!("node {FIRST} is back"));
    for name in [voter_name, other_name.as_str()] {
        world.network().repair(first_name, name);
    }
    world.wait_for_leader(&all)?;
    writes(world, 1)?;
    world.wait_until_applied()?;
    Ok(elected)
}

fn term(world: &World, id: u64) -> u64 {
    world.status(id).map_or(0, |status| status.term)
}
