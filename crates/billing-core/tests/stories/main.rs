//! Stories: at least one for each rule of docs/internals/ledger.md and for each refusal.

mod check;

mod batches;
mod begins;
mod claims;
mod corrections;
mod invoices;
mod leases;
mod operators;
mod restore;
mod sessions;
mod settles;
mod waits;
