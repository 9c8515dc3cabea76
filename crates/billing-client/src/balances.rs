//! Reads and changes the balance of an invoice.

use std::collections::BTreeMap;

use billing_proto::{Failure, balance, request::ITEMS_MAX, v1};
use billing_types::{FencingToken, InvoiceId, OutOfBounds, Rejection};
use futures::Stream;
use prost::Message;

use crate::{
    calls::Repeat,
    charges::Begun,
    client::Client,
    invoices::add_response,
    pages::Paged,
    unary::{Unary, missing},
};

crate::unary::unary! {
    BalanceService {
        RecordEntry(RecordEntryRequest) -> RecordEntryResponse,
        ReportRows(ReportRowsRequest) -> SubmitInvoicesResponse,
        ClaimWork(ClaimWorkRequest) -> ClaimInvoicesResponse,
        BeginPayment(BeginPaymentRequest) -> BeginChargeResponse,
        RequestCharge(RequestChargeRequest) -> RequestChargeResponse,
        OpenCustomerAttempt(OpenCustomerAttemptRequest) -> OpenCustomerAttemptResponse,
        GetBalances(GetBalancesRequest) -> GetBalancesResponse,
        ListBalances(ListBalancesRequest) -> ListBalancesResponse,
        ListObjectsToClose(ListObjectsToCloseRequest) -> ListObjectsToCloseResponse,
        GetLedger(GetLedgerRequest) -> GetLedgerResponse,
    }
}

/// A request with table rows or debts ends once it has this size. A node reads at most 512 KiB.
const PART_BYTES_MAX: usize = 256 << 10;

/// Turns a value that is out of bounds into [`Failure::Rejected`].
pub(crate) fn out_of_bounds(out: OutOfBounds) -> Failure {
    Failure::Rejected(out.into())
}

impl Client {
    /// Records a payment, transfer, credit note, refund or dispute, and returns the invoice's new
    /// status. Safe to repeat with the same `entry_id`.
    pub async fn record_entry(
        &self,
        entry: v1::RecordEntryRequest,
    ) -> Result<v1::InvoiceStatus, Failure> {
        Ok(self.change(entry).await?.status())
    }

    /// Submits invoices from any number of rows of the table `source`, or records what their rows
    /// show now. The positions of refused rows count over all of them. After a failure it is safe
    /// to report all rows again.
    pub async fn report_rows(
        &self,
        source: &str,
        rows: Vec<v1::Row>,
    ) -> Result<v1::SubmitInvoicesResponse, Failure> {
        let request_of = |rows| v1::ReportRowsRequest {
            source: source.to_owned(),
            rows,
        };
        self.send_in_parts(rows, request_of).await
    }

    /// Sends the items in as many requests as their number and size need, and sums up the
    /// responses. The positions of refused items count over all requests. Stops at the first
    /// failure, and earlier requests stay applied.
    pub(crate) async fn send_in_parts<
        T: Message,
        R: Unary<Response = v1::SubmitInvoicesResponse>,
    >(
        &self,
        items: Vec<T>,
        request_of: impl Fn(Vec<T>) -> R,
    ) -> Result<v1::SubmitInvoicesResponse, Failure> {
        let mut sum = v1::SubmitInvoicesResponse::default();
        let mut items = items.into_iter();
        let mut position = 0;
        loop {
            let mut part = Vec::new();
            let mut bytes = 0;
            while bytes < PART_BYTES_MAX
                && part.len() < ITEMS_MAX
                && let Some(item) = items.next()
            {
                bytes += item.encoded_len();
                part.push(item);
            }
            let count = part.len() as u64;
            if count == 0 {
                return Ok(sum);
            }
            let reply = self.call(Repeat::Freely, self.time_limits(), request_of(part));
            let mut response = reply.await?.value;
            for refused in &mut response.refused {
                refused.position += position;
            }
            position += count;
            add_response(&mut sum, response);
        }
    }

    /// As [`Client::begin_charge`], for a charge of `amount_minor`. Refused with
    /// [`Rejection::WrongTerms`] unless exactly that amount is due.
    pub async fn begin_payment(
        &self,
        invoice_id: &str,
        token: FencingToken,
        terms: Option<v1::ChargeTerms>,
        amount_minor: u64,
    ) -> Result<Begun, Failure> {
        let request = v1::BeginPaymentRequest {
            begin: Some(v1::BeginChargeRequest {
                invoice_id: invoice_id.to_owned(),
                token: token.0,
                terms,
            }),
            // The cluster refuses an amount of this size.
            amount_minor: i64::try_from(amount_minor).unwrap_or(i64::MAX),
        };
        // Never repeated here: the repeat of an applied request would take over its own attempt.
        let reply = self.call(Repeat::Never, self.time_limits(), request);
        let reply = reply.await?;
        Ok(Begun {
            attempt: reply.value.attempt.ok_or_else(|| missing("attempt"))?,
            sent_at: reply.sent_at,
        })
    }

