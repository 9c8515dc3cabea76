//! `--source`: charges the rows of the user's table. See docs/operate/database.md.
//!
//! `scan.rs` submits due rows. `row_check.rs` reads each row again before its charge.
//! `write_back.rs` follows the audit log and writes the results that `row_change.rs` decides.

mod row_change;
mod row_check;
mod scan;
mod state;
mod write_back;

use std::collections::BTreeSet;
use std::io::{self, IsTerminal};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Result, ensure};
use billing_client::{Client, Failure, Rejection, v1};
use billing_gate::Gate;
use billing_source::{Config, Debt, Row, Summary, Table};
use billing_worker::{Ending, Run, RunOptions, StopSignal};
use futures::{StreamExt, TryStreamExt};

use row_check::RowCheck;
use state::State;
use write_back::WriteBack;

/// The pause after a failed request to the database or the cluster.
const FAILED_PAUSE: Duration = Duration::from_secs(1);
/// At the end of a run, the application or another worker may lock a row for a moment.
const LAST_WRITE_TRIES: u32 = 4;
const READS_AT_ONCE: usize = 64;
/// A problem is logged once. Beyond this many, further ones are not logged.
const PROBLEMS_MAX: usize = 10_000;
/// Marks the worker's own cancellations in the audit log. Never change it: a later scan requeues
/// only these.
const CANCEL_REASON: &str = "its row in the database is not open and due";

#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Database")]
pub struct SourceArgs {
    /// Charge the due rows of the table that this file describes, and write the results back.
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
}

impl SourceArgs {
    /// `None`: the worker has no source.
    pub fn config(&self) -> Result<Option<Config>> {
        Ok(self.source.as_deref().map(Config::read).transpose()?)
    }

    fn state_file(&self) -> PathBuf {
        self.source_state.clone().unwrap_or_else(|| {
            let mut path = self.source.clone().unwrap_or_default();
            path.as_mut_os_string().push(".state");
            path
        })
    }
}

/// The table, and what the worker needs to keep it in step with the ledger.
pub struct Source {
    table: Table,
    client: Client,
    gate: Arc<Gate>,
    options: RunOptions,
    poll: Duration,
    /// A row without a payment method must wait. It must not be charged to the default test card.
    payers_only_in_rows: bool,
    state_file: PathBuf,
    problems: Mutex<BTreeSet<String>>,
}

impl Source {
    /// Opens the table, and asks the operator to confirm a new mapping. Call it before signals are
    /// handled, so that Ctrl-C ends the question. `None`: the worker has no source.
    pub async fn open(
        args: &crate::Args,
        client: &Client,
        gate: &Arc<Gate>,
    ) -> Result<Option<Arc<Source>>> {
        let Some(config) = args.source.config()? else {
            return Ok(None);
        };
        crate::identity::require_for("--source", client).await?;
        let source = Source {
            payers_only_in_rows: config.has_payer_columns() && args.payers.is_none(),
            table: Table::open(config).await?,
            client: client.clone(),
            gate: gate.clone(),
            options: args.run_options()?,
            poll: args.source.source_poll,
            state_file: args.source.state_file(),
            problems: Mutex::default(),
        };
        source.confirm(args.source.yes).await?;
        Ok(Some(Arc::new(source)))
    }

    fn mapping(&self) -> String {
        format!("live={} {}", self.gate.is_live(), self.table.mapping())
    }

