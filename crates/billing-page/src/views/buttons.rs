//! What each action is called, and the button that opens its form.

use maud::{Markup, html};

use crate::actions::Action;
use crate::visit::{Visit, url};

/// The title of an action, and its effect.
pub fn wording(action: Action) -> (&'static str, &'static str) {
    match action {
        Action::Pause => (
            "Pause charges",
            "No charge begins at any provider until an operator resumes them. Requests that were \
             already sent can still succeed.",
        ),
        Action::Resume => ("Resume charges", "Workers charge due invoices again."),
        Action::Allow => (
            "Allow charges",
            "A customer can be charged twice if the ledger lacks a payment. Run billing-worker \
             recover first, and record again what was recorded by hand since the backup.",
        ),
        Action::Retry => (
            "Retry now",
            "A worker continues the open attempt, or else charges the customer, without waiting.",
        ),
        Action::RetryWithDefault => (
            "Retry with the default method",
            "A worker charges the customer's default payment method without waiting, and no longer \
             the one that the application named.",
        ),
        Action::Requeue => (
            "Requeue",
            "A worker charges the customer when the invoice is due.",
        ),
        Action::Charged => (
            "Resolve as charged",
            "You confirm that this payment belongs to the attempt and has its amount. For another \
             amount, use billingctl charge resolve. If the payment is recorded already, you accept \
             what was paid as the whole invoice.",
        ),
        Action::NotCharged => (
            "Resolve as not charged",
            "You confirm that the provider has no payment under this idempotency key. If it has \
             one, a retry charges the customer twice.",
        ),
        Action::MarkPaid => (
            "Mark as paid",
            "You confirm that the customer paid all that is open another way, such as by bank \
             transfer. A worker cancels an open payment at the provider, and its money may move \
             before that. For a part payment, use billingctl invoice paid --amount.",
        ),
        Action::Strike => (
            "Strike an entry",
            "The entry no longer counts for this invoice. This moves no money. The amount of a \
             struck payment is open again.",
        ),
        Action::ForceRelease => (
            "Force release",
            "The holder loses its lease. An open attempt is then in doubt, and the next worker \
             continues it.",
        ),
        Action::Cancel => (
            "Cancel invoice",
            "The invoice is not charged. If a payment is open, a worker cancels it at the provider \
             first, and the money may move before that. A part payment is not refunded.",
        ),
    }
}

/// A link to the form, for operators only. `id` names an invoice or a provider, or is empty.
pub fn button(visit: &Visit<'_>, action: Action, id: &str) -> Markup {
    html! {
        @if visit.is_operator() {
            a.button href=(url("/action", &[("do", action.name()), ("id", id)])) {
                (wording(action).0)
            }
        }
    }
}
