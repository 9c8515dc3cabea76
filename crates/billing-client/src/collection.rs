//! Reads how debts get paid or why they need a person, and reports why an invoice stays unpaid.

use billing_proto::{Failure, v1};
use billing_types::SessionId;

use crate::client::Client;

crate::unary::unary! {
    CollectionService {
        GetCollectionReport(GetCollectionReportRequest) -> GetCollectionReportResponse,
        ListCollection(ListCollectionRequest) -> ListBalancesResponse,
        PeekWork(PeekWorkRequest) -> PeekWorkResponse,
        ReportUnpaid(ReportUnpaidRequest) -> ReportUnpaidResponse,
        RetryWithNewMethod(RetryWithNewMethodRequest) -> RetryWithNewMethodResponse,
        ReportRepeat(ReportRepeatRequest) -> ReportRepeatResponse,
        ReportFinding(ReportFindingRequest) -> ReportFindingResponse,
        EndFinding(EndFindingRequest) -> EndFindingResponse,
    }
}

impl Client {
    /// Counts the invoices that are not finished, by case and reason. With `stale_ok`, any node
    /// answers from its own state.
    pub async fn collection_report(
        &self,
        stale_ok: bool,
    ) -> Result<v1::GetCollectionReportResponse, Failure> {
        let request = v1::GetCollectionReportRequest { stale_ok };
        self.read(request).await
    }

    /// One page of the invoices that need a person, or that await a new payment method. Only an empty
    /// `next_page_token` ends the list.
    pub async fn list_collection(
        &self,
        request: v1::ListCollectionRequest,
    ) -> Result<v1::ListBalancesResponse, Failure> {
        self.read(request).await
    }

    /// Asks whether [`Session::claim_work`](crate::Session::claim_work) with these arguments would
    /// have any effect. Unlike a claim, this makes no node write to its disk.
    pub async fn peek_work(
        &self,
        session: SessionId,
        account: &v1::ProviderAccount,
        source: Option<&str>,
    ) -> Result<v1::PeekWorkResponse, Failure> {
        let request = v1::PeekWorkRequest {
            session_id: session.as_bytes().to_vec(),
            account: Some(account.clone()),
            source: source.unwrap_or_default().to_owned(),
        };
        self.read(request).await
    }

    /// Settles an attempt without a payment, or postpones an invoice, and returns its new status.
    pub async fn report_unpaid(
        &self,
        request: v1::ReportUnpaidRequest,
    ) -> Result<v1::InvoiceStatus, Failure> {
        Ok(self.change(request).await?.status())
    }

    /// Records that a job's call gets a payment with other metadata than its own, so that the
    /// invoice needs a person. Safe to repeat.
    pub async fn report_repeat(&self, request: v1::ReportRepeatRequest) -> Result<(), Failure> {
        self.change(request).await.map(drop)
    }

    /// Stores a difference that a reconciliation has found, so that a person is told. Safe to
    /// repeat. Fails if the ledger has no room for a new one.
    pub async fn report_finding(&self, request: v1::ReportFindingRequest) -> Result<(), Failure> {
        self.change(request).await.map(drop)
    }

    /// Ends a finding, unless it was reported again since the caller has read it. Safe to repeat.
    pub async fn end_finding(&self, request: v1::EndFindingRequest) -> Result<(), Failure> {
        self.change(request).await.map(drop)
    }

    /// Restarts a declined invoice if it awaits a new payment method and has not tried this one.
    /// Returns its status. Safe to repeat.
    pub async fn retry_with_new_method(
        &self,
        invoice_id: &str,
        method: &str,
    ) -> Result<v1::InvoiceStatus, Failure> {
        let request = v1::RetryWithNewMethodRequest {
            invoice_id: invoice_id.to_owned(),
            method: method.to_owned(),
        };
        Ok(self.change(request).await?.status())
    }
}
