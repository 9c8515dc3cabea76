//! Derives the current run and its pace from samples of the invoice counts. The ledger knows no
//! runs, and its counts include all earlier months.
//!
//! An invoice is open while a worker can act on it, and otherwise processed. An invoice before its
//! due date is not in the run. So 100% means that workers are idle, not that all is paid. The pace
//! is the invoices processed in the last minute.

use std::collections::VecDeque;
use std::net::Ipv4Addr;
use std::sync::{Arc, Weak};
use std::time::Duration;

use billing_access::{Identity, Origin, Role};
use billing_env::{Clock, MonoTime};
use billing_proto::convert::status_from_wire;
use billing_proto::v1::InvoiceStatus;
use billing_types::Workload;

use crate::Site;
use crate::api::Api;

const SAMPLE_EVERY: Duration = Duration::from_secs(2);
/// An hour of samples. One more drops the oldest.
const SAMPLES_MAX: usize = 1_801;
/// Submissions with shorter pauses between them count as one batch.
const BATCH_PAUSE_MS: u64 = 600_000;
const MINUTE_MS: u64 = 60_000;
pub const CHART_BARS: usize = 30;

/// The statuses in which workers have nothing to do now. IN_DOUBT counts only while the invoice
/// waits for its next look-up.
pub const PROCESSED: [InvoiceStatus; 6] = [
    InvoiceStatus::Paid,
    InvoiceStatus::Waiting,
    InvoiceStatus::Failed,
    InvoiceStatus::Review,
    InvoiceStatus::Cancelled,
    InvoiceStatus::InDoubt,
];

/// Returns the number of invoices with this status of the API.
pub fn count_in(workload: &Workload, status: InvoiceStatus) -> u64 {
    status_from_wire(status.into()).map_or(0, |status| workload.count(status))
}

/// The counts of the whole ledger at one time.
#[derive(Clone, Copy)]
pub struct Sample {
    /// Monotonic time. Cluster time would stand still while the cluster is idle.
    at_ms: u64,
    wall_ms: u64,
    /// In the order of [`PROCESSED`].
    processed: [u64; PROCESSED.len()],
    /// The PENDING invoices that wait for a retry or for their application. They are not open.
    retries: u64,
    open: u64,
    /// All invoices but those before their due date.
    invoices: u64,
}

impl Sample {
    pub fn new(workload: &Workload, clock: &dyn Clock) -> Sample {
        let processed = PROCESSED.map(|status| {
            let count = count_in(workload, status);
            match status {
                InvoiceStatus::InDoubt => count - workload.doubts_due,
                _ => count,
            }
        });
        let invoices = workload.total() - workload.not_due;
        Sample {
            at_ms: clock.monotonic().since(MonoTime(0)).as_millis() as u64,
            wall_ms: clock.wall_ms(),
            processed,
            retries: workload.retries,
            open: invoices.saturating_sub(processed.iter().sum::<u64>() + workload.retries),
            invoices,
        }
    }

    fn per_minute_since(&self, earlier: &Sample) -> Option<u64> {
        let sum = |sample: &Sample| sample.processed.iter().sum::<u64>();
        // Retries that become due must not cancel out the payments.
        let processed =
            sum(self).saturating_sub(sum(earlier)) + self.retries.saturating_sub(earlier.retries);
        let ms = self.at_ms.saturating_sub(earlier.at_ms);
        (ms > 0).then(|| (processed * MINUTE_MS).div_ceil(ms))
    }
}

#[derive(Default)]
pub struct History {
    samples: VecDeque<Sample>,
    first: Option<Sample>,
    /// `None`: this node has seen no run begin.
    before_run: Option<Sample>,
    before_batch: Option<Sample>,
    invoices_peak: u64,
    submitted_at_ms: u64,
}

pub struct Progress {
    pub since_wall_ms: u64,
    /// False: the counts begin with the start of this node.
    pub saw_beginning: bool,
    /// The growth of each status in [`PROCESSED`].
    pub processed: [u64; PROCESSED.len()],
    /// All invoices that wait for a retry, including those of earlier runs.
    pub retries: u64,
    pub open: u64,
    /// Over the last minute. `None`: too few samples.
    pub per_minute: Option<u64>,
    /// Invoices per minute, newest first.
    pub bars: Vec<u64>,
    pub chart_span: Duration,
}

