//! One node of the cluster, as the gRPC services and the process see it. The rules about money are
//! in `billing-core`, and no type of the consensus library leaves this crate.
//!
//! - `write/` takes a command from its caller into the log, and brings the answer back.
//! - `read/` serves linearizable reads and backups.
//! - `election/` detects a failed leader, and replaces it.
//! - `membership/` adds and removes members, and hands the leadership over.
//! - `peers/` calls the other nodes, answers them, and checks who they are.
//! - `disk/` watches the free space, and finds and repairs damage.
//! - `bootstrap/` starts a new cluster, or one that was restored from a backup.
//! - `upgrade/` keeps nodes of different releases working together.
//!
//! `start.rs` creates these parts. They share the state in `raft_node.rs`.

mod bootstrap;
mod config;
mod counters;
mod disk;
mod election;
pub(crate) mod membership;
pub(crate) mod peers;
mod raft_node;
pub(crate) mod read;
mod start;
mod status;
mod upgrade;
pub(crate) mod write;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use billing_core::due_queue::{DueInvoices, DueRequest};
use billing_core::{Actor, Command, FencingToken, Ledger, Rejection, WallTime};
use billing_env::{BoxFuture, Env, Listener, MonoTime};
use billing_store::{Disk, DiskFigures};
use tokio::sync::watch;

pub use crate::raft::bounds::{BATCH_BYTES_MAX, NODE_CONNECTIONS_MAX};
pub use crate::raft::error::CallError;
pub use crate::raft::fail_stop::{EndReason, FailStop};
pub use crate::raft::{bounds, error};
pub use config::{BootstrapConfig, NodeConfig, SilenceMax};
#[cfg(feature = "program")]
pub(crate) use counters::OwnCharges;
pub use disk::damage::Damage;
pub use membership::rules::{Change, Changed};
pub use raft_node::LeaderHint;
pub use read::backup::TakenSnapshot;
pub use start::StartError;
pub use status::{Member, NodeStatus, Receiving, Role};
pub(crate) use upgrade::releases::awaits_upgrade;
pub(crate) use write::memory_limit::MEMORY_FULL;
pub use write::proposals::Answer;

use crate::raft::archivist::Archivist;
use crate::raft::pieces::Pieces;
use crate::raft::types::LogId;
use disk::peer_archives::PeerArchives;
use election::cut_off;
use read::{backup, linearizable};
use start::RunningNode;
use write::proposals::{self, PendingAnswer};
use write::token_check;

/// What a read may return.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Consistency {
    /// At least every change that any client was told of before the read began.
    Linearizable,
    /// The state that this node has applied, however old.
    Stale,
}

/// A running node. Clones are the same node.
#[derive(Clone)]
pub struct Node {
    running: Arc<RunningNode>,
}

impl Node {
    /// Starts the node that `disk` belongs to, and serves the other nodes on `listener`. Returns as
    /// soon as the node takes calls; it answers them with `NotApplied` until it knows a leader. The
    /// node calls `fail_stop` when it must end by itself.
    pub async fn start(
        config: NodeConfig,
        env: Env,
        disk: Disk,
        listener: Box<dyn Listener>,
        fail_stop: FailStop,
    ) -> Result<Node, StartError> {
        let running = start::start(config, env, disk, listener, fail_stop).await?;
        Ok(Node {
            running: Arc::new(running),
        })
    }

    /// Stops in order: takes no new commands, answers the queued ones, hands the leadership over,
    /// and makes everything durable. Calls that still wait get an error.
    pub async fn shutdown(self) {
        self.running.shutdown().await;
    }

    /// Proposes one command, here or at the leader, and waits until it is applied. The audit log
    /// records it under `actor`.
    pub async fn propose(&self, actor: Actor, command: Command) -> Answer {
        self.running.commands.propose(actor, command).await
    }

    /// Queues one command, here or for the leader, and returns a handle for its answer. For a
    /// caller that waits for many answers and has a time-out of its own.
    pub(crate) fn push(&self, actor: Actor, command: Command) -> Result<PendingAnswer, CallError> {
        self.running.commands.push(actor, command)
    }

