//! Weeks in the life of a shop, with the real worker, source, webhooks and reconciliation. Each
//! seed draws the faults, and what customers, the shop, banks and operators do. The provider's
//! books and the shop's true debts judge the result. See docs/internals/testing.md.
//!
//! A *visit* is a few seconds in which everything is simulated. The hours or days between two
//! visits are skipped. An *act* is something that a customer, the shop, a bank or an operator does.

mod acts;
mod advice;
mod application;
mod books;
mod collection;
mod debt;
mod judge;
mod methods;
mod mistakes;
mod new_methods;
mod operator;
mod recovery;
mod state;
pub mod stories;
mod table;
mod worker_setup;
mod workers;

use std::time::Duration;

use anyhow::Result;

use self::acts::{Act, DOLLAR, OutsideActors};
use self::debt::Way;
use self::state::{InvoiceStorage, Shop, VISIT, Webhooks};
use crate::faults::Kind;
use crate::profile::DAY;
use crate::random::SeededRandom;
use crate::world::{World, WorldSettings};

/// The number of visits before the final checks.
const VISITS: u64 = 14;
const DEBTS_MAX: usize = 8;
/// The trace ends with a count of each act and of these, also if it is zero.
const COUNTED: &[&str] = &[
    "answer paid",
    "answer processing",
    "answer declined",
    "answer refused",
    "answer with a form",
    "form accepted",
    "fault",
    "payment started",
    "webhook accepted",
    "webhook late",
    "webhook lost",
    "undisturbed",
    "ends Paid",
    "ends Cancelled",
    "listed Question",
    "listed MoneyReturned",
    "listed Failed",
    "listed NoMethod",
    "listed UnknownCustomer",
    "listed MethodBlocked",
    "listed NoWorker",
    "listed ApplicationSilent",
    "paid by a new method",
    "answer stated",
    "step Refund",
    "step ListPayment",
    "step ExplainRefund",
    "step AwaitDispute",
    "step AcceptRise",
    "void row Move",
    "void row Refund",
    "void row Archived",
    "fee accepted by the file",
    "undo Transfer",
    "undo MarkPaid",
    "undo CreditNote",
    "undo Split",
    "undo Strike",
    "undo Keep",
    "undo Cancellation",
    "correction",
];

/// The settings of the simulated world for this scenario.
pub fn settings(_: &SeededRandom) -> WorldSettings {
    WorldSettings {
        workers: 2,
        webhooks: true,
        live: true,
        ..WorldSettings::default()
    }
}

/// Runs the scenario described at the top of this file. Fails if a check or a property fails.
pub fn run(world: &mut World) -> Result<()> {
    let random = SeededRandom::new(world.seed, "swarm of the shop");
    let keeping = [
        InvoiceStorage::Files,
        InvoiceStorage::Table,
        InvoiceStorage::TableWithPayments,
        InvoiceStorage::Api,
        InvoiceStorage::ApiWithOwnRetries,
        InvoiceStorage::Columns,
        InvoiceStorage::TableAndApi,
        InvoiceStorage::TwoSellers,
    ];
    let webhooks = [Webhooks::Prompt, Webhooks::Unreliable, Webhooks::Absent];
    let mut shop = Shop::open(world, random.one_of(&keeping), random.one_of(&webhooks))?;
    if random.below(2) == 0 {
        shop.retry_new_methods()?;
    }
    if random.below(2) == 0 {
        shop.accept_small_fees()?;
    }
    let mut acts = some_of(&random, acts::ALL, &[2, 3, 6]);
    acts.extend(some_of(&random, acts::OF_APPLICATION, &[0, 6, 6]));
    // Among so many acts hardly an invoice stays undisturbed, so some runs have only faults.
    if shop.world.seed.is_multiple_of(25) {
        acts.clear();
    }
    shop.fault_kinds = some_of(&random, &Kind::ALL, &[0, 1, 3]);
    let faults = &shop.fault_kinds;
    (shop.world).note(format_args!("acts: {acts:?}, faults: {faults:?}"));
    for act in acts::ALL {
        shop.count(&format!("{act:?}"), 0);
    }
    for event in COUNTED {
        shop.count(event, 0);
    }
    let mut people = OutsideActors::new(&acts);
    for _ in 0..VISITS {
        for _ in 0..random.below(3) {
            bill_someone(&mut shop, &mut people)?;
        }
        if random.below(4) == 0 {
            people.back_up(&mut shop)?;
        }
        visit(&mut shop, &mut people, &acts)?;
        shop.skip(
            random.one_of(&[DAY / 48, DAY, DAY, 2 * DAY, 4 * DAY]),
            false,
        )?;
    }
    people.close(shop)
}

/// Draws a share in sixths, and then about that share of `all`.
fn some_of<T: Copy>(random: &SeededRandom, all: &[T], sixths: &[u64]) -> Vec<T> {
    let share = random.one_of(sixths);
    all.iter()
        .copied()
        .filter(|_| random.below(6) < share)
        .collect()
}

fn bill_someone(shop: &mut Shop, people: &mut OutsideActors) -> Result<()> {
    if shop.debts.len() >= DEBTS_MAX {
        return Ok(());
    }
    let method = shop.random.one_of(&methods::FIRST);
    let due_in = shop.random.one_of(&[Duration::ZERO, Duration::ZERO, DAY]);
    let mut sibling = None;
    for _ in 0..shop.random.one_of(&[1, 1, 1, 2]) {
        let total = (20 + shop.random.below(80)) * DOLLAR;
        let debt = shop.bill(method, total, due_in, sibling)?;
        match shop.debts[debt].way {
            Way::Api if shop.random.below(3) == 0 => people.call_later(debt),
            _ => shop.state(debt)?,
        }
        sibling = Some(debt);
    }
    Ok(())
}

/// People act at random moments, and often just when a worker has leased their invoice.
fn visit(shop: &mut Shop, people: &mut OutsideActors, acts: &[Act]) -> Result<()> {
    let until = shop.world.elapsed() + VISIT;
    while shop.world.elapsed() < until {
        shop.step()?;
        people.finish_mending(shop);
        let leased = shop.random.pick(&shop.just_leased);
        let debts = match leased {
            Some(debt) if shop.random.below(3) == 0 => debt..debt + 1,
            _ if shop.random.below(50) == 0 => 0..shop.debts.len(),
            _ => 0..0,
        };
        if let Some(first) = shop.random.pick(&debts.clone().collect::<Vec<_>>())
            && let Some(act) = shop.random.pick(acts)
        {
            for debt in (first..debts.end).chain(debts.start..first) {
                if people.act(shop, act, debt)? {
                    break;
                }
            }
        }
        if shop.random.below(100) == 0 {
            people.do_chores(shop, false)?;
        }
    }
    Ok(())
}
