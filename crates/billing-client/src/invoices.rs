//! Submits, reads and changes invoices.

use std::time::Duration;

use billing_proto::{
    Failure,
    v1::{self, invoice_service_client::InvoiceServiceClient},
};
use billing_types::FencingToken;
use futures::Stream;
use prost::Message;

use crate::{
    calls::{BoxedCall, Repeat},
    client::Client,
    leases::millis,
    request_size::check_size,
};

crate::unary::unary! {
    InvoiceService {
        ClaimInvoices(ClaimInvoicesRequest) -> ClaimInvoicesResponse,
        GetInvoice(GetInvoiceRequest) -> GetInvoiceResponse,
        ListInvoices(ListInvoicesRequest) -> ListInvoicesResponse,
        FindInvoices(FindInvoicesRequest) -> ListInvoicesResponse,
        GetInvoiceHistory(GetInvoiceHistoryRequest) -> GetInvoiceHistoryResponse,
        CancelInvoice(CancelInvoiceRequest) -> CancelInvoiceResponse,
        RequeueInvoice(RequeueInvoiceRequest) -> RequeueInvoiceResponse,
        RetryInvoice(RetryInvoiceRequest) -> RetryInvoiceResponse,
        PostponeInvoice(PostponeInvoiceRequest) -> PostponeInvoiceResponse,
    }
}

/// Invoices of one SubmitInvoices call. If its response is lost, the client sends all of them
/// again.
const SUBMIT_CHUNK: usize = 1_000;

/// How many invoices the cluster has acknowledged so far.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Submitted {
    /// New or corrected invoices. After a lost response they are sent again, and then count as
    /// `unchanged`.
    pub submitted: u64,
    /// Invoices that the ledger already had, with the same values.
    pub unchanged: u64,
    /// Invoices that were refused. `position` counts from 0 over all invoices of the submission.
    pub refused: Vec<v1::submit_invoices_response::RefusedInvoice>,
}

impl Submitted {
    /// All invoices that the cluster has answered for, refused ones included.
    #[must_use]
    pub fn acknowledged(&self) -> u64 {
        self.submitted + self.unchanged + self.refused.len() as u64
    }
}

/// Adds the response to one chunk to those before it.
pub(crate) fn add_response(sum: &mut v1::SubmitInvoicesResponse, part: v1::SubmitInvoicesResponse) {
    sum.submitted += part.submitted;
    sum.unchanged += part.unchanged;
    sum.refused.extend(part.refused);
    sum.corrected += part.corrected;
    sum.corrected_invoice_ids.extend(part.corrected_invoice_ids);
}

impl Client {
    /// Submits `invoices` in order, 1,000 at a time, and calls `progress` with the totals after
    /// each acknowledged thousand. After a failure the acknowledged invoices stay in the ledger; it
    /// is safe to submit all of them again.
    pub async fn submit_invoices(
        &self,
        invoices: impl IntoIterator<Item = v1::Invoice, IntoIter: Send>,
        mut progress: impl FnMut(&Submitted) + Send,
    ) -> Result<Submitted, Failure> {
        let mut sum = Submitted::default();
        let add = |response: v1::SubmitInvoicesResponse| {
            sum.submitted += response.submitted;
            sum.unchanged += response.unchanged;
            sum.refused.extend(response.refused);
            progress(&sum);
        };
        self.submit_chunks(invoices, add).await?;
        Ok(sum)
    }

    /// As [`Client::submit_invoices`]. It reports no progress, and its response also names the
    /// corrected invoices, which replaced an earlier version.
    pub async fn submit_or_correct_invoices(
        &self,
        invoices: impl IntoIterator<Item = v1::Invoice, IntoIter: Send>,
    ) -> Result<v1::SubmitInvoicesResponse, Failure> {
        let mut sum = v1::SubmitInvoicesResponse::default();
        let add = |response| add_response(&mut sum, response);
        self.submit_chunks(invoices, add).await?;
        Ok(sum)
    }

    /// Calls `acknowledged` with the response to each chunk. Its positions count over all chunks.
    async fn submit_chunks(
        &self,
        invoices: impl IntoIterator<Item = v1::Invoice, IntoIter: Send>,
        mut acknowledged: impl FnMut(v1::SubmitInvoicesResponse) + Send,
    ) -> Result<(), Failure> {
        let mut invoices = invoices.into_iter();
        let mut position = 0;
        loop {
            let chunk: Vec<_> = invoices
                .by_ref()
                .take(SUBMIT_CHUNK)
                .map(|invoice| v1::SubmitInvoicesRequest {
                    invoice: Some(invoice),
                })
                .collect();
            if chunk.is_empty() {
                return Ok(());
            }
            for request in &chunk {
                check_size(request.encoded_len())?;
            }
            let count = chunk.len() as u64;
            let mut response = self.submit_chunk(chunk).await?.value;
            for refused in &mut response.refused {
                refused.position += position;
            }
            position += count;
            acknowledged(response);
        }
    }

