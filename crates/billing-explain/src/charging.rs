//! Says whether the applications' own charges work as a whole, in the words that the doctor and the
//! web UI share. The node decides what counts as an outage, or as most charges.

use billing_proto::v1::{GetCollectionReportResponse, ProviderHealth};
use billing_types::limits::ALL_PROVIDERS;
use prost_types::Timestamp;

use crate::audience::Audience;
use crate::text::{clean, in_quotes, span};

/// A way in which charging can be broken although no single invoice needs a person.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trouble {
    /// The cluster withholds permissions at a provider.
    Withheld,
    /// Most recent charges at a provider have failed.
    Failing,
    /// No application has called for the period that the operator has set.
    Silent,
}

impl Trouble {
    pub const ALL: [Trouble; 3] = [Trouble::Withheld, Trouble::Failing, Trouble::Silent];

    /// Returns the name of the doctor's check. Programs select it, so it never changes.
    pub fn key(self) -> &'static str {
        match self {
            Trouble::Withheld => "withheld",
            Trouble::Failing => "failing",
            Trouble::Silent => "calls",
        }
    }

    /// Returns what the reader should do.
    pub fn step(self, audience: Audience) -> &'static str {
        match (self, audience) {
            (Trouble::Withheld, Audience::Operator) => {
                "read the application's log and the provider's status page; keep the application \
                 calling, because charges continue once the provider answers a probe"
            }
            (Trouble::Withheld, Audience::Clerk) => {
                "Charges continue by themselves once the provider answers again. Tell your \
                 operator, and charge nobody by hand."
            }
            (Trouble::Failing, Audience::Operator) => {
                "read the application's log and the provider's status page; to stop new attempts: \
                 billingctl cluster pause-charges --reason TEXT"
            }
            (Trouble::Failing, Audience::Clerk) => {
                "The cause is probably at your application or at the provider. Tell your operator \
                 before you ask customers to pay."
            }
            (Trouble::Silent, Audience::Operator) => {
                "check that the charge job runs, and read its log; billingd cannot list the \
                 invoices that it has never seen"
            }
            (Trouble::Silent, Audience::Clerk) => {
                "New invoices are not charged, and no list here shows them. Ask your operator \
                 whether the charge job runs."
            }
        }
    }
}

/// What one node reports about the providers, and about the applications' calls.
#[derive(Debug, Default)]
pub struct Charging {
    providers: Vec<ProviderHealth>,
    last_call_at: Option<Timestamp>,
    silence_max_ms: Option<u64>,
    silent_ms: u64,
}

impl Charging {
    /// `age_ms` is the time since the node made the report. The silence has grown by that much.
    pub fn new(report: &GetCollectionReportResponse, age_ms: u64) -> Charging {
        Charging {
            providers: report.providers.clone(),
            last_call_at: report.last_call_at,
            silence_max_ms: Some(report.silence_max_ms).filter(|ms| *ms > 0),
            silent_ms: report.silent_ms.saturating_add(age_ms),
        }
    }

    /// Whether an application has ever called, or the operator expects one.
    pub fn is_used(&self) -> bool {
        self.last_call_at.is_some() || self.silence_max_ms.is_some() || !self.providers.is_empty()
    }

    /// The node's `--silence-max`.
    pub fn silence_max_ms(&self) -> Option<u64> {
        self.silence_max_ms
    }

    /// Whether the cluster has this trouble now.
    pub fn has(&self, trouble: Trouble) -> bool {
        !self.findings(trouble, |_| String::new()).is_empty()
    }

    /// Returns a clause for each provider that has this trouble, or one for the silence. `show`
    /// formats a time.
    pub fn findings(&self, trouble: Trouble, show: impl Fn(&Timestamp) -> String) -> Vec<String> {
        let providers = self.providers.iter();
        match trouble {
            Trouble::Withheld => providers
                .filter_map(|health| {
                    let since = show(health.withheld_since.as_ref()?);
                    Some(format!(
                        "permissions are withheld {} since {since}, after {} unknown outcomes in a \
                         row",
                        place(health),
                        health.unknown_in_a_row
                    ))
                })
                .collect(),
            Trouble::Failing => providers
                .filter(|health| health.is_failing)
                .map(|health| {
                    format!(
                        "most charges fail {}: {} of the last {} were declined or not sent, or \
                         have an unknown outcome",
                        place(health),
                        health.recent_failures,
                        health.recent_charges
                    )
                })
                .collect(),
            Trouble::Silent => match self.silence_max_ms {
                Some(max_ms) if self.silent_ms >= max_ms => vec![format!(
                    "no application has called for more than {}: {}",
                    span(max_ms),
                    self.last_call(show)
                )],
                Some(_) | None => Vec::new(),
            },
        }
    }

    /// Returns a clause with the time of the last call. `show` formats that time.
    pub fn last_call(&self, show: impl Fn(&Timestamp) -> String) -> String {
        match &self.last_call_at {
            Some(at) => format!("the last call to charge was at {}", show(at)),
            None => "no call to charge is recorded yet".to_owned(),
        }
    }
}

/// Says which charges a finding is about. An application chooses the name, so it is quoted.
fn place(health: &ProviderHealth) -> String {
    match health.provider.as_str() {
        "" => "among the calls that name no provider".to_owned(),
        ALL_PROVIDERS => "at the providers that billingd counts together".to_owned(),
        name => format!("at provider {}", in_quotes(&clean(name))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn silence_counts_only_with_a_period_and_grows_with_the_age_of_the_report() {
        let is_silent = |silence_max_ms, silent_ms, age_ms| {
            let report = GetCollectionReportResponse {
                silence_max_ms,
                silent_ms,
                ..Default::default()
            };
            Charging::new(&report, age_ms).has(Trouble::Silent)
        };
        assert!(!is_silent(0, u64::MAX, 1));
        assert!(!is_silent(1_000, 999, 0));
        assert!(is_silent(1_000, 999, 1));
    }
}
