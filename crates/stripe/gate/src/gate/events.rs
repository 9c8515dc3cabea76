//! Records what a webhook event proves. Never sends a charge, and remembers no event: each step can
//! be repeated, in any order and by any worker. See docs/stripe/internals/providers.md#webhooks.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use billing_client::{AcquireOptions, Client};
use billing_proto::Failure;
use billing_proto::v1::{GetInvoiceResponse, InvoiceBalance, InvoiceStatus};
use billing_types::{AttemptOutcome, FencingToken, ObjectId, Rejection, rule};
use futures::TryStreamExt;

use super::entries::IgnoreReason;
use super::invoice_matching::KnownInvoices;
use super::{ChargeJob, Finding, Gate, is_customer_attempt};
use crate::client::bill_of;
use crate::port::{Account, Attempt, ModeConflict, read_or_empty};
use crate::provider::ChargeParams;
use crate::recorded::{entries, is_provable_transfer, is_unconfirmed_payment};
use crate::webhooks::{
    Event, EventContent, EventError, PaymentChange, Receipt, ReportedPayment, RowPayers,
    WebhookSecrets, try_later,
};

const NO_CHANGE: Receipt = Receipt::Ignored("the event changes no invoice");
const NOT_WAITING: Receipt = Receipt::Ignored("the invoice does not wait for this payment");

/// Verifies the events of a gate's provider account, and records them in the ledger.
pub struct EventRecorder {
    pub gate: Arc<Gate>,
    pub client: Client,
    pub secrets: WebhookSecrets,
    /// The holder of the lease under which a failed payment is looked up.
    pub holder: String,
    /// The TTL of that lease.
    pub lease_ttl: Duration,
}

impl EventRecorder {
    /// Verifies one webhook event, and records in the ledger the fact that the event proves: a
    /// payment, a refund, a dispute, a failure or a cancellation. `signature` is the value of the
    /// header that [`Gate::webhook_sender`] names. The future is safe to drop.
    ///
    /// Reads the object of a thin event from the provider, and the payment's current state where
    /// the event may be out of date. For a failure it does so under the invoice's lease. Refuses an
    /// event of the other mode, live or test. Returns `TryLater` while the cluster does not allow
    /// charges.
    pub async fn receive(&self, signature: &str, body: &[u8]) -> Result<Receipt, EventError> {
        self.receive_with(signature, body, None).await
    }

    /// Handles an event as [`EventRecorder::receive`] does. `rows` can also tell an invoice's payer
    /// from the merchant's SQL table.
    pub async fn receive_with(
        &self,
        signature: &str,
        body: &[u8],
        rows: Option<&dyn RowPayers>,
    ) -> Result<Receipt, EventError> {
        let Some(format) = self.gate.provider.webhooks() else {
            let why = "the gate reads no events of this provider";
            return Err(EventError::Unusable(why.to_owned()));
        };
        let now_s = self.gate.env.clock.wall_ms() / 1_000;
        format.verify(&self.secrets, signature, body, now_s)?;
        self.gate.note_updated_customer(format, body);
        let Event {
            id,
            kind,
            live,
            content,
        } = format.read(body).map_err(EventError::Unusable)?;
        if ModeConflict::between(self.gate.is_live(), live).is_some() {
            let mode = if live { "live" } else { "test" };
            let why = format!("it is in {mode} mode, and the worker is not");
            return Err(EventError::Unusable(why));
        }
        let Some(content) = content.map_err(EventError::Unusable)? else {
            return Ok(NO_CHANGE);
        };
        // Refuse events while a restored cluster does not allow charges. The provider repeats the
        // event, and by then the ledger may have its invoice again.
        if !self.client.ledger(false).await?.charges_allowed && rule!(WorkerWaitsForAllowCharges) {
            return Err(try_later("the cluster does not allow charges yet"));
        }
        let change = match content {
            EventContent::Snapshot(change) => change,
            EventContent::Thin(object) => {
                if object.is_success && self.has_own_payment(&object.id).await {
                    return Ok(IgnoreReason::Known.receipt());
                }
                match self.gate.read_related(object).await.map_err(try_later)? {
                    Some(change) => change,
                    None => return Ok(NO_CHANGE),
                }
            }
        };
        let (payment, receipt) = match &change {
            PaymentChange::Returned(charge) => {
                let recorded = self
                    .gate
                    .record_payment_with(&self.client, charge.as_str(), rows);
                (charge, recorded.await?)
            }
            PaymentChange::Succeeded(payment)
            | PaymentChange::Failed(payment)
            | PaymentChange::Cancelled(payment) => {
                (&payment.id, self.record(&change, payment, rows).await?)
            }
        };
        match receipt {
            Receipt::Recorded => tracing::info!(%payment, id, kind, "webhook recorded"),
            Receipt::Ignored(why) => tracing::debug!(%payment, id, kind, why, "webhook ignored"),
        }
        Ok(receipt)
    }

