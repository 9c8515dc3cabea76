//! The first view: the invoices that need a person, then the sums, and the progress of the run.

use axum::response::Response;
use billing_core::limits::ALL_PROVIDERS;
use billing_explain::facts::InvoiceFacts;
use billing_explain::schedule::next_attempt_in_ms;
use billing_explain::story;
use billing_explain::text::{grouped, span};
use billing_proto::v1::InvoiceStatus;
use maud::{Markup, html};
use tonic::Status;

use super::parts::{costly, empty, status_name, status_url};
use super::table::{cause, invoice_table, why};
use super::{buttons::button, layout, money};
use crate::actions::{Action, invoice_version};
use crate::progress::{CHART_BARS, PROCESSED, Progress, Sample};
use crate::selection::{Selection, status_key};
use crate::{api::count, visit::Visit};

const ROWS_SHOWN: u32 = 5;
/// The PENDING invoices that are read once a minute to explain why a run stands still.
const PENDING_READ: u32 = 1_000;
/// The newest audit records of an invoice in doubt that are searched for the cause.
const RECORDS_READ: u32 = 4;

/// Renders `/`: invoices in REVIEW, declined or in doubt, then the sums, and the run's progress.
pub async fn show(visit: &Visit<'_>) -> Result<Response, Status> {
    let Visit { api, node, .. } = visit;
    let run = visit
        .site
        .history
        .lock()
        .progress(Sample::new(node, &*visit.site.env.clock));
    let reviews = first_invoices(visit, InvoiceStatus::Review, ROWS_SHOWN).await?;
    let doubts = first_invoices(visit, InvoiceStatus::InDoubt, ROWS_SHOWN).await?;
    let report = api.report(ROWS_SHOWN).await;
    let mut causes = Vec::new();
    for state in &doubts {
        causes.push(costly(visit, &invoice_version(state), last_event(visit, state)).await?);
    }
    let paused = node
        .paused_providers
        .iter()
        .any(|name| name == ALL_PROVIDERS);
    let outlook = outlook(visit, &run, paused).await?;
    let work = html! {
        (attention(visit, InvoiceStatus::Review, &reviews, &[], "Needs a decision",
            "No worker continues these invoices until an operator decides."))
        @if let Ok(report) = &report { (money::waiting(report)) (money::declined(visit, report)) }
        (attention(visit, InvoiceStatus::InDoubt, &doubts, &causes, "In doubt",
            "Workers ask the provider again. Do not charge these customers by hand."))
    };
    let content = html! {
        div.heading {
            h1 { "Overview" }
            @if !paused { (button(visit, Action::Pause, "")) }
        }
        @if work.0.is_empty() && report.is_ok() {
            p #no-work .card {
                strong { "Nothing needs a person." }
                " No invoice is in review, declined or in doubt."
            }
        }
        (work)
        (money::sums(visit, &report))
        div.columns { (progress(visit, &run)) (pace(&run, outlook)) }
    };
    Ok(layout::live(visit, "Overview", content))
}

/// From the node's own copy of the ledger.
async fn first_invoices(
    visit: &Visit<'_>,
    status: InvoiceStatus,
    count: u32,
) -> Result<Vec<InvoiceFacts>, Status> {
    let selection = Selection {
        status,
        ..Selection::default()
    };
    Ok(selection.read(&visit.api, count, "", true).await?.0)
}

fn progress(visit: &Visit<'_>, run: &Progress) -> Markup {
    let done = run.processed.iter().sum::<u64>() + run.retries;
    let total = done + run.open;
    let share = |count: u64| format!("{:.2}%", count as f64 * 100.0 / total as f64);
    html! {
        section.card {
            h2 { "Charge run" }
            @if let Some(percent) = (done * 100).checked_div(total) {
                p.figure {
                    strong { (percent) "%" } " "
                    (grouped(done)) " of " (grouped(total)) " invoices processed"
                }
                svg.bar aria-hidden="true" {
                    @for (n, status) in PROCESSED.into_iter().enumerate() {
                        rect data-status=(status_key(status)) height="100%"
                            x=(share(run.processed[..n].iter().sum()))
                            width=(share(run.processed[n])) {}
                    }
                    rect.retry height="100%" x=(share(done - run.retries))
                        width=(share(run.retries)) {}
                }
                dl.legend {
                    @for (status, count) in PROCESSED.into_iter().zip(run.processed) {
                        div data-status=(status_key(status)) {
                            (legend_entry(&status_name(status), count))
                        }
                    }
                    div.retry { (legend_entry("Retry later", run.retries)) }
                    div { (legend_entry("Open", run.open)) }
                }
            } @else {
                (empty("No invoice is open.", "The next run appears here when invoices arrive."))
            }
            details.note {
                summary {
                    "Counted since " (visit.local_time(run.since_wall_ms))
                    @if run.saw_beginning { ", when the run began" }
                    @else { ", when this node started" }
                }
                p {
                    "A run begins when more new invoices arrive than were unfinished. The figures "
                    "show how much each status has grown since then, or since this node started. "
                    "Retry later counts all unpaid invoices that wait for their next try, such as "
                    "after a decline. Open counts the other pending invoices, even before their "
                    "due date, and those with a worker or in doubt. "
                    a href="/invoices" { "Invoices" } " has the totals of all months."
                }
            }
        }
    }
}

