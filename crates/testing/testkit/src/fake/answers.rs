//! The functions that answer a fake node's methods. They take and return typed messages; the rest
//! of the fake sees only bytes.

use std::{any::type_name, collections::BTreeMap};

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream, stream::BoxStream};
use prost::Message;
use tonic::Status;

/// The response messages of one call.
pub type Responses<T> = BoxStream<'static, Result<T, Status>>;

/// Answers all request messages of one call.
pub(super) type Answer = Box<dyn Fn(Vec<Bytes>) -> Result<Responses<Bytes>, Status> + Send + Sync>;

/// The methods of one node. Each function gets the node's state `S` and the request.
///
/// The type of the request selects the method: `GetLeaseRequest` stands for `GetLease`. A method
/// without a function returns UNIMPLEMENTED. The Pipeline and the batches of leases need none: the
/// node hands each of their requests to the method for a single one.
pub struct Answers<S> {
    state: S,
    pub(super) by_method: BTreeMap<&'static str, Answer>,
}

impl<S: Clone + Send + Sync + 'static> Answers<S> {
    /// A node without methods.
    pub fn new(state: S) -> Answers<S> {
        let by_method = BTreeMap::new();
        Answers { state, by_method }
    }

    /// Sets the answer of a method with one request and one response. Also for `KeepAlive`: the
    /// client opens a stream for each one.
    pub fn unary<Q: Message + Default, A: Message + 'static>(
        &mut self,
        answer: impl Fn(&S, Q) -> Result<A, Status> + Send + Sync + 'static,
    ) {
        self.client_streaming(move |state, requests| answer(state, single(requests)?));
    }

    /// Sets the answer of a method with many requests and one response.
    pub fn client_streaming<Q: Message + Default, A: Message + 'static>(
        &mut self,
        answer: impl Fn(&S, Vec<Q>) -> Result<A, Status> + Send + Sync + 'static,
    ) {
        self.insert(move |state, requests| Ok(stream::iter([answer(state, requests)]).boxed()));
    }

    /// Sets the answer of a method with one request and many responses. Also for a single response
    /// that comes later.
    pub fn server_streaming<Q: Message + Default, A: Message + 'static>(
        &mut self,
        answer: impl Fn(&S, Q) -> Result<Responses<A>, Status> + Send + Sync + 'static,
    ) {
        self.insert(move |state, requests| answer(state, single(requests)?));
    }

    fn insert<Q: Message + Default, A: Message + 'static>(
        &mut self,
        answer: impl Fn(&S, Vec<Q>) -> Result<Responses<A>, Status> + Send + Sync + 'static,
    ) {
        let state = self.state.clone();
        let answer: Answer = Box::new(move |requests| {
            let requests = requests.into_iter().map(decode).collect::<Result<_, _>>()?;
            Ok(answer(&state, requests)?.map_ok(encode).boxed())
        });
        self.by_method.insert(method_of::<Q>(), answer);
    }
}

/// The method whose request has the type `Q`.
pub(super) fn method_of<Q>() -> &'static str {
    let name = type_name::<Q>().rsplit("::").next().unwrap_or_default();
    name.trim_end_matches("Request")
}

/// Returns the only message. Fails if there are none or several.
pub(super) fn single<T>(messages: Vec<T>) -> Result<T, Status> {
    let [message] = <[T; 1]>::try_from(messages)
        .map_err(|_| Status::internal("this method has exactly one message"))?;
    Ok(message)
}

pub(super) fn encode(message: impl Message) -> Bytes {
    message.encode_to_vec().into()
}

pub(super) fn decode<T: Message + Default>(message: Bytes) -> Result<T, Status> {
    T::decode(message).map_err(|error| Status::internal(error.to_string()))
}
