//! Starts a node from its data folder, runs its tasks, and stops it in order.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use billing_env::{Env, Listener};
use billing_rpc::{Acceptor, serve_nodes};
use billing_store::{Disk, LogCheck, LogDisk, SnapshotStore};
use billing_tls::Port;
use openraft::async_runtime::WatchReceiver as _;
use openraft::{Config, SnapshotPolicy};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinHandle;

use super::bootstrap::restore_meeting::RestoreMeeting;
use super::bootstrap::{new_cluster, restored_cluster};
use super::config::NodeConfig;
use super::disk::log_growth::{self, LogGrowth};
use super::disk::lost_snapshot::LostSnapshot;
use super::disk::peer_archives::PeerArchives;
use super::disk::scrub::Scrub;
use super::disk::{full_disk, repair};
use super::election::{cut_off, silence, succession};
use super::membership::changes::MembershipChanges;
use super::membership::removal::RemovalWatch;
use super::membership::{hand_over, standby_lag};
use super::peers::Peers;
use super::peers::replacement;
use super::peers::service::PeerService;
use super::peers::{divergence, hello_rounds};
use super::raft_node::{RaftNode, until_true};
use super::read::due::{self, Due};
use super::read::linearizable::{self, ReadIndexQueue};
use super::status::Receiving;
use super::upgrade;
use super::write::commands::Commands;
use super::write::disk_limit::DiskLimit;
use super::write::memory_limit::MemoryLimit;
use super::write::proposals::proposal_queue;
use super::write::proposer::EntriesInFlight;
use super::write::record_retry::RecordRetry;
use super::write::{announcements, forward, payment_check, proposer, ticks};
use crate::raft::acknowledgements::Acknowledgements;
use crate::raft::archivist::Archivist;
use crate::raft::bounds::{BATCH_BYTES_MAX, COPIES_MAX, NODE_CONNECTIONS_MAX};
use crate::raft::clock::LeaderClock;
use crate::raft::election_delay::ElectionDelay;
use crate::raft::fail_stop::{EndReason, FailStop};
use crate::raft::folders::{FolderId, Folders, FoldersError};
use crate::raft::free_space::PeerFreeSpace;
use crate::raft::links::{Links, OwnIntroduction, PEER_MESSAGE_BYTES_MAX};
use crate::raft::log::{APPEND_BYTES_MAX, LogStore};
use crate::raft::network::{Network, Silence, Stragglers};
use crate::raft::peer_releases::PeerReleases;
use crate::raft::replica::Replica;
use crate::raft::restored_peers::LatestRestore;
use crate::raft::runtime::spawn;
use crate::raft::snapshot_schedule::SnapshotSchedule;
use crate::raft::state_machine::{StateMachine, Storage};
use crate::raft::succession::Succession;
use crate::raft::transfers::Transfers;

/// Limit for each piece of a snapshot. Installing the snapshot may take this long and a time that
/// grows with its size.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a stopping node waits for the answers to queued commands. It refuses the rest.
const CLOSE_PATIENCE: Duration = Duration::from_secs(2);

#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error("node {node} is not among its peers: add it to the list, or correct the node id")]
    NotAMember { node: u64 },
    #[error("the settings of the consensus do not fit together: {0}")]
    Settings(String),
    #[error(transparent)]
    Folder(#[from] FoldersError),
    #[error("the node cannot start from its data folder: {0}")]
    Consensus(String),
}

/// The parts of a running node. Each task has only the parts that it needs.
pub(super) struct RunningNode {
    pub node: Arc<RaftNode>,
    pub commands: Arc<Commands>,
    pub reads: ReadIndexQueue,
    pub due: Arc<Due>,
    pub changes: Arc<MembershipChanges>,
    pub removal: Arc<RemovalWatch>,
    /// The snapshot that this node is receiving.
    pub receiving: Arc<watch::Sender<Option<Receiving>>>,
    pub log: Arc<dyn LogDisk>,
    pub log_check: Option<Arc<LogCheck>>,
    pub snapshots: Arc<dyn SnapshotStore>,
    pub archive: PeerArchives,
    pub snapshot_schedule: SnapshotSchedule,
    /// Permits for the copies of the ledger that are being sent as backups.
    pub copies: Arc<Semaphore>,
    /// True once the listener for other nodes is to close.
    listener_closing: Arc<watch::Sender<bool>>,
    /// The proposer and the forwarder. They end by themselves once the queues are answered.
    queues: Mutex<Vec<JoinHandle<()>>>,
    tasks: Mutex<Vec<JoinHandle<()>>>,
}

