//! The overview's card about own charges that are broken as a whole.

use billing_explain::audience::Audience;
use billing_explain::charging::{Charging, Trouble};
use billing_explain::text::local_stamp;
use maud::{Html, html};

use crate::visit::Visit;

/// Whether the overview has this card.
pub fn has_trouble(charging: &Charging) -> bool {
    Trouble::ALL
        .into_iter()
        .any(|trouble| charging.has(trouble))
}

/// Renders each trouble with its step, or nothing if there is none.
pub fn card(visit: &Visit<'_>, charging: &Charging) -> Html {
    html! {
        @if has_trouble(charging) {
            section #charging .card {
                div.heading { h2 aria-live="polite" { "Charging needs attention" } }
                ul.needs {
                    @for trouble in Trouble::ALL { (line(visit, charging, trouble)) }
                }
            }
        }
    }
}

/// Renders the time of the last call, or nothing if no application charges.
pub fn last_call(visit: &Visit<'_>, charging: &Charging) -> Html {
    html! {
        @if charging.is_used() {
            p #last-call .note {
                (sentence(&charging.last_call(|at| local_stamp(at, &visit.zone))))
            }
        }
    }
}

fn line(visit: &Visit<'_>, charging: &Charging, trouble: Trouble) -> Html {
    let findings = charging.findings(trouble, |at| local_stamp(at, &visit.zone));
    html! {
        @if !findings.is_empty() {
            li data-key=(trouble.key()) {
                @for finding in &findings { strong { (sentence(finding)) } }
                p.note { (charging.step(trouble, Audience::Clerk)) }
            }
        }
    }
}

fn sentence(clause: &str) -> String {
    let mut letters = clause.chars();
    let first: String = letters.by_ref().take(1).collect();
    format!("{}{}.", first.to_uppercase(), letters.as_str())
}
