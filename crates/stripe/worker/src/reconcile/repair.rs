//! Carries out the repairs of `--fix`. Moves no money. An interruption leaves no invoice chargeable
//! that was not before.

use std::num::TryFromIntError;
use std::time::Duration;

use anyhow::Context;
use billing_client::{AcquireOptions, Client, Failure, LeaseGuard, Rejection, v1};
use billing_explain::prose::{HOLD_REASON, held_payment};
use billing_gate::{BooksError, Closed, EventError, Gate};
use billing_source::{Debt, RowState, Source};
use billing_types::limits::TTL_MS_MIN;
use billing_types::{
    AttemptNumber, CustomerId, IdempotencyKey, InvoiceId, LostChange, LostChangeKind, ObjectId,
    OutOfBounds, Reference,
};

use super::case::{ChargeWithReturns, InvoiceCase};
use super::judge::{HOLD_FOR, InvoiceJudge, RepairAction};
use super::ledger::ComparedInvoice;
use crate::source::error::SourceError;
use crate::source::objects::close_recorded_object;
use crate::source::rows;

const HOLDER: &str = "reconcile";
const LEASE_TTL: Duration = Duration::from_secs(30);

/// Why a repair was not made.
#[derive(Debug, thiserror::Error)]
enum RepairError {
    #[error(transparent)]
    Cluster(#[from] Failure),
    /// The gate has not recorded the payment, or only a part of it.
    #[error(transparent)]
    NotRecorded(#[from] EventError),
    #[error(transparent)]
    Provider(#[from] BooksError),
    #[error(transparent)]
    Source(#[from] SourceError),
    /// An id or a number that the ledger would not accept.
    #[error(transparent)]
    OutOfBounds(#[from] OutOfBounds),
    /// An amount or a time that does not fit its field in a request.
    #[error(transparent)]
    Overflow(#[from] TryFromIntError),
}

impl RepairError {
    /// Whether the error may concern only this invoice, so that the others are still repaired.
    fn is_refusal(&self) -> bool {
        match self {
            RepairError::Cluster(failure) | RepairError::Source(SourceError::Cluster(failure)) => {
                matches!(failure, Failure::Rejected(_))
            }
            RepairError::NotRecorded(_) => true,
            RepairError::Provider(_)
            | RepairError::Source(_)
            | RepairError::OutOfBounds(_)
            | RepairError::Overflow(_) => false,
        }
    }
}

/// Repairs one invoice.
pub struct Repairer<'a> {
    pub client: &'a Client,
    pub gate: &'a Gate,
    pub source: Option<&'a Source>,
    pub judge: &'a InvoiceJudge,
    pub id: &'a InvoiceId,
    pub case: &'a InvoiceCase,
}

impl Repairer<'_> {
    /// Makes one repair. Only logs a refusal, because the next comparison shows the remaining
    /// differences. Any other error ends the reconciliation.
    pub async fn apply(&self, action: &RepairAction<'_>) -> anyhow::Result<()> {
        let invoice = self.id;
        let client = self.client;
        let done = match action {
            RepairAction::Record(known) => self.record(known).await,
            RepairAction::RecordFailures => self
                .gate
                .record_failures(client, invoice, self.case.ledger.message())
                .await
                .map(drop)
                .map_err(Into::into),
            RepairAction::ReportLostChange(change) => {
                let report = v1::ReportLostChangeRequest::new(invoice.as_str(), change);
                client
                    .report_lost_change(report)
                    .await
                    .map(drop)
                    .map_err(Into::into)
            }
            RepairAction::CloseObject => self.close_object().await,
            RepairAction::CancelStray(id) => self
                .gate
                .cancel_stray_object(id)
                .await
                .map(drop)
                .map_err(Into::into),
            RepairAction::Hold(known) => self.hold(known).await,
            RepairAction::EndHold => self.end_hold().await,
        };
        match done {
            Err(error) if error.is_refusal() => {
                tracing::warn!(%invoice, "not fixed: {error}");
                Ok(())
            }
            done => done.with_context(|| {
                format!("cannot fix {invoice}; it is safe to run the command again")
            }),
        }
    }

    /// Records the charge with its refunds and disputes. If the ledger lacks the invoice, first
    /// submits its row, or else lets the payment wait for its debt.
    async fn record(&self, known: &ChargeWithReturns) -> Result<(), RepairError> {
        let charge = &known.charge;
        let ledger = &self.case.ledger;
        if ledger.bill.is_none()
            && !self.case.is_of_open_attempt(charge)
            && !ledger.has_struck(charge)
        {
            // After a payment of ours, the row is submitted only later. The ledger then takes an
            // uncovered rest for a lost transfer or credit note (a gap), and does not charge it.
            let was_charged = self
                .case
                .charges
                .iter()
                .any(|other| self.judge.is_ours(other) && !other.is_pending());
            if was_charged || !self.submit_row(known).await? {
                self.record_before_debt(known).await?;
            }
        }
        let gate = self.gate;
        let client = self.client;
        let payer = known.payer.clone();
        gate.record_charge(
            client,
            self.id,
            charge,
            &known.returns,
            &known.paid_by,
            payer,
        )
        .await?;
        if self.case.is_unknown_debit(known) {
            let entry = ledger.entry_of(charge);
            let id = entry.map_or(charge.reference(), |entry| &entry.entry_id);
            let news = v1::PaymentNews::IsDebit;
            let report = v1::ReportOnPaymentRequest::new(self.id.as_str(), id, news);
            client.report_on_payment(report).await?;
        }
        Ok(())
    }

    /// Brings the invoice in step with its row: tells the ledger what the row asks for, and which
    /// payments it has subtracted. Does nothing without a source.
    pub async fn report_row(&self) -> anyhow::Result<()> {
        let Some(source) = self.source else {
            return Ok(());
        };
        rows::report(self.client, source, self.gate, &[self.id.as_str()]).await
    }

    /// Submits the invoice from its row, so that the payment has something to pay. False: no row of
    /// this customer is open.
    async fn submit_row(&self, known: &ChargeWithReturns) -> Result<bool, SourceError> {
        let Some(source) = self.source else {
            return Ok(false);
        };
        let mut rows = source.rows(&[self.id.as_str()]).await?;
        // The application may have opened the row after a refund of our payment.
        let has_ours = self
            .case
            .charges
            .iter()
            .any(|other| other.charge.idempotency_key.is_some());
        rows.retain(|row| {
            let is_payer = |debt: &Debt| {
                let listed = self.gate.id_at_provider(debt.customer.as_str());
                let at_provider = row.provider_customer.clone().or(listed).unwrap_or_default();
                known
                    .paid_by
                    .is_among(&[debt.customer.as_str(), &at_provider])
            };
            row.debt.as_ref().is_ok_and(is_payer) && !(has_ours && row.state == RowState::Paid)
        });
        let submitted = rows::submit(self.client, source, rows).await?;
        // The invoice gets its total before the payment can finish it.
        if !submitted.is_empty() && source.config().has_total() {
            self.report_row().await?;
        }
        Ok(!submitted.is_empty())
    }

    /// Records a payment that waits for the statement of its debt.
    async fn record_before_debt(&self, known: &ChargeWithReturns) -> Result<(), RepairError> {
        let charge = &known.charge;
        let kind = v1::EntryKind::Payment;
        let id = self.case.ledger.id_of(charge).unwrap_or(charge.reference());
        let mut entry = v1::RecordEntryRequest::new(self.id.as_str(), id, kind);
        let mut awaited = awaited(known);
        if self.judge.is_ours(known) {
            entry.idempotency_key = charge.idempotency_key.as_deref().unwrap_or("").to_owned();
            // An open row without a fence may be another debt, so its report must lead to a REVIEW.
            // Awaiting another owner does that. For example, we charged 80, and a restored database
            // has given the id to the customer's next 80.
            if self
                .case
                .row
                .iter()
                .any(|row| row.owed && row.fence.is_none())
            {
                awaited.set_owner(v1::Owner::Api);
            }
        }
        entry.awaited = Some(awaited);
        let paid_by = known.payer.news(self.case.ledger.message(), charge);
        entry.paid_by = paid_by.map(Into::into);
        entry.amount_minor = charge.amount_minor.try_into()?;
        entry.currency = charge.currency.to_string();
        entry.at.get_or_insert_default().seconds = charge.created.try_into()?;
        entry.test = !self.judge.live;
        self.client.record_entry(entry).await?;
        Ok(())
    }

    /// Cancels the object that the ledger has recorded.
    async fn close_object(&self) -> Result<(), RepairError> {
        let ledger = &self.case.ledger;
        let invoice = self.id;
        let recorded = ledger.recorded_object().map_or("", ObjectId::as_str);
        let last_key = IdempotencyKey {
            ledger: self.judge.ledger.ledger_id.parse()?,
            number: AttemptNumber::new(ledger.attempts.max(1).into())?,
            invoice: invoice.clone(),
        };
        let closed = close_recorded_object(self.client, self.gate, &last_key, recorded).await?;
        if let Closed::NotYet(why) = closed {
            tracing::warn!(%invoice, "not fixed: {why}");
        }
        Ok(())
    }

    /// Keeps workers from charging beside a running payment. Gives the payment to the open attempt,
    /// whose next lease holder looks it up. Without an open attempt, postpones the invoice, even if
    /// its debt is not stated.
    async fn hold(&self, known: &ChargeWithReturns) -> Result<(), RepairError> {
        let client = self.client;
        let id = self.id.as_str();
        let payment = known.charge.reference();
        let lease = self.acquire().await?;
        if lease.open_attempt().is_some() {
            if known.charge.object.is_some() {
                client
                    .attach_provider_object(id, lease.token(), payment)
                    .await?;
            }
        } else {
            if self.case.ledger.bill.is_none() {
                self.submit_row(known).await?;
            }
            let mut hold = v1::HoldInvoiceRequest::default();
            let postpone = hold.postpone.get_or_insert_default();
            postpone.invoice_id = id.to_owned();
            postpone.token = lease.token().0;
            postpone.retry_in_ms = HOLD_FOR.as_millis().try_into()?;
            postpone.reason = format!(
                "{HOLD_REASON}: {payment}. `billing-worker reconcile --fix --since 30d` records its outcome"
            );
            hold.set_stop_reason(v1::StopReason::PaymentRunning);
            hold.awaited = Some(awaited(known));
            client.hold_invoice(hold).await?;
        }
        lease.release().await?;
        Ok(())
    }

    /// Ends the wait for a debit. If the bank has refused it, first asks an operator, because
    /// a debit may be presented only a few times. The first run after the answer ends the wait.
    async fn end_hold(&self) -> Result<(), RepairError> {
        let id = self.id.as_str();
        if let Some(debit) = held_payment(&self.case.ledger.reason)
            && self.gate.has_failed(debit).await?
        {
            let change = LostChange {
                reference: Reference::new(debit)?,
                kind: LostChangeKind::DebitRefused,
            };
            let report = v1::ReportLostChangeRequest::new(id, &change);
            if self.client.report_lost_change(report).await? == v1::InvoiceStatus::Review {
                return Ok(());
            }
        }
        let reason = "the payment from before the restore has failed";
        self.client.retry_waiting_invoice(id, reason).await?;
        Ok(())
    }

    /// Acquires the invoice's lease. Waits while a restored ledger grants none.
    async fn acquire(&self) -> Result<LeaseGuard, Failure> {
        let shortest = Duration::from_millis(TTL_MS_MIN);
        let mut ttl = LEASE_TTL;
        loop {
            let options = AcquireOptions::default().ttl(ttl);
            match self.client.acquire(self.id.as_str(), HOLDER, options).await {
                Err(Failure::Rejected(Rejection::GrantsNotYet { in_ms })) => {
                    tracing::info!(invoice = %self.id, "waiting {}s for the first lease", in_ms.div_ceil(1_000));
                    self.client
                        .env()
                        .clock
                        .sleep(Duration::from_millis(in_ms))
                        .await;
                }
                // The cluster has a lower --ttl-max.
                Err(Failure::Rejected(Rejection::InvalidArgument { .. })) if ttl > shortest => {
                    ttl = shortest.max(ttl / 2);
                }
                acquired => return acquired,
            }
        }
    }
}

/// Returns the debt that a payment waits for: one of the customer whom the charge names, from any
/// owner.
fn awaited(known: &ChargeWithReturns) -> v1::Awaited {
    let customer = known
        .charge
        .customer
        .as_ref()
        .map_or("", CustomerId::as_str);
    let mut awaited = v1::Awaited::new(v1::Owner::Unspecified, customer);
    awaited.provider_customer_id = known.paid_by.at_provider().unwrap_or_default().to_owned();
    awaited
}
