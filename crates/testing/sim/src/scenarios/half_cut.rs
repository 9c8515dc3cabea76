//! A link is cut in one direction or between two nodes only: a node cannot hear the others, cannot
//! be heard, or both, or two nodes reach each other only through the third. Soon a leader with a
//! majority works, leases are granted, ClusterTime advances, and the elections stop.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

use super::steps::{all_but, finish_run, highest_term, pick, writes};
use crate::machines::node_name;
use crate::random::SeededRandom;
use crate::world::{World, WorldSettings};

/// The others replace a leader that they cannot hear when it misses a probe, before its lease has
/// passed.
const MUTE_SUCCEEDED_WITHIN: Duration = Duration::from_millis(900);
/// A leader that cannot hear the others must first notice that and stop its heartbeats.
const DEAF_SUCCEEDED_WITHIN: Duration = Duration::from_secs(4);
/// Until the others have elected a leader, and the old one knows.
const SETTLES_WITHIN: Duration = Duration::from_secs(15);
const LASTS: Duration = Duration::from_secs(20);
/// A client gets a lease within this time, whichever node it asks first.
const GRANT_PATIENCE: Duration = Duration::from_secs(5);
/// The least share of the true time by which ClusterTime must advance.
const PACE_MIN: f64 = 0.98;

/// The settings of the simulated world for this scenario.
pub fn settings(_: &SeededRandom) -> WorldSettings {
    WorldSettings {
        workers: 2,
        callers: 2,
        ..WorldSettings::default()
    }
}

#[derive(Debug, Clone, Copy)]
enum Cut {
    /// The node receives nothing from the other nodes.
    Deaf,
    /// The other nodes receive nothing from the node.
    Mute,
    /// From all other nodes, in both directions.
    Alone,
    /// From one other node.
    Bridge,
}

/// Runs the scenario described at the top of this file. Fails if a check or a property fails.
pub fn run(world: &mut World) -> Result<()> {
    let leader = world.wait_for_leader(&world.node_ids())?;
    let cut = pick(world, &[Cut::Deaf, Cut::Mute, Cut::Alone, Cut::Bridge])?;
    let followers = all_but(world, &[leader]);
    let node = match world.random.below(2) {
        0 => leader,
        _ => pick(world, &followers)?,
    };
    let others = match cut {
        Cut::Deaf | Cut::Mute | Cut::Alone => all_but(world, &[node]),
        // When the node is a follower, the leader is the link between both sides.
        Cut::Bridge => vec![pick(world, &all_but(world, &[node, leader]))?],
    };
    world.note(format_args!(
        "node {node} is cut off from {others:?}: {cut:?}; node {leader} leads"
    ));
    let name = node_name(node);
    for other in others.iter().map(|&other| node_name(other)) {
        let name = name.as_str();
        let other = other.as_str();
        match cut {
            Cut::Deaf => world.network().partition_oneway(other, name),
            Cut::Mute => world.network().partition_oneway(name, other),
            Cut::Alone | Cut::Bridge => world.network().partition(name, other),
        }
    }
    if node == leader && !matches!(cut, Cut::Bridge) {
        let since = world.elapsed();
        let patience = match cut {
            Cut::Deaf => DEAF_SUCCEEDED_WITHIN,
            Cut::Mute | Cut::Alone | Cut::Bridge => MUTE_SUCCEEDED_WITHIN,
        };
        world.wait_until_within(patience, "another node leads", |world| {
            world.current_leader().is_some_and(|leads| leads != leader)
        })?;
        let took = world.elapsed() - since;
        world.note(format_args!("another node led after {took:?}"));
    }
    world.run_for(SETTLES_WITHIN)?;
    let before = now(world)?;
    let until = world.elapsed() + LASTS;
    while world.elapsed() < until {
        let asked = world.elapsed();
        writes(world, 1)?;
        let took = world.elapsed() - asked;
        ensure!(took < GRANT_PATIENCE, "granted and released in {took:?}");
        world.run_for(Duration::from_millis(500))?;
    }
    let after = now(world)?;
    ensure!(
        after.term == before.term,
        "elections go on: term {} became {}",
        before.term,
        after.term
    );
    let passed = after.cluster_ms - before.cluster_ms;
    let truly = after.at - before.at;
    let pace = passed as f64 / truly.as_millis() as f64;
    ensure!(
        pace > PACE_MIN,
        "ClusterTime advanced by {passed} ms in {truly:?}"
    );
    world.reconnect(node);
    finish_run(world)
}

struct ClusterReading {
    at: Duration,
    /// The greatest term of all nodes.
    term: u64,
    cluster_ms: u64,
}

fn now(world: &mut World) -> Result<ClusterReading> {
    world.wait_until("a node leads", |world| world.current_leader().is_some())?;
    let leader = world.current_leader().context("no node leads")?;
    let statuses = world.statuses();
    Ok(ClusterReading {
        at: world.elapsed(),
        term: highest_term(world)?,
        cluster_ms: statuses[&leader].cluster_time.0,
    })
}
