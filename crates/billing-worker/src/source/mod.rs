//! `--source`: charges what the user's database says is owed. See docs/operate/database.md.
//!
//! `scan.rs` submits due rows. `row_check.rs` reads each row again before its charge.
//! `write_back.rs` follows the audit log and writes the results. `lost.rs` notices a restore of the
//! database.

mod health;
pub mod ledger;
mod lost;
mod row_check;
mod scan;
mod state;
mod write_back;

use std::io::{self, IsTerminal};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use billing_client::Client;
use billing_gate::Gate;
use billing_source::{Config, Debt, Row, Survey};
use billing_worker::{Ending, Run, RunOptions, StopSignal};

pub use health::Health;
use health::Job;
use ledger::Recorded;
use row_check::RowCheck;
use state::State;
use write_back::WriteBack;

/// The pause after a failed request to the database or the cluster.
const FAILED_PAUSE: Duration = Duration::from_secs(1);
/// At the end of a run, the application or another worker may lock a row for a moment.
const LAST_WRITE_TRIES: u32 = 4;
/// Marks the worker's own cancellations in the audit log. Never change it: a later scan requeues
/// only these.
const CANCEL_REASON: &str = "its row in the database is not open and due";

#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Database")]
pub struct SourceArgs {
    /// Charge the due rows of the database that this file describes, and write the results back.
    /// `billingctl source init` writes the file.
    #[arg(long, env = "BILLING_WORKER_SOURCE", value_name = "FILE")]
    source: Option<PathBuf>,
    /// Do not ask before the first submission.
    #[arg(long, requires = "source")]
    yes: bool,
    /// The shortest pause between two searches for due rows.
    #[arg(long, env = "BILLING_WORKER_SOURCE_POLL", default_value = "5s", value_name = "TIME", value_parser = humantime::parse_duration)]
    source_poll: Duration,
    /// Where the worker remembers the confirmation, and how far it has written results [default:
    /// the --source file, with .state appended].
    #[arg(long, env = "BILLING_WORKER_SOURCE_STATE", value_name = "FILE")]
    source_state: Option<PathBuf>,
    /// Take a row for the ledger's invoice with its id, customer and amount, even if no due date
    /// proves that. For one run after a restore of the database, when you know that no id was
    /// given out twice.
    #[arg(long, requires = "source")]
    trust_row_ids: bool,
}

impl SourceArgs {
    /// `None`: the worker has no source.
    pub fn config(&self) -> Result<Option<Config>> {
        Ok(self.source.as_deref().map(Config::read).transpose()?)
    }

    /// `None`: the worker has no source.
    pub fn health(&self) -> Option<Arc<Health>> {
        self.source.as_ref().map(|_| Arc::default())
    }

    fn state_file(&self) -> io::Result<PathBuf> {
        std::path::absolute(self.source_state.clone().unwrap_or_else(|| {
            let mut path = self.source.clone().unwrap_or_default();
            path.as_mut_os_string().push(".state");
            path
        }))
    }
}

/// The database, and what the worker needs to keep it in step with the ledger.
pub struct Source {
    database: billing_source::Source,
    client: Client,
    gate: Arc<Gate>,
    options: RunOptions,
    poll: Duration,
    /// A row without a payment method must wait. It must not be charged to the default test card.
    payers_only_in_rows: bool,
    trust_row_ids: bool,
    state_file: PathBuf,
    health: Arc<Health>,
}

impl Source {
    /// Opens the database, and asks the operator to confirm a new mapping. Call it before signals
    /// are handled, so that Ctrl-C ends the question. `None`: the worker has no source.
    pub async fn open(
        args: &crate::Args,
        client: &Client,
        gate: &Arc<Gate>,
        health: Option<Arc<Health>>,
    ) -> Result<Option<Arc<Source>>> {
        let Some((config, health)) = args.source.config()?.zip(health) else {
            return Ok(None);
        };
        if let Some(question) = config.questions().first() {
            bail!(
                "nothing was submitted: the --source file has open questions. Answer each in the file, and delete it from `questions`. The first: {question}"
            );
        }
        crate::identity::require_for("--source", client).await?;
        let database = billing_source::Source::open(config).await?;
        database.check_writable().await?;
        let source = Source {
            payers_only_in_rows: database.has_payer_columns() && args.payers.is_none(),
            database,
            client: client.clone(),
            gate: gate.clone(),
            options: args.run_options()?,
            poll: args.source.source_poll,
            trust_row_ids: args.source.trust_row_ids,
            state_file: args.source.state_file()?,
            health,
        };
        source.confirm(args.source.yes).await?;
        source.database.create_tables().await?;
        source.database.check_writable().await?;
        Ok(Some(Arc::new(source)))
    }

    fn read_state(&self) -> Result<State> {
        let mapping = format!("live={} {}", self.gate.is_live(), self.database.mapping());
        State::read(&self.state_file, mapping, self.client.env().clock.wall_ms())
    }

