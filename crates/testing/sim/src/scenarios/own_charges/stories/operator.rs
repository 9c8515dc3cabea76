//! Stories in which an operator answers a question about an own invoice, or changes its money.

use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Context, Result};
use billing_client::v1::act_request::Action;
use billing_client::v1::{self, ChargeReason, EntryKind, InvoiceStatus, PersonReason};
use billing_client::{AcquireOptions, ChargeOutcome, OwnCharge, PaymentNews};

use super::super::books::Status::{Failed, Pending, Refunded, Returned, Succeeded};
use super::super::setup::{CURRENCY, PROVIDER, TTL, failure, news_of};
use super::super::stage::Fate::{Answered, RequestLost, ResponseLost};
use super::super::stage::{EVIDENCE, Stage, expect_refusal};
use super::endings::{StoryWithEnding, ending};
use super::{FLIGHT_MS, LOOKING_UP, PLAIN, RETRY_MS};
use crate::clock::EPOCH_S;
use crate::scenarios::steps::bill;

pub const STORIES: &[StoryWithEnding] = &[
    ending!(a_late_return_is_listed_until_it_is_given_up, Cancelled, charged: 0),
    ending!(three_lost_attempts_wait_for_a_search, Paid, charged: 80),
    ending!(an_export_ends_an_attempt_that_it_covers, Paid, charged: 80),
    ending!(an_operator_finds_a_lost_payment, Paid, charged: 80),
    ending!(an_operator_decides_about_unclear_news, Paid, charged: 80),
    ending!(a_payment_pays_only_one_invoice, Paid, charged: 80),
    ending!(an_undone_transfer_waits_for_a_retry, Paid, charged: 80),
    ending!(a_corrected_transfer_changes_the_rest, Paid, charged: 60),
    ending!(a_struck_transfer_is_owed_again, Paid, charged: 80),
    ending!(a_payment_too_many_is_split, Paid, charged: 80),
    ending!(a_deferral_holds_until_it_is_lifted, Paid, charged: 80),
    ending!(a_pause_of_one_provider_stops_only_its_charges, Paid, charged: 80),
    ending!(a_cancellation_holds_until_a_requeue, Paid, charged: 80),
    ending!(an_operator_corrects_a_total_without_versions, Paid, charged: 85),
    ending!(a_refund_of_a_payment_with_two_entries_is_listed, Paid, charged: 70),
    ending!(a_refund_before_a_lower_total_is_explained, Paid, charged: 70),
];

/// The leader compares the ids of new payments twice a second.
const ID_CHECK_MS: u64 = 1_500;

fn transfer_id(stage: &Stage) -> String {
    format!("bank_{}", stage.invoice)
}

fn transfer(stage: &Stage, amount: i64) -> v1::RecordEntryRequest {
    let mut entry =
        v1::RecordEntryRequest::new(&stage.invoice, &transfer_id(stage), EntryKind::Transfer);
    entry.amount_minor = amount;
    entry.currency = CURRENCY.to_owned();
    entry
}

async fn type_transfer(stage: &Stage, amount: i64) -> Result<()> {
    let typed = v1::RecordAction::new(transfer(stage, amount));
    stage.act(Action::Record(typed)).await
}

async fn strike_transfer(stage: &Stage) -> Result<()> {
    let strike = v1::StrikePaymentRequest {
        invoice_id: stage.invoice.clone(),
        reference: transfer_id(stage),
        evidence: EVIDENCE.to_owned(),
    };
    stage.act(Action::Strike(strike)).await
}

async fn retry(stage: &Stage) -> Result<()> {
    stage.client.retry_invoice(&stage.invoice, EVIDENCE).await?;
    Ok(())
}

/// The transfer of 30 was a mistake. The application gives those 30 up, and keeps the payment of
/// 50.
async fn a_late_return_is_listed_until_it_is_given_up(stage: &Stage) -> Result<()> {
    stage.decline(stage.bill(80)).await?;
    type_transfer(stage, 30).await?;
    stage.pay(stage.bill(80).amount_minor(50)).await?;
    strike_transfer(stage).await?;
    stage.cancel().await?;
    stage.expect(InvoiceStatus::Cancelled, None).await?;
    stage.announce(Returned).await?;
    stage.retry("new-card").await?;
    stage
        .expect(InvoiceStatus::Cancelled, Some(PersonReason::LateReturn))
        .await?;
    let given_up = v1::CheckLateReturnAction::new(&stage.invoice);
    stage.act(Action::CheckLateReturn(given_up)).await
}

