//! Connections to the other nodes: which one a call takes, its time-outs, and the introduction that
//! each call carries: who calls whom, in which cluster.

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use billing_env::{Env, within};
use billing_proto::raft::Payload;
use billing_proto::raft::raft_service_client::RaftServiceClient;
use billing_rpc::Connector;
use billing_tls::{HandshakeError, Tls};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use tonic::metadata::{BinaryMetadataValue, MetadataMap};
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Status};

use super::codec;
use super::folders::{FolderId, Folders};
use super::peer_releases::announce_release;

/// Largest message accepted from another node. Appends and pieces of snapshots stay far below it.
pub const PEER_MESSAGE_BYTES_MAX: usize = 8 * 1024 * 1024;
/// The gRPC metadata with a caller's introduction.
pub const INTRODUCTION: &str = "billing-introduction-bin";

const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);
const KEEP_ALIVE_EVERY: Duration = Duration::from_millis(500);
const KEEP_ALIVE_PATIENCE: Duration = Duration::from_millis(1_000);
const WINDOW_BYTES: u32 = 4 * 1024 * 1024;

/// Sent with every call between nodes, so that a node of another cluster or with the wrong folder
/// is refused.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Introduction {
    pub cluster: String,
    pub from: u64,
    /// The address of `from` for other nodes, as `from` knows it.
    pub from_raft: String,
    pub folder: FolderId,
    /// The node that the caller wants to reach, and its data folder if the caller knows it.
    pub to: u64,
    pub to_folder: Option<FolderId>,
}

/// The connection that a call takes. A snapshot must not delay entries, and neither may delay a
/// heartbeat.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lane {
    Entries,
    /// Heartbeats and votes.
    Heartbeats,
    Snapshots,
    /// Forwarded commands, read indexes, hellos.
    Calls,
}

/// The connection could not be opened, so no part of the call has left this process.
#[derive(Debug, thiserror::Error)]
#[error("no connection: {0}")]
pub struct NotConnected(#[from] io::Error);

/// True when the call certainly never reached the other node, or was refused unread: a node with
/// TLS answers a plain one with UNAUTHENTICATED.
pub fn never_sent(status: &Status) -> bool {
    let mut source = std::error::Error::source(status);
    while let Some(error) = source {
        if error.is::<NotConnected>() {
            return true;
        }
        source = error.source();
    }
    status.code() == Code::Unauthenticated
}

/// True when no connection could be opened to the other node's machine or port. False when that
/// node has refused the certificate or the call.
pub fn is_unreachable(status: &Status) -> bool {
    let is_refused =
        status.code() == Code::Unauthenticated || HandshakeError::find(status).is_some();
    never_sent(status) && !is_refused
}

/// Connections to the other nodes. Each is opened at its first use and kept.
#[derive(Clone)]
pub struct Links {
    env: Env,
    tls: Option<Tls>,
    me: Arc<OwnIntroduction>,
    folders: Folders,
    channels: Arc<Mutex<Channels>>,
}

/// The channel to each node by lane, with its address.
type Channels = BTreeMap<(u64, Lane), (String, Channel)>;

/// How this node introduces itself.
#[derive(Debug)]
pub struct OwnIntroduction {
    pub cluster: String,
    pub node: u64,
    configured: String,
    /// This node's address in the membership. Set once the log is read, if the node is a member
    /// then.
    member_at: OnceLock<String>,
}

impl OwnIntroduction {
    pub fn new(cluster: String, node: u64, configured: String) -> OwnIntroduction {
        OwnIntroduction {
            cluster,
            node,
            configured,
            member_at: OnceLock::new(),
        }
    }

    /// The address at which the other nodes reach this one: from the membership, else from the
    /// configuration.
    pub fn raft(&self) -> &str {
        self.member_at.get().unwrap_or(&self.configured)
    }

    /// Sets the address that the membership has for this node, and warns if it is not the
    /// configured one. Only the first address counts. Call this before the first call to another
    /// node.
    pub fn known_at(&self, address: &str) {
        if address != self.configured {
            tracing::warn!(
                configured = self.configured,
                in_force = address,
                "the members know this node at another address than it is configured with; theirs counts: to move a node, replace it by one with a new id"
            );
        }
        // Fails if it is set already; only the node's start sets it.
        let _ = self.member_at.set(address.to_owned());
    }
}

impl fmt::Debug for Links {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Links of node {}", self.me.node)
    }
}

impl Links {
    pub fn new(env: Env, tls: Option<Tls>, me: Arc<OwnIntroduction>, folders: Folders) -> Links {
        Links {
            env,
            tls,
            me,
            folders,
            channels: Arc::default(),
        }
    }

    /// A client for `node` at `address`, on the connection of `lane`. Reuses that connection unless
    /// the address has changed. A new one connects at the first call.
    pub fn to(&self, node: u64, address: &str, lane: Lane) -> Result<Link, Status> {
        let introduction = Introduction {
            cluster: self.me.cluster.clone(),
            from: self.me.node,
            from_raft: self.me.raft().to_owned(),
            folder: self.folders.own(),
            to: node,
            to_folder: self.folders.known(node),
        };
        let bytes = codec::encode("introduction", &introduction)
            .map_err(|error| Status::internal(error.to_string()))?;
        let client = RaftServiceClient::new(self.channel(node, address, lane)?)
            .max_decoding_message_size(PEER_MESSAGE_BYTES_MAX)
            .max_encoding_message_size(PEER_MESSAGE_BYTES_MAX);
        Ok(Link {
            client,
            introduction: BinaryMetadataValue::from_bytes(&bytes),
        })
    }

