//! Stands between one instance and the nodes, and counts, loses or delays its gRPC and HTTP calls.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::{Result, ensure};
use billing_proto::status::LEADER_ADDRESS;
use billing_proto::v1::{self, charge_stream_request, charge_stream_response};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use futures::{TryStreamExt, stream};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::client::conn as client;
use hyper::header::CONNECTION;
use hyper::server::conn as server;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};
use prost::Message;
use serde_json::Value;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;

/// A gRPC message stands behind a flag and its length (u32).
const MESSAGE_HEAD_BYTES: usize = 5;

type Body = UnsyncBoxBody<Bytes, anyhow::Error>;

#[derive(Clone, Copy)]
pub enum Protocol {
    Grpc,
    Http,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
    Begin,
    Finish,
    Renew,
}

impl Method {
    fn of(path: &str) -> Option<Method> {
        match path.rsplit('/').next()? {
            "Begin" | "begin" => Some(Method::Begin),
            "Finish" | "finish" => Some(Method::Finish),
            // The Rust client renews in the stream of Pipeline.
            "Pipeline" | "RenewLease" | "renew" => Some(Method::Renew),
            _ => None,
        }
    }
}

/// What the proxy loses. A loss closes the connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    FirstRequest,
    AllRequests,
    FirstReply,
    AllReplies,
    /// The replies wait for [`Proxy::mend`].
    DelayedReplies,
}

impl Loss {
    fn is_of_request(self) -> bool {
        matches!(self, Loss::FirstRequest | Loss::AllRequests)
    }
}

#[derive(Default)]
struct Fault {
    active: Option<(Method, Loss)>,
    /// False: the proxy only counts.
    is_planned: bool,
    has_hit: bool,
}

impl Fault {
    /// Returns the loss for a request or a reply of this method.
    fn hit(&mut self, method: Option<Method>, is_request: bool) -> Option<Loss> {
        let (_, loss) = self.active.filter(|(disturbed, loss)| {
            method == Some(*disturbed) && loss.is_of_request() == is_request
        })?;
        self.has_hit = true;
        if matches!(loss, Loss::FirstRequest | Loss::FirstReply) {
            self.active = None;
        }
        Some(loss)
    }
}

/// A port for each address of a node, all with the same fault. They close when it is dropped.
#[derive(Default)]
pub struct Proxy {
    fault: watch::Sender<Fault>,
    requests: Arc<AtomicUsize>,
    listeners: JoinSet<()>,
}

impl Proxy {
    /// Opens a port that leads to `node`, and returns its address.
    pub async fn listen(&mut self, node: &str, protocol: Protocol) -> Result<String> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?.to_string();
        let route = Route {
            node: node.to_owned(),
            protocol,
            fault: self.fault.clone(),
            requests: self.requests.clone(),
            failed: Arc::default(),
        };
        self.listeners.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                while connections.try_join_next().is_some() {}
                connections.spawn(route.clone().serve(stream));
            }
        });
        Ok(address)
    }

    pub fn disturb(&self, method: Method, loss: Loss) {
        self.fault.send_replace(Fault {
            active: Some((method, loss)),
            is_planned: true,
            has_hit: false,
        });
    }

    pub fn mend(&self) {
        self.fault.send_modify(|fault| fault.active = None);
    }

    /// Returns how many Begins and reports have come.
    pub fn requests(&self) -> usize {
        self.requests.load(Ordering::Relaxed)
    }

    pub fn has_hit(&self) -> bool {
        self.fault.borrow().has_hit
    }

    /// Whether the proxy has had a fault that has hit no call.
    pub fn has_missed(&self) -> bool {
        let fault = self.fault.borrow();
        fault.is_planned && !fault.has_hit
    }
}

#[derive(Clone)]
struct Route {
    node: String,
    protocol: Protocol,
    fault: watch::Sender<Fault>,
    requests: Arc<AtomicUsize>,
    /// Closes the connection.
    failed: Arc<Notify>,
}

impl Route {
    /// Serves one connection until a call on it fails.
    async fn serve(mut self, stream: TcpStream) -> Result<()> {
        stream.set_nodelay(true)?;
        self.failed = Arc::default();
        let service = service_fn(|request| {
            let route = self.clone();
            async move {
                let passed = route.pass_on(request).await;
                passed.inspect_err(|_| route.failed.notify_one())
            }
        });
        let stream = TokioIo::new(stream);
        let connection = async {
            match self.protocol {
                Protocol::Grpc => {
                    server::http2::Builder::new(TokioExecutor::new())
                        .serve_connection(stream, service)
                        .await
                }
                Protocol::Http => {
                    server::http1::Builder::new()
                        .serve_connection(stream, service)
                        .await
                }
            }
        };
        // HTTP/2 would only reset the call's stream.
        tokio::select! {
            biased;
            () = self.failed.notified() => Ok(()),
            ended = connection => Ok(ended?),
        }
    }

    async fn pass_on(&self, request: Request<Incoming>) -> Result<Response<Body>> {
        let path = request.uri().path();
        let mut response = if path.ends_with("/ChargeStream") {
            let request = request.map(|body| self.disturb_each::<v1::ChargeStreamRequest>(body));
            let response = self.call_node(request).await?;
            response.map(|body| self.disturb_each::<v1::ChargeStreamResponse>(body))
        } else if path == "/v1/batch" {
            self.pass_on_batch(request).await?
        } else {
            let method = Method::of(path);
            self.disturb(method, true).await?;
            let response = self.call_node(request.map(boxed)).await?;
            self.disturb(method, false).await?;
            response.map(boxed)
        };
        // With this address, a client would go around the proxy.
        response.headers_mut().remove(LEADER_ADDRESS);
        // The proxy keeps the client's connection alive, whatever happens to its own.
        response.headers_mut().remove(CONNECTION);
        Ok(response)
    }

