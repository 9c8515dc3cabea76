//! Replays logs that the simulation wrote under earlier releases, and upgrades their ledgers.
//! `tests/released/README.md` describes the logs.

#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "a test: it reads released data, and runs xz"
)]

mod audit_bound;
mod conversion;
mod logs;
mod release_6;
mod release_7;
mod release_8;
mod replica;
mod replies;