    fn channel(&self, node: u64, address: &str, lane: Lane) -> Result<Channel, Status> {
        let mut channels = self.channels.lock();
        if let Some((at, channel)) = channels.get(&(node, lane))
            && at == address
        {
            return Ok(channel.clone());
        }
        let channel = open(&self.env, self.tls.clone(), address)?;
        channels.insert((node, lane), (address.to_owned(), channel.clone()));
        Ok(channel)
    }
}

fn open(env: &Env, tls: Option<Tls>, address: &str) -> Result<Channel, Status> {
    let endpoint = Endpoint::from_shared(format!("http://{address}")).map_err(|error| {
        Status::invalid_argument(format!("{address} is no address of a node: {error}"))
    })?;
    let env = env.clone();
    let address = address.to_owned();
    let endpoint = endpoint
        // Detects a node that vanished without closing its connection.
        .http2_keep_alive_interval(KEEP_ALIVE_EVERY)
        .keep_alive_timeout(KEEP_ALIVE_PATIENCE)
        .keep_alive_while_idle(true)
        .initial_stream_window_size(WINDOW_BYTES)
        .initial_connection_window_size(WINDOW_BYTES);
    let connector = match tls {
        Some(tls) => tls_connector(env, tls, address),
        None => plain_connector(env, address),
    };
    Ok(billing_rpc::channel(&endpoint, connector))
}

/// Warns of the first refused handshake in a row.
fn tls_connector(env: Env, tls: Tls, address: String) -> Connector {
    let warned = Arc::new(AtomicBool::new(false));
    Connector::new(tower::service_fn(move |_| {
        let connecting = tls.connect(&env, &address, CONNECT_TIMEOUT);
        let address = address.clone();
        let warned = warned.clone();
        async move {
            let io = connecting.await.map_err(|error| {
                if HandshakeError::find(&error).is_some() && !warned.swap(true, Ordering::Relaxed) {
                    tracing::warn!(address, %error, "no TLS connection to another node");
                }
                NotConnected(error)
            })?;
            warned.store(false, Ordering::Relaxed);
            Ok(TokioIo::new(io))
        }
    }))
}

fn plain_connector(env: Env, address: String) -> Connector {
    Connector::new(tower::service_fn(move |_| {
        let connecting = env.net.connect(&address);
        let clock = env.clock.clone();
        // Not tonic's own connect time-out, because its error does not say that the call was never
        // sent.
        async move {
            let connected = within(&*clock, CONNECT_TIMEOUT, connecting)
                .await
                .unwrap_or_else(|| Err(io::ErrorKind::TimedOut.into()));
            Ok(TokioIo::new(connected.map_err(NotConnected)?))
        }
    }))
}

/// A client for one other node that adds the introduction to every call.
#[derive(Clone)]
pub struct Link {
    pub client: RaftServiceClient<Channel>,
    introduction: BinaryMetadataValue,
}

impl Link {
    /// Wraps `message` in a request that carries this node's introduction and release.
    pub fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        request
            .metadata_mut()
            .insert_bin(INTRODUCTION, self.introduction.clone());
        announce_release(request.metadata_mut());
        request
    }
}

/// Encodes `value` as the body of a message. `label` names it in errors.
pub fn payload<T: Serialize>(label: &'static str, value: &T) -> Result<Payload, Status> {
    let body = codec::encode(label, value).map_err(|error| Status::internal(error.to_string()))?;
    Ok(Payload { body })
}

/// Decodes the body of a message. `label` names it in errors.
pub fn body<T: DeserializeOwned>(label: &'static str, payload: &Payload) -> Result<T, Status> {
    codec::decode(label, &payload.body).map_err(|error| Status::invalid_argument(error.to_string()))
}

/// Reads the caller's introduction from the metadata of its call.
pub fn introduction(metadata: &MetadataMap) -> Result<Introduction, Status> {
    let bytes = metadata
        .get_bin(INTRODUCTION)
        .and_then(|value| value.to_bytes().ok())
        .ok_or_else(|| {
            Status::unauthenticated(
                "this is the listener for the nodes of the cluster; clients have one of their own",
            )
        })?;
    codec::decode("introduction", &bytes)
        .map_err(|error| Status::invalid_argument(error.to_string()))
}

#[cfg(test)]
mod tests {
    use billing_env::{BoxIo, Listener, Net};
    use futures::future::{BoxFuture, pending};

    use super::*;

    /// Connections to here neither open nor fail, as behind a firewall that drops packets.
    struct Silent;

    impl Net for Silent {
        fn connect(&self, _address: &str) -> BoxFuture<'static, io::Result<BoxIo>> {
            Box::pin(pending())
        }

        fn listen(&self, _address: &str) -> BoxFuture<'static, io::Result<Box<dyn Listener>>> {
            Box::pin(pending())
        }
    }

    #[tokio::test]
    async fn a_call_without_a_connection_was_never_sent() {
        let env = Env {
            net: Arc::new(Silent),
            ..Env::real()
        };
        let channel = open(&env, None, "127.0.0.1:1").expect("an address");
        let mut client = RaftServiceClient::new(channel);
        let answer = client.vote(Payload::default()).await;
        let status = answer.expect_err("nobody is there");
        assert!(never_sent(&status), "{status:?}");
    }
}
