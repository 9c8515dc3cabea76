//! What a clerk does next about an invoice, in words and as buttons. `billing_explain::choices`
//! decides the answers to a question.

use billing_explain::advice::Advice;
use billing_explain::audience::Audience;
use billing_explain::choices::{self, Choice, choices};
use billing_explain::facts::InvoiceFacts;
use billing_explain::story;
use billing_explain::text::clean;
use billing_proto::v1::ActionKind;
use maud::{Html, html};

use super::buttons::{correct_url, form_url, invoice_button, primary_button, undo_url, wording};
use crate::actions::Action;
use crate::offers::Offers;
use crate::visit::{Visit, invoice_url};
use crate::words::sentence;

/// Renders what happens next or what to do. Also renders the buttons of the `offers`, except the
/// technical ones.
pub fn advice(visit: &Visit<'_>, state: &InvoiceFacts, offers: &Offers) -> Html {
    let advice = Advice::new(Audience::Clerk, state);
    let id = state.invoice_id();
    let choices = choices(state);
    let advised = state.undoable().iter().find(|undoable| {
        choices.iter().any(|choice| {
            matches!(choice.action, choices::Action::UndoStrike { action, .. } if action == undoable.id)
        })
    });
    let void = advised
        .or(state.undoable().last())
        .filter(|action| action.kind == ActionKind::Strike && visit.is_clerk());
    let correction = choices.iter().find_map(correction_url);
    html! {
        @if advice.choices.is_empty() {
            @let next = story::next_step(Audience::Clerk, state, visit.now_ms, &visit.zone);
            p.outlook { (clean(&next)) }
        } @else {
            (choice_list(state, &advice))
        }
        @for action in &offers.without_form {
            p.note { "For \"" (wording(*action).0) "\", an operator needs the command line." }
        }
        @for action in &offers.for_operator {
            p.note { "Only an operator can choose \"" (wording(*action).0) "\"." }
        }
        div #next-actions .buttons {
            @for action in &offers.next {
                @if Some(*action) == offers.recommended { (primary_button(*action, id)) }
                @else { (invoice_button(*action, state)) }
            }
            @if let Some(url) = correction.filter(|_| visit.is_clerk()) {
                a.button href=(url) { (wording(Action::Correct).0) }
            }
            @if let Some(void) = void { a.button href=(undo_url(id, void)) { "Undo the void" } }
        }
        @for action in &offers.if_refunded {
            details #refunded {
                summary { "Has money gone back to the customer already?" }
                div.buttons { a.button href=(form_url(*action, id)) { "Enter that refund" } }
            }
        }
        @if !offers.with_new_method.is_empty() {
            details #new-method {
                summary { "Has the customer given you another payment method?" }
                div.buttons {
                    @for action in &offers.with_new_method { (invoice_button(*action, state)) }
                }
            }
        }
        @if !offers.others.is_empty() {
            details #more {
                summary { "More actions" }
                div #other-actions .buttons {
                    @for action in &offers.others { (invoice_button(*action, state)) }
                }
            }
        }
    }
}

/// Renders the choices as a list, or as one paragraph if there is only one.
fn choice_list(state: &InvoiceFacts, advice: &Advice) -> Html {
    let mut lead: Vec<_> = story::open_at_provider(state).into_iter().collect();
    lead.extend(advice.background.as_deref().map(sentence));
    let listed = match advice.choices.as_slice() {
        [only] => {
            lead.push(sentence(only));
            &[]
        }
        several => {
            lead.push("Take the first step that applies:".to_owned());
            several
        }
    };
    let step = state.step().unwrap_or_default();
    let shared = state
        .doubted_payments()
        .map(|payment| payment.other_invoice_id.as_str());
    let other_invoices = shared.chain([step.other_invoice_id()]);
    html! {
        p.outlook { (clean(&lead.join(" "))) }
        @if !listed.is_empty() {
            ol.choices { @for choice in listed { li { (sentence(choice)) } } }
        }
        @for other_invoice in other_invoices.filter(|id| !id.is_empty()) {
            p { a href=(invoice_url(other_invoice)) { "Show " (other_invoice) } }
        }
    }
}

/// Returns the address of the form for a choice that corrects an entry.
fn correction_url(choice: &Choice) -> Option<String> {
    let choices::Action::CorrectEntry { invoice, entry } = &choice.action else {
        return None;
    };
    Some(correct_url(invoice, entry))
}
