//! Stories in which the application changes its invoice: fees, waivers, other customers, transfers,
//! credit notes, cancellations and retries. See docs/internals/own-invoices.md.

use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Result, ensure};
use billing_client::v1::act_request::Action;
use billing_client::v1::{self, ChargeReason, InvoiceStatus, PersonReason};
use billing_client::{
    AcquireOptions, ChargeOutcome, DueOptions, OwnCharge, OwnEntry, OwnSubmission,
};

use super::super::books::Status::{Failed, FailedForGood, Pending, Refunded, Returned, Succeeded};
use super::super::setup::{CURRENCY, TTL, news_of};
use super::super::stage::Fate::{Answered, RequestLost};
use super::super::stage::{Stage, expect_refusal};
use super::endings::{StoryWithEnding, ending};
use super::{FLIGHT_MS, PLAIN, RETRY_MS};

pub const STORIES: &[StoryWithEnding] = &[
    ending!(a_fee_outdates_the_old_total, Paid, charged: 85),
    ending!(a_waived_fee_is_not_charged, Paid, charged: 80),
    ending!(a_fee_waits_for_a_pending_debit, Paid, charged: 85),
    ending!(a_fee_during_a_good_debit_is_listed, Paid, charged: 80, listed: InvoiceChanged),
    ending!(after_a_return_the_newest_total_is_charged, Paid, charged: 85),
    ending!(a_fee_that_is_given_up_is_not_due_after_a_return, Paid, charged: 80),
    ending!(a_person_makes_a_part_of_a_fee_due, Paid, charged: 3),
    ending!(a_repeated_cancellation_asks, Cancelled, charged: 0),
    ending!(a_holder_of_the_lease_brings_a_fee, Paid, charged: 85),
    ending!(money_ties_an_invoice_to_its_customer, Paid, charged: 60),
    ending!(a_transfer_and_a_credit_note_count_once, Paid, charged: 50),
    ending!(a_fee_on_a_credited_invoice_is_not_charged, Cancelled, charged: 0),
    ending!(a_transfer_waits_for_a_pending_debit, Paid, charged: 0),
    ending!(a_credit_note_for_the_rest_leaves_a_return_due, Paid, charged: 50),
    ending!(a_cancellation_waits_for_an_unknown_outcome, Cancelled, charged: 0),
    ending!(a_cancellation_waits_for_a_failing_debit, Cancelled, charged: 0),
    ending!(a_debit_after_a_cancellation_is_refunded, Cancelled, charged: 0),
    ending!(a_new_card_follows_a_final_decline, Paid, charged: 80),
    ending!(a_new_card_ends_the_back_off, Paid, charged: 80),
    ending!(a_refund_is_not_owed_again, Paid, charged: 50),
    ending!(a_submitted_invoice_waits_for_its_due_date, Paid, charged: 80),
    ending!(a_limit_permits_the_rest, Paid, charged: 50),
    ending!(an_invoice_of_zero_is_paid_at_once, Paid, charged: 0),
];

async fn transfer(stage: &Stage, amount: i64) -> Result<()> {
    let id = format!("bank_{}", stage.invoice);
    let entry = OwnEntry::new(&id, amount, CURRENCY);
    let client = &stage.client;
    client.record_own_transfer(&stage.invoice, entry).await?;
    Ok(())
}

async fn credit(stage: &Stage, id: &str, amount: i64) -> Result<()> {
    let entry = OwnEntry::new(id, amount, CURRENCY);
    let client = &stage.client;
    client.record_own_credit_note(&stage.invoice, entry).await?;
    Ok(())
}

async fn a_submitted_invoice_waits_for_its_due_date(stage: &Stage) -> Result<()> {
    let client = &stage.client;
    let id = &stage.invoice;
    let due_at = UNIX_EPOCH + Duration::from_millis(client.env().clock.wall_ms() + 5_000);
    let submission = OwnSubmission::new(id, 80, CURRENCY, id).due_at(due_at);
    client.submit_own_invoice(submission).await?;
    let options = DueOptions::default().prefix(id);
    let early = client.due_invoices(&options).await?;
    ensure!(early.is_empty(), "due too early: {early:?}");
    stage
        .is_stopped(stage.bill(80), ChargeReason::NotBefore)
        .await?;
    let options = options.wait(Duration::from_secs(20));
    let due = client.due_invoices(&options).await?;
    ensure!(due == [id.as_str()], "due: {due:?}");
    stage.pay(stage.bill(80)).await
}

