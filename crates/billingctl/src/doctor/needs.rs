//! Warns of the invoices that need a person, with one check for each reason of the ledger. These
//! checks never fail: a payer's problem is no failure of the cluster.

use billing_explain::audience::Audience;
use billing_explain::charging::Charging;
use billing_explain::collection::{
    due_text, invoice_step, reason_key, reason_sentence, reason_step,
};
use billing_proto::v1::{CollectionGroup, GetStatusResponse, InvoiceStatus, PersonReason};

use super::{Check, check::listed, reviews};
use crate::{
    output::{InvoiceFacts, json::time, node::invoices_in},
    text::{counted, date},
};

/// How many invoices a check names.
const NAMED_MAX: usize = 3;
const LIST: &str = "billingctl invoice list --needs-person";

/// The invoices that need a person, as the ledger reports them.
#[derive(Debug, Default)]
pub struct Needs {
    /// One for each reason that any invoice has.
    pub groups: Vec<CollectionGroup>,
    /// The invoices that the groups name.
    pub examples: Vec<InvoiceFacts>,
    /// A line for each finding of a reconciliation that no invoice shows.
    pub findings: Vec<String>,
    /// Whether own charges work as a whole.
    pub charging: Charging,
}

/// The needs, or in one line why they could not be read.
pub type NeedsRead = Result<Needs, String>;

/// Returns the check `person` with the total, and a check for each reason, which has the reason's
/// name. The check `failed` is always among them, because programs select it.
pub fn checks(status: &GetStatusResponse, read: &NeedsRead) -> Vec<Check> {
    let failed = invoices_in(InvoiceStatus::Failed, status);
    let needs = match read {
        Ok(needs) => needs,
        Err(why) => {
            let said = format!("the invoices that need a person could not be read: {why}");
            return vec![Check::warn("person", said, LIST), failed_by_status(failed)];
        }
    };
    let total = match needs.groups.iter().map(|group| group.count).sum() {
        0 => Check::ok("person", "no invoice needs a person"),
        1 => Check::warn("person", "1 invoice needs a person", LIST),
        count => Check::warn("person", format!("{count} invoices need a person"), LIST),
    };
    let mut checks = vec![total];
    checks.extend(needs.groups.iter().map(|group| needs.check(group)));
    checks.extend(needs.findings_check());
    if !needs
        .groups
        .iter()
        .any(|group| group.reason() == PersonReason::Failed)
    {
        checks.push(match failed {
            0 => failed_by_status(0),
            count => Check::ok(
                "failed",
                format!(
                    "{count} FAILED, for another check's reason or until its application calls"
                ),
            ),
        });
    }
    checks
}

/// The check `failed` without the ledger's reasons.
fn failed_by_status(count: u64) -> Check {
    match count {
        0 => Check::ok("failed", "no invoice is FAILED"),
        count => Check::warn(
            "failed",
            format!("{} FAILED", counted(count, "invoice")),
            "billingctl invoice list --status failed",
        ),
    }
}

impl Needs {
    /// Returns the check `findings`, if the ledger has a finding without an invoice.
    fn findings_check(&self) -> Option<Check> {
        if self.findings.is_empty() {
            return None;
        }
        let count = self.findings.len() as u64;
        let said = format!(
            "reconcile or a worker has found {} outside the ledger's invoices: {}",
            counted(count, "difference"),
            listed(self.findings.iter().take(NAMED_MAX).cloned(), count)
        );
        let next = reason_step(Audience::Operator, PersonReason::ReconcileFinding);
        Some(Check::warn("findings", said, next))
    }

    fn check(&self, group: &CollectionGroup) -> Check {
        let reason = group.reason();
        let mut parts = vec![counted(group.count, "invoice")];
        let due = due_text(group);
        if !due.is_empty() {
            parts.push(format!("{due} open"));
        }
        if !group.due.is_empty() {
            let since = group.oldest_due_at.as_ref().map(|at| date(&time(at)));
            parts.extend(since.map(|since| format!("due since {since}")));
        }
        let named = group.oldest_invoice_ids.iter().take(NAMED_MAX).cloned();
        let said = format!(
            "{} ({}). {}",
            parts.join(", "),
            listed(named, group.count),
            reason_sentence(Audience::Operator, reason)
        );
        let mut next = self.step(group);
        if group.count > 1 {
            let key = match reason {
                PersonReason::Unspecified => "",
                known => reason_key(known),
            };
            next += format!("\nall of them: {LIST} {key}").trim_end();
        }
        Check::warn(reason_key(reason), said, next)
    }

    /// Returns the step of the group's oldest invoice that no other check gives a step for.
    fn step(&self, group: &CollectionGroup) -> String {
        let reason = group.reason();
        // An invoice may have changed since the report.
        let examples: Vec<_> = self
            .examples
            .iter()
            .filter(|invoice| invoice.person_reason() == Some(reason))
            .collect();
        let own = examples.iter().find_map(|invoice| {
            let step = invoice_step(Audience::Operator, invoice)?;
            (!reviews::has_check(invoice)).then(|| format!("{}: {step}", invoice.invoice_id()))
        });
        match own {
            Some(step) => step,
            None if examples.is_empty() => reason_step(Audience::Operator, reason).to_owned(),
            None => "see the checks above that name invoices in REVIEW".to_owned(),
        }
    }
}
