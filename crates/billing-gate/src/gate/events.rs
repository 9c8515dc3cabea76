//! Records what a webhook event proves. Never sends a charge, and remembers no event: each step can
//! be repeated, in any order and by any worker. See docs/internals/providers.md#webhooks.

use std::sync::Arc;
use std::time::Duration;

use billing_client::{AcquireOptions, Client};
use billing_core::{Charged, FencingToken, ObjectId, Outcome as Settlement, Rejection};
use billing_proto::Failure;
use billing_proto::v1::{GetInvoiceResponse, InvoiceStatus};

use super::{ChargeJob, Finding, Gate};
use crate::client::bill_of;
use crate::payers::Payer;
use crate::port::{Account, Attempt};
use crate::provider::{CallContext, ProviderAnswer, SafeCall};
use crate::webhooks::{
    Event, EventError, LostDispute, PaymentChange, Receipt, ReportedPayment, WebhookSecrets,
};

const NOT_OURS: Receipt = Receipt::Ignored("the payment does not belong to this ledger");
const KNOWN: Receipt = Receipt::Ignored("the ledger has recorded this already");
const STRUCK: Receipt = Receipt::Ignored("the payment was struck");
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

fn try_later(why: impl ToString) -> EventError {
    EventError::TryLater(why.to_string())
}

impl EventRecorder {
    /// Handles one delivery. `signature` is the header that [`Gate::webhook_sender`] names. Safe to
    /// cancel.
    pub async fn receive(&self, signature: &str, body: &[u8]) -> Result<Receipt, EventError> {
        let Some(format) = self.gate.provider.webhooks() else {
            let why = "the gate reads no events of this provider";
            return Err(EventError::Unusable(why.to_owned()));
        };
        let now_s = self.gate.env.clock.wall_ms() / 1_000;
        format.verify(&self.secrets, signature, body, now_s)?;
        let Event {
            id,
            kind,
            live,
            change,
        } = format.read(body).map_err(EventError::Unusable)?;
        if live != self.gate.is_live() {
            let mode = if live { "live" } else { "test" };
            let why = format!("it is in {mode} mode, and the worker is not");
            return Err(EventError::Unusable(why));
        }
        let Some(change) = change.map_err(EventError::Unusable)? else {
            return Ok(Receipt::Ignored("the event changes no invoice"));
        };
        let payment = match &change {
            PaymentChange::Succeeded(payment)
            | PaymentChange::Failed(payment)
            | PaymentChange::Cancelled(payment) => Some(payment.clone()),
            PaymentChange::Returned(dispute) => self.look_up(&dispute.payment).await?,
        };
        let Some(payment) = payment else {
            return Ok(NOT_OURS);
        };
        let receipt = self.record(&change, &payment).await?;
        let invoice = payment.invoice;
        match receipt {
            Receipt::Recorded => tracing::info!(%invoice, id, kind, "webhook recorded"),
            Receipt::Ignored(why) => tracing::debug!(%invoice, id, kind, why, "webhook ignored"),
        }
        Ok(receipt)
    }

    async fn record(
        &self,
        change: &PaymentChange,
        payment: &ReportedPayment,
    ) -> Result<Receipt, EventError> {
        let id = payment.invoice.as_str();
        let invoice = match self.client.get_invoice(id, false).await {
            // A restore may have lost the invoice. The ledger still records a payment with its key.
            Err(Failure::Rejected(Rejection::NotFound { .. })) => GetInvoiceResponse::default(),
            read => read?,
        };
        if !self.gate.is_live() && invoice.last_terms.as_ref().is_some_and(|terms| terms.live) {
            return Ok(Receipt::Ignored("the invoice is charged in live mode"));
        }
        match change {
            PaymentChange::Returned(dispute) => self.returned(dispute, payment, &invoice).await,
            _ if lists(&invoice.struck_references, payment) => Ok(STRUCK),
            PaymentChange::Succeeded(_) => self.succeeded(payment, &invoice).await,
            PaymentChange::Failed(_) => self.failed(payment, &invoice).await,
            PaymentChange::Cancelled(_) => {
                let object = payment.id.clone();
                let cancelled = Settlement::Cancelled { object };
                self.settle(payment, &invoice, cancelled).await
            }
        }
    }

