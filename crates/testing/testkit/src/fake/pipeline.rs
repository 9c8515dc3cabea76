//! The Pipeline of a fake node. It hands each request to the method of the same name, and breaks
//! the whole stream when that call has a broken connection.

use std::{collections::BTreeMap, sync::Arc};

use billing_proto::{
    Failure,
    status::item_error,
    v1::{self, pipeline_request::Request, pipeline_response::Result as Response},
};
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, channel::mpsc};
use tokio::task::{AbortHandle, JoinSet};
use tonic::{Code, Status, Streaming};

use super::{
    answers::{Responses, decode, encode},
    calls::is_broken_connection,
    node::Node,
};

/// Serves the stream until the client ends it. Unanswered calls end with it.
pub(super) fn open(node: Arc<Node>, requests: Streaming<Bytes>) -> Responses<Bytes> {
    let (sender, responses) = mpsc::unbounded();
    let mut requests = requests.map(|request| decode::<v1::PipelineRequest>(request?));
    tokio::spawn(async move {
        let mut calls = JoinSet::new();
        let mut by_tag: BTreeMap<u64, AbortHandle> = BTreeMap::new();
        while let Some(Ok(v1::PipelineRequest { tag, request })) = requests.next().await {
            if let Some(Request::Cancel(cancel)) = request {
                if let Some(call) = by_tag.remove(&cancel.cancelled_tag) {
                    call.abort();
                }
                continue;
            }
            let node = node.clone();
            let sender = sender.clone();
            let call = async move { sender.unbounded_send(respond(&node, tag, request).await) };
            by_tag.insert(tag, calls.spawn(call));
        }
        node.calls.end_pipeline();
    });
    responses.map_ok(encode).boxed()
}

/// An error breaks the stream.
async fn respond(
    node: &Node,
    tag: u64,
    request: Option<Request>,
) -> Result<v1::PipelineResponse, Status> {
    macro_rules! call {
        ($($method:ident),*) => {
            match request {
                $(Some(Request::$method(call)) => node.call_unary(call).await.map(Response::$method),)*
                Some(Request::Cancel(_)) | None => return Err(Status::internal("not a call")),
            }
        };
    }
    let result = call! {
        OpenSession, KeepAlive, CloseSession,
        AcquireLease, RenewLease, ReleaseLease, AcquireLeases, RenewLeases, ReleaseLeases, GetLease,
        ClaimInvoices, GetInvoice, BeginCharge, AttachProviderObject, SettleCharge
    };
    let response = match result {
        Ok(response) => response,
        Err(status) if is_broken_connection(&status) => return Err(status),
        Err(status) if status.code() == Code::Unimplemented => Response::Error(v1::ItemError {
            code: Code::Unimplemented.into(),
            ..Default::default()
        }),
        Err(status) => Response::Error(item_error(&Failure::from(status))),
    };
    Ok(v1::PipelineResponse {
        tag,
        result: Some(response),
        leader_address: node.calls.hint().unwrap_or_default(),
    })
}
