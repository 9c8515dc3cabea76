//! Serves one node to its clients: the gRPC services, their health, and an orderly shutdown. Knows
//! no flags, signals or folders; `process.rs` and the simulation bring those.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use billing_access::{Access, LocalUsers, OperatorListener, OperatorToken};
use billing_core::Ledger;
use billing_env::{Env, Listener};
use billing_proto::status::NO_MAJORITY;
use billing_rpc::{
    Acceptor, Admission, CallSpan, ClientApi, Health, LedgerName, serve_clients, serve_operators,
};
use billing_tls::Port;
use futures::{FutureExt, TryFutureExt, future::try_join};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use crate::node::bounds::{WATCH_LAG_MAX, WATCHERS_MAX};
use crate::node::{CallError, Consistency, Node, awaits_upgrade};
use crate::raft::runtime::spawn;
use crate::readiness::{AWAITS_UPGRADE, STARTING};
use crate::services::{self, Backend, Searches, Watchers};

pub use crate::readiness::Readiness;

/// Time between two health checks while the node is serving, and while it is not.
const CHECK_EVERY: Duration = Duration::from_secs(1);
const CHECK_EVERY_DOWN: Duration = Duration::from_millis(200);

/// Bounds of one client listener.
#[derive(Debug, Clone, Copy)]
pub struct ClientLimits {
    pub calls_max: usize,
    pub connections_max: usize,
    pub watchers_max: usize,
    /// Records of the audit log that a watcher may be behind the newest one.
    pub watch_lag_max: u64,
    /// After this time, a search of the archive ends its page with the rows that it has found.
    pub search_time_max: Duration,
}

impl ClientLimits {
    /// How many calls may wait for a lease. Each holds a call, and may hold a connection of its own.
    /// Half of both stay free for charges, releases and readers.
    fn lease_waiters_max(self) -> usize {
        self.calls_max.min(self.connections_max).div_ceil(2)
    }
}

impl Default for ClientLimits {
    fn default() -> Self {
        ClientLimits {
            calls_max: 8_192,
            connections_max: 4_096,
            watchers_max: WATCHERS_MAX,
            watch_lag_max: WATCH_LAG_MAX,
            // billing-client gives up an attempt after 3 s.
            search_time_max: Duration::from_secs(1),
        }
    }
}

/// How a node identifies its callers. By default it checks no roles.
#[derive(Default)]
pub struct RoleChecks {
    pub access: Option<Arc<Access>>,
    /// The socket where local programs present the operator token.
    pub operators: Option<(OperatorListener, OperatorToken)>,
    /// The Unix users that the port for clients serves. `None`: all.
    pub users: Option<LocalUsers>,
}

/// A node that serves clients.
pub struct Serving {
    node: Node,
    env: Env,
    api: ClientApi,
    ledger: LedgerName,
    access: Option<Arc<Access>>,
    health: Health,
    readiness: watch::Sender<Readiness>,
    checking: JoinHandle<()>,
    /// Cancelled at shutdown: ends streams, and calls that wait for a lease.
    waiting: CancellationToken,
    /// Cancelled at shutdown: no connection is accepted any more.
    accepting: CancellationToken,
    served: JoinHandle<io::Result<()>>,
}

impl Serving {
    /// Serves `node` to clients on `listener`, and checks its health, in the background. Checks no
    /// roles.
    pub async fn start(
        env: Env,
        node: Node,
        listener: Box<dyn Listener>,
        limits: ClientLimits,
    ) -> io::Result<Serving> {
        Serving::start_with(env, node, listener, limits, RoleChecks::default(), None).await
    }

    /// Like [`Serving::start`], for a node that may check roles and record traces. Also serves the
    /// operator's local socket, if `roles` has one.
    pub async fn start_with(
        env: Env,
        node: Node,
        listener: Box<dyn Listener>,
        limits: ClientLimits,
        roles: RoleChecks,
        spans: Option<CallSpan>,
    ) -> io::Result<Serving> {
        let waiting = CancellationToken::new();
        let accepting = CancellationToken::new();
        let watchers = Watchers::new(env.clock.clone(), limits.watchers_max, limits.watch_lag_max);
        let backend = Backend::new(node.clone(), env.random.clone(), waiting.clone(), watchers);
        let searches = Searches::new(env.clock.clone(), limits.search_time_max);
        let readiness = watch::Sender::new(Err(STARTING));
        let access = roles.access;
        let mut routes = services::routes(
            &backend,
            searches,
            readiness.subscribe(),
            access.clone(),
            limits.lease_waiters_max(),
        );
        let health = Health::add_to(&mut routes)
            .await
            .map_err(io::Error::other)?;
        let hinted = node.clone();
        let asked = node.clone();
        let named = node.clone();
        let ledger = LedgerName::new(move || named.ledger_name());
        let admission = Admission::new(
            limits.calls_max,
            Arc::new(move || hinted.leader_hint().map(|hint| (hint.node, hint.client))),
            node.folder_id().parse().map_err(io::Error::other)?,
            Arc::new(move |id| asked.is_cluster_folder(id)),
            ledger.clone(),
        )
        .with_access(access.clone());
        let routes = routes.routes();
        let api = admission.api(routes.clone());
        let checking = spawn(check_health(
            env.clone(),
            node.clone(),
            health.clone(),
            readiness.clone(),
        ));
        let clock = env.clock.clone();
        let acceptor = Acceptor::new(listener, clock, "client", limits.connections_max);
        let mut served = serve_clients(
            acceptor
                .tls(node.tls().cloned(), Port::Clients)
                .local_users(roles.users, Port::Clients),
            admission.with_spans(spans),
            routes,
            Box::pin(accepting.clone().cancelled_owned()),
        );
        if let Some((listener, token)) = roles.operators {
            let clock = env.clock.clone();
            let stop = accepting.clone();
            let operators = serve_operators(listener, token, api.clone(), clock, stop);
            served = try_join(served, operators.map(Ok)).map_ok(drop).boxed();
        }
        let served = tokio::spawn(served);
        Ok(Serving {
            node,
            env,
            api,
            ledger,
            access,
            health,
            readiness,
            checking,
            waiting,
            accepting,
            served,
        })
    }

