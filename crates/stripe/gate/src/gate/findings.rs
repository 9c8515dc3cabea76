//! Lists an invoice for a person when the gate has read something at the provider that no entry of
//! the ledger can show. It stores a finding as `reconcile` does, which later checks and ends it.

use billing_proto::{Failure, v1};
use billing_types::finding::{ComparedSide, Finding, FindingKey, FindingSubject};
use billing_types::limits::FINDING_PAYMENTS_MAX;
use billing_types::{InvoiceId, Reference};

use super::Gate;
use super::entries::{date, not_applied};
use super::returns::ignore_refusal;
use crate::port::LedgerPort;
use crate::provider::bounded_detail;
use crate::transactions::ProviderCharge;

impl Gate {
    /// Stores `what` about the charge as the invoice's finding at this provider account. Only logs
    /// it if the ledger lacks the invoice, or refuses the finding. Safe to repeat.
    pub(super) async fn report_finding(
        &self,
        ledger: &impl LedgerPort,
        invoice: &InvoiceId,
        recorded: &v1::InvoiceBalance,
        charge: &ProviderCharge,
        what: &str,
    ) -> Result<(), Failure> {
        let payment = charge.reference();
        tracing::warn!(%invoice, payment, what, "the invoice needs a person");
        let Some(collection) = &recorded.collection else {
            return Ok(());
        };
        // This finding replaces an earlier one, whose payments must still stop a charge.
        let earlier = collection.found_payment_ids.iter().map(String::as_str);
        let payments = [payment]
            .into_iter()
            .chain(earlier.filter(|id| *id != payment))
            .filter_map(|id| Reference::new(id).ok())
            .take(FINDING_PAYMENTS_MAX)
            .collect();
        let account = (&self.provider_account()).try_into().map_err(not_applied)?;
        let detail = bounded_detail(&format!("at the provider, {what} ({payment})"));
        let finding = Finding {
            key: FindingKey {
                side: ComparedSide::Provider(account),
                subject: FindingSubject::Invoice(invoice.clone()),
            },
            payments,
            detail: detail.ok_or_else(|| not_applied("the finding has no words"))?,
            since: date(charge.created),
        };
        ignore_refusal(ledger.store_finding(finding).await)
    }
}
