//! The overview's card about the charge run: how far it is, and its pace while it moves.

use billing_explain::charging::{self, Trouble};
use billing_explain::text::{grouped, span};
use billing_proto::v1::InvoiceStatus;
use billing_types::InvoiceStatus::{Charging, Processing};
use maud::{Html, html};
use tonic::Status;

use super::charging::last_call;
use crate::progress::{CHART_BARS, PROCESSED, Progress, Sample};
use crate::visit::Visit;
use crate::words::{status_key, status_name};

/// Renders the card. `paused`: an operator has paused all charges.
pub async fn card(
    visit: &Visit<'_>,
    paused: bool,
    own_charges: &charging::Charging,
) -> Result<Html, Status> {
    let site = visit.site;
    let workload = site.workload().await?;
    let now = Sample::new(&workload, &*site.env.clock);
    let run = site.history.lock().progress(now);
    let is_charging = workload.count(Processing) + workload.count(Charging) > 0;
    let obstacle = obstacle(own_charges);
    Ok(html! {
        section #run .card {
            div {
                div.heading {
                    h2 { "Charge run" }
                    p.note {
                        "Since " (visit.local_time(run.since_wall_ms))
                        @if run.saw_beginning { ", when the run began" }
                        @else { ", when this node started" }
                    }
                }
                (progress(&run, obstacle.is_some()))
                p.note {
                    @match obstacle {
                        Some(obstacle) => (obstacle),
                        None => (outlook(visit, &run, paused, is_charging)),
                    }
                    @match workload.not_due {
                        0 => {}
                        1 => " 1 invoice is not due yet.",
                        count => { " " (grouped(count)) " invoices are not due yet." }
                    }
                }
                (last_call(visit, own_charges))
            }
            @if let Some(per_minute @ 1..) = run.per_minute { (pace(&run, per_minute)) }
        }
    })
}

/// Says why the run collects little, however many invoices it has processed.
fn obstacle(own_charges: &charging::Charging) -> Option<&'static str> {
    if own_charges.has(Trouble::Withheld) {
        Some("The run waits for a provider.")
    } else if own_charges.has(Trouble::Failing) {
        Some("Most charges fail.")
    } else if own_charges.has(Trouble::Unanswered) {
        Some("The run waits for a look-up.")
    } else {
        None
    }
}

/// A run with an obstacle shows how many invoices are paid, because "100%" would read as a success.
/// The legend links to no list: a list has all invoices of a status, and not only those of the run.
fn progress(run: &Progress, has_obstacle: bool) -> Html {
    let parts: Vec<_> = PROCESSED
        .into_iter()
        .zip(run.processed)
        .chain([(InvoiceStatus::Pending, run.retries)])
        .filter(|(_, count)| *count > 0)
        .collect();
    let sum = |parts: &[(InvoiceStatus, u64)]| parts.iter().map(|(_, count)| count).sum::<u64>();
    let done = sum(&parts);
    let total = done + run.open;
    let paid = parts
        .iter()
        .find(|(status, _)| *status == InvoiceStatus::Paid)
        .map_or(0, |(_, count)| *count);
    let share = |count: u64| format!("{:.2}%", count as f64 * 100.0 / total as f64);
    html! {
        @if let Some(percent) = (done * 100).checked_div(total) {
            p.figure {
                @if has_obstacle {
                    strong { (grouped(paid)) } " of " (grouped(total)) " invoices paid"
                } @else {
                    strong { (percent) "%" } " "
                    (grouped(done)) " of " (grouped(total)) " invoices processed"
                }
            }
            svg.bar aria-hidden="true" {
                @for (n, &(status, count)) in parts.iter().enumerate() {
                    rect data-status=(status_key(status)) height="100%"
                        x=(share(sum(&parts[..n]))) width=(share(count)) {}
                }
            }
            dl.legend {
                @for &(status, count) in &parts {
                    div data-key=(status_key(status)) data-status=(status_key(status)) {
                        dt { (status_name(status)) } dd { (grouped(count)) }
                    }
                }
            }
        }
    }
}

fn pace(run: &Progress, per_minute: u64) -> Html {
    let peak = run.bars.iter().copied().max().unwrap_or(0);
    let minutes = run.chart_span.as_secs() / 60;
    html! {
        div.pace {
            p.figure { strong { (grouped(per_minute)) } " invoices a minute" }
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
            p.axis aria-hidden="true" { span { (minutes) " min ago" } span { "now" } }
        }
    }
}

/// The time left, or why the run stands still. `is_charging`: a worker holds an invoice.
fn outlook(visit: &Visit<'_>, run: &Progress, paused: bool, is_charging: bool) -> String {
    let has_stalled = run.bars.iter().take(3).all(|pace| *pace == 0);
    let is_idle = !is_charging && (visit.node.sessions == 0 || has_stalled);
    match run.per_minute {
        _ if !visit.is_current => "The time left is not known.".into(),
        _ if run.open == 0 => "Nothing is left to charge now.".into(),
        _ if paused || !visit.node.charges_allowed => "The run waits for an operator.".into(),
        _ if is_idle => "Invoices are due, and nothing is being charged.".into(),
        None | Some(0) => "The time left is not known yet.".into(),
        Some(pace) if run.open < pace => "Less than a minute left at this pace.".into(),
        Some(pace) => format!(
            "About {} left at this pace.",
            span(run.open.div_ceil(pace) * 60_000)
        ),
    }
}
