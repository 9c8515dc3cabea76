//! The cluster and a second ledger charge the same invoices through one provider account, like a
//! pilot beside production. With single-use objects they may do so at the same moment; with only
//! idempotency keys, billingd promises one charge only if the ledgers charge one after the other.
//! Replies are lost or slow, one ledger cannot reach the provider, or its gate stalls, most often
//! between its list of earlier payments and the confirmation. No invoice is charged twice, and at
//! the end each is PAID in both ledgers.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, anyhow};
use billing_core::{AuditEvent, InvoiceId, InvoiceStatus};
use billing_sandbox::Faults;

use super::proposals;
use super::steps::{bill, finish_run, pick, submit_bills};
use crate::machines::other_ledger::OtherLedger;
use crate::machines::{OTHER_LEDGER, worker_name};
use crate::pauses::CHARGE_PAUSE_POINTS;
use crate::profile::{PROVIDER, Provider};
use crate::properties::broken;
use crate::random::SeededRandom;
use crate::world::{World, WorldSettings};

const ROUNDS: u64 = 5;
const BILLS_A_ROUND: u64 = 3;
/// Customers with valid payment methods. The last one pays by bank debit, which takes time.
const PAYERS: [&str; 4] = ["ana", "ben", "cleo", "fred"];
/// An invoice whose payment the other ledger cancelled is tried again after its back-off.
const PAID_WITHIN: Duration = Duration::from_hours(1);

