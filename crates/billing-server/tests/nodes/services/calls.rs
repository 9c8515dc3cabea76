//! The gRPC clients, requests and assertions that the tests of the services share.

use std::fmt::Debug;
use std::io::Cursor;

use anyhow::{Context, Result};
use billing_core::{InvoiceId, Ledger, Rejection};
use billing_proto::v1::balance_service_client::BalanceServiceClient;
use billing_proto::v1::charge_service_client::ChargeServiceClient;
use billing_proto::v1::cluster_service_client::ClusterServiceClient;
use billing_proto::v1::invoice_service_client::InvoiceServiceClient;
use billing_proto::v1::lease_service_client::LeaseServiceClient;
use billing_proto::v1::report_service_client::ReportServiceClient;
use billing_proto::v1::settle_charge_request::{Charged, Declined, Outcome};
use billing_proto::{Failure, backup, v1};
use billing_rpc::Connector;
use billing_server::node::Consistency;
use billing_testkit::harness::{TIMEOUT, wait_until};
use futures::{TryFutureExt, TryStreamExt};
use hyper_util::rt::TokioIo;
use tokio::task::JoinHandle;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Response, Status};

use crate::harness::{Cluster, peer};

/// Asserts that a call was refused with this variant of `Code` and this variant of `Rejection`. The
/// variant may have fields and a guard.
macro_rules! assert_refused {
    ($answer:expr, $code:ident, $rejection:ident) => {
        assert_refused!($answer, $code, $rejection { .. })
    };
    ($answer:expr, $code:ident, $($pattern:tt)+) => {{
        let rejection = super::calls::refused($answer, tonic::Code::$code);
        std::assert_matches!(&rejection, billing_core::Rejection::$($pattern)+);
    }};
}
pub(crate) use assert_refused;

impl Cluster {
    /// A new connection to node `at`. The node can send only 64 KiB of a stream that is not read.
    pub fn channel(&self, at: u64) -> Channel {
        let net = self.client_env().net;
        let address = peer(at).client;
        let endpoint = Endpoint::from_shared(format!("http://{address}")).expect("an address");
        let connect = move |_| net.connect(&address).map_ok(TokioIo::new).err_into();
        let connector = Connector::new(tower::service_fn(connect));
        billing_rpc::channel(&endpoint.initial_stream_window_size(65_535), connector)
    }

    pub fn leases(&self, at: u64) -> LeaseServiceClient<Channel> {
        LeaseServiceClient::new(self.channel(at))
    }

    pub fn invoices(&self, at: u64) -> InvoiceServiceClient<Channel> {
        InvoiceServiceClient::new(self.channel(at))
    }

    pub fn charges(&self, at: u64) -> ChargeServiceClient<Channel> {
        ChargeServiceClient::new(self.channel(at))
    }

    pub fn balances(&self, at: u64) -> BalanceServiceClient<Channel> {
        BalanceServiceClient::new(self.channel(at))
    }

    pub fn reports(&self, at: u64) -> ReportServiceClient<Channel> {
        ReportServiceClient::new(self.channel(at))
    }

    pub fn operators(&self, at: u64) -> ClusterServiceClient<Channel> {
        ClusterServiceClient::new(self.channel(at))
    }

    /// Acquires the lease of `invoice` for `holder`.
    pub async fn leased(&self, at: u64, invoice: &str, holder: &str) -> Result<v1::Lease> {
        lease(self.try_lease(at, invoice, holder).await?)
    }

    /// Like [`Cluster::leased`], and returns the node's answer as it is.
    pub async fn try_lease(&self, at: u64, invoice: &str, holder: &str) -> Acquired {
        let mut leases = self.leases(at);
        leases.acquire_lease(acquire(invoice, holder)).await
    }

    /// Releases the lease. Returns whether it was still held.
    pub async fn released(&self, at: u64, lease: &v1::Lease) -> Result<bool> {
        let released = self.leases(at).release_lease(release(lease)).await?;
        Ok(released.get_ref().was_current)
    }

    /// The present lease of `invoice`, by a linearizable read.
    pub async fn lease_of(&self, at: u64, invoice: &str) -> Result<Option<v1::Lease>> {
        let held = self.leases(at).get_lease(get_lease(invoice)).await?;
        Ok(held.into_inner().lease)
    }

