//! `billingctl invoice cancel`. While a charge attempt is open, a worker cancels the payment at the
//! provider first, and the money may move before that: the exit code is 0 only for CANCELLED.

use billing_proto::v1::{GetInvoiceResponse, InvoiceStatus};

use super::{
    bulk::{self, Action},
    cancellation::{has_open_payment, outcome, send},
    context::Context,
};
use crate::{
    args::Cancel,
    failure::{Exit, Problem},
    output::{
        invoice::{self, review_next},
        json::status,
    },
    text::{quoted, span},
};

pub async fn run(mut context: Context<'_, '_>, cancel: Cancel) -> Result<Exit, Problem> {
    let Cancel {
        selection,
        reason,
        wait,
    } = cancel;
    let Some(invoice_id) = selection.single() else {
        return bulk::run(context, &selection, Action::Cancel(&reason.reason), wait).await;
    };
    let client = context.cluster.client().await?;
    let now = send(&client, &invoice_id, &reason.reason).await?;
    if now == InvoiceStatus::Cancelled {
        return context.print(invoice::changed(invoice_id, now));
    }
    if !wait.is_zero() {
        let patience = span(u64::try_from(wait.as_millis()).unwrap_or(u64::MAX));
        context.say(&format!(
            "a worker cancels the payment at the provider; waiting for it, {patience} at most"
        ));
    }
    let state = outcome(&context.cluster, &*context.env.clock, &invoice_id, wait).await?;
    context.print(invoice::changed(invoice_id.clone(), state.status))?;
    verdict(&invoice_id, &state)
}

fn verdict(invoice_id: &str, state: &GetInvoiceResponse) -> Result<Exit, Problem> {
    let id = quoted(invoice_id);
    match state.status() {
        InvoiceStatus::Cancelled => Ok(Exit::Done),
        InvoiceStatus::Paid => Err(Problem::refused(
            format!(
                "invoice {invoice_id} is PAID: the money moved before the payment could be cancelled"
            ),
            format!(
                "refund it at the provider, then: billingctl charge strike {id} --reference {} --evidence TEXT",
                quoted(&state.charge_reference)
            ),
        )),
        open if has_open_payment(open) => Err(Problem::unknown(
            format!(
                "invoice {invoice_id} has an open payment: a worker cancels it at the provider first, and the money may move before that"
            ),
            format!(
                "see whether it ends CANCELLED or PAID: billingctl invoice get {id}; or repeat this with --wait 2m"
            ),
        )),
        InvoiceStatus::Review => Err(Problem::unknown(
            format!("no worker can find out what became of the payment of invoice {invoice_id}"),
            review_next(state),
        )),
        _ => Err(Problem::refused(
            format!(
                "invoice {invoice_id} is now {}: a worker or another operator changed it",
                status(state.status)
            ),
            format!("see what happened: billingctl invoice history {id}"),
        )),
    }
}
