//! The types of the consensus: members, log entries, and the answers to them.

use std::fmt;
use std::sync::Arc;

use billing_core::{Actor, Command, FailedSelfCheck, Rejection, Reply, Stamp};
use serde::de::Visitor;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::runtime::Runtime;

/// The addresses of a member. Part of the replicated membership.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
// openraft's storage test suite makes members without addresses.
#[cfg_attr(test, derive(Default))]
pub struct Peer {
    /// `host:port` of the listener for other nodes.
    pub raft: String,
    /// `host:port` of the listener for clients. Leader hints name it.
    pub client: String,
}

/// The commands of one log entry, and the time at which they were proposed.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub struct Batch {
    pub stamp: Stamp,
    pub commands: Vec<(Actor, Command)>,
}

/// The commands of a batch as bytes, each as postcard writes `(Actor, Command)`.
pub struct BatchBytes(Vec<u8>);

impl BatchBytes {
    /// Begins the bytes of a batch of `commands` commands. postcard writes a sequence as its length
    /// and then its items.
    pub fn for_commands(commands: usize) -> BatchBytes {
        BatchBytes(postcard_of(&commands))
    }

    /// Appends one encoded command.
    pub fn push(&mut self, command: &[u8]) {
        self.0.extend_from_slice(command);
    }

    pub fn as_slice(&self) -> &[u8] {
        &self.0
    }
}

fn postcard_of<T: Serialize>(value: &T) -> Vec<u8> {
    // Fails only for a sequence of unknown length. There is none here.
    postcard::to_vec(value).expect("a batch is encoded into memory")
}

/// The payload of one log entry. The log, the replication to each follower and the state machine
/// share it. The leader encodes it once, for its log and for all followers.
#[derive(Clone, PartialEq)]
pub struct Proposal(Arc<(Batch, Vec<u8>)>);

impl Proposal {
    /// Encodes `batch`, and keeps both forms.
    pub fn new(batch: Batch) -> Proposal {
        let bytes = postcard_of(&batch);
        Proposal(Arc::new((batch, bytes)))
    }

    /// The same as [`Proposal::new`], from commands that are encoded already.
    pub fn encoded(batch: Batch, commands: &BatchBytes) -> Proposal {
        let mut bytes = postcard_of(&batch.stamp);
        bytes.extend_from_slice(&commands.0);
        debug_assert_eq!(bytes, postcard_of(&batch), "the bytes are this batch's");
        Proposal(Arc::new((batch, bytes)))
    }

    pub fn batch(&self) -> &Batch {
        &self.0.0
    }
}

impl fmt::Debug for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.batch().fmt(f)
    }
}

impl fmt::Display for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "batch of {} commands", self.batch().commands.len())
    }
}

impl Serialize for Proposal {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_bytes(&self.0.1)
    }
}

impl<'de> Deserialize<'de> for Proposal {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        struct Bytes;

        impl Visitor<'_> for Bytes {
            type Value = Proposal;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("the bytes of a batch")
            }

            fn visit_bytes<E: serde::de::Error>(self, bytes: &[u8]) -> Result<Proposal, E> {
                match postcard::take_from_bytes(bytes) {
                    Ok((batch, [])) => Ok(Proposal(Arc::new((batch, bytes.to_vec())))),
                    Ok(_) | Err(_) => Err(E::custom("the bytes are no batch")),
                }
            }
        }

        from.deserialize_bytes(Bytes)
    }
}

/// What the ledger made of one log entry. Empty for openraft's own entries. Never leaves the node.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct BatchResults {
    /// One for each command, in order.
    pub results: Vec<Result<Reply, Rejection>>,
    /// Attempts that the ledger has begun although it should have refused them. Each is a bug.
    pub failed_self_checks: Vec<FailedSelfCheck>,
}

impl fmt::Display for BatchResults {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} results", self.results.len())
    }
}

openraft::declare_raft_types!(
    pub TypeConfig:
        D = Proposal,
        R = BatchResults,
        NodeId = u64,
        Node = Peer,
        AsyncRuntime = Runtime,
);

pub type LeaderId = openraft::type_config::alias::LeaderIdOf<TypeConfig>;
pub type LogId = openraft::type_config::alias::LogIdOf<TypeConfig>;
pub type Vote = openraft::type_config::alias::VoteOf<TypeConfig>;
pub type Entry = openraft::type_config::alias::EntryOf<TypeConfig>;
pub type Membership = openraft::type_config::alias::StoredMembershipOf<TypeConfig>;
pub type SnapshotMeta = openraft::type_config::alias::SnapshotMetaOf<TypeConfig>;

/// The entry at `index` from node 1 in term 1.
#[cfg(test)]
pub fn log_id_at(index: u64) -> LogId {
    let leader = openraft::vote::RaftLeaderId::new(1, 1);
    LogId::new(leader, index)
}

#[cfg(test)]
mod tests {
    use billing_core::{CloseSession, ClusterTime, SessionId, WallTime};

    use super::*;

    fn stamp() -> Stamp {
        Stamp {
            base: ClusterTime(7),
            elapsed_ms: 1 << 40,
            wall: WallTime(1_790_000_000_000),
            wall_jumped_ms: -300,
        }
    }

    fn commands(count: usize) -> Vec<(Actor, Command)> {
        let command = |nth: usize| match nth % 2 {
            0 => Command::Tick,
            _ => Command::CloseSession(CloseSession {
                session: SessionId::new([nth as u8; 16]),
            }),
        };
        (0..count)
            .map(|nth| (Actor::ledger(), command(nth)))
            .collect()
    }

    /// The leader builds a batch from its encoded commands. Followers and the log read it as a
    /// whole.
    #[test]
    fn a_batch_built_from_its_commands_is_encoded_like_the_whole()
    -> Result<(), Box<dyn std::error::Error>> {
        for count in [0, 1, 127, 128, 1_024] {
            let batch = || Batch {
                stamp: stamp(),
                commands: commands(count),
            };
            let mut parts = BatchBytes::for_commands(count);
            for command in commands(count) {
                parts.push(&postcard::to_vec(&command)?);
            }
            let proposal = Proposal::encoded(batch(), &parts);
            assert!(proposal == Proposal::new(batch()), "{count} commands");
            let read: Proposal = postcard::from_bytes(&postcard::to_vec(&proposal)?)?;
            assert!(read == proposal, "{count} commands");
        }
        Ok(())
    }

    #[test]
    fn a_batch_with_too_many_or_too_few_bytes_is_refused() -> Result<(), Box<dyn std::error::Error>>
    {
        let batch = Batch {
            stamp: stamp(),
            commands: commands(3),
        };
        let bytes = postcard::to_vec(&batch)?;
        for wrong in [
            [&bytes[..], &[0]].concat(),
            bytes[..bytes.len() - 1].to_vec(),
        ] {
            let mut framed = postcard::to_vec(&wrong.len())?;
            framed.extend(wrong);
            assert!(postcard::from_bytes::<Proposal>(&framed).is_err());
        }
        Ok(())
    }
}
