//! Everything at once: workers charge, callers compete for leases and charge by hand, and each seed
//! draws its kinds of faults, their times and durations. Then the faults stop, and every invoice
//! must end well.

use std::time::Duration;

use anyhow::{Result, ensure};
use billing_client::v1;

use super::faulty_phase::{FaultyPhase, Load};
use super::queue::Queue;
use super::steps::{
    bill, nothing_is_under_way, rest_callers, submit_until_done, under_way, wait_until_idle,
};
use crate::clock::EPOCH_S;
use crate::faults::{Faults, open_key};
use crate::machines::node::NodeSettings;
use crate::profile::{Provider, draw_customer};
use crate::random::SeededRandom;
use crate::world::{World, WorldSettings};

/// The least simulated time.
const LASTS_MIN: Duration = Duration::from_secs(120);
/// An invoice may take this long to end after the last fault, because the back-off of an attempt in
/// doubt doubles.
const ENDING_PATIENCE: Duration = Duration::from_secs(2_400);
/// An operator resolves attempts that stay in doubt this long. That needs only ClusterTime, no wall
/// clock.
const OPERATOR_EVERY: Duration = Duration::from_secs(600);
/// The first waiter must get the lease this long after the previous lease ended.
const GRANT_PATIENCE: Duration = Duration::from_millis(1_500);

/// The settings of the simulated world for this scenario.
pub fn settings(random: &SeededRandom) -> WorldSettings {
    let provider = random.one_of(&Provider::ALL);
    // Workers would claim the invoices that callers charge by hand, so each world has one or the
    // other.
    let by_hand = random.below(4) == 0;
    WorldSettings {
        nodes: if random.below(5) == 0 { 5 } else { 3 },
        workers: if by_hand { 0 } else { 2 + random.below(2) },
        callers: if by_hand { 4 } else { 2 },
        provider,
        node: NodeSettings {
            snapshot_every: 60 + random.below(400),
            log_kept: 10 + random.below(90),
        },
        locks: 2,
        by_hand: if by_hand { 12 } else { 0 },
        worker_ttl: worker_ttl(random),
        late_completion: random.below(4) == 0,
        ..WorldSettings::default()
    }
}

/// A short TTL lets more leases expire. One seed in five has a worker's default instead, with which
/// an idle worker sends fewer keep-alives.
fn worker_ttl(random: &SeededRandom) -> Duration {
    let short_ms = 1_500 + random.below(4_000);
    Duration::from_millis(if short_ms < 4_700 { short_ms } else { 10_000 })
}

/// Runs the scenario described at the top of this file. Fails if a check or a property fails.
pub fn run(world: &mut World) -> Result<()> {
    let mut faulty = FaultyPhase::begin(world)?;
    let lasts = Duration::from_millis(60_000 + world.random.below(30_000));
    // Some seeds have many faults, others long pauses between them.
    faulty.pause_ms = 200 + world.random.below(6_000);
    faulty.run_for(world, lasts, |_| Ok(()))?;
    faulty.faults.heal_all(world)?;
    world.wait_for_leader(&world.node_ids())?;
    end(world)
}

impl FaultyPhase<Submissions> {
    /// Begins a run whose invoices go to workers, or to callers that charge by hand.
    pub fn begin(world: &mut World) -> Result<Self> {
        FaultyPhase::with_load(world, Submissions::default(), Faults::default(), &[])
    }

    /// Leaves out `due_at` in invoices from now on.
    pub fn submit_due_at_once(&mut self) {
        self.load.at_once = true;
    }

    /// Submits every invoice again. Known invoices do not change.
    pub fn submit_again(&self, world: &mut World) -> Result<()> {
        let record = world.record.clone();
        let all = self.load.all.clone();
        let wanted = all.len() as u64;
        let job = world.start_as_operator(move |client| submit_until_done(client, record, all))?;
        let known = world.done("submit all invoices again", job)?;
        ensure!(known == wanted, "only {known} of {wanted} were submitted");
        Ok(())
    }
}

