//! Linearizable reads. The leader confirms with a quorum that it still leads, once for all reads
//! that wait, and returns the index that must be applied before they read. Never relies on the
//! leader's lease instead.

use std::sync::Arc;

use billing_core::rule;
use billing_env::within;
use openraft::ReadPolicy;
use tokio::sync::{mpsc, oneshot};

use super::peers::Peers;
use super::raft_node::RaftNode;
use crate::raft::bounds::READS_WAITING_MAX;
use crate::raft::error::CallError;
use crate::raft::links::{Lane, body, payload};

type Index = Result<u64, CallError>;

/// Sends reads to the task that confirms the leader.
#[derive(Clone)]
pub(crate) struct ReadIndexQueue(mpsc::Sender<oneshot::Sender<Index>>);

pub(crate) struct PendingReads(mpsc::Receiver<oneshot::Sender<Index>>);

pub(crate) fn read_index_queue() -> (ReadIndexQueue, PendingReads) {
    let (sender, receiver) = mpsc::channel(READS_WAITING_MAX); // Full: Overloaded, at once.
    (ReadIndexQueue(sender), PendingReads(receiver))
}

impl ReadIndexQueue {
    /// The index that must be applied before a read that begins now.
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

pub(crate) async fn run(peers: Arc<Peers>, mut pending: PendingReads) {
    let node = &*peers.node;
    while let Some(first) = pending.0.recv().await {
        let mut waiting = vec![first];
        // A read that arrives during a round waits for the next one: the leader may have been
        // confirmed before that read began.
        while let Ok(next) = pending.0.try_recv() {
            waiting.push(next);
        }
        let patience = node.config.election_timeout_max;
        let index = within(&*node.env.clock, patience, round(&peers)).await;
        let late = || CallError::not_applied("no majority confirmed the leader in time");
        let index = index.unwrap_or_else(|| Err(late()));
        for reply in waiting {
            let _ = reply.send(index.clone());
        }
    }
}

async fn round(peers: &Peers) -> Index {
    let node = &*peers.node;
    if node.leadership().is_some() {
        return confirm(node).await;
    }
    let Some((leader, peer)) = node.leader() else {
        return Err(node.no_leader());
    };
    let failed = |status: tonic::Status| {
        CallError::not_applied(format!("the leader, node {leader}: {}", status.message()))
    };
    let mut link = peers
        .links
        .to(leader, &peer.raft, Lane::Calls)
        .map_err(failed)?;
    let request = link.request(payload("read index", &()).map_err(failed)?);
    let response = link.client.read_index(request).await.map_err(failed)?;
    body::<Index>("index", response.get_ref()).map_err(failed)?
}

/// On the leader: one round of heartbeats to a quorum.
pub(crate) async fn confirm(node: &RaftNode) -> Index {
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