    /// Whether a gate has recorded this payment as the result of an attempt. Its thin event then
    /// costs no request to the provider. False if the cluster does not say.
    async fn has_own_payment(&self, payment: &ObjectId) -> bool {
        let mut invoices = pin!(self.client.find_invoices(payment.as_str(), ""));
        let Ok(Some(GetInvoiceResponse {
            invoice: Some(invoice),
            ..
        })) = invoices.try_next().await
        else {
            return false;
        };
        let recorded = self.client.get_balance(&invoice.invoice_id, false).await;
        recorded.is_ok_and(|recorded| {
            entries(&recorded).any(|entry| {
                entry.entry_id == payment.as_str() && entry.own && !entry.is_typed && !entry.struck
            })
        })
    }

    async fn record(
        &self,
        change: &PaymentChange,
        payment: &ReportedPayment,
        rows: Option<&dyn RowPayers>,
    ) -> Result<Receipt, EventError> {
        // A restore may have lost the invoice. The ledger still records a payment with its key.
        let recorded = read_or_empty(&self.client, &payment.invoice).await?;
        let invoice = recorded.invoice.clone().unwrap_or_default();
        if self.gate.is_other_mode(&invoice) {
            return Ok(IgnoreReason::Live.receipt());
        }
        if lists(&invoice.struck_references, payment) && !is_typed_as_transfer(&recorded, payment) {
            return Ok(IgnoreReason::Struck.receipt());
        }
        let of_attempt = match change {
            PaymentChange::Succeeded(_) | PaymentChange::Returned(_) => {
                return self.succeeded(payment, &recorded, rows).await;
            }
            PaymentChange::Failed(_) => self.failed(payment, &invoice).await?,
            PaymentChange::Cancelled(_) => self.cancelled(payment, &invoice).await?,
        };
        // An operator may have ended the attempt while its debit was running.
        let failures = self
            .gate
            .record_failures(&self.client, &payment.invoice, &recorded);
        Ok(match failures.await? {
            Receipt::Recorded => Receipt::Recorded,
            Receipt::Ignored(_) => of_attempt,
        })
    }

    /// Records a payment that an event reports as succeeded. Reads its current state from the
    /// provider, because the event may be older than a refund or a dispute.
    async fn succeeded(
        &self,
        payment: &ReportedPayment,
        recorded: &InvoiceBalance,
        rows: Option<&dyn RowPayers>,
    ) -> Result<Receipt, EventError> {
        // Most events are about a payment that the ledger has, and cost no request. Refunds and
        // disputes have events of their own.
        let mut invoice = recorded.invoice.iter();
        if invoice.any(|invoice| lists(&invoice.charge_references, payment))
            && !entries(recorded).any(is_unconfirmed_payment)
            && !is_typed_as_transfer(recorded, payment)
        {
            return Ok(IgnoreReason::Known.receipt());
        }
        let named = payment.invoice.as_str();
        let known = KnownInvoices::read(&self.client, &[named]).await?;
        let is_known = known.target(named, payment.id.as_str()).is_some();
        let may_be_known = is_known || payment.second_invoice.is_some() || payment.is_instalment;
        if payment.key.is_none() && !(may_be_known && rule!(OutsidePaymentsRecorded)) {
            return Ok(IgnoreReason::NotOurs.receipt());
        }
        let recorded = self
            .gate
            .record_payment_with(&self.client, payment.id.as_str(), rows);
        recorded.await
    }

