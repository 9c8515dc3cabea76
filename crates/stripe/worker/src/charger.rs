//! Passes one leased invoice to the gate (the adapter that calls the payment provider), and ends
//! its lease. The charge run and the HTTP API both charge through it.

use std::sync::Arc;
use std::time::Duration;

use billing_client::{Client, LeaseGuard, v1};
use billing_gate::{
    Attempt, ChargeOutcome, Gate, PayerChoice, RefusalKind, bill_of, is_customer_attempt,
    refusal_kind, urgently,
};
use billing_types::{Bill, InvoiceId};

use crate::check::ChargeCheck;
use crate::sums::RunSums;
use crate::without_payer::InvoicesWithoutPayer;

/// Stripe knows no such customer or payment method, or the customer has removed the method.
const WRONG_PAYER_CODES: [&str; 2] = ["resource_missing", "payment_method_detached"];

/// What an operator does about a live worker without payers.
pub const PAYERS_ADVICE: &str = "start the worker with --payers, or set BILLING_WORKER_PAYERS in the service's worker.env and restart it";

/// What every charge of a worker needs. Cheap to clone.
#[derive(Clone)]
pub struct Charger {
    pub client: Client,
    pub gate: Arc<Gate>,
    /// The invoices that wait for a payment method.
    pub without_payer: Arc<InvoicesWithoutPayer>,
    /// Reads an invoice's row before its charge. `None`: the worker has no source.
    pub check: Option<Arc<dyn ChargeCheck>>,
    /// The worker is live, and neither its settings nor its source say how customers pay. It then
    /// charges only the invoices with an order.
    pub lacks_payers: bool,
    pub sums: Arc<RunSums>,
}

/// What became of a leased invoice.
pub enum Handled {
    /// The gate has had the invoice, with this outcome.
    ByGate(ChargeOutcome),
    /// Nothing was sent, for this reason. The next holder of the lease tries again.
    Left(&'static str),
    /// This version cannot read the invoice.
    Unreadable,
}

impl Charger {
    /// Returns the name of the source whose rows this worker checks. `None`: it has no source.
    pub fn source_name(&self) -> Option<&str> {
        self.check.as_ref().map(|check| check.source_name())
    }

    /// Lets the gate begin or continue the attempt of a leased invoice, and logs the outcome. The
    /// caller ends the lease, with `end_lease`.
    ///
    /// `invoice` has the amount that is due. `order` is an application's request for the charge,
    /// and must have been read under this lease. With an order the gate charges its payment method.
    /// Otherwise the source checks the row first, and may forbid the charge. The gate then charges
    /// the payer of the row or the configuration. An attempt in which the customer was to pay is
    /// only brought to its end.
    ///
    /// Also adds the invoice to `without_payer` or removes it, as the outcome says.
    pub async fn charge(
        &self,
        guard: &LeaseGuard,
        invoice: &v1::Invoice,
        order: Option<&v1::Order>,
    ) -> Handled {
        let clock = &self.client.env().clock;
        let since = clock.monotonic();
        let attempt = guard.open_attempt().map(Attempt::try_from).transpose();
        let (bill, attempt) = match bill_of(invoice).and_then(|bill| Ok((bill, attempt?))) {
            Ok(read) => read,
            Err(error) => {
                tracing::error!(invoice = %invoice.invoice_id, %error, "this version cannot read the invoice");
                return Handled::Unreadable;
            }
        };
        let client = &self.client;
        let gate = &self.gate;
        let outcome = match (attempt.as_ref(), order) {
            (Some(attempt), _) if guard.open_attempt().is_some_and(is_customer_attempt) => {
                gate.end_customer_attempt(client, guard, &bill, attempt)
                    .await
            }
            (attempt, Some(order)) => {
                let charge = gate.charge_order(client, guard, &bill, attempt, order);
                if order.requested {
                    urgently(charge).await
                } else {
                    charge.await
                }
            }
            (attempt, None) => {
                let Some(payer) = self.payer(&bill, guard).await else {
                    self.sums.forget_unpaid(&bill.invoice);
                    return Handled::Left("the source does not allow the charge");
                };
                gate.charge_payer(client, guard, &bill, attempt, payer)
                    .await
            }
        };
        if outcome.amount_changed() {
            return Handled::Left("its amount has changed since the claim");
        }
        tracing::Span::current().record("outcome", outcome.name());
        log_outcome(&bill.invoice, &outcome, clock.monotonic().since(since));
        self.sums.add(&bill, &outcome);
        self.note_payer(bill, &outcome);
        Handled::ByGate(outcome)
    }

