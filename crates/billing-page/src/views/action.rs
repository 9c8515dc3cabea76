//! The form on which an operator confirms an action. It never refreshes: the operator decides about
//! the invoice as the form shows it.

use axum::response::{IntoResponse, Redirect, Response};
use billing_explain::audience::Audience;
use billing_explain::balance::{DEFAULT_METHOD, entry_amount, entry_date};
use billing_explain::facts::EntryFacts;
use billing_explain::fields::details;
use billing_explain::journal::action_name;
use billing_explain::question::question;
use billing_explain::story;
use billing_explain::text::{clean, customer_name, span};
use billing_proto::Failure;
use billing_types::limits::ALL_PROVIDERS;
use http::StatusCode;
use maud::{Html, html};
use tonic::Status;

use super::balances::{balance, balances, rule_change};
use super::books::{both_books, entries};
use super::buttons::{effect_on, wording};
use super::inputs::{inputs, reason_input};
use super::parts::{banner, dispute_banners, fact, history};
use super::{layout, refusal::explain};
use crate::actions::Action;
use crate::error::ActionError;
use crate::form::Form;
use crate::perform::perform;
use crate::preview::{Preview, form_version, is_stale, new_entry, preview};
use crate::request::Request;
use crate::split::Split;
use crate::visit::{Fields, Visit, invoice_url, version_of};
use crate::warnings::warning;
use crate::words::{capitalized, entry_name};

/// assets/page.js gives the button the same text when a field changes the result.
const SHOW_PREVIEW: &str = "Show the new balance";
/// The answer to a stale form shows the events of this many audit records.
const NEW_RECORDS_MAX: u32 = 50;

/// Shows the form. If the operator has `posted` it and not only asked for the preview, performs the
/// action. After a success it redirects. Refuses a viewer without the role for the action.
pub async fn show(visit: &Visit<'_>, fields: &Fields, posted: bool) -> Result<Response, Status> {
    let name = visit.query.get("do");
    let is_named = |action: &Action| action.name() == name;
    let named = Action::ALL
        .into_iter()
        .find(is_named)
        .ok_or_else(|| Status::not_found("there is no such action"))?;
    if !named.is_allowed(visit) {
        return Err(Status::permission_denied(if visit.is_clerk() {
            "this action needs the role operator"
        } else {
            "a change needs the role operator or clerk"
        }));
    }
    if !named.has_invoice() {
        return show_for_cluster(visit, named, fields, posted).await;
    }
    let id = visit.query.get("id");
    // Read before the invoice, so that every change which the form lacks has a later record.
    let newest = visit.api.history(id, 1, "").await?;
    let seen = newest.records.last().map_or(0, |record| record.index);
    let state = visit.api.invoice(id, true).await?;
    if named == Action::Charged && state.is_debit_running() {
        return look_again(visit, ActionError::DebitRunning, fields).await;
    }
    let fitting = Action::ALL
        .into_iter()
        .find(|action| is_named(action) && action.fits(&state));
    let Some(action) = fitting.filter(|_| !(posted && is_stale(&state, fields))) else {
        return look_again(visit, ActionError::Stale, fields).await;
    };
    let mut error = None;
    if posted && fields.get("preview").is_empty() {
        match perform(visit, action, fields).await {
            // A plain lease has no page once it is free.
            Ok(()) if action == Action::ForceRelease && state.is_only_leased() => {
                return Ok(done("/cluster"));
            }
            Ok(()) => return Ok(done(&invoice_url(id))),
            Err(why) if ends_form(&why) => return look_again(visit, why, fields).await,
            Err(why) => error = Some(why),
        }
    }
    let now = visit.now();
    let mut form = Form::read(action, &visit.query, fields);
    let split = match Split::read_for(action, visit, &state, &form.entry, &form.other_invoice).await
    {
        Ok(split) => split,
        Err(why) => return look_again(visit, why, fields).await,
    };
    match &split {
        _ if posted => {}
        Some(split) => form.suggest_parts(split),
        None => form.suggest(action, &state, &now),
    }
    let request = Request {
        action,
        form: &form,
        state: &state,
        split: split.as_ref(),
        now: &now,
        ledger_id: &visit.node.ledger_id,
    };
    let completed = Request {
        form: &form.completed_for_preview(),
        ..request
    };
    let previewed = match preview(visit, &completed).await {
        Ok(previewed) => Some(previewed),
        Err(why) if ends_form(&why) => return look_again(visit, why, fields).await,
        // The operator has not had the chance to fill the form, or to change a recorded value.
        Err(ActionError::Invalid(_)) if !posted => None,
        Err(ActionError::NoEffect)
            if !posted && matches!(action, Action::Correct | Action::Split) =>
        {
            None
        }
        Err(why) => {
            error.get_or_insert(why);
            None
        }
    };
    let may_insist = matches!(error, Some(ActionError::SuspectEntry(_)));
    let body = html! {
        p { (effect_on(action, &state)) }
        (subject(&request))
        input type="hidden" name="version" value=(form_version(&request, previewed.as_ref()));
        input type="hidden" name="seen" value=(seen);
        (inputs(visit, &request))
        @if may_insist {
            label.choice {
                input type="checkbox" name="insist" value=(form.reference);
                span { "I have checked it. Record " bdi { (clean(&form.reference)) } " anyway." }
            }
        }
        div #balances tabindex="-1" autofocus[posted && error.is_none()] {
            (balances(&request, previewed.as_ref()))
        }
        (confirmation(&request, previewed.as_ref()))
    };
    let alert = error.map(|error| explain(error, state.currency_code()));
    Ok(dialog(visit, wording(action).0, alert, body))
}

