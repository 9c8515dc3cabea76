//! Three instances of an application take the same invoices, and charge them with the client's
//! `charge_once`, with or without a look-up. Their provider has cards, debits, returns and webhooks.
//! The seed draws the settings of each invoice, and the swarm's faults.
//!
//! After the faults, each invoice must have its money or be listed for a person. Then true answers
//! must finish that list. The provider's books judge both.

mod answers;
mod books;
mod company;
mod debt;
mod events;
mod instance;
mod judge;
mod lost_replies;
mod provider;
mod setup;
mod stage;
pub mod stories;

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;

use crate::faults::{Faults, Kind};
use crate::machines::node::NodeSettings;
use crate::profile::Provider;
use crate::random::SeededRandom;
use crate::world::{World, WorldSettings};
use company::{Company, Mishap, Phase};
use instance::Instance;
use provider::ADVANCE_EVERY;
use setup::{IN_FLIGHT_MIN, SEND_WINDOW};

const INSTANCES: [&str; 3] = ["app-1", "app-2", "app-3"];
/// There are no workers here, the only operator is the one in `answers`, and the provider draws its
/// own faults.
const FAULTS_LEFT_OUT: [Kind; 6] = [
    Kind::WorkerStalls,
    Kind::WorkerKilled,
    Kind::PersonActs,
    Kind::ProviderCutOff,
    Kind::ProviderMisbehaves,
    Kind::ProviderRefuses,
];

/// The settings of the simulated world for this scenario.
pub fn settings(random: &SeededRandom) -> WorldSettings {
    WorldSettings {
        // The sandbox stays idle. This kind keeps the wall clocks of a majority correct.
        provider: Provider::Nothing,
        node: NodeSettings {
            snapshot_every: 60 + random.below(400),
            log_kept: 10 + random.below(90),
        },
        ..WorldSettings::default()
    }
}

/// Runs the scenario described at the top of this file. Fails if a check or a property fails.
pub fn run(world: &mut World) -> Result<()> {
    let company = Arc::new(Company::new(world));
    let nodes = world.settings.nodes;
    for (position, name) in INSTANCES.into_iter().enumerate() {
        let create = |machine| Ok(Instance::new(machine, position, nodes, company.clone()));
        world.add_program(name, create, Instance::run)?;
    }
    prepare(world)?;
    let shared = company.clone();
    drop(world.start_as_operator(move |client| answers::run_operator(client, shared))?);
    // No fault stops the operator's machine, so it can keep the provider's time too.
    let shared = company.clone();
    drop(world.start_as_operator(async move |client| {
        loop {
            client.env().clock.sleep(ADVANCE_EVERY).await;
            shared.provider.advance();
        }
    })?);

    run_with_faults(world, &company)?;
    judge::check_paid_or_listed(world, &company)?;
    company.set_phase(Phase::Answers);
    judge::check_list_finished(world, &company)?;
    company.events.count_audited(world.records());
    company.events.note_counts();
    world.wait_until_applied()?;
    world.check_final_state()
}

/// Tells the properties what holds for own charges, and lets the operator's machine start.
fn prepare(world: &mut World) -> Result<()> {
    world.guarantees.valid_for = SEND_WINDOW;
    world.guarantees.in_flight_max = IN_FLIGHT_MIN;
    world.guarantees.own_charges = true;
    // An instance may stall between its check and its request.
    world.guarantees.sends_are_prompt = false;
    world.run_for(Duration::from_millis(5))
}

/// Issues invoices and injects faults for about half a minute, and then ends all faults.
fn run_with_faults(world: &mut World, company: &Company) -> Result<()> {
    let kinds: Vec<Kind> = Kind::ALL
        .into_iter()
        .filter(|kind| !FAULTS_LEFT_OUT.contains(kind) && world.random.below(2) == 0)
        .collect();
    world.note(format_args!("faults of this seed: {kinds:?}"));
    let mut faults = Faults::with_instances(&INSTANCES);
    // Some seeds have many faults, others long pauses between them.
    let pause_ms_max = 1_000 + world.random.below(6_000);
    let until = world.elapsed() + world.random.between_ms(25_000, 35_000);
    let mut fault_at = world.elapsed();
    let mut invoice_at = world.elapsed();
    while world.elapsed() < until {
        faults.heal_due(world)?;
        if world.elapsed() >= invoice_at {
            let debt = company.issue_invoice(&world.random);
            world.invoices.insert(debt.id, debt.amount);
            invoice_at = world.elapsed() + world.random.between_ms(100, 2_500);
        }
        if world.elapsed() >= fault_at
            && let Some(kind) = world.random.pick(&kinds)
        {
            faults.bring(world, kind)?;
            fault_at = world.elapsed() + world.random.between_ms(50, pause_ms_max);
        }
        world.step()?;
        for (name, mishap) in company.take_mishaps() {
            match mishap {
                Mishap::Killed => world.bounce_client(&name),
                Mishap::Stopped => {
                    let is_suspended = world.random.below(2) == 0;
                    faults.stop(world, &name, is_suspended, 2_000, 15_000);
                }
            }
        }
    }
    // Only the faults needed them. The properties would look for their money in the sandbox.
    world.invoices.clear();
    company.set_phase(Phase::NoAnswers);
    company.provider.end_faults();
    faults.heal_all(world)?;
    judge::check_one_charge(company)
}
