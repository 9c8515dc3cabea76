//! A gate is switched to another provider while attempts at the old one are open. The ledger
//! does not offer it these attempts. They are ended by a gate with the old provider or by
//! an operator. New invoices are charged at the new provider.

use std::time::Duration;

use anyhow::{Result, ensure};
use billing_core::{AuditEvent, IdempotencyKey};
use billing_proto::v1;
use billing_sandbox::Faults;

use super::steps::{finish_run, insist, leave_attempts_open, open_keys, posts, submit};
use crate::machines::worker_name;
use crate::profile::{self, Provider};
use crate::properties::broken;
use crate::random::SeededRandom;
use crate::world::{World, WorldSettings};

/// A worker of the old provider would claim the attempts within this time.
const CLAIMED_WITHIN: Duration = Duration::from_secs(20);

/// The settings of the simulated world for this scenario.
pub fn settings(random: &SeededRandom) -> WorldSettings {
    // Both store declines, so the rules for evidence are the same.
    let sticky = [Provider::Objects, Provider::StickyKeys];
    WorldSettings {
        workers: 1,
        provider: random.one_of(&sticky),
        ..WorldSettings::default()
    }
}

/// Runs the scenario described at the top of this file. Fails if a check or a property fails.
pub fn run(world: &mut World) -> Result<()> {
    let old = world.settings.provider;
    let new = match old {
        Provider::Objects => Provider::StickyKeys,
        _ => Provider::Objects,
    };
    world.provider.set_faults(Faults {
        lose_reply_share: 0.9,
        ..world.provider.usual_faults()
    });
    leave_attempts_open(world, 5, 2_000)?;
    let worker = worker_name(1);
    world.workers[&1].reconfigure(profile::gate_config(new)?);
    world.bounce_client(&worker);
    world.provider.behave();
    let changed_at = world.elapsed();
    let left = open_keys(world);
    world.note(format_args!(
        "{worker} charges at {} now; open: {left:?}",
        new.name()
    ));
    world.run_for(CLAIMED_WITHIN)?;
    submit(world, 2)?;
    world.run_between_ms(500, 25_000)?;
    // Late requests of the old gate may still arrive. The new one must send nothing under these
    // keys.
    untouched(world, &left, changed_at + Duration::from_secs(1))?;
    unclaimed(world, changed_at + Duration::from_secs(1), &left)?;
    let mut foreign = left.clone();
    if world.random.below(2) == 0 {
        world.note(format_args!("{worker} charges at {} again", old.name()));
        world.workers[&1].reconfigure(profile::gate_config(old)?);
        world.bounce_client(&worker);
        // Now no gate may continue the attempts at the new provider.
        world.run_for(Duration::from_millis(50))?;
        foreign = open_keys(world);
        foreign.retain(|key| !left.contains(key));
        world.run_for(Duration::from_secs(60))?;
    }
    resolve_as_operator(world, &foreign)?;
    finish_run(world)
}

fn untouched(world: &World, keys: &[IdempotencyKey], since: Duration) -> Result<()> {
    let mut posts = posts(world).into_iter();
    match posts.find(|(at, key)| *at >= since && keys.contains(key)) {
        Some((at, key)) => {
            let what = format!("a gate of another provider sent something under {key} at {at:?}");
            Err(broken("one_charge", None, what))
        }
        None => Ok(()),
    }
}

/// An attempt that is still open has not been leased since the change.
fn unclaimed(world: &World, since: Duration, keys: &[IdempotencyKey]) -> Result<()> {
    for key in open_keys(world).iter().filter(|key| keys.contains(key)) {
        let invoice = key.invoice.as_str();
        let mut later = world.records().iter().filter(|seen| seen.at >= since);
        if later.any(|seen| {
            seen.is_of(invoice) && matches!(seen.record.what, AuditEvent::Acquired { .. })
        }) {
            let what = format!("a worker of another provider has claimed {key}");
            return Err(broken("claims_follow_account", Some(invoice), what));
        }
    }
    Ok(())
}

/// Waits until no request can be on its way, and resolves the open attempts as the provider's books
/// show.
fn resolve_as_operator(world: &mut World, foreign: &[IdempotencyKey]) -> Result<()> {
    let quiet = world.guarantees.valid_for + world.guarantees.in_flight_max;
    world.run_for(quiet + Duration::from_secs(2))?;
    let mut left = open_keys(world);
    left.retain(|key| foreign.contains(key));
    for key in left {
        let invoice = key.invoice.to_string();
        let key = key.to_string();
        let charge = world.provider.books().charge_of(&invoice);
        let charged = charge.map(|row| v1::resolve_charge_request::Charged {
            reference: row.id,
            ..Default::default()
        });
        world.note(format_args!("a person resolves {key}: {charged:?}"));
        insist(world, "resolve a charge", async move |client| {
            let read = client.get_invoice(&invoice, false).await?;
            let open = read.open_attempt.map(|attempt| attempt.idempotency_key);
            if open.as_ref() != Some(&key) {
                return Ok(());
            }
            // The worker may still hold the lease.
            let reason = "the provider was changed";
            client.force_release(&invoice, reason).await?;
            let charged = charged.clone();
            let resolved = client.resolve_charge(&invoice, &key, charged, "the books");
            resolved.await.map(|_| ())
        })?;
    }
    world.check_properties()?;
    ensure!(
        open_keys(world).iter().all(|key| !foreign.contains(key)),
        "an attempt that the operator resolved is still open"
    );
    Ok(())
}
