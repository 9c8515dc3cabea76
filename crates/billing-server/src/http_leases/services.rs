//! Calls the node's gRPC services in this process, in the name of one HTTP caller. Bounds the
//! requests in progress, the waiters for leases, and the waiting reads.

use std::sync::Arc;

use axum::extract::FromRequestParts;
use billing_access::{Access, Origin};
use billing_proto::v1::event_service_client::EventServiceClient;
use billing_proto::v1::invoice_service_client::InvoiceServiceClient;
use billing_proto::v1::lease_service_client::LeaseServiceClient;
use billing_proto::v1::own_charge_service_client::OwnChargeServiceClient;
use billing_proto::v1::own_invoice_service_client::OwnInvoiceServiceClient;
use billing_proto::v1::own_payment_service_client::OwnPaymentServiceClient;
use billing_proto::{Failure, status};
use billing_rpc::ClientApi;
use http::HeaderValue;
use http::header::AUTHORIZATION;
use http::request::Parts;
use tokio::sync::{Semaphore, SemaphorePermit};
use tonic::{Request, Response, Status};

use super::problem::{Code, Problem};
use crate::node::Node;
use crate::server::Serving;

/// The state that all requests share. It is one pointer, because axum clones it several times for
/// each request.
#[derive(Clone)]
pub struct Services(Arc<SharedServices>);

struct SharedServices {
    node: Node,
    api: ClientApi,
    access: Option<Arc<Access>>,
    limits: Limits,
    requests: Semaphore,
    new_work: Semaphore,
    waits: Semaphore,
    waiting_reads: Semaphore,
}

/// How many requests a node works on at the same time.
#[derive(Clone, Copy)]
pub struct Limits {
    /// All requests for leases and charges. A request counts once its body has arrived, so that a
    /// slow client keeps no other one out.
    pub requests_max: usize,
    /// Those of them that wait for a lease.
    pub waits_max: usize,
    /// Those of them that wait for events or due invoices.
    pub waiting_reads_max: usize,
}

impl Limits {
    /// How many requests may ask for a new lease or permission. The last quarter is kept for the
    /// others, so that a burst of Begins does not make a holder lose its lease or its report.
    fn new_work_max(self) -> usize {
        self.requests_max - self.requests_max / 4
    }
}

impl Services {
    pub fn new(serving: &Serving, limits: Limits) -> Services {
        Services(Arc::new(SharedServices {
            node: serving.node().clone(),
            api: serving.api(),
            access: serving.access(),
            limits,
            requests: Semaphore::new(limits.requests_max),
            new_work: Semaphore::new(limits.new_work_max()),
            waits: Semaphore::new(limits.waits_max),
            waiting_reads: Semaphore::new(limits.waiting_reads_max),
        }))
    }
}

/// An extension of a request that is one call of a batch.
#[derive(Clone)]
pub struct InBatch;

/// The sender of one request. Its bearer token or its connection's certificate identifies it.
pub struct HttpCaller {
    services: Arc<SharedServices>,
    origin: Origin,
    authorization: Option<HeaderValue>,
    is_in_batch: bool,
}

impl FromRequestParts<Services> for HttpCaller {
    type Rejection = Problem;

    async fn from_request_parts(head: &mut Parts, services: &Services) -> Result<Self, Problem> {
        let no_origin = || Problem::new(Code::Unavailable, "the connection has no address");
        Ok(HttpCaller {
            services: services.0.clone(),
            origin: head.extensions.get().cloned().ok_or_else(no_origin)?,
            authorization: head.headers.get(AUTHORIZATION).cloned(),
            is_in_batch: head.extensions.get::<InBatch>().is_some(),
        })
    }
}

impl HttpCaller {
    /// Converts a request's body. If it is invalid and the caller lacks the roles for `method`, the
    /// roles are the problem. The gRPC service checks them for a valid request.
    pub fn convert<B, M>(&self, method: &str, body: B) -> Result<M, Problem>
    where
        M: TryFrom<B, Error = Problem>,
    {
        M::try_from(body).map_err(|invalid| match self.permit(method) {
            Ok(()) => invalid,
            Err(refusal) => Failure::from(refusal).into(),
        })
    }

    /// Fails with status 401 if the node checks roles, and does not know the caller.
    pub fn refuse_if_unknown(&self) -> Result<(), Problem> {
        // Each method refuses such a caller in this way.
        match self.permit("GetLease") {
            Err(refusal) if refusal.code() == tonic::Code::Unauthenticated => {
                let why = "send a bearer token or a certificate that this node knows";
                Err(Problem::new(Code::Unauthorized, why))
            }
            Ok(()) | Err(_) => Ok(()),
        }
    }

