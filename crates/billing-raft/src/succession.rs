//! Notes that the port of the leader's process refuses connections, and changes vote requests
//! accordingly. `node/succession.rs` in billing-server watches the port and decides when to
//! campaign. See docs/internals/elections.md.

use std::sync::Arc;

use openraft::raft::{VoteRequest, VoteResponse};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;

use crate::types::{LeaderId, TypeConfig, Vote};

/// Whether the leader's port refuses this node, and this node's campaign because of it. Clones
/// share it.
#[derive(Clone, Default)]
pub struct Succession(Arc<Shared>);

#[derive(Default)]
struct Shared {
    /// The vote of the leader whose port refused at the last attempt.
    refused_by: watch::Sender<Option<Vote>>,
    /// This node's last campaign that began because of a refusal.
    campaign: Mutex<Option<LeaderId>>,
}

impl Succession {
    pub fn refused_by(&self) -> Option<Vote> {
        *self.0.refused_by.borrow()
    }

    pub fn saw(&self, refused_by: Option<Vote>) {
        self.0.refused_by.send_if_modified(|before| {
            let differs = *before != refused_by;
            *before = refused_by;
            differs
        });
    }

    pub fn campaigns_as(&self, candidate: Option<LeaderId>) {
        *self.campaign() = candidate;
    }

    fn campaign(&self) -> MutexGuard<'_, Option<LeaderId>> {
        self.0.campaign.lock()
    }

    /// Changes an outgoing request for a vote. Only with the leader's agreement may voters ignore
    /// its lease, and a campaign after a refusal has none.
    pub fn outgoing(&self, mut request: VoteRequest<TypeConfig>) -> VoteRequest<TypeConfig> {
        if *self.campaign() == Some(request.vote.leader_id) {
            request.leadership_transfer = false;
        }
        request
    }

    /// Changes an incoming request for a vote. If the leader's port refuses this node too, its
    /// lease does not count.
    pub fn incoming(&self, mut request: VoteRequest<TypeConfig>) -> VoteRequest<TypeConfig> {
        if self.refused_by().is_some_and(|gone| gone < request.vote) {
            request.leadership_transfer = true;
        }
        request
    }

    /// openraft's answer to a pre-vote. If the leader's port refuses this node too, the answer that
    /// openraft would give without the leader's lease.
    pub fn pre_voted(
        &self,
        asked: &VoteRequest<TypeConfig>,
        answer: VoteResponse<TypeConfig>,
    ) -> VoteResponse<TypeConfig> {
        let gone = self.refused_by();
        if answer.vote_granted || gone != Some(answer.vote) {
            return answer;
        }
        let granted = asked.vote >= answer.vote && asked.last_log_id >= answer.last_log_id;
        VoteResponse::new(answer.vote, answer.last_log_id, granted)
    }
}
