//! Lists of invoices, the newest first: four tabs, narrowed by status, customer, words or dates. Also
//! the invoices behind a sum or a payment, in order of id.

use axum::response::{IntoResponse, Redirect, Response};
use billing_explain::text::{clean, customer_name, grouped};
use billing_proto::v1::{CollectionGroup, InvoiceStatus, ReportGroup};
use maud::{Html, html};
use tonic::{Code, Status};

use super::parts::{PAGE_ROWS, STATUSES, empty, pager};
use super::{customer, layout, needs, table::invoice_table};
use crate::progress::count_in;
use crate::selection::{ANY_REASON, FIELDS, Page, Selection};
use crate::visit::{Visit, url};
use crate::words::{group_name, status_key, status_name};

/// The fields of the filter's form.
const FILTER_FIELDS: [&str; 4] = ["status", "date", "from", "to"];
/// The fields that a tab replaces.
const TAB_FIELDS: [&str; 4] = ["needs", "unpaid", "status", "currency"];
/// Begins the page token of a tab that is in order of id.
const BY_ID: &str = "by-id:";

/// Renders `/invoices`: one page of the selected invoices, with tabs, a filter, and the totals of a
/// selected customer. If no id or customer has the searched words, redirects to the slower search in
/// all cells.
pub async fn show(visit: &Visit<'_>) -> Result<Response, Status> {
    use InvoiceStatus::{Cancelled, Paid, Pending, Unspecified};
    let mut selection = Selection::parse(visit)?;
    let totals = if selection.customer_id.is_empty() {
        html! {}
    } else {
        customer::totals(visit, &selection).await?
    };
    let has_tabs = selection.group == ReportGroup::Unspecified && selection.reference.is_empty();
    selection.newest_first = has_tabs;
    let token = visit.query.get("page");
    let page = read_page(visit, &mut selection, token).await?;
    let name = selection.name.as_str();
    let full_search = url_with(visit, &[("name", ""), ("q", name)]);
    let is_empty = token.is_empty() && page.0.is_empty() && page.1.is_empty();
    if !name.is_empty() && is_empty && has_only(visit, &["name"]) {
        return Ok(Redirect::to(&full_search).into_response());
    }
    let has_counts = has_only(visit, &TAB_FIELDS);
    let groups = if selection.needs.is_some() || has_counts {
        crate::needs::read(visit).await?.groups
    } else {
        Vec::new()
    };
    let tabs = tabs(visit, &selection, has_counts.then_some(&groups)).await?;
    let customers = customer::beginning_with(visit, searched(visit)).await;
    let title = title(visit, &selection);
    let content = html! {
        (heading(visit, &title))
        (customers)
        @if has_tabs { (tabs) }
        div.list {
            div.filters {
                @if let Some(reason) = selection.needs { (needs::tabs(&groups, reason)) }
                (filter(visit))
            }
            @if selection.payment_period().is_some() { (movements_note(visit)) }
            @if !name.is_empty() {
                p #names-only .note {
                    "These have such an id or customer. "
                    a href=(full_search) { "Also search amounts, dates and references" }
                }
            }
            @if has_tabs && !selection.newest_first {
                p.note { "This list is in order of id, because the node is indexing its archive." }
            }
            (totals)
            div.card { (rows(visit, &selection, &page)) }
        }
    };
    // Only a short list of a passing status refreshes itself.
    let is_long = matches!(selection.status, Unspecified | Pending | Paid | Cancelled);
    Ok(if has_counts && !is_long {
        layout::live(visit, &title, content)
    } else {
        layout::still(visit, &title, content)
    })
}

/// Reads one page. While the node indexes its archive, it can list only in order of id. The later
/// pages of such a list keep that order.
async fn read_page(
    visit: &Visit<'_>,
    selection: &mut Selection,
    token: &str,
) -> Result<Page, Status> {
    if !token.starts_with(BY_ID) {
        match selection.read(&visit.api, PAGE_ROWS, token, true).await {
            Err(status) if status.code() == Code::Unavailable && token.is_empty() => {}
            page => return page,
        }
    }
    selection.newest_first = false;
    let token = token.trim_start_matches(BY_ID);
    let (invoices, mut next) = selection.read(&visit.api, PAGE_ROWS, token, true).await?;
    if !next.is_empty() {
        next.insert_str(0, BY_ID);
    }
    Ok((invoices, next))
}

/// Returns the words of either kind of search. Empty: there is none.
fn searched<'a>(visit: &'a Visit<'_>) -> &'a str {
    match visit.query.get("name") {
        "" => visit.query.get("q"),
        name => name,
    }
}

/// Whether the query selects by no other fields than these.
fn has_only(visit: &Visit<'_>, fields: &[&str]) -> bool {
    // The kind of date selects nothing without a day.
    let is_unset = |field: &str| field == "date" || visit.query.get(field).is_empty();
    FIELDS
        .iter()
        .all(|field| fields.contains(field) || is_unset(field))
}

/// Returns the address of the present list with other values for some fields.
fn url_with(visit: &Visit<'_>, changed: &[(&str, &str)]) -> String {
    let field = |name| {
        let found = changed.iter().find(|(changed, _)| *changed == name);
        found.copied().unwrap_or((name, visit.query.get(name)))
    };
    url("/invoices", &FIELDS.map(field))
}

