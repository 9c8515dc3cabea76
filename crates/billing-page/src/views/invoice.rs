//! One invoice: its state, its story, and the actions that fit it.

use axum::response::Response;
use billing_explain::fields::details;
use billing_explain::invoice::payments;
use billing_explain::story;
use billing_explain::text::{clean, time};
use billing_proto::v1::{GetInvoiceResponse, InvoiceStatus};
use maud::{Markup, html};
use tonic::Status;

use super::parts::{amount, badge, banner, costly, customer, empty, fact, is_withdrawn, pager};
use super::{buttons::button, layout};
use crate::actions::{Action, invoice_version};
use crate::visit::{Visit, url, version_of};

/// The next page has older audit records.
const RECORDS_PER_PAGE: u32 = 200;

pub async fn show(visit: &Visit<'_>) -> Result<Response, Status> {
    let id = visit.query.get("id");
    let state = visit.api.invoice(id, true).await?;
    let version = version_of((
        invoice_version(&state),
        &state.reason,
        state.next_attempt_in_ms > 0,
    ));
    let events = costly(visit, &version, events(visit, id)).await?;
    let next = story::next_step(&state, visit.now_ms, &visit.zone, remedy(&state));
    let customer_link = |customer: &str| {
        html! {
            a href=(url("/invoices", &[("customer", customer)])) {
                "Invoices of customer " (customer)
            }
        }
    };
    let content = html! {
        @if is_withdrawn(&state) {
            (banner("warn", "This invoice is not cancelled yet.",
                "Its open payment must be cancelled first, and the money may move before that.",
                html! {}))
        }
        div.heading {
            h1 { (id) " " span aria-live="polite" { (badge(state.status())) } }
            p.amount { (amount(&state)) }
        }
        div.columns.top {
            div {
                section.card {
                    h2 { "Summary" }
                    p { (clean(&story::summary(&state).join(" "))) }
                    p.outlook { (clean(&next)) }
                    div.buttons {
                        @for action in Action::ALL {
                            @if action.fits(&state) { (button(visit, action, id)) }
                        }
                    }
                }
                section.card { h2 { "Story" } (events) }
            }
            section.card {
                h2 { "Details" }
                dl.facts { (facts(&state)) }
                @if !customer(&state).is_empty() { p { (customer_link(customer(&state))) } }
                // An invoice and a customer can have the same id.
                @if visit.query.get("from") == "search" {
                    p.note { "Did you search for a customer? " (customer_link(id)) }
                }
            }
        }
    };
    Ok(layout::live(visit, id, content))
}

pub fn facts(state: &GetInvoiceResponse) -> Markup {
    html! { @for (label, value) in details(state) { (fact(label, &value)) } }
}

fn remedy(state: &GetInvoiceResponse) -> &'static str {
    match (state.status(), payments(state)) {
        (InvoiceStatus::Failed, _) => "an operator can retry it.",
        (InvoiceStatus::Cancelled, _) => "an operator can requeue it.",
        _ if state.open_attempt.is_some() => {
            "search the provider's records for the idempotency key, then resolve the attempt."
        }
        (_, []) => "requeue the invoice, or cancel it.",
        _ if Action::Charged.fits(state) => {
            "resolve it as charged to keep the payment, or refund the payment and strike it."
        }
        _ => "refund the unexpected payment at the provider, then strike it.",
    }
}

async fn events(visit: &Visit<'_>, id: &str) -> Result<Markup, Status> {
    let token = visit.query.get("page");
    let page = visit.api.history(id, RECORDS_PER_PAGE, token).await?;
    let events = story::events(&page.records, &visit.zone);
    Ok(html! {
        @if events.is_empty() {
            (empty("No events.", "Leases are left out, and the audit log drops old records."))
        }
        ol.story {
            @for event in events {
                li {
                    (clean(&event.text_with_count()))
                    small {
                        time datetime=(time(&event.first_at)) { (event.local_time) }
                        " · " bdi { (clean(&event.first_actor)) }
                    }
                }
            }
        }
        @if !page.next_page_token.is_empty() { p.note { "The next page has earlier events." } }
        (pager(visit, "/invoice", &["id"], &page.next_page_token))
    })
}