    /// Lets `holder` wait for the lease of `invoice`, which another one holds. Returns the waiting
    /// call once it is the only one in the queue.
    pub async fn queued(&self, at: u64, invoice: &str, holder: &str) -> Result<Acquiring> {
        let waiting = self.acquiring(at, acquire_waiting(invoice, holder));
        self.until_waiters(invoice, 1).await?;
        Ok(waiting)
    }

    /// Calls AcquireLease in a task of its own.
    pub fn acquiring(&self, at: u64, request: v1::AcquireLeaseRequest) -> Acquiring {
        let mut leases = self.leases(at);
        tokio::spawn(async move { leases.acquire_lease(request).await })
    }

    /// Opens a session at node 1 that outlives the test, and returns the id that the node has
    /// drawn.
    pub async fn new_session(&self, holder: &str) -> Result<Vec<u8>> {
        let open = v1::OpenSessionRequest {
            session_id: Vec::new(),
            holder: holder.into(),
            ttl_ms: 300_000,
        };
        let opened = self.leases(1).open_session(open).await?.into_inner();
        Ok(opened.session.context("a session")?.session_id)
    }

    pub async fn view(&self, at: u64, invoice: &str) -> Result<v1::GetInvoiceResponse, Status> {
        let seen = self.invoices(at).get_invoice(get_invoice(invoice)).await?;
        Ok(seen.into_inner())
    }

    pub async fn status(&self, at: u64) -> Result<v1::GetStatusResponse> {
        let mut operators = self.operators(at);
        let status = operators.get_status(v1::GetStatusRequest {}).await?;
        Ok(status.into_inner())
    }

    /// Begins a charge at node 1.
    pub async fn begun(&self, request: v1::BeginChargeRequest) -> Result<v1::ChargeAttempt> {
        let begun = self.charges(1).begin_charge(request).await?;
        begun.into_inner().attempt.context("an attempt")
    }

    /// The audit records from this index on. A `limit` of 0 means all.
    pub async fn audit_log(
        &self,
        at: u64,
        from_index: u64,
        limit: u64,
    ) -> Result<Vec<v1::AuditRecord>> {
        let request = v1::ReadAuditLogRequest { from_index, limit };
        let log = self.operators(at).read_audit_log(request).await?;
        let answers: Vec<_> = log.into_inner().try_collect().await?;
        answers
            .into_iter()
            .map(|answer| answer.record.context("a record"))
            .collect()
    }

    /// A backup from this node, as the content of its file.
    pub async fn backup(&self, at: u64) -> Result<Cursor<Vec<u8>>> {
        let mut operators = self.operators(at);
        let parts = operators.backup(v1::BackupRequest::default()).await?;
        let mut file = Vec::new();
        for part in parts.into_inner().try_collect::<Vec<_>>().await? {
            backup::write(&mut file, &part)?;
        }
        Ok(Cursor::new(file))
    }

    /// The number of invoices in the node's archive.
    pub async fn archived(&self, at: u64) -> Result<u64> {
        let node = self.node(at);
        let count = node.read(Consistency::Stale, Ledger::archived_count);
        Ok(count.await?.0)
    }

    /// The ids on all pages of a list of invoices at node 1.
    pub async fn listed(&self, status: v1::InvoiceStatus, page_size: u32) -> Result<Vec<String>> {
        let pages = pages(async |page_token| {
            let request = v1::ListInvoicesRequest {
                status: status.into(),
                page_size,
                page_token,
                ..Default::default()
            };
            let page = self.invoices(1).list_invoices(request).await?.into_inner();
            assert!(page.applied_index > 0);
            assert!(page.invoices.len() <= page_size as usize, "too many rows");
            Ok((page.invoices, page.next_page_token))
        });
        Ok(pages
            .await?
            .into_iter()
            .flatten()
            .filter_map(|row| Some(row.invoice?.invoice_id))
            .collect())
    }