    /// Returns whom the gate should charge, after the source has checked the invoice's row. `None`:
    /// the source does not allow a charge.
    ///
    /// The check may write the row's fencing token, or postpone, correct or cancel the invoice. A
    /// worker without a source always returns [`Charger::configured_payer`].
    pub async fn payer(&self, bill: &Bill, guard: &LeaseGuard) -> Option<PayerChoice> {
        let choice = match &self.check {
            Some(check) => check.check(bill, guard).await?,
            None => PayerChoice::Configured,
        };
        Some(match choice {
            PayerChoice::Configured => self.configured_payer(),
            PayerChoice::Given(_) | PayerChoice::Withheld(_) => choice,
        })
    }

    /// Leaves the choice to the gate's payers, or says what to do if the worker lacks them.
    pub fn configured_payer(&self) -> PayerChoice {
        if self.lacks_payers {
            PayerChoice::Withheld(format!(
                "the customer has no payment method, because the live worker has no payers: {PAYERS_ADVICE}"
            ))
        } else {
            PayerChoice::Configured
        }
    }

    /// Adds the invoice to the invoices that wait for a payment method, or removes it, as the
    /// outcome says.
    fn note_payer(&self, bill: Bill, outcome: &ChargeOutcome) {
        match outcome {
            ChargeOutcome::Postponed { .. } => self.without_payer.add(bill.invoice, bill.customer),
            ChargeOutcome::Declined { code, .. } if WRONG_PAYER_CODES.contains(&code.as_str()) => {
                self.without_payer.add(bill.invoice, bill.customer);
            }
            _ => self.without_payer.remove(&bill.invoice),
        }
    }
}

/// Releases the lease, unless the outcome has ended it or it is no longer valid. Only logs a
/// failure.
pub async fn end_lease(guard: LeaseGuard, outcome: &ChargeOutcome) {
    let invoice = guard.invoice_id().to_owned();
    if outcome.ended_the_lease() || !guard.is_valid() {
        guard.settled();
    } else if let Err(failure) = guard.release().await {
        tracing::info!(%invoice, %failure, "cannot release the lease; it ends after its TTL");
    }
}

/// Logs one line about the outcome. `took`: the time from the start of the charge until its outcome
/// was recorded.
fn log_outcome(invoice: &InvoiceId, outcome: &ChargeOutcome, took: Duration) {
    match outcome {
        ChargeOutcome::Charged {
            charged, status, ..
        } => {
            // billing-bench reads this line.
            let took_us = took.as_micros();
            tracing::debug!(%invoice, reference = %charged.reference, %status, took_us, "charged");
        }
        ChargeOutcome::Declined {
            code,
            reason,
            status,
        } => {
            let reason = reason.as_ref().map_or("", |reason| reason.as_str());
            match refusal_kind(code.as_str(), true) {
                RefusalKind::Bank => tracing::info!(%invoice, %code, reason, %status, "declined"),
                _ => tracing::info!(%invoice, %code, reason, %status, "rejected by the provider"),
            }
        }
        ChargeOutcome::Postponed { why } => tracing::warn!(%invoice, %why, "cannot be charged yet"),
        ChargeOutcome::NotHandled { why, .. } => {
            tracing::info!(%invoice, %why, "not charged; a worker tries again later");
        }
        ChargeOutcome::Pending { status } => {
            tracing::info!(%invoice, %status, "the provider is processing the payment");
        }
        ChargeOutcome::NothingFound { status } => {
            tracing::info!(%invoice, %status, "the provider has no charge for this attempt");
        }
        ChargeOutcome::ObjectCancelled { status } => {
            tracing::info!(%invoice, %status, "the payment was cancelled at the provider");
        }
        ChargeOutcome::InDoubt { why, .. } => tracing::warn!(%invoice, %why, "outcome unknown"),
        ChargeOutcome::LeaseLost => tracing::warn!(%invoice, "lease lost; nothing more is sent"),
        ChargeOutcome::Refused(rejection) => tracing::warn!(%invoice, %rejection, "charge refused"),
        ChargeOutcome::NotBegun(failure) => {
            tracing::warn!(%invoice, %failure, "cannot begin the charge")
        }
        ChargeOutcome::ChargedUnsettled { charged, failure } => {
            tracing::error!(%invoice, reference = %charged.reference, %failure, "charged, but not recorded in the ledger");
        }
    }
}
