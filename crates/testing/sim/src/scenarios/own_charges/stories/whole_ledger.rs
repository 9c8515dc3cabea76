//! Stories that concern the whole ledger, so that no other story may run beside them.

use std::time::Duration;

use anyhow::{Result, ensure};
use billing_client::v1::{ChargeReason, InvoiceStatus, PersonReason};
use billing_client::{AcquireOptions, ChargeOutcome, SessionOptions};
use billing_core::limits::OWN_HOLDERS_MAX;

use super::super::books::Status::{Pending, Succeeded};
use super::super::setup::{Setup, TTL};
use super::super::stage::Fate::{Answered, RequestLost};
use super::super::stage::{AMOUNT, PLAIN, Stage};
use super::endings::{StoryWithEnding, ending, play_all, play_all_while};
use crate::world::World;

const STORIES: &[StoryWithEnding] = &[
    ending!(a_pause_stops_permissions_and_no_news, Paid, charged: 80),
    ending!(a_payment_id_is_compared_across_many_records, Paid, charged: 80),
];
/// The clocks skip [`PAUSE_MS`] after each holder of these.
const ACROSS_PAUSES: &[StoryWithEnding] =
    &[ending!(holders_that_have_ended_leave_room, Paid, charged: 80)];
/// The clocks skip [`DAYS_MS`] during these.
const ACROSS_DAYS: &[StoryWithEnding] =
    &[ending!(an_overdue_debit_is_listed_and_still_blocks, Paid, charged: 80)];

/// The wait after a holder without an answer doubles, and is 64 seconds after the seventh.
const PAUSE_MS: u64 = 70_000;
/// A pending payment is overdue three days after its expected end.
const DAYS_MS: u64 = 4 * 24 * 3_600_000;
/// The leader looks for new needs every five seconds.
const NEEDS_CHECKS_MS: u64 = 12_000;
/// The leader stores the progress of its comparison of payment ids after this many audit records.
const RECORDS_PER_CHECK: usize = 8_192;
const LEASES_PER_ROUND: usize = 256;
/// Enough for several comparisons.
const ID_CHECKS_MS: u64 = 2_500;

/// Plays the stories one after the other.
pub fn play_each(world: &mut World) -> Result<()> {
    for story in STORIES {
        play_all(world, [story])?;
    }
    play_all_while(world, ACROSS_PAUSES, |world| {
        for _ in 0..OWN_HOLDERS_MAX {
            world.run_for(Duration::from_millis(500))?;
            world.skip(Duration::from_millis(PAUSE_MS))?;
        }
        Ok(())
    })?;
    play_all_while(world, ACROSS_DAYS, |world| {
        world.run_for(Duration::from_secs(1))?;
        world.skip(Duration::from_millis(DAYS_MS))
    })
}

async fn an_overdue_debit_is_listed_and_still_blocks(stage: &Stage) -> Result<()> {
    stage.ask(stage.bill(80), Answered(Pending)).await?;
    stage.expect(InvoiceStatus::Waiting, None).await?;
    stage.wait_ms(DAYS_MS).await;
    stage.wait_ms(NEEDS_CHECKS_MS).await;
    stage
        .expect(InvoiceStatus::Waiting, Some(PersonReason::PendingPayment))
        .await?;
    stage
        .is_stopped(stage.bill(80), ChargeReason::Pending)
        .await?;
    stage.announce(Succeeded).await
}

async fn a_pause_stops_permissions_and_no_news(stage: &Stage) -> Result<()> {
    let second = stage.for_another_invoice();
    stage.ask(stage.bill(80), Answered(Pending)).await?;
    stage.client.pause_charges(true, "an incident").await?;
    second
        .is_stopped(second.bill(80), ChargeReason::Paused)
        .await?;
    stage.announce(Succeeded).await?;
    stage.expect(InvoiceStatus::Paid, None).await?;
    stage.client.pause_charges(false, "it is over").await?;
    second.pay(second.bill(80)).await
}

/// The leader must store its progress between the two reports of one payment, and still find both.
async fn a_payment_id_is_compared_across_many_records(stage: &Stage) -> Result<()> {
    stage.pay(stage.bill(80)).await?;
    let locks: Vec<String> = (0..LEASES_PER_ROUND).map(|n| format!("lock-{n}")).collect();
    // Each lease has a record for its grant, and one for its end.
    for _ in 0..RECORDS_PER_CHECK.div_ceil(2 * LEASES_PER_ROUND) {
        let options = SessionOptions::new("batch-job", TTL);
        let session = stage.client.open_session(options).await?;
        let leases = session
            .acquire_each(&locks, AcquireOptions::default())
            .await?;
        ensure!(session.close().await?, "the session has ended early");
        for lease in leases {
            lease?.settled();
        }
    }
    let payment = stage.first_payment()?.id;
    let second = stage.for_another_invoice();
    let send = async |_| Ok(ChargeOutcome::charged(&payment));
    let charge = second.bill(80);
    stage.client.charge_once(&charge, "app", send).await?;
    stage.wait_ms(ID_CHECKS_MS).await;
    second
        .expect(InvoiceStatus::Review, Some(PersonReason::Question))
        .await
}

/// During an outage, each try runs in a new process.
async fn holders_that_have_ended_leave_room(stage: &Stage) -> Result<()> {
    let setup = Setup {
        keys_honoured: Some(Duration::from_secs(3_600)),
        ..PLAIN
    };
    let charge = setup.charge(&stage.invoice, AMOUNT);
    for number in 0..OWN_HOLDERS_MAX {
        let send = async |permission| stage.send(setup.request(&permission), RequestLost);
        let holder = format!("job-{number}");
        stage.client.charge_once(&charge, &holder, send).await?;
        stage.wait_ms(PAUSE_MS).await;
    }
    stage.call(setup, Answered(Succeeded)).await
}
