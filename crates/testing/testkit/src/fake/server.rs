//! Connects clients to the fake nodes, and speaks gRPC for them. On the wire each method is a
//! stream of messages in both directions, so one function serves all of them.

use std::{collections::BTreeMap, convert::Infallible, io, sync::Arc};

use billing_env::{BoxFuture, BoxIo, Listener, Net, RealNet};
use billing_proto::status::LEADER_ADDRESS;
use bytes::{Buf, BufMut, Bytes};
use futures::TryStreamExt;
use hyper::{body::Incoming, server::conn::http2, service::service_fn};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tonic::{
    Request, Response, Status, Streaming,
    body::Body,
    codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder},
    server::Grpc,
};

use super::{answers::Answers, calls::Calls, node::Node, pipeline};

/// The buffer of one connection in memory, for each direction.
const BUFFER_BYTES: usize = 64 * 1024;

/// Fake nodes by address. As a client's [`Net`], it connects to them in memory and refuses all
/// other addresses. A connection is served on the runtime that opened it, and shares its time.
#[derive(Default)]
pub struct FakeServer {
    /// The log and the faults of all nodes.
    pub calls: Arc<Calls>,
    nodes: BTreeMap<String, Arc<Node>>,
}

impl FakeServer {
    /// Adds a node. Nodes are numbered from 0 in the order in which they are added.
    pub fn add_node<S>(&mut self, address: &str, answers: Answers<S>) {
        let node = Node {
            number: self.nodes.len(),
            answers: answers.by_method,
            calls: self.calls.clone(),
        };
        self.nodes.insert(address.to_owned(), Arc::new(node));
    }

    /// Lets the node at `address` also listen on a free loopback port, and returns that address.
    /// For a client whose network the test cannot replace.
    pub async fn listen_on_loopback(&self, address: &str) -> io::Result<String> {
        let node = self.nodes[address].clone();
        let mut listener = RealNet.listen("127.0.0.1:0").await?;
        let address = listener.local_addr()?.to_string();
        tokio::spawn(async move {
            while let Ok((connection, _)) = listener.accept().await {
                serve(node.clone(), connection);
            }
        });
        Ok(address)
    }
}

impl Net for FakeServer {
    fn connect(&self, address: &str) -> BoxFuture<'static, io::Result<BoxIo>> {
        let node = self.nodes.get(address).cloned();
        Box::pin(async move {
            let node = node.ok_or(io::ErrorKind::ConnectionRefused)?;
            let (client_end, node_end) = tokio::io::duplex(BUFFER_BYTES);
            serve(node, Box::new(node_end));
            Ok(Box::new(client_end) as BoxIo)
        })
    }

    fn listen(&self, _address: &str) -> BoxFuture<'static, io::Result<Box<dyn Listener>>> {
        Box::pin(async { Err(io::ErrorKind::Unsupported.into()) })
    }
}

/// Serves one connection in the background.
fn serve(node: Arc<Node>, connection: BoxIo) {
    let service = service_fn(move |request| respond(node.clone(), request));
    let mut http2 = http2::Builder::new(TokioExecutor::new());
    http2.max_concurrent_streams(None);
    tokio::spawn(http2.serve_connection(TokioIo::new(connection), service));
}

async fn respond(
    node: Arc<Node>,
    request: hyper::Request<Incoming>,
) -> Result<hyper::Response<Body>, Infallible> {
    let uri = request.uri().clone();
    let method = uri.path().rsplit('/').next().unwrap_or_default();
    let call = tower::service_fn(|request: Request<Streaming<Bytes>>| {
        let node = node.clone();
        let requests = request.into_inner();
        async move {
            let responses = match method {
                "Pipeline" => {
                    let open = async { Ok(pipeline::open(node.clone(), requests)) };
                    node.calls.run(node.number, method, Box::pin(open)).await
                }
                "KeepAlive" => node.keep_alive(requests.try_collect().await?).await,
                _ => node.call(method, requests.try_collect().await?).await,
            };
            responses.map(Response::new)
        }
    });
    let mut response = Grpc::new(Encoded).streaming(call, request).await;
    if let Some(leader) = node.calls.hint().and_then(|hint| hint.parse().ok()) {
        response.headers_mut().insert(LEADER_ADDRESS, leader);
    }
    Ok(response)
}

/// The codec of messages that are encoded already.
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
