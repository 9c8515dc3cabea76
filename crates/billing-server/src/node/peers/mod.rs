//! Calls between nodes. This file has the `Hello` call, in which a node learns another one's
//! identity and wall clock, and on request its state hashes. It refuses a caller of another
//! cluster, a removed node, and a data folder that is not the one known under the caller's node id.
//!
//! - `service.rs` answers all calls of other nodes, openraft's among them.
//! - `hello_rounds.rs` compares wall clocks, and finds out whether this node was removed.
//! - `divergence.rs` compares state hashes.
//! - `reach.rs` tells the web UI which members answer.
//! - `replacement.rs` stops a cluster that a restore has replaced.

pub(super) mod divergence;
#[cfg(test)]
mod hash_tests;
pub(super) mod hello_rounds;
pub(super) mod reach;
pub(super) mod replacement;
pub(super) mod service;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use billing_env::within;
use billing_proto::raft::Payload;
use billing_store::StoreError;
use futures::future::join_all;
use serde::{Deserialize, Serialize};
use tonic::{Code, Request, Status};

use crate::cluster_name::ledger_of;
use crate::node::membership::removal::removed_message;
use crate::node::raft_node::RaftNode;
use crate::raft::fail_stop::EndReason;
use crate::raft::folders::{FolderId, Folders};
use crate::raft::links::{Introduction, Lane, Link, Links, body, payload};
use crate::raft::{Peer, StateHash, restored_peers};

/// A hello is small. A node that does not answer within this is asked again later.
const HELLO_TIMEOUT: Duration = Duration::from_secs(1);

/// The gRPC metadata with which a standby answers a hello.
const STANDBY: &str = "billing-standby";
/// The gRPC metadata of a hello whose sender reads no state hashes.
const NO_HASHES: &str = "billing-no-hashes";

/// Advice while a restored ledger is not usable yet: there may be no leader that could add a new
/// node.
const RESTORE_ANEW: &str = "do not start this folder again: where the others find a leader without it, let a new node take its place \
    with `billingd join`, under an id that was never used; else restore every node anew, into new folders, and only the first one \
    without --restore-id; node ids are never reused";

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct HelloRequest {
    /// The members with which the caller is about to bootstrap a cluster.
    pub initial_members: Option<BTreeMap<u64, Peer>>,
    /// The receiver was removed, and is to ask all other members whether that is true.
    pub removal_notice: bool,
    /// The receiver is to compute its state hash, and to answer with all hashes that it knows. Sent
    /// as the absence of the metadata [`NO_HASHES`].
    #[serde(skip)]
    pub wants_hashes: bool,
}

impl HelloRequest {
    /// Returns this hello as a request for `link`.
    pub fn to_request(&self, link: &Link) -> Result<Request<Payload>, Status> {
        let mut request = link.request(payload("greeting", self)?);
        if !self.wants_hashes {
            request.metadata_mut().insert(NO_HASHES, 1_u16.into());
        }
        Ok(request)
    }

