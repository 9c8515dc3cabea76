//! The form on which an operator confirms an action. It never refreshes: the operator decides about
//! the invoice as the form shows it.

use axum::response::{IntoResponse, Redirect, Response};
use billing_core::limits::{ALL_PROVIDERS, EVIDENCE_BYTES_MAX, TEXT_BYTES_MAX};
use billing_explain::balance::{DEFAULT_METHOD, InvoiceState, entry_amount, kind_name};
use billing_explain::refusal::in_words;
use billing_explain::text::{clean, span};
use billing_proto::Failure;
use http::StatusCode;
use maud::{Markup, html};
use tonic::Status;

use super::parts::{badge, banner, fact, sentence};
use super::{
    buttons::wording,
    invoice::{facts, sum_facts},
    layout,
};
use crate::actions::{Action, ActionError, invoice_version, perform};
use crate::visit::{Fields, Visit, invoice_url};

/// Shows the form. If the operator has `confirmed` it, performs the action.
pub async fn show(visit: &Visit<'_>, form: &Fields, confirmed: bool) -> Result<Response, Status> {
    let action = Action::ALL
        .into_iter()
        .find(|action| action.name() == visit.query.get("do"));
    let action = action.ok_or_else(|| Status::not_found("there is no such action"))?;
    if !visit.is_operator() {
        return Err(Status::permission_denied(
            "this action needs the role operator",
        ));
    }
    let id = visit.query.get("id");
    let (state, back) = match action.has_invoice() {
        true => (Some(visit.api.invoice(id, true).await?), invoice_url(id)),
        false => (None, "/".to_owned()),
    };
    let version = state.as_ref().map(invoice_version).unwrap_or_default();
    let fits = state.as_ref().is_none_or(|state| action.fits(state));
    let error = if !fits || (confirmed && form.get("version") != version) {
        Some(ActionError::Stale)
    } else if confirmed {
        match perform(visit, action, form).await {
            Ok(()) => return Ok(Redirect::to(&format!("{back}#done")).into_response()),
            Err(error) => Some(error),
        }
    } else {
        None
    };
    let must_look_again = matches!(
        error,
        Some(ActionError::Stale | ActionError::Call(Failure::Unknown(_)))
    );
    let may_insist = matches!(error, Some(ActionError::SuspectReference(_)));
    let (code, alert) = error.map_or((StatusCode::OK, html! {}), explain);
    let (title, effect) = wording(action);
    let main = html! {
        form.card.dialog method="post" action=(visit.url) {
            h1 { (title) }
            div role="alert" { (alert) }
            @if must_look_again {
                p { a.button href=(back) { "See the present state" } }
            } @else {
                p { (effect) }
                @if let Some(state) = &state { (subject(action, id, state, form)) }
                @if action == Action::Resume && id != ALL_PROVIDERS {
                    dl.facts { (fact("Provider", id)) }
                }
                input type="hidden" name="version" value=(version);
                (inputs(action, form, may_insist))
                div.buttons {
                    button.primary {
                        (title)
                        @if let Some(sum) = state.as_ref().map(|state| amount(action, state)) {
                            ": " (id) @if !sum.is_empty() { ", " (sum) }
                        }
                    }
                    a.button href=(back) { "Go back" }
                }
            }
        }
    };
    Ok(layout::page(Some(visit), code, title, main))
}

/// The sum that the action charges, cancels or records. Empty: it has none of its own.
fn amount(action: Action, state: &InvoiceState) -> String {
    match action {
        Action::Strike | Action::Charged => String::new(),
        _ => state.money(state.uncancelled_minor()),
    }
}

/// The invoice that the operator decides about.
fn subject(action: Action, id: &str, state: &InvoiceState, form: &Fields) -> Markup {
    let look_up_in_ms = state
        .open_attempt
        .as_ref()
        .map_or(0, |open| open.look_up_in_ms);
    html! {
        dl.facts {
            (fact("Invoice", id))
            (sum_facts(state))
            div { dt { "Status" } dd { (badge(state.status())) } }
            (facts(state))
            @if action == Action::Retry { (fact("Payment method", &state.retry_method())) }
            @if action == Action::RetryWithDefault { (fact("Payment method", DEFAULT_METHOD)) }
        }
        @if state.lost_a_payment() {
            (banner("warn", "A payment was struck or disputed.",
                "Money may have gone back to the customer.", html! {}))
        }
        @if action == Action::NotCharged && look_up_in_ms > 0 {
            (banner("warn", "A request may still succeed.",
                &format!("Search the provider's records again in {}.", span(look_up_in_ms)),
                html! {}))
        }
        @if action == Action::Strike {
            fieldset {
                legend { "Entry to strike" }
                @for entry in state.entries().iter().filter(|entry| !entry.struck) {
                    @let payment = &entry.entry_id;
                    label.choice {
                        input type="radio" name="reference" value=(payment) required
                            checked[payment == form.get("reference")];
                        (clean(payment)) ", " (kind_name(entry.kind())) " " (entry_amount(entry))
                    }
                }
            }
        }
    }
}

fn inputs(action: Action, form: &Fields, may_insist: bool) -> Markup {
    let reference = form.get("reference").trim();
    let asks_evidence = matches!(
        action,
        Action::Allow | Action::Charged | Action::NotCharged | Action::Strike
    );
    html! {
        @if action.records_payment() {
            label {
                "Payment reference" small { "The payment's id at the provider or the bank." }
                input name="reference" value=(reference) required maxlength=(TEXT_BYTES_MAX)
                    autocomplete="off" autocapitalize="off" spellcheck="false";
            }
        }
        @if may_insist {
            label.choice {
                input type="checkbox" name="insist" value=(reference);
                "I have checked it. Record " (clean(reference)) " anyway."
            }
        }
        @if action.has_reason() {
            label {
                @if asks_evidence { "Evidence: what did you check, and where?" } @else { "Reason" }
                small { "The audit log keeps this text." }
                input name="reason" value=(form.get("reason")) required
                    maxlength=(EVIDENCE_BYTES_MAX) autocomplete="off";
            }
        }
    }
}

fn explain(error: ActionError) -> (StatusCode, Markup) {
    const REFUSED: &str = "Refused. Nothing was changed.";
    let (code, title, text) = match error {
        ActionError::Stale => (
            StatusCode::CONFLICT,
            "The invoice has changed since you saw it.",
            "This request did nothing. If you sent the form twice, \
             the first one may have worked."
                .into(),
        ),
        ActionError::Invalid(why) => (StatusCode::BAD_REQUEST, REFUSED, why),
        ActionError::SuspectReference(why) => (StatusCode::CONFLICT, REFUSED, why),
        ActionError::Call(Failure::Rejected(why)) => {
            (StatusCode::CONFLICT, REFUSED, sentence(&in_words(&why)))
        }
        ActionError::Call(Failure::NotApplied(status)) => (
            StatusCode::SERVICE_UNAVAILABLE,
            "Nothing was changed. You can try again.",
            sentence(status.message()),
        ),
        ActionError::Call(Failure::Unknown(status)) => (
            StatusCode::GATEWAY_TIMEOUT,
            "The change may have been made. Check before you repeat it.",
            sentence(status.message()),
        ),
    };
    (code, banner("bad", title, &text, html! {}))
}
