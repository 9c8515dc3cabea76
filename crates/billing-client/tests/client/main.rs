//! Tests of the client against the real ledger in this process, behind a network that fails on
//! request.

mod attempts;
mod calls;
mod fake;
mod leases;
mod look_ups;
mod own_charges;
mod pipeline;
mod refusals;
mod release;
mod runs;
mod sessions;
mod streams;
mod watches;
