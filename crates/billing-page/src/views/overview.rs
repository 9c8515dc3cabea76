//! The first view: the sums, the invoices that need a person or are in doubt, the money by day and
//! by age, and the progress of the charge run. Its lists are short, so that it fits two screens.

use axum::response::Response;
use billing_explain::charging::Charging;
use billing_explain::text::grouped;
use billing_proto::v1::InvoiceStatus;
use billing_types::limits::ALL_PROVIDERS;
use maud::{Html, html};
use tonic::Status;

use super::parts::status_url;
use super::{buttons::button, charging, layout, money, needs, run, table::short_table, trends};
use crate::actions::Action;
use crate::selection::Selection;
use crate::words::{status_key, status_name};
use crate::{api::count, visit::Visit};

const ROWS_SHOWN: u32 = 4;

/// Renders `/`.
pub async fn show(visit: &Visit<'_>) -> Result<Response, Status> {
    let report = visit.api.report(trends::DAYS).await;
    let report = report.map(money::main_currency_first);
    let doubt =
        "billingd or your application asks the provider again. Do not charge these by hand.";
    let doubts = status_card(visit, InvoiceStatus::InDoubt, doubt).await?;
    let read = crate::needs::read(visit).await;
    let needs = needs::card(visit, &read).await?;
    let own_charges = read.map_or_else(|_| Charging::default(), |needs| needs.charging);
    let paused = visit
        .node
        .paused_providers
        .iter()
        .any(|name| name == ALL_PROVIDERS);
    let run = run::card(visit, paused, &own_charges).await?;
    let content = html! {
        div.heading {
            h1 { "Overview" }
            @if !paused { (button(visit, Action::Pause, "")) }
        }
        div.overview {
            (charging::card(visit, &own_charges))
            (money::sums(visit, &report))
            (needs)
            (doubts)
            @if let Ok(report) = &report { (trends::cards(visit, &report.currencies)) }
            (run)
        }
    };
    Ok(layout::live(visit, "Overview", content))
}

/// Renders the first invoices with this status, from the node's own copy of the ledger.
async fn status_card(
    visit: &Visit<'_>,
    status: InvoiceStatus,
    advice: &str,
) -> Result<Html, Status> {
    let selection = Selection {
        status,
        ..Selection::default()
    };
    let (invoices, _) = selection.read(&visit.api, ROWS_SHOWN, "", true).await?;
    let total = grouped(count(&visit.node, status));
    Ok(html! {
        @if !invoices.is_empty() {
            section.card id=(status_key(status)) {
                div.heading {
                    h2 aria-live="polite" { (status_name(status)) " " span.count { (total) } }
                    p.note { (advice) }
                    a href=(status_url(status)) { "Show all (" (total) ")" }
                }
                (short_table(visit, &invoices))
            }
        }
    })
}