/// Links to no list: a list has all invoices of a status, and this count only those of the run.
fn legend_entry(name: &str, count: u64) -> Markup {
    html! { dt { (name) } dd { (grouped(count)) } }
}

fn pace(run: &Progress, outlook: Markup) -> Markup {
    let peak = run.bars.iter().copied().max().unwrap_or(0);
    let minutes = run.chart_span.as_secs() / 60;
    html! {
        section.card.pace {
            h2 { "Pace" }
            p.figure {
                strong { (run.per_minute.map_or("–".into(), grouped)) } " invoices a minute"
            }
            (outlook)
            svg.chart role="img" viewBox={ "0 0 " (CHART_BARS * 10 - 3) " 64" }
                preserveAspectRatio="none"
                aria-label={ "Pace over " (minutes) " min, at most " (grouped(peak)) " a minute" } {
                @for age in 0..CHART_BARS {
                    @let pace = run.bars.get(age).copied().unwrap_or(0);
                    @let height = 2 + pace * 62 / peak.max(1);
                    rect.idle[pace == 0] x=((CHART_BARS - 1 - age) * 10) y=(64 - height)
                        width="7" height=(height) rx="1" {}
                }
            }
            p.axis aria-hidden="true" {
                span { (minutes) " min ago" } span { "peak " (grouped(peak)) } span { "now" }
            }
        }
    }
}

/// The time left, or why the run stands still.
async fn outlook(visit: &Visit<'_>, run: &Progress, paused: bool) -> Result<Markup, Status> {
    let node = &visit.node;
    let is_idle =
        node.leases == 0 && (node.sessions == 0 || run.bars.iter().take(3).all(|pace| *pace == 0));
    let text: String = match run.per_minute {
        _ if !visit.is_current => "The time left is not known.".into(),
        _ if run.open == 0 && run.retries > 0 => "Only retries are left.".into(),
        _ if run.open == 0 => "Nothing is left to charge.".into(),
        _ if paused || !node.charges_allowed => "The run waits for an operator.".into(),
        _ if is_idle => {
            let version = format!("{} {}", visit.now_ms / 60_000, run.open.ilog2());
            return costly(visit, &version, why_idle(visit)).await;
        }
        None | Some(0) => "The time left is not known yet.".into(),
        Some(pace) if run.open < pace => "Less than a minute left at this pace.".into(),
        Some(pace) => format!(
            "About {} left at this pace.",
            span(run.open.div_ceil(pace) * 60_000)
        ),
    };
    Ok(html! { p.outlook { (text) } })
}

async fn why_idle(visit: &Visit<'_>) -> Result<Markup, Status> {
    let pending = first_invoices(visit, InvoiceStatus::Pending, PENDING_READ).await?;
    let waits = pending
        .iter()
        .filter_map(|state| next_attempt_in_ms(state, visit.now_ms));
    Ok(html! {
        p.outlook {
            @match waits.min() {
                None => "Only invoices in doubt are left.",
                Some(0) => "Invoices are due, and no worker is charging.",
                Some(ms) if pending.len() < PENDING_READ as usize => {
                    "No pending invoice is due before " (visit.local_time(visit.now_ms + ms)) "."
                }
                Some(_) => {
                    "None of the first " (grouped(PENDING_READ)) " pending invoices is due."
                }
            }
        }
    })
}

/// Only the audit log says why a charge is in doubt.
async fn last_event(visit: &Visit<'_>, state: &InvoiceFacts) -> Result<Markup, Status> {
    let page = visit
        .api
        .history(state.invoice_id(), RECORDS_READ, "")
        .await?;
    let event = story::events(&page.records, state.currency_code(), &visit.zone).pop();
    Ok(cause(&event.map_or_else(|| why(state), |event| event.text)))
}

fn attention(
    visit: &Visit<'_>,
    status: InvoiceStatus,
    invoices: &[InvoiceFacts],
    causes: &[Markup],
    title: &str,
    advice: &str,
) -> Markup {
    let total = grouped(count(&visit.node, status));
    html! {
        @if !invoices.is_empty() {
            section.card id=(status_key(status)) {
                div.heading {
                    div { h2 aria-live="polite" { (title) " " span.count { (total) } } p.note { (advice) } }
                    a href=(status_url(status)) { "Show list (" (total) ")" }
                }
                (invoice_table(visit, invoices, causes))
            }
        }
    }
}
