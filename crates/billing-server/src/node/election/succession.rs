//! Replaces a failed leader sooner than openraft's election timeout would: at once when the
//! leader's port for nodes refuses connections, when it leaves a probe unanswered, and otherwise
//! when its lease has passed. See docs/internals/elections.md.
//!
//! The leader's *lease* is the time after its last message in which openraft refuses other
//! candidates. A *probe* is a call by which a follower checks that a quiet leader still runs.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use billing_env::{BoxIo, doubled};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use openraft::Instant as _;
use openraft::async_runtime::WatchReceiver as _;
use openraft::raft::{TransferLeaderRequest, VoteResponse};
use tokio::io::AsyncReadExt;
use tonic::Status;

use super::probe::Prober;
use crate::node::peers::Peers;
use crate::node::raft_node::{RaftNode, is_majority, until_true};
use crate::raft::Peer;
use crate::raft::links::{Lane, body, payload};
use crate::raft::messages::VoteMessage;
use crate::raft::succession::Succession;
use crate::raft::types::{LeaderId, TypeConfig, Vote};

/// A connection that takes longer says nothing about the process.
const CONNECT_PATIENCE: Duration = Duration::from_millis(500);
/// Connections are replaced after this long: a firewall may have dropped one without telling either
/// side.
const HELD_FOR: Duration = Duration::from_secs(10);
/// Pause before the second attempt to connect. It doubles with each attempt, up to the maximum
/// below.
const RETRY_PAUSE: Duration = Duration::from_millis(10);
const RETRY_PAUSE_MAX: Duration = Duration::from_millis(320);
/// Each voter waits this much longer than the one before it in the order of ids.
const STAGGER: Duration = Duration::from_millis(40);
/// Later answers are useless: the lease has almost passed by then.
const PRE_VOTE_PATIENCE: Duration = Duration::from_millis(500);

/// The leader that this voter follows.
struct FollowedLeader {
    vote: Vote,
    leader: Peer,
    /// All voters but the leader, this node among them.
    successors: BTreeMap<u64, Peer>,
    /// The sets of voters: two during a change of the voters.
    configs: Vec<BTreeSet<u64>>,
}

impl FollowedLeader {
    fn current(node: &RaftNode) -> Option<FollowedLeader> {
        let receiver = node.raft.server_metrics();
        let metrics = receiver.borrow_watched();
        let vote = metrics.vote;
        let me = node.config.node;
        let leader = vote.leader_id.node_id;
        let membership = metrics.membership_config.membership();
        let configs = membership.get_joint_config();
        let votes = |id: &u64| configs.iter().any(|config| config.contains(id));
        if !vote.committed || leader == me || !votes(&me) {
            return None;
        }
        let successors = membership
            .nodes()
            .filter(|&(id, _)| votes(id) && *id != leader)
            .map(|(&id, peer)| (id, peer.clone()))
            .collect();
        Some(FollowedLeader {
            vote,
            leader: membership.get_node(&leader)?.clone(),
            successors,
            configs: configs.clone(),
        })
    }
}

