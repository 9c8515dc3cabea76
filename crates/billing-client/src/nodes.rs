//! Chooses the node for each attempt of a call: the leader if it is known, else the next configured
//! endpoint. Keeps the connections, each with the gRPC streams that many requests share.
//!
//! Does not use tonic's load balancer, which takes a dead endpoint for a ready one.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use billing_env::{Env, MonoTime, doubled};
use billing_proto::status::LEADER_ADDRESS;
use billing_tls::Credentials;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tonic::{
    metadata::MetadataMap,
    transport::{Endpoint, Uri},
};

use crate::{
    access::Channel,
    pipe::PipeSlot,
    same_cluster::{ClusterFolder, Target},
    same_ledger::LedgerName,
    streams::{ChargeStream, Pipeline},
};

/// Nodes whose connections are kept. Beyond that, addresses learned from responses are forgotten;
/// configured endpoints never are.
pub(crate) const ADDRESSES_MAX: usize = 64;
/// A node that failed is avoided for this long while other nodes are left, and the client ignores
/// responses that name it as the leader. The time doubles when the node fails again soon. A client
/// that cannot reach the leader loses little: the other nodes forward its calls.
const AVOIDED_FOR: Duration = Duration::from_secs(1);
const AVOIDED_FOR_MAX: Duration = Duration::from_secs(16);
/// TCP does not report a machine that has vanished, so HTTP/2 pings do. Together they take about as
/// long as the election of a new leader.
const PING_EVERY: Duration = Duration::from_millis(500);
const PING_TIMEOUT: Duration = Duration::from_millis(1_000);
/// HTTP/2 windows for responses: of one stream (a Pipeline is one), and of one connection.
const STREAM_WINDOW_BYTES: u32 = 1 << 20;
const CONNECTION_WINDOW_BYTES: u32 = 4 << 20;

/// The known leader, the connections, and the nodes that are avoided after a failure.
pub(crate) struct Nodes {
    env: Env,
    pub credentials: Credentials,
    connect_timeout: Duration,
    options: ConnectionOptions,
    pub folder: ClusterFolder,
    pub ledger: LedgerName,
    state: Mutex<RoutingState>,
}

impl std::fmt::Debug for Nodes {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Nodes")
            .field("configured", &self.state.lock().configured)
            .finish_non_exhaustive()
    }
}

struct RoutingState {
    configured: Vec<Arc<str>>,
    leader: Option<Arc<str>>,
    /// Index of the configured endpoint to try next.
    endpoint_index: usize,
    connected: BTreeMap<Arc<str>, Connections>,
    avoided: BTreeMap<Arc<str>, Avoidance>,
    generations: u64,
}

/// How long a node that failed is avoided.
#[derive(Clone, Copy, Debug)]
struct Avoidance {
    until: MonoTime,
    length: Duration,
}

impl Avoidance {
    /// After one more failure. A failure while the node is avoided comes from a call that had begun
    /// before, so it changes nothing.
    fn after_failure(known: Option<Avoidance>, now: MonoTime) -> Avoidance {
        match known {
            Some(known) if now < known.until => known,
            Some(known) if now < known.forgotten_at() => {
                Avoidance::new(now, doubled(known.length, 1, AVOIDED_FOR_MAX))
            }
            Some(_) | None => Avoidance::new(now, AVOIDED_FOR),
        }
    }

    fn new(now: MonoTime, length: Duration) -> Avoidance {
        Avoidance {
            until: now + length,
            length,
        }
    }

    /// After this moment a further failure counts as the first one.
    fn forgotten_at(self) -> MonoTime {
        self.until + self.length
    }
}

/// How the client connects to each node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ConnectionOptions {
    /// Connections to each node.
    pub count: usize,
    /// Whether requests share streams on each connection.
    pub pipelined: bool,
    /// See [`crate::ClientBuilder::trace_parent`].
    pub trace_parent: fn() -> Option<String>,
}

/// The connections to one node.
struct Connections {
    all: Vec<Arc<Node>>,
    /// Index of the connection that was used last.
    last_used: usize,
    generation: u64,
}

