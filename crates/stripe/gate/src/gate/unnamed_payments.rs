//! Asks a person before a charge if the customer has paid its amount without naming an invoice.
//! Records no such payment. See docs/stripe/internals/providers.md#a-payment-that-names-no-invoice.
//!
//! A *job* is one charge under a lease. A *finding* is what the gate has learned about its attempt.

use std::collections::BTreeSet;
use std::time::Duration;

use billing_proto::v1;
use billing_types::limits::RETRY_IN_MS_MAX;
use billing_types::{AuditEvent, AuditRecord, Bill, Detail, unnamed};

use super::entries::FoundPayment;
use super::guards::is_guarded;
use super::{ChargeJob, Finding, Gate};
use crate::obstacle::{Obstacle, ObstacleKind};
use crate::port::LedgerPort;
use crate::provider::Payment;
use crate::recorded::{counts, entry_of};
use crate::transactions::{ChargeState, ReturnKind};

/// The wait after the question. It is the longest that the ledger takes, because the ledger records
/// an operator's retry only if that ends a wait.
const ANSWER_AWAITED: Duration = Duration::from_millis(RETRY_IN_MS_MAX);
/// A customer may pay this long before the due date, although the ledger lacks the invoice. A longer
/// time would ask about last month's payment of every monthly invoice.
const PAID_EARLY_S: u64 = 25 * 86_400;

impl Gate {
    /// Fails with a question for a person if one of the payments is newer than `known_since_s`, and no
    /// operator has answered that question with a retry. Waits while such a payment is running.
    /// `payments` are the customer's payments of the bill's amount that name no invoice.
    ///
    /// For example, Ana pays her 80 through a link that passes no metadata on. But she may also
    /// have bought something else for 80, so only a person knows whether the invoice is paid.
    pub(super) async fn check_unnamed_payments(
        &self,
        job: &ChargeJob<'_, impl LedgerPort>,
        mut payments: Vec<Payment>,
    ) -> Result<(), Finding> {
        // In a payment form, the customer decides to pay.
        if payments.is_empty() || job.method.is_none() {
            return Ok(());
        }
        let recorded = self.read_balance(job).await?;
        if !is_guarded(job, &recorded) {
            return Ok(());
        }
        let history = job.ledger.history(&job.bill.invoice).await;
        let history = history.map_err(|failure| self.unreadable(job, failure.to_string()))?;
        let since = known_since_s(job.bill, &history);
        payments.retain(|payment| payment.created >= since);
        payments.sort_by_key(|payment| payment.created);
        let answered = answered_payments(&history);
        let mut open = Vec::new();
        for payment in &payments {
            let id = payment.id.as_str();
            if self.may_pay_bill(job, &recorded, id).await? && !answered.contains(id) {
                open.push(id);
            }
            if open.len() == unnamed::PAYMENTS_MAX {
                break;
            }
        }
        if open.is_empty() {
            return Ok(());
        }
        Err(self.ask_about_payment(job, unnamed::question(&open)).await)
    }

    /// Returns the finding that holds the invoice until a person records the payment that the
    /// question names, or retries the invoice.
    pub(super) async fn ask_about_payment(
        &self,
        job: &ChargeJob<'_, impl LedgerPort>,
        question: String,
    ) -> Finding {
        let obstacle = Obstacle::new(ObstacleKind::PaymentInQuestion, question, ANSWER_AWAITED);
        self.hold_for_person(job, obstacle).await
    }

    /// Reads the payment again, because the list may come from the cache. Returns whether the
    /// merchant has its money in the bill's currency, and no invoice counts it.
    async fn may_pay_bill(
        &self,
        job: &ChargeJob<'_, impl LedgerPort>,
        recorded: &v1::InvoiceBalance,
        id: &str,
    ) -> Result<bool, Finding> {
        let found = self.look_up_payment(id).await;
        let found = found.map_err(|error| self.unreadable(job, format!("{id}: {error}")))?;
        let Some(found) = found else {
            return Ok(false);
        };
        let FoundPayment { charge, .. } = &found;
        // A person may have answered by changing the metadata. Only a new list shows that.
        if charge.invoice.is_some() {
            self.forget_payments(job);
            return Err(self.try_later(job, format!("{id} has just got an invoice id")));
        }
        if charge.currency != job.bill.currency
            || found.is_returned_by(&[ReturnKind::Refund, ReturnKind::Dispute])
            || entry_of(recorded, charge).is_some_and(counts)
        {
            return Ok(false);
        }
        for id in charge.object.iter().chain([&charge.id]) {
            let is_counted = job.ledger.is_counted(id).await;
            if is_counted.map_err(|failure| self.unreadable(job, failure.to_string()))? {
                return Ok(false);
            }
        }
        if charge.state == ChargeState::Pending {
            return Err(self.other_payment_processing(job, &charge.id));
        }
        Ok(true)
    }
}

/// Returns the Unix second from which the customer may have known the invoice: `PAID_EARLY_S` before
/// its due date, or its first statement if that is earlier. The ledger does not know when the
/// merchant has issued it.
pub(super) fn known_since_s(bill: &Bill, history: &[AuditRecord]) -> u64 {
    let before_due = (bill.due_at.0 / 1_000).saturating_sub(PAID_EARLY_S);
    history
        .iter()
        .find(|record| matches!(record.what, AuditEvent::Submitted { .. }))
        .map_or(before_due, |stated| before_due.min(stated.wall.0 / 1_000))
}

/// Returns the payments whose question an operator has answered with a retry.
///
/// Only a retry while the invoice shows the question counts. After another outcome or a change of
/// status, a worker or the ledger may have caused the same record.
pub(super) fn answered_payments(history: &[AuditRecord]) -> BTreeSet<&str> {
    let mut answered = BTreeSet::new();
    let mut asked = Vec::new();
    for record in history {
        match &record.what {
            AuditEvent::NotCharged { code, reason, .. } if code.as_str() == unnamed::CODE => {
                asked = unnamed::payments_in_question(reason.as_ref().map_or("", Detail::as_str));
            }
            AuditEvent::RetriedNow { .. } | AuditEvent::Requeued { .. } => {
                answered.extend(asked.drain(..));
            }
            // These accompany the question, and leave it on the invoice.
            AuditEvent::Failed
            | AuditEvent::ObjectCancelled { .. }
            | AuditEvent::Acquired { .. }
            | AuditEvent::Released { .. }
            | AuditEvent::LeaseEnded { .. } => {}
            _ => asked.clear(),
        }
    }
    answered
}
