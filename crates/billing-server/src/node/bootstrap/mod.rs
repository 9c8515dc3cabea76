//! Brings a cluster to the point at which it takes commands of clients.
//!
//! - `new_cluster.rs` bootstraps a cluster with an empty ledger.
//! - After a restore from a backup, `restore_meeting.rs` keeps a node from voting until it has
//!   reached all others, and `restored_cluster.rs` proposes the first command.

pub(super) mod new_cluster;
pub(super) mod restore_meeting;
pub(super) mod restored_cluster;
