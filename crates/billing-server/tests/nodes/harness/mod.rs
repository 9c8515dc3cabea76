//! A cluster on the test's thread: real nodes with real data folders, on a network in memory.
//!
//! Time is paused. When no task can run and no disk is busy, it jumps to the next timer. So a slow
//! machine makes no time-out expire, and a test does not really wait for a timer.

mod network;
mod time;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use billing_access::{Access, TokenFile};
use billing_core::{Actor, Command, LedgerId, TtlMs};
use billing_env::Env;
use billing_server::node::{BootstrapConfig, FailStop, Node, NodeConfig, NodeStatus, Role};
use billing_server::raft::{Offload, Peer};
use billing_server::server::{ClientLimits, RoleChecks, Serving};
use billing_store::{Identity, LogDisk};
use billing_testkit::harness::{TIMEOUT, wait_for};
use futures::future::try_join_all;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

pub use network::{Fault, Network};
use time::{ProcessClock, TimelessLog};
pub use time::{settle, until};

/// The name of the cluster and of its ledger.
pub const NAME: &str = "tests";
/// The machine of the gRPC clients.
pub const CLIENTS: u64 = 100;

/// Changes the settings of a node.
pub type Tune = fn(&mut NodeConfig);

/// The addresses of a machine. Machine 4 runs node 4, unless a test starts another node there.
pub fn peer(machine: u64) -> Peer {
    Peer {
        client: format!("127.0.0.{machine}:7101"),
        raft: format!("127.0.0.{machine}:7201"),
    }
}

/// Changes of the public fields, except `network`, apply to the nodes that start afterwards.
pub struct Cluster {
    pub network: Network,
    /// The initial members.
    pub members: BTreeMap<u64, Peer>,
    pub tune: Tune,
    pub limits: ClientLimits,
    /// The callers that the nodes know. None: they check no roles.
    pub tokens: Option<TokenFile>,
    /// The machines whose wall clock is wrong.
    pub wall_ahead_ms: BTreeMap<u64, u64>,
    /// How long a node takes to save a vote.
    pub vote_takes: Duration,
    running: BTreeMap<u64, Process>,
    clock: ProcessClock,
    folder: tempfile::TempDir,
}

/// A running node.
struct Process {
    serving: Serving,
    /// Cancelled when the process exits.
    exit: CancellationToken,
    /// Why the node wants to exit. It keeps running until the test kills it.
    end_reason: Arc<OnceLock<String>>,
    /// The data folder is locked while a task holds the log.
    log: Weak<dyn LogDisk>,
}

impl Cluster {
    /// A bootstrapped cluster of the nodes 1 to `count`.
    pub async fn start(count: u64) -> Result<Cluster> {
        Cluster::tuned(count, |_| {}).await
    }

    /// Like [`Cluster::start`], with other settings.
    pub async fn tuned(count: u64, tune: Tune) -> Result<Cluster> {
        let mut cluster = Cluster::new(count)?;
        cluster.tune = tune;
        cluster.bootstrap().await
    }

    /// Like [`Cluster::start`], with other limits.
    pub async fn with_limits(count: u64, limit: fn(&mut ClientLimits)) -> Result<Cluster> {
        let mut cluster = Cluster::new(count)?;
        limit(&mut cluster.limits);
        cluster.bootstrap().await
    }

    /// A cluster in which no node runs yet. Pauses the time, so a test can have only one.
    pub fn new(count: u64) -> Result<Cluster> {
        Ok(Cluster {
            network: Network::default(),
            members: (1..=count).map(|id| (id, peer(id))).collect(),
            tune: |_| {},
            limits: ClientLimits::default(),
            tokens: None,
            wall_ahead_ms: BTreeMap::new(),
            vote_takes: Duration::ZERO,
            running: BTreeMap::new(),
            clock: ProcessClock::pause(),
            folder: tempfile::tempdir()?,
        })
    }

    /// Starts the initial members, and waits until they are ready for clients. Node 1 leads.
    pub async fn bootstrap(mut self) -> Result<Cluster> {
        // Only the node that starts last reaches all others at once. So the first election has one
        // candidate, and needs no second round after an election timeout.
        for id in self.members.clone().into_keys().rev() {
            self.launch(id, self.bootstrap_config(id)?).await?;
            settle().await;
        }
        self.until_ready().await?;
        Ok(self)
    }

    /// The settings of a node that has a data folder.
    pub fn config(&self, id: u64) -> NodeConfig {
        let mut config = NodeConfig::new(id, self.members.clone());
        // Time would not wait for another thread.
        config.offload = Offload::Inline;
        (self.tune)(&mut config);
        config
    }

