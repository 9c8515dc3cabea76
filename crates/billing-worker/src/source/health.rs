//! Whether the source works, and which rows need an operator. Charges, `/readyz` and the metrics
//! read it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use parking_lot::Mutex;

use super::plan::RowQuestion;
use crate::admission::Barred;

/// A problem is logged once. Beyond this many in one scan, further ones are not logged.
const PROBLEMS_MAX: usize = 10_000;
/// With this many charges whose results are not written yet, the next charge waits.
const BACKLOG_MAX: usize = 2_000;

/// The worker's recurring jobs in the database.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SourceJob {
    Scan,
    WriteBack,
}

impl SourceJob {
    /// Returns the words that say that this job has failed.
    pub fn failure(self) -> &'static str {
        match self {
            SourceJob::Scan => "cannot submit the due rows",
            SourceJob::WriteBack => "cannot write the results",
        }
    }
}

/// Whether a source's jobs succeed, and which problems with rows it has logged.
#[derive(Default)]
pub struct Health(Mutex<HealthState>);

#[derive(Default)]
struct HealthState {
    failing: BTreeSet<SourceJob>,
    barred: BTreeSet<SourceJob>,
    /// Each line, and whether its problem has come up during this scan.
    logged: BTreeMap<String, bool>,
    has_reported: bool,
    reports_in_this_scan: u64,
    reports_in_last_scan: u64,
    failed_rows: u64,
    /// The charges that have begun and whose results the write-back has not handled.
    backlog: usize,
}

impl Health {
    /// Fails while the last try of a job has failed.
    pub fn check(&self) -> Result<(), &'static str> {
        self.0
            .lock()
            .failing
            .first()
            .map_or(Ok(()), |job| Err(job.failure()))
    }

    /// Returns how many problems with rows the worker met from the end of one scan to the end of
    /// the next.
    pub fn problems(&self) -> u64 {
        self.0.lock().reports_in_last_scan
    }

    /// Records whether a try of the job has succeeded. A successful scan ends the count of its
    /// problems, and a successful write-back empties the backlog.
    pub(super) fn record(&self, job: SourceJob, succeeded: bool) {
        let mut state = self.0.lock();
        if !succeeded {
            state.failing.insert(job);
            return;
        }
        state.failing.remove(&job);
        if job == SourceJob::WriteBack {
            state.backlog = 0;
        } else {
            state.reports_in_last_scan = std::mem::take(&mut state.reports_in_this_scan);
            let has_space = state.logged.len() < PROBLEMS_MAX;
            state
                .logged
                .retain(|_, is_recent| std::mem::take(is_recent) || has_space);
        }
    }

    /// Logs once why a job is left undone.
    pub(super) fn record_barred(&self, job: SourceJob, barred: Option<&Barred>) {
        let jobs = &mut self.0.lock().barred;
        match (barred, job) {
            (None, _) => drop(jobs.remove(&job)),
            (Some(_), _) if !jobs.insert(job) => {}
            (Some(why), SourceJob::Scan) => tracing::warn!("the due rows wait: {why}"),
            (Some(why), SourceJob::WriteBack) => tracing::warn!("the results wait: {why}"),
        }
    }

    /// Counts a charge and returns true, unless the write-back is too far behind.
    pub(super) fn try_add_charge(&self) -> bool {
        let mut state = self.0.lock();
        if state.backlog >= BACKLOG_MAX {
            return false;
        }
        state.backlog += 1;
        true
    }

    /// Allows as many further charges as the write-back has handled results.
    pub(super) fn count_results(&self, results: usize) {
        let mut state = self.0.lock();
        state.backlog = state.backlog.saturating_sub(results);
    }

    /// Logs a problem with one row, once.
    pub(super) fn report(&self, id: &str, problem: impl Display) {
        let mut state = self.0.lock();
        let line = format!("row {id:?}: {problem}");
        state.reports_in_this_scan += 1;
        state.has_reported = true;
        if let Some(is_recent) = state.logged.get_mut(&line) {
            *is_recent = true;
        } else if state.logged.len() < PROBLEMS_MAX {
            tracing::warn!("{line}");
            state.logged.insert(line, true);
        }
    }

    /// Logs a question about one row with its advice, once.
    pub(super) fn ask(&self, id: &str, question: &RowQuestion) {
        self.report(id, question.with_advice());
    }

    /// Stores the number of due rows whose invoice is FAILED. Returns whether it has grown.
    pub(super) fn count_failed(&self, rows: u64) -> bool {
        std::mem::replace(&mut self.0.lock().failed_rows, rows) < rows
    }

    /// Whether any row has had a problem since the worker started.
    pub(super) fn has_reported(&self) -> bool {
        self.0.lock().has_reported
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn charges_wait_for_a_write_back_that_is_far_behind() {
        let health = Health::default();
        let admitted = || {
            (0..2 * BACKLOG_MAX)
                .filter(|_| health.try_add_charge())
                .count()
        };
        assert_eq!(admitted(), BACKLOG_MAX);
        health.count_results(7);
        assert_eq!(admitted(), 7);
        health.record(SourceJob::WriteBack, true);
        assert_eq!(admitted(), BACKLOG_MAX);
    }
}