async fn three_lost_attempts_wait_for_a_search(stage: &Stage) -> Result<()> {
    for _ in 0..3 {
        stage.call(LOOKING_UP, RequestLost).await?;
        stage.wait_ms(FLIGHT_MS).await;
    }
    stage.call(LOOKING_UP, Answered(Succeeded)).await?;
    stage.retry("new-card").await?;
    expect_refusal(retry(stage).await, "look-ups are not in question")?;
    stage
        .expect(InvoiceStatus::Failed, Some(PersonReason::NoPaymentFound))
        .await?;
    let searched = v1::CheckLookUpAction::new(&stage.invoice);
    stage.act(Action::CheckLookUp(searched)).await?;
    retry(stage).await?;
    stage.call(LOOKING_UP, Answered(Succeeded)).await
}

async fn an_export_ends_an_attempt_that_it_covers(stage: &Stage) -> Result<()> {
    // The margins are wider than the drift of the machines' clocks.
    let now_ms = || stage.client.env().clock.wall_ms().cast_signed();
    let mut export = v1::ResolveByExportRequest {
        from_unix_ms: now_ms() - 2_000,
        key: stage.ask(stage.bill(80), RequestLost).await?.key,
        to_unix_ms: now_ms(),
        evidence: EVIDENCE.to_owned(),
        ..Default::default()
    };
    stage.wait_ms(2 * FLIGHT_MS).await;
    let too_short = stage.client.resolve_by_export(export.clone()).await;
    expect_refusal(too_short.map_err(Into::into), "time in flight")?;
    stage
        .is_stopped(stage.bill(80), ChargeReason::OutcomeUnknown)
        .await?;
    export.to_unix_ms = now_ms() - 2_000;
    stage.client.resolve_by_export(export).await?;
    stage.pay(stage.bill(80)).await
}

async fn an_operator_finds_a_lost_payment(stage: &Stage) -> Result<()> {
    let unknown = stage.ask(stage.bill(80), ResponseLost(Succeeded)).await?;
    stage
        .expect(InvoiceStatus::Review, Some(PersonReason::Question))
        .await?;
    let found = v1::resolve_charge_request::Charged {
        reference: stage.first_payment()?.id,
        ..Default::default()
    };
    let client = &stage.client;
    client
        .resolve_charge(&stage.invoice, &unknown.key, Some(found), EVIDENCE)
        .await?;
    stage.is_stopped(stage.bill(80), ChargeReason::Paid).await
}

/// A copy of the first "pending" arrives without a date, after the failure and again after a person
/// has seen that failure. The second time, the provider does present the debit again.
async fn an_operator_decides_about_unclear_news(stage: &Stage) -> Result<()> {
    stage.ask(stage.bill(80), Answered(Pending)).await?;
    let pending = stage.first_payment()?;
    stage.announce(Failed).await?;
    stage.tell(news_of(&pending)).await?;
    stage
        .expect(InvoiceStatus::Waiting, Some(PersonReason::PendingPayment))
        .await?;
    let failed = PaymentNews::failed(&stage.invoice, &pending.id, failure());
    stage.tell(failed.checked().evidence(EVIDENCE)).await?;
    stage.tell(news_of(&stage.change(Pending).await?)).await?;
    stage.tell(news_of(&pending).checked()).await?;
    stage.wait_ms(RETRY_MS).await;
    stage
        .is_stopped(stage.bill(80), ChargeReason::Pending)
        .await?;
    let succeeded = stage.change(Succeeded).await?;
    stage.tell(news_of(&succeeded).checked()).await
}

