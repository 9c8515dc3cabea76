//! The tables of invoices, and the links to Stripe. [`Row`] has their texts.

use billing_explain::facts::InvoiceFacts;
use billing_explain::schedule::next_attempt_in_ms;
use billing_explain::text::{clean, span};
use billing_proto::v1::InvoiceStatus;
use maud::{Html, html};

use super::parts::{badge, customer_url};
use crate::row::Row;
use crate::visit::{Visit, invoice_url};

/// Renders one row for each invoice, with its dates and payments.
pub fn invoice_table(visit: &Visit<'_>, invoices: &[InvoiceFacts]) -> Html {
    html! {
        table.invoices {
            thead { tr { (first_headings()) th { "Date" } th { "Details" } } }
            tbody {
                @for state in invoices {
                    @let row = Row::new(state, &visit.zone);
                    tr data-key=(row.id) {
                        (first_cells(visit, state, &row))
                        td {
                            @if !row.paid.is_empty() { span.day { (row.paid) } " " }
                            @if !row.due.is_empty() {
                                span.day.soft[!row.paid.is_empty()] { (row.due) }
                            }
                        }
                        td {
                            @if !row.need.is_empty() { strong.need { (row.need) } }
                            @if !row.reason.is_empty() { span.reason { (row.reason) } }
                            @for payment in &row.payments {
                                span.payment { (payment_link(state, payment)) }
                            }
                            (next_try(state, visit.now_ms))
                        }
                    }
                }
            }
        }
    }
}

/// Renders one line for each invoice, for the overview. The style sheet cuts long texts.
pub fn short_table(visit: &Visit<'_>, invoices: &[InvoiceFacts]) -> Html {
    html! {
        table.invoices.short {
            thead { tr { (first_headings()) th { "Details" } } }
            tbody {
                @for state in invoices {
                    @let row = Row::new(state, &visit.zone);
                    tr data-key=(row.id) {
                        (first_cells(visit, state, &row))
                        td title=(row.reason) { (row.reason) }
                    }
                }
            }
        }
    }
}

fn first_headings() -> Html {
    html! { th { "Invoice" } th { "Customer" } th.number { "Amount" } th { "Status" } }
}

fn first_cells(visit: &Visit<'_>, state: &InvoiceFacts, row: &Row<'_>) -> Html {
    html! {
        th scope="row" { a href=(invoice_url(row.id)) { (row.id) } }
        td {
            @if state.is_submitted() {
                a href=(customer_url(state.customer_id())) { bdi { (row.customer) } }
            }
        }
        td.number { (row.amount) @if !row.part_of.is_empty() { small { (row.part_of) } } }
        td { (badge(row.status)) (test_badge(visit, state)) }
    }
}

/// Renders `Test` for an invoice in test mode, but only in a live ledger. In any other, every view
/// says so already.
pub fn test_badge(visit: &Visit<'_>, state: &InvoiceFacts) -> Html {
    html! { @if visit.ledger.live && state.is_test() { " " span.badge.warn { "Test" } } }
}

/// The reference of a payment. That of a payment at Stripe links to Stripe's dashboard.
pub fn payment_link(state: &InvoiceFacts, payment: &str) -> Html {
    html! {
        @if let Some(url) = stripe_url(state, payment) {
            a.external href=(url) target="_blank" rel="noreferrer"
                aria-label={ (payment) " at Stripe" } { (payment) }
        } @else { bdi { (clean(payment)) } }
    }
}

fn stripe_url(state: &InvoiceFacts, payment: &str) -> Option<String> {
    let is_id = |text: &str| text.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
    if !state.is_at_stripe(payment) || !is_id(payment) {
        return None;
    }
    let entry = state.entry(payment);
    let is_test = entry.map_or_else(|| state.is_test(), |entry| entry.test);
    // Without the account, the dashboard opens the one that the viewer used last.
    let account = state
        .newest_account()
        .map(|newest| newest.account.as_str())
        .filter(|account| account.starts_with("acct_") && is_id(account));
    let mut parts = vec!["https://dashboard.stripe.com"];
    parts.extend(account);
    parts.extend(is_test.then_some("test"));
    parts.extend(["payments", payment]);
    Some(parts.join("/"))
}

/// Says when a wait after a decline ends. The due date has its own cell.
fn next_try(state: &InvoiceFacts, now_ms: u64) -> Html {
    let label = match state.api_status() {
        InvoiceStatus::InDoubt => "Next check in ",
        _ => "Next try in ",
    };
    let waits =
        state.is_on_schedule() && (state.next_attempt_in_ms > 0 || state.open_attempt.is_some());
    html! {
        @if state.closing_object { small.next { "The open payment is not cancelled yet" } }
        @if let Some(ms @ 1..) = next_attempt_in_ms(state, now_ms).filter(|_| waits) {
            small.next { (label) (span(ms)) }
        }
    }
}

#[cfg(test)]
mod tests {
    use billing_proto::v1;

    use super::*;

    #[test]
    fn a_link_names_the_account_and_the_mode_of_a_payment_at_stripe() {
        let link = |provider: &str, account: &str, live, payment| {
            let terms = v1::ChargeTerms {
                provider: provider.into(),
                account: account.into(),
                live,
                ..Default::default()
            };
            let state = InvoiceFacts::from(v1::GetInvoiceResponse {
                last_terms: Some(terms),
                ..Default::default()
            });
            let url = stripe_url(&state, payment)?;
            Some(url.replace("https://dashboard.stripe.com", ""))
        };
        let live = link("stripe", "acct_1", true, "pi_1");
        assert_eq!(live.as_deref(), Some("/acct_1/payments/pi_1"));
        let test = link("stripe", "default", false, "ch_1");
        assert_eq!(test.as_deref(), Some("/test/payments/ch_1"));
        assert_eq!(link("bank", "acct_1", true, "pi_1"), None);
        assert_eq!(link("stripe", "acct_1", true, "transfer 1"), None);
        assert_eq!(link("stripe", "acct_1", true, "pi_1/../../logout"), None);
    }
}
