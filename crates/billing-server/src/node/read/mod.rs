//! Reads the ledger without writing to the log.
//!
//! - `linearizable.rs` finds the index that a node must have applied before it answers a read.
//! - `backup.rs` copies the whole ledger for a backup, and takes snapshots on request.
//! - `due.rs` hands out due invoices.

pub(crate) mod backup;
pub(super) mod due;
pub(super) mod linearizable;
