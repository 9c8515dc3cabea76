//! Compares the subject of an earlier finding with the provider again. It reads the payments that
//! the finding and the ledger name, so the result does not depend on a period.

use std::cell::{Cell, OnceCell, RefCell};

use billing_client::{Client, v1};
use billing_gate::Gate;
use billing_source::Source;
use billing_types::finding::{Finding as StoredFinding, FindingSubject};
use billing_types::{InvoiceId, ObjectId, Reference};

use super::{CompareOptions, Comparison};
use crate::reconcile::audit::RecordedPayments;
use crate::reconcile::books::{ProviderLists, invoice_of};
use crate::reconcile::case::InvoiceCase;
use crate::reconcile::judge::InvoiceJudge;
use crate::reconcile::report::{Finding, Scope};

/// Returns the differences that the finding's subject has now, and changes nothing. `None`: this
/// comparison cannot tell.
pub async fn recheck(
    (client, gate, source): (&Client, &Gate, Option<&Source>),
    scope: &Scope,
    ledger: &v1::GetLedgerResponse,
    earlier: &StoredFinding,
) -> anyhow::Result<Option<Vec<Finding>>> {
    let judge = InvoiceJudge {
        ledger: ledger.clone(),
        live: scope.live,
        ..InvoiceJudge::default()
    };
    let comparison = Comparison {
        client,
        gate,
        source,
        scope,
        options: &CompareOptions::default(),
        recorded: &RecordedPayments::default(),
        books: &ProviderLists::default(),
        judge: &judge,
        listed_at: client.env().clock.monotonic(),
        account_used: Cell::new(false),
        other_account: OnceCell::new(),
        new_holders: RefCell::default(),
    };
    let case = match &earlier.key.subject {
        FindingSubject::Invoice(id) => {
            let payments = &earlier.payments;
            let case = comparison.invoice_case(id, payments).await?;
            let mut findings = judge.findings(&case);
            findings.extend(comparison.recheck_listed(id, &case, payments).await?);
            return Ok(Some(findings));
        }
        FindingSubject::Payment(payment) if !scope.ignore_unnamed => {
            comparison.payment_case(payment).await?
        }
        FindingSubject::Payment(_) | FindingSubject::Unlisted => None,
    };
    Ok(case.map(|case| judge.findings(&case)))
}

impl Comparison<'_> {
    /// Returns the case of an invoice with these payments and objects, and its recorded payments.
    async fn invoice_case(
        &self,
        id: &InvoiceId,
        payments: &[Reference],
    ) -> anyhow::Result<InvoiceCase> {
        let mut case = InvoiceCase::default();
        for payment in payments.iter().map(Reference::as_str) {
            if case.has_charge(payment) {
                continue;
            }
            if let Some(mut charge) = self.gate.find_named_charge(payment).await? {
                let named =
                    invoice_of((self.client, self.gate), &mut charge, self.recorded).await?;
                if named.as_ref() == Some(id) {
                    case.charges.push(self.with_returns(charge).await?);
                }
            } else if self.gate.is_payment_id(payment)
                && let Ok(object) = ObjectId::new(payment)
            {
                case.objects
                    .extend(self.gate.find_open_object(&object).await?);
            }
        }
        let ledger = self.read_invoice(id).await?;
        self.join(id, ledger, case.charges, case.objects).await
    }

    /// Returns the case of a payment that named no invoice. The case is empty if the payment has
    /// failed, or an invoice counts it. `None`: this key does not see the payment.
    async fn payment_case(&self, payment: &Reference) -> anyhow::Result<Option<InvoiceCase>> {
        let mut case = InvoiceCase::default();
        let Some(charge) = self.gate.find_named_charge(payment.as_str()).await? else {
            let has_failed = self.gate.has_failed(payment.as_str()).await?;
            return Ok(has_failed.then_some(case));
        };
        if self.holder_of(&charge).await?.is_none() {
            case.charges.push(self.with_returns(charge).await?);
        }
        Ok(Some(case))
    }
}
