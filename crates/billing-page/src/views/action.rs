//! The form on which an operator confirms an action. It never refreshes: the operator decides about
//! the invoice as the form shows it.

use axum::response::{IntoResponse, Redirect, Response};
use billing_core::limits::{ALL_PROVIDERS, EVIDENCE_BYTES_MAX, TEXT_BYTES_MAX};
use billing_explain::audience::is_technical;
use billing_explain::balance::{DEFAULT_METHOD, entry_amount};
use billing_explain::facts::InvoiceFacts;
use billing_explain::fields::{all_sums, details};
use billing_explain::refusal::in_words;
use billing_explain::text::{clean, customer_name, money, span};
use billing_proto::Failure;
use http::StatusCode;
use maud::{Markup, html};
use tonic::Status;

use super::parts::{badge, banner, fact};
use super::{buttons::wording, layout};
use crate::actions::Action;
use crate::form::{ActionError, Form, entry_field, split_invoices};
use crate::perform::{Preview, form_version, is_stale, new_entry, perform, preview};
use crate::visit::{Fields, Visit, invoice_url};
use crate::words::{entry_name, sentence, sum_name};

/// assets/page.js gives the button the same text when a field changes the result.
const SHOW_PREVIEW: &str = "Show the new balance";

/// Shows the form. If the operator has `posted` it and not only asked for the preview, performs the
/// action. After a success it redirects. Only an operator may use it.
pub async fn show(visit: &Visit<'_>, fields: &Fields, posted: bool) -> Result<Response, Status> {
    let is_named = |action: &Action| action.name() == visit.query.get("do");
    let named = Action::ALL
        .into_iter()
        .find(is_named)
        .ok_or_else(|| Status::not_found("there is no such action"))?;
    if !visit.is_operator() {
        return Err(Status::permission_denied(
            "this action needs the role operator",
        ));
    }
    if !named.has_invoice() {
        return show_for_cluster(visit, named, fields, posted).await;
    }
    let back = invoice_url(visit.query.get("id"));
    let state = visit.api.invoice(visit.query.get("id"), true).await?;
    let fitting = Action::ALL
        .into_iter()
        .find(|action| is_named(action) && action.fits(&state));
    let Some(action) = fitting.filter(|_| !(posted && is_stale(&state, fields))) else {
        let error = Some(ActionError::Stale);
        return Ok(dialog(visit, named, error, &back, html! {}));
    };
    let mut error = None;
    if posted && fields.get("preview").is_empty() {
        match perform(visit, action, fields).await {
            Ok(()) => return Ok(done(&back)),
            Err(why) => error = Some(why),
        }
    }
    let form = if posted {
        Form::read(action, fields)
    } else {
        Form::suggested(action, &state, &visit.now())
    };
    let previewed = match form.completed_for_preview().change(visit, action, &state) {
        Ok(change) => preview(visit, action, &state, change).await,
        Err(why) => Err(why),
    };
    let previewed = match previewed {
        Ok(previewed) => Some(previewed),
        // The operator has not had the chance to fill the form.
        Err(ActionError::Invalid(_)) if !posted => None,
        Err(why) => {
            error.get_or_insert(why);
            None
        }
    };
    let version = form_version(action, &state, &form, previewed.as_ref());
    let may_insist = matches!(error, Some(ActionError::SuspectEntry(_)));
    let body = html! {
        (subject(action, &state))
        input type="hidden" name="version" value=(version);
        (inputs(visit, action, &state, &form))
        @if may_insist {
            label.choice {
                input type="checkbox" name="insist" value=(form.reference);
                span { "I have checked it. Record " bdi { (clean(&form.reference)) } " anyway." }
            }
        }
        div #balances tabindex="-1" autofocus[posted && error.is_none()] {
            (balances(action, &state, previewed.as_ref()))
        }
        div.buttons {
            @if let Some(previewed) = &previewed {
                @let sum = amount(action, previewed);
                button.primary {
                    (wording(action).0) ": " (state.invoice_id()) @if !sum.is_empty() { ", " (sum) }
                }
            } @else {
                button.primary name="preview" value="1" formnovalidate { (SHOW_PREVIEW) }
            }
            a.button href=(back) { "Go back" }
        }
    };
    Ok(dialog(visit, action, error, &back, body))
}

