//! The result of a reconciliation, as text and as JSON. Statements store these types, so a new
//! field needs a default, and no field may change.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Display};

use anyhow::ensure;
use billing_explain::text::moment;
use billing_sheets::Totals;
use billing_types::money::grouped;
use billing_types::{Currency, InvoiceId, Money, ObjectId};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::next_step::OperatorStep;
use super::period::Period;

/// The scope of a comparison.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Scope {
    pub ledger_id: String,
    pub provider: String,
    pub account: String,
    pub live: bool,
    #[serde(flatten)]
    pub period: Period,
    pub look_back_s: u64,
    pub ignore_unnamed: bool,
}

impl Scope {
    /// Fails unless `previous` compares the same two sides and ends where this period begins.
    pub fn check_follows(&self, previous: &Scope) -> anyhow::Result<()> {
        let theirs = previous.sides();
        let ours = self.sides();
        ensure!(theirs == ours, "it compares {theirs}, not {ours}");
        let end = previous.period.until;
        let start = self.period.since;
        ensure!(
            end == start,
            "it ends at {}, but this period begins at {}: pass --since {end}",
            moment(&end.to_string()),
            moment(&start.to_string())
        );
        Ok(())
    }

    fn sides(&self) -> String {
        let account = account_name(&self.provider, &self.account, self.live);
        format!("ledger {} with {account}", self.ledger_id)
    }
}

impl Display for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Period { since, until } = self.period;
        let since = moment(&since.to_string());
        let until = moment(&until.to_string());
        writeln!(f, "compared {}, {since} to {until}", self.sides())?;
        if self.ignore_unnamed {
            writeln!(f, "left out: charges that name no invoice")?;
        }
        Ok(())
    }
}

/// Returns the name of a provider account for people, such as `stripe/default (live)`.
pub fn account_name(provider: &str, account: &str, live: bool) -> String {
    let mode = if live { "live" } else { "test" };
    format!("{provider}/{account} ({mode})")
}

/// A difference between the ledger and the provider or the database.
#[derive(Debug, Serialize)]
pub struct Finding {
    pub kind: FindingKind,
    pub invoice_id: Option<InvoiceId>,
    pub references: Vec<String>,
    /// For people.
    pub detail: String,
    /// What was paid too much, went back, or was recorded. None: the finding has no sum.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub amount_minor: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub currency: Option<Currency>,
    /// None: this describes a change by `--fix`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next_step: Option<OperatorStep>,
    /// The next step in words.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub advice: Option<String>,
}

impl Finding {
    pub(super) fn new(
        kind: FindingKind,
        invoice_id: Option<InvoiceId>,
        references: Vec<String>,
        detail: String,
    ) -> Finding {
        Finding {
            kind,
            invoice_id,
            references,
            detail,
            amount_minor: None,
            currency: None,
            next_step: None,
            advice: None,
        }
    }

    /// Adds the next step, and its words.
    pub(super) fn advise(mut self, step: OperatorStep) -> Finding {
        self.advice = Some(step.advice(self.invoice_id.as_ref().map_or("ID", InvoiceId::as_str)));
        self.next_step = Some(step);
        self
    }

    /// Adds the sum that the finding is about.
    pub(super) fn about(self, sum: Money) -> Finding {
        Finding {
            amount_minor: sum.minor.try_into().ok(),
            currency: Some(sum.currency),
            ..self
        }
    }

    /// Whether both findings have the same kind and the same references.
    pub(super) fn is_about_the_same(&self, other: &Finding) -> bool {
        self.kind == other.kind && self.references == other.references
    }
}

