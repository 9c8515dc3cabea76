//! Lists of invoices by status, customer, payment, words or dates, the invoices behind a sum, and
//! the invoices that need a person.

use axum::response::Response;
use billing_explain::text::{clean, customer_name, grouped};
use billing_proto::v1::{InvoiceStatus, PersonReason, ReportGroup};
use maud::{Markup, html};
use tonic::Status;

use super::parts::{PAGE_ROWS, STATUSES, empty, pager};
use super::{customer, layout, needs, table::invoice_table};
use crate::progress::count_in;
use crate::selection::{FIELDS, Selection};
use crate::visit::{Visit, url};
use crate::words::{group_name, status_key, status_name};

const DATE_FIELDS: [&str; 3] = ["date", "from", "to"];

/// Renders `/invoices`: one page of the selected invoices, with tabs, a date filter, and the totals
/// of a selected customer. Only a list that the node has an index for refreshes itself.
pub async fn show(visit: &Visit<'_>) -> Result<Response, Status> {
    use InvoiceStatus::{Cancelled, Paid, Pending, Unspecified};
    let selection = Selection::parse(visit)?;
    if let Some(reason) = selection.needs {
        return show_needs(visit, &selection, reason).await;
    }
    let customer = &selection.customer_id;
    let reference = &selection.reference;
    let text = visit.query.get("q");
    let is_group = selection.group != ReportGroup::Unspecified;
    let is_all = customer.is_empty() && reference.is_empty() && !selection.filters();
    let title = clean(&match (customer.as_str(), reference.as_str()) {
        _ if is_group => format!("{}: {}", group_name(selection.group), selection.currency),
        _ if !text.is_empty() => format!("Search for {text}"),
        ("", "") => "Invoices".to_owned(),
        ("", reference) => format!("Invoices paid by {reference}"),
        (customer, _) => format!("Invoices of {}", customer_name(customer)),
    });
    // The node's status also counts the ids that are only leased, which no list shows.
    let workload = if is_all {
        visit.site.workload().await?
    } else {
        billing_core::Workload::default()
    };
    let tab = |to: &str, name: &str, count: u64| {
        let value = |field: &str| match field {
            "status" => to,
            field => visit.query.get(field),
        };
        html! {
            a href=(url("/invoices", &FIELDS.map(|field| (field, value(field)))))
                aria-current=[(to == visit.query.get("status")).then_some("true")] {
                (name) @if is_all { " " span.count { (grouped(count)) } }
            }
        }
    };
    let customers = customer::beginning_with(visit, text).await;
    let totals = if customer.is_empty() {
        html! {}
    } else {
        customer::totals(visit, &selection).await?
    };
    let rows = rows(visit, &selection).await?;
    let content = html! {
        (heading(visit, &title))
        (customers)
        @if !is_group {
            nav.tabs aria-label="Status" {
                (tab("", "All", workload.total()))
                @for status in STATUSES {
                    (tab(status_key(status), &status_name(status), count_in(&workload, status)))
                }
            }
        }
        (date_filter(visit))
        @if selection.payment_period().is_some() { (movements_note(visit)) }
        (totals)
        div.card { (rows) }
    };
    // The node has an index in memory only for the other statuses.
    let scans = !is_all || matches!(selection.status, Unspecified | Pending | Paid | Cancelled);
    Ok(if scans {
        layout::still(visit, &title, content)
    } else {
        layout::live(visit, &title, content)
    })
}

/// Renders the invoices that need a person for `reason`, or with `Unspecified` for any.
async fn show_needs(
    visit: &Visit<'_>,
    selection: &Selection,
    reason: PersonReason,
) -> Result<Response, Status> {
    let rows = rows(visit, selection).await?;
    let groups = crate::needs::read(visit).await?.groups;
    let content = html! {
        (heading(visit, needs::TITLE))
        (needs::tabs(&groups, reason))
        (date_filter(visit))
        div.card { (rows) }
    };
    Ok(layout::still(visit, needs::TITLE, content))
}

fn heading(visit: &Visit<'_>, title: &str) -> Markup {
    let fields = FIELDS.map(|field| (field, visit.query.get(field)));
    html! {
        div.heading {
            h1 { (title) }
            a.button href=(url("/invoices.csv", &fields)) download { "Download CSV" }
        }
    }
}

fn date_filter(visit: &Visit<'_>) -> Markup {
    let value = |name| visit.query.get(name);
    let kept = FIELDS
        .into_iter()
        .filter(|field| !DATE_FIELDS.contains(field));
    html! {
        form.filter action="/invoices" {
            @for name in kept {
                @if !value(name).is_empty() { input type="hidden" name=(name) value=(value(name)); }
            }
            label {
                "Date"
                select name="date" {
                    option value="due" { "Due date" }
                    option value="paid" selected[value("date") == "paid"] { "Payment date" }
                }
            }
            label { "From" input type="date" name="from" value=(value("from")); }
            label { "To" input type="date" name="to" value=(value("to")); }
            button { "Filter" }
        }
    }
}

/// A row has all payments of its invoice, so the rows do not add up to the money of the period.
fn movements_note(visit: &Visit<'_>) -> Markup {
    let days = ["from", "to"].map(|name| (name, visit.query.get(name)));
    html! {
        p #movements-note .note {
            "These invoices have a payment in this period, and may have others. For your books, use "
            a href=(url("/movements", &days)) { "the movements of this period" } "."
        }
    }
}

async fn rows(visit: &Visit<'_>, selection: &Selection) -> Result<Markup, Status> {
    let token = visit.query.get("page");
    let (invoices, next_token) = selection.read(&visit.api, PAGE_ROWS, token, true).await?;
    let unfinished = !next_token.is_empty() && invoices.len() < PAGE_ROWS as usize;
    Ok(html! {
        @if !invoices.is_empty() { (invoice_table(visit, &invoices)) }
        @if unfinished {
            (empty("The search is not finished.", "It continues on the next page."))
        } @else if invoices.is_empty() {
            @if !token.is_empty() {
                (empty("No more invoices.", "This is the end of the list."))
            } @else if selection.search.is_some() {
                (empty("Nothing found.",
                    "Type a part of an id, a name or a reference, or a whole amount or date."))
            } @else if selection.period.is_some() {
                (empty("No invoice in this period.", "Choose other dates above."))
            } @else if selection.needs.is_some() {
                (empty("No invoice is on this list.", ""))
            } @else if selection.status != InvoiceStatus::Unspecified {
                (empty("No invoice has this status.", "Choose another status above."))
            } @else if FIELDS.iter().all(|name| visit.query.get(name).is_empty()) {
                (empty("No invoices yet.", "They appear here once they are submitted."))
            } @else {
                (empty("No invoice found.", ""))
            }
        }
        (pager(visit, "/invoices", &FIELDS, &next_token))
    })
}
