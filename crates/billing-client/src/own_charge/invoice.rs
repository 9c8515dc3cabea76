//! Submits, reads and changes an invoice that the application charges itself. The ledger has the rules.

use std::time::SystemTime;

use billing_proto::{Failure, v1};

use super::news::unix_ms;
use crate::calls::Repeat;
use crate::client::Client;
use crate::lanes::Lane;
use crate::unary::Unary;

crate::unary::unary! {
    OwnInvoiceService {
        SubmitOwnInvoice(SubmitOwnInvoiceRequest) -> OwnInvoice,
        GetOwnInvoice(GetOwnInvoiceRequest) -> OwnInvoice,
        CancelOwnInvoice(CancelOwnInvoiceRequest) -> OwnInvoice,
        RetryOwnInvoice(RetryOwnInvoiceRequest) -> OwnInvoice,
        RetryOwnInvoiceWithAmount(RetryOwnInvoiceWithAmountRequest) -> OwnInvoice,
        RecordOwnTransfer(RecordOwnTransferRequest) -> OwnInvoice,
        RecordOwnCreditNote(RecordOwnCreditNoteRequest) -> OwnInvoice,
    }
}

/// An invoice for [`Client::submit_own_invoice`].
#[derive(Clone, Debug)]
#[must_use]
pub struct OwnSubmission(v1::SubmitOwnInvoiceRequest);

impl OwnSubmission {
    /// The arguments are those of [`crate::OwnCharge::new`].
    pub fn new(invoice_id: &str, total_minor: i64, currency: &str, customer_id: &str) -> Self {
        let request = v1::SubmitOwnInvoiceRequest {
            invoice_id: invoice_id.to_owned(),
            total_minor: Some(total_minor),
            currency: currency.to_owned(),
            customer_id: customer_id.to_owned(),
            ..Default::default()
        };
        Self(request)
    }

    /// As [`crate::OwnCharge::version`]. A lower one changes nothing.
    pub fn version(mut self, version: u64) -> Self {
        self.0.version = Some(version);
        self
    }

    /// Lets no attempt begin before this time. Only a higher version may name another one. Default:
    /// the recorded time stays, or else the invoice is due at once.
    pub fn due_at(mut self, due_at: SystemTime) -> Self {
        self.0.due_at_unix_ms = unix_ms(due_at);
        self
    }

    /// Names the provider for which the invoice becomes due. Default: the client's
    /// [`crate::ClientBuilder::provider`].
    pub fn provider(mut self, name: &str) -> Self {
        name.clone_into(&mut self.0.provider);
        self
    }
}

/// A transfer or a credit note.
#[derive(Clone, Debug)]
#[must_use]
pub struct OwnEntry {
    id: String,
    amount_minor: i64,
    currency: String,
    at_unix_ms: i64,
}

impl OwnEntry {
    /// `id` is the bank's unique reference, or the credit note's number. The currency must be that of
    /// the invoice.
    pub fn new(id: &str, amount_minor: i64, currency: &str) -> Self {
        Self {
            id: id.to_owned(),
            amount_minor,
            currency: currency.to_owned(),
            at_unix_ms: 0,
        }
    }

    /// Sets its date. Default: now.
    pub fn at(mut self, at: SystemTime) -> Self {
        self.at_unix_ms = unix_ms(at);
        self
    }
}

impl Client {
    /// States or corrects an invoice by the rules of [`Client::charge_once`], and charges nothing.
    /// [`Client::run`] gets its id when it is due. Safe to repeat: a repeat lifts no wait.
    pub async fn submit_own_invoice(
        &self,
        invoice: OwnSubmission,
    ) -> Result<v1::OwnInvoice, Failure> {
        self.require_ledger_name()?;
        let OwnSubmission(mut request) = invoice;
        if request.provider.is_empty() {
            request.provider.clone_from(&self.inner.provider);
        }
        self.invoice_after(request).await
    }

