//! Start here: decides who holds the lease on an invoice.
//!
//! A client opens a session and acquires a lease. Each grant has a higher fencing token than all
//! before it, and only the token of the current lease lets a client begin a charge. A lease ends
//! when its holder releases it or reports an outcome, when its TTL is over, when its session ends,
//! when the invoice is closed or goes to REVIEW, or when an operator forces its end.
//!
//! - `leases.rs` grants, renews and ends leases, and checks fencing tokens.
//! - `sessions.rs` opens and ends sessions, and keeps their answers for retried requests.
//! - `waiters.rs` queues the requests for an invoice that another client holds.
//! - `claims.rs` leases the next due invoices to a worker.
//! - `time.rs` advances the cluster time, and ends what has expired.
//!
//! These rules know nothing of balances: no file here imports `money/`. tests/tidy checks that.

pub(super) mod claims;
pub(super) mod leases;
mod sessions;
mod time;
mod waiters;
