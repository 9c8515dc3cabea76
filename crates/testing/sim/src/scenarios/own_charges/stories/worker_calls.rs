//! Stories of the calls about a worker's invoice that no story of the shop makes. They are here so
//! that a release's recorded logs have every command. No worker runs, and no provider is called.

use std::time::Duration;

use anyhow::{Result, ensure};
use billing_client::AcquireOptions;
use billing_client::v1::act_request::Action;
use billing_client::v1::resolve_charge_request::{Charged, Word};
use billing_client::v1::{self, EntryKind, InvoiceStatus, Owner, PaymentNews, PersonReason};

use super::super::setup::{CURRENCY, IN_FLIGHT_MIN, PROVIDER, SEND_WINDOW, TTL};
use super::super::stage::{AMOUNT, EVIDENCE, Stage};
use super::FLIGHT_MS;
use super::endings::{StoryWithEnding, ending};
use crate::scenarios::steps::bill;

pub const STORIES: &[StoryWithEnding] = &[
    ending!(a_postponed_invoice_waits, Cancelled, charged: 0),
    ending!(a_missing_method_and_a_differing_repeat_are_listed, Cancelled, charged: 0),
    ending!(a_forgotten_object_ends_its_attempt, Cancelled, charged: 0),
    ending!(a_resolved_debit_can_fail, Failed, charged: 0, listed: MoneyReturned),
    ending!(a_bank_gives_a_part_of_a_dispute_back, Failed, charged: 0, listed: MoneyReturned),
    ending!(a_workers_failed_refund_is_listed, Paid, charged: 0, listed: RefundFailed),
];

const ACCOUNT: &str = "default";

fn statement(stage: &Stage, owner: Owner) -> v1::DebtStatement {
    v1::DebtStatement::new(bill(&stage.invoice, &stage.invoice, AMOUNT), owner)
}

fn payment_id(stage: &Stage) -> String {
    format!("pi_{}", stage.invoice)
}

async fn cancel(stage: &Stage) -> Result<()> {
    stage.client.cancel_invoice(&stage.invoice, "void").await?;
    Ok(())
}

async fn expect_listed(stage: &Stage, reason: PersonReason) -> Result<()> {
    let known = stage.client.get_balance(&stage.invoice, false).await?;
    ensure!(known.person_reason() == Some(reason), "{known:?}");
    Ok(())
}

/// Takes the lease, and gives it up for a minute.
async fn postpone(stage: &Stage) -> Result<()> {
    let client = &stage.client;
    let options = AcquireOptions::default().ttl(TTL);
    let lease = client.acquire(&stage.invoice, "worker", options).await?;
    let wait = Duration::from_secs(60);
    client
        .postpone_invoice(&stage.invoice, lease.token(), "no card yet", wait)
        .await?;
    lease.settled();
    Ok(())
}

/// States the invoice, and leaves an attempt with this object open. Returns the attempt's key.
async fn leave_attempt_open(stage: &Stage, object: &str) -> Result<String> {
    let client = &stage.client;
    let id = &stage.invoice;
    client.state_debt(statement(stage, Owner::Operator)).await?;
    let options = AcquireOptions::default().ttl(TTL);
    let lease = client.acquire(id, "worker", options).await?;
    let terms = v1::ChargeTerms {
        provider: PROVIDER.to_owned(),
        account: ACCOUNT.to_owned(),
        live: true,
        fingerprint: b"card".to_vec(),
        valid_for_ms: SEND_WINDOW.as_millis() as u64,
        in_flight_max_ms: IN_FLIGHT_MIN.as_millis() as u64,
        can_look_up: true,
        sticky: false,
    };
    let begun = client.begin_charge(id, lease.token(), Some(terms)).await?;
    client
        .attach_provider_object(id, lease.token(), object)
        .await?;
    lease.release().await?;
    Ok(begun.attempt.idempotency_key)
}

/// States and pays the invoice, and records that this much of the payment has gone back. Returns the
/// id of that entry.
async fn pay_and_take_back(stage: &Stage, kind: EntryKind, amount: i64) -> Result<String> {
    let client = &stage.client;
    let id = &stage.invoice;
    client.state_debt(statement(stage, Owner::Operator)).await?;
    let mut payment = v1::RecordEntryRequest::new(id, &payment_id(stage), EntryKind::Payment);
    payment.amount_minor = AMOUNT.cast_signed();
    payment.currency = CURRENCY.to_owned();
    client.record_entry(payment).await?;
    let back_id = format!("back_{id}");
    let mut back = v1::RecordEntryRequest::new(id, &back_id, kind);
    back.payment_id = payment_id(stage);
    back.amount_minor = amount;
    client.record_entry(back).await?;
    Ok(back_id)
}

