//! The scenario `own_charges_changes`: nodes are added, replaced and removed during the faults of
//! `own_charges`.

use anyhow::Result;

use super::events::{self, Event};
use crate::machines::node_name;
use crate::random::SeededRandom;
use crate::scenarios::swarm_changes::{Changes, run_faults};
use crate::world::{World, WorldSettings};

/// The settings of the simulated world for this scenario.
pub fn settings(random: &SeededRandom) -> WorldSettings {
    WorldSettings {
        // The number of members changes during the run.
        nodes: 3,
        ..super::settings(random)
    }
}

/// Runs the scenario described at the top of this file. Fails if a check or a property fails.
pub fn run(world: &mut World) -> Result<()> {
    let mut faulty = super::begin(world)?;
    run_faults(world, &mut faulty, &mut Changes::default())?;
    let events = &faulty.load.company.events;
    for id in 1..world.new_node_id() {
        if id > world.settings.nodes {
            events.count(Event::MemberAdded, &node_name(id));
        }
        if !world.hosts.contains_key(&id) {
            events.count(Event::MemberRemoved, &node_name(id));
        }
    }
    super::end(world, faulty, events::WITH_CHANGES)
}
