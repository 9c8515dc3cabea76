//! Notes that the leader is gone: its port refuses connections, or it answers no probe. Answers
//! vote requests accordingly. `node/election/succession.rs` in billing-server watches the leader
//! and decides when to campaign. See docs/internals/elections.md.
//!
//! A *probe* is a call by which a follower checks that a quiet leader still runs. A leader is named
//! by its vote. Its *lease* is the time after its last message in which openraft refuses other
//! candidates.

use std::sync::Arc;

use openraft::raft::{VoteRequest, VoteResponse};
use parking_lot::Mutex;

use crate::types::{TypeConfig, Vote};

/// Whether this node believes that the leader is gone. Clones share it.
#[derive(Clone, Default)]
pub struct Succession(Arc<Shared>);

#[derive(Default)]
struct Shared {
    /// The vote of the leader whose port refused at the last attempt.
    refused_by: Mutex<Option<Vote>>,
    /// The vote of the followed leader, while its answer to a probe is overdue.
    silent: Mutex<Option<Vote>>,
    /// `silent` at the moment when this node last stopped following a leader.
    ended_silent: Mutex<Option<Vote>>,
}

impl Succession {
    /// The vote of the followed leader, if that leader is gone.
    fn gone(&self) -> Option<Vote> {
        let refused_by = *self.0.refused_by.lock();
        refused_by.or(*self.0.silent.lock())
    }

    /// Records the vote of the leader whose port has refused a connection. `None`: it did not
    /// refuse.
    pub fn set_refusing_leader(&self, refused_by: Option<Vote>) {
        *self.0.refused_by.lock() = refused_by;
    }

    /// Records the vote of the leader whose answer to a probe is overdue. `None`: no answer is
    /// overdue.
    pub fn set_silent_leader(&self, silent: Option<Vote>) {
        *self.0.silent.lock() = silent;
    }

    /// Forgets that the leader is gone. If its answer to a probe was overdue, keeps that fact for
    /// [`Succession::ended_in_silence`]. Call this when the node stops following the leader.
    pub fn moved_on(&self) {
        self.set_refusing_leader(None);
        if let Some(silent) = self.0.silent.lock().take() {
            *self.0.ended_silent.lock() = Some(silent);
        }
    }

    /// Whether the leader with this vote has left a probe unanswered: now, or when this node
    /// stopped following it.
    pub fn ended_in_silence(&self, vote: Vote) -> bool {
        let silent = *self.0.silent.lock();
        silent == Some(vote) || *self.0.ended_silent.lock() == Some(vote)
    }

    /// Prepares an incoming request for a vote. If the leader is gone for this node too, and the
    /// candidate's vote is higher, marks the request as a leadership transfer. The leader's lease
    /// then does not hold the election back.
    pub fn incoming(&self, mut request: VoteRequest<TypeConfig>) -> VoteRequest<TypeConfig> {
        if let Some(gone) = self.gone()
            && gone < request.vote
        {
            request.leadership_transfer_from.get_or_insert(gone);
        }
        request
    }

    /// Corrects openraft's `answer` to a pre-vote. If the leader is gone for this node too, grants
    /// a refused pre-vote whose vote and log are at least this node's, as openraft would without
    /// the leader's lease.
    pub fn pre_voted(
        &self,
        asked: &VoteRequest<TypeConfig>,
        answer: VoteResponse<TypeConfig>,
    ) -> VoteResponse<TypeConfig> {
        let gone = self.gone();
        if answer.vote_granted || gone != Some(answer.vote) {
            return answer;
        }
        let granted = asked.vote >= answer.vote && asked.last_log_id >= answer.last_log_id;
        VoteResponse::new(answer.vote, answer.last_log_id, granted)
    }
}
