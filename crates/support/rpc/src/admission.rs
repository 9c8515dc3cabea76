//! Checks that a call is meant for this cluster and ledger, checks the caller's role, bounds the
//! calls in flight, and names the leader, the ledger and this node's data folder in the response.
//!
//! A call counts until its whole response is sent, also when that is a stream. Health checks do not
//! count, so that an overloaded node can still answer them. Any Unix user may make them,
//! and needs no role.

use std::convert::Infallible;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};

use billing_access::{Access, Origin, STRANGER_REFUSAL};
use billing_proto::status::{
    CLUSTER_OF, FOLDER_ID, LEADER_ADDRESS, LEADER_ID, LEDGER, NAMED, not_applied, other_ledger,
    queue_full, unmet_condition,
};
use futures::future::BoxFuture;
use http::{HeaderMap, HeaderName, HeaderValue, Request, Response};
use http_body_util::BodyExt;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::CancellationToken;
use tonic::Status;
use tonic::body::Body;
use tonic::service::Routes;
use tower::util::BoxCloneSyncService;
use tower::{Layer, Service};

use crate::permissions;
use crate::revocation::until_revoked;

const UNCOUNTED: &str = "/grpc.health.v1.Health/";
/// `/metrics` makes this call, and must work on an overloaded node.
const GET_IDENTITY: &str = "/billing.v1.ClusterService/GetIdentity";

/// Parsed by the compiler, because every response has them.
const FOLDER_ID_HEADER: HeaderName = HeaderName::from_static(FOLDER_ID);
const LEADER_ID_HEADER: HeaderName = HeaderName::from_static(LEADER_ID);
const LEADER_ADDRESS_HEADER: HeaderName = HeaderName::from_static(LEADER_ADDRESS);
const LEDGER_HEADER: HeaderName = HeaderName::from_static(LEDGER);

/// The name of a node's ledger. It never changes once the node knows it. Clones share it.
#[derive(Clone)]
pub struct LedgerName {
    read: Arc<dyn Fn() -> Option<String> + Send + Sync>,
    known: Arc<OnceLock<HeaderValue>>,
}

impl LedgerName {
    /// `read` returns None until the node has applied the bootstrap.
    pub fn new(read: impl Fn() -> Option<String> + Send + Sync + 'static) -> LedgerName {
        LedgerName {
            read: Arc::new(read),
            known: Arc::default(),
        }
    }

    fn get(&self) -> Option<&HeaderValue> {
        self.known.get().or_else(|| {
            let name = HeaderValue::try_from((self.read)()?).ok()?;
            Some(self.known.get_or_init(|| name))
        })
    }

    /// Refuses a request that names another ledger with FAILED_PRECONDITION, or with UNAVAILABLE
    /// while this node does not know its own.
    pub fn check(&self, request: &HeaderMap) -> Result<(), Status> {
        let text = |name: &HeaderValue| String::from_utf8_lossy(name.as_bytes()).into_owned();
        for wanted in request.get_all(LEDGER_HEADER) {
            let name = self
                .get()
                .ok_or_else(|| not_applied("this node has no ledger yet"))?;
            if name != wanted {
                return Err(unmet_condition(other_ledger(&text(name), &text(wanted))));
            }
        }
        Ok(())
    }

    /// Names the ledger in a response.
    pub fn add_to(&self, response: &mut HeaderMap) {
        if let Some(name) = self.get() {
            response.insert(LEDGER_HEADER, name.clone());
        }
    }
}

/// Returns the leader's id and its `host:port` for clients, if this node knows the leader.
pub type LeaderHint = Arc<dyn Fn() -> Option<(u64, String)> + Send + Sync>;

/// Returns whether the data folder with this id belongs to a node of this cluster. `None`: this
/// node cannot tell.
pub type IsClusterFolder = Arc<dyn Fn(&str) -> Option<bool> + Send + Sync>;

/// Opens the span of a call, with an empty field `rpc.grpc.status_code`.
pub type CallSpan = fn(&http::Uri, &http::HeaderMap) -> tracing::Span;

