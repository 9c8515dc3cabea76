//! The provider refuses requests for some seconds, because of the rate or the API key, and has no
//! other fault. A refused request was not executed, so no invoice is in doubt. Refusals use up none
//! of the tries, and all invoices end.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use billing_core::AuditEvent;
use billing_sandbox::{Faults, RefuseAll};

use super::steps::{finish_run, pick, submit};
use crate::properties::broken;
use crate::replay::SeenRecord;
use crate::world::World;

const ROUNDS: u64 = 4;
/// A round may draw no refusal, so more rounds follow until one has.
const ROUNDS_MAX: u64 = 16;

/// Runs the scenario described at the top of this file. Fails if a check or a property fails.
pub fn run(world: &mut World) -> Result<()> {
    for round in 0..ROUNDS_MAX {
        if round >= ROUNDS && world.records().iter().any(is_refusal) {
            break;
        }
        let refuse_all = pick(
            world,
            &[
                RefuseAll::No,
                RefuseAll::KeyExpired,
                RefuseAll::NotPermitted,
                RefuseAll::RateLimited,
            ],
        )?;
        let faults = Faults {
            refuse_all,
            rate: pick(world, &[0, 2, 5, 10])?,
            retry_after_s: world.random.below(4),
            ..world.provider.usual_faults()
        };
        world.note(format_args!("the provider refuses: {faults:?}"));
        // In some rounds charges are under way when the refusals begin.
        if world.random.below(2) == 0 {
            submit(world, 4)?;
            world.run_between_ms(0, 500)?;
            world.provider.set_faults(faults);
        } else {
            world.provider.set_faults(faults);
            submit(world, 4)?;
        }
        world.run_between_ms(1_000, 8_000)?;
        world.provider.behave();
        world.run_between_ms(0, 5_000)?;
    }
    finish_run(world)?;
    // A bank debit can only be looked up, and a refused look-up leaves it open.
    let at_work = |seen: &&SeenRecord| matches!(seen.record.what, AuditEvent::Pending { .. });
    let at_work: BTreeSet<_> = world
        .records()
        .iter()
        .filter(at_work)
        .map(|seen| &seen.record.invoice)
        .collect();
    let in_doubt = |seen: &&SeenRecord| is_doubt(seen) && !at_work.contains(&seen.record.invoice);
    if let Some(seen) = world.records().iter().find(in_doubt) {
        let invoice = seen.record.invoice.as_ref().map(|id| id.as_str());
        let what = format!(
            "nothing but refusals, and it was in doubt: {}",
            seen.record.what
        );
        return Err(broken("refusals_leave_no_doubt", invoice, what));
    }
    ensure!(
        world.records().iter().any(is_refusal),
        "nothing was refused: this run proves nothing"
    );
    Ok(())
}

fn is_refusal(seen: &SeenRecord) -> bool {
    matches!(
        seen.record.what,
        AuditEvent::NotCharged { counted: false, .. }
    )
}

/// Whether the record leaves open if the invoice was charged.
fn is_doubt(seen: &SeenRecord) -> bool {
    matches!(
        seen.record.what,
        AuditEvent::Unknown { .. }
            | AuditEvent::LookedUpNone { .. }
            | AuditEvent::PutInReview { .. }
            | AuditEvent::NotCharged { proven: false, .. }
    )
}
