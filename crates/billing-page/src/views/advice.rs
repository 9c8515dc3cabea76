//! What a clerk does next about an invoice, in words and as buttons. `billing-explain` has the same
//! steps as commands.

use billing_explain::facts::{InvoiceFacts, StepFacts};
use billing_explain::story;
use billing_explain::text::clean;
use billing_proto::v1::{InvoiceStatus, NextStepKind};
use maud::{Markup, html};

use super::buttons::button;
use crate::actions::{Action, next_actions};
use crate::form::split_invoices;
use crate::visit::{Visit, invoice_url};

/// Renders what happens next or what to do. An operator also gets a button for each action that
/// fits, starting with the actions that answer the next step.
pub fn advice(visit: &Visit<'_>, state: &InvoiceFacts) -> Markup {
    let remedy = match state.api_status() {
        InvoiceStatus::Failed => "an operator can retry it.",
        _ => "an operator can requeue it.",
    };
    let text = match state.step() {
        Some(step) => {
            let open = story::open_at_provider(state).unwrap_or_default();
            format!("{open} {}", step_in_words(state, &step))
        }
        None => story::next_step(state, visit.now_ms, &visit.zone, remedy),
    };
    let step = state.step().unwrap_or_default();
    let other_invoice = step.other_invoice_id();
    let fits = |action: &Action| visit.is_operator() && action.fits(state);
    let next: Vec<_> = next_actions(state).iter().copied().filter(fits).collect();
    let others = Action::ALL.into_iter().filter(fits);
    let id = state.invoice_id();
    html! {
        p.outlook {
            (clean(text.trim_start()))
            @if !other_invoice.is_empty() {
                " " a href=(invoice_url(other_invoice)) { "Show " (other_invoice) }
            }
        }
        div #next-actions .buttons { @for action in &next { (button(visit, *action, id)) } }
        div #other-actions .buttons {
            @for action in others { @if !next.contains(&action) { (button(visit, action, id)) } }
        }
    }
}

fn step_in_words(state: &InvoiceFacts, step: &StepFacts) -> String {
    // A reference may be a customer's text from a bank statement. It must not read as advice.
    let entry = format!("\"{}\"", step.entry_id());
    let offers = |action| next_actions(state).contains(&action);
    match step.kind {
        NextStepKind::ResolveAttempt if offers(Action::Requeue) => {
            "Requeue the invoice to charge it, or cancel it.".into()
        }
        NextStepKind::ResolveAttempt => {
            "Search the provider's records for the idempotency key. Then say whether the customer \
             was charged."
                .into()
        }
        NextStepKind::Refund => refund(state, step),
        NextStepKind::ConfirmOrStrike => {
            let first = match state.partial_excess(step) {
                Some(excess) => format!(
                    "That can keep {} too much, so first refund what your books show as not owed.",
                    state.amount_text(excess)
                ),
                None => "After that, billingd might not charge the rest, so first record money \
                         that came another way."
                    .to_owned(),
            };
            format!(
                "If {entry} belongs to this invoice, confirm it. {first} If it does not belong \
                 here, strike it, and record it where it belongs or pay it back."
            )
        }
        NextStepKind::ListPayment if offers(Action::Confirm) => format!(
            "The table's row is closed. Compare {entry} with your books, and refund only \
             what was not owed. Then confirm it."
        ),
        NextStepKind::ListPayment => format!(
            "Book {entry} and any dispute in the table, unless the row's open amount counts them \
             already. If the table lists no payments, say here that the row counts the payment. If \
             it pays something else, strike it."
        ),
        NextStepKind::CheckDispute if state.row_closed => format!(
            "Book the dispute {entry} in the table, and a worker reads the new amount. Only if the \
             table has booked it, and the row is paid all the same, requeue the invoice. That \
             charges nothing."
        ),
        NextStepKind::CheckDispute => format!(
            "If the row's amount includes the dispute {entry}, requeue the invoice. If not, book \
             the dispute in the table, and a worker reads the new amount."
        ),
        NextStepKind::RecordLostEntries => format!(
            "A restore has lost transfers or credit notes of {}, which billingd does not charge. \
             Record each of them again. If the debt was lowered instead, repeat that correction.",
            state.amount_text(step.amount.cast_signed())
        ),
        NextStepKind::StateDebt if step.entry.is_none() => {
            let typed = state.last_typed_entry();
            let strike = typed
                .map(|typed_entry| format!(" If the id is wrong, strike \"{}\".", typed_entry.id));
            format!(
                "If the invoice comes from an application or from an open row of a table, wait for \
                 it. Otherwise state the whole debt here.{}",
                strike.unwrap_or_default()
            )
        }
        NextStepKind::StateDebt => format!(
            "{entry} took more than the debt, so a restore may have lost a correction. {}",
            if offers(Action::StateDebt) {
                "State the debt as your books have it, even if it is the same."
            } else {
                "If your books ask for more, the application must correct the debt. If they \
                     ask for less, refund the excess. If they agree with the payments, confirm it."
            }
        ),
        NextStepKind::SplitPayment | NextStepKind::TakeShare => format!(
            "Find out how much of {entry} is for invoice {}, and split the payment.",
            split_invoices(state).1
        ),
        _ => "This node does not know the next step. Open the page of an upgraded node.".into(),
    }
}

fn refund(state: &InvoiceFacts, step: &StepFacts) -> String {
    let (payment, minor) = state.refund_for(step);
    let sum = state.amount_text(minor);
    let mut sentences = Vec::new();
    if state.may_be_rest() {
        let check = "First check that the amount here is the whole invoice, and not what was left \
                     after a payment.";
        sentences.push(check.to_owned());
    }
    if !state.is_at_stripe(payment) && state.may_lose_payment() {
        sentences.push("If Stripe shows an open dispute, wait for its end.".to_owned());
    }
    sentences.push(if state.is_at_stripe(payment) {
        format!(
            "Refund {sum} of \"{payment}\" at Stripe, unless Stripe shows that refund already. It \
             appears here after Stripe's webhook or a reconciliation with --fix. Without these, \
             record it here, with Stripe's id of the refund."
        )
    } else {
        format!("Pay {sum} of \"{payment}\" back to the customer, then record the refund.")
    });
    if Action::Keep.fits(state) {
        sentences.push("Or keep the excess.".to_owned());
    }
    sentences.join(" ")
}