async fn show_for_cluster(
    visit: &Visit<'_>,
    action: Action,
    fields: &Fields,
    posted: bool,
) -> Result<Response, Status> {
    let mut error = None;
    if posted {
        match perform(visit, action, fields).await {
            Ok(()) => return Ok(done("/")),
            Err(why) => error = Some(why),
        }
    }
    let provider = visit.query.get("id");
    let body = html! {
        @if action == Action::Resume && provider != ALL_PROVIDERS {
            dl.facts { (fact("Provider", provider)) }
        }
        (reason_input(action, fields.get("reason")))
        div.buttons { button.primary { (wording(action).0) } a.button href="/" { "Go back" } }
    };
    Ok(dialog(visit, action, error, "/", body))
}

fn done(back: &str) -> Response {
    Redirect::to(&format!("{back}#done")).into_response()
}

/// Leaves out the `body` if the operator must first see what has happened.
fn dialog(
    visit: &Visit<'_>,
    action: Action,
    error: Option<ActionError>,
    back: &str,
    body: Markup,
) -> Response {
    let must_look_again = matches!(
        error,
        Some(ActionError::Stale | ActionError::Overlapped | ActionError::Call(Failure::Unknown(_)))
    );
    let (code, alert) = error.map_or((StatusCode::OK, html! {}), explain);
    let (title, effect) = if must_look_again {
        ("Look again", "")
    } else {
        wording(action)
    };
    let main = html! {
        form.card.dialog method="post" action=(visit.url) {
            h1 { (title) }
            div role="alert" { (alert) }
            @if must_look_again {
                p { a.button href=(back) { "See the present state" } }
            } @else {
                p { (effect) }
                (body)
            }
        }
    };
    layout::page(Some(visit), code, title, main)
}

/// The sum that the action records, keeps, cancels or has charged. Empty: there is none.
fn amount(action: Action, preview: &Preview) -> String {
    use Action::{Cancel, Counted, Keep, Requeue, Retry, RetryWithDefault, RetryWithNewMethod};
    match (action, preview.first()) {
        (Keep, Some((before, _))) => before.amount_text(before.sums().to_refund.cast_signed()),
        (Cancel, Some((before, _))) => before.amount_text(before.uncancelled_minor()),
        (Counted | Requeue | Retry | RetryWithNewMethod | RetryWithDefault, Some((_, after))) => {
            after.amount_text(after.open_minor())
        }
        _ => new_entry(preview).map(entry_amount).unwrap_or_default(),
    }
}

/// The invoice that the operator decides about.
fn subject(action: Action, state: &InvoiceFacts) -> Markup {
    let attempt = state.open_attempt.as_ref();
    let look_up_in_ms = attempt.map_or(0, |open| open.look_up_in_ms);
    let is_about_attempt = matches!(
        action,
        Action::Charged | Action::NotCharged | Action::ForceRelease
    );
    html! {
        dl.facts {
            (fact("Invoice", state.invoice_id()))
            (fact("Invoiced", &state.amount_text(state.amount_minor())))
            @if is_about_attempt { @for (label, value) in details(state) { (fact(label, &value)) } }
            @else { (fact("Customer", &customer_name(state.customer_id()))) }
            @if matches!(action, Action::Retry | Action::RetryWithNewMethod) {
                (fact("Payment method", &state.retry_method()))
            }
            @if action == Action::RetryWithDefault { (fact("Payment method", DEFAULT_METHOD)) }
            @if action == Action::Split {
                (fact("Payment", state.step().unwrap_or_default().entry_id()))
            }
        }
        @if state.lost_a_payment() {
            (banner("warn", "A payment was voided or charged back.",
                "Money may have gone back to the customer.", html! {}))
        }
        @if action == Action::NotCharged && look_up_in_ms > 0 {
            (banner("warn", "A request may still succeed.",
                &format!("Search the provider's records again in {}.", span(look_up_in_ms)),
                html! {}))
        }
    }
}

