//! Implements the gate's `LedgerPort` and `HeldLease` with `billing-client`. If the cluster's reply
//! is unreadable, the outcome of the command is unknown.

use std::pin::pin;
use std::time::Duration;

use billing_client::{Begun, Client, LeaseGuard};
use billing_proto::v1::report_unpaid_request::Step;
use billing_proto::{Failure, convert, v1};
use billing_types::finding::Finding;
use billing_types::{
    AccountId, AmountMinor, AttemptOutcome, AuditRecord, Bill, CHAIN_START, DisputeStage,
    EntryKind, FencingToken, Fingerprint, IdempotencyKey, InvoiceId, InvoiceStatus, LowerDispute,
    ObjectId, OutOfBounds, PaymentNews, ProviderId, RecordCustomerPayment, RecordEntry,
    RecordMoney, Reference, Rejection, ReportDisputeStage, ReportOnPayment, ReportUnpaid,
    SubmitInvoice, Terms, UnpaidStep, WallTime,
};
use futures::TryStreamExt;
use tonic::Status;

use crate::port::{Account, Attempt, BegunAttempt, HeldLease, LedgerPort};

impl LedgerPort for Client {
    async fn begin(
        &self,
        invoice: &InvoiceId,
        token: FencingToken,
        terms: &Terms,
    ) -> Result<BegunAttempt, Failure> {
        let begun = self.begin_charge(invoice.as_str(), token, Some(terms.into()));
        begun_attempt(&begun.await?)
    }

    async fn begin_payment(
        &self,
        invoice: &InvoiceId,
        token: FencingToken,
        terms: &Terms,
        amount: AmountMinor,
    ) -> Result<BegunAttempt, Failure> {
        let id = invoice.as_str();
        let terms = Some(terms.into());
        begun_attempt(&Client::begin_payment(self, id, token, terms, amount.get()).await?)
    }

    async fn balance(&self, invoice: &InvoiceId) -> Result<v1::InvoiceBalance, Failure> {
        self.get_balance(invoice.as_str(), false).await
    }

    async fn balances(&self, invoices: &[InvoiceId]) -> Result<Vec<v1::InvoiceBalance>, Failure> {
        let ids: Vec<_> = invoices.iter().map(InvoiceId::as_str).collect();
        let read = self.get_balances(&ids, false).await?;
        Ok(read.into_iter().map(Option::unwrap_or_default).collect())
    }

    async fn history(&self, invoice: &InvoiceId) -> Result<Vec<AuditRecord>, Failure> {
        let sent = match self.get_invoice_history(invoice.as_str(), false).await {
            // The audit log no longer reaches back to the invoice.
            Err(Failure::Rejected(Rejection::NotFound { .. })) => Vec::new(),
            sent => sent?,
        };
        // Leaves out the kinds of records that a later release has added.
        let read =
            |record: &v1::AuditRecord| AuditRecord::from_canonical(&record.canonical, CHAIN_START);
        Ok(sent.iter().flat_map(read).collect())
    }

    async fn record(&self, entry: RecordEntry) -> Result<InvoiceStatus, Failure> {
        let status = self.record_entry(entry_request(&entry)).await?;
        convert::status_from_wire(status.into()).map_err(unreadable)
    }

    async fn record_money(&self, money: RecordMoney) -> Result<InvoiceStatus, Failure> {
        let request = money_request(&money);
        convert::status_from_wire(self.record_entry(request).await?.into()).map_err(unreadable)
    }

    async fn record_customer_payment(
        &self,
        report: RecordCustomerPayment,
    ) -> Result<InvoiceStatus, Failure> {
        let mut request = money_request(&report.money);
        request.paid_by = Some((&report.paid_by).into());
        convert::status_from_wire(self.record_entry(request).await?.into()).map_err(unreadable)
    }

    async fn report(&self, report: ReportOnPayment) -> Result<(), Failure> {
        self.report_on_payment(report_request(&report)).await?;
        Ok(())
    }

    async fn report_dispute_stage(&self, report: ReportDisputeStage) -> Result<(), Failure> {
        let news = if report.stage == DisputeStage::Inquiry {
            v1::PaymentNews::Inquiry
        } else {
            v1::PaymentNews::Chargeback
        };
        let mut request =
            v1::ReportOnPaymentRequest::new(report.invoice.as_str(), report.payment.as_str(), news);
        request.entry_id = report.dispute.to_string();
        request.amount_minor = on_wire(report.amount);
        request.at = report.at.map(billing_proto::convert::timestamp);
        self.report_on_payment(request).await?;
        Ok(())
    }