    /// Waits until node 1 knows of `count` acquires that wait for an invoice.
    pub async fn until_waiters(&self, invoice: &str, count: u64) -> Result<()> {
        let id = InvoiceId::new(invoice)?;
        wait_until(&format!("{id} has {count} waiters"), TIMEOUT, async || {
            let view = self
                .node(1)
                .read(Consistency::Stale, |ledger| ledger.invoice_view(&id));
            Ok(view.await?.0.map_or(0, |view| view.waiters) == count)
        })
        .await
    }
}

/// Reads a list to its end. `page` gets a page token, and returns the rows and the next token.
pub async fn pages<T>(
    mut page: impl AsyncFnMut(String) -> Result<(Vec<T>, String)>,
) -> Result<Vec<Vec<T>>> {
    let mut pages = Vec::new();
    let mut token = String::new();
    while pages.is_empty() || !token.is_empty() {
        let (rows, next) = page(token).await?;
        pages.push(rows);
        token = next;
    }
    Ok(pages)
}

/// Repeats a call until it succeeds.
pub async fn until_ok<T, E>(what: &str, call: impl AsyncFn() -> Result<T, E>) -> Result<()> {
    wait_until(what, TIMEOUT, async || Ok(call().await.is_ok())).await
}

pub fn add_learner(node_id: u64) -> v1::AddLearnerRequest {
    v1::AddLearnerRequest {
        node_id,
        client_address: peer(node_id).client,
        raft_address: peer(node_id).raft,
    }
}

/// The answer to AcquireLease.
pub type Acquired = Result<Response<v1::AcquireLeaseResponse>, Status>;
/// A call that may wait for its lease.
pub type Acquiring = JoinHandle<Acquired>;

/// The lease for which a call has waited.
pub async fn granted(waiting: Acquiring) -> Result<v1::Lease> {
    lease(tokio::time::timeout(TIMEOUT, waiting).await???)
}

pub fn acquire(invoice: &str, holder: &str) -> v1::AcquireLeaseRequest {
    v1::AcquireLeaseRequest {
        invoice_id: invoice.into(),
        holder: holder.into(),
        ttl_ms: 30_000,
        ..Default::default()
    }
}

/// Like [`acquire`], and waits while another one holds the lease.
pub fn acquire_waiting(invoice: &str, holder: &str) -> v1::AcquireLeaseRequest {
    v1::AcquireLeaseRequest {
        wait_ms: 60_000,
        ..acquire(invoice, holder)
    }
}

/// A client can repeat a request that has an id.
pub fn with_request_id(id: u8, request: v1::AcquireLeaseRequest) -> v1::AcquireLeaseRequest {
    v1::AcquireLeaseRequest {
        request_id: vec![id; 16],
        ..request
    }
}

pub fn batch(items: impl IntoIterator<Item = v1::AcquireLeaseRequest>) -> v1::AcquireLeasesRequest {
    let items: Vec<_> = items.into_iter().collect();
    v1::AcquireLeasesRequest { items }
}

pub fn session(id: u8, holder: &str) -> v1::OpenSessionRequest {
    v1::OpenSessionRequest {
        session_id: vec![id; 16],
        holder: holder.into(),
        ttl_ms: 30_000,
    }
}

pub fn get_lease(invoice: &str) -> v1::GetLeaseRequest {
    v1::GetLeaseRequest {
        invoice_id: invoice.into(),
        stale_ok: false,
    }
}

pub fn get_invoice(invoice: &str) -> v1::GetInvoiceRequest {
    v1::GetInvoiceRequest {
        invoice_id: invoice.into(),
        stale_ok: false,
    }
}

pub fn history(invoice: &str) -> v1::GetInvoiceHistoryRequest {
    v1::GetInvoiceHistoryRequest {
        invoice_id: invoice.into(),
        ..Default::default()
    }
}

pub fn renew(lease: &v1::Lease, ttl_ms: u64) -> v1::RenewLeaseRequest {
    v1::RenewLeaseRequest {
        invoice_id: lease.invoice_id.clone(),
        token: lease.token,
        ttl_ms,
    }
}

pub fn release(lease: &v1::Lease) -> v1::ReleaseLeaseRequest {
    v1::ReleaseLeaseRequest {
        invoice_id: lease.invoice_id.clone(),
        token: lease.token,
        ..Default::default()
    }
}

