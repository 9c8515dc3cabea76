//! Stores the findings of a reconciliation in the ledger, where they need a person, and ends the
//! earlier findings that are gone.
//!
//! A finding ends only after this run has read its subject again on its side. So a shorter period,
//! another account or a run without the database ends nothing unseen.

use std::collections::BTreeMap;

use anyhow::{Context, Result, bail, ensure};
use billing_client::{Client, Failure, Rejection, v1};
use billing_gate::Gate;
use billing_source::Source;
use billing_types::finding::{
    ComparedSide, Finding as StoredFinding, FindingKey, FindingSubject, OpenFinding,
};
use billing_types::limits::{FINDING_PAYMENTS_MAX, FINDINGS_MAX};
use billing_types::{Detail, Reference, SourceId, WallTime};
use jiff::Timestamp;

use super::compare::recheck::recheck;
use super::next_step::OperatorStep;
use super::report::{Finding, FindingKind, Report, Scope};
use super::rows::recheck_row;
use crate::detail::fit_detail;

/// How a reconciliation stores its findings in the ledger.
#[derive(Debug, Default)]
pub struct RecordOptions {
    /// The earlier findings that a person has settled: ids of invoices or payments, or the name of
    /// a source or a provider account for all of its findings.
    pub dismiss: Vec<String>,
}

/// The ledger and its findings, as they were before the comparison.
pub struct Recorder<'a> {
    client: &'a Client,
    gate: &'a Gate,
    source: Option<&'a Source>,
    ledger: v1::GetLedgerResponse,
    earlier: Vec<OpenFinding>,
}

/// The changes that one side's comparison makes to the ledger's findings.
struct Changes {
    side: ComparedSide,
    /// The most urgent first.
    standing: Vec<StoredFinding>,
    gone: Vec<OpenFinding>,
    /// An earlier note of further findings, if this run has covered its period.
    covered: Option<OpenFinding>,
}

impl<'a> Recorder<'a> {
    /// Reads the ledger's findings, and ends the dismissed ones. Call it before the comparison, so
    /// that a finding that another run reports meanwhile stays.
    pub async fn begin(
        (client, gate, source): (&'a Client, &'a Gate, Option<&'a Source>),
        options: &RecordOptions,
    ) -> Result<Recorder<'a>> {
        let ledger = client.ledger(false).await?;
        let report = client.collection_report(false).await?;
        let earlier = report.findings.iter().map(OpenFinding::try_from);
        let mut earlier = earlier.collect::<Result<Vec<_>, _>>()?;
        for name in &options.dismiss {
            ensure!(
                earlier.iter().any(|open| has_name(&open.finding.key, name)),
                "--dismiss {name}: the ledger has no such finding"
            );
        }
        let is_dismissed = |open: &mut OpenFinding| {
            options
                .dismiss
                .iter()
                .any(|name| has_name(&open.finding.key, name))
        };
        let dismissed: Vec<_> = earlier.extract_if(.., is_dismissed).collect();
        for open in &dismissed {
            client.end_finding(open.into()).await.context("--dismiss")?;
        }
        Ok(Recorder {
            client,
            gate,
            source,
            ledger,
            earlier,
        })
    }

    /// Stores the report's findings, of which the first `of_provider` are the provider's and the
    /// rest the database's. Adds to the report the earlier findings that still stand, and the
    /// sources that this run has left out.
    ///
    /// The comparison is complete even if the ledger stores nothing, as for a reader. So the report
    /// only notes such a failure.
    pub async fn finish(&self, report: &mut Report, of_provider: usize, is_source_sure: bool) {
        report.sources_left_out = self.sources_left_out();
        if let Err(error) = self.record(report, of_provider, is_source_sure).await {
            report.not_recorded = Some(format!("{error:#}"));
        }
    }