    /// For temporary files. A container may have no other writable folder.
    fn state_folder(&self) -> &Path {
        self.state_file.parent().unwrap_or(&self.state_file)
    }

    async fn confirm(&self, yes: bool) -> Result<()> {
        let mut state = self.read_state()?;
        if state.confirmed {
            return Ok(());
        }
        let mut survey = Survey::begin(&self.database, self.state_folder()).await?;
        let can_pay = |row: &Row, debt: &Debt| self.can_pay(row, debt);
        while survey.next(can_pay).await?.is_some() {}
        let summary = survey.summary;
        eprintln!("{summary}");
        for line in summary
            .details()
            .iter()
            .chain(&self.database.notes().await?)
        {
            eprintln!("{line}");
        }
        if let Some(limit) = self.options.limit {
            eprintln!("This run charges at most {limit} of them.");
        }
        match self.gate.is_live() {
            true => eprintln!("LIVE MODE: this charges real money."),
            false => eprintln!("Test mode: no money moves, but the worker marks the rows as paid."),
        }
        if !yes {
            ensure!(
                io::stdin().is_terminal(),
                "nothing was submitted: this mapping is not confirmed yet, and stdin is not a terminal; check the totals, then pass --yes"
            );
            eprint!("Charge these rows, and those that become due later? [y/N] ");
            let mut answer = String::new();
            io::stdin().read_line(&mut answer)?;
            let confirmed = matches!(answer.trim().to_lowercase().as_str(), "y" | "yes");
            ensure!(confirmed, "not confirmed; nothing was submitted");
        }
        // Totals of no rows say nothing about the mapping.
        state.confirmed = summary.totals.count() > 0;
        state.write(&self.state_file)
    }

    /// Runs the charges beside the scans and the write-back, and then writes the last results.
    pub async fn run(self: &Arc<Self>, run: Run, mut stop: StopSignal) -> Result<Ending> {
        let run = run.with_check(Arc::new(RowCheck::new(self.clone(), stop.clone())));
        let write_back = WriteBack::new(self, self.read_state()?);
        let patience = self.options.until_empty.then_some(self.options.patience);
        let scan = || self.retry(Job::Scan, patience, || self.scan(&write_back));
        let write = |patience| self.retry(Job::WriteBack, patience, || write_back.catch_up());
        let clock = &self.client.env().clock;
        // With --until-empty, a run that began before the first scan would end at once.
        let mut pause = tokio::select! {
            pause = scan() => pause?,
            () = stop.received() => return Ok(Ending::Stopped),
        };
        // No charge begins while the database still refuses the payments of an earlier run.
        self.health.record(Job::WriteBack, !write_back.is_refused());
        let scans = async {
            loop {
                clock.sleep(pause).await;
                pause = scan().await?;
            }
        };
        let writes = async {
            loop {
                write(patience).await?;
                clock.sleep(write_back::PAUSE).await;
            }
        };
        let ending: Result<Ending> = tokio::select! {
            ending = run.run(stop) => Ok(ending?),
            failed = scans => failed,
            failed = writes => failed,
        };
        let ending = ending?;
        for tries_left in (0..LAST_WRITE_TRIES).rev() {
            write_back.retry_unwritten();
            if write_back.is_refused() {
                break;
            }
            write(Some(self.options.grace)).await?;
            if write_back.unwritten() == 0 || tries_left == 0 {
                break;
            }
            clock.sleep(write_back::PAUSE).await;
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

    /// Repeats `step` until it succeeds, is denied, or has failed for `patience`.
    async fn retry<T, F: Future<Output = Result<T>>>(
        &self,
        job: Job,
        patience: Option<Duration>,
        step: impl Fn() -> F,
    ) -> Result<T> {
        let clock = &self.client.env().clock;
        let mut failing_since = None;
        loop {
            let result = step().await;
            self.health.record(job, result.is_ok());
            let error = match result {
                Ok(value) => return Ok(value),
                Err(error) => error,
            };
            let now = clock.monotonic();
            let failing_for = now.since(*failing_since.get_or_insert(now));
            let denied = error.downcast_ref().is_some_and(billing_client::is_denied);
            if denied || patience.is_some_and(|patience| failing_for >= patience) {
                return Err(error.context(job.failure()));
            }
            tracing::warn!("{}; trying again: {error:#}", job.failure());
            clock.sleep(FAILED_PAUSE).await;
        }
    }

    fn can_pay(&self, row: &Row, debt: &Debt) -> bool {
        row.names_payer() || (!self.payers_only_in_rows && self.gate.knows_payer(&debt.customer))
    }

    /// Says why the ledger's outcome does not belong into this row. `None`: it does.
    fn foreign_outcome(&self, row: &Row, recorded: &Recorded) -> Option<String> {
        let reused = recorded.reused_id(row).filter(|_| !self.trust_row_ids);
        recorded.rehearsal(self.gate.is_live()).or(reused)
    }
}
