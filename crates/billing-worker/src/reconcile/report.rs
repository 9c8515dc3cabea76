//! The result of a reconciliation, as text and as JSON. Statements store these types, so a new
//! field needs a default, and no field may change.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Display};

use anyhow::ensure;
use billing_core::money::grouped;
use billing_core::{Currency, InvoiceId, Money, ObjectId};
use billing_sheets::Totals;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::period::Period;

/// The scope of a comparison.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[non_exhaustive]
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
        let (theirs, ours) = (previous.sides(), self.sides());
        ensure!(theirs == ours, "it compares {theirs}, not {ours}");
        let (end, start) = (previous.period.until, self.period.since);
        ensure!(
            end == start,
            "it ends at {end}, but this period begins at {start}: pass --since {end}"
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
        writeln!(f, "compared {}, {since} to {until}", self.sides())?;
        if self.ignore_unnamed {
            writeln!(f, "left out: charges that name no invoice")?;
        }
        Ok(())
    }
}

/// Such as `stripe/default (live)`.
pub fn account_name(provider: &str, account: &str, live: bool) -> String {
    let mode = if live { "live" } else { "test" };
    format!("{provider}/{account} ({mode})")
}

/// A difference between the ledger and the provider or the database.
#[derive(Debug, Serialize)]
#[non_exhaustive]
pub struct Finding {
    pub kind: FindingKind,
    pub invoice_id: Option<InvoiceId>,
    pub references: Vec<String>,
    /// For people.
    pub detail: String,
}

