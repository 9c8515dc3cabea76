//! OwnChargeStreamService: many calls of Begin and Finish on one stream. Each request takes the same
//! way through the node as a plain call.

use billing_proto::v1::charge_stream_request::Request as Message;
use billing_proto::v1::charge_stream_response::Result as TaggedResult;
use billing_proto::v1::own_charge_stream_service_server::OwnChargeStreamService;
use billing_proto::{status, v1};
use futures::{StreamExt, TryStreamExt};
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status, Streaming};

use super::backend::Backend;
use super::caller::Caller;
use super::state::Services;

/// Requests of one stream that may be in progress. At this number the stream is not read, and
/// HTTP/2 flow control holds the client back.
const ANSWERING_MAX: usize = 2_048;

#[tonic::async_trait]
impl OwnChargeStreamService for Services {
    type ChargeStreamStream = BoxStream<v1::ChargeStreamResponse>;

    async fn charge_stream(
        &self,
        request: Request<Streaming<v1::ChargeStreamRequest>>,
    ) -> Result<Response<Self::ChargeStreamStream>, Status> {
        // Only the stream's metadata names the ledger, and the client must learn that name.
        if self.backend.node.ledger_name().is_none() {
            return Err(status::not_applied("this node has no ledger yet"));
        }
        let (_, extensions, requests) = request.into_parts();
        let caller = Caller::new(&extensions);
        let backend = self.backend.clone();
        let responses = requests
            .take_until(backend.stopping())
            .map_ok(move |request| answer(backend.clone(), caller.clone(), request))
            .try_buffer_unordered(ANSWERING_MAX);
        Ok(Response::new(Box::pin(responses)))
    }
}

/// Never fails, because that would end the stream for all its requests.
async fn answer(
    backend: Backend,
    caller: Caller,
    request: v1::ChargeStreamRequest,
) -> Result<v1::ChargeStreamResponse, Status> {
    let result = call(&backend, &caller, request.request).await;
    let response = v1::ChargeStreamResponse {
        tag: request.tag,
        result: Some(result.unwrap_or_else(|status| TaggedResult::Error(status.into()))),
        leader_address: backend.node.leader_elsewhere().unwrap_or_default(),
    };
    Ok(response)
}

async fn call(
    backend: &Backend,
    caller: &Caller,
    request: Option<Message>,
) -> Result<TaggedResult, Status> {
    match request {
        Some(Message::Begin(begin)) => {
            caller.permit("Begin")?;
            Ok(TaggedResult::Begin(backend.call_as(caller, begin).await?))
        }
        Some(Message::Finish(finish)) => {
            caller.permit("Finish")?;
            Ok(TaggedResult::Finish(backend.call_as(caller, finish).await?))
        }
        None => Err(Status::unimplemented(
            "a request of a kind that this node does not know",
        )),
    }
}
