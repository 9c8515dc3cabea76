//! Carries the finding about an unrecorded payment to the other invoices that its metadata lists.
//! A gate reads only the findings of the invoice that it charges.

use billing_gate::listed_ids;
use billing_types::{InvoiceId, InvoiceStatus, Reference};

use super::Comparison;
use crate::reconcile::books::invoice_of;
use crate::reconcile::case::{ChargeWithReturns, InvoiceCase};
use crate::reconcile::ledger::ComparedInvoice;
use crate::reconcile::next_step::OperatorStep;
use crate::reconcile::report::{Finding, FindingKind};

impl Comparison<'_> {
    /// Returns a finding for each other unpaid invoice that a payment of this case lists, if the
    /// ledger lacks that payment.
    ///
    /// For example, 130 for `a,b` are compared on `a`. Without a finding of its own, `b` could be
    /// charged before `a` has got the payment.
    pub(super) async fn findings_of_listed(
        &self,
        case: &InvoiceCase,
    ) -> anyhow::Result<Vec<Finding>> {
        let mut findings = Vec::new();
        for known in case.charges.iter().chain(&case.by_others) {
            let charge = &known.charge;
            for id in other_listed_ids(case, known) {
                let listed = self.read_invoice(&id).await?;
                let is_finished = matches!(
                    listed.status,
                    Some(InvoiceStatus::Paid | InvoiceStatus::Cancelled)
                );
                if listed.bill.is_none() || is_finished || listed.entry_of(charge).is_some() {
                    continue;
                }
                let payment = charge.reference().to_owned();
                let detail = format!(
                    "charged {} for `{}`, but the ledger lacks it and says {}",
                    known.money(charge.amount_minor),
                    charge.invoice.as_ref().map_or("", InvoiceId::as_str),
                    listed.status_name()
                );
                let references = vec![payment.clone()];
                let finding = Finding::new(FindingKind::NotPaid, Some(id), references, detail);
                findings.push(finding.advise(if self.judge.records(case, known) {
                    OperatorStep::Fix
                } else {
                    OperatorStep::IdentifyPayment { payment }
                }));
            }
        }
        Ok(findings)
    }

    /// Returns the findings that the invoice has now from those of these payments that are compared
    /// on another invoice.
    pub(super) async fn recheck_listed(
        &self,
        id: &InvoiceId,
        case: &InvoiceCase,
        payments: &[Reference],
    ) -> anyhow::Result<Vec<Finding>> {
        let mut findings = Vec::new();
        for payment in payments.iter().map(Reference::as_str) {
            if case.has_charge(payment) {
                continue;
            }
            let Some(mut charge) = self.gate.find_named_charge(payment).await? else {
                continue;
            };
            let holder = invoice_of((self.client, self.gate), &mut charge, self.recorded).await?;
            if let Some(holder) = holder.filter(|holder| holder != id) {
                let ledger = self.read_invoice(&holder).await?;
                let charges = vec![self.with_returns(charge).await?];
                let of_holder = self.join(&holder, ledger, charges, Vec::new()).await?;
                findings.extend(self.findings_of_listed(&of_holder).await?);
            }
        }
        findings.retain(|finding| finding.invoice_id.as_ref() == Some(id));
        Ok(findings)
    }
}

/// Returns the ids beside the case's own in the metadata of another program's payment. Empty if the
/// ledger has the payment, or the merchant has nothing of it.
fn other_listed_ids(case: &InvoiceCase, known: &ChargeWithReturns) -> Vec<InvoiceId> {
    let charge = &known.charge;
    let Some(text) = &charge.invoice else {
        return Vec::new();
    };
    // A text that is a known id is never a list.
    let is_one_id = case.id.as_ref() == Some(text) && case.ledger.bill.is_some();
    let is_recorded = case.ledger.entry_of(charge).is_some();
    let is_by_ledger = charge.idempotency_key.is_some();
    if is_one_id || is_recorded || is_by_ledger || known.is_pending() || known.kept() == 0 {
        return Vec::new();
    }
    let mut ids = listed_ids(text.as_str());
    ids.retain(|id| Some(id) != case.id.as_ref());
    ids
}