async fn a_limit_permits_the_rest(stage: &Stage) -> Result<()> {
    transfer(stage, 30).await?;
    let too_low = stage.bill(80).at_most_minor(40);
    stage.is_stopped(too_low, ChargeReason::OtherAmount).await?;
    stage.pay(stage.bill(80).at_most_minor(80)).await
}

async fn an_invoice_of_zero_is_paid_at_once(stage: &Stage) -> Result<()> {
    stage.is_stopped(stage.bill(0), ChargeReason::Paid).await
}

async fn a_fee_outdates_the_old_total(stage: &Stage) -> Result<()> {
    stage.decline(stage.bill(80).version(1)).await?;
    stage.decline(stage.bill(85).version(2)).await?;
    let old = stage.bill(80).version(1);
    stage.is_stopped(old, ChargeReason::Outdated).await?;
    let same_version = stage.pay(stage.bill(90).version(2)).await;
    expect_refusal(same_version, "total_minor")?;
    expect_refusal(stage.pay(stage.bill(80)).await, "total_minor")?;
    stage.pay(stage.bill(85).version(2)).await
}

async fn a_waived_fee_is_not_charged(stage: &Stage) -> Result<()> {
    let with_fee = stage.bill(85).version(1);
    let waived = stage.bill(80).version(2);
    stage.ask(with_fee.clone(), Answered(Failed)).await?;
    stage
        .is_stopped(waived.clone(), ChargeReason::NotBefore)
        .await?;
    stage.wait_ms(RETRY_MS).await;
    stage.is_stopped(with_fee, ChargeReason::Outdated).await?;
    stage.pay(waived).await
}

/// Starts a debit of 80, and then raises the total to 85 with version 2.
async fn fee_during_a_debit(stage: &Stage) -> Result<()> {
    let first = stage.bill(80).version(1);
    stage.ask(first, Answered(Pending)).await?;
    let with_fee = stage.bill(85).version(2);
    stage.is_stopped(with_fee, ChargeReason::Pending).await
}

async fn a_fee_waits_for_a_pending_debit(stage: &Stage) -> Result<()> {
    fee_during_a_debit(stage).await?;
    stage.announce(Failed).await?;
    stage.wait_ms(RETRY_MS).await;
    stage.pay(stage.bill(85).version(2)).await
}

async fn a_fee_during_a_good_debit_is_listed(stage: &Stage) -> Result<()> {
    fee_during_a_debit(stage).await?;
    stage.announce(Succeeded).await?;
    let with_fee = stage.bill(85).version(2);
    stage.is_stopped(with_fee, ChargeReason::Paid).await
}

async fn after_a_return_the_newest_total_is_charged(stage: &Stage) -> Result<()> {
    a_fee_during_a_good_debit_is_listed(stage).await?;
    stage.announce(Returned).await?;
    stage
        .expect(InvoiceStatus::Failed, Some(PersonReason::MoneyReturned))
        .await?;
    stage.retry("new-card").await?;
    stage.pay(stage.bill(85).version(2)).await
}

/// The person may have billed the fee under another id.
async fn a_fee_that_is_given_up_is_not_due_after_a_return(stage: &Stage) -> Result<()> {
    a_fee_during_a_good_debit_is_listed(stage).await?;
    let waiver = v1::GiveUpAction::new(&stage.invoice, 5);
    stage.act(Action::GiveUp(waiver)).await?;
    stage.expect(InvoiceStatus::Paid, None).await?;
    stage.announce(Returned).await?;
    stage.retry("new-card").await?;
    let with_fee = stage.bill(85).version(3);
    stage
        .is_stopped(with_fee.clone(), ChargeReason::OtherAmount)
        .await?;
    stage.pay(with_fee.amount_minor(80)).await
}

