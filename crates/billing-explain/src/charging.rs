//! Says whether the applications' own charges work as a whole, in the words that the doctor and the
//! web UI share. The node decides what counts as an outage, or as most charges.

use billing_proto::v1::{GetCollectionReportResponse, LostEntries, MissedPayments, ProviderHealth};
use billing_types::limits::{ALL_PROVIDERS, DAY_MS, LOOK_UP_FRESH_MS};
use prost_types::Timestamp;

use crate::audience::Audience;
use crate::text::{clean, id_argument, in_quotes, quoted, span};

/// Fewer unknown outcomes are part of a normal run. `alerts.yml` has the same number.
const MANY_UNKNOWN: u64 = 10;
/// Longer than a monthly export needs. `alerts.yml` has the same time.
const NEWS_MISSING_MS_MAX: u64 = 35 * DAY_MS;

/// A way in which charging can be broken although no single invoice needs a person.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trouble {
    /// The cluster withholds permissions at a provider.
    Withheld,
    /// Most recent charges at a provider have failed.
    Failing,
    /// No application has called for the period of `--silence-max`.
    Silent,
    /// A provider's look-up has left a ticket before a permission unanswered, and has answered no
    /// other since.
    Unanswered,
    /// A provider's look-up has not found a payment that the ledger knows.
    Missed,
    /// A look-up has found a payment under a reference that the ledger had not issued.
    LostEntries,
    /// Many outcomes have been unknown for an hour.
    ManyUnknown,
    /// Invoices get paid, but no webhook and no export arrives.
    NoNews,
}

impl Trouble {
    pub const ALL: [Trouble; 8] = [
        Trouble::Withheld,
        Trouble::Failing,
        Trouble::Silent,
        Trouble::Unanswered,
        Trouble::Missed,
        Trouble::LostEntries,
        Trouble::ManyUnknown,
        Trouble::NoNews,
    ];

    /// Returns the name of the doctor's check. Programs select it, so it never changes.
    pub fn key(self) -> &'static str {
        match self {
            Trouble::Withheld => "withheld",
            Trouble::Failing => "failing",
            Trouble::Silent => "calls",
            Trouble::Unanswered => "unanswered",
            Trouble::Missed => "missed",
            Trouble::LostEntries => "lost",
            Trouble::ManyUnknown => "unknown",
            Trouble::NoNews => "webhooks",
        }
    }

    /// Returns what the reader should do, without the commands that name an invoice.
    fn step(self, audience: Audience) -> &'static str {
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
            (Trouble::Unanswered, Audience::Operator) => {
                "read the look-up's errors in the application's log, remove their cause, and let the \
                 application call charge_once again"
            }
            (Trouble::Unanswered, Audience::Clerk) => {
                "Your application charges only after its search at the provider has answered. Tell \
                 your operator, and charge nobody by hand."
            }
            (Trouble::Missed, Audience::Operator) => {
                "search the provider for that payment yourself; if it is there, correct the look-up \
                 or raise in_flight, stop all instances before a corrected one starts, and let the \
                 application call charge_once for the invoice; otherwise void the payment"
            }
            (Trouble::Missed, Audience::Clerk) => {
                "Your application's search at the provider may be broken, so it would not notice a \
                 second payment. Tell your operator."
            }
            (Trouble::LostEntries, Audience::Operator) => {
                "stop new attempts: billingctl cluster pause-charges --reason TEXT; then record \
                 again the payments, transfers and cancellations that the ledger lacks"
            }
            (Trouble::LostEntries, Audience::Clerk) => {
                "Transfers and cancellations that you have entered may be missing too, so those \
                 invoices could be charged. Tell your operator at once."
            }
            (Trouble::ManyUnknown, Audience::Operator) => {
                "read the errors of send in the application's log, and keep the application calling; \
                 charge nobody by hand; to list them: billingctl charge list --in-doubt"
            }
            (Trouble::ManyUnknown, Audience::Clerk) => {
                "These customers may or may not have paid. Tell your operator, and charge nobody by \
                 hand."
            }
            (Trouble::NoNews, Audience::Operator) => {
                "check that the provider's webhooks reach report_payment, also those of successful \
                 payments; then record an export of the time without them: billingctl charge resolve \
                 --file FILE"
            }
            (Trouble::NoNews, Audience::Clerk) => {
                "An invoice may show as paid although a bank has taken the money back. Tell your \
                 operator."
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
    missed_payments: Vec<MissedPayments>,
    lost_entries: Option<LostEntries>,
    long_unknown: u64,
    news_missing_ms: u64,
    age_ms: u64,
}

impl Charging {
    /// `age_ms` is the time since the node made the report. Each wait has grown by that much.
    pub fn new(report: &GetCollectionReportResponse, age_ms: u64) -> Charging {
        Charging {
            providers: report.providers.clone(),
            last_call_at: report.last_call_at,
            silence_max_ms: Some(report.silence_max_ms).filter(|ms| *ms > 0),
            silent_ms: report.silent_ms.saturating_add(age_ms),
            missed_payments: report.missed_payments.clone(),
            lost_entries: report.lost_entries.clone(),
            long_unknown: report.groups.iter().map(|group| group.long_unknown).sum(),
            news_missing_ms: report.news_missing_ms,
            age_ms,
        }
    }

    /// Whether an application has ever called, or the operator expects one.
    pub fn is_used(&self) -> bool {
        self.last_call_at.is_some() || self.silence_max_ms.is_some() || !self.providers.is_empty()
    }

    /// The node's `--silence-max`, if it is in force.
    pub fn silence_max_ms(&self) -> Option<u64> {
        self.silence_max_ms
    }

