//! Brings a restored ledger up to date with the provider, and decides whether charges may be
//! allowed. See docs/stripe/backup.md.

mod summary;

use std::time::Duration;

use anyhow::{Context, ensure};
use billing_client::Client;
use billing_explain::text::moment;
use billing_gate::Gate;
use billing_source::Config;
use billing_types::money::grouped;
use jiff::Timestamp;
use serde::Serialize;

use crate::reconcile::audit::{Restore, earliest_since};
use crate::reconcile::{self, OperatorStep, Period, Report, Steps, now, reconcile};

/// The period begins this long before the backup. The payments that the ledger recorded in that
/// time show whether the key belongs to the right account.
const OVERLAP_S: i64 = 86_400;

/// The changes that a restore loses and that leave no trace at the provider.
const CANNOT_KNOW: &[&str] = &[
    "corrections of an amount or a customer: repeat them first",
    "transfers and credit notes that were recorded by hand or over HTTP: record all of them again, or these amounts may be charged",
    "splits of payments: state their debts, run this command again, and repeat the splits",
    "cancellations, decisions about a REVIEW, and pauses: repeat them",
    "strikes, undos and corrections of entries: repeat them, or an entry that was taken back counts again",
    "totals that were stated for a row: state them last, from today's books",
    "the debts that calls and files have stated, also the paid ones: repeat them at any time, with the same ids and amounts",
    "payments through other accounts, and live payments if this was a test key: run this command for each of them",
    "payments that your own programs made through other providers: record them with `billingctl invoice paid`",
];

/// How to recover.
#[derive(Default)]
pub struct Options {
    /// The database from which the workers charge.
    pub source: Option<Config>,
    /// Allow charges if the ledger is ready.
    pub allow_charges: bool,
    /// As the flag of `reconcile`.
    pub allow_idle_account: bool,
}

/// What `recover` has changed and found.
#[derive(Debug, Serialize)]
pub struct Recovery {
    /// The backup's last change.
    pub backup_at: Timestamp,
    pub restored_at: Timestamp,
    /// No payment at this provider account would be charged again, and the run has looked for the
    /// signs of lost changes. It can do that only before charges are allowed.
    pub ready: bool,
    pub charges_allowed: bool,
    /// Why the ledger is not ready.
    pub obstacles: Vec<String>,
    /// One for each reason in `obstacles`.
    pub next_steps: Vec<OperatorStep>,
    /// Set while a request of an old worker can still charge unseen: run it again after this time.
    pub again_in_s: Option<u64>,
    /// What an operator must repeat or check, for people.
    pub cannot_know: &'static [&'static str],
    pub report: Report,
}

/// Runs `reconcile --fix` for the time since the backup, and returns whether the ledger is ready
/// for charges. An invoice that it cannot settle goes to REVIEW. If the ledger is ready, and
/// `options` asks for that, allows charges.
///
/// Fails if the audit log shows no recent restore, if the cluster is not upgraded, or if a test key
/// meets a live ledger. Safe to repeat and to cancel. The old cluster must have stopped before the
/// restore.
pub async fn recover(
    client: &Client,
    gate: &Gate,
    options: Options,
    steps: &Steps,
) -> anyhow::Result<Recovery> {
    gate.check_lists_charges()?;
    let ledger = client
        .ledger(false)
        .await
        .context("cannot reach the cluster")?;
    ensure!(
        ledger.replaced_by.is_none(),
        crate::admission::Barred::Replaced
    );
    ensure!(
        gate.is_live() || !ledger.live,
        "this ledger charges real money, and a test key shows none of it: pass --live and the live key"
    );
    let restore = Restore::newest(client).await?.context(
        "the audit log shows no recent restore: use `billing-worker reconcile --since DATE --fix`",
    )?;
    // Before the lists are read. Cluster time never runs faster than real time.
    let elapsed_ms = client
        .status()
        .await?
        .cluster_time_ms
        .saturating_sub(restore.restored_cluster_time_ms);
    let wait = gate
        .unseen_charge_possible_for()
        .saturating_sub(Duration::from_millis(elapsed_ms));

    let until = now(client.env())?.as_second() + 1;
    let since = (restore.backup_s - OVERLAP_S).max(earliest_since(client).await?);
    let mut comparison = reconcile::Options::new(Period {
        since: Timestamp::from_second(since.min(until - 1))?,
        until: Timestamp::from_second(until)?,
    });
    comparison.source = options.source;
    comparison.compare.fix = true;
    comparison.compare.ignore_unnamed = true;
    comparison.compare.allow_idle_account = options.allow_idle_account;
    // No worker records a charge, or writes it to the user's database, before charges are allowed.
    if !ledger.charges_allowed {
        comparison.compare.wait = Duration::ZERO;
    }
    let report = reconcile(client, gate, comparison, steps).await?;

    // The comparison reads this flag itself, so an operator may have set it since the first read.
    let is_late = client.ledger(false).await?.charges_allowed;
    let again_in_s = (!wait.is_zero()).then(|| wait.as_secs() + 1);
    let (obstacles, next_steps): (Vec<_>, _) = obstacles(&report, again_in_s, is_late)
        .into_iter()
        .map(|(why, step)| (format!("{why}: {}", step.advice("")), step))
        .unzip();
    let ready = obstacles.is_empty();
    let allow = ready && options.allow_charges;
    if allow {
        let scope = &report.scope;
        let evidence = format!(
            "recovered from {}/{} up to {}",
            scope.provider,
            scope.account,
            moment(&scope.period.until.to_string())
        );
        client
            .allow_charges(&evidence)
            .await
            .context("the ledger is up to date, but charges are not allowed")?;
    }
    Ok(Recovery {
        backup_at: Timestamp::from_second(restore.backup_s)?,
        restored_at: Timestamp::from_second(restore.restored_s)?,
        ready,
        charges_allowed: allow || is_late,
        obstacles,
        next_steps,
        again_in_s,
        cannot_know: CANNOT_KNOW,
        report,
    })
}

/// Returns each reason why charges must not be allowed yet, with the operator's next step.
/// `is_late`: they are allowed already.
fn obstacles(
    report: &Report,
    again_in_s: Option<u64>,
    is_late: bool,
) -> Vec<(String, OperatorStep)> {
    let mut obstacles = Vec::new();
    if is_late {
        let why = "charges were allowed before this run, so it came too late to hold the invoices \
                   that may have changed";
        obstacles.push((why.to_owned(), OperatorStep::RepeatLostChanges));
    }
    if let Some(in_s) = again_in_s {
        let why = "a request of an old worker can still succeed";
        obstacles.push((why.to_owned(), OperatorStep::RecoverAgain { in_s }));
    }
    if report.unrepaired > 0 {
        let count = grouped(report.unrepaired);
        let why = format!("{count} of the invoices could not be repaired");
        obstacles.push((why, OperatorStep::FollowFindings));
    }
    if report.summary.suggests_another_account() {
        let why = "the provider shows none of the ledger's payments";
        obstacles.push((why.to_owned(), OperatorStep::CheckKey));
    }
    obstacles
}