/// The fields with `data-previewed` change the result.
fn inputs(visit: &Visit<'_>, action: Action, state: &InvoiceFacts, form: &Form) -> Markup {
    let choices = action.choices(state);
    let (reference_label, reference_hint) = match action {
        Action::Credit => ("Number of the credit note", "As in your books."),
        Action::Refund => (
            "Refund reference",
            "The refund's own id at the bank or the provider.",
        ),
        _ => (
            "Payment reference",
            "The payment's id at the provider or the bank.",
        ),
    };
    html! {
        @if !choices.is_empty() {
            fieldset {
                legend { @if action == Action::Refund { "Refunded payment" } @else { "Entry" } }
                @for entry in &choices {
                    label.choice {
                        input type="radio" name=(entry_field(action)) value=(entry.id.as_str())
                            required checked[entry.id.as_str() == form.entry] data-previewed;
                        span {
                            bdi { (clean(entry.id.as_str())) }
                            small { (entry_name(entry.kind)) ", " (entry_amount(entry)) }
                        }
                    }
                }
            }
        }
        @if action == Action::StateDebt && !state.is_submitted() {
            label {
                "Customer" small { "The name or id, as in your other invoices and payers." }
                input name="customer" value=(form.customer) required autocomplete="off";
            }
        }
        @if action == Action::Split && split_invoices(state).1.is_empty() {
            label {
                "Other invoice" small { "Its id. It may be that of another customer." }
                input name="other_invoice" value=(form.other_invoice) required autocomplete="off"
                    data-previewed;
            }
        }
        @if action.has_amount() {
            label {
                (amount_label(action, state))
                input name="amount" value=(form.amount) required[action != Action::Charged]
                    inputmode=[(!state.currency_code().is_empty()).then_some("decimal")]
                    autocomplete="off" data-previewed;
            }
        }
        @if action.has_reference() {
            label {
                (reference_label) small { (reference_hint) }
                input name="reference" value=(form.reference) required maxlength=(TEXT_BYTES_MAX)
                    autocomplete="off" autocapitalize="off" spellcheck="false";
            }
        }
        @if action.has_date() {
            label {
                "Date" small { "As in the bank statement or your books." }
                input type="date" name="date" value=(form.date) required
                    max=(visit.now().date().to_string());
            }
        }
        @if action.has_reason() { (reason_input(action, &form.reason)) }
    }
}

fn amount_label(action: Action, state: &InvoiceFacts) -> Markup {
    let currency = state.currency_code();
    let to = split_invoices(state).1;
    let lacking = state.amount_text(state.step().unwrap_or_default().amount.cast_signed());
    let share_label = format!("Amount for {to}");
    let share_hint = format!("That invoice lacks {lacking}. Type 0 if nothing is for it.");
    let (label, hint) = match action {
        Action::Charged => ("Amount", "Only if it is not that of the charge."),
        Action::Split if to.is_empty() => ("Amount for that invoice", "With its decimal places."),
        Action::Split => (share_label.as_str(), share_hint.as_str()),
        Action::StateDebt => ("Whole invoice amount", "Including what is paid already."),
        _ => ("Amount", "With its decimal places."),
    };
    html! {
        // A refund has the currency of its payment.
        (label) @if action != Action::Refund && !currency.is_empty() { " in " (currency) }
        small { (hint) }
    }
}

fn reason_input(action: Action, reason: &str) -> Markup {
    use Action::{Allow, Charged, Confirm, NotCharged};
    let asks_evidence = matches!(action, Allow | Charged | NotCharged | Confirm);
    html! {
        label {
            @if asks_evidence { "What did you check, and where?" } @else { "Reason" }
            small { "The audit log keeps this text." }
            input name="reason" value=(reason) required maxlength=(EVIDENCE_BYTES_MAX)
                autocomplete="off";
        }
    }
}