    fn submit_chunk(
        &self,
        chunk: Vec<v1::SubmitInvoicesRequest>,
    ) -> BoxedCall<'_, v1::SubmitInvoicesResponse> {
        let send = |channel, chunk: Vec<_>| async move {
            InvoiceServiceClient::new(channel)
                .submit_invoices(tokio_stream::iter(chunk))
                .await
        };
        let limits = self.time_limits();
        Box::pin(self.call_with("SubmitInvoices", Repeat::Freely, limits, chunk, send))
    }

    /// An invoice with its status, lease, open attempt and payments. With `stale_ok` the node
    /// answers from its own state, which may be old.
    pub async fn get_invoice(
        &self,
        invoice_id: &str,
        stale_ok: bool,
    ) -> Result<v1::GetInvoiceResponse, Failure> {
        let request = v1::GetInvoiceRequest {
            invoice_id: invoice_id.to_owned(),
            stale_ok,
        };
        self.read_pipelined(request).await
    }

    /// One page of invoices, in order of invoice id.
    pub async fn list_invoices(
        &self,
        request: v1::ListInvoicesRequest,
    ) -> Result<v1::ListInvoicesResponse, Failure> {
        self.read(request).await
    }

    /// All invoices that match, from `request.page_token` on. Each page shows the invoices at the
    /// time it is read.
    pub fn invoices(
        &self,
        request: v1::ListInvoicesRequest,
    ) -> impl Stream<Item = Result<v1::GetInvoiceResponse, Failure>> + Send + use<> {
        self.pages(request)
    }

    /// The audit records of an invoice, oldest first, as far back as the audit log reaches.
    pub async fn get_invoice_history(
        &self,
        invoice_id: &str,
        stale_ok: bool,
    ) -> Result<Vec<v1::AuditRecord>, Failure> {
        let mut request = v1::GetInvoiceHistoryRequest {
            invoice_id: invoice_id.to_owned(),
            stale_ok,
            ..Default::default()
        };
        // The first page has the newest records.
        let mut pages = Vec::new();
        loop {
            let page = self.read(request.clone()).await?;
            pages.push(page.records);
            if page.next_page_token.is_empty() {
                return Ok(pages.into_iter().rev().flatten().collect());
            }
            request.page_token = page.next_page_token;
        }
    }

    /// The newest `count` audit records of an invoice, oldest first. `count` is 1 to 1,000. The
    /// node stops its search there, so this is faster than [`Client::get_invoice_history`].
    pub async fn get_newest_invoice_history(
        &self,
        invoice_id: &str,
        count: u32,
        stale_ok: bool,
    ) -> Result<Vec<v1::AuditRecord>, Failure> {
        let request = v1::GetInvoiceHistoryRequest {
            invoice_id: invoice_id.to_owned(),
            stale_ok,
            page_size: count,
            page_token: String::new(),
        };
        Ok(self.read(request).await?.records)
    }

    /// Cancels an invoice: it is not charged unless it is requeued. Refused while a charge attempt
    /// is open. `reason` may be empty. After `Unknown`, read the invoice.
    pub async fn cancel_invoice(
        &self,
        invoice_id: &str,
        reason: &str,
    ) -> Result<v1::InvoiceStatus, Failure> {
        let request = v1::CancelInvoiceRequest {
            invoice_id: invoice_id.to_owned(),
            reason: reason.to_owned(),
        };
        Ok(self.change(request).await?.status())
    }

    /// Makes a failed or cancelled invoice PENDING again, or one in REVIEW without a recorded
    /// charge. `reason` may be empty. After `Unknown`, read the invoice.
    pub async fn requeue_invoice(
        &self,
        invoice_id: &str,
        reason: &str,
    ) -> Result<v1::InvoiceStatus, Failure> {
        let request = v1::RequeueInvoiceRequest {
            invoice_id: invoice_id.to_owned(),
            reason: reason.to_owned(),
        };
        Ok(self.change(request).await?.status())
    }

    /// Ends the wait before the next attempt; a FAILED invoice is requeued. `reason` may be empty.
    /// After `Unknown`, read the invoice.
    pub async fn retry_invoice(
        &self,
        invoice_id: &str,
        reason: &str,
    ) -> Result<v1::InvoiceStatus, Failure> {
        self.retry(invoice_id, reason, false).await
    }

    /// As [`Client::retry_invoice`], but leaves a FAILED invoice as it is.
    pub async fn retry_waiting_invoice(
        &self,
        invoice_id: &str,
        reason: &str,
    ) -> Result<v1::InvoiceStatus, Failure> {
        self.retry(invoice_id, reason, true).await
    }

    async fn retry(
        &self,
        invoice_id: &str,
        reason: &str,
        only_waiting: bool,
    ) -> Result<v1::InvoiceStatus, Failure> {
        let request = v1::RetryInvoiceRequest {
            invoice_id: invoice_id.to_owned(),
            reason: reason.to_owned(),
            only_waiting,
        };
        Ok(self.change(request).await?.status())
    }

    /// Postpones an invoice that cannot be charged yet, for example because the customer has no
    /// payment method. It can be claimed again after `retry_in`. Counts as no attempt, and ends the
    /// lease. After `Unknown`, release the lease: if the invoice was not postponed, it can then be
    /// claimed at once.
    pub async fn postpone_invoice(
        &self,
        invoice_id: &str,
        token: FencingToken,
        reason: &str,
        retry_in: Duration,
    ) -> Result<v1::InvoiceStatus, Failure> {
        let request = v1::PostponeInvoiceRequest {
            invoice_id: invoice_id.to_owned(),
            token: token.0,
            reason: reason.to_owned(),
            retry_in_ms: millis(retry_in),
        };
        Ok(self.change(request).await?.status())
    }

    /// All invoices with a recorded payment of this reference and with an attempt at this provider.
    /// An empty argument matches all.
    pub fn find_invoices(
        &self,
        reference: &str,
        provider: &str,
    ) -> impl Stream<Item = Result<v1::GetInvoiceResponse, Failure>> + Send + use<> {
        self.pages(v1::FindInvoicesRequest {
            reference: reference.to_owned(),
            provider: provider.to_owned(),
            ..Default::default()
        })
    }
}
