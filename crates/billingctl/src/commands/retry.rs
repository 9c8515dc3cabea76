//! `billingctl invoice retry`: finds the invoices that `--status` and `--customer` name, and goes
//! on with the others when the cluster refuses one.

use std::collections::BTreeMap;

use billing_client::{Client, Failure, Rejection};
use billing_explain::balance::DEFAULT_METHOD;
use billing_explain::decline::retry_repeats_decline;
use billing_explain::facts::InvoiceFacts;
use billing_proto::balance::BALANCES_MAX;
use billing_proto::v1::InvoiceStatus;
use billing_sheets::Totals;
use billing_types::InvoiceId;
use futures::{StreamExt, TryStreamExt, stream};

use super::context::{Context, call_each, list_request};
use crate::{
    args::Retry,
    cluster::invoices,
    failure::{Exit, Problem, or_rejection},
    output::{
        Json, Row,
        invoice::changed,
        json::{object, status},
    },
    refusal::explained,
    text::{counted, counted_was, id_argument},
};

/// What an operator does instead of a retry that would repeat a final decline.
const USE_OTHER_METHOD: &str = "make a new method the customer's default and run billingctl \
    invoice retry --default-method, or let the application charge another method or offer pay-now";

/// One of several invoices.
struct Retried {
    invoice_id: String,
    answer: Result<InvoiceStatus, Rejection>,
}

impl Retried {
    /// Empty: it was refused.
    fn status(&self) -> String {
        self.answer
            .as_ref()
            .map_or_else(|_| String::new(), |now| status(*now))
    }

    /// The reason of a refusal. Empty: it was not refused.
    fn refused(&self) -> String {
        let rejection = self.answer.as_ref().err();
        rejection
            .map(|rejection| explained(rejection).what)
            .unwrap_or_default()
    }
}

impl Row for Retried {
    const HEADERS: &'static [&'static str] = &["INVOICE", "STATUS", "REFUSED"];
    fn cells(&self) -> Vec<String> {
        vec![self.invoice_id.clone(), self.status(), self.refused()]
    }
    fn json(self) -> Json {
        let status = self.status();
        let refused = self.refused();
        object! { invoice_id: self.invoice_id, status, refused }
    }
}

/// Retries the named invoices, or the invoices that `--status` and `--customer` select, and says
/// first which payment method each uses. A selection needs a confirmation, and skips FAILED
/// invoices with a struck or disputed payment, invoices in the hour after an undo, and those for
/// which a retry would answer a question.
pub async fn run(mut context: Context<'_, '_>, retry: Retry) -> Result<Exit, Problem> {
    let Retry {
        invoice_ids,
        status: wanted,
        customer,
        reason,
        yes,
        default_method,
    } = retry;
    let client = context.cluster.client().await?;
    let reason = reason.unwrap_or_default();
    if !default_method {
        refuse_declined_methods(&client, &invoice_ids).await?;
    }
    say_methods(&mut context, &client, &invoice_ids, default_method).await;
    if let [invoice_id] = invoice_ids.as_slice() {
        let now = retry_one(&client, invoice_id, &reason, default_method).await?;
        return context.print(changed(invoice_id.clone(), now));
    }
    if !invoice_ids.is_empty() {
        return retry_all(context, invoice_ids, &reason, default_method).await;
    }
    let customer = customer.unwrap_or_default();
    let mut found = MatchingInvoices::default();
    let mut counts = Vec::new();
    for (status, name) in [
        (InvoiceStatus::Failed, "FAILED"),
        (InvoiceStatus::Pending, "PENDING"),
    ] {
        if wanted.is_none_or(|wanted| InvoiceStatus::from(wanted) == status) {
            let before = found.invoice_ids.len();
            find(&client, status, &customer, default_method, &mut found).await?;
            counts.push(format!("{} {name}", found.invoice_ids.len() - before));
        }
    }
    let MatchingInvoices {
        invoice_ids,
        open,
        struck,
        just_corrected,
        maybe_paid,
        declined_for_good,
    } = found;
    if declined_for_good > 0 {
        context.say(&format!(
            "skipped {} whose named payment method is declined for good; {USE_OTHER_METHOD}",
            counted(declined_for_good, "invoice")
        ));
    }
    if maybe_paid > 0 {
        context.say(&format!(
            "skipped {} with a payment in question; to charge one anyway, pass its id",
            counted(maybe_paid, "invoice")
        ));
    }
    if just_corrected > 0 {
        context.say(&format!(
            "skipped {} with an undo or a correction in the last hour; to charge one now, pass its id",
            counted(just_corrected, "invoice")
        ));
    }
    if struck > 0 {
        context.say(&format!(
            "skipped {} with a struck or disputed payment: money may have gone back to the customer; to charge one anyway, pass its id",
            counted(struck, "FAILED invoice")
        ));
    }
    say_methods(&mut context, &client, &invoice_ids, default_method).await;
    if !yes && !invoice_ids.is_empty() {
        context.confirm_many(&format!(
            "this lets workers or applications charge {open} in {} now: {}",
            counted(invoice_ids.len() as u64, "invoice"),
            counts.join(", ")
        ))?;
    }
    retry_all(context, invoice_ids, &reason, default_method).await
}

