//! Keeps one lease and one unresolved attempt for each invoice.
//!
#![doc = include_str!("../README.md")]

mod attempt;
mod expiry;
mod host;
pub mod invariants;
mod leases;
mod records;
mod repeats;
mod session_table;
mod sessions;
mod slot;
pub mod storage;
mod waiters;

pub use attempt::{Attempt, Decline, HostFields, Proof};
pub use expiry::{expire, prune_ended_sessions};
pub use host::{Counters, Host, Settings, SlotHost};
pub use leases::{Claim, LeaseEnd, acquire, claim, end_lease, release, renew, serve_waiters};
pub use records::{EndedSession, Session};
pub use session_table::SessionTable;
pub use sessions::{close_session, end_all_sessions, keep_alive, open_session};
pub use slot::{Lease, Now, OwnTtl, Slot};
pub use waiters::{withdraw_all_waiters, withdraw_waiter};