    /// The settings of a node that starts with `--bootstrap`.
    pub fn bootstrap_config(&self, id: u64) -> Result<NodeConfig> {
        let mut config = self.config(id);
        config.bootstrap = Some(BootstrapConfig {
            ledger_id: LedgerId::new(NAME)?,
            no_prior_charges: true,
            ttl_max: TtlMs::MAX,
        });
        Ok(config)
    }

    pub fn folder(&self, machine: u64) -> PathBuf {
        self.folder.path().join(machine.to_string())
    }

    /// The clock and the network of a gRPC client.
    pub fn client_env(&self) -> Env {
        self.env(CLIENTS, &CancellationToken::new())
    }

    fn env(&self, machine: u64, exit: &CancellationToken) -> Env {
        let wall_ahead_ms = self.wall_ahead_ms.get(&machine).copied().unwrap_or(0);
        Env {
            clock: Arc::new(self.clock.for_process(wall_ahead_ms, exit.clone())),
            net: Arc::new(self.network.for_process(machine, exit.clone())),
            ..Env::real()
        }
    }

    /// Starts a node on `machine`. Creates the data folder if the machine has none.
    pub async fn launch(&mut self, machine: u64, config: NodeConfig) -> Result<()> {
        let folder = self.folder(machine);
        let mut disk = if folder.exists() {
            billing_store::open(&folder, config.node, None)?
        } else {
            let identity = Identity {
                cluster: NAME.into(),
                node: config.node,
                created_unix_ms: 0,
            };
            billing_store::create(&folder, &identity)?
        };
        let exit = CancellationToken::new();
        disk.log = Arc::new(TimelessLog::new(disk.log, self.vote_takes, exit.clone()));
        let log = Arc::downgrade(&disk.log);
        let env = self.env(machine, &exit);
        let end_reason = Arc::new(OnceLock::new());
        let reason = end_reason.clone();
        let fail_stop = FailStop::new(move |why| {
            eprintln!("the node on machine {machine} ends: {why}");
            reason.get_or_init(|| why.to_string());
        });
        let nodes = env.net.listen(&peer(machine).raft).await?;
        let clients = env.net.listen(&peer(machine).client).await?;
        let node = Node::start(config, env.clone(), disk, nodes, fail_stop).await?;
        let access = self.tokens.clone().map(|tokens| Access::new(tokens, None));
        let roles = RoleChecks {
            access: access.map(Arc::new),
            ..RoleChecks::default()
        };
        let process = Process {
            serving: Serving::start_with(env, node, clients, self.limits, roles, None).await?,
            exit,
            end_reason,
            log,
        };
        self.running.insert(machine, process);
        Ok(())
    }

    /// Starts an empty node that knows no other node, as `billingd join` does.
    pub async fn launch_empty(&mut self, id: u64) -> Result<()> {
        let mut config = self.config(id);
        config.members = BTreeMap::from([(id, peer(id))]);
        self.launch(id, config).await
    }

    /// Starts a node from its data folder.
    pub async fn restart(&mut self, id: u64) -> Result<()> {
        self.launch(id, self.config(id)).await
    }

    /// Kills all nodes at once, and starts them again.
    pub async fn restart_all(&mut self) -> Result<()> {
        let all = self.ids();
        try_join_all(all.iter().map(|&id| self.kill(id))).await?;
        for id in all {
            self.restart(id).await?;
        }
        Ok(())
    }

    /// Ends a node like a crash: its connections close at once, and its log is not closed in order.
    /// The future resolves when the data folder is free. A clone of the node would keep it locked.
    pub fn kill(&mut self, id: u64) -> impl Future<Output = Result<()>> + use<> {
        // tokio cannot abort the tasks of one node, so the node shuts down unheard.
        self.running[&id].exit.cancel();
        self.stop(id)
    }

    /// Begins to stop a node in order. The future resolves like that of [`Cluster::kill`].
    pub fn stop(&mut self, id: u64) -> impl Future<Output = Result<()>> + use<> {
        self.stop_within(id, TIMEOUT / 2)
    }

    /// Like [`Cluster::stop`], and cuts off the calls that take longer than `grace`.
    pub fn stop_within(
        &mut self,
        id: u64,
        grace: Duration,
    ) -> impl Future<Output = Result<()>> + use<> {
        let process = self.running.remove(&id).expect("the node runs");
        let stopping = tokio::spawn(async move {
            process.serving.finish(grace).await;
            // The last messages arrive.
            settle().await;
            process.exit.cancel();
            process.log
        });
        async move {
            let stopped = timeout(TIMEOUT, stopping).await;
            let log = stopped.with_context(|| format!("node {id} does not stop"))??;
            until("the data folder is free", || log.strong_count() == 0).await
        }
    }

    /// Stops all nodes in order.
    pub async fn stop_all(mut self) -> Result<()> {
        try_join_all(self.ids().into_iter().map(|id| self.stop(id))).await?;
        Ok(())
    }

