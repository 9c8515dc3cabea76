//! Stories that concern the whole ledger, so that no other story may run beside them.

use anyhow::{Result, ensure};
use billing_client::v1::{ChargeReason, InvoiceStatus, PersonReason};
use billing_client::{AcquireOptions, ChargeOutcome, SessionOptions};

use super::super::books::Status::{Pending, Succeeded};
use super::super::setup::TTL;
use super::super::stage::Fate::Answered;
use super::super::stage::Stage;
use super::endings::{StoryWithEnding, ending};

pub const STORIES: &[StoryWithEnding] = &[
    ending!(a_pause_stops_permissions_and_no_news, Paid, charged: 80),
    ending!(a_payment_id_is_compared_across_many_records, Paid, charged: 80),
];

/// The leader stores the progress of its comparison of payment ids after this many audit records.
const RECORDS_PER_CHECK: usize = 8_192;
const LEASES_PER_ROUND: usize = 256;
/// Enough for several comparisons.
const ID_CHECKS_MS: u64 = 2_500;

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
