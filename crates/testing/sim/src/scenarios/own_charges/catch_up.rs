//! Tells a restored ledger what it has lost, by "Before you allow charges" in
//! docs/operate/backup.md. Uses only the application's records and the provider's export.
//!
//! `billingctl` does not run in the simulation, so this file turns the export into news as
//! `billingctl charge resolve --file` does.

use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use billing_client::{Client, Failure, OwnEntry, PaymentNews, Rejection};

use super::books::{Payment, Status};
use super::company::Company;
use super::debt::{Debt, FEE};
use super::events::Event;
use super::judge::{Verdict, read_verdicts};
use super::setup::{CURRENCY, date_of, failure, news_of};
use crate::scenarios::steps::insist;
use crate::world::World;

/// Step 2: the application states these invoices with their versions and cancellations. Returns the
/// invoices that the ledger has refused.
pub fn state_invoices(
    world: &mut World,
    company: &Arc<Company>,
    debts: Vec<Debt>,
) -> Result<Vec<Debt>> {
    let mut refused = Vec::new();
    for debt in debts {
        let shared = company.clone();
        let stated = debt.clone();
        let answer = insist(world, "state an invoice", async move |client| {
            keep_refusal(state(&client, &shared, &stated).await)
        })?;
        if let Err(rejection) = answer {
            world.note(format_args!("{} is refused: {rejection}", debt.id));
            refused.push(debt);
        }
    }
    Ok(refused)
}

/// The manual's function `state`.
async fn state(client: &Client, company: &Company, debt: &Debt) -> Result<(), Failure> {
    let has_fee = company.has_fee(debt);
    let submission = debt.submission(&debt.setups[0], has_fee);
    client.submit_own_invoice(submission).await?;
    if has_fee {
        company.note_told(debt);
    }
    if company.is_cancelled(debt) {
        client.cancel_own_invoice(&debt.id, "void").await?;
    }
    Ok(())
}

/// Makes a refusal the result of a request, so that only other failures are retried.
fn keep_refusal<T>(answer: Result<T, Failure>) -> Result<Result<T, Rejection>, Failure> {
    match answer {
        Ok(answer) => Ok(Ok(answer)),
        Err(Failure::Rejected(rejection)) => Ok(Err(rejection)),
        Err(failure) => Err(failure),
    }
}

/// The provider's payments at one moment, the oldest of each invoice first.
pub struct Export(Vec<Payment>);

impl Export {
    /// Exports all payments of these invoices, because a run is shorter than the manual's 30 days.
    pub fn take(company: &Company, debts: &[Debt]) -> Export {
        let mut payments = Vec::new();
        for debt in debts {
            payments.extend_from_slice(company.provider.books(debt).payments());
        }
        Export(payments)
    }

    /// Step 3: records each payment. Fails if the ledger refuses a line.
    pub fn load(&self, world: &mut World, company: &Company) -> Result<()> {
        if self.0.is_empty() {
            return Ok(());
        }
        let ids = self.0.iter().map(|payment| payment.invoice.clone());
        let verdicts = read_verdicts(world, ids.collect())?;
        let debts = company.debts();
        for (payment, verdict) in self.0.iter().zip(&verdicts) {
            let id = &payment.id;
            let debt = debts.iter().find(|debt| debt.id == payment.invoice);
            let debt = debt.context("a payment without an invoice")?;
            world.note(format_args!("export: {id} is {:?}", payment.status()));
            for news in news_in_export(payment, debt, verdict) {
                let answer = insist(world, "load the export", async move |client| {
                    keep_refusal(client.report_payment(news.clone()).await)
                })?;
                answer.with_context(|| format!("a line of {id} is refused"))?;
            }
        }
        Ok(())
    }

    /// Step 6: waits until this export's running debits have ended, and loads them from a new
    /// export. Leaves out those whose end a webhook reports.
    pub fn load_ended_debits(&self, world: &mut World, company: &Company) -> Result<()> {
        let mut ended = Vec::new();
        for debt in company.debts() {
            let running = self.0.iter().filter(|payment| {
                payment.invoice == debt.id
                    && payment.status().is_running()
                    && debt.webhooks.only_money_back
            });
            for debit in running {
                let end_of_debit = || {
                    let books = company.provider.books(&debt);
                    let now = books.payments().iter().find(|now| now.id == debit.id);
                    now.filter(|now| !now.status().is_running()).cloned()
                };
                world.wait_until("a debit ends", |_| end_of_debit().is_some())?;
                ended.extend(end_of_debit());
            }
        }
        Export(ended).load(world, company)
    }
}

/// Returns the news for a payment's lines: its newest status, and its returns, refunds and their
/// reversals. Only those and a first success have a date, and an export calls no failure final.
fn news_in_export(payment: &Payment, debt: &Debt, verdict: &Verdict) -> Vec<PaymentNews> {
    let mut all_news = Vec::new();
    let mut is_returned = false;
    for stage in payment.stages() {
        let is_newest = stage.changed_at() == payment.changed_at();
        let news = match stage.status() {
            Status::Succeeded if is_returned => news_of(&stage),
            Status::Succeeded if !is_newest && verdict.has_lost(&payment.id) => continue,
            Status::Succeeded
            | Status::Returned
            | Status::Refunded(_)
            | Status::Won
            | Status::RefundFailed => news_of(&stage).at(date_of(&stage, debt.date_step_ms)),
            _ if !is_newest => continue,
            Status::Pending | Status::WillRetry => news_of(&stage),
            Status::Failed | Status::FailedForGood => {
                PaymentNews::failed(&payment.invoice, &payment.id, failure())
            }
        };
        is_returned |= stage.status() == Status::Returned;
        all_news.push(news.reference(&payment.request.text));
    }
    all_news
}

/// Step 4: finds the invoices whose total has risen since the customer's payment began. The company
/// does not want such a fee, so the operator records a credit note for it.
///
/// The ledger refuses a note above the unpaid rest, and that rest is too low while one payment
/// counts under two ids. Such an invoice is listed, so the operator leaves its fee to the clerk.
/// Fails after any other refusal.
pub fn waive_late_fees(world: &mut World, company: &Company) -> Result<()> {
    let debts = company.debts();
    let ids = debts.iter().map(|debt| debt.id.clone()).collect();
    for (debt, verdict) in debts.iter().zip(read_verdicts(world, ids)?) {
        let books = company.provider.books(debt);
        let lacks_fee = |payment: &Payment| {
            payment.status().is_live() && verdict.total() == Some(payment.request.amount + FEE)
        };
        if !books.payments().iter().any(lacks_fee) {
            continue;
        }
        let id = debt.id.clone();
        let answer = insist(world, "waive a fee", async move |client| {
            let note = OwnEntry::new(&format!("waiver_{id}"), FEE.cast_signed(), CURRENCY);
            keep_refusal(client.record_own_credit_note(&id, note).await)
        })?;
        if let Err(rejection) = answer {
            let refusal = format!("the credit note of {} is refused: {rejection}", debt.id);
            let has_two_entries = verdict.invoice.charge_references.len() > 1;
            ensure!(verdict.is_listed && has_two_entries, refusal);
            world.note(format_args!("{refusal}"));
            continue;
        }
        company.note_fee_waived(debt);
        company.count(Event::LateFeeWaived, debt);
    }
    Ok(())
}
