//! The requests that share a stream to a node: how each is put into the stream's messages, and how
//! it is sent as a call of its own.

use billing_proto::{
    Failure,
    v1::{
        self, charge_stream_request, charge_stream_response, keep_alive_response,
        lease_service_client::LeaseServiceClient, pipeline_request::Request as PipelineRequest,
        pipeline_response::Result as PipelineResponse,
    },
};
use tonic::{Response, Status};

use crate::{
    access::Channel,
    nodes::Node,
    pipe::{Delivery, PipeSlot},
    streams::{ChargeStream, Pipeline, StreamKind},
    unary::{self, CallFuture, Unary, missing},
};

/// A request that can travel over a shared stream.
pub(crate) trait Pipelined: prost::Message + Clone + 'static {
    /// The method's name, for messages and logs.
    const METHOD: &'static str;
    type Response: Send + 'static;
    type Stream: StreamKind;

    fn slot(node: &Node) -> &PipeSlot<Self::Stream>;

    fn delivery(&self) -> Delivery {
        Delivery::default()
    }

    fn wrap(self) -> <Self::Stream as StreamKind>::Request;

    fn unwrap(response: <Self::Stream as StreamKind>::Result) -> Result<Self::Response, Failure>;

    /// Sends it as a call of its own.
    fn call(self, channel: Channel) -> CallFuture<Self::Response>;
}

/// `Kind(*)`: the generated enum holds this response in a box. `may_wait`: says whether the request
/// may wait in a lease's queue.
macro_rules! pipelined {
    ($($request:ident, $kind:ident $(($unbox:tt))? $(, may_wait: $may_wait:expr)?;)*) => {$(
        impl Pipelined for v1::$request {
            const METHOD: &'static str = <v1::$request as Unary>::METHOD;
            type Response = <v1::$request as Unary>::Response;
            type Stream = Pipeline;

            fn slot(node: &Node) -> &PipeSlot<Pipeline> {
                &node.pipeline
            }

            $(fn delivery(&self) -> Delivery {
                let may_wait: fn(&Self) -> bool = $may_wait;
                Delivery { urgent: false, may_wait: may_wait(self) }
            })?

            fn wrap(self) -> PipelineRequest {
                PipelineRequest::$kind(self)
            }

            fn unwrap(response: PipelineResponse) -> Result<Self::Response, Failure> {
                match response {
                    PipelineResponse::$kind(response) => Ok($($unbox)?response),
                    PipelineResponse::Error(error) => Err(error.into()),
                    _ => Err(missing("result of the request's kind")), // Later releases may add kinds.
                }
            }

            fn call(self, channel: Channel) -> CallFuture<Self::Response> {
                unary::call(channel, &self)
            }
        }
    )*};
}

pipelined! {
    OpenSessionRequest, OpenSession;
    CloseSessionRequest, CloseSession;
    AcquireLeaseRequest, AcquireLease, may_wait: |request| request.wait_ms != 0;
    ReleaseLeaseRequest, ReleaseLease;
    RenewLeaseRequest, RenewLease;
    AcquireLeasesRequest, AcquireLeases, may_wait: |request| {
        request.items.iter().any(|item| item.wait_ms != 0)
    };
    ReleaseLeasesRequest, ReleaseLeases;
    RenewLeasesRequest, RenewLeases;
    GetLeaseRequest, GetLease(*);
    ClaimInvoicesRequest, ClaimInvoices;
    GetInvoiceRequest, GetInvoice(*);
    BeginChargeRequest, BeginCharge(*);
    AttachProviderObjectRequest, AttachProviderObject;
    SettleChargeRequest, SettleCharge(*);
}

macro_rules! charge_streamed {
    ($($request:ident, $kind:ident;)*) => {$(
        impl Pipelined for v1::$request {
            const METHOD: &'static str = <v1::$request as Unary>::METHOD;
            type Response = <v1::$request as Unary>::Response;
            type Stream = ChargeStream;

            fn slot(node: &Node) -> &PipeSlot<ChargeStream> {
                &node.charge_stream
            }

            fn wrap(self) -> charge_stream_request::Request {
                charge_stream_request::Request::$kind(self)
            }

            fn unwrap(result: charge_stream_response::Result) -> Result<Self::Response, Failure> {
                match result {
                    charge_stream_response::Result::$kind(response) => Ok(response),
                    charge_stream_response::Result::Error(error) => Err(Status::from(error).into()),
                    _ => Err(missing("result of the request's kind")),
                }
            }

            fn call(self, channel: Channel) -> CallFuture<Self::Response> {
                unary::call(channel, &self)
            }
        }
    )*};
}

charge_streamed! {
    BeginRequest, Begin;
    FinishRequest, Finish;
}

/// One keep-alive. Without a Pipeline it has a short KeepAlive stream of its own, so that it can go
/// to another node and be repeated like any other call.
impl Pipelined for v1::KeepAliveRequest {
    const METHOD: &'static str = "KeepAlive";
    type Response = v1::Session;
    type Stream = Pipeline;

    fn slot(node: &Node) -> &PipeSlot<Pipeline> {
        &node.pipeline
    }

    fn delivery(&self) -> Delivery {
        Delivery {
            urgent: true,
            may_wait: false,
        }
    }

    fn wrap(self) -> PipelineRequest {
        PipelineRequest::KeepAlive(self)
    }

    fn unwrap(response: PipelineResponse) -> Result<v1::Session, Failure> {
        match response {
            PipelineResponse::KeepAlive(response) => renewed(response),
            PipelineResponse::Error(error) => Err(error.into()),
            _ => Err(missing("result of the request's kind")), // Later releases may add kinds.
        }
    }

    fn call(self, channel: Channel) -> CallFuture<v1::Session> {
        Box::pin(async move {
            let mut client = LeaseServiceClient::new(channel);
            let (metadata, mut responses, _) = client
                .keep_alive(tokio_stream::once(self))
                .await?
                .into_parts();
            let Some(response) = responses.message().await? else {
                return Err(Status::unknown("the stream ended without a response"));
            };
            let session = renewed(response).map_err(Status::from)?;
            Ok(Response::from_parts(metadata, session, Default::default()))
        })
    }
}

fn renewed(response: v1::KeepAliveResponse) -> Result<v1::Session, Failure> {
    match response.result {
        Some(keep_alive_response::Result::Session(session)) => Ok(session),
        Some(keep_alive_response::Result::Error(error)) => Err(error.into()),
        None => Err(missing("result")),
    }
}
