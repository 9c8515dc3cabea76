//! The machine of one node. Its disk outlives its processes. It serves clients as `billingd` does.

use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use billing_core::{LedgerId, TtlMs};
use billing_env::{Clock, Net};
use billing_server::node::{BootstrapConfig, FailStop, Node, NodeConfig};
use billing_server::raft::{Offload, Peer};
use billing_server::server::{ClientLimits, Serving};
use billing_store::sim::SimDisk;
use billing_store::{Identity, StoreError};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, mpsc};

use super::{CLIENT_PORT, Machine, RAFT_PORT, node_name};
use crate::net::SimNet;

/// The ledger id of every simulation.
pub const LEDGER: &str = "simulated";
/// The normal duration of a sync.
pub const SYNC_TAKES: Duration = Duration::from_millis(3);
/// Few, so that most paid invoices are archived.
const SETTLED_KEPT: u32 = 2;
/// Jobs that wait for the machine. `World` starts one at a time.
const JOBS_QUEUED_MAX: usize = 64;

pub type Job = Box<dyn FnOnce(Node) -> Pin<Box<dyn Future<Output = ()> + Send>> + Send>;

/// Work on the disk before the next process opens it.
pub type Preparation = Box<dyn FnOnce(SimDisk) -> Pin<Box<dyn Future<Output = Result<()>>>> + Send>;

/// Settings of all nodes.
#[derive(Debug, Clone, Copy)]
pub struct NodeSettings {
    pub snapshot_every: u64,
    pub log_kept: u64,
}

/// The machine of a node.
pub struct NodeMachine {
    pub id: u64,
    pub machine: Machine,
    pub disk: SimDisk,
    /// How often the next process checks its stored data for damage. `None` keeps the runs without
    /// damage free of background reads.
    pub scrub_every: Mutex<Option<Duration>>,
    settings: NodeSettings,
    /// For the bootstrap.
    ttl_max: TtlMs,
    /// The name that a new data folder gets. A restored cluster has a name of its own.
    cluster: String,
    /// The initial members; for a node that joins later, these and itself.
    members: BTreeMap<u64, Peer>,
    bootstraps: bool,
    process: Mutex<Process>,
    preparation: Mutex<Option<Preparation>>,
    end: Notify,
}

#[derive(Default)]
struct Process {
    node: Option<Node>,
    jobs: Option<mpsc::Sender<Job>>,
    ended: Option<String>,
}

/// The Raft and client addresses of the node with this id.
pub fn peer(id: u64) -> Peer {
    let host = node_name(id);
    Peer {
        raft: format!("{host}:{RAFT_PORT}"),
        client: format!("{host}:{CLIENT_PORT}"),
    }
}

/// The initial members, with ids from 1 to `nodes`.
pub fn members(nodes: u64) -> BTreeMap<u64, Peer> {
    (1..=nodes).map(|id| (id, peer(id))).collect()
}

impl NodeMachine {
    /// Creates the machine with an empty disk. With an `id` up to `nodes`, the node is an initial
    /// member and bootstraps the cluster. With a greater one, it joins later and waits for the log.
    pub fn new(
        id: u64,
        nodes: u64,
        cluster: String,
        machine: Machine,
        settings: NodeSettings,
        ttl_max: TtlMs,
    ) -> NodeMachine {
        let mut members = members(nodes);
        members.entry(id).or_insert_with(|| peer(id));
        NodeMachine {
            id,
            disk: SimDisk::new(Arc::new(machine.clock.clone()), SYNC_TAKES),
            machine,
            scrub_every: Mutex::default(),
            settings,
            ttl_max,
            cluster,
            members,
            bootstraps: id <= nodes,
            process: Mutex::default(),
            preparation: Mutex::default(),
            end: Notify::new(),
        }
    }

