//! Three instances of an application take the same invoices, and charge them with
//! `Client::charge_once` and their own request to the provider. The seed decides whether the
//! provider honours idempotency keys, and draws the swarm's faults.
//!
//! After the faults, each invoice must be paid, declined or listed for a person. Then true answers
//! must finish that list. The provider's books judge both.

mod answers;
mod company;
mod instance;
mod judge;
mod lost_replies;
mod payment;

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;

use crate::faults::{Faults, Kind};
use crate::machines::node::NodeSettings;
use crate::profile::Provider;
use crate::random::SeededRandom;
use crate::world::{World, WorldSettings};
use company::{Company, IN_FLIGHT, Mishap, Phase, SEND_WINDOW};
use instance::Instance;

const INSTANCES: [&str; 3] = ["app-1", "app-2", "app-3"];
/// There are no workers here, and the only operator is the one in `answers`.
const FAULTS_LEFT_OUT: [Kind; 3] = [Kind::WorkerStalls, Kind::WorkerKilled, Kind::PersonActs];

/// The settings of the simulated world for this scenario.
pub fn settings(random: &SeededRandom) -> WorldSettings {
    let providers = [
        Provider::Nothing,
        Provider::Nothing,
        Provider::StickyKeys,
        Provider::LooseKeys,
    ];
    WorldSettings {
        provider: random.one_of(&providers),
        node: NodeSettings {
            snapshot_every: 60 + random.below(400),
            log_kept: 10 + random.below(90),
        },
        late_completion: random.below(2) == 0,
        ..WorldSettings::default()
    }
}

/// Runs the scenario described at the top of this file. Fails if a check or a property fails.
pub fn run(world: &mut World) -> Result<()> {
    world.guarantees.valid_for = SEND_WINDOW;
    world.guarantees.in_flight_max = IN_FLIGHT;
    world.guarantees.late_reports_count = true;
    // An instance may stall between its check and its request.
    world.guarantees.sends_are_prompt = false;
    let company = Arc::new(Company::new(world));
    let nodes = world.settings.nodes;
    for name in INSTANCES {
        let create = |machine| Ok(Instance::new(machine, nodes, company.clone()));
        world.add_program(name, create, Instance::run)?;
    }
    // The operator's machine accepts tasks from its first step on.
    world.run_for(Duration::from_millis(5))?;
    let operator = company.clone();
    drop(world.start_as_operator(move |client| answers::run_operator(client, operator))?);

    run_with_faults(world, &company)?;
    // The provider completes what it has postponed.
    world.run_for(IN_FLIGHT)?;
    judge::check_paid_or_listed(world, &company)?;
    company.set_phase(Phase::Answers);
    judge::check_list_finished(world, &company)?;
    company.note_counts();
    world.wait_until_applied()?;
    world.check_final_state()
}

/// Issues invoices and injects faults for about half a minute, and then ends all faults.
fn run_with_faults(world: &mut World, company: &Company) -> Result<()> {
    let kinds: Vec<Kind> = Kind::ALL
        .into_iter()
        .filter(|kind| !FAULTS_LEFT_OUT.contains(kind) && world.random.below(2) == 0)
        .collect();
    let provider = world.settings.provider.name();
    world.note(format_args!(
        "provider {provider}, faults of this seed: {kinds:?}"
    ));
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
    company.set_phase(Phase::NoAnswers);
    faults.heal_all(world)
}