    /// Reads an invoice that you charge yourself. Refused with `NotFound` if no call has named it yet.
    ///
    /// Its `to_refund_minor` stays until you report the refund, so billingd does not make a refund
    /// happen only once.
    pub async fn get_own_invoice(&self, invoice_id: &str) -> Result<v1::OwnInvoice, Failure> {
        let request = v1::GetOwnInvoiceRequest {
            invoice_id: invoice_id.to_owned(),
        };
        self.invoice_after(request).await.map_err(Failure::of_read)
    }

    /// Cancels the unpaid rest, also before the first [`Client::charge_once`]. During a charge, the
    /// cancellation counts when that ends, and a person is asked to refund a payment. Refused for a
    /// paid invoice. Safe to repeat.
    pub async fn cancel_own_invoice(
        &self,
        invoice_id: &str,
        reason: &str,
    ) -> Result<v1::OwnInvoice, Failure> {
        let request = v1::CancelOwnInvoiceRequest {
            invoice_id: invoice_id.to_owned(),
            reason: reason.to_owned(),
        };
        self.invoice_after(request).await
    }

    /// Allows new attempts after a final decline or a return, and ends the wait after another
    /// decline. Changes nothing in any other state, or while the look-ups are in question.
    ///
    /// `retry_id` names the cause, such as the id of the customer's new card. Each id counts once, so
    /// a late repeat starts no second round.
    pub async fn retry_own_invoice(
        &self,
        invoice_id: &str,
        retry_id: &str,
    ) -> Result<v1::OwnInvoice, Failure> {
        let request = v1::RetryOwnInvoiceRequest {
            invoice_id: invoice_id.to_owned(),
            retry_id: retry_id.to_owned(),
        };
        self.invoice_after(request).await
    }

    /// Makes `amount_minor` due on a paid invoice, such as a late fee. Refused unless that is the
    /// whole open sum, and only a higher total has caused it. `retry_id` is as in
    /// [`Client::retry_own_invoice`].
    pub async fn retry_own_invoice_with_amount(
        &self,
        invoice_id: &str,
        retry_id: &str,
        amount_minor: i64,
    ) -> Result<v1::OwnInvoice, Failure> {
        let request = v1::RetryOwnInvoiceWithAmountRequest {
            invoice_id: invoice_id.to_owned(),
            retry_id: retry_id.to_owned(),
            amount_minor,
        };
        self.invoice_after(request).await
    }

    /// Records money that the customer has paid another way, also before the first
    /// [`Client::charge_once`]. Safe to repeat.
    pub async fn record_own_transfer(
        &self,
        invoice_id: &str,
        transfer: OwnEntry,
    ) -> Result<v1::OwnInvoice, Failure> {
        let request = v1::RecordOwnTransferRequest {
            invoice_id: invoice_id.to_owned(),
            id: transfer.id,
            amount_minor: transfer.amount_minor,
            currency: transfer.currency,
            at_unix_ms: transfer.at_unix_ms,
        };
        self.invoice_after(request).await
    }

    /// Lowers what the customer owes, by at most the unpaid rest and your goodwill refunds. The
    /// total stays. Safe to repeat.
    pub async fn record_own_credit_note(
        &self,
        invoice_id: &str,
        note: OwnEntry,
    ) -> Result<v1::OwnInvoice, Failure> {
        let request = v1::RecordOwnCreditNoteRequest {
            invoice_id: invoice_id.to_owned(),
            id: note.id,
            amount_minor: note.amount_minor,
            currency: note.currency,
            at_unix_ms: note.at_unix_ms,
        };
        self.invoice_after(request).await
    }

    /// Sends a request that is safe to repeat, and returns the invoice in its response.
    async fn invoice_after<R>(&self, request: R) -> Result<v1::OwnInvoice, Failure>
    where
        R: Unary<Response = v1::OwnInvoice>,
    {
        let open = self.open_call(Lane::Reports, self.inner.deadline).await?;
        let reply = self.call(Repeat::Freely, open.limits, request).await?;
        Ok(reply.value)
    }
}
