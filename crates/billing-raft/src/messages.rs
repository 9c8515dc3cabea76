//! The messages between nodes whose bytes differ from openraft's own types. Released nodes read
//! these bytes, so they never change: `released_bytes.rs` pins them.

use openraft::raft::{AppendError, AppendResult, VoteRequest};
use serde::{Deserialize, Serialize};

use crate::types::{LogId, TypeConfig, Vote};

/// A request for a vote or a pre-vote.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct VoteMessage {
    pub vote: Vote,
    pub last_log_id: Option<LogId>,
    /// The candidate succeeds the leader of the previous term, so that leader's lease does not
    /// hold the election back. openraft names the leader's whole vote here.
    pub leadership_transfer: bool,
}

impl VoteMessage {
    /// Converts the message to openraft's request, for a voter whose own vote is `own_vote`.
    ///
    /// openraft ignores a voter's lease only if the request names the vote that the voter holds.
    /// The message has only a flag, but a successor always campaigns in the term after its
    /// predecessor's. So a delayed leadership transfer cannot depose the leader of a later term.
    pub fn into_request(self, own_vote: Vote) -> VoteRequest<TypeConfig> {
        let is_next_term = own_vote.leader_id.term.checked_add(1) == Some(self.vote.leader_id.term);
        let succeeds_own_leader = self.leadership_transfer && is_next_term;
        VoteRequest {
            vote: self.vote,
            last_log_id: self.last_log_id,
            leadership_transfer_from: succeeds_own_leader.then_some(own_vote),
        }
    }
}

impl From<VoteRequest<TypeConfig>> for VoteMessage {
    fn from(request: VoteRequest<TypeConfig>) -> VoteMessage {
        let VoteRequest {
            vote,
            last_log_id,
            leadership_transfer_from,
        } = request;
        VoteMessage {
            vote,
            last_log_id,
            leadership_transfer: leadership_transfer_from.is_some(),
        }
    }
}

/// A follower's answer to one append.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppendAnswer(pub Result<Option<LogId>, AppendRefusal>);

/// Why a follower refused an append.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum AppendRefusal {
    /// The follower's log lacks this entry, which precedes the new ones.
    Conflict(LogId),
    HigherVote(Vote),
}

impl From<AppendResult<TypeConfig>> for AppendAnswer {
    fn from(result: AppendResult<TypeConfig>) -> AppendAnswer {
        AppendAnswer(result.map_err(|error| match error {
            // Without the hint, the leader finds the last common entry by binary search.
            AppendError::Conflict { log_id, hint: _ } => AppendRefusal::Conflict(log_id),
            AppendError::HigherVote(vote) => AppendRefusal::HigherVote(vote),
        }))
    }
}

impl From<AppendAnswer> for AppendResult<TypeConfig> {
    fn from(answer: AppendAnswer) -> AppendResult<TypeConfig> {
        answer.0.map_err(|refusal| match refusal {
            AppendRefusal::Conflict(log_id) => AppendError::Conflict { log_id, hint: None },
            AppendRefusal::HigherVote(vote) => AppendError::HigherVote(vote),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transfer_overrides_only_the_lease_of_the_previous_term() {
        let cases = [
            (true, 4, true),
            (true, 3, false),
            (true, 5, false),
            (true, u64::MAX, false),
            (false, 4, false),
        ];
        for (leadership_transfer, leader_term, overrides) in cases {
            let message = VoteMessage {
                vote: Vote::new(5, 2),
                last_log_id: None,
                leadership_transfer,
            };
            let leader = Vote::new_committed(leader_term, 1);
            assert_eq!(
                message.into_request(leader).leadership_transfer_from,
                overrides.then_some(leader),
                "a leader of term {leader_term}, transfer: {leadership_transfer}"
            );
        }
    }
}