    fn permit(&self, method: &str) -> Result<(), Status> {
        let Some(access) = &self.services.access else {
            return Ok(());
        };
        let header = self.authorization.as_ref().map(HeaderValue::as_bytes);
        let caller = access
            .identify(Some(&self.origin), header)
            .map_err(|error| Status::unauthenticated(error.to_string()))?;
        billing_rpc::permit(&caller, method)
    }

    /// A client for requests from [`HttpCaller::request`].
    pub fn leases(&self) -> LeaseServiceClient<ClientApi> {
        LeaseServiceClient::new(self.services.api.clone())
    }

    /// A client for requests from [`HttpCaller::request`].
    pub fn invoices(&self) -> InvoiceServiceClient<ClientApi> {
        InvoiceServiceClient::new(self.services.api.clone())
    }

    /// A client for requests from [`HttpCaller::request`].
    pub fn own_charges(&self) -> OwnChargeServiceClient<ClientApi> {
        OwnChargeServiceClient::new(self.services.api.clone())
    }

    /// A client for requests from [`HttpCaller::request`].
    pub fn own_payments(&self) -> OwnPaymentServiceClient<ClientApi> {
        OwnPaymentServiceClient::new(self.services.api.clone())
    }

    /// A client for requests from [`HttpCaller::request`].
    pub fn own_invoices(&self) -> OwnInvoiceServiceClient<ClientApi> {
        OwnInvoiceServiceClient::new(self.services.api.clone())
    }

    /// A client for requests from [`HttpCaller::request`].
    pub fn events(&self) -> EventServiceClient<ClientApi> {
        EventServiceClient::new(self.services.api.clone())
    }

    /// Adds the caller's identity to a message.
    pub fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        request.extensions_mut().insert(self.origin.clone());
        if let Some(value) = &self.authorization {
            let headers = request.metadata_mut().as_mut();
            headers.insert(AUTHORIZATION, value.clone());
        }
        request
    }

    /// Waits for the response to a call, but not while this node is cut off from the majority. A
    /// call to a leader that has gone could otherwise hold its connection for a call time-out.
    /// At the limit of requests, fails without making the call.
    pub async fn response<T>(
        &self,
        call: impl Future<Output = Result<Response<T>, Status>>,
    ) -> Result<T, Failure> {
        let Ok(_permit) = self.services.requests.try_acquire() else {
            let max = self.services.limits.requests_max;
            let full = status::queue_full("HTTP requests in progress (--connections-max)", max);
            return Err(Failure::NotApplied(full));
        };
        tokio::select! {
            biased;
            response = call => Ok(response?.into_inner()),
            why = self.services.node.cut_off() => Err(Failure::Unknown(status::outcome_unknown(why))),
        }
    }

    /// As [`HttpCaller::response`], for a call that asks for a new lease or permission.
    pub async fn response_to_new_work<T>(
        &self,
        call: impl Future<Output = Result<Response<T>, Status>>,
    ) -> Result<T, Failure> {
        let Ok(_permit) = self.services.new_work.try_acquire() else {
            let queue = "HTTP requests to begin or acquire (three quarters of --connections-max)";
            let max = self.services.limits.new_work_max();
            return Err(Failure::NotApplied(status::queue_full(queue, max)));
        };
        self.response(call).await
    }

    /// Counts this request as a read that waits, until the permit is dropped. Fails with status 503
    /// at the limit.
    pub fn begin_waiting_read(&self) -> Result<SemaphorePermit<'_>, Problem> {
        let why = "too many requests wait at this node: try another one";
        let permit = self.services.waiting_reads.try_acquire();
        permit.map_err(|_| Problem::full(Code::Unavailable, why))
    }

    /// Counts this request as a wait for a lease until the permit is dropped. Fails with status 429
    /// at the limit, and with 400 in a batch, whose other answers would have to wait too.
    pub fn begin_wait(&self) -> Result<SemaphorePermit<'_>, Problem> {
        if self.is_in_batch {
            return Err(Problem::invalid(
                "send a call with wait_ms alone, and not in a batch",
            ));
        }
        self.services.waits.try_acquire().map_err(|_| {
            let max = self.services.limits.waits_max;
            let why = format!("this node lets at most {max} requests wait: try another one");
            Problem::full(Code::TooManyWaits, why)
        })
    }
}