    async fn lower_dispute(&self, lower: LowerDispute) -> Result<(), Failure> {
        let news = v1::PaymentNews::DisputeLowered;
        let mut request =
            v1::ReportOnPaymentRequest::new(lower.invoice.as_str(), lower.payment.as_str(), news);
        request.entry_id = lower.dispute.to_string();
        request.amount_minor = on_wire(lower.amount);
        self.report_on_payment(request).await?;
        Ok(())
    }

    async fn attach(
        &self,
        invoice: &InvoiceId,
        token: FencingToken,
        object: &ObjectId,
    ) -> Result<ObjectId, Failure> {
        let recorded = self
            .attach_provider_object(invoice.as_str(), token, object.as_str())
            .await?;
        ObjectId::new(&recorded).map_err(unreadable)
    }

    async fn settle(
        &self,
        invoice: &InvoiceId,
        token: FencingToken,
        key: &IdempotencyKey,
        outcome: AttemptOutcome,
    ) -> Result<InvoiceStatus, Failure> {
        let key = key.to_string();
        let id = invoice.as_str();
        let status = self.settle_charge(id, token, &key, &outcome).await?;
        convert::status_from_wire(status.into()).map_err(unreadable)
    }

    async fn is_struck(&self, invoice: &InvoiceId, payment: &ObjectId) -> Result<bool, Failure> {
        let read = self.get_invoice(invoice.as_str(), false).await?;
        Ok(read.struck_references.contains(&payment.to_string()))
    }