/// The node and connection that one attempt uses.
pub(crate) struct Node {
    pub address: Arc<str>,
    pub channel: Channel,
    pub pipeline: PipeSlot<Pipeline>,
    pub charge_stream: PipeSlot<ChargeStream>,
    /// Tells this connection from later ones to the same address.
    generation: u64,
}

impl Nodes {
    /// Connects to no node yet. The first endpoint to try is chosen at random. Panics if
    /// `configured` is empty.
    pub fn new(
        env: &Env,
        credentials: Credentials,
        configured: Vec<Arc<str>>,
        connect_timeout: Duration,
        options: ConnectionOptions,
    ) -> Nodes {
        // Random, so that many clients with the same list of endpoints do not all begin at one
        // node.
        let first = env.random.next_u64() % configured.len() as u64;
        let state = RoutingState {
            configured,
            leader: None,
            endpoint_index: usize::try_from(first).unwrap_or(0),
            connected: BTreeMap::new(),
            avoided: BTreeMap::new(),
            generations: 0,
        };
        Nodes {
            env: env.clone(),
            credentials,
            connect_timeout,
            options,
            folder: ClusterFolder::default(),
            ledger: LedgerName::default(),
            state: Mutex::new(state),
        }
    }

    /// Sets the ledger that all calls are meant for.
    pub fn with_ledger(self, ledger: LedgerName) -> Nodes {
        Nodes { ledger, ..self }
    }

    /// Returns the configured endpoints, as `host:port`.
    pub fn configured(&self) -> Vec<String> {
        self.state
            .lock()
            .configured
            .iter()
            .map(ToString::to_string)
            .collect()
    }

    /// Returns the leader's address, if it is known.
    pub fn leader(&self) -> Option<String> {
        self.state.lock().leader.as_ref().map(ToString::to_string)
    }

    /// Whether this node is the known leader. `None`: no leader is known.
    pub fn leads(&self, node: &Node) -> Option<bool> {
        let state = self.state.lock();
        state.leader.as_ref().map(|leader| *leader == node.address)
    }

    /// Whether the next request may go over a shared stream.
    pub fn shares_streams(&self) -> bool {
        // A request on a stream has no headers, so it cannot continue a trace.
        self.options.pipelined && (self.options.trace_parent)().is_none()
    }

    /// Returns the node for the next attempt: the known leader, or else the next endpoint that has
    /// not failed recently.
    pub fn next(&self) -> Arc<Node> {
        let mut state = self.state.lock();
        if !state.avoided.is_empty() {
            let now = self.env.clock.monotonic();
            state
                .avoided
                .retain(|_, avoidance| now < avoidance.forgotten_at());
        }
        let address = match &state.leader {
            Some(leader) => leader.clone(),
            None => state.next_endpoint(self.env.clock.monotonic()),
        };
        self.connection(&mut state, address)
    }

    /// Returns a channel to the node at this address, whether it leads or not. Unless the address
    /// is an endpoint, its calls check that the node is of this cluster.
    pub fn at(&self, address: &str) -> Channel {
        let node = self.connection(&mut self.state.lock(), Arc::from(address));
        let mut channel = node.channel.clone();
        if channel.target == Target::Leader {
            channel.target = Target::Member;
        }
        channel.ledger = self.ledger.for_one_node();
        channel
    }

    /// While no leader is known, sends the next attempt to an endpoint for which `is_good` holds.
    pub fn prefer(&self, is_good: impl Fn(&str) -> bool) {
        let mut state = self.state.lock();
        let count = state.configured.len();
        let mut indexes = (0..count).map(|skip| (state.endpoint_index + skip) % count);
        if let Some(index) = indexes.find(|&index| is_good(&state.configured[index])) {
            state.endpoint_index = index;
        }
    }

