//! Holds the invoices, and indexes, hashes, stores and checks them. Decides no command.
//!
//! - `invoice_table.rs` holds the invoices, the paid ones in the form of `packed.rs`.
//! - `lending.rs` lends one to a rule, and updates the indexes of `index.rs` afterwards.
//! - `listing.rs`, `derive_listing.rs`, `listings.rs` and `own_names.rs` keep search keys and sums.
//!   `search.rs` updates them for a read, and `customers.rs` has the keys that rules read.
//! - `hashes.rs` computes the state hash, by which replicas are compared.
//! - `snapshot.rs` writes and reads snapshots. `archive.rs` moves old invoices out of memory.
//! - `invariants.rs` checks that the state is consistent.

pub(super) mod archive;
mod customers;
mod derive_listing;
mod hashes;
mod index;
mod invariants;
mod invoice_table;
mod lending;
pub(super) mod listing;
mod listings;
mod own_names;
mod packed;
mod search;
pub(super) mod snapshot;

pub(super) use archive::{Archive, CarriedRecord, archive_excess_audit};
pub(super) use index::{Index, is_listed};
pub(super) use invoice_table::InvoiceTable;
pub(super) use listing::{CustomerKeys, Group, ListPlace, Listing, SearchKey, Sums};
pub(super) use packed::unpack;
pub(super) use snapshot::FORMAT_OLDEST;
