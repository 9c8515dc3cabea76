//! Stories of news for which the provider shows only a day, as in an export. All of a story happens
//! on one day, so the dates do not order its news.

use std::time::Duration;

use anyhow::Result;
use billing_client::v1::{ChargeReason, EntryAnswer, EntryDoubt, InvoiceStatus, PersonReason};

use super::super::books::Payment;
use super::super::books::Status::{self, Failed, Pending, Refunded, Returned, Succeeded, Won};
use super::super::setup::{date_of, news_of};
use super::super::stage::Fate::Answered;
use super::super::stage::Stage;
use super::RETRY_MS;
use super::endings::{StoryWithEnding, ending};
use super::later_news::{answer, expect_question, expect_refunded};

pub const STORIES: &[StoryWithEnding] = &[
    ending!(a_debit_succeeds_on_its_first_day, Paid, charged: 80),
    ending!(a_debit_that_fails_on_its_first_day_is_charged_again, Paid, charged: 80),
    ending!(a_refund_on_the_day_of_its_payment_counts, Paid, charged: 50),
    ending!(a_return_and_its_reversal_on_one_day_are_a_question, Paid, charged: 80),
    ending!(a_second_chargeback_on_the_same_day_stands, Failed, charged: 0, listed: MoneyReturned),
];

const DAY_MS: u64 = 24 * 3_600_000;

/// Reports the payment's status with its day.
async fn tell_day(stage: &Stage, payment: &Payment) -> Result<()> {
    let first = date_of(payment, DAY_MS);
    let last = first + Duration::from_millis(DAY_MS - 1);
    stage
        .tell(news_of(payment).at(first).day(first, last))
        .await
}

/// Gives the first payment this status, and reports it with its day.
async fn announce_day(stage: &Stage, status: Status) -> Result<()> {
    tell_day(stage, &stage.change(status).await?).await
}

async fn a_debit_succeeds_on_its_first_day(stage: &Stage) -> Result<()> {
    stage.ask(stage.bill(80), Answered(Pending)).await?;
    tell_day(stage, &stage.first_payment()?).await?;
    stage
        .is_stopped(stage.bill(80), ChargeReason::Pending)
        .await?;
    announce_day(stage, Succeeded).await
}

async fn a_debit_that_fails_on_its_first_day_is_charged_again(stage: &Stage) -> Result<()> {
    stage.ask(stage.bill(80), Answered(Pending)).await?;
    announce_day(stage, Failed).await?;
    stage.wait_ms(RETRY_MS).await;
    stage.pay(stage.bill(80)).await
}

async fn a_refund_on_the_day_of_its_payment_counts(stage: &Stage) -> Result<()> {
    stage.pay(stage.bill(80)).await?;
    announce_day(stage, Refunded(30)).await?;
    expect_refunded(stage, 30).await
}

/// Pays the invoice, and reports a chargeback and its reversal. Returns the id of the chargeback.
async fn win_a_dispute(stage: &Stage) -> Result<String> {
    stage.pay(stage.bill(80)).await?;
    announce_day(stage, Returned).await?;
    announce_day(stage, Won).await?;
    expect_question(stage, EntryDoubt::UnclearReversal).await?;
    Ok(stage.first_payment()?.return_id())
}

async fn a_return_and_its_reversal_on_one_day_are_a_question(stage: &Stage) -> Result<()> {
    let chargeback = win_a_dispute(stage).await?;
    answer(stage, &chargeback, EntryAnswer::Reversed).await
}

async fn a_second_chargeback_on_the_same_day_stands(stage: &Stage) -> Result<()> {
    let chargeback = win_a_dispute(stage).await?;
    announce_day(stage, Returned).await?;
    answer(stage, &chargeback, EntryAnswer::Stands).await
}
