//! The two kinds of stream that many requests share: how each is opened, and what its messages hold.

use billing_env::BoxFuture;
use billing_proto::v1::{
    self, charge_stream_request, charge_stream_response, lease_service_client::LeaseServiceClient,
    own_charge_stream_service_client::OwnChargeStreamServiceClient, pipeline_request,
    pipeline_response,
};
use futures::Stream;
use prost::Message;
use tonic::{Response, Status, Streaming};

use crate::access::Channel;

/// A gRPC method that takes tagged requests, and answers them in any order.
pub(crate) trait StreamKind: 'static {
    /// One request, without its tag.
    type Request: Send;
    /// Its result, which may be an error.
    type Result: Send;
    type Outgoing: Message + 'static;
    type Incoming: Send;

    fn open(
        channel: Channel,
        requests: impl Stream<Item = Self::Outgoing> + Send + 'static,
    ) -> Opening<Self::Incoming>;

    fn tagged(tag: u64, request: Self::Request) -> Self::Outgoing;

    /// Returns the request that ends the wait of another one. None: no request of this kind waits.
    fn cancel(tag: u64) -> Option<Self::Request>;

    fn parse(message: Self::Incoming) -> Tagged<Self::Result>;
}

pub(crate) type Opening<T> = BoxFuture<'static, Result<Response<Streaming<T>>, Status>>;

/// A node's answer to one request.
pub(crate) struct Tagged<T> {
    pub tag: u64,
    pub result: Option<T>,
    /// Empty when the node leads itself or knows no leader.
    pub leader_address: String,
}

/// Carries sessions, leases and the charges of workers.
pub(crate) struct Pipeline;

impl StreamKind for Pipeline {
    type Request = pipeline_request::Request;
    type Result = pipeline_response::Result;
    type Outgoing = v1::PipelineRequest;
    type Incoming = v1::PipelineResponse;

    fn open(
        channel: Channel,
        requests: impl Stream<Item = Self::Outgoing> + Send + 'static,
    ) -> Opening<Self::Incoming> {
        Box::pin(async { LeaseServiceClient::new(channel).pipeline(requests).await })
    }

    fn tagged(tag: u64, request: Self::Request) -> Self::Outgoing {
        let request = Some(request);
        v1::PipelineRequest { tag, request }
    }

    fn cancel(cancelled_tag: u64) -> Option<Self::Request> {
        Some(Self::Request::Cancel(v1::CancelRequest { cancelled_tag }))
    }

    fn parse(message: Self::Incoming) -> Tagged<Self::Result> {
        Tagged {
            tag: message.tag,
            result: message.result,
            leader_address: message.leader_address,
        }
    }
}

/// Carries Begin and Finish.
pub(crate) struct ChargeStream;

impl StreamKind for ChargeStream {
    type Request = charge_stream_request::Request;
    type Result = charge_stream_response::Result;
    type Outgoing = v1::ChargeStreamRequest;
    type Incoming = v1::ChargeStreamResponse;

    fn open(
        channel: Channel,
        requests: impl Stream<Item = Self::Outgoing> + Send + 'static,
    ) -> Opening<Self::Incoming> {
        let mut client = OwnChargeStreamServiceClient::new(channel);
        Box::pin(async move { client.charge_stream(requests).await })
    }

    fn tagged(tag: u64, request: Self::Request) -> Self::Outgoing {
        v1::ChargeStreamRequest {
            tag,
            request: Some(request),
        }
    }

    fn cancel(_: u64) -> Option<Self::Request> {
        None
    }

    fn parse(message: Self::Incoming) -> Tagged<Self::Result> {
        Tagged {
            tag: message.tag,
            result: message.result,
            leader_address: message.leader_address,
        }
    }
}