    async fn record(
        &self,
        report: &mut Report,
        of_provider: usize,
        is_source_sure: bool,
    ) -> Result<()> {
        if let Some(why) = self.obstacle() {
            ensure!(report.findings.is_empty(), why);
            return Ok(());
        }
        let (at_provider, in_rows) = report.findings.split_at(of_provider);
        let account = (&self.gate.provider_account()).try_into()?;
        let mut sides = vec![(ComparedSide::Provider(account), at_provider)];
        if let Some(source) = self.source.filter(|_| is_source_sure) {
            let name = SourceId::new(source.source_name())?;
            sides.push((ComparedSide::Source(name), in_rows));
        }
        let mut all_changes = Vec::new();
        for (side, found) in sides {
            let still_open = &mut report.earlier_findings;
            let mut changes = self.changes(side, found, &report.scope, still_open).await?;
            // The key of another account sees none of the payments, so it cannot clear them.
            if report.summary.suggests_another_account() {
                changes.gone.clear();
                changes.covered = None;
            }
            all_changes.push(changes);
        }
        for changes in all_changes {
            self.apply(changes, &report.scope).await?;
        }
        ensure!(
            is_source_sure || in_rows.is_empty(),
            "the ledger knows the source's name for another database or query"
        );
        Ok(())
    }

    /// Returns why this run stores nothing.
    fn obstacle(&self) -> Option<&'static str> {
        if !self.ledger.charges_allowed {
            Some("charges are not allowed yet, so the ledger may be incomplete")
        } else if self.ledger.live && !self.gate.is_live() {
            Some("the ledger has real money, and this key is a test key")
        } else {
            None
        }
    }

    /// Compares again the side's earlier findings that are not among `found`, and adds their
    /// differences to `still_open`.
    async fn changes(
        &self,
        side: ComparedSide,
        found: &[Finding],
        scope: &Scope,
        still_open: &mut Vec<Finding>,
    ) -> Result<Changes> {
        let since = wall_time(scope.period.since)?;
        let until = wall_time(scope.period.until)?;
        let mut changes = Changes {
            standing: to_store(&side, found, since)?,
            side: side.clone(),
            gone: Vec::new(),
            covered: None,
        };
        let of_side = |open: &&OpenFinding| open.finding.key.side == side;
        for open in self.earlier.iter().filter(of_side) {
            let earlier = &open.finding;
            if earlier.key.subject == FindingSubject::Unlisted {
                let is_covered = since <= earlier.since && open.reported_at <= until;
                changes.covered = is_covered.then(|| open.clone());
            } else if !changes.standing.iter().any(|new| new.key == earlier.key)
                && let Some(left) = self.recheck(earlier, scope).await?
            {
                let standing = to_store(&side, &left, earlier.since)?;
                if standing.is_empty() {
                    changes.gone.push(open.clone());
                    continue;
                }
                changes.standing.extend(standing);
                let since = Timestamp::from_millisecond(earlier.since.0.try_into()?)?;
                still_open.extend(left.into_iter().map(|finding| from_period(finding, since)));
            }
        }
        Ok(changes)
    }

    /// Returns the differences that an earlier finding's subject has now. `None`: this run cannot
    /// tell.
    async fn recheck(
        &self,
        earlier: &StoredFinding,
        scope: &Scope,
    ) -> Result<Option<Vec<Finding>>> {
        let Recorder { client, gate, .. } = *self;
        match (
            &earlier.key.side,
            self.source,
            earlier.key.subject.invoice(),
        ) {
            (ComparedSide::Provider(_), source, _) => {
                recheck((client, gate, source), scope, &self.ledger, earlier).await
            }
            (ComparedSide::Source(_), Some(source), Some(id)) => {
                recheck_row((client, gate, source), id).await.map(Some)
            }
            (ComparedSide::Source(_) | ComparedSide::UnchargedRows(_), ..) => Ok(None),
        }
    }

    /// Makes the changes in the ledger. One further finding counts all that have had no room.
    async fn apply(&self, changes: Changes, scope: &Scope) -> Result<()> {
        for open in &changes.gone {
            self.client.end_finding(open.into()).await?;
        }
        let mut unlisted = changes.standing.len().saturating_sub(FINDINGS_MAX);
        for finding in changes.standing.iter().take(FINDINGS_MAX) {
            match self.client.report_finding(finding.into()).await {
                Ok(()) => {}
                Err(Failure::Rejected(Rejection::InvalidArgument { .. })) => unlisted += 1,
                Err(failure) => bail!(failure),
            }
        }
        if unlisted == 0 {
            if let Some(covered) = &changes.covered {
                self.client.end_finding(covered.into()).await?;
            }
            return Ok(());
        }
        let key = FindingKey {
            side: changes.side,
            subject: FindingSubject::Unlisted,
        };
        let mut since = wall_time(scope.period.since)?;
        if let Some(before) = self.earlier.iter().find(|open| open.finding.key == key) {
            since = since.min(before.finding.since);
        }
        let detail = format!(
            "{unlisted} more with {} that the ledger has no room for: reconcile --since {} lists them",
            side_name(&key.side),
            Timestamp::from_millisecond(since.0.try_into()?)?
        );
        let further = StoredFinding {
            key,
            payments: Vec::new(),
            detail: Detail::new(&detail)?,
            since,
        };
        Ok(self.client.report_finding((&further).into()).await?)
    }

    /// Returns the ledger's sources other than the compared one. A renamed source counts once.
    fn sources_left_out(&self) -> Vec<String> {
        let known = &self.ledger.sources;
        let compared = self.source.map(Source::source_name);
        let is_former = |name: &str| known.iter().any(|other| other.former_name == name);
        known
            .iter()
            .map(|source| source.name.clone())
            .filter(|name| Some(name.as_str()) != compared && !is_former(name))
            .collect()
    }
}