impl Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let invoice = self.invoice_id.as_ref().map_or("-", InvoiceId::as_str);
        write!(f, "{invoice}  {}", self.detail)?;
        if self.references.is_empty() {
            Ok(())
        } else {
            write!(f, " ({})", self.references.join(", "))
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum FindingKind {
    Twice,
    Missing,
    OtherAmount,
    NotPaid,
    Unknown,
    Returned,
    Payable,
    Running,
    /// This and the next three kinds need `--source`.
    RowLost,
    ReusedId,
    NotBooked,
    BookedOnly,
    /// This and the next two kinds are no differences: see [`Report::notices`].
    AwaitsDebt,
    /// A part of the debt that no entry covers, because a restore has lost a transfer or a credit
    /// note, or because the debt has risen.
    Gap,
    /// The provider shows that a restore has lost a change of the invoice.
    LostChange,
}

impl FindingKind {
    fn heading(self) -> &'static str {
        match self {
            FindingKind::Twice => "Paid twice",
            FindingKind::Missing => "PAID but not charged",
            FindingKind::OtherAmount => "Another amount or currency",
            FindingKind::NotPaid => "Charged but not recorded as paid",
            FindingKind::Unknown => {
                "Unknown to the ledger. --ignore-unnamed leaves out charges that name no invoice"
            }
            FindingKind::Returned => "Refunded or returned",
            FindingKind::Payable => "A customer can still complete this payment",
            FindingKind::Running => "Running since before a restore",
            FindingKind::RowLost => "Missing in the database",
            FindingKind::ReusedId => "The row is not the invoice that was charged",
            FindingKind::NotBooked => "Paid, and not booked in the database",
            FindingKind::BookedOnly => "Booked in the database without a payment in the ledger",
            FindingKind::AwaitsDebt => "Waiting for their debts. Nothing is charged until then",
            FindingKind::Gap => "Gaps after a restore. No worker charges them",
            FindingKind::LostChange => "A restore may have lost a change",
        }
    }
}

/// A payment that the provider or the ledger knows.
#[derive(Debug, Serialize)]
pub struct Payment {
    pub invoice_id: Option<InvoiceId>,
    pub customer_id: Option<String>,
    pub invoice_status: Option<&'static str>,
    pub reference: String,
    pub charge_id: Option<ObjectId>,
    pub charged_at: Option<Timestamp>,
    pub state: PaymentState,
    /// How the customer paid, if not through this account.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub paid: Option<String>,
    /// Of the charge, or without one as the ledger records it.
    pub amount_minor: u64,
    pub returned_minor: u64,
    pub currency: Option<Currency>,
    pub charged_in_period: bool,
    pub recorded_in_period: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum PaymentState {
    Succeeded,
    Pending,
    Refunded,
    Disputed,
    Elsewhere,
    Missing,
}

impl Payment {
    fn is_in_period(&self) -> bool {
        self.charged_in_period || self.recorded_in_period
    }