/// The settings of the simulated world for this scenario.
pub fn settings(random: &SeededRandom) -> WorldSettings {
    let provider = match random.below(4) {
        0 => Provider::StickyKeys,
        1 => Provider::LooseKeys,
        _ => Provider::Objects,
    };
    WorldSettings {
        workers: 2,
        provider,
        ..WorldSettings::default()
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum StartOrder {
    SameMoment,
    ClusterFirst,
    OtherFirst,
}

/// A fault of one ledger while it charges.
#[derive(Debug, Clone, Copy)]
enum LedgerFault {
    CutOff,
    Stalls,
    /// Between the list of earlier payments and the confirmation.
    StallsAfterTheList,
    None,
}

/// Runs the scenario described at the top of this file. Fails if a check or a property fails.
pub fn run(world: &mut World) -> Result<()> {
    let gate = world.settings.gate()?;
    let create = |machine| OtherLedger::new(machine, gate);
    let other = world.add_program(OTHER_LEDGER, create, OtherLedger::run)?;
    let slow = world.random.below(2) == 0;
    world.provider.set_faults(Faults {
        delay_ms: if slow { 1..=2_000 } else { 1..=200 },
        reply_delay_ms: if slow { 0..=1_500 } else { 0..=200 },
        lose_reply_share: 0.05 * world.random.below(7) as f64,
        ..world.provider.usual_faults()
    });
    for _ in 0..ROUNDS {
        one_round(world, &other)?;
    }
    world.provider.behave();
    until_paid(world, &other)?;
    finish_run(world)
}

fn one_round(world: &mut World, other: &Arc<OtherLedger>) -> Result<()> {
    let order = match world.settings.provider {
        Provider::Objects => pick(
            world,
            &[
                StartOrder::SameMoment,
                StartOrder::SameMoment,
                StartOrder::ClusterFirst,
                StartOrder::OtherFirst,
            ],
        )?,
        // Where only a key protects, two charges at the same moment remain possible.
        _ => pick(world, &[StartOrder::ClusterFirst, StartOrder::OtherFirst])?,
    };
    let first = world.invoices.len() as u64 + 1;
    let mut bills = Vec::new();
    for number in first..first + BILLS_A_ROUND {
        let invoice = format!("inv-{number}");
        let amount = 100 + number;
        world.invoices.insert(invoice.clone(), amount);
        bills.push((invoice, pick(world, &PAYERS)?, amount));
    }
    let named: Vec<String> = bills.iter().map(|(invoice, ..)| invoice.clone()).collect();
    world.note(format_args!("{named:?}: {order:?}"));
    match order {
        StartOrder::SameMoment => {
            let cut_off = trouble(world, &[OTHER_LEDGER, &worker_name(1), &worker_name(2)])?;
            if world.random.below(2) == 0 {
                to_other(other, &bills)?;
                to_cluster(world, &bills)?;
            } else {
                to_cluster(world, &bills)?;
                to_other(other, &bills)?;
            }
            cut_off_for_a_while(world, &cut_off)?;
            world.run_between_ms(0, 15_000)
        }
        StartOrder::ClusterFirst => {
            to_cluster(world, &bills)?;
            world.wait_until_within(PAID_WITHIN, "the cluster has charged", |world| {
                named.iter().all(|invoice| is_paid(world, invoice))
            })?;
            let cut_off = trouble(world, &[OTHER_LEDGER])?;
            to_other(other, &bills)?;
            cut_off_for_a_while(world, &cut_off)
        }
        StartOrder::OtherFirst => {
            to_other(other, &bills)?;
            world.wait_until_within(PAID_WITHIN, "the other ledger has charged", |_| {
                named.iter().all(|invoice| is_paid_in(other, invoice))
            })?;
            let cut_off = trouble(world, &[&worker_name(1), &worker_name(2)])?;
            to_cluster(world, &bills)?;
            cut_off_for_a_while(world, &cut_off)
        }
    }
}

/// Sets a fault for each of the machines. Returns those that cannot reach the provider.
fn trouble(world: &World, charging: &[&str]) -> Result<Vec<String>> {
    let mut cut_off = Vec::new();
    for &who in charging {
        let trouble = pick(
            world,
            &[
                LedgerFault::CutOff,
                LedgerFault::Stalls,
                LedgerFault::StallsAfterTheList,
                LedgerFault::None,
            ],
        )?;
        let place = match trouble {
            LedgerFault::None => continue,
            LedgerFault::CutOff => {
                cut_off.push(who.to_owned());
                continue;
            }
            LedgerFault::Stalls => pick(world, &CHARGE_PAUSE_POINTS)?,
            LedgerFault::StallsAfterTheList => pick(world, &["before_send", "checked"])?,
        };
        // The other ledger's leases last 8 s. With keys only, a stall between the check and the
        // request must be short.
        let lasts = if place == "checked" && world.settings.provider != Provider::Objects {
            Duration::from_millis(500)
        } else {
            world.random.between_ms(500, 15_000)
        };
        world.machines()[who].pauses.stall_at(place, lasts);
    }
    Ok(cut_off)
}

fn cut_off_for_a_while(world: &mut World, cut_off: &[String]) -> Result<()> {
    let lasts = world.random.between_ms(500, 10_000);
    for who in cut_off {
        world.note(format_args!(
            "{who} does not reach the provider for {lasts:?}"
        ));
        world.network().partition(who.as_str(), PROVIDER);
    }
    world.run_for(lasts)?;
    for who in cut_off {
        world.network().repair(who.as_str(), PROVIDER);
    }
    Ok(())
}

type Bill = (String, &'static str, u64);

fn to_cluster(world: &mut World, bills: &[Bill]) -> Result<()> {
    let bills = bills
        .iter()
        .map(|(invoice, customer, amount)| bill(invoice, customer, *amount));
    submit_bills(world, bills.collect())
}

fn to_other(other: &OtherLedger, bills: &[Bill]) -> Result<()> {
    for (invoice, customer, amount) in bills {
        let submitted = other.submit(proposals::invoice(invoice, customer, *amount)?);
        submitted.map_err(|rejection| anyhow!("{invoice} was not submitted: {rejection}"))?;
    }
    Ok(())
}

fn is_paid(world: &World, invoice: &str) -> bool {
    world
        .records()
        .iter()
        .any(|seen| matches!(seen.record.what, AuditEvent::Paid) && seen.is_of(invoice))
}

fn is_paid_in(other: &OtherLedger, invoice: &str) -> bool {
    let id = InvoiceId::new(invoice).ok();
    id.and_then(|id| other.status(&id)) == Some(InvoiceStatus::Paid)
}

fn until_paid(world: &mut World, other: &OtherLedger) -> Result<()> {
    let invoices: Vec<String> = world.invoices.keys().cloned().collect();
    let deadline = world.elapsed() + PAID_WITHIN;
    loop {
        let left = invoices
            .iter()
            .find(|invoice| !is_paid(world, invoice) || !is_paid_in(other, invoice));
        let Some(left) = left else { return Ok(()) };
        if world.elapsed() > deadline {
            let there = InvoiceId::new(left).ok().and_then(|id| other.status(&id));
            let what = format!(
                "PAID in the cluster: {}, and {there:?} in the other ledger",
                is_paid(world, left)
            );
            return Err(broken("paid_in_both_ledgers", Some(left), what));
        }
        world.run_for(Duration::from_millis(500))?;
    }
}
