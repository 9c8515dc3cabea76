//! Calls the node's gRPC services in this process, in the name of one viewer.
//!
//! The node's *own copy* is its replica of the ledger, read without asking the leader. It may be
//! old.

use std::convert::Infallible;
use std::task::{Context, Poll};
use std::time::Duration;

use billing_access::Origin;
use billing_env::{Clock, within};
use billing_explain::facts::InvoiceFacts;
use billing_proto::status;
use billing_proto::v1::preview_change_request::Change;
use billing_proto::v1::{
    self, InvoiceStatus, balance_service_client::BalanceServiceClient,
    cluster_service_client::ClusterServiceClient,
    collection_service_client::CollectionServiceClient, debt_service_client::DebtServiceClient,
    invoice_service_client::InvoiceServiceClient, journal_service_client::JournalServiceClient,
    lease_service_client::LeaseServiceClient, own_payment_service_client::OwnPaymentServiceClient,
    report_service_client::ReportServiceClient, search_service_client::SearchServiceClient,
};
use billing_types::{Rejection, SeenInvoice};
use futures::future::BoxFuture;
use http::{HeaderValue, Request, Response, header::AUTHORIZATION};
use tonic::{Code, Status, body::Body};
use tower::{Service, util::BoxCloneSyncService};

/// A node that the leader does not confirm in this time counts as cut off.
const CATCH_UP_TIME_MAX: Duration = Duration::from_secs(3);

/// The services of a node, behind its check of roles.
pub type NodeApi = BoxCloneSyncService<Request<Body>, Response<Body>, Infallible>;

/// Adds the viewer's identity to each call.
#[derive(Clone)]
pub struct Api {
    pub node: NodeApi,
    pub origin: Origin,
    pub authorization: Option<HeaderValue>,
    /// Set for the call of a form. The ledger refuses that call if the invoice has changed.
    pub seen: Option<SeenInvoice>,
}

impl Service<Request<Body>> for Api {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Response<Body>, Infallible>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.node.poll_ready(context)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        request.extensions_mut().insert(self.origin.clone());
        if let Some(seen) = &self.seen {
            request.extensions_mut().insert(seen.clone());
        }
        if let Some(value) = &self.authorization {
            request.headers_mut().insert(AUTHORIZATION, value.clone());
        }
        self.node.call(request)
    }
}

impl Api {
    pub fn cluster(&self) -> ClusterServiceClient<Api> {
        ClusterServiceClient::new(self.clone())
    }

    pub fn invoices(&self) -> InvoiceServiceClient<Api> {
        InvoiceServiceClient::new(self.clone())
    }

    pub fn leases(&self) -> LeaseServiceClient<Api> {
        LeaseServiceClient::new(self.clone())
    }

    pub fn balances(&self) -> BalanceServiceClient<Api> {
        BalanceServiceClient::new(self.clone())
    }

    pub fn collections(&self) -> CollectionServiceClient<Api> {
        CollectionServiceClient::new(self.clone())
    }

    pub fn debts(&self) -> DebtServiceClient<Api> {
        DebtServiceClient::new(self.clone())
    }

    pub fn journals(&self) -> JournalServiceClient<Api> {
        JournalServiceClient::new(self.clone())
    }

    pub fn reports(&self) -> ReportServiceClient<Api> {
        ReportServiceClient::new(self.clone())
    }

    /// Reads the ledger's id and mode from the node's own copy. After any error, such as on a node
    /// without a ledger, all fields are empty.
    pub async fn ledger(&self) -> v1::GetLedgerResponse {
        let request = v1::GetLedgerRequest { stale_ok: true };
        let ledger = self.balances().get_ledger(request).await;
        ledger.map(tonic::Response::into_inner).unwrap_or_default()
    }

    /// The sums and the money of the last `days` days, from the node's own copy.
    pub async fn report(&self, days: u32) -> Result<v1::GetReportResponse, Status> {
        let request = v1::GetReportRequest {
            stale_ok: true,
            days,
            without_amounts_in_question: true,
            ..Default::default()
        };
        Ok(self.reports().get_report(request).await?.into_inner())
    }

    /// Returns the viewer's name and roles, as the node sees them.
    pub async fn identity(&self) -> Result<v1::GetIdentityResponse, Status> {
        let request = v1::GetIdentityRequest {};
        Ok(self.cluster().get_identity(request).await?.into_inner())
    }

    pub async fn status(&self) -> Result<v1::GetStatusResponse, Status> {
        let request = v1::GetStatusRequest {};
        Ok(self.cluster().get_status(request).await?.into_inner())
    }

    /// Makes one linearizable read, and returns whether it succeeded in time. If so, later reads of
    /// the node's own copy are current.
    pub async fn catch_up(&self, clock: &dyn Clock) -> bool {
        let request = v1::ListLeasesRequest {
            page_size: 1,
            ..Default::default()
        };
        let read = within(clock, CATCH_UP_TIME_MAX, self.leases().list_leases(request)).await;
        matches!(read, Some(Ok(_)))
    }