/// The application reports this invoice's payment for a second invoice too.
async fn a_payment_pays_only_one_invoice(stage: &Stage) -> Result<()> {
    stage.pay(stage.bill(80)).await?;
    let payment = stage.first_payment()?.id;
    let second = stage.for_another_invoice();
    let charge = second.bill(80);
    let send = async |_| Ok(ChargeOutcome::charged(&payment));
    stage.client.charge_once(&charge, "app", send).await?;
    stage.wait_ms(ID_CHECK_MS).await;
    second
        .expect(InvoiceStatus::Review, Some(PersonReason::Question))
        .await?;
    let client = &stage.client;
    client
        .strike_payment(&second.invoice, &payment, EVIDENCE)
        .await?;
    retry(&second).await?;
    second.pay(charge).await
}

async fn an_undone_transfer_waits_for_a_retry(stage: &Stage) -> Result<()> {
    stage.decline(stage.bill(80)).await?;
    type_transfer(stage, 80).await?;
    stage.is_stopped(stage.bill(80), ChargeReason::Paid).await?;
    let known = stage.client.get_balance(&stage.invoice, false).await?;
    let journal = known.journal.unwrap_or_default();
    let typed = journal.undoable.first().context("nothing can be undone")?;
    let undo = v1::UndoAction::new(&stage.invoice, typed, "a mistake");
    stage.act(Action::Undo(undo)).await?;
    stage.retry("new-card").await?;
    stage
        .is_stopped(stage.bill(80), ChargeReason::NotBefore)
        .await?;
    retry(stage).await?;
    stage.pay(stage.bill(80)).await
}

async fn a_corrected_transfer_changes_the_rest(stage: &Stage) -> Result<()> {
    stage.decline(stage.bill(80)).await?;
    type_transfer(stage, 30).await?;
    let mut correction = v1::CorrectAction::new(&stage.invoice, &transfer_id(stage));
    correction.amount_minor = 20;
    stage.act(Action::Correct(correction)).await?;
    retry(stage).await?;
    let old_rest = stage.bill(80).amount_minor(50);
    stage
        .is_stopped(old_rest, ChargeReason::OtherAmount)
        .await?;
    stage.pay(stage.bill(80).amount_minor(60)).await
}

/// The operator uses the calls that are older than the journal.
async fn a_struck_transfer_is_owed_again(stage: &Stage) -> Result<()> {
    let client = &stage.client;
    let id = &stage.invoice;
    stage.decline(stage.bill(80)).await?;
    client.mark_invoice_paid(id, "cheque-1").await?;
    stage.is_stopped(stage.bill(80), ChargeReason::Paid).await?;
    client.strike_payment(id, "cheque-1", EVIDENCE).await?;
    client.record_entry(transfer(stage, 80)).await?;
    stage.is_stopped(stage.bill(80), ChargeReason::Paid).await?;
    strike_transfer(stage).await?;
    stage
        .is_stopped(stage.bill(80), ChargeReason::NeedsPerson)
        .await?;
    client.requeue_invoice(id, EVIDENCE).await?;
    stage.pay(stage.bill(80)).await
}

/// The customer's transfer of 30 was meant for another invoice. It moves there in two parts.
async fn a_payment_too_many_is_split(stage: &Stage) -> Result<()> {
    let id = &stage.invoice;
    let entry = transfer_id(stage);
    let second = stage.for_another_invoice();
    let charge = second.bill_to(id, 30);
    second.decline(charge.clone()).await?;
    stage.pay(stage.bill(80)).await?;
    type_transfer(stage, 30).await?;
    stage
        .expect(InvoiceStatus::Review, Some(PersonReason::Question))
        .await?;
    let part = v1::SplitPaymentRequest::new(id, &entry, &second.invoice, 10);
    stage.client.split_payment(part).await?;
    let all = v1::SplitAction::new(id, &entry, &second.invoice, 30);
    stage.act(Action::Split(all)).await?;
    second.is_stopped(charge, ChargeReason::Paid).await
}

async fn a_deferral_holds_until_it_is_lifted(stage: &Stage) -> Result<()> {
    let defer = |deferral| Action::Defer(v1::DeferAction::new(&stage.invoice, deferral));
    stage.decline(stage.bill(80)).await?;
    let until = UNIX_EPOCH + Duration::from_secs(EPOCH_S + 31 * 24 * 3_600);
    let deferral = v1::Deferral::new("2026-02-01", until.into(), "after pay day");
    stage.act(defer(Some(deferral))).await?;
    stage
        .is_stopped(stage.bill(80), ChargeReason::NotBefore)
        .await?;
    stage.act(defer(None)).await?;
    stage.pay(stage.bill(80)).await
}