    /// Proposes a command whose answer no client needs, and does not wait for it.
    pub(crate) fn propose_in_background(&self, actor: Actor, command: Command) {
        self.running.commands.propose_in_background(actor, command);
    }

    /// Takes due invoices out of the leader's queue.
    pub(crate) async fn take_due(&self, request: &DueRequest) -> Result<DueInvoices, CallError> {
        self.running.due.take(request).await
    }

    /// The name of the ledger, once this node has applied its bootstrap.
    pub(crate) fn ledger_name(&self) -> Option<String> {
        self.running.node.replica.state().ledger.ledger_name()
    }

    /// Returns the refusal of a call that must wait for the end of the upgrade.
    pub(crate) fn upgrade_unfinished(&self) -> CallError {
        self.running.node.upgrade_unfinished()
    }

    /// The name of the cluster. Each restore gives it another one.
    pub(crate) fn cluster_name(&self) -> &str {
        &self.running.node.me.cluster
    }

    /// Whether this node has the invoice in memory, and workers may charge it.
    pub(crate) fn is_of_workers(&self, invoice: &billing_core::InvoiceId) -> bool {
        let state = self.running.node.replica.state();
        state.ledger.check_not_of_workers(invoice).is_err()
    }

    /// The newest fencing token among the entries that this node has applied.
    pub(crate) fn token_last(&self) -> FencingToken {
        self.running.node.replica.state().ledger.token_last()
    }

    /// Whether `token` holds the lease of `invoice`, in a session that is not `owner`'s. This node
    /// must have applied the grant of `token`.
    pub(crate) fn is_foreign(
        &self,
        owner: billing_access::Owner,
        invoice: &billing_core::InvoiceId,
        token: FencingToken,
    ) -> bool {
        let state = self.running.node.replica.state();
        token_check::is_foreign(&state.ledger, owner, invoice, token)
    }

    /// The certificates of this node. `None`: it speaks plain text.
    pub fn tls(&self) -> Option<&billing_tls::Tls> {
        self.running.node.config.tls.as_ref()
    }

    /// How long [`Node::propose`] waits for an answer.
    pub(crate) fn call_timeout(&self) -> Duration {
        self.running.node.config.call_timeout
    }

    /// Proposes all commands at once and returns the answers, both in the same order. The commands
    /// usually share a log entry, but one may be applied and the next not.
    pub async fn propose_many(&self, commands: Vec<(Actor, Command)>) -> Vec<Answer> {
        let pending: Vec<_> = commands
            .into_iter()
            .map(|(actor, command)| self.push(actor, command))
            .collect();
        let env = &self.running.node.env;
        proposals::await_answers(pending, env, self.call_timeout()).await
    }

    /// Calls `read` with the ledger. Returns its result and the applied index (0 before the first
    /// entry). A linearizable read first waits until a quorum has confirmed the leader and this
    /// node has caught up. The only error is `NotApplied`. `read` blocks applies, so it should copy
    /// the data that it needs and return.
    pub async fn read<T>(
        &self,
        consistency: Consistency,
        read: impl FnOnce(&Ledger) -> T,
    ) -> Result<(T, u64), CallError> {
        let node = &*self.running.node;
        if consistency == Consistency::Linearizable {
            let index = self.running.reads.index().await?;
            let patience = node.config.election_timeout_max;
            let applied = node.within(patience, node.replica.wait_applied(index));
            applied.await.ok_or_else(|| {
                CallError::not_applied(format!("this node has not applied index {index} in time"))
            })?;
        }
        if node.fail_stop.is_tripped() {
            return Err(CallError::not_applied("this node ends"));
        }
        let state = node.replica.state();
        let index = state.applied_index().unwrap_or(0);
        Ok((read(&state.ledger), index))
    }

    /// How far the time of `ledger` may be behind the cluster time. `None`: no leader has told this
    /// node its time.
    pub(crate) fn lag_ms_max(&self, ledger: &Ledger) -> Option<u64> {
        let time_max = linearizable::cluster_time_max(&self.running.node)?;
        Some(ledger.now().ms_until(time_max))
    }