fn news(stage: &Stage, news: PaymentNews) -> v1::ReportOnPaymentRequest {
    v1::ReportOnPaymentRequest::new(&stage.invoice, &payment_id(stage), news)
}

async fn a_postponed_invoice_waits(stage: &Stage) -> Result<()> {
    let mut open_amount = statement(stage, Owner::Operator);
    open_amount.is_open_amount = true;
    stage.client.state_debt(open_amount).await?;
    postpone(stage).await?;
    let known = stage.client.get_invoice(&stage.invoice, false).await?;
    ensure!(known.next_attempt_in_ms > 0, "it must wait: {known:?}");
    cancel(stage).await
}

async fn a_missing_method_and_a_differing_repeat_are_listed(stage: &Stage) -> Result<()> {
    let client = &stage.client;
    let id = &stage.invoice;
    let mut without_method = statement(stage, Owner::Api);
    without_method.lacks_payment_method = true;
    client.state_debt(without_method).await?;
    expect_listed(stage, PersonReason::NoMethod).await?;

    let call = v1::RequestChargeRequest {
        invoice: Some(bill(id, id, AMOUNT)),
        account: Some(v1::ProviderAccount {
            provider: PROVIDER.to_owned(),
            account: ACCOUNT.to_owned(),
            live: true,
        }),
        payment_method: "pm_old".to_owned(),
        ..Default::default()
    };
    client.request_charge(call).await?;
    postpone(stage).await?;
    client.retry_with_default_method(id, "a new card").await?;

    let repeat = v1::ReportRepeatRequest {
        invoice_id: id.clone(),
        payment_id: payment_id(stage),
        digest: 7,
        metadata_keys: vec!["order_id".to_owned()],
    };
    client.report_repeat(repeat).await?;
    expect_listed(stage, PersonReason::RepeatDiffers).await?;
    let accept = v1::AcceptRepeatsAction::new(id);
    stage.act(Action::AcceptRepeats(accept)).await?;
    cancel(stage).await
}

async fn a_forgotten_object_ends_its_attempt(stage: &Stage) -> Result<()> {
    let object = payment_id(stage);
    leave_attempt_open(stage, &object).await?;
    stage.wait_ms(FLIGHT_MS).await;
    stage
        .client
        .forget_provider_object(&stage.invoice, &object, EVIDENCE)
        .await?;
    cancel(stage).await
}

async fn a_resolved_debit_can_fail(stage: &Stage) -> Result<()> {
    let charged = Charged {
        reference: payment_id(stage),
        ..Charged::default()
    };
    let resolve = v1::ResolveChargeRequest {
        invoice_id: stage.invoice.clone(),
        idempotency_key: leave_attempt_open(stage, &payment_id(stage)).await?,
        word: Some(Word::Charged(charged)),
        evidence: EVIDENCE.to_owned(),
    };
    stage.act(Action::Resolve(resolve)).await?;
    stage.expect(InvoiceStatus::Paid, None).await?;
    let failed = news(stage, PaymentNews::Failed);
    stage.client.report_on_payment(failed).await?;
    Ok(())
}

async fn a_bank_gives_a_part_of_a_dispute_back(stage: &Stage) -> Result<()> {
    let mut lowered = news(stage, PaymentNews::DisputeLowered);
    lowered.entry_id = pay_and_take_back(stage, EntryKind::Dispute, 80).await?;
    lowered.amount_minor = 30;
    stage.client.report_on_payment(lowered).await?;
    let known = stage.client.get_balance(&stage.invoice, false).await?;
    let balance = known.balance.unwrap_or_default();
    ensure!(balance.disputed_minor == 30, "{balance:?}");
    Ok(())
}

async fn a_workers_failed_refund_is_listed(stage: &Stage) -> Result<()> {
    let mut failed = news(stage, PaymentNews::RefundFailed);
    failed.entry_id = pay_and_take_back(stage, EntryKind::Refund, 30).await?;
    stage.client.report_on_payment(failed).await?;
    Ok(())
}