impl Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let invoice = self.invoice_id.as_ref().map_or("-", InvoiceId::as_str);
        write!(f, "{invoice}  {}", self.detail)?;
        match self.references.is_empty() {
            true => Ok(()),
            false => write!(f, " ({})", self.references.join(", ")),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum FindingKind {
    Twice,
    Missing,
    OtherAmount,
    NotPaid,
    Unknown,
    Returned,
    /// This and the following kinds need `--source`.
    RowLost,
    ReusedId,
    NotBooked,
    BookedOnly,
}

impl FindingKind {
    /// Says what the operator can do.
    fn heading(self) -> &'static str {
        match self {
            FindingKind::Twice => "Charged twice. Refund or cancel the extra payment",
            FindingKind::Missing => {
                "PAID but not charged. Check the provider's key; `billingctl charge strike` removes a payment"
            }
            FindingKind::OtherAmount => {
                "Another amount or currency. Refund the excess, or the whole charge"
            }
            FindingKind::NotPaid => {
                "Charged but not PAID. --fix records proved charges; `billingctl invoice get` explains the rest"
            }
            FindingKind::Unknown => {
                "Unknown to the ledger. --ignore-unnamed leaves out charges that name no invoice"
            }
            FindingKind::Returned => {
                "Refunded or returned. Use `billingctl charge strike` only when the loss is final"
            }
            FindingKind::RowLost => {
                "Paid, and missing in the database. Restore the row with its id, or refund the payment"
            }
            FindingKind::ReusedId => {
                "The row is not the invoice that was charged. Change it back, or bill what is still owed under a new id"
            }
            FindingKind::NotBooked => {
                "Paid, and not booked in the database. Run a worker with --source and read its log"
            }
            FindingKind::BookedOnly => {
                "Booked in the database without a payment in the ledger. Try --fix; `billingctl invoice paid` records a transfer; else open the row again"
            }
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
    /// Of the charge, or without one of the invoice.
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

    /// None: the payment is part of no total.
    fn total_kind(&self) -> Option<TotalKind> {
        match self.state {
            _ if !self.is_in_period() => None,
            PaymentState::Missing => None,
            PaymentState::Elsewhere => Some(TotalKind::NotCompared),
            PaymentState::Pending => Some(TotalKind::Pending),
            PaymentState::Succeeded | PaymentState::Refunded | PaymentState::Disputed => {
                Some(match self.charged_in_period {
                    true => TotalKind::Charged,
                    false => TotalKind::ChargedOutside,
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
    /// The findings before `--fix` recorded a charge.
    pub fixed: Vec<Finding>,
    pub in_flight: bool,
}

impl Compared {
    pub fn is_in_period(&self) -> bool {
        self.payments.iter().any(Payment::is_in_period)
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

#[derive(Clone, Debug, Serialize, Deserialize)]
struct TotalRow {
    kind: TotalKind,
    currency: Currency,
    count: u64,
    amount_minor: u64,
}

/// The counts and totals of a reconciliation.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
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
    fixed: u64,
    in_flight: u64,
    /// Differences between the database and the ledger. None: they were not compared.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rows_differ: Option<u64>,
    /// By how the customer paid.
    not_compared: BTreeMap<String, u64>,
    totals: Vec<TotalRow>,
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
            let sum = Money::new(total.amount_minor, total.currency).to_string();
            writeln!(f, "  {name:<35} {:>9} {sum:>20}", grouped(total.count))?;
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
#[non_exhaustive]
pub struct Report {
    #[serde(flatten)]
    pub scope: Scope,
    #[serde(flatten)]
    pub summary: Summary,
    pub findings: Vec<Finding>,
    /// The findings that `--fix` has removed.
    pub fixes: Vec<Finding>,
    pub statement_hash: Option<String>,
    #[serde(skip)]
    totals: BTreeMap<TotalKind, Totals>,
}

impl Report {
    pub(super) fn new(scope: Scope) -> Report {
        Report {
            scope,
            summary: Summary::default(),
            findings: Vec::new(),
            fixes: Vec::new(),
            statement_hash: None,
            totals: BTreeMap::new(),
        }
    }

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
        for finding in &compared.findings {
            *match finding.kind {
                FindingKind::Twice => &mut summary.twice,
                FindingKind::Missing => &mut summary.missing,
                FindingKind::OtherAmount => &mut summary.other_amount,
                FindingKind::NotPaid => &mut summary.not_paid,
                FindingKind::Unknown => &mut summary.unknown,
                FindingKind::Returned => &mut summary.returned,
                FindingKind::RowLost
                | FindingKind::ReusedId
                | FindingKind::NotBooked
                | FindingKind::BookedOnly => summary.rows_differ.get_or_insert_default(),
            } += 1;
        }
        summary.fixed += compared.fixed.len() as u64;
        summary.in_flight += u64::from(compared.in_flight);
        self.findings.extend(compared.findings);
        self.fixes.extend(compared.fixed);
    }

    /// Completes the summary after the last `add`.
    pub(super) fn finish(&mut self) -> anyhow::Result<()> {
        for (kind, totals) in std::mem::take(&mut self.totals) {
            for total in totals.iter() {
                self.summary.totals.push(TotalRow {
                    kind,
                    currency: total.sum.currency,
                    count: total.count,
                    amount_minor: total.sum.minor.try_into()?,
                });
            }
        }
        self.summary.ok = self.findings.is_empty();
        Ok(())
    }
}

impl Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kinds: BTreeSet<_> = self.findings.iter().map(|finding| finding.kind).collect();
        for kind in kinds {
            writeln!(f, "{}:", kind.heading())?;
            for finding in self.findings.iter().filter(|finding| finding.kind == kind) {
                writeln!(f, "  {finding}")?;
            }
            writeln!(f)?;
        }
        for fixed in &self.fixes {
            let invoice = fixed.invoice_id.as_ref().map_or("-", InvoiceId::as_str);
            writeln!(
                f,
                "fixed {invoice}: recorded {}",
                fixed.references.join(", ")
            )?;
        }
        if let Some(hash) = &self.statement_hash {
            writeln!(f, "signed statement {hash}")?;
        }
        write!(f, "{}{}", self.scope, self.summary)
    }
}
