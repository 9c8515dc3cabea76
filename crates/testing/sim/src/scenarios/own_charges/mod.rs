//! Three instances of an application submit the same invoices, get them from the client's `run`, and
//! charge them with `charge_once`, with or without a look-up. Their provider has cards, debits,
//! returns, reversals and webhooks. Beside them, three callers compete for plain leases, and no two
//! may ever use one at once. The seed draws the cluster, the settings of each invoice, and the faults.
//!
//! After the faults, each invoice must have its money or be listed for a person. Then true answers
//! must finish that list. The provider's books judge both.
//!
//! [`changes`] and [`restores`] are variants of this scenario.

mod answers;
mod books;
mod catch_up;
pub mod changes;
mod company;
mod debt;
mod events;
mod holders;
mod instance;
mod judge;
mod lost_replies;
pub mod outage;
mod provider;
mod questions;
pub mod restores;
pub mod rollback;
mod setup;
mod stage;
pub mod stories;

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use billing_env::Clock;

use super::faulty_phase::{FaultyPhase, Load};
use super::steps::rest_callers;
use super::swarm::waiters_are_served;
use crate::faults::{Faults, Kind};
use crate::machines::node::NodeSettings;
use crate::profile::Provider;
use crate::random::SeededRandom;
use crate::world::{World, WorldSettings};
use company::{Company, Mishap, Phase};
use debt::Debt;
use events::Event;
use holders::HolderFaults;
use instance::Instance;
use provider::ADVANCE_EVERY;
use setup::{IN_FLIGHT_MIN, PROVIDER, SEND_WINDOW};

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
        nodes: if random.below(5) == 0 { 5 } else { 3 },
        callers: 3,
        locks: 1 + random.below(2),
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
    let mut faulty = begin(world)?;
    faulty.run_between_ms(world, 25_000, 35_000)?;
    end(world, faulty, events::ALWAYS)
}

/// Runs the scenario with a few invoices, for a build without the optimizer.
pub fn run_short(world: &mut World) -> Result<()> {
    let mut faulty = begin(world)?;
    faulty.run_between_ms(world, 4_000, 5_000)?;
    end(world, faulty, events::ALWAYS)
}

/// Starts the application, its provider and its operator, and draws the faults.
fn begin(world: &mut World) -> Result<FaultyPhase<Business>> {
    let company = Arc::new(Company::new(world));
    let nodes = world.settings.nodes;
    for (position, name) in INSTANCES.into_iter().enumerate() {
        let create = |machine| Ok(Instance::new(machine, position, nodes, company.clone()));
        world.add_program(name, create, Instance::run)?;
    }
    world.guarantees.valid_for = SEND_WINDOW;
    world.guarantees.in_flight_max = IN_FLIGHT_MIN;
    world.guarantees.own_charges = true;
    // An instance may stall between its check and its request.
    world.guarantees.sends_are_prompt = false;
    let business = Business {
        company: company.clone(),
        invoice_at: Duration::ZERO,
        holder_faults: HolderFaults::default(),
    };
    let faults = Faults::with_instances(&INSTANCES);
    let mut faulty = FaultyPhase::with_load(world, business, faults, &FAULTS_LEFT_OUT)?;
    faulty.maybe_enable(world, Kind::ReadsFail);
    // Some seeds have many faults, others long pauses between them.
    faulty.pause_ms = 500 + world.random.below(3_000);

    let shared = company.clone();
    drop(world.start_as_operator(move |client| answers::run_operator(client, shared))?);
    // No fault stops the operator's machine, so it can keep the provider's time too.
    drop(world.start_as_operator(async move |client| {
        loop {
            client.env().clock.sleep(ADVANCE_EVERY).await;
            company.provider.advance();
        }
    })?);
    Ok(faulty)
}

/// Issues invoices, and brings the faults that must hit a charge or a lease at a certain moment.
struct Business {
    company: Arc<Company>,
    /// When the next invoice is issued.
    invoice_at: Duration,
    holder_faults: HolderFaults,
}

impl Load for Business {
    fn advance(&mut self, world: &mut World, faults: &mut Faults) -> Result<()> {
        if world.elapsed() >= self.invoice_at && !self.company.is_stopped() {
            let clocks_keep_drift = world.guarantees.clocks_keep_drift;
            let draw = |number| Debt::draw(number, &world.random, clocks_keep_drift);
            let debt = self.company.issue_invoice(draw);
            world.invoices.insert(debt.id, debt.amount);
            self.invoice_at = world.elapsed() + world.random.between_ms(100, 2_500);
        }
        for (name, mishap) in self.company.take_mishaps() {
            match mishap {
                Mishap::Killed => world.bounce_client(&name),
                Mishap::Stopped => {
                    let is_suspended = world.random.below(2) == 0;
                    faults.stop(world, &name, is_suspended, 2_000, 15_000);
                }
            }
        }
        self.holder_faults.advance(world, faults);
        Ok(())
    }
}

/// Ends the faults. Clocks that have exceeded the declared drift are set right, as NTP would do,
/// because the ledger permits no charge while its nodes disagree about the time.
fn heal(world: &mut World, faults: &mut Faults) -> Result<()> {
    faults.heal_all(world)?;
    if !world.guarantees.clocks_keep_drift {
        for machine in world.machines().values() {
            let clock = &machine.clock;
            clock.set_true_time(world.elapsed());
            let behind_ms = world.true_wall_ms().cast_signed() - clock.wall_ms().cast_signed();
            clock.set_wall_offset_ms(clock.wall_offset_ms() + behind_ms);
        }
    }
    Ok(())
}

/// Ends the faults, judges the run, and adds the counts of these events to the trace.
fn end(world: &mut World, mut faulty: FaultyPhase<Business>, counted: &[Event]) -> Result<()> {
    let company = faulty.load.company;
    // Only the faults needed them. The properties would look for their money in the sandbox.
    world.invoices.clear();
    company.set_phase(Phase::NoAnswers);
    company.provider.end_faults();
    heal(world, &mut faulty.faults)?;
    judge::check_one_charge(&company)?;
    holders::wait_for_grant(world)?;
    rest_callers(world);
    // The judge can then demand that the look-ups of these providers are believed.
    for provider in [None, Some(PROVIDER)] {
        company.issue_invoice(|number| Debt::for_proof(number, &world.random, provider));
    }
    judge::check_paid_or_listed(world, &company)?;
    company.set_phase(Phase::Answers);
    judge::check_list_finished(world, &company)?;
    waiters_are_served(world)?;
    company.events.count_audited(world.records());
    company.events.note_counts(counted);
    world.wait_until_applied()?;
    world.check_final_state()
}
