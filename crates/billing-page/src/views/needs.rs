//! The invoices that need a person, by the ledger's reasons: the overview's card, and the tabs of
//! their list.

use billing_explain::audience::Audience;
use billing_explain::collection::{
    due_text, reason_key, reason_label, reason_sentence, reason_step,
};
use billing_explain::text::{date, grouped, time};
use billing_proto::v1::{CollectionGroup, PersonReason};
use maud::{Markup, html};
use tonic::Status;

use super::parts::empty;
use crate::needs::Needs;
use crate::selection::ANY_REASON;
use crate::visit::{invoice_url, url};
use crate::words::sentence;

pub const TITLE: &str = "Needs a person";

/// The invoices that the overview names for each reason.
const INVOICES_SHOWN: usize = 3;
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
pub fn card(read: &Result<Needs, Status>) -> Markup {
    html! {
        @match read {
            Err(status) => section #needs-unknown .card {
                (empty("It is not known which invoices need a person.",
                    &sentence(status.message())))
            },
            Ok(needs) if needs.groups.is_empty() => {
                @if needs.findings.is_empty() { p #no-work .card { "Nothing needs a person." } }
            },
            Ok(Needs { groups, .. }) => section #needs .card {
                div.heading {
                    h2 aria-live="polite" { (TITLE) " " span.count { (total(groups)) } }
                    a href=(list_url(PersonReason::Unspecified)) {
                        "Show all (" (total(groups)) ")"
                    }
                }
                ul.needs {
                    @for group in groups { (line(group, groups.len() <= STEPS_SHOWN_MAX)) }
                }
            },
        }
        @if let Ok(needs) = read { (findings_card(&needs.findings)) }
    }
}

/// Renders the findings that no invoice shows, or nothing if there are none.
fn findings_card(findings: &[String]) -> Markup {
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

fn line(group: &CollectionGroup, has_step: bool) -> Markup {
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
            span.oldest {
                @for id in group.oldest_invoice_ids.iter().take(INVOICES_SHOWN) {
                    a href=(invoice_url(id)) { (id) }
                }
            }
            @if has_step { p.note { (reason_step(Audience::Clerk, reason)) } }
        }
    }
}

/// Renders a tab for each reason, and below them the meaning, sums and step of the `chosen` one.
pub fn tabs(groups: &[CollectionGroup], chosen: PersonReason) -> Markup {
    let tab = |reason: PersonReason, name: &str, count: String| {
        html! {
            a href=(list_url(reason)) aria-current=[(reason == chosen).then_some("true")] {
                (name) " " span.count { (count) }
            }
        }
    };
    html! {
        nav.tabs aria-label="Reason" {
            (tab(PersonReason::Unspecified, "All", total(groups)))
            @for group in groups {
                (tab(group.reason(), reason_label(group.reason()), grouped(group.count)))
            }
        }
        @if let Some(group) = groups.iter().find(|group| group.reason() == chosen) {
            p #step {
                (reason_sentence(Audience::Clerk, chosen)) " "
                strong { (reason_step(Audience::Clerk, chosen)) }
                @if !group.due.is_empty() { small { "Open: " (due_text(group)) } }
            }
        }
    }
}
