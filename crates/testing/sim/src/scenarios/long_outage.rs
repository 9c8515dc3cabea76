//! With open attempts, the cluster or all workers are down for longer than the provider remembers
//! an idempotency key. ClusterTime stood still meanwhile. No request may be sent under these keys
//! any more: each attempt ends by a look-up or in REVIEW.

use std::time::Duration;

use anyhow::{Result, ensure};
use billing_core::AuditEvent;
use billing_sandbox::Faults;

use super::steps::{finish_run, leave_attempts_open, open_keys, pick, posts};
use crate::machines::worker_name;
use crate::profile::{KEY_RETENTION, Provider, REQUEST_TIMEOUT, VALID_FOR};
use crate::properties::broken;
use crate::random::SeededRandom;
use crate::replay::SeenRecord;
use crate::world::{World, WorldSettings};

/// The settings of the simulated world for this scenario.
pub fn settings(random: &SeededRandom) -> WorldSettings {
    WorldSettings {
        workers: 2,
        provider: random.one_of(&Provider::ALL),
        ..WorldSettings::default()
    }
}

#[derive(Debug, Clone, Copy)]
enum Outage {
    /// All nodes lose power.
    Nodes,
    /// All workers are stopped, and killed at the end.
    Workers,
    Both,
}

/// Runs the scenario described at the top of this file. Fails if a check or a property fails.
pub fn run(world: &mut World) -> Result<()> {
    world.provider.set_faults(Faults {
        lose_reply_share: 0.7,
        error_before_share: 0.1,
        error_after_share: 0.1,
        ..world.provider.usual_faults()
    });
    leave_attempts_open(world, 6, 6_000)?;
    let open = open_keys(world);
    let outage = pick(world, &[Outage::Nodes, Outage::Workers, Outage::Both])?;
    let lasts = KEY_RETENTION + world.random.between_ms(500, 40_000);
    world.note(format_args!(
        "{outage:?} are away for {lasts:?}, open: {open:?}"
    ));
    let nodes = world.node_ids();
    let workers: Vec<String> = world.workers.keys().map(|&n| worker_name(n)).collect();
    let (nodes_too, workers_too) = match outage {
        Outage::Nodes => (true, false),
        Outage::Workers => (false, true),
        Outage::Both => (true, true),
    };
    if workers_too {
        for name in &workers {
            world.stop_machine(name, false);
        }
    }
    if nodes_too {
        for &id in &nodes {
            world.crash(id)?;
        }
    }
    world.run_for(lasts)?;
    world.provider.behave();
    if nodes_too {
        for &id in &nodes {
            world.restart(id);
        }
    }
    if workers_too {
        for name in &workers {
            // The stopped process is replaced, so it sends nothing any more.
            world.bounce_client(name);
            world.resume_machine(name);
        }
    }
    finish_run(world)?;
    nothing_late(world)?;
    for key in &open {
        let evidence = world.records().iter().any(|seen| {
            seen.record.key.as_ref() == Some(key)
                && matches!(
                    seen.record.what,
                    AuditEvent::Charged { .. }
                        | AuditEvent::LookedUpNone { counts: true }
                        | AuditEvent::Declined { .. }
                        | AuditEvent::NotCharged { .. }
                        | AuditEvent::ObjectCancelled { .. }
                )
        });
        let reviewed = world.records().iter().any(|seen| {
            matches!(seen.record.what, AuditEvent::PutInReview { .. })
                && seen.record.invoice.as_ref() == Some(&key.invoice)
        });
        ensure!(
            evidence || reviewed,
            "{key} ended without evidence and without an operator"
        );
    }
    Ok(())
}

/// Where only the key protects, no request was sent later than promised.
fn nothing_late(world: &World) -> Result<()> {
    let is_begin = |seen: &&SeenRecord| matches!(seen.record.what, AuditEvent::Begun);
    let begun: Vec<&SeenRecord> = world.records().iter().filter(is_begin).collect();
    ensure!(!begun.is_empty(), "nothing was begun");
    if world.settings.provider == Provider::Objects {
        return Ok(());
    }
    for (at, key) in posts(world) {
        let issued = begun
            .iter()
            .find(|seen| seen.record.key.as_ref() == Some(&key));
        let late = issued.map_or(Duration::ZERO, |seen| at.saturating_sub(seen.at));
        if late > VALID_FOR + REQUEST_TIMEOUT {
            let what = format!("sent under {key} {late:?} after it was issued");
            return Err(broken("one_charge", Some(key.invoice.as_str()), what));
        }
    }
    Ok(())
}