/// Fails if a plain retry of one of these invoices would repeat a final decline.
pub async fn refuse_declined_methods(
    client: &Client,
    invoice_ids: &[String],
) -> Result<(), Problem> {
    let states = client.get_balances(&valid_ids(invoice_ids), false).await?;
    let declined = states
        .into_iter()
        .flatten()
        .map(InvoiceFacts::from)
        .find(retry_repeats_decline);
    let Some(state) = declined else {
        return Ok(());
    };
    let what = format!(
        "invoice {} would be charged with {}, and that method is declined for good",
        state.invoice_id(),
        state.retry_method()
    );
    Err(Problem::refused(what, USE_OTHER_METHOD))
}

/// Leaves out each wrong id. The retry refuses it, and goes on with the others.
fn valid_ids(invoice_ids: &[String]) -> Vec<&str> {
    invoice_ids
        .iter()
        .map(String::as_str)
        .filter(|id| InvoiceId::new(id).is_ok())
        .collect()
}

async fn retry_one(
    client: &Client,
    invoice_id: &str,
    reason: &str,
    default_method: bool,
) -> Result<InvoiceStatus, Failure> {
    if default_method {
        client.retry_with_default_method(invoice_id, reason).await
    } else {
        client.retry_invoice(invoice_id, reason).await
    }
}

/// Says which payment method the retry of each open invoice uses, and which invoices wait for their
/// total.
async fn say_methods(
    context: &mut Context<'_, '_>,
    client: &Client,
    invoice_ids: &[String],
    default_method: bool,
) {
    let ids = valid_ids(invoice_ids);
    let parts = stream::iter(ids.chunks(BALANCES_MAX)).then(|ids| client.get_balances(ids, false));
    let found = parts.map_ok(|part| stream::iter(part.into_iter().flatten()).map(Ok::<_, Failure>));
    let mut states = Box::pin(found.try_flatten().map_ok(InvoiceFacts::from));
    let mut by_method = BTreeMap::<_, Vec<_>>::new();
    while let Some(state) = states.next().await {
        let Ok(state) = state else {
            context.say("the payment methods could not be read");
            return;
        };
        if state.open_minor() <= 0 {
            continue;
        }
        if state.awaits_total() {
            context.say(&format!(
                "note: invoice {} is not charged until the question about its total is answered: \
                 billingctl invoice explain {}",
                state.invoice_id(),
                id_argument(state.invoice_id())
            ));
        }
        let method = match state
            .named_method()
            .filter(|_| state.open_attempt.is_none())
        {
            Some(_) if default_method => DEFAULT_METHOD.to_owned(),
            Some(_) => state.retry_method() + "; --default-method uses the customer's default",
            None => state.retry_method(),
        };
        if let Some(deferral) = state.deferral() {
            let id = state.invoice_id();
            context.say(&format!(
                "{id} is deferred until {}, and a retry does not change that",
                deferral.day
            ));
        }
        by_method
            .entry(method)
            .or_default()
            .push(state.invoice_id().to_owned());
    }
    for (method, ids) in by_method {
        let invoices = match ids.as_slice() {
            [only] => only.clone(),
            all => counted(all.len() as u64, "invoice"),
        };
        context.say(&format!("payment method for {invoices}: {method}"));
    }
}

