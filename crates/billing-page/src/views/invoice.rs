//! One invoice: its state, its story, and the actions that fit it.

use axum::response::Response;
use billing_explain::balance::{entry_amount, entry_remarks, kind_name};
use billing_explain::facts::InvoiceFacts;
use billing_explain::fields::{details, sums};
use billing_explain::story;
use billing_explain::text::{clean, customer_name, local_stamp, time};
use billing_proto::convert::timestamp;
use billing_proto::v1::EntryKind;
use maud::{Markup, html};
use tonic::Status;

use super::parts::{badge, banner, capitalized, costly, customer_url, empty, fact, pager};
use super::table::{payment_link, test_badge};
use super::{advice::advice, layout};
use crate::actions::invoice_version;
use crate::visit::{Fields, Visit, url, version_of};

/// The next page has older audit records.
const RECORDS_PER_PAGE: u32 = 200;

/// Renders `/invoice`: the summary, the advice, the balance, the story and the details.
pub async fn show(visit: &Visit<'_>) -> Result<Response, Status> {
    let id = visit.query.get("id");
    let state = visit.api.invoice(id, true).await?;
    let version = version_of((
        invoice_version(&state),
        &state.reason,
        state.next_attempt_in_ms > 0,
        state.closing_object,
    ));
    let events = costly(visit, &version, events(visit, id, state.currency_code())).await?;
    let customer = state.customer_id();
    let searched = visit.query.get("q");
    let content = html! {
        @if state.is_withdrawn() && !state.attempt_outdated {
            (banner("warn", "This invoice is not cancelled yet.",
                "Its open payment must be cancelled first, and the money may move before that.",
                html! {}))
        }
        div.heading {
            h1 { (id) " " span aria-live="polite" { (badge(state.api_status())) } (test_badge(visit, &state)) }
            p.amount { (state.amount_text(state.amount_minor())) }
        }
        div.columns.top {
            div {
                section.card {
                    h2 { "Summary" }
                    p { (clean(&story::summary(&state).join(" "))) }
                    (advice(visit, &state))
                }
                @if !state.entries.is_empty() || sums(&state).len() > 1 {
                    (balance(visit, &state))
                }
                section.card { h2 { "Story" } (events) }
            }
            section.card {
                h2 { "Details" }
                dl.facts {
                    (facts(&state))
                    (order_facts(&state))
                }
                @if state.is_at_stripe(state.object_id()) {
                    p { "At Stripe: " (payment_link(&state, state.object_id())) }
                }
                @if state.is_submitted() {
                    p {
                        a href=(customer_url(customer)) {
                            "Invoices of customer " bdi { (clean(&customer_name(customer))) }
                        }
                    }
                }
                @if !searched.is_empty() {
                    p.note {
                        "Not the one you searched for? "
                        a href=(url("/invoices", &[("q", searched)])) { "Show all matches" }
                    }
                }
            }
        }
    };
    Ok(layout::live(visit, id, content))
}

/// Renders the invoice's details as the entries of a `dl`.
pub fn facts(state: &InvoiceFacts) -> Markup {
    html! { @for (label, value) in details(state) { (fact(label, &value)) } }
}

/// What an application has said about its charge.
fn order_facts(state: &InvoiceFacts) -> Markup {
    let details = state.order.as_ref().map_or("", |order| &order.details);
    let details = Fields::parse(details.as_bytes());
    html! {
        (fact("Payment method", state.named_method().unwrap_or_default()))
        (fact("Description", details.get("description")))
        (fact("Email", details.get("receipt_email")))
    }
}

fn balance(visit: &Visit<'_>, state: &InvoiceFacts) -> Markup {
    html! {
        section #balance .card {
            h2 { "Balance" }
            dl.sums {
                @for (label, value) in sums(state) {
                    div data-key=(label) { dt { (capitalized(label)) } dd { strong { (value) } } }
                }
            }
            @if !state.entries.is_empty() {
                table {
                    thead { tr { th { "Entry" } th { "Date" } th.number { "Amount" } } }
                    tbody {
                        @for entry in &state.entries {
                            tr data-key=(entry.id.as_str()) {
                                td {
                                    @if entry.kind == EntryKind::Payment {
                                        (payment_link(state, entry.id.as_str()))
                                    } @else { bdi { (clean(entry.id.as_str())) } }
                                    small {
                                        (capitalized(kind_name(entry.kind)))
                                        @for remark in entry_remarks(entry) { ", " (clean(&remark)) }
                                    }
                                }
                                td { @if let Some(at) = entry.at { (local_stamp(&timestamp(at), &visit.zone)) } }
                                td.number.outdated[entry.struck] { (entry_amount(entry)) }
                            }
                        }
                    }
                }
            }
        }
    }
}

async fn events(visit: &Visit<'_>, id: &str, currency: &str) -> Result<Markup, Status> {
    let token = visit.query.get("page");
    let page = visit.api.history(id, RECORDS_PER_PAGE, token).await?;
    let events = story::events(&page.records, currency, &visit.zone);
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
