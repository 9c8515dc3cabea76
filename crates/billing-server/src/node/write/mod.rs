//! Takes a command from its caller into the log, and brings the ledger's answer back.
//!
//! - `commands.rs` puts the command into a queue of `proposals.rs`.
//! - On a follower, `forward.rs` sends it to the leader, on the stream of `relay.rs`.
//!   `token_check.rs` lets the leader check its fencing token.
//! - On the leader, `proposer.rs` makes the log entry, unless `disk_limit.rs` or `memory_limit.rs`
//!   refuses the command. `outages.rs` marks a Begin whose provider is down.
//! - `record_retry.rs` repeats a command on an archived invoice, with the invoice's record.
//! - `acquire_waiting.rs` keeps a caller waiting while another one holds the lease.
//! - `ticks.rs` moves cluster time forward when no client sends a command.
//! - `announcements.rs` finds the invoices that have begun to need a person meanwhile.
//! - `payment_check.rs` finds one payment id on two invoices.

pub(crate) mod acquire_waiting;
pub(super) mod announcements;
pub(super) mod commands;
pub(super) mod disk_limit;
pub(super) mod forward;
pub(super) mod memory_limit;
mod outages;
pub(super) mod payment_check;
pub(crate) mod proposals;
pub(super) mod proposer;
pub(super) mod record_retry;
pub(super) mod relay;
pub(super) mod ticks;
pub(crate) mod token_check;