/// Starts the node that `disk` belongs to: fetches a snapshot if its own are damaged, starts
/// openraft, serves the other nodes on `listener`, and spawns all background tasks. With
/// `config.bootstrap`, one of them bootstraps the cluster.
pub(super) async fn start(
    config: NodeConfig,
    env: Env,
    disk: Disk,
    listener: Box<dyn Listener>,
    fail_stop: FailStop,
) -> Result<RunningNode, StartError> {
    let own = config
        .members
        .get(&config.node)
        .ok_or(StartError::NotAMember { node: config.node })?;
    let cluster = String::from_utf8_lossy(&disk.identity.cluster).into_owned();
    let me = Arc::new(OwnIntroduction::new(cluster, config.node, own.raft.clone()));
    let settings = Arc::new(settings(&config, &me)?);
    let mut drawn = [0; 8];
    env.random.fill(&mut drawn);
    let folders = Folders::open(disk.log.clone(), FolderId(drawn)).await?;
    let links = Links::new(env.clone(), config.tls.clone(), me.clone(), folders.clone());
    let clock = LeaderClock::new(config.node, env.clock.clone());
    let replica = Arc::new(Replica::new(clock, fail_stop.clone()));
    let succession = Succession::default();
    let transfers = Transfers::default();
    let silence = Silence::default();
    let latest_restore = LatestRestore::default();
    let stragglers = Stragglers::default();
    let peer_free_space = PeerFreeSpace::default();
    let peer_releases = PeerReleases::default();
    let snapshot_schedule = SnapshotSchedule::new(disk.snapshots.clone());
    let election_delay = ElectionDelay::new(env.clock.clone());
    let network = Network {
        links: links.clone(),
        me: config.node,
        snapshots: disk.snapshots.clone(),
        patience: config.election_timeout_min,
        transfers: transfers.clone(),
        acknowledged: Acknowledgements::default(),
        peer_free_space: peer_free_space.clone(),
        peer_releases: peer_releases.clone(),
        silence: silence.clone(),
        election_delay: election_delay.clone(),
        latest_restore: latest_restore.clone(),
        stragglers: stragglers.clone(),
        fail_stop: fail_stop.clone(),
    };
    let log = LogStore::new(
        disk.log.clone(),
        folders.clone(),
        election_delay,
        fail_stop.clone(),
    );
    let archivist = Archivist::new(disk.archive, config.offload, fail_stop.clone());
    let archiving = spawn(archivist.clone().run());
    let machine = StateMachine::new(
        replica.clone(),
        Storage {
            snapshots: disk.snapshots.clone(),
            log: disk.log.clone(),
            archivist: archivist.clone(),
        },
        config.offload,
        transfers,
        snapshot_schedule.clone(),
        fail_stop.clone(),
    );
    let lost = LostSnapshot {
        config: &config,
        clock: &*env.clock,
        links: &links,
        snapshots: &*disk.snapshots,
        log: log.clone(),
    };
    lost.replace(&machine).await;
    let raft = crate::raft::build(config.node, settings, network, log, machine)
        .await
        .map_err(|error| StartError::Consensus(error.to_string()))?;
    let restore_meeting = RestoreMeeting::due(config.node, &replica, &folders);
    // Set before openraft runs, because it may stand for election at once.
    raft.runtime_config().elect(restore_meeting.is_over());
    let bootstrap = config.bootstrap.clone();
    let (role_sender, role_changed) = watch::channel(());
    let started_at = billing_core::WallTime(env.clock.wall_ms());
    let node = Arc::new(RaftNode {
        config,
        env,
        me,
        raft,
        replica,
        fail_stop,
        restore_meeting,
        releases: peer_releases,
        leader_time: Mutex::default(),
        standby_lags: Mutex::default(),
        counters: Default::default(),
        started_at,
        leaving: AtomicBool::new(false),
        closing: watch::Sender::new(false),
        cut_off: Default::default(),
        lacks_majority: AtomicBool::new(false),
        latest_restore,
        role_changed,
    });
    node.raft.run();
    introduce_as_member(&node).await?;

    let peers = Arc::new(Peers {
        node: node.clone(),
        folders,
        links,
    });
    let (proposals, proposed) = proposal_queue();
    let (forwards, forwarded) = proposal_queue();
    let (reads, pending_reads) = linearizable::read_index_queue();
    let in_flight = Arc::new(EntriesInFlight::new());
    let removal = Arc::new(RemovalWatch::default());
    let receiving = Arc::new(watch::Sender::new(None));
    let commands = Arc::new(Commands {
        node: node.clone(),
        proposals: proposals.clone(),
        forwards,
    });
    let changes = Arc::new(MembershipChanges {
        peers: peers.clone(),
        in_flight: in_flight.clone(),
        changing: Arc::default(),
    });
    let listener_closing = Arc::new(watch::Sender::new(false));
    let archive = PeerArchives {
        peers: peers.clone(),
        archivist: archivist.clone(),
    };
    let due = Arc::new(Due::new(archive.clone()));
    let service = PeerService {
        due: due.clone(),
        peers: peers.clone(),
        archivist: archivist.clone(),
        changes: changes.clone(),
        proposals: proposals.clone(),
        removal: removal.clone(),
        receiving: receiving.clone(),
        succession: succession.clone(),
        listener_closing: listener_closing.subscribe(),
        log: disk.log.clone(),
        snapshots: disk.snapshots.clone(),
    };
    let disk_limit = DiskLimit {
        log: disk.log.clone(),
        others: peer_free_space.clone(),
    };
    let growth = LogGrowth {
        node: node.clone(),
        log: disk.log.clone(),
        snapshots: disk.snapshots.clone(),
        snapshot_schedule: snapshot_schedule.clone(),
        stragglers,
    };
    let memory_limit = MemoryLimit::new(node.config.memory_max);
    let queues = vec![
        spawn(proposer::run(
            peers.clone(),
            in_flight,
            disk_limit,
            memory_limit.clone(),
            proposed,
            RecordRetry {
                copies: archive.clone(),
                proposals,
            },
        )),
        spawn(forward::run(peers.clone(), succession.clone(), forwarded)),
    ];
    let mut tasks = vec![
        archiving,
        spawn(memory_limit.watch(node.clone())),
        spawn(linearizable::run(peers.clone(), pending_reads)),
        spawn(due::run(due.clone())),
        spawn(ticks::run(commands.clone())),
        spawn(announcements::run(commands.clone())),
        spawn(watch_disk(node.clone(), disk.log.clone())),
        spawn(watch_consensus(node.clone(), role_sender)),
        spawn(log_growth::run(growth)),
        spawn(full_disk::watch(
            changes.clone(),
            disk.log.clone(),
            peer_free_space,
        )),
        spawn(hello_rounds::run(peers.clone(), removal.clone())),
        spawn(changes.clone().finish_joint_membership()),
        spawn(succession::run(peers.clone(), succession)),
        spawn(silence::run(peers.clone(), silence)),
        spawn(cut_off::run(node.clone())),
        spawn(divergence::run(peers.clone())),
        spawn(serve(
            node.clone(),
            service,
            listener,
            listener_closing.clone(),
        )),
        spawn(restored_cluster::run(commands.clone())),
        spawn(upgrade::run(peers.clone(), commands.clone())),
        spawn(repair::run(archive.clone())),
        spawn(standby_lag::run(node.clone())),
        spawn(replacement::run(commands.clone())),
        spawn(payment_check::run(commands.clone(), archive.clone())),
    ];
    if let Some(every) = node.config.scrub_every {
        let scrub = Scrub {
            node: node.clone(),
            archivist,
            log_check: disk.log_check.clone(),
            snapshots: disk.snapshots.clone(),
            snapshot_schedule: snapshot_schedule.clone(),
            every,
        };
        tasks.push(spawn(scrub.run()));
    }
    if let Some(bootstrap) = bootstrap {
        tasks.push(spawn(new_cluster::run(peers, commands.clone(), bootstrap)));
    }
    Ok(RunningNode {
        node,
        commands,
        reads,
        due,
        changes,
        removal,
        receiving,
        log: disk.log,
        log_check: disk.log_check,
        snapshots: disk.snapshots,
        archive,
        snapshot_schedule,
        copies: Arc::new(Semaphore::new(COPIES_MAX)),
        listener_closing,
        queues: Mutex::new(queues),
        tasks: Mutex::new(tasks),
    })
}