    async fn is_counted(&self, payment: &ObjectId) -> Result<bool, Failure> {
        let mut invoices = pin!(self.find_invoices(payment.as_str(), ""));
        while let Some(invoice) = invoices.try_next().await? {
            if invoice.charge_references.contains(&payment.to_string()) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    async fn store_finding(&self, finding: Finding) -> Result<(), Failure> {
        self.report_finding((&finding).into()).await
    }

    async fn report_unpaid(&self, report: ReportUnpaid) -> Result<InvoiceStatus, Failure> {
        let status = Client::report_unpaid(self, unpaid_request(&report)).await?;
        convert::status_from_wire(status.into()).map_err(unreadable)
    }
}

fn unpaid_request(report: &ReportUnpaid) -> v1::ReportUnpaidRequest {
    let step = match &report.step {
        UnpaidStep::Settle(settle) => Step::Settle(v1::SettleChargeRequest {
            invoice_id: settle.invoice.to_string(),
            token: settle.token.0,
            idempotency_key: settle.key.to_string(),
            outcome: Some((&settle.outcome).into()),
        }),
        UnpaidStep::Postpone(postpone) => Step::Postpone(v1::PostponeInvoiceRequest {
            invoice_id: postpone.invoice.to_string(),
            token: postpone.token.0,
            reason: postpone.reason.to_string(),
            retry_in_ms: postpone.retry_in.get(),
        }),
    };
    let mut request = v1::ReportUnpaidRequest::new(step, report.cause.into());
    if let Some(method) = &report.replaceable_method {
        request.replaceable_method = method.to_string();
    }
    request
}

fn begun_attempt(begun: &Begun) -> Result<BegunAttempt, Failure> {
    Ok(BegunAttempt {
        attempt: Attempt::try_from(&begun.attempt).map_err(unreadable)?,
        send_until: begun.sent_at + Duration::from_millis(begun.attempt.send_within_ms),
    })
}

fn money_request(money: &RecordMoney) -> v1::RecordEntryRequest {
    let mut request = entry_request(&money.record);
    request.awaited = money.awaited.as_ref().map(Into::into);
    request.other_invoice_ids = money
        .other_invoices
        .iter()
        .map(InvoiceId::to_string)
        .collect();
    request
}

fn entry_request(entry: &RecordEntry) -> v1::RecordEntryRequest {
    let (kind, payment) = match &entry.kind {
        EntryKind::Payment => (v1::EntryKind::Payment, None),
        EntryKind::Transfer => (v1::EntryKind::Transfer, None),
        EntryKind::CreditNote => (v1::EntryKind::CreditNote, None),
        EntryKind::Refund { payment } => (v1::EntryKind::Refund, Some(payment)),
        EntryKind::Dispute { payment } => (v1::EntryKind::Dispute, Some(payment)),
    };
    let mut request = v1::RecordEntryRequest::new(entry.invoice.as_str(), entry.id.as_str(), kind);
    request.amount_minor = entry.amount.map_or(0, on_wire);
    request.currency = entry
        .currency
        .map(|currency| currency.to_string())
        .unwrap_or_default();
    request.at = entry.at.map(convert::timestamp);
    request.payment_id = payment.map(Reference::to_string).unwrap_or_default();
    request.test = entry.test;
    request.idempotency_key = entry
        .key
        .as_ref()
        .map(ToString::to_string)
        .unwrap_or_default();
    request.token = entry.token.0;
    if let Some(lost) = &entry.dispute {
        let dispute = request.dispute.get_or_insert_default();
        dispute.entry_id = lost.id.to_string();
        dispute.amount_minor = on_wire(lost.amount);
        dispute.at = lost.at.map(convert::timestamp);
    }
    request
}

fn report_request(report: &ReportOnPayment) -> v1::ReportOnPaymentRequest {
    let (news, entry) = match &report.news {
        PaymentNews::IsDebit => (v1::PaymentNews::IsDebit, None),
        PaymentNews::DisputeOpened { id, .. } => (v1::PaymentNews::DisputeOpened, Some(id)),
        PaymentNews::DisputeWon { id } => (v1::PaymentNews::DisputeWon, Some(id)),
        PaymentNews::RefundFailed { id } => (v1::PaymentNews::RefundFailed, Some(id)),
        PaymentNews::Failed => (v1::PaymentNews::Failed, None),
    };
    let mut request =
        v1::ReportOnPaymentRequest::new(report.invoice.as_str(), report.payment.as_str(), news);
    request.entry_id = entry.map(Reference::to_string).unwrap_or_default();
    if let PaymentNews::DisputeOpened { amount, .. } = report.news {
        request.amount_minor = on_wire(amount);
    }
    request.at = report.at.map(convert::timestamp);
    request
}

/// Returns `i64::MAX` for an amount that does not fit, which the cluster refuses.
fn on_wire(amount: AmountMinor) -> i64 {
    i64::try_from(amount.get()).unwrap_or(i64::MAX)
}

impl HeldLease for LeaseGuard {
    fn token(&self) -> FencingToken {
        self.token()
    }

    fn is_valid(&self) -> bool {
        self.is_valid()
    }

    fn nothing_in_flight(&self) -> bool {
        self.open_attempt()
            .is_some_and(|attempt| attempt.look_up_in_ms == 0)
    }
}

impl TryFrom<&v1::ChargeAttempt> for Attempt {
    type Error = OutOfBounds;

    fn try_from(attempt: &v1::ChargeAttempt) -> Result<Attempt, OutOfBounds> {
        let object = attempt.provider_object.as_str();
        Ok(Attempt {
            key: IdempotencyKey::parse(&attempt.idempotency_key)?,
            closing: attempt.state() == v1::AttemptState::Closing && !attempt.withdrawn,
            withdrawn: attempt.withdrawn,
            object: if object.is_empty() {
                None
            } else {
                Some(ObjectId::new(object)?)
            },
            taken_over: attempt.taken_over,
            keeps_declines: attempt.terms.as_ref().is_some_and(|terms| terms.sticky),
            account: attempt.terms.as_ref().map(account).transpose()?,
        })
    }
}

fn account(terms: &v1::ChargeTerms) -> Result<Account, OutOfBounds> {
    Ok(Account::new(
        ProviderId::new(&terms.provider)?,
        AccountId::new(&terms.account)?,
        terms.live,
        &Fingerprint::new(&terms.fingerprint)?,
    ))
}

/// Converts an invoice of the gRPC API into the bill that the gate charges. A missing due date
/// becomes 1970-01-01. Fails if a field is out of bounds.
pub fn bill_of(invoice: &v1::Invoice) -> Result<Bill, OutOfBounds> {
    let submitted = SubmitInvoice::try_from(invoice.clone())?;
    Ok(Bill {
        invoice: submitted.invoice,
        customer: submitted.customer,
        amount: submitted.amount,
        currency: submitted.currency,
        due_at: submitted.due_at.unwrap_or(WallTime(0)),
        priority: submitted.priority,
    })
}

fn unreadable(error: OutOfBounds) -> Failure {
    Failure::Unknown(Status::data_loss(format!(
        "the cluster's reply is unreadable: {error}"
    )))
}