    /// Makes a node look like a stopped process: its connections stay open, and nothing passes
    /// until [`Network::mend`].
    pub fn freeze(&self, id: u64) {
        for other in self.others(id) {
            self.network.set(id, other, Fault::Stalled);
            self.network.set(other, id, Fault::Stalled);
        }
    }

    pub fn node(&self, id: u64) -> &Node {
        self.running[&id].serving.node()
    }

    /// The running nodes.
    pub fn ids(&self) -> Vec<u64> {
        self.running.keys().copied().collect()
    }

    /// The running nodes without `than`.
    pub fn others(&self, than: u64) -> Vec<u64> {
        self.ids().into_iter().filter(|&id| id != than).collect()
    }

    /// What each running node says about itself.
    pub fn statuses(&self) -> impl Iterator<Item = NodeStatus> {
        self.ids().into_iter().map(|id| self.node(id).status())
    }

    /// Waits until the health service of every running node says SERVING.
    pub async fn until_ready(&self) -> Result<()> {
        let is_ready = |process: &Process| process.serving.readiness().borrow().is_ok();
        let all_are_ready = || self.running.values().all(is_ready);
        until("all nodes are ready", all_are_ready).await
    }

    /// Waits until a running node leads and all others follow it.
    pub async fn leader(&self) -> Result<u64> {
        self.leader_among(&self.ids()).await
    }

    /// Waits until one of `ids` leads and the others of them follow it.
    pub async fn leader_among(&self, ids: &[u64]) -> Result<u64> {
        let follows =
            |id, leader| self.node(id).leader_hint().map(|hint| hint.node) == Some(leader);
        wait_for("the nodes agree on a leader", TIMEOUT, async || {
            let leads = |id: &u64| self.node(*id).status().role == Role::Leader;
            let leader = ids.iter().copied().find(leads);
            Ok(leader.filter(|&leader| ids.iter().all(|&id| follows(id, leader))))
        })
        .await
    }

    /// Like [`Cluster::leader`], and returns the other nodes too.
    pub async fn leader_and_followers(&self) -> Result<(u64, Vec<u64>)> {
        let leader = self.leader().await?;
        Ok((leader, self.others(leader)))
    }

    /// Like [`Cluster::leader`], and returns another node.
    pub async fn follower(&self) -> Result<u64> {
        let followers = self.others(self.leader().await?);
        followers.first().copied().context("no follower runs")
    }

    /// Waits until the leader knows that every member has its whole log.
    pub async fn until_replicated(&self, leader: u64) -> Result<()> {
        until("all logs are equally long", || {
            let status = self.node(leader).status();
            status
                .members
                .iter()
                .all(|member| member.matched == status.last_log)
        })
        .await
    }

    /// Waits until all running nodes have applied the same entries, and compares their states.
    pub async fn same_state(&self) -> Result<()> {
        let hashes = wait_for("all nodes have applied equally far", TIMEOUT, async || {
            let hashes: Vec<_> = self.statuses().map(|status| status.state_hash).collect();
            let equally_far = hashes.iter().all(|hash| hash.index == hashes[0].index);
            Ok(equally_far.then_some(hashes))
        })
        .await?;
        let same = hashes.iter().all(|hash| *hash == hashes[0]);
        ensure!(same, "the states differ: {hashes:?}");
        Ok(())
    }

    /// Proposes the commands together. The ledger must accept each one.
    pub async fn apply_all(&self, at: u64, commands: impl Iterator<Item = Command>) -> Result<()> {
        let commands = commands.map(|command| (Actor::ledger(), command));
        for answer in self.node(at).propose_many(commands.collect()).await {
            answer??;
        }
        Ok(())
    }

    /// Makes the node purge its log, so that a node that lags behind needs a snapshot.
    pub async fn purge_log(&self, id: u64) -> Result<()> {
        /// A node purges no fewer entries than this.
        const PURGED_AT_ONCE: u64 = 256;
        let node = self.node(id);
        let before = self.node(id).status().purged;
        let leader = self.node(self.leader().await?);
        for _ in 0..PURGED_AT_ONCE + self.config(id).log_kept {
            leader.propose(Actor::ledger(), Command::Tick).await??;
        }
        self.same_state().await?;
        node.take_snapshot().await?;
        until("the log is purged", || node.status().purged > before).await
    }

    /// Waits until a node wants to exit, and returns the reason.
    pub async fn why_ended(&self, id: u64) -> Result<String> {
        let reason = &self.running[&id].end_reason;
        wait_for("the node ends", TIMEOUT, async || Ok(reason.get().cloned())).await
    }

    /// Checks that none of these nodes wants to exit.
    pub fn none_ended(&self, ids: &[u64]) -> Result<()> {
        for id in ids {
            let reason = self.running[id].end_reason.get();
            ensure!(reason.is_none(), "node {id} ended: {reason:?}");
        }
        Ok(())
    }
}
