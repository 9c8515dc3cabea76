//! `billing-worker reconcile`: compares the provider's charges with the ledger. Prints a result and
//! signs a statement only after a complete comparison. See docs/operate/reconcile.md.

pub mod audit;
mod case;
mod compare;
pub mod period;
pub mod report;
mod rows;
mod steps;

use std::collections::BTreeSet;
use std::io::{BufWriter, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, anyhow, ensure};
use billing_client::Client;
use billing_env::Env;
use billing_gate::Gate;
use billing_source::{Config, Source};
use jiff::Timestamp;
use jiff::tz::TimeZone;
use tokio::signal::unix::{SignalKind, signal};

use self::audit::AuditAnchor;
use self::compare::{CompareArgs, compare};
use self::period::Period;
use self::report::{Compared, OutputFormat, Report, Scope};
use self::rows::compare_rows;
use self::steps::Steps;
use crate::args::Args;
use crate::statement::{self, SigningKey, StatementWriter};
use crate::{DONE, REFUSED_OR_UNFINISHED, progress};

const AFTER_HELP: &str = "\
Examples:
  billing-worker reconcile --since today
  billing-worker reconcile --since 2026-12-01 --fix
  billing-worker reconcile --since yesterday --source billing.toml
  billing-worker reconcile --since 2026-12 --until 2026-12 --statement FILE --signing-key KEY

It only reads at the provider, also with --live.

Exit codes: 0 no difference is left; 1 the ledger differs from the provider or the database; 2 the comparison is incomplete.";

/// The flags of `billing-worker reconcile`.
#[derive(Debug, clap::Args)]
#[command(after_help = AFTER_HELP)]
pub struct ReconcileArgs {
    /// Start of the period: today, yesterday, last-month, 2026-12, 2026-12-01, or a time such as
    /// 2026-12-01T08:00.
    #[arg(long, value_name = "DATE")]
    since: String,
    /// End of the period. A day or a month is included [default: now].
    #[arg(long, value_name = "DATE")]
    until: Option<String>,
    /// Time zone of the dates, such as UTC or Europe/Berlin [default: that of this machine].
    #[arg(long, value_name = "ZONE", value_parser = TimeZone::get)]
    time_zone: Option<TimeZone>,
    /// Also compare the database that this file describes. Needs only read access to it.
    #[arg(long, value_name = "FILE")]
    source: Option<PathBuf>,
    #[command(flatten)]
    compare: CompareArgs,
    /// The form of the result.
    #[arg(short, long, default_value = "text", value_name = "FORMAT")]
    output: OutputFormat,
    /// Write the payments and the result to this new file, as a signed statement.
    #[arg(long, value_name = "FILE", help_heading = "Statement")]
    statement: Option<PathBuf>,
    /// The private key that signs the statement. `billing-worker statement key` creates it.
    #[arg(
        long,
        env = "BILLING_WORKER_SIGNING_KEY_FILE",
        value_name = "FILE",
        help_heading = "Statement"
    )]
    signing_key: Option<PathBuf>,
    /// Link the statement to this one, which must end where --since begins.
    #[arg(
        long,
        value_name = "FILE",
        requires = "statement",
        help_heading = "Statement"
    )]
    previous: Option<PathBuf>,
}

impl ReconcileArgs {
    /// Returns the exit code. `worker` names the cluster and the provider.
    pub fn run(&self, worker: &Args) -> anyhow::Result<u8> {
        let env = Env::real();
        let zone = self.time_zone.clone().unwrap_or_else(TimeZone::system);
        let period = Period::parse(
            &self.since,
            self.until.as_deref(),
            &now(&env)?.to_zoned(zone),
        )?;
        let gate = Gate::new(env, worker.gate()?)?;
        gate.check_lists_charges()?;
        let client = worker.client()?;
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        let report = runtime.block_on(async {
            let mut interrupt = signal(SignalKind::interrupt())?;
            let mut terminate = signal(SignalKind::terminate())?;
            let steps = Steps::default();
            // Dropping the reconciliation removes its unfinished statement.
            tokio::select! {
                report = self.reconcile(&client, &gate, period, &steps) => report,
                never = steps.show(&gate) => match never {},
                _ = interrupt.recv() => Err(anyhow!("interrupted")),
                _ = terminate.recv() => Err(anyhow!("terminated")),
            }
        });
        progress::clear();
        let report = report.context("no result")?;
        let mut stdout = BufWriter::new(std::io::stdout().lock());
        self.output.write(&mut stdout, &report)?;
        stdout.flush()?;
        Ok(match report.summary.ok {
            true => DONE,
            false => REFUSED_OR_UNFINISHED,
        })
    }

