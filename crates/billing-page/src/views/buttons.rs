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
            "A worker charges what the customer still owes, when the invoice is due.",
        ),
        Action::Charged => (
            "Resolve as charged",
            "You confirm that the provider has this payment under the idempotency key. It is \
             recorded as new money.",
        ),
        Action::NotCharged => (
            "Resolve as not charged",
            "You confirm that the provider has no payment under this idempotency key. If it has \
             one, a retry charges the customer twice.",
        ),
        Action::Keep => (
            "Keep the excess",
            "You accept all that was paid as the amount of this invoice. Nothing is refunded, and \
             the excess pays no other invoice.",
        ),
        Action::Confirm => (
            "Confirm the entry",
            "You confirm that this entry belongs to the invoice. A charge of another sum is then \
             accepted as the whole debt. No new money is recorded.",
        ),
        Action::Counted => (
            "The row counts this payment",
            "You confirm that the customer still owes the row's whole open amount, and a worker \
             charges it. If the row asks for 50 after a payment of 30, then 50 is due, not 20.",
        ),
        Action::Split => (
            "Split the payment",
            "You move a part of this payment to the other invoice that it was meant for. A worker \
             charges what stays open on either invoice.",
        ),
        Action::StateDebt => (
            "State the debt",
            "You say how much the customer owes under this id. A worker charges what stays open.",
        ),
        Action::MarkPaid => (
            "Mark as paid",
            "You confirm that the customer paid all that is open another way, such as by bank \
             transfer. A worker cancels an open payment at the provider, and its money may move \
             before that.",
        ),
        Action::Transfer => (
            "Record a transfer",
            "Money came another way than by a charge, in full or as a part payment. A worker \
             charges only what stays open. It cancels an open payment at the provider, whose money \
             may move before that.",
        ),
        Action::Credit => (
            "Record a credit note",
            "The customer owes less. A worker charges only what stays open. It cancels an open \
             payment at the provider, whose money may move before that.",
        ),
        Action::Refund => (
            "Record a refund",
            "You confirm that the customer has got this money back. billingd sends no money, and \
             does not charge a refunded amount again.",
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
