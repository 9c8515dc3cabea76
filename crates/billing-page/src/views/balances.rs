//! The part of a form that shows the balance before and after the action.

use billing_explain::books::outcome;
use billing_explain::facts::InvoiceFacts;
use billing_explain::fields::{all_sums, sum_or_question};
use billing_explain::text::{clean, money};
use billing_types::limits::CORRECTION_GRACE_MS;
use maud::{Html, html};

use super::parts::{badge, banner};
use crate::actions::Action;
use crate::preview::Preview;
use crate::request::Request;
use crate::words::sum_name;

/// Renders each invoice of the preview with its consequences. Without one, renders the present
/// balance.
pub fn balances(request: &Request<'_>, preview: Option<&Preview>) -> Html {
    let Request { action, state, .. } = *request;
    let Some(invoices @ [(own_before, own_after), ..]) = preview.map(Vec::as_slice) else {
        return balance(state, None);
    };
    let given_up = own_before.sums().owed.cast_signed() - own_after.sums().owed.cast_signed();
    html! {
        @if matches!(action, Action::Confirm | Action::Requeue | Action::Reopen) && given_up > 0 {
            (banner("warn", &format!("This gives up {}.", state.amount_text(given_up)),
                "billingd will not charge that rest.", html! {}))
        }
        @if action == Action::Confirm && given_up < 0 {
            (banner("warn", &format!("This keeps another {}.", state.amount_text(-given_up)),
                "billingd will not ask you to refund that.", html! {}))
        }
        @if action == Action::StateTotal { p #outcome .previewed { strong { (outcome(own_after)) } } }
        @for (before, after) in invoices {
            (balance(before, Some(after)))
            @if begins_grace(before, after) {
                div.previewed {
                    (banner("warn", "Nothing is charged for an hour.",
                        &format!("{} then open on invoice {}, so finish your corrections in \
                                  that time.", then_open(after), after.invoice_id()),
                        html! {}))
                }
            }
        }
        @if let Some(rest) = rest_of_split(request) { p.previewed { (clean(&rest)) } }
    }
}

fn then_open(after: &InvoiceFacts) -> String {
    match after.to_collect() {
        Some(open) => format!("{} are", after.amount_text(open)),
        None => "More money may be".to_owned(),
    }
}

/// Whether the action begins the hour without a charge. The ledger's time stands still while it is
/// idle, so an earlier wait may seem to have the whole hour left.
fn begins_grace(before: &InvoiceFacts, after: &InvoiceFacts) -> bool {
    after.grace_ms() >= CORRECTION_GRACE_MS
        && (after.grace_ms() > before.grace_ms() || after.open_minor() > before.open_minor())
}

/// Says what stays on the payment's own invoice after a split into several parts, because the
/// preview has no table for that invoice.
fn rest_of_split(request: &Request<'_>) -> Option<String> {
    let split = request.split?;
    let parts = request.parts().ok().filter(|parts| parts.len() > 1)?;
    let given: i64 = parts.iter().map(|part| part.minor).sum();
    let text = |minor: i64| money(minor.unsigned_abs().into(), split.payment.currency_code());
    let comparison = match split.spare_minor() - given {
        0 => String::new(),
        more @ 1.. => format!(" That is {} more than it needs.", text(more)),
        less => format!(" So {} more are open on it.", text(less)),
    };
    Some(format!(
        "{} of the payment stay on invoice {}.{comparison}",
        text(split.left_minor() - given),
        split.holder.invoice_id()
    ))
}

/// Renders the status, and the sums that are not zero on both sides. An invoice without a debt has
/// no sums.
pub fn balance(before: &InvoiceFacts, after: Option<&InvoiceFacts>) -> Html {
    let newest = after.unwrap_or(before);
    let text = |minor| sum_or_question(newest, minor);
    let sums = all_sums(before)
        .into_iter()
        .zip(all_sums(newest))
        .filter(|(old, new)| old.1 != Some(0) || new.1 != Some(0));
    html! {
        table.preview {
            thead { tr {
                th { "Invoice " (newest.invoice_id()) } th.number { "Now" }
                @if after.is_some() { th.number { "After" } }
            } }
            tbody {
                tr {
                    th scope="row" { "Status" }
                    td.number {
                        @if before.status.is_some() { (badge(before.api_status())) }
                        @else { "Not known" }
                    }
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

/// Renders the sums by the rules before an upgrade, and by today's. Nothing if they agree.
pub fn rule_change(state: &InvoiceFacts) -> Html {
    let text = |minor: u64| money(minor.into(), state.currency_code());
    html! {
        @if let Some(change) = state.rule_change() {
            table.preview {
                thead { tr {
                    th { "Sums" } th.number { "Before the upgrade" } th.number { "New" }
                } }
                tbody {
                    @for (label, old, new) in [
                        ("Open", change.old_due, change.new_due),
                        ("To refund", change.old_to_refund, change.new_to_refund),
                    ] {
                        tr {
                            th scope="row" { (label) } td.number { (text(old)) }
                            td.number.changed[old != new] { (text(new)) }
                        }
                    }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use billing_proto::v1;

    use super::*;

    #[test]
    fn a_change_of_the_rules_shows_both_sums_and_has_its_form() {
        let mut message = v1::InvoiceBalance::default();
        let invoice = message.invoice.get_or_insert_default();
        invoice.invoice.get_or_insert_default().currency = "EUR".into();
        message.next_step = Some(v1::NextStep::new(v1::NextStepKind::AcceptNewRules, "", 0));
        let journal = message.journal.get_or_insert_default();
        let change = journal.rule_change.get_or_insert_default();
        change.old_due_minor = 1_100;
        change.new_due_minor = 4_200;
        let state = InvoiceFacts::from(message);
        let table = rule_change(&state).into_string();
        assert!(table.contains(">11.00 EUR<") && table.contains(">42.00 EUR<"));
        assert!(Action::AcceptNewRules.fits(&state));
    }
}