    /// Looks up a payment that an event reports as failed, and reports its current state to the
    /// ledger.
    ///
    /// The event itself proves nothing, because it may be about an earlier attempt on the same
    /// payment object. The look-up runs under a lease, which keeps the next attempt from beginning
    /// meanwhile.
    async fn failed(
        &self,
        payment: &ReportedPayment,
        invoice: &GetInvoiceResponse,
    ) -> Result<Receipt, EventError> {
        let (Some(open), Some(bill)) = (&invoice.open_attempt, &invoice.invoice) else {
            return Ok(NOT_WAITING);
        };
        let attempt = Attempt::try_from(open).map_err(try_later)?;
        let same_payment = match &attempt.object {
            Some(object) => *object == payment.id,
            None => payment.key.as_ref() == Some(&attempt.key),
        };
        if !same_payment || attempt.account != Some(Account::from(&self.gate.terms)) {
            return Ok(NOT_WAITING);
        }
        if is_customer_attempt(open) && !attempt.withdrawn {
            return Ok(Receipt::Ignored(
                "the customer may try another payment method",
            ));
        }
        if invoice.lease.is_some() {
            // The holder may have seen the payment before it failed.
            return Err(try_later("a worker is charging the invoice"));
        }
        if invoice.status() != InvoiceStatus::Waiting {
            return Ok(NOT_WAITING); // The next holder looks up an attempt that is in doubt.
        }
        let bill = bill_of(bill).map_err(try_later)?;
        let params = ChargeParams::of_any_amount(&bill);
        let options = AcquireOptions::default().ttl(self.lease_ttl);
        let id = bill.invoice.as_str();
        // Dropping the guard releases the lease, and the invoice goes on waiting.
        let lease = self.client.acquire(id, &self.holder, options).await?;
        if lease.open_attempt().map(|leased| leased.number) != Some(open.number) {
            return Ok(NOT_WAITING);
        }
        let job = ChargeJob::without_sends(&self.client, &lease, &bill, &params, &attempt);
        let finding = match attempt.object {
            _ if attempt.withdrawn => self.gate.continue_withdrawn(&job).await,
            Some(_) => self.gate.look_up_recorded(&attempt, job.context()).await,
            None => self.gate.look_up_key(&attempt, job.context()).await,
        };
        match finding {
            Finding::Processing if attempt.object.is_some() => {
                lease.release().await?;
                Ok(Receipt::Ignored("a later attempt is being processed"))
            }
            // The search for a key lags.
            Finding::Processing | Finding::NothingFound | Finding::LeaseLost => {
                Err(try_later("the provider does not show the failure yet"))
            }
            Finding::Unclear(why) => Err(try_later(why)),
            Finding::NotHandled(obstacle, _) => Err(try_later(obstacle.why)),
            // This attempt's payment was being processed, so a decline belongs to this attempt.
            Finding::Confirmable(_)
            | Finding::Refused(..)
            | Finding::Cancelled(_)
            | Finding::AwaitsCustomer(..)
            | Finding::AwaitsTransfer(..)
            | Finding::JustCharged(_)
            | Finding::Charged(_)
            | Finding::ChargedEarlier(_)
            | Finding::Adopted(..)
            | Finding::AfterCancellation(..)
            | Finding::AfterOtherPayment(..)
            | Finding::ChargedTwice { .. } => {
                if !self.gate.settle(&job, finding).await.ended_the_lease() {
                    return Err(try_later("the cluster did not confirm the outcome"));
                }
                lease.settled();
                Ok(Receipt::Recorded)
            }
        }
    }

    /// Reports to the ledger that a payment object is cancelled. That needs no lease, because a
    /// cancellation is final.
    ///
    /// Leaves an attempt without an answer to its lease holder. That gate may have cancelled the
    /// object itself, after an error that hid a decline or that must use up no retry.
    async fn cancelled(
        &self,
        payment: &ReportedPayment,
        invoice: &GetInvoiceResponse,
    ) -> Result<Receipt, EventError> {
        let object = payment.id.clone();
        let settlement = AttemptOutcome::Cancelled { object };
        let key = match (&invoice.open_attempt, &payment.key) {
            (Some(open), _) if open.provider_object == payment.id.as_str() => {
                let is_unanswered = matches!(
                    invoice.status(),
                    InvoiceStatus::Charging | InvoiceStatus::InDoubt
                );
                if is_unanswered && !open.withdrawn && !is_customer_attempt(open) {
                    return Ok(Receipt::Ignored("a worker ends the attempt"));
                }
                let kept = self
                    .gate
                    .keep_decline(&self.client, &payment.invoice, &payment.id);
                kept.await.map_err(try_later)?;
                open.idempotency_key.clone()
            }
            (_, Some(key)) => key.to_string(),
            (_, None) => return Ok(IgnoreReason::NotOurs.receipt()),
        };
        let id = payment.invoice.as_str();
        let token = FencingToken::NONE;
        match self
            .client
            .settle_charge(id, token, &key, &settlement)
            .await
        {
            Ok(_) => Ok(Receipt::Recorded),
            Err(Failure::Rejected(Rejection::ForeignKey { .. } | Rejection::NotFound { .. })) => {
                Ok(IgnoreReason::NotOurs.receipt())
            }
            Err(Failure::Rejected(
                Rejection::OtherObject { .. } | Rejection::ChargeRecorded { .. },
            )) => Ok(NOT_WAITING),
            Err(failure) => Err(failure.into()),
        }
    }
}

fn lists(references: &[String], payment: &ReportedPayment) -> bool {
    references.iter().any(|known| known == payment.id.as_str())
}

/// Whether an operator has typed the payment's id as a transfer, which the payment now proves.
fn is_typed_as_transfer(recorded: &InvoiceBalance, payment: &ReportedPayment) -> bool {
    entries(recorded)
        .any(|entry| entry.entry_id == payment.id.as_str() && is_provable_transfer(entry))
}
