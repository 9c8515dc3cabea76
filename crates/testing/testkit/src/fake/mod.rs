//! A fake cluster in the test's process, for tests of gRPC clients. It has no Raft and no disk.
//!
//! A [`FakeServer`] is an in-memory network with nodes. Each node responds from its [`Answers`]:
//! functions that the test gives, or those of a [`FakeLedger`]. [`Calls`] logs each call, and
//! injects a [`Fault`] on request.

#![allow(clippy::result_large_err, reason = "tonic's own error type")]

mod answers;
mod calls;
mod ledger;
mod node;
mod pipeline;
mod server;

pub use answers::{Answers, Responses};
pub use calls::{Calls, Fault};
pub use ledger::FakeLedger;
pub use server::FakeServer;
