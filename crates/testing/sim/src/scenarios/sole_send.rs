//! The provider does not store declines under their key. A gate's first request hangs in the
//! network. The gate sends it again, or is restarted and the next gate does. The second request is
//! declined, then the first one arrives and succeeds. So the decline must not end the attempt as
//! SOLE_SEND, which claims that the declined request was the only one under its key.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use billing_client::{AcquireOptions, Client};
use billing_core::{AuditEvent, IdempotencyKey, InvoiceId};
use billing_gate::{Gate, bill_of};
use billing_sandbox::Faults;
use tokio::sync::Notify;

use super::steps::{finish_run, open_keys, pick, submit_payable};
use crate::machines::{OPERATOR, worker_name};
use crate::profile::{self, PROVIDER, Provider, REQUEST_TIMEOUT};
use crate::random::SeededRandom;
use crate::world::{LATENCY_MAX, World, WorldSettings};

const ROUNDS: u64 = 3;
const LEASE: Duration = Duration::from_secs(20);
/// The gate stalls before its request for this time, so that the scenario can slow down the
/// network.
const BEFORE_SEND: Duration = Duration::from_millis(500);

#[derive(Debug, Clone, Copy)]
enum SecondSender {
    /// The same gate, after its request timed out.
    SameGate,
    /// A new gate under the same lease.
    NextGate,
}

/// The settings of the simulated world for this scenario.
pub fn settings(_: &SeededRandom) -> WorldSettings {
    WorldSettings {
        workers: 1,
        provider: Provider::LooseKeys,
        ..WorldSettings::default()
    }
}

/// Runs the scenario described at the top of this file. Fails if a check or a property fails.
pub fn run(world: &mut World) -> Result<()> {
    // The first request arrives late on purpose.
    world.guarantees.sends_are_prompt = false;
    // The worker is stopped until the end, so that only the operator's machine charges these
    // invoices.
    let worker = worker_name(1);
    world.run_for(Duration::from_secs(1))?;
    world.stop_machine(&worker, false);
    world.run_for(Duration::from_secs(1))?;
    for _ in 0..ROUNDS {
        one_round(world)?;
    }
    world.resume_machine(&worker);
    finish_run(world)
}

fn one_round(world: &mut World) -> Result<()> {
    let again = pick(world, &[SecondSender::SameGate, SecondSender::NextGate])?;
    let invoice = submit_payable(world)?;
    let pauses = &world.operator.machine.pauses;
    pauses.stall_at("before_send", BEFORE_SEND);
    let restart = Arc::new(Notify::new());
    let wanted = invoice.clone();
    let at_restart = restart.clone();
    let charge =
        world.start_as_operator(async move |client| charge(&client, &wanted, &at_restart).await)?;
    world.wait_until("the attempt is begun", |world| {
        key(world, &invoice).is_some()
    })?;
    let key = key(world, &invoice).context("no attempt")?;
    world.run_for(BEFORE_SEND / 2)?;
    let hangs = REQUEST_TIMEOUT + world.random.between_ms(1_000, 2_000);
    world.note(format_args!(
        "{invoice}: what is sent under {key} hangs for {hangs:?}, then {again:?}"
    ));
    world.network().set_link_latency(OPERATOR, PROVIDER, hangs);
    world.run_for(BEFORE_SEND)?;
    world
        .network()
        .set_link_latency(OPERATOR, PROVIDER, LATENCY_MAX);
    let first_arrives = world.elapsed() + hangs;
    world.provider.set_faults(Faults {
        decline_share: 1.0,
        ..world.provider.usual_faults()
    });
    if matches!(again, SecondSender::NextGate) {
        restart.notify_one();
    }
    let declined = |world: &World| {
        world.records().iter().any(|seen| {
            seen.record.key.as_ref() == Some(&key)
                && matches!(
                    seen.record.what,
                    AuditEvent::Declined { .. } | AuditEvent::NotCharged { .. }
                )
        })
    };
    world.wait_until("the ledger has the decline", declined)?;
    ensure!(
        world.elapsed() < first_arrives,
        "the first request arrived before the decline: this run proves nothing"
    );
    world.provider.behave();
    let charge_result = world.done("charge", charge)??;
    world.note(format_args!("{invoice}: {charge_result}"));
    let left = first_arrives.saturating_sub(world.elapsed());
    world.run_for(left + Duration::from_secs(1))?;
    let heard = format!("key={key}:confirm");
    let lines = world.record.lines();
    let heard = lines.iter().filter(|(_, line)| line.contains(&heard));
    ensure!(
        heard.count() >= 2,
        "only one send arrived: this run proves nothing"
    );
    Ok(())
}

/// The key of the open attempt.
fn key(world: &World, invoice: &InvoiceId) -> Option<IdempotencyKey> {
    open_keys(world)
        .into_iter()
        .find(|key| key.invoice == *invoice)
}

/// Charges one invoice as a worker does. `restart` drops the gate in the middle, and a new one
/// continues.
async fn charge(client: &Client, invoice: &InvoiceId, restart: &Notify) -> Result<String> {
    let options = AcquireOptions::default().ttl(LEASE);
    let guard = client.acquire(invoice.as_str(), OPERATOR, options).await?;
    let known = client.get_invoice(invoice.as_str(), false).await?;
    let bill = bill_of(&known.invoice.context("the invoice is not known")?)?;
    let gate = || -> Result<Gate> {
        let config = profile::gate_config(Provider::LooseKeys)?;
        Ok(Gate::new(client.env().clone(), config)?)
    };
    let first = gate()?;
    let outcome = tokio::select! {
        biased;
        outcome = first.charge(client, &guard, &bill, None) => Some(outcome),
        () = restart.notified() => None,
    };
    let outcome = match outcome {
        Some(outcome) => outcome,
        None => {
            drop(first);
            gate()?.charge(client, &guard, &bill, None).await
        }
    };
    guard.settled();
    Ok(format!("{outcome:?}"))
}
