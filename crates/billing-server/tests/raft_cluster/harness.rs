//! Real nodes in one process. Each has its own runtime, data folder and port, so that a test can
//! kill one alone.

use std::collections::BTreeMap;
use std::future::Future;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use billing_core::{
    AcquireLease, Actor, Command, FencingToken, HolderId, InvoiceId, KeepAlive, LeaseView,
    LedgerId, OpenSession, Reply, Requester, Seq, SessionId, TtlMs, WaitMs,
};
use billing_env::{BootTime, BoxFuture, Clock, Env, Listener, MonoTime, Net, RealClock, RealNet};
use billing_server::node::{
    Answer, CallError, Consistency, FailStop, Founding, Node, NodeConfig, NodeStatus, Role,
};
use billing_server::raft::Peer;
use billing_store::Identity;
use parking_lot::Mutex;

/// A slow machine needs less. After this the test has failed.
const DEADLINE: Duration = Duration::from_secs(30);
const POLL: Duration = Duration::from_millis(10);

pub const CLUSTER: &str = "test";

/// Waits until `check` returns true.
pub async fn eventually(what: &str, mut check: impl AsyncFnMut() -> bool) -> Result<()> {
    let begun = Instant::now();
    while !check().await {
        if begun.elapsed() > DEADLINE {
            bail!("waited in vain until {what}");
        }
        tokio::time::sleep(POLL).await;
    }
    Ok(())
}

/// The real clock, except for two faults.
pub struct WrongClock {
    pub wall_ahead_ms: u64,
    /// Each sleep takes this many times as long.
    pub sleeps_longer: AtomicU32,
}

impl Default for WrongClock {
    fn default() -> WrongClock {
        WrongClock {
            wall_ahead_ms: 0,
            sleeps_longer: AtomicU32::new(1),
        }
    }
}

impl Clock for WrongClock {
    fn monotonic(&self) -> MonoTime {
        RealClock.monotonic()
    }
    fn boottime(&self) -> BootTime {
        RealClock.boottime()
    }
    fn wall_ms(&self) -> u64 {
        RealClock.wall_ms() + self.wall_ahead_ms
    }
    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        RealClock.sleep(duration * self.sleeps_longer.load(Ordering::Relaxed))
    }
}

/// One node with its runtime. The node dies with it.
pub struct Running {
    pub node: Node,
    runtime: Option<tokio::runtime::Runtime>,
    ended: Arc<Mutex<Option<String>>>,
}