/// The services of a node for callers in its own process. They pass the same checks as calls from
/// the network.
pub type ClientApi = BoxCloneSyncService<Request<Body>, Response<Body>, Infallible>;

/// Admission control: a tower layer that checks each call's cluster and role, and bounds the calls
/// in flight.
#[derive(Clone)]
pub struct Admission {
    free: Arc<Semaphore>,
    max: usize,
    leader: LeaderHint,
    folder_id: HeaderValue,
    is_cluster_folder: IsClusterFolder,
    ledger: LedgerName,
    access: Option<Arc<Access>>,
    spans: Option<CallSpan>,
}

impl Admission {
    /// Creates a layer that allows at most `calls_max` calls at the same time; one more gets
    /// RESOURCE_EXHAUSTED at once. Responses name `folder_id`, the ledger and the leader. The layer
    /// checks no roles until [`Admission::with_access`].
    pub fn new(
        calls_max: usize,
        leader: LeaderHint,
        folder_id: HeaderValue,
        is_cluster_folder: IsClusterFolder,
        ledger: LedgerName,
    ) -> Admission {
        Admission {
            free: Arc::new(Semaphore::new(calls_max)),
            max: calls_max,
            leader,
            folder_id,
            is_cluster_folder,
            ledger,
            access: None,
            spans: None,
        }
    }

    /// Checks the role of each caller. `None`: every caller may make every call.
    pub fn with_access(self, access: Option<Arc<Access>>) -> Admission {
        Admission { access, ..self }
    }

    /// Records a span for each call that passes the checks.
    pub fn with_spans(self, spans: Option<CallSpan>) -> Admission {
        Admission { spans, ..self }
    }

    /// Returns a service that runs the checks of this layer before it passes a call to `routes`.
    pub fn api(&self, routes: Routes) -> ClientApi {
        BoxCloneSyncService::new(self.layer(routes))
    }

    /// Removes [`NAMED`] from the path, and refuses a call that is meant for another ledger.
    fn check_ledger(&self, request: &mut Request<Body>) -> Result<(), Status> {
        let rest = request.uri().path().strip_prefix(NAMED);
        if let Some(Ok(path)) = rest.map(str::parse) {
            *request.uri_mut() = path;
        }
        self.ledger.check(request.headers())
    }

    /// Removes [`CLUSTER_OF`] and its folder id from the path, if the folder is of this cluster.
    fn check_cluster(&self, uri: &mut http::Uri) -> Result<(), Status> {
        let Some(rest) = uri.path().strip_prefix(CLUSTER_OF) else {
            return Ok(());
        };
        let (folder_id, method) = rest.split_at(rest.find('/').unwrap_or(0));
        match ((self.is_cluster_folder)(folder_id), method.parse()) {
            (Some(true), Ok(method)) => *uri = method,
            (Some(false), _) => {
                let why = "the node at this address belongs to another cluster than the endpoints";
                return Err(Status::failed_precondition(why));
            }
            (Some(true), Err(_)) | (None, _) => {
                return Err(Status::unimplemented("this node does not know that folder"));
            }
        }
        Ok(())
    }

    fn hint(&self, response: &mut Response<Body>) {
        let headers = response.headers_mut();
        headers.insert(FOLDER_ID_HEADER, self.folder_id.clone());
        self.ledger.add_to(headers);
        let Some((id, address)) = (self.leader)() else {
            return;
        };
        headers.insert(LEADER_ID_HEADER, HeaderValue::from(id));
        // `billingd` refuses an address that is no valid header value, so this only fails for a
        // leader with a bad configuration.
        if let Ok(address) = HeaderValue::try_from(address) {
            headers.insert(LEADER_ADDRESS_HEADER, address);
        }
    }
}

impl<S> Layer<S> for Admission {
    type Service = Admitted<S>;

    fn layer(&self, inner: S) -> Admitted<S> {
        Admitted {
            inner,
            admission: Arc::new(self.clone()),
        }
    }
}

