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
            "A customer can be charged twice if the ledger lacks a payment. First check that no \
             worker of an earlier cluster runs, and that none of its requests can still succeed. \
             Cancel its open payments, and record its charges with billing-worker reconcile.",
        ),
        Action::Retry => (
            "Retry now",
            "A worker continues the open attempt, or else charges the customer, without waiting.",
        ),
        Action::Requeue => (
            "Requeue",
            "A worker charges the customer when the invoice is due.",
        ),
        Action::Charged => (
            "Resolve as charged",
            "You confirm that this payment belongs to the attempt and pays the whole invoice. \
             For another amount, use billingctl charge resolve.",
        ),
        Action::NotCharged => (
            "Resolve as not charged",
            "You confirm that the provider has no payment under this idempotency key. If it has \
             one, a retry charges the customer twice.",
        ),
        Action::MarkPaid => (
            "Mark as paid",
            "You confirm that the customer paid the whole amount another way, such as by bank \
             transfer. The invoice is not charged.",
        ),
        Action::Strike => (
            "Strike a payment",
            "The payment no longer counts for this invoice. This moves no money: refund it at \
             the provider first.",
        ),
        Action::ForceRelease => (
            "Force release",
            "The holder loses its lease. An open attempt is then in doubt, and the next worker \
             continues it.",
        ),
        Action::Cancel => (
            "Cancel invoice",
            "The invoice is not charged. If a payment is open, a worker cancels it at the provider \
             first, and the money may move before that.",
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
