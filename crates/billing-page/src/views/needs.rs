//! The invoices that need a person, by the ledger's reasons: the overview's card, and the tabs of
//! their list.

use billing_explain::audience::Audience;
use billing_explain::cause::Cause;
use billing_explain::collection::{
    due_text, reason_key, reason_label, reason_sentence, reason_step,
};
use billing_explain::facts::InvoiceFacts;
use billing_explain::journal::dispute_amount;
use billing_explain::text::{clean, customer_name, date, grouped, time};
use billing_proto::v1::{CollectionGroup, InvoiceStatus, PersonReason};
use maud::{Html, html};
use tonic::Status;

use super::charging::has_trouble;
use super::parts::empty;
use crate::api::count;
use crate::needs::Needs;
use crate::selection::ANY_REASON;
use crate::visit::{Visit, invoice_url, url};
use crate::words::status_sentence;

pub const TITLE: &str = "Needs a person";

/// The invoices that the overview names, shared among the reasons.
const INVOICES_SHOWN: usize = 9;
/// The findings without an invoice that the overview shows. `reconcile` prints them all.
const FINDINGS_SHOWN: usize = 5;
/// With more reasons than this, each gets one line, and only its list has the step.
const STEPS_SHOWN_MAX: usize = 6;

/// The address of the list of one reason, or with `Unspecified` of all.
fn list_url(reason: PersonReason) -> String {
    let key = match reason {
        PersonReason::Unspecified => ANY_REASON,
        known => reason_key(known),
    };
    url("/invoices", &[("needs", key)])
}

fn total(groups: &[CollectionGroup]) -> String {
    grouped(groups.iter().map(|group| group.count).sum::<u64>())
}

/// Renders the overview's card. After an error it says so, since no card would look like an answer.
pub async fn card(visit: &Visit<'_>, read: &Result<Needs, Status>) -> Result<Html, Status> {
    let groups = read.as_ref().map_or(&[][..], |needs| &needs.groups);
    let has_steps = groups.len() <= STEPS_SHOWN_MAX;
    // The reasons take turns, so each names at least one invoice.
    let ids = (0..INVOICES_SHOWN)
        .flat_map(|nth| {
            groups
                .iter()
                .filter_map(move |group| group.oldest_invoice_ids.get(nth))
        })
        .take(INVOICES_SHOWN.max(groups.len()))
        .cloned()
        .collect();
    let invoices = visit.api.invoices_by_id(ids).await?;
    let (for_customer, for_you): (Vec<_>, Vec<_>) = groups
        .iter()
        .partition(|group| group.awaiting_customer == group.count);
    Ok(html! {
        @match read {
            Err(status) => section #needs-unknown .card {
                (empty("It is not known which invoices need a person.",
                    &status_sentence(status)))
            },
            Ok(needs) if needs.groups.is_empty() => {
                @if needs.findings.is_empty() && !has_trouble(&needs.charging) {
                    p #no-work .card { (no_work(count(&visit.node, InvoiceStatus::InDoubt))) }
                }
            },
            Ok(Needs { groups, .. }) => section #needs .card {
                div.heading {
                    h2 aria-live="polite" { (TITLE) " " span.count { (total(groups)) } }
                    a href=(list_url(PersonReason::Unspecified)) {
                        "Show all (" (total(groups)) ")"
                    }
                }
                @if !for_you.is_empty() {
                    ul.needs { @for group in for_you { (line(group, &invoices, has_steps)) } }
                }
                @if !for_customer.is_empty() {
                    h3 { "Waits for the customer" }
                    ul #for-customer .needs {
                        @for group in for_customer { (line(group, &invoices, has_steps)) }
                    }
                }
            },
        }
        @if let Ok(needs) = read { (findings_card(&needs.findings)) }
    })
}

