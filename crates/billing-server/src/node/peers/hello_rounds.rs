//! Sends a hello to the other members again and again, to learn whether the wall clocks agree,
//! whether this node was removed, and whether its data folder is accepted. After a restore it sends
//! one to every member before this node takes part.
//!
//! A *hello* is the call in which two nodes check each other's cluster, id and data folder. Its
//! answer has the wall clock. A *removal notice* is a leader's hello to a node that it has removed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use billing_store::StoreError;
use futures::stream::{FuturesUnordered, StreamExt as _};
use tonic::Code;

use super::{HelloRequest, Peers, contradicted, is_banned, is_removed};
use crate::node::membership::removal::RemovalWatch;
use crate::node::raft_node::{RaftNode, until_true};
use crate::raft::bounds::{HELLO_EVERY, WALL_OFF_MAX_MS};
use crate::raft::clock::{ClockReading, WallComparison, compare};

/// Pause before the members that did not answer get another hello, while a restored node waits for
/// them.
const MEETING_RETRY: Duration = Duration::from_millis(250);

/// Runs [`hello_round`] until the node stops: at the start, after an election that this node won,
/// every minute, when its wall clock was set, after a removal notice, and when no leader sent to it
/// for an election timeout, because it may have been removed. A restored node first waits until
/// every other one has answered, and then begins to vote.
pub(crate) async fn run(peers: Arc<Peers>, removal: Arc<RemovalWatch>) {
    meet_all(&peers, &removal).await;
    let node = &*peers.node;
    let mut closing = node.closing.subscribe();
    let mut role = node.role_changes();
    let mut led = None;
    loop {
        hello_round(&peers, &removal).await;
        let no_leader_sends = async {
            loop {
                let before = removal.appends();
                node.env.clock.sleep(node.config.election_timeout_max).await;
                if removal.appends() == before && node.leadership().is_none() {
                    return;
                }
            }
        };
        let elected = async {
            loop {
                let leads = node.leadership();
                if leads != led {
                    led = leads;
                    if led.is_some() {
                        return;
                    }
                }
                if role.changed().await.is_err() {
                    return std::future::pending().await;
                }
            }
        };
        tokio::select! {
            biased;
            () = until_true(&mut closing) => return,
            () = elected => {}
            () = no_leader_sends => {}
            () = removal.removal_notice.notified() => {}
            () = node.replica.clock.doubted() => {}
            () = node.env.clock.sleep(HELLO_EVERY) => {}
        }
    }
}

/// Sends a hello to every other member. If a majority answers, compares the wall clocks, and
/// corrects this node's stamps if its clock is off. If a member says that this node was removed,
/// records that in `removal`. Ends this node if a majority, or all other members, refuse its id or
/// data folder.
///
/// A voter asks only voters. Otherwise a standby that is down, or has a wrong clock or folder,
/// would be half of the members beside a single voter.
pub(in crate::node) async fn hello_round(peers: &Peers, removal: &RemovalWatch) {
    let node = &*peers.node;
    let mut others = node.members();
    let voters: BTreeSet<u64> = node.membership().voter_ids().collect();
    if voters.contains(&node.config.node) {
        others.retain(|id, _| voters.contains(id));
    }
    let majority = others.len() / 2 + 1;
    others.remove(&node.config.node);
    let hello = HelloRequest::default();
    let mut answers: FuturesUnordered<_> = others
        .iter()
        .map(async |(&to, peer)| (to, peers.send_hello(to, peer, &hello).await))
        .collect();
    let read = node.replica.clock.reading();
    let mut offsets = Vec::new();
    let mut bans = Vec::new();
    while let Some((to, answer)) = answers.next().await {
        match answer {
            Ok((_, offset)) => {
                offsets.push(offset);
                // The first comparison happens as soon as a majority answered: until then this node
                // stamps an unchecked wall clock, and one silent member would prolong that.
                if offsets.len() + 1 >= majority && !node.replica.clock.compared() {
                    compare_wall(node, &offsets, read);
                }
            }
            Err(status) if is_removed(&status) => {
                removal.was_removed(status.message());
                return;
            }
            Err(status) if is_banned(&status) || status.code() == Code::FailedPrecondition => {
                tracing::error!(
                    node = to,
                    reason = status.message(),
                    "a peer refuses this node"
                );
                if is_banned(&status) {
                    bans.push(status);
                }
            }
            Err(_) => {}
        }
    }
    // One refusal is not enough: a node with an outdated data folder refuses every other node.
    if let Some(ban) = bans.first()
        && bans.len() >= majority.min(others.len())
    {
        node.fail_stop.trip(contradicted(ban));
        return;
    }
    // Followers compare too: the next leader stamps with its own clock at once, and each node
    // reports its own wrong clock.
    if offsets.len() + 1 >= majority {
        compare_wall(node, &offsets, read);
    }
}