    async fn succeeded(
        &self,
        payment: &ReportedPayment,
        invoice: &GetInvoiceResponse,
    ) -> Result<Receipt, EventError> {
        if lists(&invoice.charge_references, payment) {
            return Ok(KNOWN);
        }
        let charged = charge_of(payment)?;
        if self
            .completed_by_customer(payment, &charged, invoice)
            .await?
        {
            let (id, reference) = (payment.invoice.as_str(), payment.id.as_str());
            match self.client.mark_invoice_paid(id, reference).await {
                Ok(_) => return Ok(Receipt::Recorded),
                // The invoice has changed since it was read.
                Err(Failure::Rejected(_)) => {}
                Err(failure) => return Err(failure.into()),
            }
        }
        self.settle(payment, invoice, Settlement::Charged(charged))
            .await
    }

    /// Whether our object paid the invoice after its attempt had ended, as with 3-D Secure.
    /// SettleCharge would put such an invoice into REVIEW. MarkInvoicePaid checks neither the key
    /// nor the amount, so this function does.
    async fn completed_by_customer(
        &self,
        payment: &ReportedPayment,
        charged: &Charged,
        invoice: &GetInvoiceResponse,
    ) -> Result<bool, EventError> {
        use InvoiceStatus::{Failed, Pending, Processing};
        let (Some(key), Some(Ok(bill))) = (&payment.key, invoice.invoice.as_ref().map(bill_of))
        else {
            return Ok(false);
        };
        let pays = self.gate.config.profile.single_use_object
            && matches!(invoice.status(), Failed | Pending | Processing)
            && key.number.get() <= invoice.attempts
            && (charged.amount, charged.currency) == (Some(bill.amount), Some(bill.currency));
        if !pays || self.client.status().await?.ledger_id != key.ledger.as_str() {
            return Ok(false);
        }
        // MarkInvoicePaid restores a struck payment, and another worker may be striking this one.
        let current = self.look_up(&payment.id).await?;
        Ok(current.is_some_and(|current| current.uncontested))
    }

