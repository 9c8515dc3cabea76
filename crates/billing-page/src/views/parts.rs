//! Pieces that several views use.

use billing_explain::facts::InvoiceFacts;
use billing_explain::journal::dispute_sentence;
use billing_explain::prose::is_technical;
use billing_explain::story::Event;
use billing_explain::text::{clean, customer_name, time};
use billing_proto::v1::InvoiceStatus;
use maud::{Html, html};
use tonic::Status;

use crate::visit::{Visit, url, version_of};
use crate::words::{status_key, status_name};

pub const PAGE_ROWS: u32 = 50;

pub const STATUSES: [InvoiceStatus; 9] = [
    InvoiceStatus::Pending,
    InvoiceStatus::Processing,
    InvoiceStatus::Charging,
    InvoiceStatus::Waiting,
    InvoiceStatus::InDoubt,
    InvoiceStatus::Review,
    InvoiceStatus::Failed,
    InvoiceStatus::Paid,
    InvoiceStatus::Cancelled,
];

pub fn status_url(status: InvoiceStatus) -> String {
    url("/invoices", &[("status", status_key(status))])
}

/// The query has the customer's name, from which [`crate::selection`] derives the id again.
pub fn customer_url(customer_id: &str) -> String {
    url("/invoices", &[("customer", &customer_name(customer_id))])
}

pub fn badge(status: InvoiceStatus) -> Html {
    html! { span.badge data-status=(status_key(status)) { (status_name(status)) } }
}

/// Renders a notice with a title, a text and a button. `tone` is a class of the style sheet:
/// `good`, `warn` or `bad`.
pub fn banner(tone: &str, title: &str, text: &str, button: Html) -> Html {
    html! {
        div.banner.(tone) data-key=(title) { p { strong { (title) } " " (clean(text)) } (button) }
    }
}

/// Renders a notice for each open dispute of the invoice.
pub fn dispute_banners(state: &InvoiceFacts) -> Html {
    html! {
        @for dispute in state.open_disputes() {
            (banner("bad", "A dispute is open.", &dispute_sentence(state, dispute), html! {}))
        }
    }
}

/// Renders events of an invoice, each with its time and the person who caused it.
pub fn history(events: &[Event]) -> Html {
    html! {
        ol.history {
            @for event in events {
                li {
                    (clean(&event.text_with_count()))
                    small {
                        time datetime=(time(&event.first_at)) { (event.local_time) }
                        @if !is_technical(&event.first_actor) {
                            " · " bdi { (clean(&event.first_actor)) }
                        }
                    }
                }
            }
        }
    }
}

/// Renders the notice that stands in for an empty list.
pub fn empty(title: &str, text: &str) -> Html {
    html! { p.empty { strong { (title) } " " (clean(text)) } }
}

/// An entry of a `dl`. Nothing if the value is empty.
pub fn fact(name: &str, value: &str) -> Html {
    html! { @if !value.is_empty() { div data-key=(name) { dt { (name) } dd { (clean(value)) } } } }
}

/// Wraps a section that is slow to read in a large ledger. A refresh runs `read` only if `version`
/// or the viewer's time zone has changed. Otherwise the section is sent empty, and the browser
/// keeps the section's current content.
pub async fn costly(
    visit: &Visit<'_>,
    version: &str,
    read: impl Future<Output = Result<Html, Status>>,
) -> Result<Html, Status> {
    let version = version_of((version, visit.zone.iana_name(), visit.local_time(0)));
    let content = if visit
        .shown_versions
        .split(' ')
        .any(|shown| shown == version)
    {
        html! {}
    } else {
        read.await?
    };
    Ok(html! { div.costly data-version=(version) { (content) } })
}

/// Links to the first and the next page. They keep the query's fields `kept`.
pub fn pager(visit: &Visit<'_>, path: &str, kept: &[&str], next_token: &str) -> Html {
    let link = |token: &str| {
        let fields = kept.iter().map(|name| (*name, visit.query.get(name)));
        url(path, &fields.chain([("page", token)]).collect::<Vec<_>>())
    };
    let has_first = !visit.query.get("page").is_empty();
    let has_next = !next_token.is_empty();
    html! {
        @if has_first || has_next {
            nav.buttons aria-label="Pages" {
                @if has_first { a #first .button href=(link("")) { "First page" } }
                @if has_next { a #next .button href=(link(next_token)) { "Next page" } }
            }
        }
    }
}