    /// Returns the total to which the payment belongs. `None`: it is part of none.
    fn total_kind(&self) -> Option<TotalKind> {
        match self.state {
            _ if !self.is_in_period() => None,
            PaymentState::Missing => None,
            PaymentState::Elsewhere => Some(TotalKind::NotCompared),
            PaymentState::Pending => Some(TotalKind::Pending),
            PaymentState::Succeeded | PaymentState::Refunded | PaymentState::Disputed => {
                Some(if self.charged_in_period {
                    TotalKind::Charged
                } else {
                    TotalKind::ChargedOutside
                })
            }
        }
    }
}

/// The result for one invoice, for one charge without an invoice, or for the database.
#[derive(Default)]
pub struct Compared {
    pub payments: Vec<Payment>,
    pub findings: Vec<Finding>,
    pub notice: Option<Finding>,
    pub sums: Vec<(SumKind, Money)>,
    /// What `--fix` has changed.
    pub fixed: Vec<Finding>,
    /// `--fix` has, or would have, something left to do.
    pub is_unrepaired: bool,
    pub in_flight: bool,
}

impl Compared {
    /// Whether a payment was charged or recorded in the period, or money went back in it.
    pub fn is_in_period(&self) -> bool {
        let went_back = self.sums.iter().any(|(kind, _)| *kind != SumKind::ToRefund);
        went_back || self.payments.iter().any(Payment::is_in_period)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum TotalKind {
    Charged,
    Returned,
    Pending,
    ChargedOutside,
    NotCompared,
}

/// The kinds of further sums in a summary. They are apart from [`TotalKind`], because the released
/// verifier refuses a total of another kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SumKind {
    Refunded,
    TakenBack,
    ToRefund,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct TotalRow<Kind> {
    kind: Kind,
    currency: Currency,
    count: u64,
    amount_minor: u64,
}

impl<Kind: Copy> TotalRow<Kind> {
    fn all(totals: BTreeMap<Kind, Totals>) -> anyhow::Result<Vec<Self>> {
        let mut rows = Vec::new();
        for (kind, totals) in totals {
            for total in totals.iter() {
                rows.push(TotalRow {
                    kind,
                    currency: total.sum.currency,
                    count: total.count,
                    amount_minor: total.sum.minor.try_into()?,
                });
            }
        }
        Ok(rows)
    }

    fn write(&self, f: &mut fmt::Formatter<'_>, name: &str) -> fmt::Result {
        let sum = Money::new(self.amount_minor, self.currency).to_string();
        writeln!(f, "  {name:<35} {:>9} {sum:>20}", grouped(self.count))
    }
}

/// The counts and totals of a reconciliation.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Summary {
    /// No finding is left.
    pub ok: bool,
    charged: u64,
    twice: u64,
    missing: u64,
    other_amount: u64,
    not_paid: u64,
    unknown: u64,
    returned: u64,
    #[serde(default)]
    payable: u64,
    #[serde(default)]
    running: u64,
    fixed: u64,
    in_flight: u64,
    /// Differences between the database and the ledger. None: they were not compared.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rows_differ: Option<u64>,
    /// By how the customer paid.
    not_compared: BTreeMap<String, u64>,
    totals: Vec<TotalRow<TotalKind>>,
    #[serde(default)]
    sums: Vec<TotalRow<SumKind>>,
}

impl Summary {
    /// Whether the provider shows none of the payments that the ledger has recorded.
    pub(crate) fn suggests_another_account(&self) -> bool {
        self.missing > 0 && self.charged == 0
    }
}

impl Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for total in &self.totals {
            let name = match total.kind {
                TotalKind::Charged => "charged",
                TotalKind::Returned => "of that, refunded or returned",
                TotalKind::Pending => "pending at the provider",
                TotalKind::ChargedOutside => "recorded, charged in another period",
                TotalKind::NotCompared => "paid another way",
            };
            total.write(f, name)?;
        }
        for sum in &self.sums {
            let name = match sum.kind {
                SumKind::Refunded => "refunds in the period",
                SumKind::TakenBack => "lost disputes in the period",
                SumKind::ToRefund => "paid too much",
            };
            sum.write(f, name)?;
        }
        let [charged, twice, missing, other] =
            [self.charged, self.twice, self.missing, self.other_amount].map(grouped);
        write!(
            f,
            "{charged} charged, {twice} twice, {missing} missing, {other} with another amount"
        )?;
        for (count, name) in [
            (self.not_paid, "not PAID"),
            (self.unknown, "unknown"),
            (self.returned, "returned"),
            (self.payable, "still payable"),
            (self.running, "running unrecorded"),
            (self.fixed, "fixed"),
            (self.in_flight, "in flight"),
        ] {
            if count > 0 {
                write!(f, ", {} {name}", grouped(count))?;
            }
        }
        if let Some(count) = self.rows_differ {
            write!(f, "; {} differing in the database", grouped(count))?;
        }
        for (how, count) in &self.not_compared {
            write!(f, "; not compared: {} paid {how}", grouped(*count))?;
        }
        writeln!(f)
    }
}

/// What `reconcile` prints. Keeps the findings, and only the totals of the payments.
#[derive(Debug, Serialize)]
pub struct Report {
    #[serde(flatten)]
    pub scope: Scope,
    #[serde(flatten)]
    pub summary: Summary,
    pub findings: Vec<Finding>,
    /// Gaps, lost changes, and debts that are not stated yet. They are no differences.
    pub notices: Vec<Finding>,
    /// What `--fix` has changed, each with the kind of difference that it has removed.
    pub fixes: Vec<Finding>,
    pub statement_hash: Option<String>,
    /// The differences of earlier runs that still stand outside this period. The summary does not
    /// count them.
    pub earlier_findings: Vec<Finding>,
    /// The names of the ledger's sources whose tables this run has not compared.
    pub sources_left_out: Vec<String>,
    /// Why the ledger has not stored the result of this run.
    pub not_recorded: Option<String>,
    #[serde(skip)]
    totals: BTreeMap<TotalKind, Totals>,
    #[serde(skip)]
    sums: BTreeMap<SumKind, Totals>,
    /// Invoices for which `--fix` has something left to do, or that a worker could charge again.
    #[serde(skip)]
    pub(crate) unrepaired: u64,
}