    fn from_request(request: &Request<Payload>) -> Result<HelloRequest, Status> {
        let mut hello: HelloRequest = body("greeting", request.get_ref())?;
        hello.wants_hashes = !request.metadata().contains_key(NO_HASHES);
        Ok(hello)
    }
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct HelloResponse {
    pub folder: FolderId,
    pub wall_ms: u64,
    /// May be empty unless the hello has asked for them.
    pub hashes: Vec<StateHash>,
    /// Sent as the metadata [`STANDBY`], because a node of 0.8 refuses a longer message.
    #[serde(skip)]
    pub is_standby: bool,
}

/// How this node reaches the other members, and which data folders it accepts under their ids.
pub(crate) struct Peers {
    pub node: Arc<RaftNode>,
    pub folders: Folders,
    pub links: Links,
}

/// Whether another node's refusal means that this node must never use its id again.
pub(super) fn is_banned(status: &Status) -> bool {
    status.code() == Code::PermissionDenied
}

/// Whether another node's refusal says that this node was removed from the cluster.
pub(super) fn is_removed(status: &Status) -> bool {
    status.code() == Code::NotFound
}

/// Converts another node's final refusal (see [`is_banned`]) to the reason why this node ends.
pub(super) fn contradicted(status: &Status) -> EndReason {
    EndReason::Contradicted(status.message().to_owned())
}

impl Peers {
    /// Sends a hello to node `to`, and checks its data folder and its release. Records the folder
    /// if none is known yet. Returns its answer, and how far its wall clock is ahead of this one in
    /// milliseconds.
    pub async fn send_hello(
        &self,
        to: u64,
        peer: &Peer,
        hello: &HelloRequest,
    ) -> Result<(HelloResponse, i64), Status> {
        let clock = &self.node.env.clock;
        let mut link = self.links.to(to, &peer.raft, Lane::Calls)?;
        let request = hello.to_request(&link)?;
        let sent = clock.monotonic();
        let wall = clock.wall_ms();
        let response = within(&**clock, HELLO_TIMEOUT, link.client.hello(request))
            .await
            .ok_or_else(|| Status::deadline_exceeded("no answer in time"))?
            .inspect_err(|status| self.node.latest_restore.note_refusal(&peer.raft, status))?;
        let mut answer: HelloResponse = body("greeting", response.get_ref())?;
        answer.is_standby = response.metadata().contains_key(STANDBY);
        // The other node read its clock about half a round trip ago.
        let round_trip = clock.monotonic().since(sent);
        let here = wall.saturating_add(u64::try_from(round_trip.as_millis() / 2).unwrap_or(0));
        let offset =
            i64::try_from(i128::from(answer.wall_ms) - i128::from(here)).unwrap_or(i64::MAX);
        self.admit(to, answer.folder).await.map_err(|status| {
            // The other node has the wrong folder, and its own calls are refused for it. This node
            // must not take the refusal for a ban of its own.
            if is_banned(&status) {
                Status::failed_precondition(status.message().to_owned())
            } else {
                status
            }
        })?;
        self.node.check_release(to, response.metadata())?;
        Ok((answer, offset))
    }

    /// Sends a hello to these nodes at once, and returns their answers when all have answered or
    /// failed.
    pub async fn send_hello_to_each(
        &self,
        members: &BTreeMap<u64, Peer>,
    ) -> Vec<(u64, Result<(HelloResponse, i64), Status>)> {
        self.send_to_each(members, &HelloRequest::default()).await
    }

    async fn send_to_each(
        &self,
        members: &BTreeMap<u64, Peer>,
        hello: &HelloRequest,
    ) -> Vec<(u64, Result<(HelloResponse, i64), Status>)> {
        let calls = members
            .iter()
            .map(async |(&to, peer)| (to, self.send_hello(to, peer, hello).await));
        join_all(calls).await
    }

    /// Tells a node that it was removed. The node then asks the others. If this call is lost, the
    /// node finds out later, because no leader sends to it.
    pub async fn send_removal_notice(&self, to: u64, peer: &Peer) {
        let hello = HelloRequest {
            removal_notice: true,
            ..HelloRequest::default()
        };
        if let Err(status) = self.send_hello(to, peer, &hello).await {
            tracing::debug!(node = to, reason = status.message(), "no farewell");
        }
    }