    fn connection(&self, state: &mut RoutingState, address: Arc<str>) -> Arc<Node> {
        if state.connected.len() >= ADDRESSES_MAX && !state.connected.contains_key(&address) {
            let RoutingState {
                connected,
                configured,
                ..
            } = state;
            connected.retain(|address, _| configured.contains(address));
        }
        let generations = &mut state.generations;
        let connections = state
            .connected
            .entry(address)
            .or_insert_with_key(|address| {
                *generations += 1;
                let target = if state.configured.contains(address) {
                    Target::Endpoint
                } else {
                    Target::Leader
                };
                let connection = || {
                    Arc::new(Node {
                        address: address.clone(),
                        channel: self.channel(address, target),
                        pipeline: PipeSlot::default(),
                        charge_stream: PipeSlot::default(),
                        generation: *generations,
                    })
                };
                Connections {
                    all: (0..self.options.count).map(|_| connection()).collect(),
                    last_used: 0,
                    generation: *generations,
                }
            });
        connections.last_used = (connections.last_used + 1) % connections.all.len();
        connections.all[connections.last_used].clone()
    }

    /// Connects with the first call. Must be called inside a tokio runtime, on which the connection
    /// then runs.
    fn channel(&self, address: &str, target: Target) -> Channel {
        let env = self.env.clone();
        let credentials = self.credentials.clone();
        let timeout = self.connect_timeout;
        let host_port: Arc<str> = Arc::from(address);
        let connector = tower::service_fn(move |_: Uri| {
            let connecting = credentials.connect(&env, &host_port, timeout);
            async move { connecting.await.map(TokioIo::new) }
        });
        // The connector has the time-out. The error of tonic's own one does not say that no
        // connection was made, so the node would not be avoided.
        let connection = endpoint(address)
            .http2_keep_alive_interval(PING_EVERY)
            .keep_alive_timeout(PING_TIMEOUT)
            .keep_alive_while_idle(true)
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .connect_with_connector_lazy(connector);
        Channel {
            connection,
            target,
            folder: self.folder.clone(),
            ledger: self.ledger.clone(),
            token: self.credentials.token.clone(),
            trace_parent: self.options.trace_parent,
        }
    }

    /// Sends later calls to the leader that a response names in its metadata. Returns whether that
    /// changed the leader. Ignores an address that is invalid, has just failed, or would get the
    /// token in plain text. Also ignores one that is not an endpoint, as long as no response has
    /// identified the cluster.
    pub fn learn_leader(&self, metadata: &MetadataMap) -> bool {
        let address = metadata
            .get(LEADER_ADDRESS)
            .and_then(|value| value.to_str().ok());
        self.learn_leader_address(address.unwrap_or_default())
    }

    /// As [`Nodes::learn_leader`], for a leader's address. An empty one means that the response
    /// names no leader.
    pub fn learn_leader_address(&self, address: &str) -> bool {
        if address.is_empty() {
            return false;
        }
        let now = self.env.clock.monotonic();
        let mut state = self.state.lock();
        let known = state.leader.as_deref() == Some(address);
        let avoided = state.is_avoided(address, now);
        let is_endpoint = || {
            state
                .configured
                .iter()
                .any(|configured| **configured == *address)
        };
        // With an invalid address every call would first fail to connect.
        if known
            || avoided
            || !(self.folder.is_known() || is_endpoint())
            || !self.credentials.may_call(address)
            || format!("http://{address}").parse::<Uri>().is_err()
        {
            return false;
        }
        state.leader = Some(Arc::from(address));
        true
    }

    /// Records that the node did not respond: forgets it as the leader, drops its connections, and
    /// avoids it for 1 s. That time doubles with repeated failures, up to 16 s.
    pub fn failed(&self, node: &Node) {
        let now = self.env.clock.monotonic();
        let mut state = self.state.lock();
        state.pass_over(&node.address);
        let known = state.avoided.get(&node.address).copied();
        let avoidance = Avoidance::after_failure(known, now);
        state.avoided.insert(node.address.clone(), avoidance);
        // All calls on the connection fail one after another. Only the first one removes it: by
        // then the next ones may find a new connection here.
        if state
            .connected
            .get(&node.address)
            .is_some_and(|connections| connections.generation == node.generation)
        {
            state.connected.remove(&node.address);
        }
    }

    /// Records that the node cannot serve now: it knows no leader, or its queue is full. The client
    /// forgets it as the leader, and tries the next endpoint. The connections stay open.
    pub fn cannot_serve(&self, node: &Node) {
        self.state.lock().pass_over(&node.address);
    }
}

