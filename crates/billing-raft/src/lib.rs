//! Everything that openraft needs: its types, the log and vote on disk, the state machine, and the
//! messages between nodes. Knows no rule about money and serves no client.
//!
//! This is a crate of its own to keep builds short. openraft is generic, and its code for our types
//! took longer to compile than billing-server itself. Generic functions and `async fn`s are
//! compiled again in each crate that calls them, so [`build`] is neither.

pub mod acknowledgements;
mod archive_index;
pub mod archivist;
pub mod bounds;
pub mod clock;
pub mod codec;
pub mod election_delay;
pub mod error;
mod expiries;
pub mod fail_stop;
pub mod folders;
pub mod free_space;
pub mod links;
pub mod log;
pub mod messages;
pub mod network;
mod observer;
pub mod peer_releases;
pub mod pieces;
mod progress;
mod replay;
pub mod replica;
pub mod restore;
pub mod restored_peers;
pub mod runtime;
pub mod snapshot;
pub mod snapshot_schedule;
pub mod state_machine;
pub mod succession;
pub mod transfers;
pub mod types;
pub mod waiters;

use std::sync::Arc;

use billing_env::BoxFuture;
use openraft::errors::RaftError;
use openraft::{Config, ConfigError};

pub use fail_stop::{EndReason, FailStop};
pub use observer::{ObservedBatch, observe_this_thread};
pub use pieces::Offload;
pub use replica::{HASH_EVERY, StateHash};
pub use runtime::seed_this_thread;
pub use types::Peer;

use crate::log::LogStore;
use crate::network::Network;
use crate::state_machine::StateMachine;
use crate::types::TypeConfig;

pub type Raft = openraft::Raft<TypeConfig, StateMachine>;

/// Builds openraft for `node` from the data on disk. It starts with `Raft::run`.
pub fn build(
    node: u64,
    config: Arc<Config>,
    network: Network,
    log: LogStore,
    machine: StateMachine,
) -> BoxFuture<'static, Result<Raft, RaftError<TypeConfig, ConfigError>>> {
    Box::pin(Raft::build(node, config, network, log, machine))
}

#[cfg(test)]
mod released_bytes;
#[cfg(test)]
mod storage_suite;