/// Says that no invoice is listed. Unknown outcomes are listed only once their look-up is overdue,
/// which can take days, so the sentence has their number.
fn no_work(in_doubt: u64) -> String {
    let invoices = match in_doubt {
        0 => return "Nothing needs a person.".to_owned(),
        1 => "1 invoice has".to_owned(),
        many => format!("{} invoices have", grouped(many)),
    };
    format!("Nothing needs a person yet, but {invoices} an unknown outcome.")
}

/// Renders the findings that no invoice shows, or nothing if there are none.
fn findings_card(findings: &[String]) -> Html {
    html! {
        @if !findings.is_empty() {
            section #findings .card {
                div.heading {
                    h2 { "Differences without an invoice " span.count { (findings.len()) } }
                }
                @for finding in findings.iter().take(FINDINGS_SHOWN) { p { (finding) } }
                p.note { (reason_step(Audience::Clerk, PersonReason::ReconcileFinding)) }
            }
        }
    }
}

/// Returns the sum that an invoice's need is about.
fn sum_at_stake(state: &InvoiceFacts) -> String {
    let to_refund = state.sums().to_refund.cast_signed();
    let uncollected = state.uncollected_minor().cast_signed();
    if let Some(dispute) = state.open_disputes().first() {
        format!("{} disputed", dispute_amount(state, dispute))
    } else if to_refund > 0 && state.cause() != Some(Cause::PaidAlthoughCancelled) {
        format!("{} too much", state.amount_text(to_refund))
    } else if uncollected > 0 {
        format!("{} open", state.amount_text(uncollected))
    } else if state.open_minor() > 0 {
        state.to_collect_text()
    } else {
        format!("{} paid", state.amount_text(state.net_paid_minor()))
    }
}

/// Renders one reason, with those of `invoices` that its group names.
fn line(group: &CollectionGroup, invoices: &[InvoiceFacts], has_step: bool) -> Html {
    let named = invoices.iter().filter(|state| {
        group
            .oldest_invoice_ids
            .iter()
            .any(|id| id == state.invoice_id())
    });
    let reason = group.reason();
    let due = due_text(group);
    let since = group.oldest_due_at.as_ref().map(|at| date(&time(at)));
    let day = since.as_deref().and_then(|at| at.split(' ').next());
    html! {
        li data-key=(reason_key(reason)) {
            a.label href=(list_url(reason)) title=(reason_sentence(Audience::Clerk, reason)) {
                (reason_label(reason)) " " span.count { (grouped(group.count)) }
            }
            span.due title=(due) { (due) }
            span.since.soft title="The oldest due date" { @if let Some(day) = day { "Due " (day) } }
            div.oldest {
                @for state in named {
                    a href=(invoice_url(state.invoice_id())) { (state.invoice_id()) }
                    bdi { (clean(&customer_name(state.customer_id()))) }
                    span { (sum_at_stake(state)) }
                }
            }
            @if has_step { p.note { (reason_step(Audience::Clerk, reason)) } }
        }
    }
}

/// Renders a tab for each reason, and below them the meaning, sums and step of the `chosen` one.
pub fn tabs(groups: &[CollectionGroup], chosen: PersonReason) -> Html {
    let tab = |reason: PersonReason, name: &str, count: String| {
        html! {
            a href=(list_url(reason)) aria-current=[(reason == chosen).then_some("true")] {
                (name) " " span.count { (count) }
            }
        }
    };
    html! {
        nav.tabs aria-label="Reason" {
            (tab(PersonReason::Unspecified, "Any reason", total(groups)))
            @for group in groups {
                (tab(group.reason(), reason_label(group.reason()), grouped(group.count)))
            }
        }
        @if let Some(group) = groups.iter().find(|group| group.reason() == chosen) {
            p #step {
                (reason_sentence(Audience::Clerk, chosen)) " "
                strong { (reason_step(Audience::Clerk, chosen)) }
                @let due = due_text(group);
                @if !due.is_empty() { small { "Open: " (due) } }
            }
        }
    }
}