    /// Reads this machine's wall clock. The ledger's time stands still while the cluster is idle.
    pub(crate) fn wall_now(&self) -> WallTime {
        WallTime(self.running.node.env.clock.wall_ms())
    }

    /// Resolves with the reason once this node has heard no majority for longer than an election
    /// takes.
    pub(crate) async fn cut_off(&self) -> &'static str {
        self.running.node.cut_off.notified().await;
        cut_off::NO_MAJORITY
    }

    /// `NODE-FOLDER`: this node's id, and the random id of its data folder.
    pub(crate) fn folder_id(&self) -> String {
        let peers = &self.running.changes.peers;
        format!("{}-{}", peers.node.config.node, peers.folders.own())
    }

    /// Whether `id` is the [`Node::folder_id`] of a node of this cluster. `None`: this node has not
    /// met a member with that node id.
    pub(crate) fn is_cluster_folder(&self, id: &str) -> Option<bool> {
        let peers = &self.running.changes.peers;
        let (node, folder) = id.split_once('-')?;
        let known = match node.parse().ok()? {
            node if node == peers.node.config.node => peers.folders.own(),
            node => peers.folders.known(node)?,
        };
        Some(known.to_string() == folder)
    }

    /// Changes the members or the leader, here or through the leader. A refusal changed nothing.
    pub async fn change(&self, change: Change) -> Result<Result<Changed, Rejection>, CallError> {
        self.running.changes.change(change).await
    }

    /// Resolves with advice once the other members say that this node was removed. The process must
    /// end then.
    pub async fn removed(&self) -> String {
        self.running.removal.removed().await
    }

    /// Marks this node as about to shut down; it stays a member. From now on, an acquire that ends
    /// without an answer keeps its place in the ledger's queue, so that the client can go on
    /// waiting at another node. Call this once clients are told to use another node.
    pub fn leave(&self) {
        self.running.node.leaving.store(true, Ordering::Relaxed);
    }

    /// This node's view of itself and of the cluster. Calls no other node. Computes the hash of the
    /// applied state, by which tests compare nodes.
    pub fn status(&self) -> NodeStatus {
        let receiving = *self.running.receiving.borrow();
        status::status_of(&self.running.node, receiving, |state| state.hash())
    }

    /// Like [`Node::status`], but computes no hash. It still has the published hashes.
    pub fn status_without_hash(&self) -> NodeStatus<()> {
        let receiving = *self.running.receiving.borrow();
        status::status_of(&self.running.node, receiving, |_| ())
    }

    /// Whether this node's settings forbid it a vote.
    pub(crate) fn is_standby(&self) -> bool {
        self.running.node.config.standby
    }

    /// How long ago each member without a vote last had all committed entries. Empty unless this
    /// node leads.
    pub(crate) fn standby_lags(&self) -> BTreeMap<u64, Duration> {
        self.running.node.standby_lags.lock().clone()
    }

    /// The newest entry in this node's log or snapshot.
    pub(crate) async fn last_log_id(&self) -> Result<Option<LogId>, CallError> {
        status::last_log_id(&self.running.node, &*self.running.log)
            .await
            .map_err(|error| CallError::not_applied(error.to_string()))
    }

    /// The leader, as far as this node knows.
    pub fn leader_hint(&self) -> Option<LeaderHint> {
        self.running.node.leader_hint()
    }

    /// The address for clients of the leader, while another node leads.
    pub fn leader_elsewhere(&self) -> Option<String> {
        let node = &self.running.node;
        if node.leadership().is_some() {
            return None;
        }
        let leader = node.leader_hint()?;
        (leader.node != node.config.node).then_some(leader.client)
    }

    /// Returns the size of the data folder, the disk's free space and the durations of syncs, for
    /// the status and the metrics.
    pub fn disk(&self) -> DiskFigures {
        self.running.log.figures()
    }

    /// This machine's wall clock, uncorrected.
    pub fn own_wall(&self) -> billing_core::WallTime {
        billing_core::WallTime(self.running.node.env.clock.wall_ms())
    }

    /// Returns a channel with the index of the last applied entry, `None` before the first.
    pub fn applied(&self) -> watch::Receiver<Option<u64>> {
        self.running.node.replica.applied()
    }

    /// Serializes `ledger` with its archived records, in pieces of `piece_bytes`.
    pub(crate) fn pieces(
        &self,
        ledger: Ledger,
        piece_bytes: usize,
    ) -> Result<Pieces, crate::raft::error::SnapshotError> {
        let archived = self.archivist().all(&ledger);
        let offload = self.running.node.config.offload;
        Pieces::with_archived(ledger, archived, offload, piece_bytes)
    }

    pub(crate) fn archivist(&self) -> &Archivist {
        &self.running.archive.archivist
    }

    /// Returns the reader for archived records, which asks other nodes if this node's copy is
    /// damaged.
    pub(crate) fn peer_archives(&self) -> &PeerArchives {
        &self.running.archive
    }

    /// Makes a snapshot of the applied state, unless there is one. Returns when it is durable.
    pub async fn take_snapshot(&self) -> Result<TakenSnapshot, CallError> {
        let running = &self.running;
        backup::take_snapshot(
            &running.node,
            &*running.snapshots,
            &running.snapshot_schedule,
        )
        .await
    }

    /// Returns the time of this node's monotonic clock.
    pub(crate) fn now(&self) -> MonoTime {
        self.running.node.env.clock.monotonic()
    }

    pub(crate) fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        self.running.node.env.clock.sleep(duration)
    }
}