impl History {
    /// A run begins with a batch of more newly due invoices than were open or waited for a retry.
    fn record(&mut self, now: Sample) {
        self.first.get_or_insert(now);
        if now.at_ms.saturating_sub(self.submitted_at_ms) > BATCH_PAUSE_MS {
            self.before_batch = None;
        }
        if let Some(last) = self.samples.back()
            && now.invoices > self.invoices_peak
        {
            let before = *self.before_batch.get_or_insert(*last);
            self.submitted_at_ms = now.at_ms;
            if now.invoices - before.invoices > before.open + before.retries {
                self.before_run = Some(before);
            }
        }
        self.invoices_peak = self.invoices_peak.max(now.invoices);
        if self.samples.len() == SAMPLES_MAX {
            self.samples.pop_front();
        }
        self.samples.push_back(now);
    }

    /// Returns the figures of the current run up to `now`: the counts, the pace, and the bars of
    /// the chart. Does not record `now`.
    pub fn progress(&self, now: Sample) -> Progress {
        let start = self.before_run.or(self.first).unwrap_or(now);
        let since = |ms: u64| self.samples.iter().filter(move |sample| sample.at_ms >= ms);
        let minute_ago = since(start.at_ms.max(now.at_ms.saturating_sub(MINUTE_MS))).next();
        let samples_per_bar = since(start.at_ms)
            .count()
            .saturating_sub(1)
            .div_ceil(CHART_BARS)
            .max(1);
        let edges = self.samples.iter().rev().step_by(samples_per_bar);
        let bars = edges.clone().zip(edges.skip(1)).take(CHART_BARS);
        Progress {
            since_wall_ms: start.wall_ms,
            saw_beginning: self.before_run.is_some(),
            processed: std::array::from_fn(|n| now.processed[n].saturating_sub(start.processed[n])),
            retries: now.retries,
            open: now.open,
            per_minute: minute_ago.and_then(|earlier| now.per_minute_since(earlier)),
            bars: bars
                .map(|(end, begin)| end.per_minute_since(begin).unwrap_or(0))
                .collect(),
            chart_span: SAMPLE_EVERY * (samples_per_bar * CHART_BARS) as u32,
        }
    }
}

/// Records the invoice counts every two seconds, until the site is dropped. Skips a sample unless
/// the leader confirms that the node is current. Samples also while no browser is open, so that the
/// first viewer sees the whole run.
pub async fn keep_sampling(site: Weak<Site>) {
    let origin = Origin {
        address: (Ipv4Addr::LOCALHOST, 0).into(),
        certificate: Identity::new("page", [Role::Reader]).ok().map(Arc::new),
        is_stranger: false,
    };
    while let Some(site) = site.upgrade() {
        let clock = site.env.clock.clone();
        let pause = clock.sleep(SAMPLE_EVERY);
        let api = Api {
            node: site.node.clone(),
            origin: origin.clone(),
            authorization: None,
            seen: None,
        };
        // A node that replays its log would count old payments as new ones.
        if api.catch_up(&*clock).await
            && let Ok(workload) = site.workload().await
        {
            site.history.lock().record(Sample::new(&workload, &*clock));
        }
        drop((api, site));
        pause.await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn declines_and_paid_retries_count_in_the_pace() {
        let sample = |minute, paid, retries| Sample {
            at_ms: minute * MINUTE_MS,
            wall_ms: 0,
            processed: [paid, 0, 0, 0, 0, 0],
            retries,
            open: 100 - paid - retries,
            invoices: 100,
        };
        let start = sample(0, 0, 0);
        let tried = sample(1, 70, 30);
        let retried = sample(2, 90, 10);
        assert_eq!(tried.per_minute_since(&start), Some(100));
        assert_eq!(retried.per_minute_since(&tried), Some(20));
    }

    #[test]
    fn a_run_leaves_out_earlier_months_and_survives_a_late_invoice() {
        let mut history = History::default();
        // The minute, paid and open invoices in the ledger; then paid in the run, and the pace.
        for (minute, paid, open, expected) in [
            (0, 9_000, 20, (0, None)),
            (1, 9_005, 15, (5, Some(5))),
            // A batch arrives in two parts.
            (2, 9_005, 25, (5, Some(0))),
            (3, 9_005, 1_015, (0, Some(0))),
            (4, 9_605, 415, (600, Some(600))),
            (60, 9_990, 30, (985, None)),
            // A late invoice.
            (61, 9_990, 31, (985, Some(0))),
            // The next month.
            (44_000, 10_000, 21, (995, None)),
            (44_001, 10_100, 921, (100, Some(100))),
        ] {
            let now = Sample {
                at_ms: minute * MINUTE_MS,
                wall_ms: 0,
                processed: [paid, 0, 0, 0, 0, 0],
                retries: 0,
                open,
                invoices: paid + open,
            };
            history.record(now);
            let run = history.progress(now);
            assert_eq!(
                (run.processed[0], run.per_minute),
                expected,
                "minute {minute}"
            );
        }
    }
}