    async fn reconcile(
        &self,
        client: &Client,
        gate: &Gate,
        period: Period,
        steps: &Steps,
    ) -> anyhow::Result<Report> {
        steps.begin("reading the audit log", None);
        let status = client.status().await.context("cannot reach the cluster")?;
        if self.compare.fix {
            crate::identity::require_for("--fix", client).await?;
        }
        let source = match &self.source {
            Some(file) => Some(Source::open(Config::read(file)?).await?),
            None => None,
        };
        let account = gate.account();
        let scope = Scope {
            ledger_id: status.ledger_id,
            provider: account.provider.to_string(),
            account: account.account.to_string(),
            live: account.live,
            period,
            look_back_s: self.compare.look_back.as_secs(),
            ignore_unnamed: self.compare.ignore_unnamed,
        };
        let mut statement = match &self.statement {
            Some(path) => Some(self.begin_statement(path, client, &scope).await?),
            None => None,
        };
        // The provider dates charges in whole seconds, and the period's last one must be over.
        let env = client.env();
        if let Ok(left) = Duration::try_from(now(env)?.duration_until(period.until)) {
            env.clock.sleep(left).await;
        }
        let mut report = Report::new(scope.clone());
        report.summary.rows_differ = source.as_ref().map(|_| 0);
        let mut add = |compared: Compared| {
            if let Some(statement) = &mut statement {
                statement.add(&compared)?;
            }
            report.add(compared);
            Ok(())
        };
        let mut paid = BTreeSet::new();
        compare(
            client,
            gate,
            source.as_ref(),
            &scope,
            &self.compare,
            steps,
            |compared| {
                let payments = compared.payments.iter().filter(|_| source.is_some());
                paid.extend(
                    payments
                        .flat_map(|payment| &payment.invoice_id)
                        .map(ToString::to_string),
                );
                add(compared)
            },
        )
        .await?;
        if let Some(source) = &source {
            let findings =
                compare_rows((client, gate, source), paid, self.compare.wait, steps).await?;
            add(Compared {
                findings,
                ..Compared::default()
            })?;
        }
        report.finish()?;
        if let Some(statement) = statement {
            let audit = AuditAnchor::newest(client).await?;
            report.statement_hash = Some(statement.finish(&report.summary, audit, now(env)?)?);
        }
        Ok(report)
    }

    async fn begin_statement(
        &self,
        path: &Path,
        client: &Client,
        scope: &Scope,
    ) -> anyhow::Result<StatementWriter> {
        let key = SigningKey::read(self.signing_key.as_ref().context(
            "--statement needs --signing-key FILE: create one with `billing-worker statement key FILE`",
        )?)?;
        let mut previous_hash = None;
        if let Some(path) = &self.previous {
            let name = || format!("--previous {}", path.display());
            let previous = statement::verify_file(path, &key.public()).with_context(name)?;
            scope
                .check_follows(&previous.header.scope)
                .with_context(name)?;
            let audit = &previous.closing.audit;
            ensure!(
                audit.is_in_log(client).await?,
                "{}: this cluster does not have its audit record {}. After a restore, begin a new chain without --previous",
                name(),
                audit.index
            );
            previous_hash = Some(previous.hash);
        }
        StatementWriter::create(path, key, scope, previous_hash)
    }
}

fn now(env: &Env) -> anyhow::Result<Timestamp> {
    Ok(Timestamp::from_millisecond(
        env.clock.wall_ms().try_into()?,
    )?)
}
