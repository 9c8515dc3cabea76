//! Stories of reversals, second ids, and news that comes early or cannot be recorded.

use anyhow::{Result, ensure};
use billing_client::PaymentNews;
use billing_client::v1::act_request::Action;
use billing_client::v1::resolve_charge_request::{Charged, Word};
use billing_client::v1::{
    self, ChargeReason, EntryAnswer, EntryDoubt, EntryKind, InvoiceStatus, PersonReason,
};

use super::super::books::Status::{
    FailedForGood, Pending, RefundFailed, Refunded, Returned, Succeeded, Won,
};
use super::super::books::{Payment, Request};
use super::super::setup::{Search, Setup, date_of, dated_news_of, news_of, news_under};
use super::super::stage::Fate::{Answered, ResponseLost};
use super::super::stage::{AMOUNT, EVIDENCE, Stage};
use super::endings::{StoryWithEnding, ending};
use super::{FLIGHT_MS, LOOKING_UP, PLAIN, RETRY_MS};

pub const STORIES: &[StoryWithEnding] = &[
    ending!(a_won_dispute_is_not_charged_again, Paid, charged: 80),
    ending!(a_late_return_does_not_undo_its_reversal, Paid, charged: 80),
    ending!(a_late_reversal_leaves_a_second_chargeback, Failed, charged: 0, listed: MoneyReturned),
    ending!(a_reversal_without_a_date_waits_for_a_person, Paid, charged: 80),
    ending!(checked_news_needs_no_date, Paid, charged: 50),
    ending!(a_failed_refund_is_listed, Paid, charged: 80, listed: RefundFailed),
    ending!(a_chargeback_under_a_second_id_is_a_question, Failed, charged: 0, listed: MoneyReturned),
    ending!(a_chargeback_under_a_joined_id_counts, Failed, charged: 0, listed: MoneyReturned),
    ending!(a_chargeback_under_a_struck_id_is_a_question, Failed, charged: 0, listed: MoneyReturned),
    ending!(a_typed_refund_and_its_news_count_once, Paid, charged: 50),
    ending!(a_debit_from_the_checkout_blocks_the_card, Paid, charged: 80),
    ending!(an_old_invoice_that_was_refunded_is_not_charged, Paid, charged: 50),
    ending!(a_return_without_its_own_id_is_listed, Failed, charged: 0, listed: MoneyReturned),
    ending!(a_stolen_card_that_a_look_up_finds_is_not_tried_again, Failed, charged: 0, listed: Failed),
    ending!(a_return_that_a_look_up_finds_counts, Failed, charged: 0, listed: MoneyReturned),
    ending!(a_refund_that_a_look_up_finds_ends_the_attempt, Paid, charged: 50),
    ending!(an_operator_dates_a_lost_payment, Paid, charged: 80),
];

const WITH_MONEY_BACK: Setup = Setup {
    look_up: Some(Search::WithMoneyBack),
    ..PLAIN
};

/// The customer has a new card, so the application retries the invoice. The ledger must refuse.
async fn new_card_is_stopped(stage: &Stage, reason: ChargeReason) -> Result<()> {
    stage.retry("new-card").await?;
    stage.is_stopped(stage.bill(80), reason).await
}

/// Reports the payment's status under its second id, with its date and its reference.
async fn tell_under_second_id(stage: &Stage, payment: &Payment) -> Result<()> {
    let news = news_under(&payment.second_id(), payment).at(date_of(payment, 1));
    stage.tell(news.reference(&payment.request.text)).await
}

/// Pays the invoice, and reports that success under the second id too. Returns the payment.
async fn pay_under_both_ids(stage: &Stage) -> Result<Payment> {
    stage.pay(stage.bill(80)).await?;
    let payment = stage.first_payment()?;
    tell_under_second_id(stage, &payment).await?;
    Ok(payment)
}

async fn join_ids(stage: &Stage, payment: &Payment) -> Result<()> {
    let mut join = v1::AnswerEntryAction::new(
        &stage.invoice,
        &payment.second_id(),
        EntryAnswer::SamePayment,
    );
    join.same_as_entry_id.clone_from(&payment.id);
    stage.act(Action::AnswerEntry(join)).await
}

pub async fn answer(stage: &Stage, entry: &str, answer: EntryAnswer) -> Result<()> {
    let answer = v1::AnswerEntryAction::new(&stage.invoice, entry, answer);
    stage.act(Action::AnswerEntry(answer)).await
}