async fn show_for_cluster(
    visit: &Visit<'_>,
    action: Action,
    fields: &Fields,
    posted: bool,
) -> Result<Response, Status> {
    let mut alert = None;
    if posted && fields.get("preview").is_empty() {
        match perform(visit, action, fields).await {
            Ok(()) => return Ok(done("/")),
            Err(why) if ends_form(&why) => {
                let alert = Some(explain(why, ""));
                return Ok(dialog(visit, "Look again", alert, present_state_link("/")));
            }
            Err(why) => alert = Some(explain(why, "")),
        }
    }
    let provider = visit.query.get("id");
    let (title, effect) = wording(action);
    let body = html! {
        p { (effect) }
        @if action == Action::Resume && provider != ALL_PROVIDERS {
            dl.facts { (fact("Provider", provider)) }
        }
        (reason_input(action, fields.get("reason")))
        div.buttons { button.primary { (title) } a.button href="/" { "Go back" } }
    };
    Ok(dialog(visit, title, alert, body))
}

fn done(back: &str) -> Response {
    Redirect::to(&format!("{back}#done")).into_response()
}

/// Whether the operator must see the invoice's new state before sending another form.
fn ends_form(error: &ActionError) -> bool {
    matches!(
        error,
        ActionError::Stale
            | ActionError::Overlapped
            | ActionError::PartlySplit { .. }
            | ActionError::Call(Failure::Unknown(_))
    )
}

/// Answers with the error, and with the invoice in place of the form. The error must show even if
/// the invoice cannot be read.
async fn look_again(
    visit: &Visit<'_>,
    error: ActionError,
    fields: &Fields,
) -> Result<Response, Status> {
    let id = visit.query.get("id");
    let state = visit.api.invoice(id, true).await.unwrap_or_default();
    let page = visit.api.history(id, NEW_RECORDS_MAX, "").await;
    let mut records = page.unwrap_or_default().records;
    let seen = fields.get("seen").parse().unwrap_or(u64::MAX);
    records.retain(|record| record.index > seen);
    let currency = state.currency_code();
    let events = story::events_for(Audience::Clerk, &records, &state, &visit.zone);
    let body = html! {
        @if !events.is_empty() { h2 { "Since you opened the form" } (history(&events)) }
        @if state.status.is_some() { (balance(&state, None)) }
        (present_state_link(&invoice_url(id)))
    };
    let alert = Some(explain(error, currency));
    Ok(dialog(visit, "Look again", alert, body))
}

fn present_state_link(url: &str) -> Html {
    html! { div.buttons { a.button href=(url) { "See the present state" } } }
}

fn dialog(
    visit: &Visit<'_>,
    title: &str,
    alert: Option<(StatusCode, Html)>,
    body: Html,
) -> Response {
    let (code, alert) = alert.unwrap_or((StatusCode::OK, html! {}));
    let main = html! {
        form.card.dialog method="post" action=(visit.url) {
            h1 { (title) }
            div role="alert" { (alert) }
            (body)
        }
    };
    layout::page(Some(visit), code, title, main)
}

/// The warning with its box, if the action has one, and the buttons.
fn confirmation(request: &Request<'_>, preview: Option<&Preview>) -> Html {
    let Request { action, state, .. } = *request;
    html! {
        @if let Some(text) = preview.and_then(|preview| warning(request, preview)) {
            @let hash = version_of(&text);
            div.previewed {
                (banner("warn", "Are you sure?", &text, html! {}))
                label.choice {
                    input type="checkbox" name="confirmed" value=(hash) required
                        checked[request.form.confirmed == hash];
                    span { "I have checked it, and I mean it." }
                }
            }
        }
        div.buttons {
            @if let Some(preview) = preview {
                @let sum = amount(request, preview);
                button.primary {
                    (wording(action).0) ": " (state.invoice_id())
                    @if !sum.is_empty() { ", " (sum) }
                }
            } @else {
                button.primary name="preview" value="1" formnovalidate { (SHOW_PREVIEW) }
            }
            a.button href=(invoice_url(state.invoice_id())) { "Go back" }
        }
    }
}

