//! `billingctl invoice cancel`. While a charge attempt is open, a worker cancels the payment at the
//! provider first, and the money may move before that: the exit code is 0 only for CANCELLED.

use billing_client::{Failure, Rejection};
use billing_explain::question::question;
use billing_proto::v1::{ActRequest, CancelAction, InvoiceStatus, act_request};

use super::charge::confirm_in_terminal;
use super::{
    act::{self, say_next},
    bulk::{self, Action},
    cancellation::{has_open_payment, outcome, send},
    context::Context,
    entry::{read_invoice, with_advice_for_unknown},
};
use crate::{
    args::Cancel,
    failure::{Exit, Problem},
    output::{
        InvoiceFacts,
        invoice::{self, advice_for},
        json::status,
    },
    refusal::after_payment,
    text::{id_argument, span},
};

/// Cancels one invoice, or the many that a file or a filter selects. With `--wait`, waits until a
/// worker has cancelled an open payment. With `--even-if-unknown`, also cancels an id whose debt is
/// not stated yet.
pub async fn run(mut context: Context<'_, '_>, cancel: Cancel) -> Result<Exit, Problem> {
    let Cancel {
        selection,
        reason,
        wait,
        even_if_unknown,
    } = cancel;
    let Some(invoice_id) = selection.single() else {
        return bulk::run(context, &selection, Action::Cancel(&reason.reason), wait).await;
    };
    let client = context.cluster.client().await?;
    let cluster = context.cluster;
    let now = if even_if_unknown
        && read_invoice(cluster, &invoice_id, true)
            .await?
            .awaits_debt()
    {
        let mut action = CancelAction::new(&invoice_id, &reason.reason);
        action.even_if_unknown = true;
        act::send(&client, act_request::Action::Cancel(action)).await?
    } else {
        match send(&client, &invoice_id, &reason.reason).await {
            Err(Failure::Rejected(Rejection::InvalidArgument { field, bound }))
                if field == "confirmed" =>
            {
                confirm_in_terminal(&mut context, bound.trim_start_matches("true: "))?;
                let action = CancelAction::new(&invoice_id, &reason.reason);
                let mut confirmed = ActRequest::new(act_request::Action::Cancel(action));
                confirmed.confirmed = true;
                client.act(confirmed).await?
            }
            sent => sent.map_err(with_advice_for_unknown)?,
        }
    };
    if now == InvoiceStatus::Cancelled {
        // It is cancelled, whether or not it can be read now.
        let state = context.cluster.invoice(&invoice_id).await.ok();
        if wait.is_zero() || state.as_ref().is_some_and(|state| !state.closing_object) {
            context.print(invoice::changed(invoice_id, now))?;
            if let Some(state) = state.filter(|state| state.api_status() == now) {
                say_what_is_kept(&mut context, &state);
                say_next(&mut context, &state);
            }
            return Ok(Exit::Done);
        }
    }
    if !wait.is_zero() {
        let patience = span(u64::try_from(wait.as_millis()).unwrap_or(u64::MAX));
        context.say(&format!(
            "waiting until the open payment has ended, {patience} at most"
        ));
    }
    let state = outcome(context.cluster, &*context.env.clock, &invoice_id, wait).await?;
    context.print(invoice::changed(
        invoice_id.clone(),
        state.invoice_message().status,
    ))?;
    say_what_is_kept(&mut context, &state);
    verdict(&invoice_id, &state)
}

fn say_what_is_kept(context: &mut Context<'_, '_>, state: &InvoiceFacts) {
    let kept = state.net_paid_minor();
    if kept > 0 && state.api_status() == InvoiceStatus::Cancelled {
        let kept = state.amount_text(kept);
        context.say(&format!(
            "note: the {kept} that the customer has paid are not refunded"
        ));
    }
}

fn verdict(invoice_id: &str, state: &InvoiceFacts) -> Result<Exit, Problem> {
    let id = id_argument(invoice_id);
    match state.api_status() {
        InvoiceStatus::Cancelled if state.closing_object => Err(Problem::unknown(
            format!(
                "invoice {invoice_id} is CANCELLED, but no worker has cancelled {} yet, so the customer can still pay it",
                state.object_id()
            ),
            "check that a worker runs: billingctl doctor",
        )),
        InvoiceStatus::Cancelled => Ok(Exit::Done),
        InvoiceStatus::Paid => Err(Problem::refused(
            format!(
                "invoice {invoice_id} is PAID: the money moved before the payment could be cancelled"
            ),
            after_payment(invoice_id),
        )),
        _ if state.has_own_charges() && state.open_attempt.is_some() => Err(Problem::unknown(
            format!(
                "the application may have charged invoice {invoice_id}, so the cancellation waits for that outcome"
            ),
            format!("see how it ends, or what it needs: billingctl invoice get {id}"),
        )),
        open if has_open_payment(open) => Err(Problem::unknown(
            format!(
                "invoice {invoice_id} has an open payment: a worker cancels it at the provider first, and the money may move before that"
            ),
            format!(
                "see whether it ends CANCELLED, or the money has moved: billingctl invoice get {id}; or repeat this with --wait 2m"
            ),
        )),
        InvoiceStatus::Review if state.open_attempt.is_none() && state.has_money() => {
            Err(Problem::refused(
                format!(
                    "the money moved before the payment of invoice {invoice_id} could be cancelled: {}",
                    question(state).trim_end_matches('.')
                ),
                advice_for(state),
            ))
        }
        InvoiceStatus::Review => Err(Problem::unknown(
            format!("no worker can find out what became of the payment of invoice {invoice_id}"),
            advice_for(state),
        )),
        _ => Err(Problem::refused(
            format!(
                "invoice {invoice_id} is now {}: a worker or another operator changed it",
                status(state.invoice_message().status)
            ),
            format!("see what happened: billingctl invoice history {id}"),
        )),
    }
}