    pub fn node(&self) -> &Node {
        &self.node
    }

    /// The gRPC services, for callers in this process.
    pub fn api(&self) -> ClientApi {
        self.api.clone()
    }

    /// The name of this node's ledger.
    pub fn ledger(&self) -> LedgerName {
        self.ledger.clone()
    }

    /// The callers that this node knows. `None`: it checks no roles.
    pub fn access(&self) -> Option<Arc<Access>> {
        self.access.clone()
    }

    /// Returns a channel with this node's readiness, as the health service reports it.
    pub fn readiness(&self) -> watch::Receiver<Readiness> {
        self.readiness.subscribe()
    }

    /// Resolves only when the listener fails.
    pub async fn failed(&mut self) -> io::Error {
        match (&mut self.served).await {
            Ok(Ok(())) => io::Error::other("the client listener ended"),
            Ok(Err(error)) => error,
            Err(error) => io::Error::other(error),
        }
    }

    /// Shuts down: the health service says "not serving", new calls are refused, and streams and
    /// waits for a lease end. Other calls in flight may finish within `grace`. Then the node hands
    /// over its leadership and closes its disk.
    pub async fn finish(mut self, grace: Duration) {
        self.checking.abort();
        self.readiness
            .send_modify(|ready| *ready = Err("the node is shutting down"));
        self.health.set(false).await;
        self.node.leave();
        self.waiting.cancel();
        self.accepting.cancel();
        tokio::select! {
            biased;
            ended = &mut self.served => if let Ok(Err(error)) = ended {
                tracing::warn!(%error, "the client listener ended in disorder");
            },
            () = self.env.clock.sleep(grace) => {
                tracing::warn!(?grace, "calls in flight took longer than the grace and are cut off");
                self.served.abort();
            }
        }
        self.node.shutdown().await;
    }
}

/// Says SERVING while linearizable reads work on this node: it knows the leader, a majority follows
/// that leader, and this node has caught up.
async fn check_health(env: Env, node: Node, health: Health, readiness: watch::Sender<Readiness>) {
    let mut serving = false;
    let mut logged = None;
    let mut led_term = None;
    loop {
        let status = node.status_without_hash();
        let leader = status.leader.map(|leader| leader.node);
        if leader.is_some() && led_term.replace(status.term) != Some(status.term) {
            node.counters().leader_changes.inc();
        }
        if logged != Some((status.role, leader)) {
            logged = Some((status.role, leader));
            tracing::info!(role = ?status.role, term = status.term, leader, "role");
        }
        let able = node.read(Consistency::Linearizable, readiness_of).await;
        let able = match able {
            Ok((ready, _)) => ready,
            Err(_) if status.receiving.is_some() => Err("the node is receiving a snapshot"),
            Err(_) if leader.is_none() => Err("the node knows no leader"),
            Err(CallError::NotApplied { reason }) if reason.starts_with(NO_MAJORITY) => {
                Err(NO_MAJORITY)
            }
            Err(_) => Err("no quorum confirms the leader, or the node has not caught up"),
        };
        readiness.send_modify(|ready| *ready = able);
        if able.is_ok() != serving {
            serving = able.is_ok();
            health.set(serving).await;
            tracing::info!(serving, "health");
        }
        env.clock
            .sleep(if serving {
                CHECK_EVERY
            } else {
                CHECK_EVERY_DOWN
            })
            .await;
    }
}

fn readiness_of(ledger: &Ledger) -> Readiness {
    if ledger.ledger_id().is_none() {
        Err("the cluster is not bootstrapped yet")
    } else if awaits_upgrade(ledger) {
        Err(AWAITS_UPGRADE)
    } else {
        Ok(())
    }
}
