//! Keeps a node working when its disk fills up or damages data. See docs/internals/storage.md and
//! docs/internals/damage.md.
//!
//! - `log_growth.rs` keeps the log small, and `full_disk.rs` handles a disk without free space.
//! - `scrub.rs` searches for damage in the background, and `damage.rs` reports it.
//! - `repair.rs` rebuilds a damaged archive, with records from `peer_archives.rs`.
//! - `lost_snapshot.rs` fetches a snapshot when a starting node has no intact one.

pub(super) mod damage;
pub(super) mod full_disk;
pub(super) mod log_growth;
pub(super) mod lost_snapshot;
pub(super) mod peer_archives;
pub(super) mod repair;
pub(super) mod scrub;