async fn a_person_makes_a_part_of_a_fee_due(stage: &Stage) -> Result<()> {
    stage.decline(stage.bill(80).version(1)).await?;
    transfer(stage, 80).await?;
    let with_fee = stage.bill(85).version(2);
    stage
        .is_stopped(with_fee.clone().amount_minor(5), ChargeReason::Paid)
        .await?;
    let reopen = v1::ReopenAction::new(&stage.invoice, 3, "a part of the fee");
    stage.act(Action::Reopen(reopen)).await?;
    stage.pay(with_fee.amount_minor(3)).await
}

async fn a_repeated_cancellation_asks(stage: &Stage) -> Result<()> {
    let id = &stage.invoice;
    stage.decline(stage.bill(80)).await?;
    stage.cancel().await?;
    stage.client.requeue_invoice(id, "a mistake").await?;
    stage.cancel().await?;
    stage
        .expect(InvoiceStatus::Cancelled, Some(PersonReason::InvoiceChanged))
        .await?;
    stage
        .act(Action::GiveUp(v1::GiveUpAction::new(id, 80)))
        .await
}

/// The first call has no setting that a caller of release 6 lacks.
async fn a_holder_of_the_lease_brings_a_fee(stage: &Stage) -> Result<()> {
    let id = &stage.invoice;
    let acquire = || {
        let options = AcquireOptions::default().ttl(TTL);
        stage.client.acquire(id, "app", options)
    };
    let lease = acquire().await?;
    let plain = OwnCharge::new(id, 80, CURRENCY, id);
    stage.decline(plain.under_lease(lease.token())).await?;
    lease.release().await?;
    let lease = acquire().await?;
    let with_fee = stage.bill(85).version(1);
    stage
        .is_stopped(with_fee.clone(), ChargeReason::Held)
        .await?;
    stage.pay(with_fee.under_lease(lease.token())).await
}

async fn money_ties_an_invoice_to_its_customer(stage: &Stage) -> Result<()> {
    let to = |customer, version| stage.bill_to(customer, 80).version(version);
    stage.decline(to("cyd", 1)).await?;
    stage.decline(to("dan", 2)).await?;
    transfer(stage, 20).await?;
    let other = to("eve", 3).amount_minor(60);
    stage.is_stopped(other, ChargeReason::NeedsPerson).await?;
    stage
        .expect(InvoiceStatus::Pending, Some(PersonReason::InvoiceChanged))
        .await?;
    stage.pay(to("dan", 4).amount_minor(60)).await
}

/// Both come before the first Begin, and again after it.
async fn a_transfer_and_a_credit_note_count_once(stage: &Stage) -> Result<()> {
    for _ in 0..2 {
        transfer(stage, 20).await?;
        credit(stage, "note-1", 10).await?;
        stage
            .is_stopped(stage.bill(80), ChargeReason::OtherAmount)
            .await?;
    }
    expect_refusal(credit(stage, "note-2", 51).await, "at most 50")?;
    stage.pay(stage.bill(80).amount_minor(50)).await?;
    let seen = stage.client.get_own_invoice(&stage.invoice).await?;
    ensure!(
        (seen.paid_minor, seen.credited_minor) == (70, 10),
        "{seen:?}"
    );
    Ok(())
}

async fn a_fee_on_a_credited_invoice_is_not_charged(stage: &Stage) -> Result<()> {
    stage.decline(stage.bill(80).version(1)).await?;
    credit(stage, "note-1", 80).await?;
    let with_fee = stage.bill(85).version(2);
    stage.is_stopped(with_fee, ChargeReason::Cancelled).await?;
    stage
        .expect(InvoiceStatus::Cancelled, Some(PersonReason::InvoiceChanged))
        .await?;
    let waiver = v1::CancelAction::new(&stage.invoice, "the fee is waived");
    stage.act(Action::Cancel(waiver)).await
}

