//! `--source`: charges what the user's database says is owed. See docs/stripe/database.md.
//!
//! `plan` decides what an invoice and its row need, and `rows.rs` reads its facts and tells the
//! ledger. It is called by `scan.rs` for all rows, by `row_check.rs` before a charge, and by
//! `write_back.rs` before a result is written. `lost.rs` notices a restore of the database, and
//! `void_rows.rs` a paid row that another one may replace. `start.rs` waits for a database that is
//! away at the start, and for a confirmation. `uncharged.rs` tells a person of the due rows that no
//! worker charges.
//!
//! A *scan* reads the due rows and submits them. The *write-back* writes each invoice's *result*,
//! such as its payment, to the database. The *mapping* is the database's identity and the part of
//! `billing.toml` that decides the worker's charges and writes. The worker is *barred* while the
//! cluster lets it change nothing, as after a restore.

pub(crate) mod error;
mod health;
pub(crate) mod ledger;
mod lost;
pub(crate) mod objects;
pub(crate) mod plan;
pub(crate) mod registration;
mod released;
mod row_check;
pub(crate) mod rows;
mod scan;
pub(crate) mod start;
mod state;
mod uncharged;
mod void_rows;
mod write_back;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::bail;
use billing_client::{Client, is_denied};
use billing_gate::Gate;
use billing_source::{Config, Debt, Row, Survey};
use billing_types::{InvoiceId, LedgerId, Reference};
use parking_lot::Mutex;

use crate::admission::Barred;
use crate::run::{Ending, Run, RunOptions};
use crate::stop::StopSignal;
use error::SourceError;
pub use health::Health;
use health::SourceJob;
use row_check::RowCheck;
pub use rows::report;
use rows::{RowPlan, RowPlanner};
use scan::ScanKind;
use state::SourceState;
use write_back::WriteBack;

/// The pause after a failed request to the database or the cluster.
const FAILED_PAUSE: Duration = Duration::from_secs(1);
/// At the end of a run, the application or another worker may lock a row for a moment.
const LAST_WRITE_TRIES: u32 = 4;
/// How long the last write-back of a run may keep failing.
const LAST_WRITE_PATIENCE: Duration = Duration::from_secs(30);
/// How long it may take after a stop signal. The next worker writes the results that are left.
const LAST_WRITE_AT_STOP: Duration = Duration::from_secs(5);
/// With `--until-empty`, how often the run starts again because the worker has changed invoices.
const ROUNDS_MAX: usize = 4;

/// Decides whether the worker may charge under a new mapping. It gets the totals of the due rows,
/// as lines for the operator. After an error the worker submits nothing, and fails with that error.
pub type Confirm = Box<dyn FnOnce(&str) -> anyhow::Result<()> + Send>;

/// As [`Confirm`], while the worker answers calls. It must not block.
pub type ConfirmLater = Arc<dyn Fn(&str) -> anyhow::Result<()> + Send + Sync>;

/// The database from which a worker charges.
pub struct SourceOptions {
    /// The contents of `billing.toml`. The caller turns its `payers` into those of the gate.
    pub config: Config,
    /// Where the worker remembers the confirmation, and how far it has written results.
    pub state_file: PathBuf,
    pub confirm: Confirm,
    /// Lets the worker start while the database is away, and then replaces `confirm`. `None`: such
    /// a start fails.
    pub confirm_later: Option<ConfirmLater>,
    /// The shortest pause between two searches for due rows.
    pub poll: Duration,
    /// As `--trust-row-ids`.
    pub trust_row_ids: bool,
}

impl SourceOptions {
    /// Returns options with the defaults of the flags.
    pub fn new(config: Config, state_file: PathBuf, confirm: Confirm) -> SourceOptions {
        SourceOptions {
            config,
            state_file,
            confirm,
            confirm_later: None,
            poll: Duration::from_secs(5),
            trust_row_ids: false,
        }
    }
}

/// The database, and what the worker needs to keep it in step with the ledger.
pub(crate) struct Source {
    database: billing_source::Source,
    client: Client,
    gate: Arc<Gate>,
    options: RunOptions,
    /// The only ledger to which the worker may report rows. `None`: any.
    ledger_id: Option<LedgerId>,
    poll: Duration,
    /// A row without a payment method must wait. It must not be charged to the default test card.
    pub payers_only_in_rows: bool,
    /// The only new row that a scan submits. `None`: all due rows.
    pub only_row: Option<InvoiceId>,
    trust_row_ids: bool,
    state_file: PathBuf,
    health: Arc<Health>,
    /// The worker has changed an invoice, which may be due now or have an object to close.
    has_changed: AtomicBool,
    /// The payments in question whose customers this worker has compared with their rows.
    compared_payments: Mutex<BTreeSet<Reference>>,
}