    /// Counts each call of a batch. The loss of one call's request or reply is that of all.
    async fn pass_on_batch(&self, request: Request<Incoming>) -> Result<Response<Body>> {
        let (head, body) = request.into_parts();
        let body = body.collect().await?.to_bytes();
        let batch: Value = serde_json::from_slice(&body)?;
        let calls = batch["calls"].as_array().into_iter().flatten();
        let methods: Vec<_> = calls
            .map(|call| call["route"].as_str().and_then(Method::of))
            .collect();
        for method in &methods {
            self.disturb(*method, true).await?;
        }
        let body = Full::new(body).map_err(anyhow::Error::from).boxed_unsync();
        let response = self.call_node(Request::from_parts(head, body)).await?;
        for method in &methods {
            self.disturb(*method, false).await?;
        }
        Ok(response.map(boxed))
    }

    /// Fails if this request or reply is lost, and waits while it is delayed.
    async fn disturb(&self, method: Option<Method>, is_request: bool) -> Result<()> {
        if is_request && matches!(method, Some(Method::Begin | Method::Finish)) {
            self.requests.fetch_add(1, Ordering::Relaxed);
        }
        let mut loss = None;
        self.fault
            .send_modify(|fault| loss = fault.hit(method, is_request));
        if loss == Some(Loss::DelayedReplies) {
            let mut changes = self.fault.subscribe();
            changes.wait_for(|fault| fault.active.is_none()).await?;
        } else {
            ensure!(loss.is_none());
        }
        Ok(())
    }

    /// Treats each message of a stream like the request or the reply of a call.
    fn disturb_each<M: Streamed>(&self, body: Incoming) -> Body {
        let state = (self.clone(), body, BytesMut::new());
        let frames = stream::try_unfold(state, |(route, mut body, mut received)| async move {
            let frame = route.next_frame::<M>(&mut body, &mut received).await?;
            anyhow::Ok(frame.map(|frame| (frame, (route, body, received))))
        });
        let failed = Arc::clone(&self.failed);
        StreamBody::new(TryStreamExt::inspect_err(frames, move |_| {
            failed.notify_one()
        }))
        .boxed_unsync()
    }

    /// Returns the next whole message, or the trailers.
    async fn next_frame<M: Streamed>(
        &self,
        body: &mut Incoming,
        received: &mut BytesMut,
    ) -> Result<Option<Frame<Bytes>>> {
        loop {
            if let Some(encoded) = take_message(received) {
                let mut message = M::decode(encoded)?;
                self.disturb(message.method(), M::IS_REQUEST).await?;
                message.hide_leader();
                let mut framed = vec![0];
                framed.put_u32(message.encoded_len().try_into()?);
                message.encode(&mut framed)?;
                return Ok(Some(Frame::data(framed.into())));
            }
            match body.frame().await.transpose()?.map(Frame::into_data) {
                Some(Ok(data)) => received.put(data),
                Some(Err(trailers)) => return Ok(Some(trailers)),
                None => return Ok(None),
            }
        }
    }

    async fn call_node(&self, request: Request<Body>) -> Result<Response<Incoming>> {
        let stream = TcpStream::connect(&self.node).await?;
        stream.set_nodelay(true)?;
        let stream = TokioIo::new(stream);
        match self.protocol {
            Protocol::Grpc => {
                let (mut sender, connection) =
                    client::http2::handshake(TokioExecutor::new(), stream).await?;
                tokio::spawn(connection);
                Ok(sender.send_request(request).await?)
            }
            Protocol::Http => {
                let (mut sender, connection) = client::http1::handshake(stream).await?;
                tokio::spawn(connection);
                Ok(sender.send_request(request).await?)
            }
        }
    }
}

fn boxed(body: Incoming) -> Body {
    body.map_err(anyhow::Error::from).boxed_unsync()
}

/// Removes the first gRPC message from `received`, if all of it is there.
fn take_message(received: &mut BytesMut) -> Option<BytesMut> {
    let [_, length @ ..] = *received.first_chunk::<MESSAGE_HEAD_BYTES>()?;
    let length = u32::from_be_bytes(length) as usize;
    if received.len() < MESSAGE_HEAD_BYTES + length {
        return None;
    }
    received.advance(MESSAGE_HEAD_BYTES);
    Some(received.split_to(length))
}

/// A message of `ChargeStream`, on which the Rust client sends Begin and Finish.
trait Streamed: Message + Default + 'static {
    const IS_REQUEST: bool;

    fn method(&self) -> Option<Method>;

    fn hide_leader(&mut self) {}
}

impl Streamed for v1::ChargeStreamRequest {
    const IS_REQUEST: bool = true;

    fn method(&self) -> Option<Method> {
        match self.request.as_ref()? {
            charge_stream_request::Request::Begin(_) => Some(Method::Begin),
            charge_stream_request::Request::Finish(_) => Some(Method::Finish),
        }
    }
}

impl Streamed for v1::ChargeStreamResponse {
    const IS_REQUEST: bool = false;

    fn method(&self) -> Option<Method> {
        match self.result.as_ref()? {
            charge_stream_response::Result::Begin(_) => Some(Method::Begin),
            charge_stream_response::Result::Finish(_) => Some(Method::Finish),
            _ => None,
        }
    }

    fn hide_leader(&mut self) {
        self.leader_address.clear();
    }
}