/// The sum that the action records, moves, keeps, cancels or has charged. Empty: there is none.
fn amount(request: &Request<'_>, preview: &Preview) -> String {
    use Action::{
        Cancel, Correct, Counted, Keep, KeepPayment, Requeue, Retry, RetryWithDefault,
        RetryWithNewMethod,
    };
    let Some((before, after)) = preview.first() else {
        return String::new();
    };
    match request.action {
        Keep => before.amount_text(before.sums().to_refund.cast_signed()),
        Action::AcceptRise | Action::ConfirmDue => {
            let step = request.state.step().unwrap_or_default();
            before.amount_text(step.amount.cast_signed())
        }
        Action::StateTotal => after.total_text(),
        Action::GiveUp => before.amount_text(before.uncollected_minor().cast_signed()),
        Cancel if before.to_collect().is_none() => String::new(),
        Cancel => before.amount_text(before.uncancelled_minor()),
        Counted | Action::Reopen | Requeue | Retry | RetryWithNewMethod | RetryWithDefault => {
            after.amount_text(after.to_collect().unwrap_or(0))
        }
        Correct | KeepPayment => {
            let entry = request.form.picked_entry(after);
            entry.map(entry_amount).unwrap_or_default()
        }
        Action::Split => {
            let parts = request.parts().unwrap_or_default();
            after.amount_text(parts.iter().map(|part| part.minor).sum())
        }
        _ => new_entry(preview).map(entry_amount).unwrap_or_default(),
    }
}

/// The invoice that the operator decides about, and the entry or action that the form concerns.
fn subject(request: &Request<'_>) -> Html {
    let Request {
        action,
        form,
        state,
        ..
    } = *request;
    let attempt = state.open_attempt.as_ref();
    let look_up_in_ms = attempt.map_or(0, |open| open.look_up_in_ms);
    let is_about_attempt = matches!(
        action,
        Action::Charged | Action::NotCharged | Action::MarkPending | Action::ForceRelease
    );
    html! {
        dl.facts {
            (fact("Invoice", state.invoice_id()))
            (fact("Invoiced", &state.total_text()))
            @if is_about_attempt { @for (label, value) in details(state) { (fact(label, &value)) } }
            @else { (fact("Customer", &customer_name(state.customer_id()))) }
            @if matches!(action, Action::Retry | Action::RetryWithNewMethod) {
                (fact("Payment method", &state.retry_method()))
            }
            @if action == Action::RetryWithDefault { (fact("Payment method", DEFAULT_METHOD)) }
            @if let Some(entry) = entry_concerned(request) {
                @let date = entry_date(entry, request.now.time_zone());
                (fact(&entry_name(entry.kind), entry.id.as_str()))
                (fact("Recorded with", &entry_amount(entry)))
                (fact("Dated", &date))
            }
            @if action == Action::Reopen {
                (fact("Given up", &state.amount_text(state.given_up_minor())))
            }
            @if action == Action::CheckNews {
                (fact("News", &capitalized(&question(state))))
            }
            @if let Some(undone) = form.undone_action(state) {
                (fact("To undo", &capitalized(&action_name(state, undone))))
            }
        }
        (dispute_banners(state))
        @if action == Action::AcceptNewRules { (rule_change(state)) }
        @if action == Action::StateTotal {
            (both_books(state))
            (entries(state, request.now.time_zone()))
        }
        @if state.lost_a_payment() {
            (banner("warn", "A payment was voided or returned.",
                "Money may have gone back to the customer.", html! {}))
        }
        @if action == Action::NotCharged && look_up_in_ms > 0 {
            (banner("warn", "A request may still succeed.",
                &format!("Search the provider's records again in {}.", span(look_up_in_ms)),
                html! {}))
        }
    }
}

/// Returns the entry that the form is about, unless the operator picks it in the form.
fn entry_concerned<'a>(request: &Request<'a>) -> Option<&'a EntryFacts> {
    let state = request.state;
    match request.action {
        Action::Split => request.split.map(|split| &split.payment),
        Action::Correct => request.form.picked_entry(state),
        Action::ExplainRefund => state.entry(state.step()?.entry_id()),
        _ => None,
    }
}
