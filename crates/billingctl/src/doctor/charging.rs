//! Checks whether the applications' own charges work as a whole. These checks only warn, because
//! the cluster itself works.

use billing_explain::audience::Audience;
use billing_explain::charging::{Charging, Trouble};

use super::{Check, check::Findings};
use crate::text::{moment, span, time};

/// Returns a check for each [`Trouble`], or none if no application charges.
pub fn checks(charging: &Charging) -> Vec<Check> {
    if !charging.is_used() {
        return Vec::new();
    }
    Trouble::ALL.map(|trouble| check(charging, trouble)).into()
}

fn check(charging: &Charging, trouble: Trouble) -> Check {
    let mut found = Findings::default();
    for finding in charging.findings(trouble, |at| moment(&time(at))) {
        found.warn(finding, &charging.step(trouble, Audience::Operator));
    }
    let ok = match trouble {
        Trouble::Withheld => "no permission is withheld for an outage".to_owned(),
        Trouble::Failing => "no provider has mostly failures among its recent charges".to_owned(),
        Trouble::Silent => calls(charging),
        Trouble::Unanswered => "no permission waits for a look-up that does not answer".to_owned(),
        Trouble::Missed => "no look-up misses a payment".to_owned(),
        Trouble::LostEntries => "no look-up has shown that the ledger has lost entries".to_owned(),
        Trouble::ManyUnknown => "fewer than ten outcomes have been unknown for an hour".to_owned(),
        Trouble::NoNews => "no webhook or export is overdue".to_owned(),
    };
    found.check(trouble.key(), ok)
}

/// An operator may switch `--silence-max` off, so the hint about that is no warning.
fn calls(charging: &Charging) -> String {
    let last_call = charging.last_call(|at| moment(&time(at)));
    match charging.silence_max_ms() {
        Some(ms) => format!("{last_call}; --silence-max is {}", span(ms)),
        None => format!(
            "{last_call}; no --silence-max is in force, so no alert tells you if the calls stop"
        ),
    }
}
