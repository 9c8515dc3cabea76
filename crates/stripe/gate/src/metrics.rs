//! Counts a gate's requests and webhook events. No charge depends on these counts.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};

use crate::provider::ProviderAnswer;
use crate::webhooks::{EventError, Receipt};

const ANSWERS: [&str; 10] = [
    "charged",
    "declined",
    "rejected",
    "processing",
    "ok",
    "unclear",
    "no_response",
    "not_connected",
    "rate_limited",
    "key_refused",
];
const WEBHOOK_RESULTS: [&str; 5] = [
    "recorded",
    "ignored",
    "bad_signature",
    "unusable",
    "try_later",
];

/// What a gate has counted since its start.
#[derive(Debug)]
pub struct GateMetrics {
    /// Requests to the provider, by the kind of their answer.
    pub answers: KindCounts,
    /// Webhook events, by their result.
    pub webhooks: KindCounts,
    /// From the send of a request until its response or its time-out.
    pub request_seconds: Histogram,
    /// How long all requests together have waited for the rate limit or for a pause.
    pub wait_seconds: Counter<f64, AtomicU64>,
}

/// Counts by kind. Each kind exists from the start, so that Prometheus sees its first increase.
#[derive(Debug)]
pub struct KindCounts(Vec<(&'static str, AtomicU64)>);

impl KindCounts {
    fn new(kinds: &[&'static str]) -> KindCounts {
        KindCounts(kinds.iter().map(|kind| (*kind, 0.into())).collect())
    }

    /// Adds one to the count of `kind`, which must be one of the kinds given to `new`.
    pub(crate) fn count(&self, kind: &str) {
        let found = self.0.iter().find(|(known, _)| *known == kind);
        debug_assert!(found.is_some(), "{kind} is not listed");
        if let Some((_, count)) = found {
            count.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Returns each kind with its count.
    pub fn iter(&self) -> impl Iterator<Item = (&'static str, u64)> {
        self.0
            .iter()
            .map(|(kind, count)| (*kind, count.load(Ordering::Relaxed)))
    }
}

impl GateMetrics {
    pub(crate) fn new() -> GateMetrics {
        GateMetrics {
            answers: KindCounts::new(&ANSWERS),
            webhooks: KindCounts::new(&WEBHOOK_RESULTS),
            request_seconds: Histogram::new(exponential_buckets(0.005, 2.0, 15)),
            wait_seconds: Counter::default(),
        }
    }

    /// Adds the time for which a request has waited for the rate limit or for a pause.
    pub(crate) fn count_wait(&self, waited: Duration) {
        self.wait_seconds.inc_by(waited.as_secs_f64());
    }

    /// Counts one answer under its label in `answers`, such as `charged` or `declined`.
    pub(crate) fn count_answer(&self, answer: &ProviderAnswer) {
        self.answers.count(match answer {
            ProviderAnswer::Charged(_) | ProviderAnswer::ChargedTwice { .. } => "charged",
            ProviderAnswer::Refused(refusal) if refusal.by_bank => "declined",
            ProviderAnswer::Refused(_) => "rejected",
            ProviderAnswer::Processing(_)
            | ProviderAnswer::AwaitsCustomer { .. }
            | ProviderAnswer::AwaitsTransfer { .. } => "processing",
            ProviderAnswer::OtherParameters | ProviderAnswer::Unclear(_) => "unclear",
            ProviderAnswer::Ready
            | ProviderAnswer::Confirmable { .. }
            | ProviderAnswer::Cancelled(_)
            | ProviderAnswer::CancelledAfterDecline(..)
            | ProviderAnswer::NothingFound
            | ProviderAnswer::Payments(_)
            | ProviderAnswer::Transactions(_)
            | ProviderAnswer::Read(_)
            | ProviderAnswer::DefaultMethod(_) => "ok",
        });
    }

    /// Counts one delivery of a webhook event under its result.
    pub fn count_webhook(&self, received: &Result<Receipt, EventError>) {
        self.webhooks.count(match received {
            Ok(Receipt::Recorded) => "recorded",
            Ok(Receipt::Ignored(_)) => "ignored",
            Err(EventError::Signature(_)) => "bad_signature",
            Err(EventError::Unusable(_)) => "unusable",
            Err(EventError::TryLater(_)) => "try_later",
        });
    }
}
