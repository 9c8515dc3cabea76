//! Reads and changes the balance of an invoice. If a node runs a release (a cluster version)
//! without balances, the client uses the calls of that release where they mean the same.

use std::collections::BTreeMap;

use billing_proto::{Failure, balance, request::ITEMS_MAX, v1};
use billing_types::{BeginPayment, Command, FencingToken, InvoiceId, RecordEntry, Rejection};
use billing_types::{OutOfBounds, release::BALANCES};
use futures::{Stream, future::try_join_all};
use prost::Message;
use tonic::{Code, Status};

use crate::{
    calls::{Repeat, Reply},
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

/// Turns the failure `UNIMPLEMENTED` into `None`: the node runs a release without this method, and
/// did nothing.
pub(crate) fn if_known<T>(result: Result<T, Failure>) -> Result<Option<T>, Failure> {
    match result {
        Err(Failure::NotApplied(status)) if status.code() == Code::Unimplemented => Ok(None),
        result => result.map(Some),
    }
}

pub(crate) fn needs_upgrade(method: &str) -> Failure {
    Failure::NotApplied(Status::unimplemented(format!(
        "{method} works once the upgrade of the cluster is finished: a node runs an older release"
    )))
}

/// Turns a value that is out of bounds into [`Failure::Rejected`].
pub(crate) fn out_of_bounds(out: OutOfBounds) -> Failure {
    Failure::Rejected(out.into())
}

fn without_balance(invoice: v1::GetInvoiceResponse) -> v1::InvoiceBalance {
    let mut shown = v1::InvoiceBalance::default();
    let attempt = invoice.open_attempt.as_ref();
    shown.provider_object =
        attempt.map_or_else(String::new, |attempt| attempt.provider_object.clone());
    shown.invoice = Some(invoice);
    derive_owner(&mut shown);
    shown
}

/// Fills in the owner (who may change the debt) and the revision of a submitted invoice that lacks
/// them. A node older than 0.4 sends neither. The revision becomes 1. The owner is the table if the
/// invoice has a source, the application if it has an order, and otherwise the operator.
pub(crate) fn derive_owner(shown: &mut v1::InvoiceBalance) {
    let bill = shown
        .invoice
        .as_ref()
        .and_then(|state| state.invoice.as_ref());
    if shown.revision > 0 || bill.is_none_or(|invoice| invoice.customer_id.is_empty()) {
        return;
    }
    shown.revision = 1;
    shown.set_owner(match (shown.source.as_str(), &shown.order) {
        ("", None) => v1::Owner::Operator,
        ("", Some(_)) => v1::Owner::Api,
        _ => v1::Owner::Source,
    });
}

impl Client {
    /// As [`Client::call`], for a method that has no form in an older release. If the node does not
    /// know the method, the failure says that the cluster needs an upgrade.
    pub(crate) async fn call_upgraded<R: Unary>(
        &self,
        repeat: Repeat,
        request: R,
    ) -> Result<Reply<R::Response>, Failure> {
        let reply = self.call(repeat, self.time_limits(), request).await;
        if_known(reply)?.ok_or_else(|| needs_upgrade(R::METHOD))
    }

    /// Records a payment, transfer, credit note, refund or dispute, and returns the invoice's new
    /// status. Safe to repeat with the same `entry_id`.
    ///
    /// Until the cluster is upgraded, only two entries can be recorded: a payment with its
    /// idempotency key, and a transfer without an amount.
    pub async fn record_entry(
        &self,
        entry: v1::RecordEntryRequest,
    ) -> Result<v1::InvoiceStatus, Failure> {
        if let Some(response) = if_known(self.change(entry.clone()).await)? {
            return Ok(response.status());
        }
        let entry = Box::new(RecordEntry::try_from(&entry).map_err(out_of_bounds)?);
        match Command::RecordEntry(entry).in_release(BALANCES - 1) {
            Some(Command::SettleCharge(settle)) => {
                let id = settle.invoice.as_str();
                let key = settle.key.to_string();
                self.settle_charge(id, settle.token, &key, &settle.outcome)
                    .await
            }
            Some(Command::MarkInvoicePaid(mark_paid)) => {
                let id = mark_paid.invoice.as_str();
                let reference = mark_paid.reference.as_str();
                self.mark_invoice_paid(id, reference).await
            }
            _ => Err(needs_upgrade("RecordEntry")),
        }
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
            let reply = self.call_upgraded(Repeat::Freely, request_of(part));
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
                terms: terms.clone(),
            }),
            // The cluster refuses an amount of this size.
            amount_minor: i64::try_from(amount_minor).unwrap_or(i64::MAX),
        };
        // Never repeated here: the repeat of an applied request would take over its own attempt.
        let reply = self.call(Repeat::Never, self.time_limits(), request.clone());
        if let Some(reply) = if_known(reply.await)? {
            return Ok(Begun {
                attempt: reply.value.attempt.ok_or_else(|| missing("attempt"))?,
                sent_at: reply.sent_at,
            });
        }
        // The amount of an invoice cannot change while the caller holds its lease.
        let payment = BeginPayment::try_from(request).map_err(out_of_bounds)?;
        let invoice = self.get_invoice(invoice_id, false).await?.invoice;
        // An id that was never submitted has no amount, and BeginCharge refuses it.
        if let Some(Ok(invoiced @ 1..)) = invoice.map(|invoice| u64::try_from(invoice.amount_minor))
        {
            balance::check_whole_amount(&payment, invoiced).map_err(Failure::Rejected)?;
        }
        self.begin_charge(invoice_id, token, terms).await
    }

    /// Submits the invoice if it is new, and asks for one attempt with this payment method. Returns
    /// whether an attempt follows because of this call. No attempt follows if the invoice is
    /// closed, is being charged, or still waits after a decline of this method. Safe to repeat.
    pub async fn request_charge(&self, request: v1::RequestChargeRequest) -> Result<bool, Failure> {
        let reply = self.call_upgraded(Repeat::Freely, request).await?;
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
        self.call_upgraded(Repeat::Freely, request).await.map(drop)
    }

    /// As [`Client::get_invoice`], with the balance. `balance` is None if the node has a release
    /// without balances.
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
            let Some(mut response) = if_known(self.read(request).await)? else {
                let mut reads = Vec::with_capacity(ids.len());
                for id in ids {
                    reads.push(self.get_without_balance(id, stale_ok));
                }
                all.extend(try_join_all(reads).await?);
                continue;
            };
            response.invoices.iter_mut().for_each(derive_owner);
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

    async fn get_without_balance(
        &self,
        invoice_id: &str,
        stale_ok: bool,
    ) -> Result<Option<v1::InvoiceBalance>, Failure> {
        match self.get_invoice(invoice_id, stale_ok).await {
            Err(Failure::Rejected(Rejection::NotFound { .. })) => Ok(None),
            read => read.map(without_balance).map(Some),
        }
    }

    /// One page of invoices with their balances, in order of invoice id. Only an empty
    /// `next_page_token` ends the list.
    pub async fn list_balances(
        &self,
        request: v1::ListBalancesRequest,
    ) -> Result<v1::ListBalancesResponse, Failure> {
        if let Some(mut page) = if_known(self.read(request.clone()).await)? {
            page.invoices.iter_mut().for_each(derive_owner);
            return Ok(page);
        }
        let list = request.list.unwrap_or_default();
        let page = if request.reference.is_empty() {
            self.read(list).await?
        } else {
            let find = v1::FindInvoicesRequest {
                reference: request.reference,
                provider: String::new(),
                page_size: list.page_size,
                page_token: list.page_token,
                stale_ok: list.stale_ok,
            };
            let mut page = self.read(find).await?;
            page.invoices.retain(|shown| {
                let customer = shown.invoice.as_ref().map(|state| &state.customer_id);
                [0, shown.status].contains(&list.status)
                    && (list.customer_id.is_empty() || customer == Some(&list.customer_id))
            });
            page
        };
        let response = v1::ListBalancesResponse {
            invoices: page.invoices.into_iter().map(without_balance).collect(),
            next_page_token: page.next_page_token,
            applied_index: page.applied_index,
        };
        Ok(response)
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
    /// at the provider, and report the result with [`Client::settle_charge`]. A cluster that is not
    /// upgraded yet has none.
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

    /// The ledger's name, release and mode. `live` and `has_test_attempts` are false if the node
    /// has a release without balances.
    pub async fn ledger(&self, stale_ok: bool) -> Result<v1::GetLedgerResponse, Failure> {
        let request = v1::GetLedgerRequest { stale_ok };
        if let Some(ledger) = if_known(self.read(request).await)? {
            return Ok(ledger);
        }
        let status = self.status().await?;
        let ledger = v1::GetLedgerResponse {
            ledger_id: status.ledger_id,
            // The first release names none. The status may come from a node that is upgraded by now.
            release: status.release_in_use.clamp(1, BALANCES - 1),
            charges_allowed: status.charges_allowed,
            ..Default::default()
        };
        Ok(ledger)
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
        Ok(if_known(client.read(self).await)?.unwrap_or_default())
    }

    fn split(page: Self::Response) -> (Vec<Self::Item>, String) {
        (page.objects, page.next_page_token)
    }
}
