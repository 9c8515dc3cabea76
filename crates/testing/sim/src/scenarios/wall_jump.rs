//! The leader's wall clock jumps a year ahead. Before the nodes can compare their clocks, the
//! leader stamps a new invoice without a due date, and the begin of a charge whose holder then
//! stays silent. Neither invoice may have to wait for that year.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use billing_core::{
    AccountId, Actor, AuditEvent, BeginCharge, Command, Fingerprint, InFlightMs, ProviderId,
    Rejection, Terms, ValidForMs,
};

use super::proposals;
use super::queue::hold_silently;
use super::steps::{finish_run, submit_payable, under_way};
use crate::clock::{YEAR_MS, runs_ahead};
use crate::machines::worker_name;
use crate::profile::{CUSTOMERS, IN_FLIGHT_MAX, Provider, VALID_FOR};
use crate::properties::broken;
use crate::random::SeededRandom;
use crate::world::{World, WorldSettings};

const SUBMITTED: &str = "submitted-ahead";
const AMOUNT: u64 = 500;
/// Outlasts the attempt's time window, so that only a look-up can end the attempt.
const LEASE: Duration = Duration::from_secs(25);
/// Both invoices have ended by then, unless they wait for the wrong date.
const ENDED_WITHIN: Duration = Duration::from_secs(90);

/// The settings of the simulated world for this scenario.
pub fn settings(random: &SeededRandom) -> WorldSettings {
    WorldSettings {
        workers: 1,
        provider: random.one_of(&[Provider::StickyKeys, Provider::LooseKeys]),
        ..WorldSettings::default()
    }
}

/// Runs the scenario described at the top of this file. Fails if a check or a property fails.
pub fn run(world: &mut World) -> Result<()> {
    // The worker must not claim the invoice before the silent holder has it.
    let worker = worker_name(1);
    world.run_for(Duration::from_secs(1))?;
    world.stop_machine(&worker, false);
    world.run_for(Duration::from_secs(1))?;
    let begun = submit_payable(world)?;
    let token = hold_silently(world, begun.as_str().to_owned(), LEASE)?;
    let begin = BeginCharge {
        invoice: begun,
        token,
        terms: Arc::new(terms(world.settings.provider)?),
    };
    let commands = [
        Command::SubmitInvoice(proposals::invoice(SUBMITTED, CUSTOMERS[0].0, AMOUNT)?),
        Command::BeginCharge(begin),
    ];
    world.invoices.insert(SUBMITTED.to_owned(), AMOUNT);

    let leader = world.wait_for_leader(&world.node_ids())?;
    let clock = world.hosts[&leader].machine.clock.clone();
    let jumping = clock.clone();
    // The first stamp after the jump starts a comparison, so both commands follow the jump at once.
    let answers = world.run_on_node(leader, |node| async move {
        jumping.set_wall_offset_ms(YEAR_MS);
        let commands = commands.map(|command| (Actor::ledger(), command));
        node.propose_many(commands.into()).await
    })?;
    world.note(format_args!("node {leader} is a year ahead: {answers:?}"));
    ensure!(
        matches!(
            answers[..],
            [Ok(Ok(_)), Ok(Ok(_) | Err(Rejection::ClocksDisagree { .. }))]
        ),
        "a command failed for another reason than the clock: {answers:?}"
    );
    world.run_for(Duration::from_secs(1))?;
    let submitted = world
        .records()
        .iter()
        .find(|seen| {
            seen.is_of(SUBMITTED) && matches!(seen.record.what, AuditEvent::Submitted { .. })
        })
        .context("the invoice was not submitted")?;
    ensure!(
        runs_ahead(submitted.record.wall, submitted.at),
        "the clock was corrected before the commands were stamped: this run proves nothing"
    );

    clock.set_wall_offset_ms(0);
    world.resume_machine(&worker);
    world.run_for(ENDED_WITHIN)?;
    let waiting: Vec<&String> = under_way(world).collect();
    if let Some(first) = waiting.first() {
        let what = format!("{waiting:?} have not ended {ENDED_WITHIN:?} after the correction");
        return Err(broken("every_invoice_ends", Some(first.as_str()), what));
    }
    finish_run(world)
}

/// The terms of the worker's gate, so that the worker can look the attempt up.
fn terms(provider: Provider) -> Result<Terms> {
    Ok(Terms {
        provider: ProviderId::new(provider.name())?,
        account: AccountId::new("default")?,
        live: false,
        fingerprint: Fingerprint::new(b"never sent")?,
        valid_for: ValidForMs::new(VALID_FOR.as_millis().try_into()?)?,
        in_flight_max: InFlightMs::new(IN_FLIGHT_MAX.as_millis().try_into()?)?,
        can_look_up: true,
        sticky: provider.sticky(),
    })
}
