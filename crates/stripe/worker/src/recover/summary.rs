//! The text of a recovery: each change, then a summary of one screen, and one list of the work that
//! is left for a person.

use std::collections::BTreeSet;
use std::fmt::{self, Display};

use billing_explain::text::moment;
use billing_types::InvoiceId;
use billing_types::money::grouped;

use super::Recovery;
use crate::reconcile::{Finding, FindingKind};

/// The list names this many paid invoices that wait for their debt. A backup may lack thousands, so
/// more of them get one item together.
const PAID_NAMED_MAX: usize = 5;

/// One item of the list: an invoice or a group, and the step with its command.
struct Task {
    subject: String,
    step: String,
}

impl Display for Recovery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for fixed in &self.report.fixes {
            writeln!(f, "fixed {fixed}")?;
        }
        if !self.report.fixes.is_empty() {
            writeln!(f)?;
        }
        self.write_summary(f)?;
        writeln!(f, "\nLeft for a person:")?;
        for Task { subject, step } in self.tasks() {
            writeln!(f, "  {subject}\n    next: {step}")?;
        }
        writeln!(f)?;
        for obstacle in &self.obstacles {
            writeln!(f, "Not ready: {obstacle}.")?;
        }
        match (self.charges_allowed, self.ready) {
            (true, _) => writeln!(f, "Charges are allowed."),
            (false, true) => writeln!(
                f,
                "Ready. When you have dealt with that list, allow charges:\n  billingctl cluster allow-charges --evidence \"recovered up to {}\"",
                moment(&self.report.scope.period.until.to_string())
            ),
            (false, false) => writeln!(f, "Do not allow charges yet."),
        }
    }
}

impl Recovery {
    fn write_summary(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let report = &self.report;
        let backup = moment(&self.backup_at.to_string());
        let restored = moment(&self.restored_at.to_string());
        writeln!(
            f,
            "the backup ends at {backup}, and was restored at {restored}"
        )?;
        write!(f, "{}{}", report.scope, report.summary)?;
        for (name, findings, kind) in [
            ("payments recorded", &report.fixes, FindingKind::NotPaid),
            (
                "refunds and disputes recorded",
                &report.fixes,
                FindingKind::Returned,
            ),
            (
                "unpaid payments cancelled",
                &report.fixes,
                FindingKind::Payable,
            ),
            (
                "invoices that may have changed",
                &report.notices,
                FindingKind::LostChange,
            ),
            (
                "invoices that wait for their debt",
                &report.notices,
                FindingKind::AwaitsDebt,
            ),
            ("invoices with a gap", &report.notices, FindingKind::Gap),
        ] {
            let count = findings
                .iter()
                .filter(|finding| finding.kind == kind)
                .count();
            if count > 0 {
                writeln!(f, "  {name:<35} {:>9}", grouped(count as u64))?;
            }
        }
        Ok(())
    }

    /// Returns the list: the differences, the notices, and last the changes that leave no trace. An
    /// invoice with a difference gets no notice, because the difference must be removed first.
    fn tasks(&self) -> Vec<Task> {
        let report = &self.report;
        let differing: BTreeSet<&InvoiceId> = report
            .findings
            .iter()
            .filter_map(|finding| finding.invoice_id.as_ref())
            .collect();
        let (paid, others): (Vec<_>, Vec<_>) = report
            .notices
            .iter()
            .filter(|notice| notice.invoice_id.iter().all(|id| !differing.contains(id)))
            .partition(|notice| {
                notice.kind == FindingKind::AwaitsDebt && !notice.references.is_empty()
            });
        let mut tasks: Vec<_> = report
            .findings
            .iter()
            .chain(others)
            .map(Task::from)
            .collect();
        if paid.len() <= PAID_NAMED_MAX {
            tasks.extend(paid.into_iter().map(Task::from));
        } else {
            tasks.push(Task {
                subject: format!("{} invoices have payments, and no debt yet", grouped(paid.len() as u64)),
                step: "repeat their calls or files at any time, with the same ids and whole amounts; they are in: billingctl invoice list --awaiting".to_owned(),
            });
        }
        tasks.push(Task {
            subject: "all that was recorded by hand or over HTTP since the backup, which the provider cannot show".to_owned(),
            step: "repeat the corrections first, then the transfers, credit notes, splits, cancellations, deferrals, undos, answers and pauses, or these amounts may be charged; begin with: billingctl invoice paid --help".to_owned(),
        });
        tasks.push(Task {
            subject: "payments through other accounts or providers, and live ones if this was a test key".to_owned(),
            step: "run this command for each account, and record the others with `billingctl invoice paid`".to_owned(),
        });
        tasks
    }
}

impl From<&Finding> for Task {
    fn from(finding: &Finding) -> Task {
        Task {
            subject: finding.to_string(),
            step: finding.advice.clone().unwrap_or_default(),
        }
    }
}
