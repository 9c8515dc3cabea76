//! Holds the ledger's records, and indexes, hashes, stores and checks them. Decides no command.
//!
//! - `state.rs` defines the records: sessions, invoices, leases and attempts.
//! - `invoice_handle.rs` is how a rule changes an invoice. `index.rs` has the indexes.
//! - `ended.rs` remembers the sessions that have ended.
//! - `hashes.rs` computes the state hash, by which replicas are compared.
//! - `snapshot.rs` writes and reads snapshots. `archive.rs` moves old invoices out of memory.
//! - `audit.rs` defines the audit records, and `audit_log.rs` keeps them. `audit_words.rs` puts them
//!   into words. `audit_need.rs` has the record that an invoice needs a person.
//! - `invariants.rs` checks that the state is consistent.

pub(super) mod archive;
pub(super) mod audit_log;
pub(super) mod ended;
pub(super) mod hashes;
pub(super) mod index;
pub(super) mod invariants;
pub(super) mod invoice_handle;
pub(super) mod snapshot;
pub(super) mod state;
