//! Tests of the client against the real ledger in this process, behind a network that fails on
//! request.

mod attempts;
mod balances;
mod calls;
mod fake;
mod journal;
mod leases;
mod own_charges;
mod pipeline;
mod sessions;
mod streams;
mod watches;