    async fn confirm(&self, yes: bool) -> Result<()> {
        let mut state = State::read(&self.state_file, self.mapping())?;
        if state.confirmed {
            return Ok(());
        }
        let summary = Summary::of(&self.table, |row, debt| self.can_pay(row, debt)).await?;
        eprintln!("{summary}");
        summary
            .details()
            .iter()
            .for_each(|line| eprintln!("{line}"));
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
        let run = run.with_check(Arc::new(RowCheck::open(self.clone(), stop.clone()).await?));
        let write_back = WriteBack::new(self, State::read(&self.state_file, self.mapping())?);
        let patience = self.options.until_empty.then_some(self.options.patience);
        let scan = || self.retry("submit the due rows", patience, || self.scan(&write_back));
        let write = |patience| self.retry("write the results", patience, || write_back.catch_up());
        let clock = &self.client.env().clock;
        // With --until-empty, a run that began before the first scan would end at once.
        let mut pause = tokio::select! {
            pause = scan() => pause?,
            () = stop.received() => return Ok(Ending::Stopped),
        };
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
            write(Some(self.options.grace)).await?;
            if write_back.unwritten() == 0 || tries_left == 0 {
                break;
            }
            clock.sleep(write_back::PAUSE).await;
        }
        let problems = self
            .problems
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .len();
        Ok(match (write_back.unwritten(), &ending) {
            (_, Ending::Refused(_)) | (0, Ending::Stopped) => ending,
            (0, _) if problems == 0 => ending,
            (0, _) => Ending::Refused("some rows need an operator; the log says why".to_owned()),
            (rows, _) => Ending::Refused(format!(
                "results that are not in the table yet: {rows}; the next run tries again"
            )),
        })
    }

    /// Repeats `step` until it succeeds, is denied, or has failed for `patience`.
    async fn retry<T, F: Future<Output = Result<T>>>(
        &self,
        what: &str,
        patience: Option<Duration>,
        step: impl Fn() -> F,
    ) -> Result<T> {
        let clock = &self.client.env().clock;
        let mut failing_since = None;
        loop {
            let error = match step().await {
                Ok(value) => return Ok(value),
                Err(error) => error,
            };
            let now = clock.monotonic();
            let failing_for = now.since(*failing_since.get_or_insert(now));
            let denied = error.downcast_ref().is_some_and(billing_client::is_denied);
            if denied || patience.is_some_and(|patience| failing_for >= patience) {
                return Err(error.context(format!("cannot {what}")));
            }
            tracing::warn!("cannot {what}; trying again: {error:#}");
            clock.sleep(FAILED_PAUSE).await;
        }
    }

    fn can_pay(&self, row: &Row, debt: &Debt) -> bool {
        row.names_payer() || (!self.payers_only_in_rows && self.gate.knows_payer(&debt.customer))
    }

    /// Logs a problem with one row, once.
    fn report(&self, id: &str, problem: &str) {
        let line = format!("row {id:?}: {problem}");
        let mut problems = self.problems.lock().unwrap_or_else(PoisonError::into_inner);
        if problems.len() < PROBLEMS_MAX && problems.insert(line.clone()) {
            tracing::warn!("{line}");
        }
    }

    /// Reads invoices from the ledger, in the order of `ids`. `None`: it was never submitted.
    async fn recorded(&self, ids: &[&str]) -> Result<Vec<Option<v1::GetInvoiceResponse>>> {
        let reads = futures::stream::iter(ids).map(|id| async move {
            match self.client.get_invoice(id, false).await {
                Ok(found) => Ok(debt_of(&found).map(|_| found)),
                Err(Failure::Rejected(Rejection::NotFound { .. })) => Ok(None),
                Err(failure) => Err(failure),
            }
        });
        Ok(reads.buffered(READS_AT_ONCE).try_collect().await?)
    }
}

/// `None`: the id was only leased.
fn debt_of(recorded: &v1::GetInvoiceResponse) -> Option<Debt> {
    let bill = billing_gate::bill_of(recorded.invoice.as_ref()?).ok()?;
    Some(Debt::from(&bill))
}

/// The invoice has no due date in the ledger: the row says whether it is due.
fn submission(id: &str, debt: &Debt) -> v1::Invoice {
    v1::Invoice {
        invoice_id: id.to_owned(),
        customer_id: debt.customer.to_string(),
        amount_minor: debt.amount.get().cast_signed(),
        currency: debt.currency.to_string(),
        ..Default::default()
    }
}

/// Says why the ledger would refuse the row's debt as a correction. `None`: it would not.
fn conflict(debt: &Debt, recorded: &v1::GetInvoiceResponse) -> Option<String> {
    let known = debt_of(recorded).filter(|known| known != debt)?;
    (recorded.attempts > 0 || known.customer != debt.customer).then(|| {
        format!("the row says {debt}, but the ledger has fixed {known}: change the row back, or close it and add a new one")
    })
}
