//! The table of invoices, with the reason for each status and the links to Stripe.

use billing_explain::decline::{self, Remedy};
use billing_explain::facts::InvoiceFacts;
use billing_explain::invoice::due;
use billing_explain::schedule::next_attempt_in_ms;
use billing_explain::story::question;
use billing_explain::text::{clean, customer_name, local_stamp, short, span};
use billing_proto::v1::InvoiceStatus;
use maud::{Markup, html};

use super::parts::{badge, capitalized, customer_url};
use crate::visit::{Visit, invoice_url};

const REASON_CHARS_LISTED: usize = 120;

/// Renders one row for each invoice. `causes` explain the status of the first rows. The other rows
/// show [`why`].
pub fn invoice_table(visit: &Visit<'_>, invoices: &[InvoiceFacts], causes: &[Markup]) -> Markup {
    html! {
        table.invoices {
            thead { tr {
                th { "Invoice" } th { "Customer" } th.number { "Amount" } th { "Status" }
                th { "Date" } th { "Details" }
            } }
            tbody {
                @for (row, state) in invoices.iter().enumerate() {
                    @let id = state.invoice_id();
                    @let customer = state.customer_id();
                    tr data-key=(id) {
                        th scope="row" { a href=(invoice_url(id)) { (id) } }
                        td {
                            @if state.is_submitted() {
                                a href=(customer_url(customer)) {
                                    bdi { (clean(&customer_name(customer))) }
                                }
                            }
                        }
                        td.number { (amount(state)) }
                        td { (badge(state.api_status())) (test_badge(visit, state)) }
                        td { (dates(visit, state)) }
                        td {
                            (causes.get(row).cloned().unwrap_or_else(|| cause(&why(state))))
                            (payment_links(state))
                            (next_worker(state, visit.now_ms))
                        }
                    }
                }
            }
        }
    }
}

/// The open amount if it is a part of the invoice's amount, and otherwise that amount.
fn amount(state: &InvoiceFacts) -> Markup {
    let open = state.open_minor();
    let whole = state.amount_text(state.amount_minor());
    html! {
        @if open > 0 && open != state.amount_minor() {
            (state.amount_text(open)) small { "open of " (whole) }
        } @else { (whole) }
    }
}

/// Renders `Test` for an invoice in test mode, but only in a live ledger. In any other, every view
/// says so already.
pub fn test_badge(visit: &Visit<'_>, state: &InvoiceFacts) -> Markup {
    html! { @if visit.ledger.live && state.is_test() { " " span.badge.warn { "Test" } } }
}

/// Only the days. The invoice's view has the times.
fn dates(visit: &Visit<'_>, state: &InvoiceFacts) -> Markup {
    let day = |time: String| time.split(' ').next().unwrap_or_default().to_owned();
    let due = day(state
        .invoice_message()
        .invoice
        .as_ref()
        .map(due)
        .unwrap_or_default());
    let paid = state.payment_date();
    html! {
        @if let Some(at) = paid {
            span.day {
                @if state.api_status() == InvoiceStatus::Paid { "Paid " } @else { "Payment " }
                (day(local_stamp(&at, &visit.zone)))
            }
            " "
        }
        @if !due.is_empty() { span.day.soft[paid.is_some()] { "Due " (due) } }
    }
}

/// Renders the reason for a status, cut to the length that a list shows.
pub fn cause(text: &str) -> Markup {
    html! { (clean(&short(text, REASON_CHARS_LISTED))) }
}

/// Says why the invoice has its status, as far as its state tells. Empty: there is nothing to add.
pub fn why(state: &InvoiceFacts) -> String {
    let disputed = state.amount_text(state.sums().disputed.cast_signed());
    match state.api_status() {
        InvoiceStatus::Review => capitalized(&question(state)),
        InvoiceStatus::InDoubt if state.is_withdrawn() => "A worker cancels the payment.".into(),
        // `reason` may belong to an earlier attempt.
        InvoiceStatus::InDoubt => "The charge has no clear outcome yet.".into(),
        InvoiceStatus::Waiting if state.awaits_debt() => "Waits for its invoice.".into(),
        InvoiceStatus::Paid if state.sums().gap > 0 => capitalized(&state.note),
        InvoiceStatus::Waiting => "The provider is processing the payment.".into(),
        // The newest decline may be older than that payment.
        InvoiceStatus::Failed if !disputed.is_empty() => format!("The bank took back {disputed}."),
        InvoiceStatus::Failed if state.lost_a_payment() => {
            "A payment was struck. The customer may have been refunded.".into()
        }
        InvoiceStatus::Pending | InvoiceStatus::Failed => why_unpaid(state),
        InvoiceStatus::Paid
        | InvoiceStatus::Processing
        | InvoiceStatus::Charging
        | InvoiceStatus::Cancelled
        | InvoiceStatus::Unspecified => String::new(),
    }
}

fn why_unpaid(state: &InvoiceFacts) -> String {
    let mut sentences: Vec<_> = decline::sentence(state).into_iter().collect();
    sentences.extend(
        match (decline::other_reason(state), decline::remedy(state)) {
            (Some(code), _) if state.reason.is_empty() => Some(format!("Not charged: {code}")),
            (Some(reason), _) => Some(capitalized(reason)),
            (None, Some(Remedy::PayNow)) => Some("Offer \"pay now\".".to_owned()),
            (None, Some(Remedy::OtherMethod)) => Some("Ask for another payment method.".to_owned()),
            (None, Some(Remedy::Retry)) => None,
            // With entries, the other cells show the balance that the note would repeat.
            (None, None) => state.entries.is_empty().then(|| capitalized(&state.note)),
        },
    );
    sentences.join(" ")
}

/// The payments, and the object that can still be paid.
fn payment_links(state: &InvoiceFacts) -> Markup {
    let object = state.object_id();
    let is_new = !object.is_empty() && !state.has_payment(object);
    let all = state
        .payment_ids()
        .into_iter()
        .chain(is_new.then_some(object));
    html! { @for payment in all { span.payment { (payment_link(state, payment)) } } }
}

/// The reference of a payment. That of a payment at Stripe links to Stripe's dashboard.
pub fn payment_link(state: &InvoiceFacts, payment: &str) -> Markup {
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

fn next_worker(state: &InvoiceFacts, now_ms: u64) -> Markup {
    html! {
        @if state.closing_object { small { "A worker has yet to cancel the open payment" } }
        @if let Some(lease) = &state.invoice_message().lease { small { "Held by " (clean(&lease.holder)) } }
        @match next_attempt_in_ms(state, now_ms) {
            None => {}
            Some(0) => small { "Waits for a worker" },
            Some(ms) => small { "Next try in " (span(ms)) },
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