fn title(visit: &Visit<'_>, selection: &Selection) -> String {
    clean(
        &match (selection.customer_id.as_str(), selection.reference.as_str()) {
            _ if selection.group != ReportGroup::Unspecified => {
                format!("{}: {}", group_name(selection.group), selection.currency)
            }
            _ if !searched(visit).is_empty() => format!("Search for {}", searched(visit)),
            ("", "") if selection.needs.is_some() => needs::TITLE.to_owned(),
            ("", "") if selection.unpaid && !selection.currency.is_empty() => {
                format!("Open: {}", selection.currency)
            }
            ("", "") => "Invoices".to_owned(),
            ("", reference) => format!("Invoices paid by {reference}"),
            (customer, _) => format!("Invoices of {}", customer_name(customer)),
        },
    )
}

/// Renders the four tabs. They show the counts of the whole ledger if `needs` is given.
async fn tabs(
    visit: &Visit<'_>,
    selection: &Selection,
    needs: Option<&[CollectionGroup]>,
) -> Result<Html, Status> {
    // The node's status also counts the ids that are only leased, which no list shows.
    let workload = visit.site.workload().await?;
    let paid = count_in(&workload, InvoiceStatus::Paid);
    let unpaid = workload.total() - paid - count_in(&workload, InvoiceStatus::Cancelled);
    let needing = needs
        .unwrap_or_default()
        .iter()
        .map(|group| group.count)
        .sum();
    let current = match selection {
        Selection { needs: Some(_), .. } => "needs",
        Selection { unpaid: true, .. } => "unpaid",
        Selection {
            status: InvoiceStatus::Paid,
            ..
        } => "status",
        _ => "",
    };
    let tab = |name: &str, field: &str, value: &str, count: u64| {
        let fields = TAB_FIELDS.map(|own| (own, if own == field { value } else { "" }));
        html! {
            a href=(url_with(visit, &fields)) aria-current=[(field == current).then_some("true")] {
                (name) @if needs.is_some() { " " span.count { (grouped(count)) } }
            }
        }
    };
    Ok(html! {
        nav.tabs aria-label="Lists" {
            (tab(needs::TITLE, "needs", ANY_REASON, needing))
            (tab("Unpaid", "unpaid", "1", unpaid))
            (tab("Paid", "status", status_key(InvoiceStatus::Paid), paid))
            (tab("All", "", "", workload.total()))
        }
    })
}

fn heading(visit: &Visit<'_>, title: &str) -> Html {
    let fields = FIELDS.map(|field| (field, visit.query.get(field)));
    html! {
        div.heading {
            h1 { (title) }
            a.button href=(url("/invoices.csv", &fields)) download { "Download CSV" }
        }
    }
}

fn filter(visit: &Visit<'_>) -> Html {
    let value = |name| visit.query.get(name);
    let kept = FIELDS
        .into_iter()
        .filter(|field| !FILTER_FIELDS.contains(field));
    html! {
        form.filter action="/invoices" {
            @for name in kept {
                @if !value(name).is_empty() { input type="hidden" name=(name) value=(value(name)); }
            }
            label {
                "Status"
                select name="status" {
                    option value="" { "Any" }
                    @for status in STATUSES {
                        @let key = status_key(status);
                        option value=(key) selected[value("status") == key] { (status_name(status)) }
                    }
                }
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
fn movements_note(visit: &Visit<'_>) -> Html {
    let days = ["from", "to"].map(|name| (name, visit.query.get(name)));
    html! {
        p #movements-note .note {
            "These invoices have a payment in this period, and may have others. For your books, use "
            a href=(url("/movements", &days)) { "the movements of this period" } "."
        }
    }
}

fn rows(visit: &Visit<'_>, selection: &Selection, (invoices, next_token): &Page) -> Html {
    let token = visit.query.get("page");
    let unfinished = !next_token.is_empty() && invoices.len() < PAGE_ROWS as usize;
    html! {
        @if !invoices.is_empty() { (invoice_table(visit, invoices)) }
        @if unfinished {
            (empty("The search is not finished.", "It continues on the next page."))
        } @else if invoices.is_empty() {
            @if !token.is_empty() {
                (empty("No more invoices.", "This is the end of the list."))
            } @else if selection.search.is_some() {
                (empty("Nothing found.",
                    "Type a part of an id, a name or a reference, or a whole amount or date."))
            } @else if selection.period.is_some() {
                (empty("No invoice in this period.", "Choose other dates."))
            } @else if selection.needs.is_some() || selection.unpaid {
                (empty("No invoice is on this list.", ""))
            } @else if selection.status != InvoiceStatus::Unspecified {
                (empty("No invoice has this status.", "Choose another status."))
            } @else if FIELDS.iter().all(|name| visit.query.get(name).is_empty()) {
                (empty("No invoices yet.", "They appear here once they are submitted."))
            } @else {
                (empty("No invoice found.", ""))
            }
        }
        (pager(visit, "/invoices", &FIELDS, next_token))
    }
}
