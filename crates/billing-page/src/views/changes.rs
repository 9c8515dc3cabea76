//! The card of an invoice's page with the actions that a clerk can undo or correct.

use billing_explain::balance::entry_amount;
use billing_explain::facts::{ActionFacts, InvoiceFacts};
use billing_explain::journal::action_name;
use billing_explain::text::clean;
use billing_proto::v1::ActionKind;
use maud::{Html, html};

use super::buttons::{correct_url, split_url, undo_url};
use crate::visit::Visit;
use crate::words::capitalized;

/// Renders the actions, the newest first, and then the parts of other invoices' payments. Renders
/// nothing without these, or for a reader.
pub fn changes(visit: &Visit<'_>, state: &InvoiceFacts) -> Html {
    let id = state.invoice_id();
    let parts: Vec<_> = state
        .standing_entries()
        .filter_map(|entry| Some((entry, entry.split_from.as_ref()?)))
        .collect();
    let is_empty = state.undoable().is_empty() && parts.is_empty();
    if is_empty || !visit.is_clerk() {
        return html! {};
    }
    html! {
        section #changes .card {
            h2 { "Undo or correct" }
            ul.changes {
                @for action in state.undoable().iter().rev() {
                    @let name = action_name(state, action);
                    li data-key=(action.id) {
                        p {
                            (capitalized(&name))
                            @if let Some(at) = action.id.recorded_at {
                                small { (visit.local_time(at.0)) }
                            }
                        }
                        @if let Some(url) = correction_url(state, action) {
                            (link("Correct", &name, &url))
                        }
                        (link("Undo", &name, &undo_url(id, action)))
                    }
                }
                @for (entry, holder) in parts {
                    @let sum = entry_amount(entry);
                    @let name = format!("the {sum} from \"{}\" of invoice {holder}", entry.id);
                    li data-key=(entry.id.as_str()) {
                        p { (capitalized(&name)) }
                        (link("Correct", &name, &split_url(holder.as_str(), entry.id.as_str(), id)))
                    }
                }
            }
        }
    }
}

/// A screen reader also gets the `object`, because each row has the same buttons.
fn link(verb: &str, object: &str, url: &str) -> Html {
    html! { a.button href=(url) aria-label={ (verb) " " (clean(object)) } { (verb) } }
}

/// The address of the form that corrects this action. None: it has no amount or date to correct.
fn correction_url(state: &InvoiceFacts, action: &ActionFacts) -> Option<String> {
    let id = state.invoice_id();
    let entry = state.entry(action.entry.as_ref()?.as_str())?;
    match action.kind {
        _ if entry.struck => None,
        ActionKind::Split => Some(split_url(id, entry.id.as_str(), action.other_invoice_id())),
        ActionKind::Keep | ActionKind::Answer => None,
        _ => state
            .is_correctable(entry)
            .then(|| correct_url(id, entry.id.as_str())),
    }
}
