//! One invoice: its state, its history, and the actions that fit it. Only the folded technical
//! details name workers, attempts and leases.

use axum::response::Response;
use billing_explain::audience::Audience;
use billing_explain::facts::InvoiceFacts;
use billing_explain::fields::{details, sums};
use billing_explain::invoice::due;
use billing_explain::journal::refund_reason;
use billing_explain::own_sum::sum_lines;
use billing_explain::story;
use billing_explain::text::{clean, customer_name};
use maud::{Html, html};
use tonic::Status;

use super::books::{both_books, entries, other_money};
use super::parts::{
    badge, banner, costly, customer_url, dispute_banners, empty, fact, history, pager,
};
use super::table::{payment_link, test_badge};
use super::{advice::advice, buttons::button, changes::changes, layout};
use crate::actions::invoice_version;
use crate::offers::Offers;
use crate::visit::{Fields, Visit, url, version_of};
use crate::words::sum_name;

/// The next page has older audit records.
const RECORDS_PER_PAGE: u32 = 200;

/// Renders `/invoice`: the summary, the advice, the balance, the actions that can be undone, the
/// history and the details.
pub async fn show(visit: &Visit<'_>) -> Result<Response, Status> {
    let id = visit.query.get("id");
    let state = visit.api.invoice(id, true).await?;
    let version = version_of((
        invoice_version(&state),
        &state.reason,
        state.next_attempt_in_ms > 0,
        state.closing_object,
    ));
    let events = costly(visit, &version, events(visit, id, &state)).await?;
    let offers = Offers::read(visit, &state).await;
    let searched = visit.query.get("q");
    let content = html! {
        @if state.is_withdrawn() && !state.attempt_outdated {
            (banner("warn", "This invoice is not cancelled yet.",
                if state.has_own_charges() {
                    "Its application may be charging it, and the outcome must be known first."
                } else {
                    "Its open payment must be cancelled first, and the money may move before that."
                },
                html! {}))
        }
        (dispute_banners(&state))
        div.heading {
            h1 { (id) " " span aria-live="polite" { (badge(state.api_status())) } (test_badge(visit, &state)) }
            p.amount { (state.total_text()) }
        }
        div.columns.top {
            div {
                section.card {
                    h2 { "Summary" }
                    @if state.is_only_leased() {
                        p { "This is no invoice. A program uses the id as a lock." }
                    } @else {
                        p {
                            (clean(&story::status_sentence(Audience::Clerk, &state)))
                            @if let Some(reason) = refund_reason(&state) { " " (reason) }
                        }
                        (advice(visit, &state, &offers))
                    }
                }
                @if !state.entries.is_empty() || sums(&state).len() > 1 || state.awaits_total() {
                    (balance(visit, &state))
                }
                (changes(visit, &state))
                section.card { h2 { "History" } (events) }
            }
            section.card {
                h2 { "Details" }
                dl.facts { (facts(&state)) }
                @if !searched.is_empty() {
                    p.note {
                        "Not the one you searched for? "
                        a href=(url("/invoices", &[("q", searched)])) { "Show all matches" }
                    }
                }
                (technical_details(visit, &state, &offers))
            }
        }
    };
    Ok(layout::live(visit, id, content))
}

/// The customer, the due date, and what an application has said about its charge.
fn facts(state: &InvoiceFacts) -> Html {
    let customer = state.customer_id();
    let due = state.invoice_message().invoice.as_ref().map(due);
    let order = state.order.as_ref().map_or("", |order| &order.details);
    let order = Fields::parse(order.as_bytes());
    html! {
        @if state.is_submitted() {
            div data-key="Customer" {
                dt { "Customer" }
                dd { a href=(customer_url(customer)) { bdi { (clean(&customer_name(customer))) } } }
            }
        }
        (fact("Due", &due.unwrap_or_default()))
        (fact("Description", order.get("description")))
        (fact("Email", order.get("receipt_email")))
        (fact("Payment method", state.named_method().unwrap_or_default()))
        @if state.is_at_stripe(state.object_id()) {
            div data-key="Stripe" {
                dt { "At Stripe" } dd { (payment_link(state, state.object_id())) }
            }
        }
    }
}

/// The folded part for operators, with the full words of the worker and of the ledger.
fn technical_details(visit: &Visit<'_>, state: &InvoiceFacts, offers: &Offers) -> Html {
    let details = details(state)
        .into_iter()
        .filter(|(label, _)| !matches!(*label, "Customer" | "Due"));
    html! {
        details #technical {
            summary { "Technical details" }
            dl.facts {
                @for (label, value) in details { (fact(label, &value)) }
                (fact("Reason", &Audience::Operator.reason(&state.reason)))
                (fact("Note", &state.note_for_people()))
            }
            div.buttons {
                @for action in &offers.technical { (button(visit, *action, state.invoice_id())) }
            }
        }
    }
}

fn balance(visit: &Visit<'_>, state: &InvoiceFacts) -> Html {
    html! {
        section #balance .card {
            h2 { "Balance" }
            @if state.own_sum().is_some() { (own_sum(state)) } @else {
                dl.sums {
                    @for (label, value) in sums(state) {
                        div data-key=(label) { dt { (sum_name(label)) } dd { strong { (value) } } }
                    }
                }
            }
            (other_money(state))
            (entries(state, &visit.zone))
            @if state.awaits_total() || (state.rise().is_some() && state.row_total().is_some()) {
                (both_books(state))
            }
        }
    }
}

/// Renders the sum of an own invoice line by line, with its result in the last row.
fn own_sum(state: &InvoiceFacts) -> Html {
    html! {
        table #sum {
            tbody {
                @for (label, value) in sum_lines(state) {
                    tr { th scope="row" { (sum_name(label)) } td.number { (value) } }
                }
            }
        }
    }
}

async fn events(visit: &Visit<'_>, id: &str, state: &InvoiceFacts) -> Result<Html, Status> {
    let token = visit.query.get("page");
    let page = visit.api.history(id, RECORDS_PER_PAGE, token).await?;
    let events = story::events_for(Audience::Clerk, &page.records, state, &visit.zone);
    Ok(html! {
        @if events.is_empty() {
            (empty("No events.", "The audit log drops old records."))
        }
        (history(&events))
        @if !page.next_page_token.is_empty() { p.note { "The next page has earlier events." } }
        (pager(visit, "/invoice", &["id"], &page.next_page_token))
    })
}