/// A service behind an [`Admission`].
#[derive(Clone)]
pub struct Admitted<S> {
    inner: S,
    /// Shared, because hyper clones the service for each call.
    admission: Arc<Admission>,
}

impl<S> Service<Request<Body>> for Admitted<S>
where
    S: Service<Request<Body>, Response = Response<Body>>,
    S::Future: Send + 'static,
    S::Error: Send + 'static,
{
    type Response = Response<Body>;
    type Error = S::Error;
    type Future = BoxFuture<'static, Result<Response<Body>, S::Error>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        let admission = self.admission.clone();
        let origin = request.extensions().get::<Origin>();
        if origin.is_some_and(|origin| origin.is_stranger)
            && !request.uri().path().starts_with(UNCOUNTED)
        {
            let response = Status::unauthenticated(STRANGER_REFUSAL).into_http();
            return Box::pin(async move { Ok(response) });
        }
        // It names no leader, because the caller must not follow one of another ledger.
        if let Err(refusal) = admission.check_ledger(&mut request) {
            let mut response = refusal.into_http();
            admission.ledger.add_to(response.headers_mut());
            return Box::pin(async move { Ok(response) });
        }
        if let Err(refusal) = admission.check_cluster(request.uri_mut()) {
            let mut response = refusal.into_http();
            // A caller that has named no ledger would stay with this one.
            if request.headers().contains_key(LEDGER_HEADER) {
                admission.ledger.add_to(response.headers_mut());
            }
            return Box::pin(async move { Ok(response) });
        }
        let uncounted = request.uri().path().starts_with(UNCOUNTED);
        let revoked = match &admission.access {
            Some(access) if !uncounted => match authorize(access, &mut request) {
                Ok(revoked) => revoked,
                Err(refusal) => return Box::pin(async move { Ok(refusal.into_http()) }),
            },
            Some(_) | None => None,
        };
        let permit = match Arc::clone(&admission.free).try_acquire_owned() {
            _ if uncounted => None,
            Ok(permit) => Some(permit),
            Err(_) if request.uri().path() == GET_IDENTITY => None,
            Err(_) => {
                return Box::pin(async move {
                    let mut response =
                        queue_full("calls in flight", admission.max).into_http::<Body>();
                    admission.hint(&mut response);
                    Ok(response)
                });
            }
        };
        let span = admission
            .spans
            .map(|open| open(request.uri(), request.headers()));
        let response = self.inner.call(request);
        let call = Box::pin(async move {
            let mut response = response.await?.map(|body| with_permit(body, permit));
            if let Some(span) = span {
                // Only a call that failed has its status in the headers.
                let failure = Status::from_header_map(response.headers());
                span.record(
                    "rpc.grpc.status_code",
                    failure.map_or(0, |failure| failure.code() as i32),
                );
            }
            admission.hint(&mut response);
            Ok(response)
        });
        match revoked {
            Some(revoked) => until_revoked(call, revoked),
            None => call,
        }
    }
}

/// Checks the caller's role, and adds the caller to the request's extensions. Returns the signal
/// that its token was revoked.
fn authorize(
    access: &Access,
    request: &mut Request<Body>,
) -> Result<Option<CancellationToken>, Status> {
    let header = request.headers().get(http::header::AUTHORIZATION);
    let caller = access
        .identify(
            request.extensions().get(),
            header.map(HeaderValue::as_bytes),
        )
        .map_err(|error| Status::unauthenticated(error.to_string()))?;
    let method = request.uri().path().rsplit('/').next().unwrap_or_default();
    permissions::permit(&caller, method)?;
    let revoked = caller.revoked().cloned();
    request.extensions_mut().insert(caller);
    Ok(revoked)
}

/// A body that holds the call's permit until it is dropped.
fn with_permit(body: Body, permit: Option<OwnedSemaphorePermit>) -> Body {
    match permit {
        None => body,
        Some(permit) => Body::new(body.map_frame(move |frame| {
            let _held = &permit;
            frame
        })),
    }
}
