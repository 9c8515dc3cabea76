//! Workers receive the provider's signed events: first without faults, then under those of the
//! swarm. Debits fail and are returned, and customers complete 3-D Secure payments. Workers look up
//! a debit only once a day, so the ledger agrees with the provider's books only through webhooks.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use billing_core::{AuditEvent, CustomerId, FencingToken};
use billing_gate::{GateConfig, Payer, Payers};
use billing_sandbox::Faults;
use serde_json::json;

use super::faulty_phase::FaultyPhase;
use super::steps::{bill, submit_until_done};
use super::swarm;
use crate::machines::webhook_sender::{NEEDS_AUTHENTICATION, WebhookSender};
use crate::profile::Provider;
use crate::properties::broken;
use crate::random::SeededRandom;
use crate::replay::SeenRecord;
use crate::world::{World, WorldSettings};

const ROUND: Duration = Duration::from_secs(15);
const DELIVERY_PATIENCE: Duration = Duration::from_secs(300);
/// Customers in addition to those of the swarm.
const CUSTOMERS: [(&str, &str); 2] = [
    ("gina", NEEDS_AUTHENTICATION),
    ("hugo", "pm_usBankAccount_insufficientFunds"),
];

/// The settings of the simulated world for this scenario.
pub fn settings(random: &SeededRandom) -> WorldSettings {
    WorldSettings {
        workers: 2,
        provider: match random.below(4) {
            0 => Provider::StickyKeys,
            _ => Provider::Objects,
        },
        webhooks: true,
        ..WorldSettings::default()
    }
}

/// Runs the scenario described at the top of this file. Fails if a check or a property fails.
pub fn run(world: &mut World) -> Result<()> {
    for worker in world.workers.clone().values() {
        worker.reconfigure(gate(world)?);
        world.bounce_client(&worker.machine.name);
    }
    let sender = Arc::new(WebhookSender::new(world));
    let sending = sender.clone();
    drop(world.start_as_operator(move |_| sending.run())?);

    // Slow replies let events arrive first.
    world.provider.set_faults(Faults {
        reply_delay_ms: 0..=800,
        ..world.provider.usual_faults()
    });
    submit_round(world)?;
    let until = world.elapsed() + 2 * ROUND;
    while world.elapsed() < until {
        world.run_for(Duration::from_millis(200))?;
        running_debits_have_attempts(world)?;
    }

    let mut faulty = FaultyPhase::begin(world)?;
    for _ in 0..4 {
        submit_round(world)?;
        faulty.run_for(world, ROUND, |_| Ok(()))?;
    }
    faulty.faults.heal_all(world)?;
    sender.rest();
    world.wait_for_leader(&world.node_ids())?;
    world.wait_until_within(DELIVERY_PATIENCE, "every event is accepted", |_| {
        sender.is_idle()
    })?;
    swarm::end(world)?;

    if let Some(what) = sender.wrongly_accepted() {
        return Err(broken("forgeries_refused", None, what));
    }
    let by_webhook = |seen: &SeenRecord| {
        matches!(seen.record.what, AuditEvent::Charged { .. })
            && seen.record.token == FencingToken::NONE
    };
    ensure!(
        world.records().iter().any(by_webhook),
        "no webhook has recorded a payment: this run proves nothing"
    );
    payments_are_recorded_once(world)
}

fn gate(world: &World) -> Result<GateConfig> {
    let mut gate = world.settings.gate()?;
    gate.profile.pending_every = Duration::from_hours(24);
    // The next debit runs while the failure of the last one is still being delivered.
    gate.profile.retries = serde_json::from_value(json!({ "insufficient_funds": ["1s", "1s"] }))?;
    let Payers::Listed(payers) = &mut gate.payers else {
        bail!("the simulation lists its payers");
    };
    for (customer, method) in CUSTOMERS {
        let payer = Payer {
            provider_customer: None,
            payment_method: method.to_owned(),
        };
        payers.insert(CustomerId::new(customer)?, payer);
    }
    Ok(gate)
}

fn submit_round(world: &mut World) -> Result<()> {
    let bills = ["ana", "fred", "fred", "gina", "hugo"].map(|customer| {
        let invoice = format!("{customer}-{}", world.invoices.len());
        world.invoices.insert(invoice.clone(), 500);
        bill(&invoice, customer, 500)
    });
    let record = world.record.clone();
    drop(world.start_as_operator(move |client| submit_until_done(client, record, bills.into()))?);
    Ok(())
}

/// Holds only without faults: a stalled worker may confirm an object after its attempt has ended.
fn running_debits_have_attempts(world: &mut World) -> Result<()> {
    world.check_properties()?;
    for (invoice, rows) in world.provider.books().invoices() {
        let known = world.replay().invoice(&invoice);
        if rows.iter().any(|row| row.pending) && known.is_none_or(|known| known.attempt.is_none()) {
            let what = "the attempt has ended, and its debit is still running".to_owned();
            return Err(broken("doubt_needs_evidence", Some(&invoice), what));
        }
    }
    Ok(())
}

/// Stricter than `one_charge`, which accepts any recorded payments of an invoice in REVIEW.
fn payments_are_recorded_once(world: &World) -> Result<()> {
    for (invoice, rows) in world.provider.books().invoices() {
        let charged = rows.iter().filter(|row| row.succeeded).count();
        let known = world.replay().invoice(&invoice);
        let recorded = known.map_or(0, |known| known.charges.len());
        if recorded != charged {
            let what = format!("{recorded} payments are recorded, and the provider has {charged}");
            return Err(broken("one_charge", Some(&invoice), what));
        }
    }
    Ok(())
}
