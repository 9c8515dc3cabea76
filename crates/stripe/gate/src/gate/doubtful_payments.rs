//! Asks a person about another program's payment that names the invoice, but may not have paid it.
//! The ledger has no fact for the answer, so the gate reads it from the invoice's history.
//!
//! A *job* is one charge under a lease. A *finding* is what the gate has learned about its attempt.

use billing_explain::prose::doubtful_payment_question;
use billing_proto::v1;

use super::entries::FoundPayment;
use super::unnamed_payments::{answered_payments, known_since_s};
use super::{ChargeJob, Finding, Gate};
use crate::port::LedgerPort;
use crate::recorded::{entry_of, struck_id};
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
    /// Decides whether the gate may record the payment without a person. It may not if the ledger
    /// lacks the payment, and one of these holds:
    ///
    /// - All of it was refunded. That may have been a gift, or the customer has used a wrong card.
    /// - It is over a year older than the due date, or a guest has made it long before that date.
    ///   It may be a deposit, or belong to another debt with the same id.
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
        let is_by_guest = found.paid_by.customer().is_none();
        let doubt = if charge.created < self.search_from(job.bill) {
            "is over a year old"
        } else if charge.is_by_billingd() {
            return Ok(PaymentStanding::Counts);
        } else if found.is_returned_by(&[ReturnKind::Refund]) {
            "was refunded in full"
        } else if is_by_guest && charge.created < known_since_s(job.bill, &history) {
            "a guest has made it long before the due date"
        } else {
            return Ok(PaymentStanding::Counts);
        };
        let payment = charge.reference();
        Ok(if answered_payments(&history).contains(payment) {
            PaymentStanding::Dismissed
        } else {
            PaymentStanding::InQuestion(doubtful_payment_question(payment, doubt))
        })
    }
}