async fn a_transfer_waits_for_a_pending_debit(stage: &Stage) -> Result<()> {
    stage.ask(stage.bill(80), Answered(Pending)).await?;
    transfer(stage, 80).await?;
    stage
        .is_stopped(stage.bill(80), ChargeReason::Pending)
        .await?;
    stage.announce(Failed).await?;
    stage.is_stopped(stage.bill(80), ChargeReason::Paid).await
}

async fn a_credit_note_for_the_rest_leaves_a_return_due(stage: &Stage) -> Result<()> {
    let rest = stage.bill(80).amount_minor(50);
    credit(stage, "note-1", 30).await?;
    stage.pay(rest.clone()).await?;
    stage.announce(Returned).await?;
    stage
        .is_stopped(rest.clone(), ChargeReason::NeedsPerson)
        .await?;
    stage.retry("new-card").await?;
    stage.pay(rest).await
}

async fn a_cancellation_waits_for_an_unknown_outcome(stage: &Stage) -> Result<()> {
    let unknown = stage.ask(stage.bill(80), RequestLost).await?;
    stage.cancel().await?;
    stage
        .is_stopped(stage.bill(80), ChargeReason::OutcomeUnknown)
        .await?;
    stage.wait_ms(FLIGHT_MS).await;
    stage.resolve_as_not_charged(&unknown.key).await?;
    stage
        .is_stopped(stage.bill(80), ChargeReason::Cancelled)
        .await
}

async fn a_cancellation_waits_for_a_failing_debit(stage: &Stage) -> Result<()> {
    stage.ask(stage.bill(80), Answered(Pending)).await?;
    stage.cancel().await?;
    stage
        .is_stopped(stage.bill(80), ChargeReason::Pending)
        .await?;
    stage.announce(Failed).await?;
    stage.retry("new-card").await?;
    stage
        .is_stopped(stage.bill(80), ChargeReason::Cancelled)
        .await
}

async fn a_debit_after_a_cancellation_is_refunded(stage: &Stage) -> Result<()> {
    stage.ask(stage.bill(80), Answered(Pending)).await?;
    stage.cancel().await?;
    stage.announce(Succeeded).await?;
    stage
        .expect(InvoiceStatus::Review, Some(PersonReason::Question))
        .await?;
    stage.announce(Refunded(80)).await
}

async fn a_new_card_follows_a_final_decline(stage: &Stage) -> Result<()> {
    stage.ask(stage.bill(80), Answered(FailedForGood)).await?;
    stage
        .expect(InvoiceStatus::Failed, Some(PersonReason::Failed))
        .await?;
    stage.retry("second-card").await?;
    stage.ask(stage.bill(80), Answered(FailedForGood)).await?;
    stage.retry("second-card").await?;
    stage
        .is_stopped(stage.bill(80), ChargeReason::NeedsPerson)
        .await?;
    stage.retry("third-card").await?;
    stage.pay(stage.bill(80)).await
}

async fn a_new_card_ends_the_back_off(stage: &Stage) -> Result<()> {
    let send = async |permission| {
        stage.execute(PLAIN.request(&permission), Failed);
        Ok(ChargeOutcome::declined("do_not_honor"))
    };
    stage
        .client
        .charge_once(&stage.bill(80), "app", send)
        .await?;
    stage.wait_ms(RETRY_MS).await;
    stage
        .is_stopped(stage.bill(80), ChargeReason::NotBefore)
        .await?;
    stage.retry("new-card").await?;
    stage.pay(stage.bill(80)).await
}

/// The refund's webhook comes again without a date.
async fn a_refund_is_not_owed_again(stage: &Stage) -> Result<()> {
    stage.pay(stage.bill(80)).await?;
    ensure!(
        stage.cancel().await.is_err(),
        "a paid invoice was cancelled"
    );
    stage.announce(Refunded(30)).await?;
    stage.tell(news_of(&stage.first_payment()?)).await?;
    stage.retry("new-card").await?;
    stage.is_stopped(stage.bill(80), ChargeReason::Paid).await
}
