//! Linearizable reads. The leader confirms with a quorum that it still leads, once for all reads
//! that wait, and returns the index that must be applied before they read. Never relies on the
//! leader's lease instead.
//!
//! The leader also returns its cluster time. The ledger's own time is that of the last log entry,
//! which in a quiet cluster is seconds old.

use std::sync::Arc;

use billing_core::{ClusterTime, rule};
use billing_proto::raft::Payload;
use openraft::ReadPolicy;
use tokio::sync::{mpsc, oneshot};
use tonic::{Response, Status};

use crate::node::peers::Peers;
use crate::node::raft_node::RaftNode;
use crate::raft::bounds::READS_WAITING_MAX;
use crate::raft::error::CallError;
use crate::raft::links::{Lane, body, payload};

/// The gRPC metadata with the leader's cluster time.
const CLUSTER_TIME: &str = "billing-cluster-time";

type Index = Result<u64, CallError>;
/// The index of a read, and the leader's cluster time after it was confirmed.
type Confirmed = Result<(u64, Option<ClusterTime>), CallError>;

/// Sends reads to the task that confirms the leader.
pub(crate) struct ReadIndexQueue(mpsc::Sender<oneshot::Sender<Index>>);
type PendingReads = mpsc::Receiver<oneshot::Sender<Index>>;

/// Creates the queue of reads, and the receiving end for [`run`].
pub(crate) fn read_index_queue() -> (ReadIndexQueue, PendingReads) {
    let (sender, receiver) = mpsc::channel(READS_WAITING_MAX); // Full: Overloaded, at once.
    (ReadIndexQueue(sender), receiver)
}

/// Returns an upper bound of the cluster time now: the last time that a leader named, plus the time
/// on this node's clock since it asked. Cluster time runs no faster than that clock, also under a
/// later leader. `None`: no leader has named its time yet.
pub(crate) fn cluster_time_max(node: &RaftNode) -> Option<ClusterTime> {
    let now = node.env.clock.boottime();
    let (time, asked_at) = (*node.leader_time.lock())?;
    // Both the leader's time and this one are rounded down.
    let since_ms = now.since(asked_at).as_millis() + 2;
    Some(time.plus(since_ms.try_into().unwrap_or(u64::MAX)))
}

impl ReadIndexQueue {
    /// Waits until a quorum has confirmed the leader, and returns the index that must be applied
    /// before a read that begins now. Fails with `Overloaded` if too many reads wait.
    pub async fn index(&self) -> Index {
        let (reply, index) = oneshot::channel();
        self.0.try_send(reply).map_err(|refused| match refused {
            mpsc::error::TrySendError::Full(_) => CallError::Overloaded {
                bound: "linearizable reads waiting".to_owned(),
                max: READS_WAITING_MAX as u64,
            },
            mpsc::error::TrySendError::Closed(_) => CallError::not_applied("the node is stopping"),
        })?;
        index
            .await
            .unwrap_or_else(|_| Err(CallError::not_applied("the node is stopping")))
    }
}

/// Answers the queued reads with their read index, in rounds. One confirmation of the leader serves
/// all reads of a round. A follower asks the leader for it. Also stores the leader's time for
/// [`cluster_time_max`].
pub(crate) async fn run(peers: Arc<Peers>, mut pending: PendingReads) {
    let node = &*peers.node;
    while let Some(first) = pending.recv().await {
        let mut waiting = vec![first];
        // A read that arrives during a round waits for the next one: the leader may have been
        // confirmed before that read began.
        while let Ok(next) = pending.try_recv() {
            waiting.push(next);
        }
        let patience = node.config.election_timeout_max;
        let asked_at = node.env.clock.boottime();
        let confirmed = node.within(patience, round(&peers)).await;
        let late = || CallError::not_applied("no majority confirmed the leader in time");
        let confirmed = confirmed.unwrap_or_else(|| Err(late()));
        if let Ok((_, Some(time))) = confirmed {
            *node.leader_time.lock() = Some((time, asked_at));
        }
        let index = confirmed
            .map(|(index, _)| index)
            .map_err(|error| node.with_cause(error));
        for reply in waiting {
            let _ = reply.send(index.clone());
        }
    }
}

async fn round(peers: &Peers) -> Confirmed {
    let node = &*peers.node;
    if node.leadership().is_some() {
        return confirm(node).await;
    }
    let Some((leader, peer)) = node.leader() else {
        return Err(node.no_leader());
    };
    let failed = |status: Status| {
        CallError::not_applied(format!("the leader, node {leader}: {}", status.message()))
    };
    let mut link = peers
        .links
        .to(leader, &peer.raft, Lane::Calls)
        .map_err(failed)?;
    let request = link.request(payload("read index", &()).map_err(failed)?);
    let response = link.client.read_index(request).await.map_err(failed)?;
    let index = body::<Index>("index", response.get_ref()).map_err(failed)??;
    let time = response
        .metadata()
        .get(CLUSTER_TIME)
        .and_then(|time| time.to_str().ok()?.parse().ok());
    Ok((index, time.map(ClusterTime)))
}

/// Answers a follower's `ReadIndex`: confirms with a quorum that this node leads, and returns the
/// index and the cluster time. A node that does not lead answers with an error, and does not pass
/// the call on.
pub(crate) async fn serve(node: &RaftNode) -> Result<Response<Payload>, Status> {
    let confirmed = confirm(node).await;
    let index: Index = confirmed.clone().map(|(index, _)| index);
    let mut response = Response::new(payload("index", &index)?);
    if let Ok((_, Some(time))) = confirmed {
        response.metadata_mut().insert(CLUSTER_TIME, time.0.into());
    }
    Ok(response)
}

async fn confirm(node: &RaftNode) -> Confirmed {
    let leadership = node.leadership().ok_or_else(|| node.no_leader())?;
    let index = heartbeat_round(node).await?;
    let clock = &node.replica.clock;
    if clock.time(leadership).is_none() {
        // A new leader has a time once it has applied its first entry.
        node.replica.wait_applied(index).await;
    }
    Ok((index, clock.time(leadership)))
}

/// On the leader: one round of heartbeats to a quorum.
async fn heartbeat_round(node: &RaftNode) -> Index {
    if !rule!(LeadershipConfirmedBeforeRead) {
        return Ok(node.replica.state().applied_index().unwrap_or(0));
    }
    let linearizer = node
        .raft
        .get_read_linearizer(ReadPolicy::ReadIndex)
        .await
        .map_err(|error| CallError::not_applied(error.to_string()))?;
    Ok(linearizer.read_log_id().index())
}