impl RoutingState {
    /// The first configured endpoint, from `endpoint_index` on, that is not avoided. It stays the
    /// same until it fails, so that a client does not connect to every node.
    fn next_endpoint(&self, now: MonoTime) -> Arc<str> {
        let count = self.configured.len();
        let skip = (0..count)
            .find(|skip| {
                let configured = &self.configured[(self.endpoint_index + skip) % count];
                !self.is_avoided(configured, now)
            })
            .unwrap_or(0);
        self.configured[(self.endpoint_index + skip) % count].clone()
    }

    fn is_avoided(&self, address: &str, now: MonoTime) -> bool {
        self.avoided
            .get(address)
            .is_some_and(|avoidance| now < avoidance.until)
    }

    fn pass_over(&mut self, address: &Arc<str>) {
        if self.leader.as_ref() == Some(address) {
            self.leader = None;
        }
        if let Some(index) = self
            .configured
            .iter()
            .position(|configured| configured == address)
        {
            self.endpoint_index = (index + 1) % self.configured.len();
        }
    }
}

fn endpoint(address: &str) -> Endpoint {
    // `build` and `learn_leader_address` have checked the address. The fallback fails to connect.
    Endpoint::from_shared(format!("http://{address}"))
        .unwrap_or_else(|_| Endpoint::from_static("http://invalid.invalid"))
}

#[cfg(test)]
mod tests {
    use billing_proto::v1::{self, pipeline_request::Request as PipelineRequest};

    use super::*;
    use crate::pipe::{Delivery, Pipe, PipeResult};

    fn nodes() -> Nodes {
        let options = ConnectionOptions {
            count: 1,
            trace_parent: || None,
            pipelined: true,
        };
        let configured = vec![Arc::from("127.0.0.1:1")];
        Nodes::new(
            &Env::real(),
            Credentials::default(),
            configured,
            Duration::from_secs(1),
            options,
        )
    }

    fn pipeline(nodes: &Nodes) -> Arc<Pipe<Pipeline>> {
        let node = nodes.next();
        node.pipeline.get(&node.channel)
    }

    #[tokio::test]
    async fn calls_share_a_pipeline_until_it_ends() {
        let nodes = nodes();
        let node = nodes.next();
        let open = || pipeline(&nodes);
        let first = open();
        assert!(Arc::ptr_eq(&first, &open()));
        // No server listens at this address, so the stream ends and the request fails.
        let request = PipelineRequest::GetLease(v1::GetLeaseRequest::default());
        let timeout = Duration::from_secs(60);
        let result = first
            .call(&*nodes.env.clock, request, Delivery::default(), timeout)
            .await;
        assert!(matches!(result, PipeResult::Failed(_)));
        assert!(!Arc::ptr_eq(&first, &open()), "a new stream");
        assert!(
            Arc::ptr_eq(&node, &nodes.next()),
            "over the same connection"
        );
    }

    #[test]
    fn a_stream_ends_with_its_runtime() {
        let nodes = nodes();
        let open_on_new_runtime = || {
            let mut builder = tokio::runtime::Builder::new_current_thread();
            let runtime = builder.enable_all().build().expect("a runtime");
            let _entered = runtime.enter();
            pipeline(&nodes)
        };
        assert!(!Arc::ptr_eq(&open_on_new_runtime(), &open_on_new_runtime()));
    }

    #[test]
    fn a_node_that_fails_again_soon_is_avoided_for_longer() {
        let second = Duration::from_secs(1);
        let at = |seconds: u32| MonoTime::default() + second * seconds;
        let mut avoidance = Avoidance::after_failure(None, at(0));
        assert_eq!(avoidance.length, second);
        let meanwhile = MonoTime::default() + second / 2;
        let during = Avoidance::after_failure(Some(avoidance), meanwhile);
        assert_eq!(during.until, at(1), "unchanged");
        let mut now = 1;
        for seconds in [2, 4, 8, 16, 16] {
            avoidance = Avoidance::after_failure(Some(avoidance), at(now));
            now += seconds;
            assert_eq!(
                (avoidance.length, avoidance.until),
                (second * seconds, at(now))
            );
        }
        let later = Avoidance::after_failure(Some(avoidance), at(now + 16));
        assert_eq!(later.length, second, "it worked for long");
    }
}
