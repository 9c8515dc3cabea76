//! Detects a data folder that was rolled back as a whole. A leader remembers how far each node's
//! log reached and says so when it opens a stream to that node. A node with a shorter log must not
//! go on: it may have forgotten a vote, and the entries that it acknowledged may have counted for a
//! commit.
//!
//! A leader knows only the acknowledgements that it received itself since its own start. A rollback
//! of older ones is not detected.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tonic::metadata::{BinaryMetadataValue, MetadataMap};
use tonic::{Request, Status};

use super::codec;
use super::types::Vote;

/// The gRPC metadata of an append stream with an [`Acknowledgement`].
const ACKNOWLEDGEMENT_KEY: &str = "billing-reached-bin";

/// The last entry that a node acknowledged to the leader with this vote.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Acknowledgement {
    pub vote: Vote,
    pub index: u64,
}

/// The last acknowledgement of each node. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct Acknowledgements(Arc<Mutex<BTreeMap<u64, Acknowledgement>>>);

impl Acknowledgements {
    /// Remembers how far `node` has acknowledged the log. Under the same leader's vote the index
    /// only grows. An acknowledgement under another vote replaces it.
    pub fn record(&self, node: u64, said: Acknowledgement) {
        let mut all = self.0.lock();
        let kept = all.entry(node).or_insert(said);
        if kept.vote != said.vote || kept.index < said.index {
            *kept = said;
        }
    }

    /// Adds the last acknowledgement of `node` to the request that opens a stream to it.
    pub fn add_to_request<T>(&self, node: u64, request: &mut Request<T>) -> Result<(), Status> {
        let all = self.0.lock();
        if let Some(acknowledgement) = all.get(&node) {
            let bytes = codec::encode("reached", acknowledgement)
                .map_err(|error| Status::internal(error.to_string()))?;
            let value = BinaryMetadataValue::from_bytes(&bytes);
            request
                .metadata_mut()
                .insert_bin(ACKNOWLEDGEMENT_KEY, value);
        }
        Ok(())
    }
}

impl Acknowledgement {
    /// The acknowledgement that the caller says it received from this node.
    pub fn from_metadata(metadata: &MetadataMap) -> Result<Option<Acknowledgement>, Status> {
        let Some(value) = metadata.get_bin(ACKNOWLEDGEMENT_KEY) else {
            return Ok(None);
        };
        let unreadable = |why: String| Status::invalid_argument(why);
        let bytes = value
            .to_bytes()
            .map_err(|error| unreadable(error.to_string()))?;
        codec::decode("reached", &bytes)
            .map(Some)
            .map_err(|error| unreadable(error.to_string()))
    }

    /// Whether this node has lost the acknowledged entry: its log ends before that entry, and its
    /// vote is not newer than that leader's. `last` is the end of the log, and must be read before
    /// `vote`: a newer leader may shorten the log, and its vote is saved before it does.
    pub fn is_lost(&self, last: Option<u64>, vote: Option<Vote>) -> bool {
        let same_or_older = vote.is_none_or(|vote| {
            matches!(
                vote.partial_cmp(&self.vote),
                Some(Ordering::Less | Ordering::Equal)
            )
        });
        same_or_older && last.is_none_or(|last| last < self.index)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn acknowledgement(term: u64, index: u64) -> Acknowledgement {
        Acknowledgement {
            vote: Vote::new_committed(term, 1),
            index,
        }
    }

    #[test]
    fn a_log_shorter_than_acknowledged_under_the_same_vote_is_a_loss() {
        let said = acknowledgement(3, 70);
        let vote = |term| Some(Vote::new_committed(term, 1));
        assert!(!said.is_lost(Some(70), vote(3)) && !said.is_lost(Some(90), vote(3)));
        assert!(said.is_lost(Some(69), vote(3)), "the same leader's");
        assert!(
            said.is_lost(Some(69), vote(2)),
            "an older vote came back too"
        );
        assert!(said.is_lost(None, None), "an empty folder");
        assert!(
            said.is_lost(Some(69), Some(Vote::new(3, 1))),
            "a vote that was given and not yet won"
        );
        // A newer leader shortened the log, and the sender of this does not know yet that it was
        // replaced.
        assert!(!said.is_lost(Some(50), vote(4)));
        assert!(!said.is_lost(Some(50), Some(Vote::new(4, 2))));
    }

    #[test]
    fn the_last_acknowledgement_under_the_newest_vote_is_sent() -> Result<(), Status> {
        let acknowledged = Acknowledgements::default();
        let sent = |to| -> Result<Option<Acknowledgement>, Status> {
            let mut request = Request::new(());
            acknowledged.add_to_request(to, &mut request)?;
            Acknowledgement::from_metadata(request.metadata())
        };
        assert_eq!(sent(2)?, None);
        for said in [acknowledgement(3, 70), acknowledgement(3, 60)] {
            acknowledged.record(2, said);
        }
        assert_eq!(
            sent(2)?,
            Some(acknowledgement(3, 70)),
            "answers may overtake"
        );
        acknowledged.record(2, acknowledgement(4, 65));
        assert_eq!(
            sent(2)?,
            Some(acknowledgement(4, 65)),
            "of another leadership"
        );
        assert_eq!(sent(3)?, None);
        Ok(())
    }
}