impl Running {
    /// Why the node ended by itself, if it did.
    pub fn ended(&self) -> Option<String> {
        self.ended.lock().clone()
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // tokio forbids waiting for a runtime inside another one.
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

/// Changes the settings of each node.
pub type Tune = fn(&mut NodeConfig);

pub fn plain(_: &mut NodeConfig) {}

/// Followers wait for minutes before they hold an election by themselves.
pub fn patient(config: &mut NodeConfig) {
    config.election_timeout_min = Duration::from_secs(120);
    config.election_timeout_max = Duration::from_secs(240);
}

/// A snapshot soon replaces the log.
pub fn short_log(config: &mut NodeConfig) {
    config.snapshot_every = 100;
    config.log_kept = 10;
}

pub struct Cluster {
    folder: tempfile::TempDir,
    pub members: BTreeMap<u64, Peer>,
    pub running: BTreeMap<u64, Running>,
    /// The network of a node. The real one where none is given.
    nets: BTreeMap<u64, Arc<dyn Net>>,
    /// The clock of a node. The real one where none is given.
    pub clocks: BTreeMap<u64, Arc<dyn Clock>>,
    tune: Tune,
}

impl Cluster {
    /// Three founding nodes with a bootstrapped ledger. `tune` changes the settings of each.
    pub async fn start(tune: Tune) -> Result<Cluster> {
        Cluster::start_through(BTreeMap::new(), tune).await
    }

    /// The same, with `nets` as the networks of some nodes.
    pub async fn start_through(nets: BTreeMap<u64, Arc<dyn Net>>, tune: Tune) -> Result<Cluster> {
        let (mut cluster, listeners) = Cluster::prepare(tune).await?;
        cluster.nets = nets;
        cluster.found(listeners).await?;
        Ok(cluster)
    }

    /// Starts the nodes that [`Cluster::prepare`] made, and waits for their ledger.
    pub async fn found(&mut self, listeners: BTreeMap<u64, Box<dyn Listener>>) -> Result<()> {
        for (node, listener) in listeners {
            self.launch(node, self.members.clone(), listener, true)
                .await?;
        }
        self.bootstrapped().await
    }

    /// Ports and folders for three nodes. None is running.
    pub async fn prepare(tune: Tune) -> Result<(Cluster, BTreeMap<u64, Box<dyn Listener>>)> {
        let mut members = BTreeMap::new();
        let mut listeners = BTreeMap::new();
        for node in 1..=3 {
            let listener = RealNet.listen("127.0.0.1:0").await?;
            let raft = listener.local_addr()?.to_string();
            let client = format!("127.0.0.1:{}", 7100 + node);
            members.insert(node, Peer { raft, client });
            listeners.insert(node, listener);
        }
        let cluster = Cluster {
            folder: tempfile::tempdir()?,
            members,
            running: BTreeMap::new(),
            nets: BTreeMap::new(),
            clocks: BTreeMap::new(),
            tune,
        };
        Ok((cluster, listeners))
    }

    pub fn folder(&self, node: u64) -> PathBuf {
        self.folder.path().join(format!("node-{node}"))
    }

    /// Starts a node on `listener` with the given peers. With a new folder it founds the cluster.
    pub async fn launch(
        &mut self,
        node: u64,
        members: BTreeMap<u64, Peer>,
        listener: Box<dyn Listener>,
        founding: bool,
    ) -> Result<()> {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()?;
        let mut config = NodeConfig::new(node, members);
        config.heartbeat = Duration::from_millis(100);
        config.election_timeout_min = Duration::from_millis(600);
        config.election_timeout_max = Duration::from_millis(1_200);
        if founding {
            config.founding = Some(Founding {
                ledger_id: LedgerId::new("test")?,
                no_prior_charges: true,
                ttl_max: billing_core::TtlMs::MAX,
            });
        }
        (self.tune)(&mut config);
        let mut env = Env::real();
        if let Some(net) = self.nets.get(&node) {
            env.net = net.clone();
        }
        if let Some(clock) = self.clocks.get(&node) {
            env.clock = clock.clone();
        }
        let folder = self.folder(node);
        let ended = Arc::new(Mutex::new(None));
        let reason = ended.clone();
        let node = runtime
            .spawn(async move {
                let disk = if folder.exists() {
                    billing_store::open(&folder, config.node, None)?
                } else {
                    let identity = Identity {
                        cluster: CLUSTER.into(),
                        node: config.node,
                        created_unix_ms: 0,
                    };
                    billing_store::create(&folder, &identity)?
                };
                let fail_stop = FailStop::new(move |why| {
                    *reason.lock() = Some(why.to_string());
                });
                // A port that was just closed may take a moment.
                let node = Node::start(config, env, disk, listener, fail_stop).await?;
                anyhow::Ok(node)
            })
            .await??;
        let id = node.status().node;
        self.running.insert(
            id,
            Running {
                node,
                runtime: Some(runtime),
                ended,
            },
        );
        Ok(())
    }

    /// Starts a node again with its folder and address.
    pub async fn restart(&mut self, node: u64) -> Result<()> {
        self.restart_with(node, self.members.clone()).await
    }

    /// The same, with another list of peers.
    pub async fn restart_with(&mut self, node: u64, members: BTreeMap<u64, Peer>) -> Result<()> {
        let address = self.members[&node].raft.clone();
        let begun = Instant::now();
        let listener = loop {
            match RealNet.listen(&address).await {
                Ok(listener) => break listener,
                // The killed runtime may take a moment to close its sockets.
                Err(error) if begun.elapsed() > DEADLINE => return Err(error.into()),
                Err(_) => tokio::time::sleep(POLL).await,
            }
        };
        self.launch(node, members, listener, false).await
    }

    /// Changes the settings of nodes that start from now on.
    pub fn retune_later(&mut self, tune: Tune) {
        self.tune = tune;
    }

    /// Restarts every follower with the settings of `tune`. Nodes that start later have them too.
    pub async fn retune_followers(&mut self, tune: Tune) -> Result<()> {
        self.tune = tune;
        let leader = self.leader().await?;
        for id in self.ids() {
            if id != leader {
                self.kill(id).await?;
                self.restart(id).await?;
                self.in_touch().await?;
            }
        }
        Ok(())
    }

    /// Waits until every node has received an entry from the leader since its start. Before that it
    /// knows the leader only from its disk, and cannot take over from it.
    async fn in_touch(&self) -> Result<()> {
        let leader = self.leader().await?;
        // The ledger rejects this for an unknown session, but it is an entry.
        insist(self.node(leader), keep_alive(u8::MAX)).await?.ok();
        self.same_state().await
    }

    /// Restarts every node with the settings of `tune`. Nodes that start later have them too.
    pub async fn retune(&mut self, tune: Tune) -> Result<()> {
        self.retune_followers(tune).await?;
        let last = self.leader().await?;
        self.stop(last).await?;
        self.leader().await?;
        self.restart(last).await?;
        self.in_touch().await
    }

    /// Ends a node like a crash: no goodbye, no flush.
    pub async fn kill(&mut self, node: u64) -> Result<()> {
        let mut running = self.running.remove(&node).context("it runs")?;
        let runtime = running.runtime.take().context("it has a runtime")?;
        drop(running);
        tokio::task::spawn_blocking(move || runtime.shutdown_timeout(DEADLINE)).await?;
        Ok(())
    }

    /// Runs `work` on the runtime of a node.
    pub fn beside(&self, node: u64, work: impl Future<Output = ()> + Send + 'static) -> Result<()> {
        let running = self.running.get(&node).context("it runs")?;
        let runtime = running.runtime.as_ref().context("it has a runtime")?;
        runtime.spawn(work);
        Ok(())
    }

    /// Stops a node in order.
    pub async fn stop(&mut self, node: u64) -> Result<()> {
        let running = self.running.get(&node).context("it runs")?;
        let runtime = running.runtime.as_ref().context("it has a runtime")?;
        runtime.spawn(running.node.clone().shutdown()).await?;
        self.kill(node).await
    }

    /// Kills all nodes, then starts them again.
    pub async fn restart_all(&mut self) -> Result<()> {
        let all = self.ids();
        for &id in &all {
            self.kill(id).await?;
        }
        for id in all {
            self.restart(id).await?;
        }
        Ok(())
    }

    /// Waits until a node ends by itself, and returns the reason.
    pub async fn why_ended(&self, node: u64) -> Result<String> {
        let running = &self.running[&node];
        eventually("the node ends", async || running.ended().is_some()).await?;
        running.ended().context("a reason")
    }

    /// Checks that none of these nodes has ended by itself.
    pub fn none_ended(&self, ids: &[u64]) -> Result<()> {
        for id in ids {
            let ended = self.running[id].ended();
            ensure!(ended.is_none(), "node {id} ended: {ended:?}");
        }
        Ok(())
    }

    /// Waits until a node knows that it was removed, and returns the advice that it got.
    pub async fn removed(&self, node: u64) -> Result<String> {
        let told = tokio::time::timeout(DEADLINE, self.node(node).removed()).await;
        told.context("it was never told that it was removed")
    }

    pub fn node(&self, node: u64) -> &Node {
        &self.running[&node].node
    }

    /// What each running node says about itself.
    pub fn statuses(&self) -> impl Iterator<Item = NodeStatus> {
        self.running.values().map(|running| running.node.status())
    }

    pub fn ids(&self) -> Vec<u64> {
        self.running.keys().copied().collect()
    }

    /// The running nodes without `than`.
    pub fn others(&self, than: u64) -> Vec<u64> {
        self.ids().into_iter().filter(|&id| id != than).collect()
    }

    /// Waits until a running node leads and all others follow it.
    pub async fn leader(&self) -> Result<u64> {
        self.leader_among(&self.ids()).await
    }

    /// Waits until one of `ids` leads and the others of them follow it.
    pub async fn leader_among(&self, ids: &[u64]) -> Result<u64> {
        let mut found = None;
        eventually("all nodes agree on a leader", async || {
            let asked = self.running.iter().filter(|(id, _)| ids.contains(id));
            let statuses: Vec<_> = asked.map(|(_, r)| r.node.status()).collect();
            found = statuses
                .iter()
                .find(|status| status.role == Role::Leader)
                .map(|status| status.node);
            found.is_some()
                && statuses
                    .iter()
                    .all(|status| status.leader.as_ref().map(|hint| hint.node) == found)
        })
        .await?;
        found.context("no leader")
    }

    pub async fn follower(&self) -> Result<u64> {
        let leader = self.leader().await?;
        let followers = self.others(leader);
        followers.first().copied().context("a follower")
    }

    pub async fn bootstrapped(&self) -> Result<()> {
        eventually("the ledger is bootstrapped everywhere", async || {
            self.statuses().all(|status| status.ledger_id.is_some())
        })
        .await
    }

    /// Waits until all running nodes have applied the same entries, and compares their states.
    pub async fn same_state(&self) -> Result<()> {
        let mut hashes = Vec::new();
        eventually("all nodes have applied equally far", async || {
            hashes = self.statuses().map(|status| status.state_hash).collect();
            hashes.windows(2).all(|pair| pair[0].index == pair[1].index)
        })
        .await?;
        if hashes.windows(2).all(|pair| pair[0] == pair[1]) {
            Ok(())
        } else {
            bail!("the states differ: {hashes:?}")
        }
    }
}

pub fn actor() -> Actor {
    Actor::new("test").unwrap_or_else(|_| Actor::ledger())
}

/// Proposes a command again while the answer is NotApplied, like a client.
pub async fn insist(node: &Node, command: Command) -> Answer {
    let begun = Instant::now();
    loop {
        match node.propose(actor(), command.clone()).await {
            Err(CallError::NotApplied { .. } | CallError::Overloaded { .. })
                if begun.elapsed() < DEADLINE =>
            {
                tokio::time::sleep(POLL).await;
            }
            answer => return answer,
        }
    }
}

pub fn session(number: u8) -> SessionId {
    SessionId::new([number; 16])
}

pub fn open_session(number: u8, ttl_ms: u64) -> Result<Command> {
    Ok(Command::OpenSession(OpenSession {
        session: session(number),
        holder: HolderId::new(&format!("worker-{number}"))?,
        ttl: TtlMs::new(ttl_ms)?,
    }))
}

pub fn keep_alive(number: u8) -> Command {
    Command::KeepAlive(KeepAlive {
        session: session(number),
    })
}

pub fn acquire(number: u8, seq: u64, invoice: &str, wait_ms: u64) -> Result<AcquireLease> {
    Ok(AcquireLease {
        invoice: InvoiceId::new(invoice)?,
        requester: Requester::Session {
            session: session(number),
            seq: Seq::new(seq)?,
            done_below: 0,
            ttl: None,
        },
        wait: WaitMs::new(wait_ms)?,
    })
}

/// Leases invoice `inv-SEQ` for session 1.
pub async fn grant(node: &Node, seq: u64) -> Result<LeaseView> {
    let acquire = acquire(1, seq, &format!("inv-{seq}"), 0)?;
    leased(insist(node, Command::AcquireLease(acquire)).await)
}

/// Leases an invoice for each number, one log entry after the other.
pub async fn grant_each(node: &Node, seqs: Range<u64>) -> Result<()> {
    for seq in seqs {
        grant(node, seq).await?;
    }
    Ok(())
}

/// Checks that session 1 holds invoice `inv-SEQ`, by a linearizable read on `node`.
pub async fn check_granted(node: &Node, seq: u64) -> Result<()> {
    let held = holder(node, &format!("inv-{seq}")).await?;
    ensure!(held.as_deref() == Some("worker-1"), "inv-{seq}: {held:?}");
    Ok(())
}

/// The newest fencing token, by a linearizable read on `node`.
pub async fn token_last(node: &Node) -> Result<FencingToken> {
    let read = node.read(Consistency::Linearizable, |ledger| ledger.token_last());
    Ok(read.await?.0)
}

/// The holder of `invoice`, by a linearizable read on `node`.
pub async fn holder(node: &Node, invoice: &str) -> Result<Option<String>> {
    let invoice = InvoiceId::new(invoice)?;
    let begun = Instant::now();
    loop {
        let read = node
            .read(Consistency::Linearizable, |ledger| {
                ledger.lease(&invoice).map(|lease| lease.holder.to_string())
            })
            .await;
        match read {
            Ok((holder, _)) => return Ok(holder),
            Err(error) if begun.elapsed() > DEADLINE => return Err(error.into()),
            Err(_) => tokio::time::sleep(POLL).await,
        }
    }
}

pub fn leased(answer: Answer) -> Result<LeaseView> {
    match answer {
        Ok(Ok(Reply::Leased(leased))) => Ok(leased.lease),
        other => bail!("not leased: {other:?}"),
    }
}