    /// Accepts or refuses another node's call. Refuses a caller of another cluster, one that has
    /// this node's id or wants another node, a removed one, and one with another address or data
    /// folder than is known for its id. Records the folder of a member at its first call. Ends this
    /// node if the caller knows this node's id with another folder.
    pub async fn check_caller(&self, who: &Introduction) -> Result<(), Status> {
        let me = &self.node.me;
        if who.cluster != me.cluster {
            return Err(self.refuse_other_cluster(&who.cluster));
        }
        if who.from == me.node && who.folder == self.folders.own() {
            // A member is listed at this node's address. That is no reason to end this node.
            return Err(Status::failed_precondition(format!(
                "node {} at {} reached itself, looking for node {}: an address among the members is wrong; remove that node",
                me.node,
                me.raft(),
                who.to
            )));
        }
        if who.from == me.node {
            return Err(Status::permission_denied(format!(
                "two nodes run under id {}, at {} and at {}: every node needs an id of its own",
                me.node,
                me.raft(),
                who.from_raft
            )));
        }
        if who.to != me.node {
            return Err(Status::failed_precondition(format!(
                "node {} is at {}, not node {}: the lists of peers differ",
                me.node,
                me.raft(),
                who.to
            )));
        }
        if self.was_removed(who.from) {
            return Err(Status::not_found(removed_message(who.from)));
        }
        if let Some(known) = self.node.members().get(&who.from)
            && known.raft != who.from_raft
        {
            return Err(Status::permission_denied(format!(
                "node {} is known at {}, and another that calls itself {} says it is at {}: two nodes must not share an id",
                who.from, known.raft, who.from, who.from_raft
            )));
        }
        // The caller's folder is checked before this node's own, because the next check trusts the
        // caller, and may end this node.
        self.admit(who.from, who.folder).await?;
        if let Some(meant) = who.to_folder
            && meant != self.folders.own()
        {
            // The caller knows this node id with another folder, so this folder must not speak
            // under it.
            let reason = self.foreign_folder(me.node, meant, self.folders.own());
            let end = EndReason::Contradicted(reason.clone());
            self.node.fail_stop.trip(end);
            return Err(Status::failed_precondition(reason));
        }
        Ok(())
    }

    /// Returns the refusal of a call from `other`. A restored node tells a cluster of the same
    /// ledger about itself, so that an earlier one can stop.
    fn refuse_other_cluster(&self, other: &str) -> Status {
        let me = &self.node.me;
        let ledger = &self.node.replica.state().ledger;
        let is_same_ledger = ledger_of(&me.cluster) == ledger_of(other);
        let is_restored = ledger_of(&me.cluster) != me.cluster && !ledger.awaits_restore();
        let advice = if !is_same_ledger {
            "correct the peers or the data folder of one of them"
        } else if is_restored {
            "they are of one ledger and of different restores: only the later one may run"
        } else {
            "they are of one ledger and of different restores: make one of them again, into a new folder, with the file, the --peers and the --restore-id of the others"
        };
        let mut refusal = Status::failed_precondition(format!(
            "node {} at {} belongs to cluster {}, not to {other}: {advice}",
            me.node,
            me.raft(),
            me.cluster,
        ));
        if is_same_ledger && is_restored {
            restored_peers::announce(&mut refusal, &me.cluster, ledger.token_last());
        }
        refusal
    }

    /// Whether `node` was a member and was removed, by the log as far as this node has applied it.
    fn was_removed(&self, node: u64) -> bool {
        let state = self.node.replica.state();
        state.ids_used.contains(&node) && state.membership.membership().get_node(&node).is_none()
    }

    /// Accepts calls from `folder` under the id `node`, unless another folder used that id before.
    async fn admit(&self, node: u64, folder: FolderId) -> Result<(), Status> {
        let members = self.node.members();
        let admitted = self
            .folders
            .admit(node, folder, |id| members.contains_key(&id))
            .await;
        match admitted {
            Ok(None) => Ok(()),
            Ok(Some(known)) => Err(Status::permission_denied(
                self.foreign_folder(node, known, folder),
            )),
            Err(error) => {
                if !matches!(error, StoreError::Closed) {
                    self.node.fail_stop.trip(error.clone());
                }
                Err(Status::unavailable(error.to_string()))
            }
        }
    }

    fn foreign_folder(&self, node: u64, known: FolderId, found: FolderId) -> String {
        let awaits_restore = self.node.replica.state().ledger.awaits_restore();
        let advice = if awaits_restore {
            RESTORE_ANEW
        } else {
            billing_store::REJOIN
        };
        format!(
            "node {node} is known with data folder {known}, and this is folder {found}; if its disk was lost, {advice}"
        )
    }
}
