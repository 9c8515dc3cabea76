//! Waits for the end of a month, and judges it by the provider's books. Changes no invoice.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use billing_client::Client;
use billing_client::v1::{ChargeReason, OwnInvoice};
use billing_testkit::harness::own_charges::TOTAL_MINOR;
use futures::{StreamExt, TryStreamExt, stream};
use tokio::time::sleep;

use super::Plan;
use super::provider::{Customer, Provider};

const POLL_EVERY: Duration = Duration::from_millis(200);
/// Ends the wait before the step's time limit does, so that the error names the invoice.
const SETTLE_TIME_MAX: Duration = Duration::from_secs(400);
const READS_AT_ONCE: usize = 16;
/// A request needs one call of the handler, and its look-up or its check another. The third is for
/// calls that a pause or a fail-over makes useless. A loop that polls would need many more.
const CALLS_PER_REQUEST_MAX: usize = 3;

/// Returns the invoices, once each of them is paid or listed.
pub async fn wait_until_settled(ledger: &Client, ids: &[String]) -> Result<Vec<OwnInvoice>> {
    let started = Instant::now();
    loop {
        // One read at a time leaves the CPU to the instances.
        for id in ids {
            let mut invoice = ledger.get_own_invoice(id).await?;
            while !is_settled(&invoice) {
                ensure!(
                    started.elapsed() < SETTLE_TIME_MAX,
                    "neither paid nor listed after {SETTLE_TIME_MAX:?}: {invoice:?}"
                );
                sleep(POLL_EVERY).await;
                invoice = ledger.get_own_invoice(id).await?;
            }
        }
        // A late report may have ended a listing meanwhile.
        let invoices: Vec<_> = stream::iter(ids)
            .map(|id| ledger.get_own_invoice(id))
            .buffered(READS_AT_ONCE)
            .try_collect()
            .await?;
        if invoices.iter().all(is_settled) {
            return Ok(invoices);
        }
    }
}

fn is_settled(invoice: &OwnInvoice) -> bool {
    is_paid(invoice) || invoice.needs_person
}

fn is_paid(invoice: &OwnInvoice) -> bool {
    let state = invoice.state.as_ref();
    state.is_some_and(|state| state.reason() == ChargeReason::Paid)
}

/// Returns the month's figures. Fails unless each invoice is paid once or listed, and only the
/// kills and the customers who never pay can explain the number of listed ones.
pub fn judge(
    plan: &Plan,
    invoices: &[OwnInvoice],
    provider: &mut Provider<'_>,
    calls: usize,
) -> Result<String> {
    provider.end_all_debits();
    for invoice in invoices {
        judge_one(invoice, &provider.books.kept_of(&invoice.invoice_id))?;
    }
    let listed: Vec<_> = invoices
        .iter()
        .filter(|invoice| invoice.needs_person)
        .map(|invoice| &invoice.invoice_id)
        .collect();
    let customers = (0..plan.invoices).map(Customer::of);
    let never_paying = customers.filter(|customer| customer.never_pays()).count();
    let listed_max = never_paying + plan.kills.len() * plan.handlers;
    let requests = provider.requests;
    let failures = provider.outage_failures;
    let figures = format!(
        "{} paid, {} listed, {calls} calls of the handler, {requests} requests, {failures} lost in \
         the outage",
        invoices.len() - listed.len(),
        listed.len(),
    );
    ensure!(
        listed.len() <= listed_max,
        "more than {listed_max} invoices are listed: {figures}: {listed:?}"
    );
    ensure!(
        (requests..=requests * CALLS_PER_REQUEST_MAX).contains(&calls),
        "the calls do not fit the requests: {figures}"
    );
    ensure!(
        plan.kills.iter().all(|kill| kill.at <= requests)
            && failures >= plan.outage.failures_min
            && provider.failed_look_ups == plan.outage.failed_look_ups,
        "the month has ended before one of its faults: {figures}"
    );
    Ok(figures)
}

/// `kept` has the amounts of the invoice's successful payments at the provider.
fn judge_one(invoice: &OwnInvoice, kept: &[i64]) -> Result<()> {
    ensure!(
        kept.len() <= 1,
        "charged twice: the provider has kept {kept:?} for {invoice:?}"
    );
    // A look-up finds each payment here, so a listed invoice cannot hide one.
    let owed: &[i64] = if invoice.needs_person {
        &[]
    } else {
        &[TOTAL_MINOR]
    };
    ensure!(
        kept == owed && invoice.paid_minor == kept.iter().sum::<i64>(),
        "the provider has kept {kept:?}, but the ledger has {invoice:?}"
    );
    Ok(())
}