/// Fails unless the invoice is listed, and its only question has this cause.
pub async fn expect_question(stage: &Stage, doubt: EntryDoubt) -> Result<()> {
    stage
        .expect(InvoiceStatus::Review, Some(PersonReason::Question))
        .await?;
    let known = stage.client.get_balance(&stage.invoice, false).await?;
    let own = known
        .collection
        .and_then(|collection| collection.own_charge);
    let questions = own.unwrap_or_default().questions;
    let doubts: Vec<EntryDoubt> = questions.iter().map(v1::EntryQuestion::doubt).collect();
    ensure!(doubts == [doubt], "it must ask {doubt:?}: {questions:?}");
    Ok(())
}

pub async fn expect_refunded(stage: &Stage, amount: i64) -> Result<()> {
    let known = stage.client.get_balance(&stage.invoice, false).await?;
    let balance = known.balance.unwrap_or_default();
    ensure!(
        balance.refunded_minor == amount,
        "{amount} are refunded: {balance:?}"
    );
    Ok(())
}

async fn a_won_dispute_is_not_charged_again(stage: &Stage) -> Result<()> {
    stage.pay(stage.bill(80)).await?;
    stage.announce(Returned).await?;
    stage.announce(Won).await?;
    new_card_is_stopped(stage, ChargeReason::Paid).await
}

async fn a_late_return_does_not_undo_its_reversal(stage: &Stage) -> Result<()> {
    stage.pay(stage.bill(80)).await?;
    let returned = stage.change(Returned).await?;
    stage.announce(Won).await?;
    stage.tell(dated_news_of(&returned)).await?;
    new_card_is_stopped(stage, ChargeReason::Paid).await
}

async fn a_late_reversal_leaves_a_second_chargeback(stage: &Stage) -> Result<()> {
    stage.pay(stage.bill(80)).await?;
    stage.announce(Returned).await?;
    let won = stage.change(Won).await?;
    stage.announce(Returned).await?;
    stage.tell(dated_news_of(&won)).await
}

async fn a_reversal_without_a_date_waits_for_a_person(stage: &Stage) -> Result<()> {
    stage.pay(stage.bill(80)).await?;
    stage.announce(Returned).await?;
    let won = stage.change(Won).await?;
    stage.tell(news_of(&won)).await?;
    new_card_is_stopped(stage, ChargeReason::NeedsPerson).await?;
    expect_question(stage, EntryDoubt::UnclearReversal).await?;
    answer(stage, &won.return_id(), EntryAnswer::Reversed).await
}

async fn checked_news_needs_no_date(stage: &Stage) -> Result<()> {
    stage.pay(stage.bill(80)).await?;
    for status in [Returned, Won, Refunded(30)] {
        let seen = stage.change(status).await?;
        stage.tell(news_of(&seen).checked()).await?;
    }
    expect_refunded(stage, 30).await
}

async fn a_failed_refund_is_listed(stage: &Stage) -> Result<()> {
    stage.pay(stage.bill(80)).await?;
    stage.announce(Refunded(30)).await?;
    stage.announce(RefundFailed).await?;
    expect_refunded(stage, 0).await
}

async fn a_chargeback_under_a_second_id_is_a_question(stage: &Stage) -> Result<()> {
    stage.pay(stage.bill(80)).await?;
    let returned = stage.change(Returned).await?;
    tell_under_second_id(stage, &returned).await?;
    expect_question(stage, EntryDoubt::SecondId).await?;
    join_ids(stage, &returned).await
}

async fn a_chargeback_under_a_joined_id_counts(stage: &Stage) -> Result<()> {
    let payment = pay_under_both_ids(stage).await?;
    join_ids(stage, &payment).await?;
    stage.expect(InvoiceStatus::Paid, None).await?;
    tell_under_second_id(stage, &stage.change(Returned).await?).await
}

async fn a_chargeback_under_a_struck_id_is_a_question(stage: &Stage) -> Result<()> {
    let payment = pay_under_both_ids(stage).await?;
    let second_id = payment.second_id();
    stage
        .client
        .strike_payment(&stage.invoice, &second_id, EVIDENCE)
        .await?;
    tell_under_second_id(stage, &stage.change(Returned).await?).await?;
    expect_question(stage, EntryDoubt::OfStruckPayment).await?;
    join_ids(stage, &payment).await
}

