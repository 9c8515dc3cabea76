//! One fake node: hands a call to the answer of its method, and splits a batch into such calls.

use std::{collections::BTreeMap, sync::Arc};

use billing_env::BoxFuture;
use billing_proto::{Failure, status::item_error, v1};
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, future::join_all, stream};
use prost::Message;
use tonic::Status;

use super::{
    answers::{Answer, Responses, decode, encode, method_of, single},
    calls::{Calls, is_broken_connection},
};

pub(super) struct Node {
    /// Its number in [`Calls::nodes_called`].
    pub number: usize,
    pub answers: BTreeMap<&'static str, Answer>,
    pub calls: Arc<Calls>,
}

impl Node {
    /// Logs and answers a call of any method but the Pipeline, and applies its injected fault.
    pub fn call<'a>(
        &'a self,
        method: &'a str,
        requests: Vec<Bytes>,
    ) -> BoxFuture<'a, Result<Responses<Bytes>, Status>> {
        let answer = Box::pin(self.answer(method, requests));
        Box::pin(self.calls.run(self.number, method, answer))
    }

    /// As [`Node::call`], for a request that came in a Pipeline or a batch.
    pub async fn call_unary<Q: Message, A: Message + Default>(
        &self,
        request: Q,
    ) -> Result<A, Status> {
        let responses = self.call(method_of::<Q>(), vec![encode(request)]).await?;
        decode(single(responses.try_collect().await?)?)
    }

    /// Answers a KeepAlive stream with one request. As in a real node, an error is a response in
    /// the stream.
    pub async fn keep_alive(&self, requests: Vec<Bytes>) -> Result<Responses<Bytes>, Status> {
        let request: v1::KeepAliveRequest = decode(single(requests)?)?;
        let tag = request.tag;
        let response = match self.call_unary(request).await {
            Ok(response) => response,
            Err(status) if is_broken_connection(&status) => return Err(status),
            Err(status) => {
                let error = item_error(&Failure::from(status));
                let result = Some(v1::keep_alive_response::Result::Error(error));
                v1::KeepAliveResponse { tag, result }
            }
        };
        Ok(stream::iter([Ok(encode(response))]).boxed())
    }

    /// Returns when the first response is ready. If that is an error, the whole call fails.
    async fn answer(&self, method: &str, requests: Vec<Bytes>) -> Result<Responses<Bytes>, Status> {
        macro_rules! batch {
            ($request:ident, $response:ident, $module:ident, $done:ident) => {{
                use v1::$module::{Item, item::Result as ItemResult};
                let batch: v1::$request = decode(single(requests)?)?;
                let calls = batch.items.into_iter().map(|item| self.call_unary(item));
                let results = join_all(calls).await;
                let answers = results.into_iter().map(|result| Item {
                    result: Some(match result {
                        Ok(response) => ItemResult::$done(response),
                        Err(status) => ItemResult::Error(item_error(&Failure::from(status))),
                    }),
                });
                let items = answers.collect();
                stream::iter([Ok(encode(v1::$response { items }))]).boxed()
            }};
        }
        let mut responses = match (method, self.answers.get(method)) {
            (_, Some(answer)) => answer(requests)?,
            ("AcquireLeases", None) => batch! {
                AcquireLeasesRequest, AcquireLeasesResponse, acquire_leases_response, Granted
            },
            ("RenewLeases", None) => batch! {
                RenewLeasesRequest, RenewLeasesResponse, renew_leases_response, Renewed
            },
            ("ReleaseLeases", None) => batch! {
                ReleaseLeasesRequest, ReleaseLeasesResponse, release_leases_response, Released
            },
            (_, None) => return Err(Status::unimplemented("")),
        };
        let first = responses.try_next().await?;
        Ok(stream::iter(first.map(Ok)).chain(responses).boxed())
    }
}
