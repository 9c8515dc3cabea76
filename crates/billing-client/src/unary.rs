//! The methods with one request and one response: how one call is sent. Never repeats a call.
//!
//! This replaces tonic's generated client, which compiles its transport code once for each method.
//! Here a call carries bytes, so that code is compiled once; encoding and decoding happen outside.

use std::any::type_name;

use billing_env::BoxFuture;
use billing_proto::Failure;
use bytes::{Buf, BufMut, Bytes};
use http::uri::PathAndQuery;
use tonic::{
    Request, Response, Status,
    client::Grpc,
    codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder},
};

use crate::access::Channel;

/// One call on its way.
pub(crate) type CallFuture<T> = BoxFuture<'static, Result<Response<T>, Status>>;

/// The request message of one method.
pub(crate) trait Unary: Send + Sync + 'static {
    type Response: Send + 'static;
    /// The method's name, for messages and logs.
    const METHOD: &'static str;
    const PATH: &'static str;

    fn encoded(&self) -> Bytes;

    fn decoded(response: Bytes) -> Result<Self::Response, Status>;
}

/// The failure for a response that lacks a required part. It is `Unknown`, because the request may
/// have been applied.
pub(crate) fn missing(part: &str) -> Failure {
    Failure::Unknown(Status::data_loss(format!("the response has no {part}")))
}

/// Implements [`Unary`] for the methods of one service, in the file that has their functions.
macro_rules! unary {
    ($service:ident { $($method:ident($request:ident) -> $response:ident,)* }) => {$(
        impl $crate::unary::Unary for billing_proto::v1::$request {
            type Response = billing_proto::v1::$response;
            const METHOD: &'static str = stringify!($method);
            const PATH: &'static str =
                concat!("/billing.v1.", stringify!($service), "/", stringify!($method));

            fn encoded(&self) -> bytes::Bytes {
                prost::Message::encode_to_vec(self).into()
            }

            fn decoded(response: bytes::Bytes) -> Result<Self::Response, tonic::Status> {
                let decoded = prost::Message::decode(response);
                decoded.map_err($crate::unary::unreadable::<billing_proto::v1::$response>)
            }
        }
    )*};
}
pub(crate) use unary;

/// Returns the error for a response of type `T` that cannot be decoded.
pub(crate) fn unreadable<T>(error: prost::DecodeError) -> Status {
    let kind = type_name::<T>().rsplit("::").next().unwrap_or_default();
    Status::internal(format!("{kind}: {error}"))
}

/// Sends an encoded request and returns the encoded response.
pub(crate) fn send(channel: Channel, path: &'static str, request: Bytes) -> CallFuture<Bytes> {
    Box::pin(async move {
        let mut calls = Grpc::new(channel);
        let not_ready =
            |status: Status| Status::unknown(format!("not ready: {}", status.message()));
        calls.ready().await.map_err(not_ready)?;
        let path = PathAndQuery::from_static(path);
        calls.unary(Request::new(request), path, Encoded).await
    })
}

/// Sends a request and decodes its response.
pub(crate) fn call<R: Unary>(channel: Channel, request: &R) -> CallFuture<R::Response> {
    let sent = send(channel, R::PATH, request.encoded());
    Box::pin(async move {
        let (metadata, response, extensions) = sent.await?.into_parts();
        let response = R::decoded(response)?;
        Ok(Response::from_parts(metadata, response, extensions))
    })
}

/// The codec of messages that are encoded already.
#[derive(Clone, Copy)]
struct Encoded;

impl Codec for Encoded {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = Encoded;
    type Decoder = Encoded;

    fn encoder(&mut self) -> Encoded {
        Encoded
    }

    fn decoder(&mut self) -> Encoded {
        Encoded
    }
}

impl Encoder for Encoded {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, message: Bytes, to: &mut EncodeBuf<'_>) -> Result<(), Status> {
        to.put(message);
        Ok(())
    }
}

impl Decoder for Encoded {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, from: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(from.copy_to_bytes(from.remaining())))
    }
}