fn balances(action: Action, state: &InvoiceFacts, preview: Option<&Preview>) -> Markup {
    let owed = |state: &InvoiceFacts| state.sums().owed.cast_signed();
    let own = preview.and_then(|invoices| invoices.first());
    let given_up = own.map_or(0, |(before, after)| owed(before) - owed(after));
    html! {
        @if matches!(action, Action::Confirm | Action::Requeue) && given_up > 0 {
            (banner("warn", &format!("This gives up {}.", state.amount_text(given_up)),
                "billingd will not charge that rest.", html! {}))
        }
        @if action == Action::Confirm && given_up < 0 {
            (banner("warn", &format!("This keeps another {}.", state.amount_text(-given_up)),
                "billingd will not ask you to refund that.", html! {}))
        }
        @if let Some(invoices) = preview.filter(|invoices| !invoices.is_empty()) {
            @for (before, after) in invoices { (balance(before, Some(after))) }
        } @else { (balance(state, None)) }
    }
}

/// The sums that are not zero on both sides. An invoice without a debt has none.
fn balance(before: &InvoiceFacts, after: Option<&InvoiceFacts>) -> Markup {
    let newest = after.unwrap_or(before);
    let text = |minor: i64| money(minor.unsigned_abs().into(), newest.currency_code());
    let sums = all_sums(before)
        .into_iter()
        .zip(all_sums(newest))
        .filter(|(old, new)| old.1 > 0 || new.1 > 0);
    html! {
        table.preview {
            thead { tr {
                th { "Invoice " (before.invoice_id()) } th.number { "Now" }
                @if after.is_some() { th.number { "After" } }
            } }
            tbody {
                tr {
                    th scope="row" { "Status" } td.number { (badge(before.api_status())) }
                    @if let Some(after) = after { td.number.after { (badge(after.api_status())) } }
                }
                @for ((label, old), (_, new)) in sums {
                    tr {
                        th scope="row" { (sum_name(label)) } td.number { (text(old)) }
                        @if after.is_some() { td.number.after.changed[old != new] { (text(new)) } }
                    }
                }
            }
        }
    }
}

fn explain(error: ActionError) -> (StatusCode, Markup) {
    const REFUSED: &str = "Refused. Nothing was changed.";
    // The node words its refusals for operators.
    let is_from_node = matches!(error, ActionError::Call(_));
    let (code, title, text) = match error {
        ActionError::Stale => (
            StatusCode::CONFLICT,
            "The invoice has changed since you saw it.",
            "This request did nothing. If you sent the form twice, \
             the first one may have worked."
                .into(),
        ),
        ActionError::NotPreviewed => {
            let title = "Nothing was changed yet.";
            let text = "Check the new balance, and confirm.";
            return (StatusCode::CONFLICT, banner("warn", title, text, html! {}));
        }
        ActionError::Invalid(why) => (StatusCode::BAD_REQUEST, REFUSED, sentence(&why)),
        ActionError::NoEffect => (
            StatusCode::CONFLICT,
            REFUSED,
            "This would leave the invoice as it is.".into(),
        ),
        ActionError::SuspectEntry(why) => (StatusCode::CONFLICT, "Nothing was recorded yet.", why),
        ActionError::Overlapped => (
            StatusCode::CONFLICT,
            "Your change was made, but so was another one.",
            "Check the invoice's entries. If the same money counts twice, void one.".into(),
        ),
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
    let alert = html! {
        @if is_from_node && is_technical(&text) {
            (banner("bad", title, "An operator can tell you why.", html! {}))
            details { summary { "Technical details" } p { (clean(&text)) } }
        } @else {
            (banner("bad", title, &text, html! {}))
        }
    };
    (code, alert)
}