/// Watches each leader that this voter follows, until the node stops. When the leader is gone,
/// records that in `succession` and campaigns. Voters with lower ids go first.
pub(crate) async fn run(peers: Arc<Peers>, succession: Succession) {
    let node = &*peers.node;
    let mut closing = node.closing.subscribe();
    let mut role = node.role_changes();
    let timeout = node.config.leader_timeout;
    let prober = timeout.map(|timeout| Prober::new(peers.clone(), timeout));
    loop {
        let followed = FollowedLeader::current(node);
        // False when openraft has ended.
        let moved_on = async {
            loop {
                if role.changed().await.is_err() {
                    return false;
                }
                // Without a leader to watch, every change is a reason to look again.
                if followed
                    .as_ref()
                    .is_none_or(|followed| followed.vote != node.vote())
                {
                    return true;
                }
            }
        };
        let watched = async {
            match &followed {
                Some(followed) => {
                    let probed = async {
                        if let Some(prober) = &prober {
                            probe(&peers, &succession, followed, prober).await;
                        }
                    };
                    tokio::join!(
                        watch(&peers, &succession, followed),
                        probed,
                        campaign_after_lease(node, followed)
                    );
                }
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            () = until_true(&mut closing) => return,
            goes_on = moved_on => if !goes_on { return },
            () = watched => {}
        }
        succession.moved_on();
    }
}

/// Keeps a connection to the leader, and campaigns while its port refuses. Never returns.
/// The connection makes no TLS handshake, so a refused certificate cannot look like a dead leader.
async fn watch(peers: &Peers, succession: &Succession, followed: &FollowedLeader) {
    let node = &*peers.node;
    let mut pause = Duration::ZERO;
    let mut gone = false;
    loop {
        node.env.clock.sleep(pause).await;
        pause = doubled(pause, 1, RETRY_PAUSE_MAX).max(RETRY_PAUSE);
        let connecting = node.env.net.connect(&followed.leader.raft);
        let connected = node
            .within(CONNECT_PATIENCE, connecting)
            .await
            .unwrap_or_else(|| Err(io::ErrorKind::TimedOut.into()));
        match connected {
            Ok(io) => {
                succession.set_refusing_leader(None);
                gone = false;
                let since = node.env.clock.monotonic();
                node.within(HELD_FOR, ended(io)).await;
                // A lost connection is replaced at once. But if the listener closes every
                // connection, this loop must not spin.
                if node.env.clock.monotonic().since(since) > RETRY_PAUSE_MAX {
                    pause = Duration::ZERO;
                }
            }
            Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => {
                succession.set_refusing_leader(Some(followed.vote));
                if !gone {
                    gone = true;
                    tracing::info!(
                        leader = followed.vote.leader_id.node_id,
                        "the leader's port refuses: its process is gone"
                    );
                    node.env.clock.sleep(campaign_delay(node, followed)).await;
                }
                campaign(peers, followed.vote).await;
            }
            // A time-out may be the network's fault, so it does not count as a refusal.
            Err(_) => succession.set_refusing_leader(None),
        }
    }
}

/// Probes the leader whenever it is quiet, and campaigns while the answer is overdue. Never
/// returns. A rejected certificate counts as an answer, so it cannot look like a dead leader.
async fn probe(peers: &Peers, succession: &Succession, followed: &FollowedLeader, prober: &Prober) {
    let node = &*peers.node;
    let clock = &*node.env.clock;
    let leader = followed.vote.leader_id.node_id;
    let mut pause = prober.quiet_max();
    loop {
        clock.sleep(pause).await;
        pause = prober
            .quiet_max()
            .saturating_sub(silent_for(node, followed).await);
        if !pause.is_zero() {
            continue;
        }
        let sent = clock.monotonic();
        let answered = prober.send(leader, &followed.leader);
        let campaigns = async {
            prober.overdue().await;
            let mut pauses = 0;
            while silent_for(node, followed).await >= clock.monotonic().since(sent) {
                let pause = if pauses == 0 {
                    tracing::info!(leader, "the leader does not answer");
                    succession.set_silent_leader(Some(followed.vote));
                    campaign_delay(node, followed)
                } else {
                    campaign(peers, followed.vote).await;
                    doubled(RETRY_PAUSE, pauses - 1, STAGGER)
                };
                clock.sleep(pause).await;
                pauses += 1;
            }
        };
        tokio::select! {
            biased;
            _ = answered => {}
            () = campaigns => {}
        }
        succession.set_silent_leader(None);
        pause = prober.quiet_max();
    }
}

/// The time since the leader's last message. Never resolves once another candidate stands, or
/// openraft has ended.
async fn silent_for(node: &RaftNode, followed: &FollowedLeader) -> Duration {
    let state = node
        .raft
        .with_raft_state(|state| (*state.vote_ref(), state.vote_last_modified()));
    match state.await {
        Ok((vote, Some(heard))) if vote == followed.vote => heard.elapsed(),
        Ok(_) | Err(_) => std::future::pending().await,
    }
}

/// Asks for pre-votes once the leader's lease has passed and it is this node's turn. Never returns.
/// A restored node that may not take part yet has no leader to follow, so it never gets here.
async fn campaign_after_lease(node: &RaftNode, followed: &FollowedLeader) {
    let patience = node.config.election_timeout_max + campaign_delay(node, followed);
    let mut pause = RETRY_PAUSE;
    loop {
        let silent_for = silent_for(node, followed).await;
        if silent_for < patience {
            pause = RETRY_PAUSE;
            let left = patience - silent_for;
            let since = node.env.clock.monotonic();
            node.env.clock.sleep(left).await;
            let overslept = node.env.clock.monotonic().since(since) > left + node.config.heartbeat;
            if overslept {
                // This node was paused itself, and may have unread messages of the leader.
                node.env.clock.sleep(node.config.heartbeat).await;
            }
            continue;
        }
        // Fails while another voter still counts on the leader's lease.
        if node.raft.trigger().elect(true).await.is_err() {
            return std::future::pending().await;
        }
        node.env.clock.sleep(pause).await;
        pause = doubled(pause, 1, RETRY_PAUSE_MAX);
    }
}

/// Resolves when the other side has closed the connection. Ignores the bytes that it sends.
async fn ended(mut io: BoxIo) {
    let mut ignored = [0; 256];
    while !matches!(io.read(&mut ignored).await, Ok(0) | Err(_)) {}
}

/// How long this node lets voters with lower ids go first.
fn campaign_delay(node: &RaftNode, followed: &FollowedLeader) -> Duration {
    let before = followed.successors.range(..node.config.node).count();
    STAGGER * u32::try_from(before).unwrap_or(u32::MAX)
}

/// Asks the other voters for pre-votes, and stands for election with a majority. It may fail and
/// succeed a moment later: another voter may not miss the leader yet, or may have a longer
/// log and campaign itself.
async fn campaign(peers: &Peers, gone: Vote) {
    let node = &*peers.node;
    // Read again, since the members may have changed.
    let Some(followed) = FollowedLeader::current(node).filter(|followed| followed.vote == gone)
    else {
        return;
    };
    let state = node
        .raft
        .with_raft_state(|state| (*state.vote_ref(), state.log_ids.last().copied()));
    let Ok((vote, last)) = state.await else {
        return;
    };
    if vote != gone {
        return;
    }
    let candidate = LeaderId {
        term: gone.leader_id.term + 1,
        node_id: node.config.node,
    };
    let request = VoteMessage {
        vote: Vote::new(candidate.term, candidate.node_id),
        last_log_id: last,
        leadership_transfer: false,
    };
    if !would_win(peers, &followed, &request).await {
        return;
    }
    tracing::info!(term = candidate.term, "campaigning in its place");
    // openraft ignores this when its vote has changed meanwhile.
    let transfer = TransferLeaderRequest::new(gone, node.config.node, last);
    let refused = match node.raft.handle_transfer_leader(transfer).await {
        Ok(Ok(())) => return,
        Ok(Err(reason)) => reason.to_string(),
        Err(error) => error.to_string(),
    };
    tracing::debug!(reason = refused, "no campaign");
}

async fn would_win(peers: &Peers, followed: &FollowedLeader, request: &VoteMessage) -> bool {
    let node = &*peers.node;
    let mut granted = BTreeSet::from([node.config.node]);
    let mut answers: FuturesUnordered<_> = followed
        .successors
        .iter()
        .filter(|&(&id, _)| id != node.config.node)
        .map(|(&id, peer)| async move { (id, pre_vote(peers, id, peer, request).await) })
        .collect();
    let patience = node.env.clock.sleep(PRE_VOTE_PATIENCE);
    tokio::pin!(patience);
    while !is_majority(&granted, &followed.configs) {
        let answer = tokio::select! {
            biased;
            answer = answers.next() => answer,
            () = &mut patience => None,
        };
        match answer {
            Some((id, Ok(answer))) if answer.vote_granted => {
                granted.insert(id);
            }
            Some((id, Ok(_))) => tracing::debug!(node = id, "no pre-vote"),
            Some((id, Err(status))) => {
                tracing::debug!(node = id, reason = status.message(), "no pre-vote");
            }
            None => return false,
        }
    }
    true
}

async fn pre_vote(
    peers: &Peers,
    to: u64,
    peer: &Peer,
    request: &VoteMessage,
) -> Result<VoteResponse<TypeConfig>, Status> {
    let mut link = peers.links.to(to, &peer.raft, Lane::Heartbeats)?;
    let request = link.request(payload("pre-vote", request)?);
    let response = link.client.pre_vote(request).await?;
    body("pre-vote", response.get_ref())
}