impl Source {
    /// Opens the database, and asks the operator to confirm a new mapping from rows to invoices.
    /// Submits nothing. Fails if `billing.toml` still lists `questions`, if the worker lacks a
    /// token that it needs, or if it cannot write to the database.
    ///
    /// `has_payers`: the gate knows each customer's own payment method.
    pub async fn open(
        options: SourceOptions,
        client: &Client,
        gate: &Arc<Gate>,
        run: RunOptions,
        ledger_id: Option<LedgerId>,
        has_payers: bool,
        health: Arc<Health>,
    ) -> anyhow::Result<Source> {
        if let Some(question) = options.config.questions().first() {
            bail!(
                "nothing was submitted: the --source file has open questions. Answer each in the file, and delete it from `questions`. The first: {question}"
            );
        }
        crate::identity::require_for("--source", client).await?;
        let database = billing_source::Source::open(options.config).await?;
        database.check_writable().await?;
        let source = Source {
            payers_only_in_rows: database.has_payer_columns() && !has_payers,
            only_row: None,
            database,
            client: client.clone(),
            gate: gate.clone(),
            options: run,
            ledger_id,
            poll: options.poll,
            trust_row_ids: options.trust_row_ids,
            state_file: std::path::absolute(options.state_file)?,
            health,
            has_changed: AtomicBool::new(false),
            compared_payments: Mutex::default(),
        };
        source.log_missing_indexes().await;
        source.confirm(options.confirm).await?;
        Ok(source)
    }

    /// Reads the state file. It starts anew if the mode or the mapping has changed.
    fn read_state(&self) -> anyhow::Result<SourceState> {
        let mapping = format!("live={} {}", self.gate.is_live(), self.database.mapping());
        SourceState::read(&self.state_file, mapping, self.client.env().clock.wall_ms())
    }

    /// Returns the folder for temporary files. A container may have no other writable one.
    fn state_folder(&self) -> &Path {
        self.state_file.parent().unwrap_or(&self.state_file)
    }

    /// Shows the totals of the due rows to the operator, unless this mapping was confirmed before.
    /// Fails if the operator declines.
    async fn confirm(&self, confirm: Confirm) -> anyhow::Result<()> {
        let mut state = self.read_state()?;
        if state.confirmed {
            for warning in self.database.warnings().await? {
                tracing::warn!("{warning}");
            }
            return Ok(());
        }
        let mut survey = Survey::begin(&self.database, self.state_folder()).await?;
        let can_pay = |row: &Row, debt: &Debt| self.can_pay(row, debt);
        while survey.next(can_pay).await?.is_some() {}
        let summary = survey.summary;
        let mut lines = vec![summary.to_string()];
        lines.extend(summary.details());
        lines.extend(self.database.notes().await?);
        if summary.totals.count() == 0 {
            let note = "No row is due now, so these totals cannot show a mistake in the file.";
            lines.push(note.to_owned());
        }
        if let Some(limit) = self.options.limit {
            lines.push(format!("This run charges at most {limit} of them."));
        }
        let mode = if self.gate.is_live() {
            "LIVE MODE: this charges real money."
        } else {
            "Test mode: no money moves, but the worker marks the rows as paid."
        };
        lines.push(mode.to_owned());
        confirm(&lines.join("\n"))?;
        state.confirm(&self.state_file)
    }

    /// Waits for the cluster, creates billingd's tables if they are missing, and scans all rows
    /// once. Then runs the charges beside further scans and the write-back, and writes the last
    /// results.
    ///
    /// Ends with [`Ending::Refused`] if the worker stays barred, if another source has its name, if
    /// results stay unwritten, or if rows need an operator. A worker in test mode on a live ledger
    /// neither scans nor writes results.
    pub async fn run(self: &Arc<Self>, run: Run, mut stop: StopSignal) -> anyhow::Result<Ending> {
        let barred = tokio::select! {
            barred = run.wait_before_scan() => barred?,
            () = stop.received() => return Ok(Ending::Stopped),
        };
        match barred {
            None => {}
            Some(Barred::TestOnLiveLedger) => return Ok(run.run(stop).await?),
            Some(barred) => return Ok(Ending::Refused(barred.to_string())),
        }
        tokio::select! {
            biased;
            prepared = self.prepare_tables() => prepared?,
            () = stop.received() => return Ok(Ending::Stopped),
        }
        match self.charge_rows(run, stop).await {
            Err(SourceError::NameTaken(taken)) => Ok(Ending::Refused(taken.to_string())),
            ending => Ok(ending?),
        }
    }

