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
    /// The wait for the operator's confirmation.
    Confirm,
    /// The start, which the worker repeats while the database is away.
    Open,
    Scan,
    WriteBack,
}

impl SourceJob {
    /// Returns the words that say that this job has failed.
    pub fn failure(self) -> &'static str {
        match self {
            SourceJob::Confirm => "billing.toml is not confirmed",
            SourceJob::Open => "waiting for the database",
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
    /// Fails with a message if the database is not open yet, or if the last scan or the last
    /// write-back has failed.
    pub fn check(&self) -> Result<(), &'static str> {
        self.0
            .lock()
            .failing
            .first()
            .map_or(Ok(()), |job| Err(job.failure()))
    }

    /// Whether the worker waits for an operator to confirm its mapping.
    pub fn is_unconfirmed(&self) -> bool {
        self.0.lock().failing.contains(&SourceJob::Confirm)
    }

    /// Returns how many problems with rows the worker met between the ends of its last two
    /// successful scans. A repeated problem counts each time.
    pub fn problems(&self) -> u64 {
        self.0.lock().reports_in_last_scan
    }

    /// Records whether a try of the job has succeeded. A successful scan sets the number that
    /// [`Health::problems`] returns, and makes room in a full list of logged problems. A successful
    /// write-back resets the backlog of charges to 0.
    pub(super) fn record(&self, job: SourceJob, succeeded: bool) {
        let mut state = self.0.lock();
        if !succeeded {
            state.failing.insert(job);
            return;
        }
        state.failing.remove(&job);
        if job == SourceJob::WriteBack {
            state.backlog = 0;
        } else if job == SourceJob::Scan {
            state.reports_in_last_scan = std::mem::take(&mut state.reports_in_this_scan);
            let has_space = state.logged.len() < PROBLEMS_MAX;
            state
                .logged
                .retain(|_, is_recent| std::mem::take(is_recent) || has_space);
        }
    }

    /// Logs why the job is left undone, once until the job runs again. `None`: it has run.
    pub(super) fn record_barred(&self, job: SourceJob, barred: Option<&Barred>) {
        let jobs = &mut self.0.lock().barred;
        match (barred, job) {
            (None, _) => drop(jobs.remove(&job)),
            (Some(_), _) if !jobs.insert(job) => {}
            (Some(why), SourceJob::Confirm | SourceJob::Open | SourceJob::Scan) => {
                tracing::warn!("the due rows wait: {why}")
            }
            (Some(why), SourceJob::WriteBack) => tracing::warn!("the results wait: {why}"),
        }
    }

    /// Adds a charge to the backlog and returns true, unless `BACKLOG_MAX` charges wait for the
    /// write-back.
    pub(super) fn try_add_charge(&self) -> bool {
        let mut state = self.0.lock();
        if state.backlog >= BACKLOG_MAX {
            return false;
        }
        state.backlog += 1;
        true
    }

    /// Subtracts the results that the write-back has handled from the backlog of charges.
    pub(super) fn count_results(&self, results: usize) {
        let mut state = self.0.lock();
        state.backlog = state.backlog.saturating_sub(results);
    }

    /// Counts a problem with the row `id`, and logs it unless it was logged before.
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

    /// As [`Health::report`], for a problem that an operator must decide. Adds the advice.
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
