//! Lists of invoices by status or customer, and the search.

use axum::response::{IntoResponse, Redirect, Response};
use billing_explain::text::{clean, grouped};
use billing_proto::v1::{self, InvoiceStatus};
use maud::{Markup, html};
use tonic::{Code, Status};

use super::layout;
use super::parts::{
    PAGE_ROWS, STATUSES, costly, empty, invoice_table, pager, status_key, status_name,
};
use crate::api::count;
use crate::visit::{Visit, url};

/// Redirects to the invoice with this id, or else to the invoices of this customer.
pub async fn search(visit: &Visit<'_>) -> Result<Response, Status> {
    let text = visit.query.get("q").trim();
    let to = match visit.api.invoice(text, true).await {
        Ok(_) => url("/invoice", &[("id", text), ("from", "search")]),
        Err(status) if status.code() == Code::NotFound => url("/invoices", &[("customer", text)]),
        Err(status) if status.code() == Code::InvalidArgument => {
            return Err(Status::invalid_argument(
                "search for an id, not a name: an id has no spaces or accents",
            ));
        }
        Err(status) => return Err(status),
    };
    Ok(Redirect::to(&to).into_response())
}

pub async fn show(visit: &Visit<'_>) -> Result<Response, Status> {
    use InvoiceStatus::{Cancelled, Paid, Pending};
    let (key, customer) = (visit.query.get("status"), visit.query.get("customer"));
    let status = STATUSES
        .into_iter()
        .find(|status| status_key(*status) == key);
    if status.is_none() && !key.is_empty() {
        return Err(Status::invalid_argument(format!(
            "there is no status {key}"
        )));
    }
    // The node has an index in memory only for the other statuses.
    let scans = !customer.is_empty() || matches!(status, None | Some(Pending | Paid | Cancelled));
    let rows = match scans {
        true => costly(visit, "", rows(visit, status, scans)).await?,
        false => rows(visit, status, scans).await?,
    };
    let title = match customer {
        "" => "Invoices".to_owned(),
        customer => format!("Invoices of {}", clean(customer)),
    };
    let tab = |to: &str, name: &str, count: u64| {
        html! {
            a href=(url("/invoices", &[("status", to), ("customer", customer)]))
                aria-current=[(to == key).then_some("true")] {
                (name) @if customer.is_empty() { " " span.count { (grouped(count)) } }
            }
        }
    };
    let content = html! {
        div.heading { h1 { (title) } }
        nav.tabs aria-label="Status" {
            (tab("", "All", visit.node.invoices.iter().map(|row| row.count).sum()))
            @for status in STATUSES {
                (tab(status_key(status), &status_name(status), count(&visit.node, status)))
            }
        }
        div.card { (rows) }
    };
    Ok(layout::live(visit, &title, content))
}

async fn rows(
    visit: &Visit<'_>,
    status: Option<InvoiceStatus>,
    scans: bool,
) -> Result<Markup, Status> {
    let customer = visit.query.get("customer");
    let request = v1::ListInvoicesRequest {
        status: status.unwrap_or_default().into(),
        customer_id: customer.to_owned(),
        page_size: PAGE_ROWS,
        page_token: visit.query.get("page").to_owned(),
        stale_ok: true,
    };
    let page = visit
        .api
        .invoices()
        .list_invoices(request)
        .await?
        .into_inner();
    let unfinished = !page.next_page_token.is_empty() && page.invoices.len() < PAGE_ROWS as usize;
    Ok(html! {
        @if scans {
            p.note {
                "This list is from " (visit.local_time(visit.now_ms)) " and does not update. "
                a href=(visit.url) { "Read it again" }
            }
        }
        @if !page.invoices.is_empty() { (invoice_table(visit, &page.invoices, &[])) }
        @if unfinished {
            (empty("The search is not finished.", "It continues on the next page."))
        } @else if page.invoices.is_empty() {
            @if !visit.query.get("page").is_empty() {
                (empty("No more invoices.", "This is the end of the list."))
            } @else if status.is_some() {
                (empty("No invoice has this status.", "Choose another status above."))
            } @else if customer.is_empty() {
                (empty("No invoices yet.", "Submit some with billingctl invoice submit."))
            } @else {
                (empty("No invoice found.", "Type the whole id. Upper and lower case differ."))
            }
        }
        (pager(visit, "/invoices", &["status", "customer"], &page.next_page_token))
    })
}