impl RunningNode {
    /// Takes no new commands, answers the queued ones, hands the leadership over, stops openraft
    /// and all tasks, and closes the log.
    pub async fn shutdown(&self) {
        self.node.closing.send_replace(true);
        self.answer_queued().await;
        hand_over::before_stopping(&self.node).await;
        self.listener_closing.send_replace(true);
        if let Err(error) = self.node.raft.shutdown().await {
            tracing::warn!(%error, "the consensus ended in disorder");
        }
        for task in take_tasks(&self.tasks) {
            task.abort();
        }
        if let Err(error) = self.log.close().await {
            tracing::warn!(%error, "the log was not closed in order");
        }
    }

    /// Resolves when every queued command is answered, or after [`CLOSE_PATIENCE`]. No command
    /// leaves after that.
    async fn answer_queued(&self) {
        let mut queues = take_tasks(&self.queues);
        let all = futures::future::join_all(&mut queues);
        if self.node.within(CLOSE_PATIENCE, all).await.is_none() {
            tracing::warn!("what was queued did not go out in time; what is left is refused");
        }
        for queue in queues {
            queue.abort();
        }
    }
}

fn take_tasks(tasks: &Mutex<Vec<JoinHandle<()>>>) -> Vec<JoinHandle<()>> {
    std::mem::take(&mut *tasks.lock())
}

