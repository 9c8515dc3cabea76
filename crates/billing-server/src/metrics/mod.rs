//! Answers `/metrics` from this node's own state, so a scrape needs no leader. Every label has a
//! bounded set of values. docs/reference/monitoring.md lists the metrics.

mod ages;
mod collection;
mod ledger;
mod node;
mod own_charges;

use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Extension, Router};
use billing_access::{Access, Origin, Role};
use billing_observe::Scrape;
use billing_proto::v1::GetIdentityRequest;
use billing_proto::v1::cluster_service_client::ClusterServiceClient;
use billing_rpc::ClientApi;
use http::header::{AUTHORIZATION, WWW_AUTHENTICATE};
use http::{HeaderMap, StatusCode};
use tokio::sync::{Mutex, watch};
use tonic::{Code, Status};

use crate::accepted::Accepted;
use crate::node::{CallError, Consistency, Node};
use crate::server::{Readiness, Serving};
use ages::OldestInvoices;
use collection::CollectionCounts;

/// A search is reused for this long per full page: 100 s for a million invoices. So a long search
/// reads ten pages a second on average, however often Prometheus scrapes.
const REUSE_PER_PAGE: Duration = Duration::from_millis(100);

struct NodeMetrics {
    node: Node,
    api: ClientApi,
    access: Option<Arc<Access>>,
    readiness: watch::Receiver<Readiness>,
    oldest: Mutex<OldestInvoices>,
    collection: Mutex<CollectionCounts>,
    started_unix_ms: u64,
}

/// Serves `/metrics` to callers with the role `reader`.
pub(crate) fn router(serving: &Serving) -> Router {
    let metrics = NodeMetrics {
        node: serving.node().clone(),
        api: serving.api(),
        access: serving.access(),
        readiness: serving.readiness(),
        oldest: Mutex::default(),
        collection: Mutex::default(),
        started_unix_ms: serving.node().own_wall().0,
    };
    Router::new().route("/metrics", get(answer).with_state(Arc::new(metrics)))
}

async fn answer(
    State(metrics): State<Arc<NodeMetrics>>,
    Extension(mut origin): Extension<Origin>,
    headers: HeaderMap,
) -> Response {
    // Prometheus runs as another Unix user, and no metric names an invoice or a customer.
    origin.is_stranger = false;
    if let Err(status) = check_reader(metrics.api.clone(), origin, &headers).await {
        return refusal(&status);
    }
    match metrics.scrape().await {
        Ok(scrape) => scrape.into_response(),
        Err(error) => refusal(&Status::unavailable(error.to_string())),
    }
}

impl NodeMetrics {
    async fn scrape(&self) -> Result<Scrape, CallError> {
        let mut scrape = Scrape::of_process(self.started_unix_ms);
        let ready = self.readiness.borrow().is_ok();
        scrape.gauge("billingd_ready", "1 while the node is healthy", ready);
        node::add(&mut scrape, &self.node);
        own_charges::add(&mut scrape, &self.node);
        let accepted = Accepted::now(self.access.as_deref(), self.node.tls());
        scrape.info(
            "billingd_access_info",
            "Digests of the CAs and the bearer tokens that the node accepts",
            vec![
                ("authorities", accepted.authorities_digest()),
                ("tokens", accepted.tokens.digest()),
            ],
        );
        let read = self.node.read(Consistency::Stale, |state| {
            ledger::add(&mut scrape, state);
            state.counts()
        });
        let (counts, _) = read.await?;
        let ages = self.oldest.lock().await.ages(&self.node, &counts).await?;
        scrape.gauges(
            "billingd_invoice_oldest_age_seconds",
            "How long the oldest invoice with a status has waited, or 0",
            "status",
            ages,
        );
        let mut collection = self.collection.lock().await;
        collection.add_to(&mut scrape, &self.node).await?;
        Ok(scrape)
    }
}

/// Asks the gRPC API for the caller's roles, so that both ports follow one rule.
async fn check_reader(api: ClientApi, origin: Origin, headers: &HeaderMap) -> Result<(), Status> {
    let mut request = tonic::Request::new(GetIdentityRequest {});
    request.extensions_mut().insert(origin);
    for token in headers.get_all(AUTHORIZATION) {
        request
            .metadata_mut()
            .as_mut()
            .append(AUTHORIZATION, token.clone());
    }
    let caller = ClusterServiceClient::new(api)
        .get_identity(request)
        .await?
        .into_inner();
    let why = "/metrics needs a bearer token or a client certificate with the role `reader`";
    if caller
        .roles
        .iter()
        .any(|role| role == Role::Reader.as_str())
    {
        Ok(())
    } else if caller.name.is_empty() {
        Err(Status::unauthenticated(why))
    } else {
        Err(Status::permission_denied(why))
    }
}

fn refusal(status: &Status) -> Response {
    let why = format!("{}\n", status.message());
    let challenge = [(WWW_AUTHENTICATE, "Bearer")];
    match status.code() {
        Code::Unauthenticated => (StatusCode::UNAUTHORIZED, challenge, why).into_response(),
        Code::PermissionDenied => (StatusCode::FORBIDDEN, why).into_response(),
        _ => (StatusCode::SERVICE_UNAVAILABLE, why).into_response(),
    }
}
