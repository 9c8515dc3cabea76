//! Pieces that several views use.

use billing_explain::invoice::{id, last_decline, next_attempt_in_ms, payments};
use billing_explain::text::{clean, money, short, span};
use billing_proto::v1::{GetInvoiceResponse, InvoiceStatus};
use maud::{Markup, html};
use tonic::Status;

use crate::visit::{Visit, invoice_url, url, version_of};

pub const PAGE_ROWS: u32 = 50;
const REASON_CHARS_LISTED: usize = 120;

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

/// `IN_DOUBT`, for URLs and the style sheet.
pub fn status_key(status: InvoiceStatus) -> &'static str {
    status.as_str_name().trim_start_matches("INVOICE_STATUS_")
}

/// `In doubt`
pub fn status_name(status: InvoiceStatus) -> String {
    capitalized(&status_key(status).to_lowercase().replace('_', " "))
}

pub fn status_url(status: InvoiceStatus) -> String {
    url("/invoices", &[("status", status_key(status))])
}

pub fn badge(status: InvoiceStatus) -> Markup {
    html! { span.badge data-status=(status_key(status)) { (status_name(status)) } }
}

fn capitalized(text: &str) -> String {
    let mut text = clean(text);
    if let Some(first) = text.get_mut(..1) {
        first.make_ascii_uppercase();
    }
    text
}

/// A message of the node as a sentence.
pub fn sentence(message: &str) -> String {
    capitalized(message.trim_end_matches('.')) + "."
}

/// `tone` is a class of the style sheet: `good`, `warn` or `bad`.
pub fn banner(tone: &str, title: &str, text: &str, button: Markup) -> Markup {
    html! {
        div.banner.(tone) data-key=(title) { p { strong { (title) } " " (clean(text)) } (button) }
    }
}

pub fn empty(title: &str, text: &str) -> Markup {
    html! { p.empty { strong { (title) } " " (clean(text)) } }
}

/// An entry of a `dl`. Nothing if the value is empty.
pub fn fact(name: &str, value: &str) -> Markup {
    html! { @if !value.is_empty() { div data-key=(name) { dt { (name) } dd { (clean(value)) } } } }
}

/// Empty for an id under which no invoice was submitted.
pub fn amount(state: &GetInvoiceResponse) -> String {
    match &state.invoice {
        Some(bill) if bill.amount_minor > 0 => {
            money(bill.amount_minor.unsigned_abs().into(), &bill.currency)
        }
        Some(_) | None => String::new(),
    }
}

pub fn customer(state: &GetInvoiceResponse) -> &str {
    state.invoice.as_ref().map_or("", |bill| &bill.customer_id)
}

/// A section that is slow to read in a large ledger. A refresh runs `read` only if `version` or the
/// viewer's time zone has changed.
pub async fn costly(
    visit: &Visit<'_>,
    version: &str,
    read: impl Future<Output = Result<Markup, Status>>,
) -> Result<Markup, Status> {
    let version = version_of((version, visit.zone.iana_name(), visit.local_time(0)));
    let content = match visit
        .shown_versions
        .split(' ')
        .any(|shown| shown == version)
    {
        true => html! {},
        false => read.await?,
    };
    Ok(html! { div.costly data-version=(version) { (content) } })
}

/// `causes` explain the first rows. The other rows show [`why`].
pub fn invoice_table(
    visit: &Visit<'_>,
    invoices: &[GetInvoiceResponse],
    causes: &[Markup],
) -> Markup {
    html! {
        table.invoices {
            thead { tr {
                th { "Invoice" } th { "Customer" } th.number { "Amount" } th { "Status" }
                th { "Details" }
            } }
            tbody {
                @for (row, state) in invoices.iter().enumerate() {
                    @let id = id(state);
                    tr data-key=(id) {
                        th scope="row" { a href=(invoice_url(&id)) { (id) } }
                        td { (customer(state)) }
                        td.number { (amount(state)) }
                        td { (badge(state.status())) }
                        td {
                            (causes.get(row).cloned().unwrap_or_else(|| cause(&why(state))))
                            (next_worker(state, visit.now_ms))
                        }
                    }
                }
            }
        }
    }
}

pub fn cause(text: &str) -> Markup {
    html! { (clean(&short(text, REASON_CHARS_LISTED))) }
}

/// Why the invoice has its status, as far as its state tells.
pub fn why(state: &GetInvoiceResponse) -> String {
    let reason = Some(state.reason.as_str()).filter(|reason| !reason.is_empty());
    match state.status() {
        InvoiceStatus::Review => sentence(&state.note),
        InvoiceStatus::Paid => payments(state).join(", "),
        InvoiceStatus::InDoubt if is_withdrawn(state) => "A worker cancels the payment.".into(),
        // `reason` may belong to an earlier attempt.
        InvoiceStatus::InDoubt => "The charge has no clear outcome yet.".into(),
        InvoiceStatus::Waiting => "The provider is processing the payment.".into(),
        // The newest decline may be older than that payment.
        InvoiceStatus::Failed if !state.struck_references.is_empty() => {
            "A payment was struck. The customer may have been refunded.".into()
        }
        InvoiceStatus::Pending | InvoiceStatus::Failed => match (reason, last_decline(state)) {
            (Some(reason), _) => reason.into(),
            (None, Some(code)) => format!("Declined: {code}"),
            (None, None) => capitalized(&state.note),
        },
        InvoiceStatus::Processing
        | InvoiceStatus::Charging
        | InvoiceStatus::Cancelled
        | InvoiceStatus::Unspecified => String::new(),
    }
}

fn next_worker(state: &GetInvoiceResponse, now_ms: u64) -> Markup {
    html! {
        @if let Some(lease) = &state.lease { small { "Held by " (clean(&lease.holder)) } }
        @match next_attempt_in_ms(state, now_ms) {
            None => {}
            Some(0) => small { "Waits for a worker" },
            Some(ms) => small { "Next try in " (span(ms)) },
        }
    }
}

pub fn is_withdrawn(state: &GetInvoiceResponse) -> bool {
    state
        .open_attempt
        .as_ref()
        .is_some_and(|attempt| attempt.withdrawn)
}

/// Links to the first and the next page. They keep the query's fields `kept`.
pub fn pager(visit: &Visit<'_>, path: &str, kept: &[&str], next_token: &str) -> Markup {
    let link = |token: &str| {
        let fields = kept.iter().map(|name| (*name, visit.query.get(name)));
        url(path, &fields.chain([("page", token)]).collect::<Vec<_>>())
    };
    let (has_first, has_next) = (!visit.query.get("page").is_empty(), !next_token.is_empty());
    html! {
        @if has_first || has_next {
            nav.buttons aria-label="Pages" {
                @if has_first { a #first .button href=(link("")) { "First page" } }
                @if has_next { a #next .button href=(link(next_token)) { "Next page" } }
            }
        }
    }
}