/// Corrects this node's stamps to a majority's wall clock while its own one is off. Only the audit
/// log, `due_at` and the closing of invoices use the wall clock.
fn compare_wall(node: &RaftNode, offsets: &[i64], read: ClockReading) {
    let correction = match compare(offsets, WALL_OFF_MAX_MS) {
        WallComparison::Agree { correction_ms } => correction_ms,
        WallComparison::Split { low_ms, high_ms } => {
            tracing::warn!(
                low_ms,
                high_ms,
                "the members' wall clocks differ, and as many say one time as another: correct them"
            );
            node.replica.clock.doubt_wall(low_ms, high_ms, read);
            return;
        }
    };
    if correction != 0 {
        tracing::warn!(
            off_ms = -correction,
            "this machine's wall clock differs from a majority's by more than {WALL_OFF_MAX_MS} ms; theirs is stamped: correct it"
        );
    }
    node.replica.clock.correct_wall(correction, read);
}

/// Sends hellos to the other nodes of a restore until each has answered, then lets this node take
/// part. Returns at once on a node that may take part already. See docs/internals/elections.md.
async fn meet_all(peers: &Peers, removal: &RemovalWatch) {
    let node = &*peers.node;
    let mut closing = node.closing.subscribe();
    let mut last_reasons = BTreeMap::new();
    while let Some(missing) = node.restore_meeting.missing() {
        if missing.is_empty() {
            take_part(peers).await;
            return;
        }
        if !meet(peers, removal, &missing, &mut last_reasons).await {
            return;
        }
        if node.restore_meeting.missing() != Some(BTreeSet::new()) {
            tokio::select! {
                biased;
                () = until_true(&mut closing) => return,
                () = node.env.clock.sleep(MEETING_RETRY) => {}
            }
        }
    }
}

/// Sends one hello to each of the `missing` nodes. False when this node must end. `last_reasons`
/// holds the last refusal of each node, so that a repeated one is not logged again.
async fn meet(
    peers: &Peers,
    removal: &RemovalWatch,
    missing: &BTreeSet<u64>,
    last_reasons: &mut BTreeMap<u64, String>,
) -> bool {
    let node = &*peers.node;
    let mut members = node.members();
    members.retain(|id, _| missing.contains(id));
    for (to, answer) in peers.send_hello_to_each(&members).await {
        match answer {
            Ok(_) => node.restore_meeting.met(to),
            Err(status) if is_removed(&status) => {
                removal.was_removed(status.message());
                return false;
            }
            Err(status) if is_banned(&status) => {
                node.fail_stop.trip(contradicted(&status));
                return false;
            }
            Err(status) => {
                let reason = status.message().to_owned();
                if last_reasons.get(&to) != Some(&reason) {
                    tracing::warn!(node = to, reason, "a restored node waits to meet another");
                    last_reasons.insert(to, reason);
                }
            }
        }
    }
    true
}

async fn take_part(peers: &Peers) {
    let node = &*peers.node;
    match peers.folders.known_to_all(node.config.node).await {
        Ok(()) => {
            node.restore_meeting.end();
            node.raft.runtime_config().elect(true);
            tracing::info!("met every other node of the restore");
        }
        Err(StoreError::Closed) => {}
        Err(error) => node.fail_stop.trip(error),
    }
}