    /// Whether the cluster has this trouble now.
    pub fn has(&self, trouble: Trouble) -> bool {
        !self.findings(trouble, |_| String::new()).is_empty()
    }

    /// Returns what the reader should do about this trouble.
    pub fn step(&self, trouble: Trouble, audience: Audience) -> String {
        let step = trouble.step(audience);
        let answers: Vec<_> = self
            .invoices_to_answer(trouble)
            .into_iter()
            .map(|id| {
                format!(
                    "billingctl invoice answer {} --look-up-checked",
                    id_argument(id)
                )
            })
            .collect();
        if audience == Audience::Clerk || answers.is_empty() {
            return step.to_owned();
        }
        format!("{step}; once you have done that: {}", answers.join("; "))
    }

    /// Returns the invoices about which a person's answer ends the trouble. One answer ends all
    /// misses of a provider.
    fn invoices_to_answer(&self, trouble: Trouble) -> Vec<&String> {
        match trouble {
            Trouble::Missed => self
                .missed_payments
                .iter()
                .filter_map(|missed| missed.invoice_ids.first())
                .collect(),
            Trouble::LostEntries => self
                .lost_entries
                .iter()
                .map(|lost| &lost.invoice_id)
                .collect(),
            Trouble::Withheld
            | Trouble::Failing
            | Trouble::Silent
            | Trouble::Unanswered
            | Trouble::ManyUnknown
            | Trouble::NoNews => Vec::new(),
        }
    }

    /// Returns a clause for each provider that has this trouble, or one for the whole ledger. `show`
    /// formats a time.
    pub fn findings(&self, trouble: Trouble, show: impl Fn(&Timestamp) -> String) -> Vec<String> {
        let providers = self.providers.iter();
        match trouble {
            Trouble::Withheld => providers
                .filter_map(|health| {
                    let since = show(health.withheld_since.as_ref()?);
                    Some(format!(
                        "permissions are withheld {} since {since}, after {} unknown outcomes",
                        place(&health.provider),
                        health.recent_unknown
                    ))
                })
                .collect(),
            Trouble::Failing => providers
                .filter(|health| health.is_failing)
                .map(|health| {
                    format!(
                        "most charges fail {}: {} of the last {} were declined or not sent, or \
                         have an unknown outcome",
                        place(&health.provider),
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
            Trouble::Unanswered => providers
                .filter_map(|health| self.unanswered(health))
                .collect(),
            Trouble::Missed => self.missed_payments.iter().map(missed).collect(),
            Trouble::LostEntries => self
                .lost_entries
                .iter()
                .map(|lost| {
                    format!(
                        "the ledger has lost entries, as after a rollback of its disks: at {}, a \
                         look-up found a payment of invoice {} under a reference that the ledger had \
                         not issued",
                        show(&lost.found_at.unwrap_or_default()),
                        quoted(&lost.invoice_id)
                    )
                })
                .collect(),
            Trouble::ManyUnknown if self.long_unknown >= MANY_UNKNOWN => vec![format!(
                "the outcomes of {} charges have been unknown for an hour or more",
                self.long_unknown
            )],
            Trouble::NoNews if self.news_missing_ms >= NEWS_MISSING_MS_MAX => vec![format!(
                "invoices get paid, but no webhook and no export has reported a payment or a return \
                 for {} days, so billingd cannot see returns",
                self.news_missing_ms / DAY_MS
            )],
            Trouble::ManyUnknown | Trouble::NoNews => Vec::new(),
        }
    }

    /// A look-up may take as long as its answer can still lead to a permission.
    fn unanswered(&self, health: &ProviderHealth) -> Option<String> {
        let waited_ms = health.unanswered_ms.saturating_add(self.age_ms);
        let is_overdue = !health.unanswered_invoice_id.is_empty() && waited_ms >= LOOK_UP_FRESH_MS;
        is_overdue.then(|| {
            format!(
                "no look-up has answered {} for {}, so invoice {} gets no permission",
                place(&health.provider),
                span(waited_ms),
                quoted(&health.unanswered_invoice_id)
            )
        })
    }

    /// Returns a clause with the time of the last call. `show` formats that time.
    pub fn last_call(&self, show: impl Fn(&Timestamp) -> String) -> String {
        match &self.last_call_at {
            Some(at) => format!("the last call to charge was at {}", show(at)),
            None => "no call to charge is recorded yet".to_owned(),
        }
    }
}

fn missed(missed: &MissedPayments) -> String {
    let ids: Vec<_> = missed.invoice_ids.iter().map(|id| quoted(id)).collect();
    let payments = match ids.len() {
        1 => "the payment of invoice",
        _ => "the payments of the invoices",
    };
    format!(
        "the look-up {} has missed {payments} {}, so its \"no payment\" does not count",
        place(&missed.provider),
        ids.join(", ")
    )
}

/// Says which charges a finding is about. An application chooses the name, so it is quoted.
pub(crate) fn place(provider: &str) -> String {
    match provider {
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

    #[test]
    fn a_ticket_counts_as_unanswered_after_five_minutes() {
        let is_unanswered = |invoice_id: &str, unanswered_ms, age_ms| {
            let health = ProviderHealth {
                unanswered_invoice_id: invoice_id.to_owned(),
                unanswered_ms,
                ..Default::default()
            };
            let report = GetCollectionReportResponse {
                providers: vec![health],
                ..Default::default()
            };
            Charging::new(&report, age_ms).has(Trouble::Unanswered)
        };
        assert!(!is_unanswered("", 0, u64::MAX));
        assert!(!is_unanswered("inv-1", 299_999, 0));
        assert!(is_unanswered("inv-1", 299_999, 1));
    }
}
