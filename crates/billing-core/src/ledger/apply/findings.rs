//! Keeps the findings of reconciliations and of workers, so that a person is told. No rule about
//! money depends on them.
//!
//! The ledger keeps all findings in one bounded list. An invoice with a finding only has a flag,
//! which keeps it out of the archive and makes it need a person.

use billing_types::command::finding::{
    EndFinding, Finding, FindingKey, FindingSubject, OpenFinding,
};
use billing_types::limits::{
    FINDING_PAYMENTS_MAX, FINDINGS_MAX, FINDINGS_WITHOUT_INVOICE_MAX, UNCHARGED_ROWS_MAX,
    UNLISTED_FINDINGS_MAX,
};
use billing_types::{Rejection, Reply, invalid};

use crate::ledger::Ledger;
use crate::ledger::query::findings_of;

impl Ledger {
    /// Returns the open findings, the oldest first.
    #[must_use]
    pub fn findings(&self) -> &[OpenFinding] {
        self.cx.extension.findings.as_deref().unwrap_or_default()
    }

    /// Whether an invoice of the ledger shows this finding. Readers must show the others apart.
    #[must_use]
    pub fn is_on_invoice(&self, finding: &Finding) -> bool {
        let id = finding.key.subject.invoice();
        id.and_then(|id| self.invoice(id)).is_some_and(|invoice| {
            invoice.extension.has_finding.is_some() && !invoice.is_lease_only()
        })
    }

    /// Adds a finding, or replaces the finding with its key. Refuses a new one that has no room.
    pub(super) fn report_finding(&mut self, finding: &Finding) -> Result<Reply, Rejection> {
        if finding.payments.len() > FINDING_PAYMENTS_MAX {
            let bound = format!("at most {FINDING_PAYMENTS_MAX}");
            return Err(invalid("payment_ids", bound));
        }
        let known = self
            .findings()
            .iter()
            .position(|open| open.finding.key == finding.key);
        if known.is_none() && !self.has_room_for(&finding.key) {
            return Err(invalid("finding", "one for which the ledger has room"));
        }
        let mut reported = OpenFinding {
            finding: finding.clone(),
            reported_at: self.cx.scalars.wall,
        };
        let findings = self.cx.extension.findings.get_or_insert_default();
        if let Some(before) = known.and_then(|at| findings.get_mut(at)) {
            reported.finding.since = finding.since.min(before.finding.since);
            *before = reported;
        } else {
            findings.push(reported);
        }
        self.flag_invoice(&finding.key.subject);
        Ok(Reply::Done)
    }

    /// Removes a finding, unless it has a newer report than the sender knows.
    pub(super) fn end_finding(&mut self, end: &EndFinding) -> Reply {
        if let Some(findings) = &mut self.cx.extension.findings {
            findings
                .retain(|open| open.finding.key != end.key || open.reported_at != end.reported_at);
        }
        self.cx.extension.findings.take_if(|left| left.is_empty());
        self.flag_invoice(&end.key.subject);
        Reply::Done
    }

    /// Findings without an invoice get only a part of the room, so that a shop's other sales cannot
    /// hide an invoice that was paid twice. For the same reason, workers have a room of their own.
    fn has_room_for(&self, FindingKey { side, subject }: &FindingKey) -> bool {
        let (unlisted, listed): (Vec<_>, Vec<_>) = self
            .findings()
            .iter()
            .map(|open| &open.finding)
            .filter(|finding| finding.key.side.is_by_workers() == side.is_by_workers())
            .partition(|finding| finding.key.subject == FindingSubject::Unlisted);
        if *subject == FindingSubject::Unlisted {
            return unlisted.len() < UNLISTED_FINDINGS_MAX;
        }
        if side.is_by_workers() {
            return listed.len() < UNCHARGED_ROWS_MAX;
        }
        let invoice = subject.invoice().and_then(|id| self.invoice(id));
        let has_invoice = invoice.is_some_and(|invoice| !invoice.is_lease_only());
        let without_invoice = listed.iter().filter(|finding| !self.is_on_invoice(finding));
        listed.len() < FINDINGS_MAX
            && (has_invoice || without_invoice.count() < FINDINGS_WITHOUT_INVOICE_MAX)
    }

    /// Sets or clears the flag of the subject's invoice, if the ledger has that invoice.
    fn flag_invoice(&mut self, subject: &FindingSubject) {
        let Some(invoice) = subject.invoice().and_then(|id| self.invoice(id)) else {
            return;
        };
        let id = invoice.id.clone();
        let has_finding = !invoice.is_lease_only() && findings_of(&self.cx, &id).next().is_some();
        if has_finding != invoice.extension.has_finding.is_some() {
            self.with_existing_invoice(&id, |_, invoice| {
                invoice.change().extension.has_finding = has_finding.then_some(());
            });
        }
    }
}