/// Node ids for a message: `1, 2, 3`.
fn id_list<'a>(ids: impl IntoIterator<Item = &'a u64>) -> String {
    ids.into_iter()
        .map(u64::to_string)
        .collect::<Vec<_>>()
        .join(", ")
}

#[cfg(test)]
pub(crate) mod tests {
    use std::path::Path;

    use billing_env::{Net, RealNet};
    use billing_store::Identity;

    use super::peers::{HelloRequest, hello_rounds};
    use super::*;
    use crate::raft::Peer;

    /// Starts node 1 of two. Node 2 has the same address, so no node ever leads. `folder` must
    /// outlive the node.
    pub(super) async fn start_without_leader(
        folder: &Path,
        fail_stop: FailStop,
    ) -> Result<(Node, Peer), Box<dyn std::error::Error>> {
        let listener = RealNet.listen("127.0.0.1:0").await?;
        let own = Peer {
            client: "127.0.0.1:9".to_owned(),
            raft: listener.local_addr()?.to_string(),
        };
        let members = BTreeMap::from([(1, own.clone()), (2, own.clone())]);
        let identity = Identity {
            cluster: "tests".into(),
            node: 1,
            created_unix_ms: 0,
        };
        let disk = billing_store::create(&folder.join("node"), &identity)?;
        let config = NodeConfig::new(1, members);
        let node = Node::start(config, Env::real(), disk, listener, fail_stop).await?;
        Ok((node, own))
    }

    #[tokio::test]
    async fn a_member_at_this_node_s_own_address_ends_no_node()
    -> Result<(), Box<dyn std::error::Error>> {
        let folder = tempfile::tempdir()?;
        let fail_stop = FailStop::new(|_| {});
        let (node, own) = start_without_leader(folder.path(), fail_stop.clone()).await?;
        let peers = &node.running.changes.peers;
        let removal = &node.running.removal;
        let refused = peers.send_hello(2, &own, &HelloRequest::default()).await;
        let status = refused.err().ok_or("it took itself for another node")?;
        assert_eq!(status.code(), tonic::Code::FailedPrecondition, "{status:?}");
        assert!(status.message().contains("reached itself"), "{status:?}");
        hello_rounds::hello_round(peers, removal).await;
        assert!(!fail_stop.is_tripped());
        node.shutdown().await;
        Ok(())
    }
}
