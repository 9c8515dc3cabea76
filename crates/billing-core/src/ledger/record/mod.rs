//! Holds the ledger's records, and indexes, hashes, stores and checks them. Decides no command.
//!
//! - `state.rs` defines the record of an invoice. Its lease and attempts are a `Slot`.
//! - `invoice_table.rs` holds the invoices, the paid ones in the form of `packed.rs`.
//! - `invoice_handle.rs` is how a rule changes an invoice. `index.rs` has the indexes.
//! - `hashes.rs` computes the state hash, by which replicas are compared.
//! - `snapshot.rs` writes and reads snapshots. `archive.rs` moves old invoices out of memory.
//! - `audit_log.rs` keeps the audit records.
//! - `invariants.rs` checks that the state is consistent.

pub(super) mod archive;
pub(super) mod audit_log;
pub(super) mod context;
mod hashes;
pub(super) mod index;
mod invariants;
pub(super) mod invoice_handle;
pub(super) mod invoice_table;
pub(super) mod packed;
pub(super) mod snapshot;
pub(super) mod state;
