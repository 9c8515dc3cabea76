//! The first view: the sums, the invoices in trouble, the money by day and by age, and the progress
//! of the charge run. Its lists are short, so that it fits two screens.

use std::cmp::Reverse;

use axum::response::Response;
use billing_core::limits::ALL_PROVIDERS;
use billing_explain::facts::InvoiceFacts;
use billing_explain::text::grouped;
use billing_proto::v1::{GetReportResponse, InvoiceStatus, ReportGroup};
use maud::{Markup, html};
use tonic::Status;

use super::money::{self, Sum};
use super::parts::status_url;
use super::{buttons::button, layout, run, table::short_table, trends};
use crate::actions::Action;
use crate::selection::{Selection, group_key};
use crate::words::{group_name, status_key, status_name};
use crate::{api::count, visit::Visit};

const ROWS_SHOWN: usize = 4;
/// The FAILED invoices among which the overview picks the largest. The report adds the largest
/// declined invoices of each currency.
const FAILED_READ: usize = 100;

/// Renders `/`.
pub async fn show(visit: &Visit<'_>) -> Result<Response, Status> {
    let report = visit.api.report(ROWS_SHOWN as u32, trends::DAYS).await;
    let report = report.map(money::main_currency_first);
    let reviews = first_invoices(visit, InvoiceStatus::Review, ROWS_SHOWN).await?;
    let failed = first_invoices(visit, InvoiceStatus::Failed, FAILED_READ).await?;
    let doubts = first_invoices(visit, InvoiceStatus::InDoubt, ROWS_SHOWN).await?;
    let paused = visit
        .node
        .paused_providers
        .iter()
        .any(|name| name == ALL_PROVIDERS);
    let run = run::card(visit, paused).await?;
    let trouble = html! {
        (status_card(visit, InvoiceStatus::Review, &reviews,
            "billingd does not charge these until you decide."))
        @if let Ok(report) = &report { (failed_card(visit, report, failed)) }
        (status_card(visit, InvoiceStatus::InDoubt, &doubts,
            "billingd asks the provider again. Do not charge these by hand."))
    };
    let content = html! {
        div.heading {
            h1 { "Overview" }
            @if !paused { (button(visit, Action::Pause, "")) }
        }
        div.overview {
            (money::sums(visit, &report))
            @if trouble.0.is_empty() && report.is_ok() {
                p #no-work .card { "No invoice is in review, failed, retrying or in doubt." }
            }
            (trouble)
            @if let Ok(report) = &report { (trends::cards(visit, &report.currencies)) }
            (run)
        }
    };
    Ok(layout::live(visit, "Overview", content))
}

/// From the node's own copy of the ledger.
async fn first_invoices(
    visit: &Visit<'_>,
    status: InvoiceStatus,
    count: usize,
) -> Result<Vec<InvoiceFacts>, Status> {
    let selection = Selection {
        status,
        ..Selection::default()
    };
    Ok(selection.read(&visit.api, count as u32, "", true).await?.0)
}

fn status_card(
    visit: &Visit<'_>,
    status: InvoiceStatus,
    invoices: &[InvoiceFacts],
    advice: &str,
) -> Markup {
    let total = grouped(count(&visit.node, status));
    html! {
        @if !invoices.is_empty() {
            section.card id=(status_key(status)) {
                div.heading {
                    h2 aria-live="polite" { (status_name(status)) " " span.count { (total) } }
                    p.note { (advice) }
                    a href=(status_url(status)) { "Show all (" (total) ")" }
                }
                (short_table(visit, invoices))
            }
        }
    }
}

/// Renders the FAILED invoices, which need a person, before the invoices that wait for a retry.
/// Amounts of two currencies cannot be compared, so each currency has its own order.
fn failed_card(visit: &Visit<'_>, report: &GetReportResponse, failed: Vec<InvoiceFacts>) -> Markup {
    let group = ReportGroup::Declined;
    let currencies = &report.currencies;
    let largest = currencies
        .iter()
        .flat_map(|currency| currency.largest_declined.iter().cloned())
        .map(InvoiceFacts::from);
    let mut invoices: Vec<_> = largest
        .chain(failed)
        .filter(|state| state.open_minor() > 0)
        .collect();
    invoices.sort_by_cached_key(|state| {
        let currency = state.currency_code();
        (
            state.api_status() != InvoiceStatus::Failed,
            currencies.iter().position(|one| one.currency == currency),
            Reverse(state.open_minor()),
            state.invoice_id().to_owned(),
        )
    });
    invoices.dedup_by(|one, other| one.id == other.id);
    invoices.truncate(ROWS_SHOWN);
    let sums = currencies.iter().filter_map(|one| Sum::of(one, group));
    let total: u64 = sums.map(|sum| sum.count).sum();
    let failed_count = count(&visit.node, InvoiceStatus::Failed);
    html! {
        @if !invoices.is_empty() {
            section.card id=(group_key(group)) {
                div.heading {
                    h2 { (group_name(group)) " " span.count { (grouped(total)) } }
                    p.note { "billingd retries a pending invoice, but not a failed one." }
                    @if failed_count > 0 {
                        a href=(status_url(InvoiceStatus::Failed)) {
                            "Show failed (" (grouped(failed_count)) ")"
                        }
                    }
                }
                (short_table(visit, &invoices))
            }
        }
    }
}