async fn a_typed_refund_and_its_news_count_once(stage: &Stage) -> Result<()> {
    const TYPED: &str = "refund-by-phone";
    stage.pay(stage.bill(80)).await?;
    let refunded = stage.change(Refunded(30)).await?;
    let mut typed = v1::RecordEntryRequest::new(&stage.invoice, TYPED, EntryKind::Refund);
    typed.payment_id.clone_from(&refunded.id);
    typed.amount_minor = 30;
    stage
        .act(Action::Record(v1::RecordAction::new(typed)))
        .await?;
    stage.tell(dated_news_of(&refunded)).await?;
    expect_question(stage, EntryDoubt::MayRepeatNews).await?;
    stage
        .client
        .strike_payment(&stage.invoice, TYPED, EVIDENCE)
        .await?;
    expect_refunded(stage, 30).await
}

async fn a_debit_from_the_checkout_blocks_the_card(stage: &Stage) -> Result<()> {
    let debit = stage.execute(Request::at_checkout(AMOUNT), Pending);
    stage.tell(dated_news_of(&debit)).await?;
    stage
        .is_stopped(stage.bill(80), ChargeReason::Pending)
        .await?;
    stage.announce(Succeeded).await
}

async fn an_old_invoice_that_was_refunded_is_not_charged(stage: &Stage) -> Result<()> {
    stage.execute(Request::at_checkout(AMOUNT), Succeeded);
    stage.announce(Refunded(30)).await?;
    stage.is_stopped(stage.bill(80), ChargeReason::Paid).await?;
    expect_refunded(stage, 30).await
}

/// The webhook has only the payment's id, so the operator reports the return under another.
async fn a_return_without_its_own_id_is_listed(stage: &Stage) -> Result<()> {
    stage.pay(stage.bill(80)).await?;
    let returned = stage.change(Returned).await?;
    let id = &returned.id;
    stage
        .tell(PaymentNews::returned(&stage.invoice, id, id, 80))
        .await?;
    stage
        .expect(InvoiceStatus::Paid, Some(PersonReason::UnrecordedNews))
        .await?;
    stage.tell(dated_news_of(&returned).checked()).await?;
    answer(stage, id, EntryAnswer::NewsChecked).await
}

async fn a_stolen_card_that_a_look_up_finds_is_not_tried_again(stage: &Stage) -> Result<()> {
    stage.call(LOOKING_UP, ResponseLost(FailedForGood)).await?;
    stage.wait_ms(FLIGHT_MS).await;
    stage.call(LOOKING_UP, Answered(Succeeded)).await?;
    stage.wait_ms(RETRY_MS).await;
    stage.call(LOOKING_UP, Answered(Succeeded)).await
}

async fn a_return_that_a_look_up_finds_counts(stage: &Stage) -> Result<()> {
    stage.call(WITH_MONEY_BACK, ResponseLost(Succeeded)).await?;
    stage.change(Returned).await?;
    stage.call(WITH_MONEY_BACK, Answered(Succeeded)).await
}

/// The webhook of the success has no reference, so only the look-up names the payment's attempt.
async fn a_refund_that_a_look_up_finds_ends_the_attempt(stage: &Stage) -> Result<()> {
    stage.call(WITH_MONEY_BACK, ResponseLost(Succeeded)).await?;
    stage.tell(dated_news_of(&stage.first_payment()?)).await?;
    stage.change(Refunded(30)).await?;
    stage.call(WITH_MONEY_BACK, Answered(Succeeded)).await?;
    expect_refunded(stage, 30).await
}

async fn an_operator_dates_a_lost_payment(stage: &Stage) -> Result<()> {
    let unknown = stage.ask(stage.bill(80), ResponseLost(Succeeded)).await?;
    let payment = stage.first_payment()?;
    let date = Some(date_of(&payment, 1).into());
    stage.wait_ms(RETRY_MS).await;
    let charged = Charged {
        reference: payment.id,
        ..Charged::default()
    };
    let dated = v1::ResolveOnAction {
        resolve: Some(v1::ResolveChargeRequest {
            invoice_id: stage.invoice.clone(),
            idempotency_key: unknown.key,
            word: Some(Word::Charged(charged)),
            evidence: EVIDENCE.to_owned(),
        }),
        at: date,
        ..Default::default()
    };
    stage.act(Action::ResolveOn(dated)).await?;
    let known = stage.client.get_balance(&stage.invoice, false).await?;
    let entries = known.balance.unwrap_or_default().entries;
    let dates: Vec<_> = entries.iter().map(|entry| entry.at).collect();
    ensure!(dates == [date], "it was paid at {date:?}: {entries:?}");
    Ok(())
}