impl Report {
    pub(super) fn new(scope: Scope) -> Report {
        Report {
            scope,
            summary: Summary::default(),
            findings: Vec::new(),
            notices: Vec::new(),
            fixes: Vec::new(),
            statement_hash: None,
            earlier_findings: Vec::new(),
            sources_left_out: Vec::new(),
            not_recorded: None,
            totals: BTreeMap::new(),
            sums: BTreeMap::new(),
            unrepaired: 0,
        }
    }

    /// Adds one result to the counts, the totals and the lists of findings.
    pub(super) fn add(&mut self, compared: Compared) {
        let summary = &mut self.summary;
        for payment in compared.payments {
            let Some(kind) = payment.total_kind() else {
                continue;
            };
            let mut add = |kind, amount_minor| {
                if let Some(currency) = payment.currency {
                    let totals = self.totals.entry(kind).or_default();
                    totals.add(&payment.reference, amount_minor, currency);
                }
            };
            add(kind, payment.amount_minor);
            if kind == TotalKind::Charged {
                summary.charged += 1;
                if payment.returned_minor > 0 {
                    add(TotalKind::Returned, payment.returned_minor);
                }
            }
            if let Some(how) = payment.paid {
                *summary.not_compared.entry(how).or_default() += 1;
            }
        }
        for (kind, sum) in compared.sums {
            let minor = sum.minor.try_into().unwrap_or(u64::MAX);
            self.sums
                .entry(kind)
                .or_default()
                .add("", minor, sum.currency);
        }
        if compared.is_unrepaired {
            self.unrepaired += 1;
        }
        for finding in &compared.findings {
            *match finding.kind {
                FindingKind::Twice => &mut summary.twice,
                FindingKind::Missing => &mut summary.missing,
                FindingKind::OtherAmount => &mut summary.other_amount,
                FindingKind::NotPaid => &mut summary.not_paid,
                FindingKind::Unknown => &mut summary.unknown,
                FindingKind::Returned => &mut summary.returned,
                FindingKind::Payable => &mut summary.payable,
                FindingKind::Running => &mut summary.running,
                FindingKind::RowLost
                | FindingKind::ReusedId
                | FindingKind::NotBooked
                | FindingKind::BookedOnly => summary.rows_differ.get_or_insert_default(),
                FindingKind::AwaitsDebt | FindingKind::Gap | FindingKind::LostChange => continue,
            } += 1;
        }
        summary.fixed += compared.fixed.len() as u64;
        if compared.in_flight {
            summary.in_flight += 1;
        }
        self.findings.extend(compared.findings);
        self.notices.extend(compared.notice);
        self.fixes.extend(compared.fixed);
    }

    /// Completes the summary after the last `add`.
    pub(super) fn finish(&mut self) -> anyhow::Result<()> {
        self.summary.totals = TotalRow::all(std::mem::take(&mut self.totals))?;
        self.summary.sums = TotalRow::all(std::mem::take(&mut self.sums))?;
        self.summary.ok = self.findings.is_empty();
        Ok(())
    }
}

impl Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let listed = || self.findings.iter().chain(&self.notices);
        for kind in listed()
            .map(|finding| finding.kind)
            .collect::<BTreeSet<_>>()
        {
            writeln!(f, "{}:", kind.heading())?;
            for finding in listed().filter(|finding| finding.kind == kind) {
                let advice = finding.advice.as_deref().unwrap_or_default();
                writeln!(f, "  {finding}\n    next: {advice}")?;
            }
            writeln!(f)?;
        }
        if !self.earlier_findings.is_empty() {
            writeln!(f, "Still open from an earlier period:")?;
            for finding in &self.earlier_findings {
                let advice = finding.advice.as_deref().unwrap_or_default();
                writeln!(f, "  {finding}\n    next: {advice}")?;
            }
            writeln!(f)?;
        }
        if let Some(why) = &self.not_recorded {
            writeln!(f, "not stored in the ledger: {why}")?;
        }
        for source in &self.sources_left_out {
            writeln!(
                f,
                "left out: the database of source {source}; compare it with --source FILE"
            )?;
        }
        for fixed in &self.fixes {
            writeln!(f, "fixed {fixed}")?;
        }
        if let Some(hash) = &self.statement_hash {
            writeln!(f, "signed statement {hash}")?;
        }
        if self.summary.rows_differ.is_some() {
            f.write_str("compared the bookings in the database, not whether `owed` is right: check that with `billingctl source check --expect`\n")?;
        }
        write!(f, "{}{}", self.scope, self.summary)
    }
}