/// Invoices found by status and customer.
#[derive(Default)]
struct MatchingInvoices {
    /// FAILED, or waiting for the next attempt.
    invoice_ids: Vec<String>,
    /// Their open amounts, without those in question.
    open: Totals,
    /// How many FAILED invoices were skipped because of a struck or disputed payment.
    struck: u64,
    /// How many were skipped in the hour after an undo or a correction.
    just_corrected: u64,
    /// How many were skipped because a worker asks whether a payment has paid them.
    maybe_paid: u64,
    /// How many were skipped because a plain retry would repeat a final decline.
    declined_for_good: u64,
}

async fn find(
    client: &Client,
    status: InvoiceStatus,
    customer_id: &str,
    default_method: bool,
    found: &mut MatchingInvoices,
) -> Result<(), Problem> {
    let mut request = list_request(status, false);
    request.customer_id = customer_id.to_owned();
    let mut invoices = Box::pin(invoices(client, request));
    while let Some(state) = invoices.next().await.transpose()? {
        let failed = status == InvoiceStatus::Failed;
        if !state.is_submitted() {
            // It was never submitted: a payment was reported for its id, and there is nothing to
            // charge.
        } else if state.deferral().is_some() {
            // Its customer has promised the money, so only a retry by id schedules a charge.
        } else if !state.payments_in_question().is_empty() {
            found.maybe_paid += 1;
        } else if !default_method && retry_repeats_decline(&state) {
            found.declined_for_good += 1;
        } else if failed && state.lost_a_payment() {
            found.struck += 1;
        } else if state.grace_ms() > 0 {
            found.just_corrected += 1;
        } else if failed || state.next_attempt_in_ms > 0 {
            found.invoice_ids.push(state.invoice_id().to_owned());
            if let Some(currency) = state.currency {
                let open = state.to_collect().map_or(0, i64::unsigned_abs);
                found.open.add(state.invoice_id(), open, currency);
            }
        }
    }
    Ok(())
}

/// Goes on after a refusal. Stops at an error, and the printed rows show which invoices were
/// retried.
async fn retry_all(
    mut context: Context<'_, '_>,
    invoice_ids: Vec<String>,
    reason: &str,
    default_method: bool,
) -> Result<Exit, Problem> {
    let client = &context.cluster.client().await?;
    let retry = |invoice_id: String| async move {
        let answer = or_rejection(retry_one(client, &invoice_id, reason, default_method).await)?;
        Ok::<_, Problem>(Retried { invoice_id, answer })
    };
    let mut rows = Vec::new();
    let outcome = call_each(invoice_ids, retry, |retried| rows.push(retried)).await;
    let refused = rows.iter().filter(|row| row.answer.is_err()).count();
    let retried = rows.len() - refused;
    let empty = match outcome {
        Ok(()) => "no invoice waits to be tried again.",
        Err(_) => "no invoice was retried.",
    };
    context
        .printer()
        .rows("invoices", rows, outcome.is_err(), empty)?;
    outcome.map_err(|problem| match retried {
        0 => problem,
        _ => Problem::unknown(
            format!("{retried} retried before this error: {}", problem.what()),
            "repeat the command for the other invoices",
        ),
    })?;
    if refused == 0 {
        return Ok(Exit::Done);
    }
    let invoices = counted_was(refused as u64, "invoice");
    Err(Problem::refused(format!("{invoices} not retried"), ""))
}