    /// Submits the invoice if it is new, and asks for one attempt with this payment method. Returns
    /// whether an attempt follows because of this call. No attempt follows if the invoice is
    /// closed, is being charged, or still waits after a decline of this method. Safe to repeat.
    pub async fn request_charge(&self, request: v1::RequestChargeRequest) -> Result<bool, Failure> {
        let reply = self
            .call(Repeat::Freely, self.time_limits(), request)
            .await?;
        Ok(reply.value.requested)
    }

    /// Opens an attempt in which the customer confirms the payment, or gives the open one more
    /// time. Safe to repeat.
    pub async fn open_customer_attempt(
        &self,
        invoice_id: &str,
        terms: v1::ChargeTerms,
    ) -> Result<(), Failure> {
        let request = v1::OpenCustomerAttemptRequest {
            invoice_id: invoice_id.to_owned(),
            terms: Some(terms),
        };
        let reply = self.call(Repeat::Freely, self.time_limits(), request);
        reply.await.map(drop)
    }

    /// As [`Client::get_invoice`], with the balance.
    pub async fn get_balance(
        &self,
        invoice_id: &str,
        stale_ok: bool,
    ) -> Result<v1::InvoiceBalance, Failure> {
        let invoice = InvoiceId::new(invoice_id).map_err(out_of_bounds)?;
        let found = self.get_balances(&[invoice_id], stale_ok).await?.pop();
        found
            .flatten()
            .ok_or(Failure::Rejected(Rejection::NotFound { invoice }))
    }

    /// As [`Client::get_balance`], for any number of invoices, in the same order. None: the id is
    /// unknown.
    pub async fn get_balances(
        &self,
        invoice_ids: &[&str],
        stale_ok: bool,
    ) -> Result<Vec<Option<v1::InvoiceBalance>>, Failure> {
        let mut all = Vec::with_capacity(invoice_ids.len());
        for ids in invoice_ids.chunks(balance::BALANCES_MAX) {
            let request = v1::GetBalancesRequest {
                invoice_ids: ids.iter().map(|id| (*id).to_owned()).collect(),
                stale_ok,
            };
            let response = self.read(request).await?;
            let mut found = BTreeMap::new();
            for shown in &response.invoices {
                let invoice = shown
                    .invoice
                    .as_ref()
                    .and_then(|state| state.invoice.as_ref())
                    .ok_or_else(|| missing("invoice").of_read())?;
                found.insert(invoice.invoice_id.as_str(), shown);
            }
            all.extend(ids.iter().map(|id| found.get(id).copied().cloned()));
        }
        Ok(all)
    }

    /// One page of invoices with their balances, in order of invoice id. Only an empty
    /// `next_page_token` ends the list.
    pub async fn list_balances(
        &self,
        request: v1::ListBalancesRequest,
    ) -> Result<v1::ListBalancesResponse, Failure> {
        self.read(request).await
    }

    /// All invoices that match, with their balances. Each page shows the invoices at the time it is
    /// read.
    pub fn balances(
        &self,
        request: v1::ListBalancesRequest,
    ) -> impl Stream<Item = Result<v1::InvoiceBalance, Failure>> + Send + use<> {
        self.pages(request)
    }

    /// Lists the provider objects, such as PaymentIntents, that can still be paid although their
    /// invoice was closed or its amount has changed: those of one account, or all. Cancel each one
    /// at the provider, and report the result with [`Client::settle_charge`].
    pub fn objects_to_close(
        &self,
        account: Option<&v1::ProviderAccount>,
    ) -> impl Stream<Item = Result<v1::ObjectToClose, Failure>> + Send + use<> {
        let request = v1::ListObjectsToCloseRequest {
            account: account.cloned(),
            ..Default::default()
        };
        self.pages(request)
    }

    /// The ledger's name, release and mode.
    pub async fn ledger(&self, stale_ok: bool) -> Result<v1::GetLedgerResponse, Failure> {
        self.read(v1::GetLedgerRequest { stale_ok }).await
    }
}

impl Paged for v1::ListBalancesRequest {
    type Item = v1::InvoiceBalance;

    fn with_page_token(mut self, page_token: String) -> Self {
        self.list.get_or_insert_default().page_token = page_token;
        self
    }

    async fn read(self, client: &Client) -> Result<Self::Response, Failure> {
        client.list_balances(self).await
    }

    fn split(page: Self::Response) -> (Vec<Self::Item>, String) {
        (page.invoices, page.next_page_token)
    }
}

impl Paged for v1::ListObjectsToCloseRequest {
    type Item = v1::ObjectToClose;

    fn with_page_token(mut self, page_token: String) -> Self {
        self.page_token = page_token;
        self
    }

    async fn read(self, client: &Client) -> Result<Self::Response, Failure> {
        client.read(self).await
    }

    fn split(page: Self::Response) -> (Vec<Self::Item>, String) {
        (page.objects, page.next_page_token)
    }
}