/// Without terms, the provider is `manual`.
pub fn begin(lease: &v1::Lease, terms: Option<v1::ChargeTerms>) -> v1::BeginChargeRequest {
    v1::BeginChargeRequest {
        invoice_id: lease.invoice_id.clone(),
        token: lease.token,
        terms,
    }
}

pub fn attach(lease: &v1::Lease, object: &str) -> v1::AttachProviderObjectRequest {
    v1::AttachProviderObjectRequest {
        invoice_id: lease.invoice_id.clone(),
        token: lease.token,
        object: object.into(),
    }
}

pub fn settle(
    lease: &v1::Lease,
    attempt: &v1::ChargeAttempt,
    outcome: Outcome,
) -> v1::SettleChargeRequest {
    v1::SettleChargeRequest {
        invoice_id: lease.invoice_id.clone(),
        token: lease.token,
        idempotency_key: attempt.idempotency_key.clone(),
        outcome: Some(outcome),
    }
}

pub fn charged(reference: &str) -> Outcome {
    Outcome::Charged(Charged {
        reference: reference.into(),
        ..Default::default()
    })
}

pub fn declined(retryable: bool, finality: v1::Finality) -> Outcome {
    Outcome::Declined(Declined {
        code: "card_declined".into(),
        retryable,
        finality: finality.into(),
    })
}

pub fn invoice(id: &str, amount_minor: i64) -> v1::Invoice {
    billing_testkit::harness::invoice(id, "cus-1", amount_minor)
}

/// Submits the invoices, of which none may be refused.
pub async fn submit(cluster: &Cluster, invoices: Vec<v1::Invoice>) -> Result<()> {
    let answer = send(cluster, invoices).await?;
    anyhow::ensure!(answer.refused.is_empty(), "{:?}", answer.refused);
    Ok(())
}

pub async fn send(
    cluster: &Cluster,
    invoices: Vec<v1::Invoice>,
) -> Result<v1::SubmitInvoicesResponse, Status> {
    let requests = invoices
        .into_iter()
        .map(Some)
        .map(|invoice| v1::SubmitInvoicesRequest { invoice });
    let mut client = cluster.invoices(1);
    let answer = client.submit_invoices(futures::stream::iter(requests));
    Ok(answer.await?.into_inner())
}

pub fn lease(granted: Response<v1::AcquireLeaseResponse>) -> Result<v1::Lease> {
    granted
        .into_inner()
        .lease
        .context("a grant without a lease")
}

/// Asserts that the call was refused with this code, and returns the rejection.
#[track_caller]
pub fn refused<T: Debug>(answer: Result<T, Status>, code: Code) -> Rejection {
    match Failure::from(failed(answer, code, "")) {
        Failure::Rejected(rejection) => rejection,
        other => panic!("no refusal: {other:?}"),
    }
}

/// Asserts that the call failed with this code, and that the message contains `words`.
#[track_caller]
pub fn failed<T: Debug>(answer: Result<T, Status>, code: Code, words: &str) -> Status {
    let status = answer.expect_err("the call succeeded");
    assert_eq!(status.code(), code, "{status:?}");
    assert!(status.message().contains(words), "{status:?}");
    status
}

/// Asserts that the call was refused with INVALID_ARGUMENT, and that the error names this field and
/// a bound.
#[track_caller]
pub fn out_of_bounds<T: Debug>(answer: Result<T, Status>, wanted: &str) {
    match refused(answer, Code::InvalidArgument) {
        Rejection::InvalidArgument { field, bound } => {
            assert_eq!(field, wanted);
            assert!(!bound.is_empty());
        }
        other => panic!("{wanted}: {other:?}"),
    }
}

/// Changes that each make one field of a good request wrong, with the name of that field.
pub type WrongFields<T> = [(&'static str, fn(&mut T))];

/// Makes one field of a good request wrong after the other. Asserts that each call is refused
/// because of that field.
pub async fn check_bounds<T: Clone, R: Debug>(
    good: &T,
    changes: &WrongFields<T>,
    mut call: impl AsyncFnMut(T) -> Result<R, Status>,
) {
    for (field, change) in changes {
        let mut request = good.clone();
        change(&mut request);
        out_of_bounds(call(request).await, field);
    }
}
