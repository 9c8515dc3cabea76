//! Compares the provider's charges with the ledger. Returns a result and signs a statement only
//! after a complete comparison. See docs/stripe/reference/reconcile.md.

pub(crate) mod audit;
mod books;
mod case;
mod compare;
mod judge;
mod ledger;
mod lost_changes;
mod next_step;
mod other_customers;
mod period;
mod record;
mod repair;
pub(crate) mod report;
mod returns;
mod rows;
mod steps;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, ensure};
use billing_client::Client;
use billing_env::Env;
use billing_gate::Gate;
use billing_source::{Config, Source};
use jiff::Timestamp;

use self::audit::AuditAnchor;
pub use self::compare::CompareOptions;
use self::compare::compare;
pub use self::next_step::OperatorStep;
pub use self::period::Period;
pub use self::record::RecordOptions;
use self::record::Recorder;
use self::report::Compared;
pub use self::report::{Finding, FindingKind, Report, Scope, Summary};
use self::rows::{compare_rows, fix_rows};
pub use self::steps::Steps;
use crate::source::registration::check_name;
use crate::statement::{self, SigningKey, StatementWriter};

/// What to compare, and whether to sign the result.
pub struct Options {
    pub period: Period,
    pub compare: CompareOptions,
    /// The database, as a third side.
    pub source: Option<Config>,
    pub statement: Option<StatementOptions>,
    /// Store the findings in the ledger, where they need a person. The report then also has the
    /// earlier findings that still stand, and the ledger's sources that were not compared.
    pub record: Option<RecordOptions>,
}

impl Options {
    /// Returns options that compare only the ledger and the provider, and change nothing.
    pub fn new(period: Period) -> Options {
        Options {
            period,
            compare: CompareOptions::default(),
            source: None,
            statement: None,
            record: None,
        }
    }
}

/// The signed statement that a reconciliation writes.
pub struct StatementOptions {
    /// Must not exist.
    pub file: PathBuf,
    pub key: SigningKey,
    /// The statement that ends where the period begins.
    pub previous: Option<PathBuf>,
}

impl StatementOptions {
    /// Returns the options of a statement that continues no other.
    pub fn new(file: PathBuf, key: SigningKey) -> StatementOptions {
        StatementOptions {
            file,
            key,
            previous: None,
        }
    }
}

/// Compares the ledger with the provider, and with the database if `options` names one. Repairs and
/// signs as `options` says, and returns the report. First waits until the period is over. Refuses
/// to repair if the ledger knows the source's name for another database or query.
///
/// Reports its progress to `steps`, and takes the time from the client's [`Env`]. Dropping the
/// future removes an unfinished statement.
pub async fn reconcile(
    client: &Client,
    gate: &Gate,
    options: Options,
    steps: &Steps,
) -> anyhow::Result<Report> {
    let period = options.period;
    steps.begin("reading the audit log", None);
    let status = client.status().await.context("cannot reach the cluster")?;
    if options.compare.fix {
        crate::identity::require_for("--fix", client).await?;
    }
    let source = match options.source {
        Some(config) => Some(Source::open(config).await?),
        None => None,
    };
    // A comparison that fixes nothing may read a replica, which has another fingerprint.
    let mut is_source_unsure = false;
    if let Some(source) = &source
        && let Err(taken) = check_name(source, &client.ledger(false).await?.sources)
    {
        ensure!(!options.compare.fix, taken);
        tracing::warn!("{taken}");
        is_source_unsure = true;
    }
    let account = gate.account();
    let scope = Scope {
        ledger_id: status.ledger_id,
        provider: account.provider.to_string(),
        account: account.account.to_string(),
        live: account.live,
        period,
        look_back_s: options.compare.look_back.as_secs(),
        ignore_unnamed: options.compare.ignore_unnamed,
    };
    let mut statement = match options.statement {
        Some(statement) => Some(begin_statement(statement, client, &scope).await?),
        None => None,
    };
    // The provider dates charges in whole seconds, and the period's last one must be over.
    let env = client.env();
    if let Ok(left) = Duration::try_from(now(env)?.duration_until(period.until)) {
        env.clock.sleep(left).await;
    }
    let recorder = match &options.record {
        Some(record) => Some(Recorder::begin((client, gate, source.as_ref()), record).await?),
        None => None,
    };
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
    let mut of_provider = 0;
    compare(
        client,
        gate,
        source.as_ref(),
        &scope,
        &options.compare,
        steps,
        |compared| {
            let payments = compared.payments.iter().filter(|_| source.is_some());
            paid.extend(
                payments
                    .flat_map(|payment| &payment.invoice_id)
                    .map(ToString::to_string),
            );
            of_provider += compared.findings.len();
            add(compared)
        },
    )
    .await?;
    if let Some(source) = &source {
        let mut findings =
            compare_rows((client, gate, source), paid, options.compare.wait, steps).await?;
        if is_source_unsure {
            let unsure = |finding: Finding| finding.advise(OperatorStep::IdentifySource);
            findings = findings.into_iter().map(unsure).collect();
        }
        if options.compare.fix {
            fix_rows((client, gate, source), &findings).await?;
        }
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
    if let Some(recorder) = recorder {
        steps.begin("storing the findings", None);
        recorder
            .finish(&mut report, of_provider, !is_source_unsure)
            .await;
    }
    Ok(report)
}

/// Creates the statement's file. Fails unless the previous statement is valid, ends where this one
/// begins, and belongs to this cluster's audit log.
async fn begin_statement(
    options: StatementOptions,
    client: &Client,
    scope: &Scope,
) -> anyhow::Result<StatementWriter> {
    let StatementOptions {
        file,
        key,
        previous,
    } = options;
    let mut previous_hash = None;
    if let Some(path) = &previous {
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
    StatementWriter::create(&file, key, scope, previous_hash)
}

/// Returns the time of day on the environment's clock.
pub(crate) fn now(env: &Env) -> anyhow::Result<Timestamp> {
    Ok(Timestamp::from_millisecond(
        env.clock.wall_ms().try_into()?,
    )?)
}