/// Makes this node introduce itself by the address that the membership has for it, not by the one
/// that it is configured with. The exception is a single node that has left its loopback address:
/// the membership gets the new one when a second node is added.
async fn introduce_as_member(node: &RaftNode) -> Result<(), StartError> {
    // Answered once openraft has read the membership from disk.
    let read = node.raft.is_initialized().await;
    read.map_err(|fatal| StartError::Consensus(fatal.to_string()))?;
    if let Some(member) = node.membership().membership().get_node(&node.config.node) {
        let is_single = node.other_members().is_empty();
        if !(is_single && can_move(&member.raft, node.me.raft())) {
            node.me.known_at(&member.raft);
        }
    }
    Ok(())
}

/// Whether `from` is a loopback address, and `to` names a host.
fn can_move(from: &str, to: &str) -> bool {
    let to = to.parse::<SocketAddr>();
    billing_env::loopback_or_insecure(from, false).is_ok()
        && !to.is_ok_and(|socket| socket.ip().is_unspecified())
}

fn settings(config: &NodeConfig, me: &OwnIntroduction) -> Result<Config, StartError> {
    let ms = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    Config {
        cluster_name: me.cluster.clone(),
        heartbeat_interval: ms(config.heartbeat),
        election_timeout_min: ms(config.election_timeout_min),
        election_timeout_max: ms(config.election_timeout_max),
        install_snapshot_timeout: ms(SNAPSHOT_TIMEOUT),
        snapshot_policy: SnapshotPolicy::LogsSinceLast(config.snapshot_every),
        max_in_snapshot_log_to_keep: config.log_kept,
        // A purge costs a sync, so entries are purged many at a time.
        purge_batch_size: 256,
        replication_lag_threshold: config.snapshot_every.saturating_add(config.log_kept),
        max_payload_entries: (APPEND_BYTES_MAX / BATCH_BYTES_MAX) as u64 * 4,
        enable_pre_vote: Some(true),
        // A restarted leader has lost the base time of its stamps, so it must be elected again.
        enable_leader_restore: Some(false),
        ..Config::default()
    }
    .validate()
    .map_err(|error| StartError::Settings(error.to_string()))
}

async fn serve(
    node: Arc<RaftNode>,
    service: PeerService,
    listener: Box<dyn Listener>,
    listener_closing: Arc<watch::Sender<bool>>,
) {
    let mut closes = listener_closing.subscribe();
    let clock = node.env.clock.clone();
    let acceptor = Acceptor::new(listener, clock, "node", NODE_CONNECTIONS_MAX);
    let served = serve_nodes(
        acceptor
            .tls(node.config.tls.clone(), Port::Nodes)
            .local_users(node.config.users, Port::Nodes),
        Arc::new(service),
        PEER_MESSAGE_BYTES_MAX,
        Box::pin(async move { until_true(&mut closes).await }),
    );
    if let Err(error) = served.await {
        node.fail_stop.trip(EndReason::Bug(format!(
            "the listener for other nodes failed: {error}"
        )));
    }
}

async fn watch_disk(node: Arc<RaftNode>, log: Arc<dyn LogDisk>) {
    let mut failure = log.failure();
    let failed = match failure.wait_for(Option::is_some).await {
        Ok(failed) => failed.clone(),
        Err(_) => return,
    };
    if let Some(error) = failed {
        node.fail_stop.trip(error);
    }
}

/// Feeds [`RaftNode::role_changes`], and ends the node when openraft ends by itself.
async fn watch_consensus(node: Arc<RaftNode>, role_changed: watch::Sender<()>) {
    let mut metrics = node.raft.metrics();
    let mut last_role = None;
    loop {
        let (running, role) = {
            let metrics = metrics.borrow_watched();
            let membership = *metrics.membership_config.log_id();
            let role = (
                metrics.vote,
                metrics.state,
                metrics.current_leader,
                membership,
            );
            (metrics.running_state.clone(), role)
        };
        if last_role.replace(role) != Some(role) {
            role_changed.send_replace(());
        }
        if let Err(fatal) = running {
            if !node.is_closing() {
                node.fail_stop.trip(EndReason::Bug(format!(
                    "the consensus ended: {fatal}: start the node again"
                )));
            }
            return;
        }
        if metrics.changed().await.is_err() {
            return;
        }
    }
}