    fn process(&self) -> MutexGuard<'_, Process> {
        self.process.lock()
    }

    /// The running node. `None` between a crash and the restart.
    pub fn node(&self) -> Option<Node> {
        self.process().node.clone()
    }

    /// Why the last process exited by itself. `None`: it still runs, or was killed.
    pub fn ended(&self) -> Option<String> {
        self.process().ended.clone()
    }

    /// Clears the reason why the last process exited. Call it before a new process starts.
    pub fn begin_process(&self) {
        self.process().ended = None;
    }

    /// Drops the handles to the node and its job queue. Call it after the process was destroyed.
    pub fn forget_process(&self) {
        let mut process = self.process();
        process.node = None;
        process.jobs = None;
    }

    /// Queues `job`, which the process spawns with its node. Returns false if no node runs or the
    /// queue is full.
    pub fn give(&self, job: Job) -> bool {
        let jobs = self.process().jobs.clone();
        jobs.is_some_and(|jobs| jobs.try_send(job).is_ok())
    }

    /// Sets work on the disk that is done when the node next starts, before it opens the disk.
    pub fn prepare(&self, work: Preparation) {
        *self.preparation.lock() = Some(work);
    }

    fn end_with(&self, reason: String) {
        self.process().ended = Some(reason);
        self.end.notify_one();
    }

    /// Runs one process: does the work from [`Self::prepare`], opens or creates the disk, starts
    /// the node, and serves clients and jobs. An initial member with an empty log bootstraps the
    /// cluster. An error is not returned, but kept for [`Self::ended`].
    pub async fn run(self: Arc<NodeMachine>) -> turmoil::Result {
        self.begin_process();
        // Clears a notification of the last process.
        let _ = futures::FutureExt::now_or_never(self.end.notified());
        // `World` reads the reason, and then crashes the machine.
        if let Err(reason) = self.live().await {
            self.end_with(reason.to_string());
        }
        Ok(())
    }

    async fn live(self: &Arc<NodeMachine>) -> Result<()> {
        let preparation = self.preparation.lock().take();
        if let Some(work) = preparation {
            work(self.disk.clone()).await?;
        }
        let disk = match self.disk.open(self.id, None) {
            Err(StoreError::Empty { .. }) => self.disk.create(&Identity {
                cluster: self.cluster.clone().into(),
                node: self.id,
                created_unix_ms: self.machine.clock.wall_ms(),
            }),
            opened => opened,
        }?;
        // The log is also empty when a crash interrupted the bootstrap.
        let empty = disk.log.state()?.last.is_none();
        let bootstrap = if self.bootstraps && empty {
            Some(BootstrapConfig {
                ledger_id: LedgerId::new(LEDGER)?,
                no_prior_charges: true,
                ttl_max: self.ttl_max,
            })
        } else {
            None
        };
        let config = NodeConfig {
            bootstrap,
            offload: Offload::Inline,
            leader_timeout: Some(billing_server::settings::LEADER_TIMEOUT),
            // Another node's snapshot would hide that a crash has damaged this one's.
            lost_snapshot_patience: Duration::ZERO,
            scrub_every: *self.scrub_every.lock(),
            snapshot_every: self.settings.snapshot_every,
            log_kept: self.settings.log_kept,
            settled_kept: SETTLED_KEPT,
            // The checks read the audit records from each node's memory.
            audit_kept: u32::MAX,
            ..NodeConfig::new(self.id, self.members.clone())
        };
        let host = self.clone();
        let fail_stop = FailStop::new(move |reason| host.end_with(reason.to_string()));
        let env = self.machine.env();
        let net = SimNet(self.machine.clock.clone());
        let listen = |port: u16| net.listen(&format!("0.0.0.0:{port}"));
        let peers = listen(RAFT_PORT).await?;
        let clients = listen(CLIENT_PORT).await?;
        let node = Node::start(config, env.clone(), disk, peers, fail_stop).await?;
        let mut serving =
            Serving::start(env, node.clone(), clients, ClientLimits::default()).await?;
        let (sender, mut jobs) = mpsc::channel::<Job>(JOBS_QUEUED_MAX);
        {
            let mut process = self.process();
            process.node = Some(node.clone());
            process.jobs = Some(sender);
        }
        loop {
            tokio::select! {
                biased;
                () = self.end.notified() => return Ok(()),
                why = node.removed() => return Err(anyhow::Error::msg(why)),
                error = serving.failed() => return Err(error.into()),
                job = jobs.recv() => match job {
                    Some(job) => drop(tokio::spawn(job(node.clone()))),
                    None => return Ok(()),
                },
            }
        }
    }
}