    /// The event proves nothing, because it may be about an earlier attempt on the same object. So
    /// this asks the provider, under a lease that keeps the next attempt from beginning meanwhile.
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
        if invoice.lease.is_some() {
            // The holder may have seen the payment before it failed.
            return Err(try_later("a worker is charging the invoice"));
        }
        if invoice.status() != InvoiceStatus::Waiting {
            return Ok(NOT_WAITING); // The next holder looks up an attempt that is in doubt.
        }
        let bill = bill_of(bill).map_err(try_later)?;
        let params = self.gate.provider.params(&bill, &Payer::NONE);
        let params = params.map_err(|refusal| try_later(refusal.code))?;
        let options = AcquireOptions::default().ttl(self.lease_ttl);
        let id = bill.invoice.as_str();
        // Dropping the guard releases the lease, and the invoice goes on waiting.
        let lease = self.client.acquire(id, &self.holder, options).await?;
        if lease.open_attempt().map(|leased| leased.number) != Some(open.number) {
            return Ok(NOT_WAITING);
        }
        let job = ChargeJob::without_sends(&self.client, &lease, &bill, &params, &attempt);
        let finding = match attempt.object {
            Some(_) if attempt.withdrawn => self.gate.cancel_object(&attempt, job.context()).await,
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
            | Finding::Charged(_)
            | Finding::ChargedEarlier(_)
            | Finding::ChargedTwice { .. } => {
                if !self.gate.settle(&job, finding).await.ended_the_lease() {
                    return Err(try_later("the cluster did not confirm the outcome"));
                }
                lease.settled();
                Ok(Receipt::Recorded)
            }
        }
    }

    async fn returned(
        &self,
        dispute: &LostDispute,
        payment: &ReportedPayment,
        invoice: &GetInvoiceResponse,
    ) -> Result<Receipt, EventError> {
        let (recorded, struck) = (&invoice.charge_references, &invoice.struck_references);
        let (id, evidence) = (payment.invoice.as_str(), &dispute.evidence);
        let in_full = dispute.amount >= payment.amount;
        let strike = |reference: ObjectId| async move {
            self.client
                .strike_payment(id, reference.as_str(), evidence)
                .await?;
            tracing::warn!(invoice = %id, %reference, evidence, "payment struck");
            Ok::<_, EventError>(Receipt::Recorded)
        };
        let by_charge = match &payment.charge {
            Some(charge) if in_full && names(recorded, charge) => {
                Some(strike(charge.clone()).await?)
            }
            Some(_) | None => None,
        };
        if names(struck, &payment.id) {
            return Ok(by_charge.unwrap_or(STRUCK));
        }
        // The ledger can only strike a recorded id. An object must be struck under its own id too,
        // or the next attempt would reuse it and find that it has succeeded.
        let known = lists(recorded, payment) || lists(struck, payment);
        if !known || (in_full && !names(recorded, &payment.id)) {
            let charged = Settlement::Charged(charge_of(payment)?);
            if let ignored @ Receipt::Ignored(_) = self.settle(payment, invoice, charged).await? {
                return Ok(by_charge.unwrap_or(ignored));
            }
        }
        if !in_full {
            // After a strike, a retry would charge the remaining part a second time.
            let why = "only a part was taken back, so the payment stays recorded";
            tracing::warn!(invoice = %id, reference = %payment.id, evidence, "{why}");
            return Ok(Receipt::Ignored(why));
        }
        strike(payment.id.clone()).await
    }

    /// Reports a final state of the payment. That needs no lease.
    async fn settle(
        &self,
        payment: &ReportedPayment,
        invoice: &GetInvoiceResponse,
        settlement: Settlement,
    ) -> Result<Receipt, EventError> {
        let key = match (&invoice.open_attempt, &payment.key) {
            (Some(open), _) if open.provider_object == payment.id.as_str() => {
                open.idempotency_key.clone()
            }
            (_, Some(key)) => key.to_string(),
            (_, None) => return Ok(NOT_OURS),
        };
        let (id, token) = (payment.invoice.as_str(), FencingToken::NONE);
        match self
            .client
            .settle_charge(id, token, &key, &settlement)
            .await
        {
            Ok(status) => {
                if status == InvoiceStatus::Review {
                    tracing::warn!(invoice = %id, payment = %payment.id, "the invoice is in REVIEW");
                }
                Ok(Receipt::Recorded)
            }
            Err(Failure::Rejected(Rejection::ForeignKey { .. } | Rejection::NotFound { .. })) => {
                Ok(NOT_OURS)
            }
            Err(Failure::Rejected(
                Rejection::OtherObject { .. } | Rejection::ChargeRecorded { .. },
            )) => Ok(NOT_WAITING),
            Err(failure) => Err(failure.into()),
        }
    }

    /// None: our account has no such payment, or it names no invoice.
    async fn look_up(&self, payment: &ObjectId) -> Result<Option<ReportedPayment>, EventError> {
        let (call, context) = (SafeCall::Describe(payment), CallContext::NO_CHARGE);
        let reply = self.gate.send_without_lease(call, context).await;
        match reply.map_err(|obstacle| try_later(obstacle.why))?.answer {
            ProviderAnswer::Described(payment) => Ok(Some(*payment)),
            ProviderAnswer::NothingFound => Ok(None),
            other => Err(try_later(format!("cannot look up {payment}: {other:?}"))),
        }
    }
}

/// Whether `references` has the payment under either of its ids.
fn lists(references: &[String], payment: &ReportedPayment) -> bool {
    names(references, &payment.id) || payment.charge.iter().any(|id| names(references, id))
}

fn names(references: &[String], id: &ObjectId) -> bool {
    references.iter().any(|known| known == id.as_str())
}

fn charge_of(payment: &ReportedPayment) -> Result<Charged, EventError> {
    let charged = payment.charged.clone();
    charged.ok_or_else(|| EventError::Unusable(format!("{} has not succeeded", payment.id)))
}
