//! The parts of `billing-raft` that this crate uses.

pub use billing_raft::{
    HASH_EVERY, ObservedBatch, Offload, Peer, StateHash, bounds, error, observe_this_thread,
    seed_this_thread,
};

pub(crate) use billing_raft::{
    Raft, acknowledgements, archivist, build, clock, codec, election_delay, fail_stop, folders,
    free_space, links, log, messages, network, peer_releases, pieces, replica, restore,
    restored_peers, runtime, snapshot, snapshot_schedule, state_machine, succession, transfers,
    types, waiters,
};

/// The version of all formats on disk and between nodes. An older binary refuses a newer one.
pub const FORMAT: u32 = codec::FORMAT as u32;