/// Ends a run after its faults. Stops the callers, and checks that a queue of waiters is served in
/// order. Waits until every invoice has ended or waits for a retry, while an operator resolves
/// stuck attempts that have no charge. Runs until at least [`LASTS_MIN`], and makes the final
/// checks of the properties.
pub(super) fn end(world: &mut World) -> Result<()> {
    world.run_for(Duration::from_secs(5))?;
    rest_callers(world);
    waiters_are_served(world)?;
    ended(world)?;
    let left = LASTS_MIN.saturating_sub(world.elapsed());
    world.run_for(left)?;
    // Some invoices may have begun their next attempt meanwhile.
    ended(world)?;
    wait_until_idle(world)?;
    world.check_final_state()
}

/// Submits a few invoices at a time for the workers, some of customers who cannot pay. Where
/// callers charge by hand it submits all invoices at once.
#[derive(Default)]
pub(super) struct Submissions {
    next: Duration,
    number: u64,
    /// Invoices have no `due_at`, so each is due when it is submitted, even with a wrong wall
    /// clock. Otherwise they have been due for long.
    at_once: bool,
    all: Vec<v1::Invoice>,
}

impl Load for Submissions {
    fn advance(&mut self, world: &mut World, _faults: &mut Faults) -> Result<()> {
        if world.elapsed() < self.next {
            return Ok(());
        }
        self.next = world.elapsed() + Duration::from_millis(500 + world.random.below(9_000));
        let mut bills = Vec::new();
        if world.settings.workers == 0 {
            for number in 1..=world.settings.by_hand {
                bills.push(bill(&format!("hand-{number}"), "hand", 7));
            }
            self.next = Duration::MAX;
        } else {
            for _ in 0..1 + world.random.below(3) {
                self.number += 1;
                let customer = draw_customer(&world.random);
                let invoice = format!("inv-{}", self.number);
                let amount = 100 + self.number;
                bills.push(bill(&invoice, customer, amount));
                world.invoices.insert(invoice, amount);
            }
        }
        if !self.at_once {
            for bill in &mut bills {
                bill.due_at = Some(prost_types::Timestamp {
                    seconds: i64::try_from(EPOCH_S)?,
                    nanos: 0,
                });
            }
        }
        self.all.extend(bills.iter().cloned());
        let record = world.record.clone();
        drop(world.start_as_operator(move |client| submit_until_done(client, record, bills))?);
        Ok(())
    }
}

/// Checks that a lease without keep-alives ends in time, and that its waiters are granted in order.
pub(super) fn waiters_are_served(world: &mut World) -> Result<()> {
    // The time limit applies only while clocks keep the declared drift.
    let patience = if world.guarantees.clocks_keep_drift {
        GRANT_PATIENCE
    } else {
        Duration::MAX
    };
    Queue::form(world, "order-1", Duration::from_secs(2), 3)?.served(world, patience)
}

/// Waits until every invoice of the workers has ended or waits for its next attempt.
fn ended(world: &mut World) -> Result<()> {
    let deadline = world.elapsed() + ENDING_PATIENCE;
    let mut operator_at = world.elapsed() + OPERATOR_EVERY;
    while world.elapsed() < deadline {
        world.run_for(Duration::from_millis(500))?;
        if world.elapsed() >= operator_at {
            operator_at = world.elapsed() + OPERATOR_EVERY;
            for invoice in under_way(world) {
                resolve_if_not_charged(world, invoice)?;
            }
        }
        if nothing_is_under_way(world) {
            return Ok(());
        }
    }
    // `every_invoice_ends` reports the others.
    Ok(())
}

/// An operator looks at the provider's books, and resolves the attempt as not charged if there is
/// no charge. The ledger refuses that while it is too early.
fn resolve_if_not_charged(world: &World, invoice: &str) -> Result<()> {
    if world.provider.books().charge_of(invoice).is_some() {
        return Ok(()); // The next look-up finds the charge.
    }
    world.note(format_args!("a person looks for {invoice}: nothing"));
    let invoice = invoice.to_owned();
    drop(world.start_as_operator(async move |client| {
        let key = open_key(&client, &invoice).await?;
        let evidence = "the provider's books";
        client
            .resolve_charge(&invoice, &key, None, evidence)
            .await
            .ok()
    })?);
    Ok(())
}