    /// Reads one invoice with its balance, from the node's own copy if `stale_ok`. An unknown id is
    /// `NOT_FOUND`.
    pub async fn invoice(&self, id: &str, stale_ok: bool) -> Result<InvoiceFacts, Status> {
        let request = v1::GetBalancesRequest {
            invoice_ids: vec![id.to_owned()],
            stale_ok,
        };
        let mut found = self.balances().get_balances(request).await?.into_inner();
        let unknown = || Status::not_found(format!("invoice {id} is not known"));
        found
            .invoices
            .pop()
            .map(InvoiceFacts::from)
            .ok_or_else(unknown)
    }

    /// Reads those of the invoices that the node's own copy has.
    pub async fn invoices_by_id(&self, ids: Vec<String>) -> Result<Vec<InvoiceFacts>, Status> {
        if ids.is_empty() {
            return Ok(Vec::new());
        }
        let request = v1::GetBalancesRequest {
            invoice_ids: ids,
            stale_ok: true,
        };
        let found = self.balances().get_balances(request).await?.into_inner();
        Ok(found.invoices.into_iter().map(InvoiceFacts::from).collect())
    }

    /// Returns the ids of the invoices that have one of these payments or references, by the indexes
    /// of the node's own copy. Empty also while the node indexes its archive.
    pub async fn ids_with_names(&self, names: Vec<String>) -> Result<Vec<String>, Status> {
        let request = v1::FindInvoiceIdsRequest {
            names,
            stale_ok: true,
        };
        let mut searches = SearchServiceClient::new(self.clone());
        let found = searches.find_invoice_ids(request).await?.into_inner().found;
        Ok(found.into_iter().map(|one| one.invoice_id).collect())
    }

    /// Returns these invoices as they are, and as [`Api::send`] would leave them, by the node's own
    /// copy. Changes nothing.
    pub async fn preview(
        &self,
        invoice_ids: Vec<String>,
        change: Change,
    ) -> Result<v1::PreviewChangeResponse, Status> {
        let read = v1::GetBalancesRequest {
            invoice_ids,
            stale_ok: true,
        };
        let request = v1::PreviewChangeRequest {
            read: Some(read),
            change: Some(change),
        };
        Ok(self.debts().preview_change(request).await?.into_inner())
    }

    /// Makes the call that `change` stands for. A batch call fails if one of its items is refused.
    pub async fn send(&self, change: Change) -> Result<(), Status> {
        let mut invoices = self.invoices();
        let mut balances = self.balances();
        let mut debts = self.debts();
        match change {
            Change::Act(request) => self.journals().act(request).await.map(drop),
            Change::CancelInvoice(request) => invoices.cancel_invoice(request).await.map(drop),
            Change::RequeueInvoice(request) => invoices.requeue_invoice(request).await.map(drop),
            Change::RetryInvoice(request) => invoices.retry_invoice(request).await.map(drop),
            Change::RetryWithDefaultMethod(request) => {
                debts.retry_with_default_method(request).await.map(drop)
            }
            Change::ForceRelease(request) => self.cluster().force_release(request).await.map(drop),
            Change::ReportPayment(request) => {
                let mut payments = OwnPaymentServiceClient::new(self.clone());
                payments.report_payment(request).await.map(drop)
            }
            Change::StateDebts(request) => {
                none_refused(debts.state_debts(request).await?.into_inner())
            }
            Change::ReportRows(request) => {
                none_refused(balances.report_rows(request).await?.into_inner())
            }
            Change::RecordEntry(_)
            | Change::ResolveCharge(_)
            | Change::StrikePayment(_)
            | Change::SplitPayment(_)
            | Change::WithdrawInvoice(_) => {
                Err(Status::unimplemented("the web UI does not make this call"))
            }
        }
    }

    /// Reads one page of an invoice's audit records from the node's own copy. The page is empty if
    /// the invoice is unknown, or so old that no record is left.
    pub async fn history(
        &self,
        id: &str,
        page_size: u32,
        page_token: &str,
    ) -> Result<v1::GetInvoiceHistoryResponse, Status> {
        let request = v1::GetInvoiceHistoryRequest {
            invoice_id: id.to_owned(),
            stale_ok: true,
            page_size,
            page_token: page_token.to_owned(),
        };
        match self.invoices().get_invoice_history(request).await {
            Err(status) if status.code() == Code::NotFound => Ok(Default::default()),
            page => Ok(page?.into_inner()),
        }
    }
}

fn none_refused(mut response: v1::SubmitInvoicesResponse) -> Result<(), Status> {
    let Some(refused) = response.refused.pop() else {
        return Ok(());
    };
    Err(match refused.rejection.map(Rejection::try_from) {
        Some(Ok(rejection)) => status::refused(&rejection),
        Some(Err(_)) | None => status::not_applied(refused.reason),
    })
}

/// The number of invoices with this status.
pub fn count(node: &v1::GetStatusResponse, status: InvoiceStatus) -> u64 {
    let found = node.invoices.iter().find(|row| row.status() == status);
    found.map_or(0, |row| row.count)
}