async fn a_pause_of_one_provider_stops_only_its_charges(stage: &Stage) -> Result<()> {
    const PAUSED: &str = "paused-psp";
    let client = &stage.client;
    let charge = stage.bill(80).provider(PAUSED);
    client.pause_provider(PAUSED, true, "an incident").await?;
    stage
        .is_stopped(charge.clone(), ChargeReason::Paused)
        .await?;
    let second = stage.for_another_invoice();
    second.pay(second.bill(80).provider(PROVIDER)).await?;
    client.pause_provider(PAUSED, false, "it is over").await?;
    let options = AcquireOptions::default().ttl(TTL);
    let lease = client.acquire(&stage.invoice, "app", options).await?;
    stage.pay(charge.under_lease(lease.token())).await
}

/// Each release has added a call that cancels.
async fn a_cancellation_holds_until_a_requeue(stage: &Stage) -> Result<()> {
    let client = &stage.client;
    let id = &stage.invoice;
    let requeue = async || {
        stage
            .is_stopped(stage.bill(80), ChargeReason::Cancelled)
            .await?;
        anyhow::Ok(client.requeue_invoice(id, EVIDENCE).await?)
    };
    stage.decline(stage.bill(80)).await?;
    client.cancel_invoice(id, "void").await?;
    requeue().await?;
    client.withdraw_invoice(id, "void").await?;
    requeue().await?;
    let debt = v1::CancelDebtRequest::new(id, "void", v1::StopReason::Unspecified);
    client.cancel_debt(debt).await?;
    requeue().await?;
    stage.pay(stage.bill(80)).await
}

async fn an_operator_corrects_a_total_without_versions(stage: &Stage) -> Result<()> {
    let id = &stage.invoice;
    stage.decline(stage.bill(80)).await?;
    expect_refusal(stage.pay(stage.bill(85)).await, "total_minor")?;
    let mut statement = v1::DebtStatement::new(bill(id, id, 85), v1::Owner::Operator);
    statement.correct_attempted = true;
    stage.client.state_debt(statement).await?;
    stage.wait_ms(RETRY_MS).await;
    stage.pay(OwnCharge::new(id, 85, CURRENCY, id)).await
}

/// The holder has not learned the payment's id, so the refund's webhook brings a second entry.
async fn a_refund_of_a_payment_with_two_entries_is_listed(stage: &Stage) -> Result<()> {
    let id = &stage.invoice;
    let send = async |permission| {
        stage.execute(PLAIN.request(&permission), Succeeded);
        Ok(ChargeOutcome::charged(""))
    };
    stage
        .client
        .charge_once(&stage.bill(80), "app", send)
        .await?;
    stage.announce(Refunded(10)).await?;
    let payment = stage.first_payment()?;
    let client = &stage.client;
    client
        .strike_payment(id, &payment.request.key, EVIDENCE)
        .await?;
    let stands = v1::AnswerEntryAction::new(id, &payment.id, v1::EntryAnswer::Stands);
    stage.act(Action::AnswerEntry(stands)).await?;
    stage
        .expect(InvoiceStatus::Paid, Some(PersonReason::InvoiceChanged))
        .await?;
    let goodwill = v1::GiveUpAction::new(id, 10);
    stage.act(Action::GiveUp(goodwill)).await
}

/// The refund of 10 has returned the discount of 5, and the rest is goodwill.
async fn a_refund_before_a_lower_total_is_explained(stage: &Stage) -> Result<()> {
    stage.pay(stage.bill(80).version(1)).await?;
    stage.announce(Refunded(10)).await?;
    let lower = stage.bill(75).version(2);
    stage.is_stopped(lower, ChargeReason::Paid).await?;
    stage
        .expect(InvoiceStatus::Review, Some(PersonReason::Question))
        .await?;
    let refund = format!("refund_{}", stage.first_payment()?.id);
    let answer = v1::ExplainRefundAction::new(&stage.invoice, &refund, false);
    stage.act(Action::ExplainRefund(answer)).await
}
