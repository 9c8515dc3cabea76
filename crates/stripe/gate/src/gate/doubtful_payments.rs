//! Asks a person about another program's payment that names the invoice, but may not have paid it.
//! The ledger has no fact for the answer, so the gate reads it from the invoice's history.
//!
//! A *job* is one charge under a lease. A *finding* is what the gate has learned about its attempt.

use billing_proto::{Failure, v1};
use billing_types::unnamed::doubtful_payment_question;
use billing_types::{AuditRecord, Bill};

use super::entries::FoundPayment;
use super::invoice_matching::PaymentTarget;
use super::unnamed_payments::{answered_payments, known_since_s};
use super::{ChargeJob, Finding, Gate};
use crate::client::bill_of;
use crate::port::LedgerPort;
use crate::recorded::{debt, entry_of, struck_id};
use crate::transactions::ReturnKind;

/// Whether a payment that the search has found counts for the invoice.
pub(super) enum PaymentStanding {
    Counts,
    /// A person must answer this question first.
    InQuestion(String),
    /// A person has answered with a retry that it does not count.
    Dismissed,
}

impl Gate {
    /// Decides whether a lease holder may record the payment without a person.
    pub(super) async fn standing_of(
        &self,
        job: &ChargeJob<'_, impl LedgerPort>,
        recorded: &v1::InvoiceBalance,
        found: &FoundPayment,
    ) -> Result<PaymentStanding, Finding> {
        let charge = &found.charge;
        if entry_of(recorded, charge).is_some() || struck_id(recorded, charge).is_some() {
            return Ok(PaymentStanding::Counts);
        }
        let history = job.ledger.history(&job.bill.invoice).await;
        let history = history.map_err(|failure| self.unreadable(job, failure.to_string()))?;
        let Some(doubt) = self.doubt_about(found, job.bill, &history) else {
            return Ok(PaymentStanding::Counts);
        };
        let payment = charge.reference();
        Ok(if answered_payments(&history).contains(payment) {
            PaymentStanding::Dismissed
        } else {
            PaymentStanding::InQuestion(doubtful_payment_question(payment, doubt))
        })
    }

    /// Whether a webhook or a reconciliation must not record a new payment, because the invoice has
    /// money due, and its next charge asks a person about that payment.
    pub(super) async fn is_left_to_person(
        &self,
        ledger: &impl LedgerPort,
        target: &PaymentTarget,
        found: &FoundPayment,
    ) -> Result<bool, Failure> {
        let recorded = &target.recorded;
        let is_due = recorded.balance.iter().any(|sums| sums.due_minor > 0);
        if !is_due || found.charge.is_by_billingd() {
            return Ok(false);
        }
        // No charge asks about a payment for several invoices. Its split is a question already.
        if !target.others.is_empty() {
            return Ok(found.is_returned_by(&[ReturnKind::Refund]));
        }
        let Some(bill) = debt(recorded).and_then(|debt| bill_of(debt).ok()) else {
            return Ok(false);
        };
        let history = ledger.history(&target.invoice).await?;
        Ok(self.doubt_about(found, &bill, &history).is_some())
    }

    /// Says why only a person knows whether the payment pays the bill. A refund may have been a
    /// gift, or the customer has used a wrong card. An old payment may be a deposit, or belong to
    /// another debt with the same id.
    fn doubt_about(
        &self,
        found: &FoundPayment,
        bill: &Bill,
        history: &[AuditRecord],
    ) -> Option<&'static str> {
        let charge = &found.charge;
        let is_by_guest = found.paid_by.customer().is_none();
        if charge.created < self.search_from(bill) {
            Some("is over a year old")
        } else if charge.is_by_billingd() {
            None
        } else if found.is_returned_by(&[ReturnKind::Refund]) {
            Some("was refunded in full")
        } else if is_by_guest && charge.created < known_since_s(bill, history) {
            Some("a guest has made it long before the due date")
        } else {
            None
        }
    }
}
