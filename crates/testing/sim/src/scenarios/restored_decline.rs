//! The provider stores declines under their key, but a restored ledger does not rely on that. The
//! replies to a declined charge are lost, so every look-up finds the decline. The gate must report
//! that it found no charge. If it reports the decline as final, the attempt never ends.

use std::time::Duration;

use anyhow::{Result, ensure};
use billing_core::AuditEvent;
use billing_sandbox::Faults;

use super::restore::{
    backup_length, check_until_charges_allowed, greatest_token, lose_all, restore, take_backup,
};
use super::steps::{bill, finish_run, insist, submit_bills};
use crate::profile::Provider;
use crate::properties::missed;
use crate::random::SeededRandom;
use crate::world::{World, WorldSettings};

const INVOICE: &str = "declined";
const AMOUNT: u64 = 500;
/// This customer's card has insufficient funds.
const CUSTOMER: &str = "dora";
/// Several times the attempt's time window and the back-offs within it.
const ENDED_WITHIN: Duration = Duration::from_secs(180);

/// The settings of the simulated world for this scenario.
pub fn settings(_: &SeededRandom) -> WorldSettings {
    WorldSettings {
        workers: 1,
        provider: Provider::StickyKeys,
        ..WorldSettings::default()
    }
}

/// Runs the scenario described at the top of this file. Fails if a check or a property fails.
pub fn run(world: &mut World) -> Result<()> {
    let file = insist(world, "take a backup", take_backup)?;
    lose_all(world)?;
    // The last answers of the old nodes arrive.
    world.run_for(Duration::from_secs(1))?;
    let greatest = greatest_token(world);
    restore(world, &file, backup_length(&file)?, 0)?;
    world.provider.set_faults(Faults {
        lose_reply_share: 1.0,
        ..world.provider.usual_faults()
    });
    check_until_charges_allowed(world, greatest, |world| {
        world.invoices.insert(INVOICE.to_owned(), AMOUNT);
        submit_bills(world, vec![bill(INVOICE, CUSTOMER, AMOUNT)])
    })?;
    world
        .wait_until_within(ENDED_WITHIN, "a look-up ends the attempt", |world| {
            world
                .records()
                .iter()
                .any(|seen| matches!(seen.record.what, AuditEvent::LookedUpNone { counts: true }))
        })
        .map_err(|error| missed("attempt_ends", error))?;
    ensure!(
        !world.provider.books().charges_of(INVOICE).is_empty(),
        "the provider has declined nothing: this run proves nothing"
    );
    world.provider.behave();
    finish_run(world)
}