/// Returns one stored finding for each subject, the most urgent first. Leaves out a finding whose
/// step the ledger itself asks for: that invoice needs a person already, until the answer.
fn to_store(side: &ComparedSide, found: &[Finding], since: WallTime) -> Result<Vec<StoredFinding>> {
    let mut by_subject = BTreeMap::<_, Vec<&Finding>>::new();
    for finding in found {
        if matches!(finding.next_step, Some(OperatorStep::Ledger { .. })) {
            continue;
        }
        let subject = match &finding.invoice_id {
            Some(id) => FindingSubject::Invoice(id.clone()),
            None => {
                let payment = finding.references.first();
                FindingSubject::Payment(Reference::new(payment.context("a finding has no id")?)?)
            }
        };
        by_subject.entry(subject).or_default().push(finding);
    }
    let mut subjects: Vec<_> = by_subject.into_iter().collect();
    let urgency = |finding: &&Finding| (finding.kind == FindingKind::Unknown, finding.kind);
    subjects.sort_by_key(|(_, findings)| findings.iter().map(urgency).min());
    let stored = |(subject, findings): (FindingSubject, Vec<&Finding>)| {
        let references = findings.iter().flat_map(|finding| &finding.references);
        let payments = references.filter_map(|id| Reference::new(id).ok());
        Ok(StoredFinding {
            key: FindingKey {
                side: side.clone(),
                subject,
            },
            payments: payments.take(FINDING_PAYMENTS_MAX).collect(),
            detail: detail(side, &findings)?,
            since,
        })
    };
    subjects.into_iter().map(stored).collect()
}

/// Puts the findings into one line that fits the ledger.
fn detail(side: &ComparedSide, findings: &[&Finding]) -> Result<Detail> {
    let words = |finding: &&Finding| match finding.references.as_slice() {
        [] => finding.detail.clone(),
        references => format!("{} ({})", finding.detail, references.join(", ")),
    };
    let place = match side {
        ComparedSide::Provider(_) => "at the provider",
        ComparedSide::Source(_) | ComparedSide::UnchargedRows(_) => "in the database",
    };
    let all: Vec<_> = findings.iter().map(words).collect();
    let line = fit_detail(&format!("{place}, {}", all.join("; ")));
    Ok(Detail::new(&line)?)
}

/// Names the period in the advice to run `--fix`, which repairs nothing outside of its period.
fn from_period(mut finding: Finding, since: Timestamp) -> Finding {
    if finding.next_step == Some(OperatorStep::Fix) {
        finding.advice = Some(format!(
            "run `billing-worker reconcile --fix --since {since}`"
        ));
    }
    finding
}

/// Whether `--dismiss` with this name means the finding.
fn has_name(key: &FindingKey, name: &str) -> bool {
    let is_subject = match &key.subject {
        FindingSubject::Invoice(id) => id.as_str() == name,
        FindingSubject::Payment(id) => id.as_str() == name,
        FindingSubject::Unlisted => false,
    };
    is_subject || side_name(&key.side) == name
}

/// Returns the name of a source, or that of an account, such as `stripe/default`.
fn side_name(side: &ComparedSide) -> String {
    match side {
        ComparedSide::Provider(account) => format!("{}/{}", account.provider, account.account),
        ComparedSide::Source(name) | ComparedSide::UnchargedRows(name) => name.to_string(),
    }
}

fn wall_time(time: Timestamp) -> Result<WallTime> {
    Ok(WallTime(time.as_millisecond().try_into()?))
}