    /// Creates billingd's tables if they are missing, and checks that the database takes results.
    /// Without `--until-empty`, waits for a database that has gone away since it was opened.
    async fn prepare_tables(&self) -> Result<(), billing_source::Error> {
        loop {
            let prepared = async {
                self.database.create_tables().await?;
                self.database.check_writable().await
            };
            let prepared = prepared.await;
            self.health.record(SourceJob::Open, prepared.is_ok());
            match prepared {
                Err(error) if error.is_passing() && !self.options.until_empty => {
                    tracing::warn!("waiting for the database: {error}");
                    self.client.env().clock.sleep(FAILED_PAUSE).await;
                }
                prepared => return prepared,
            }
        }
    }

    /// Scans all rows once, and then charges until the run ends. Turns a good ending into a refusal
    /// if results are unwritten, or rows need an operator.
    async fn charge_rows(&self, run: Run, mut stop: StopSignal) -> Result<Ending, SourceError> {
        let write_back = WriteBack::new(self, self.read_state()?);
        // With --until-empty, a run that began before the first scan would end at once.
        tokio::select! {
            scanned = self.scan_until_done(&write_back, ScanKind::First) => scanned?,
            () = stop.received() => return Ok(Ending::Stopped),
        };
        // No charge begins while the database still refuses the payments of an earlier run.
        self.health
            .record(SourceJob::WriteBack, !write_back.is_refused());
        let mut ending = Ending::Empty;
        for _ in 0..ROUNDS_MAX {
            self.has_changed.store(false, Ordering::Relaxed);
            ending = self.round(&run, &write_back, stop.clone()).await?;
            let is_idle = matches!(ending, Ending::Empty | Ending::Unfinished { .. });
            if !is_idle || !self.has_changed.load(Ordering::Relaxed) {
                break;
            }
        }
        Ok(match (write_back.unwritten(), &ending) {
            (_, Ending::Refused(_)) | (0, Ending::Stopped) => ending,
            (0, _) if !self.health.has_reported() => ending,
            (0, _) => Ending::Refused("some rows need an operator; the log says why".to_owned()),
            (rows, _) => Ending::Refused(format!(
                "results that are not in the table yet: {rows}; the next run tries again"
            )),
        })
    }

    /// Returns the check that reads each invoice's row before its charge. The run's charger must
    /// use it.
    pub fn row_check(self: &Arc<Self>, stop: StopSignal) -> Arc<dyn crate::check::ChargeCheck> {
        Arc::new(RowCheck::new(self.clone(), stop))
    }

    /// Runs the charges once, beside repeated scans and the write-back. Then tries a few times to
    /// write the last results.
    async fn round(
        &self,
        run: &Run,
        write_back: &WriteBack<'_>,
        stop: StopSignal,
    ) -> Result<Ending, SourceError> {
        let write = |patience| self.retry(SourceJob::WriteBack, patience, || write_back.catch_up());
        let clock = &self.client.env().clock;
        let scans = async {
            // The first scan has submitted all rows, so its length says nothing about the next one.
            let mut pause = self.poll;
            loop {
                clock.sleep(pause).await;
                pause = self.scan_until_done(write_back, ScanKind::Rescan).await?;
            }
        };
        let writes = async {
            loop {
                write(self.patience()).await?;
                clock.sleep(write_back::PAUSE).await;
            }
        };
        let ending: Result<Ending, SourceError> = tokio::select! {
            ending = run.run(stop.clone()) => Ok(ending?),
            failed = scans => failed,
            failed = writes => failed,
        };
        let ending = ending?;
        let is_stopped = ending == Ending::Stopped;
        let last_write = self.write_last_results(write_back, is_stopped);
        let why = match stop.limit(&**clock, LAST_WRITE_AT_STOP, last_write).await {
            Some(Ok(())) => return Ok(ending),
            Some(Err(error)) if !is_stopped => return Err(error),
            Some(Err(error)) => format!("{:#}", anyhow::Error::from(error)),
            None => format!("not done within {LAST_WRITE_AT_STOP:?}"),
        };
        tracing::warn!(%why, "the next worker writes the last results");
        Ok(Ending::Stopped)
    }

