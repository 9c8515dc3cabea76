//! Stands between one instance and the nodes, and loses or delays its gRPC and HTTP calls.

use std::sync::Arc;

use anyhow::{Result, ensure};
use billing_proto::status::LEADER_ADDRESS;
use hyper::body::Incoming;
use hyper::client::conn as client;
use hyper::server::conn as server;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;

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

#[derive(Default)]
struct Fault {
    active: Option<(Method, Loss)>,
    has_hit: bool,
}

impl Fault {
    /// Returns the loss for a call of this path.
    fn hit(&mut self, path: &str) -> Option<Loss> {
        let (_, loss) = self
            .active
            .filter(|(method, _)| Method::of(path) == Some(*method))?;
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
            has_hit: false,
        });
    }

    pub fn mend(&self) {
        self.fault.send_modify(|fault| fault.active = None);
    }

    pub fn has_hit(&self) -> bool {
        self.fault.borrow().has_hit
    }
}

#[derive(Clone)]
struct Route {
    node: String,
    protocol: Protocol,
    fault: watch::Sender<Fault>,
}

impl Route {
    /// Serves one connection until a call on it fails.
    async fn serve(self, stream: TcpStream) -> Result<()> {
        stream.set_nodelay(true)?;
        let failed = Arc::new(Notify::new());
        let service = service_fn(|request| {
            let route = self.clone();
            let failed = Arc::clone(&failed);
            async move {
                route
                    .pass_on(request)
                    .await
                    .inspect_err(|_| failed.notify_one())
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
            () = failed.notified() => Ok(()),
            ended = connection => Ok(ended?),
        }
    }

    async fn pass_on(&self, request: Request<Incoming>) -> Result<Response<Incoming>> {
        let mut loss = None;
        self.fault
            .send_modify(|fault| loss = fault.hit(request.uri().path()));
        ensure!(!matches!(
            loss,
            Some(Loss::FirstRequest | Loss::AllRequests)
        ));
        let mut response = self.call_node(request).await?;
        ensure!(!matches!(loss, Some(Loss::FirstReply | Loss::AllReplies)));
        if loss == Some(Loss::DelayedReplies) {
            let mut changes = self.fault.subscribe();
            changes.wait_for(|fault| fault.active.is_none()).await?;
        }
        // With this address, a client would go around the proxy.
        response.headers_mut().remove(LEADER_ADDRESS);
        Ok(response)
    }

    async fn call_node(&self, request: Request<Incoming>) -> Result<Response<Incoming>> {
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