    /// Tries a few times to write the last results. `is_stopped`: gives up at the first failure.
    async fn write_last_results(
        &self,
        write_back: &WriteBack<'_>,
        is_stopped: bool,
    ) -> Result<(), SourceError> {
        let patience = if is_stopped {
            Duration::ZERO
        } else {
            LAST_WRITE_PATIENCE
        };
        for tries_left in (0..LAST_WRITE_TRIES).rev() {
            write_back.retry_unwritten();
            if write_back.is_refused() {
                break;
            }
            self.retry(SourceJob::WriteBack, Some(patience), || {
                write_back.catch_up()
            })
            .await?;
            if write_back.unwritten() == 0 || tries_left == 0 {
                break;
            }
            self.client.env().clock.sleep(write_back::PAUSE).await;
        }
        Ok(())
    }

    /// Returns how long a job may keep failing before the worker exits. `None`: for ever.
    fn patience(&self) -> Option<Duration> {
        self.options.until_empty.then_some(self.options.patience)
    }

    /// Repeats a scan until it succeeds, and returns the pause before the next one.
    async fn scan_until_done(
        &self,
        write_back: &WriteBack<'_>,
        kind: ScanKind,
    ) -> Result<Duration, SourceError> {
        let pauses = &self.client.env().pauses;
        pauses.reach("before_scan").await;
        let scan = self.retry(SourceJob::Scan, self.patience(), || {
            self.scan(write_back, kind)
        });
        let pause = scan.await?;
        pauses.reach("after_scan").await;
        Ok(pause.max(self.poll))
    }

    /// Repeats `step` until it succeeds, and records each try in [`Health`].
    ///
    /// Fails at once if the cluster denies access or the source's name is taken, and otherwise
    /// after `patience`. While the worker is [`Barred`], leaves the step undone and returns the
    /// default value. The charge run reports that cause.
    async fn retry<T: Default, F: Future<Output = Result<T, SourceError>>>(
        &self,
        job: SourceJob,
        patience: Option<Duration>,
        step: impl Fn() -> F,
    ) -> Result<T, SourceError> {
        let clock = &self.client.env().clock;
        let mut failing_since = None;
        loop {
            let result = step().await;
            let barred = match &result {
                Err(SourceError::Barred(barred)) => Some(barred),
                _ => None,
            };
            self.health.record_barred(job, barred);
            if barred.is_some() {
                return Ok(T::default());
            }
            self.health.record(job, result.is_ok());
            let error = match result {
                Ok(value) => return Ok(value),
                Err(error) => error,
            };
            let now = clock.monotonic();
            let failing_for = now.since(*failing_since.get_or_insert(now));
            let is_final = match &error {
                SourceError::NameTaken(_) => return Err(error),
                SourceError::Cluster(failure) => is_denied(failure),
                SourceError::Barred(_) | SourceError::Database(_) | SourceError::Other(_) => false,
            };
            let error = anyhow::Error::from(error);
            if is_final || patience.is_some_and(|patience| failing_for >= patience) {
                return Err(SourceError::Other(error.context(job.failure())));
            }
            tracing::warn!("{}; trying again: {error:#}", job.failure());
            clock.sleep(FAILED_PAUSE).await;
        }
    }

    /// Whether the row or the gate has a payment method for the row's customer.
    fn can_pay(&self, row: &Row, debt: &Debt) -> bool {
        row.names_payer() || (!self.payers_only_in_rows && self.gate.knows_payer(&debt.customer))
    }

    /// Returns a planner with this worker's settings.
    fn rows(&self) -> RowPlanner<'_> {
        let mut rows = RowPlanner::new(&self.client, &self.database, &self.gate);
        rows.setup.trust_row_ids = self.trust_row_ids;
        rows.is_worker = true;
        rows.ledger_id = self.ledger_id.as_ref();
        rows
    }

    /// Fails with [`Barred`] unless the worker may change the ledger and the database. Call it
    /// between reading the ledger and acting on it: the cluster may have been restored meanwhile.
    async fn check_admitted(&self) -> Result<(), SourceError> {
        self.rows().check_admitted().await
    }

    /// As [`RowPlanner::follow`]: brings the ledger in step with these rows. Also sets
    /// `has_changed`.
    async fn follow(&self, ids: &[&str]) -> Result<(Vec<RowPlan>, bool), SourceError> {
        let (plans, has_changed) = self.rows().follow(ids).await?;
        self.has_changed.fetch_or(has_changed, Ordering::Relaxed);
        Ok((plans, has_changed))
    }
}
