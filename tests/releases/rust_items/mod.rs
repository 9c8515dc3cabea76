//! Names every public item of the released Rust API as a program would use it. The compiler is the
//! check: nothing here runs. Never change a line; only add what a release has added.
//!
//! `grpc.rs` beside this folder checks the generated types.

#![allow(
    dead_code,
    deprecated,
    clippy::init_numbered_fields,
    reason = "the code is only compiled, and one syntax covers all kinds of fields"
)]

mod client;
mod own_payments;

use crate::shared::rust_macros::{any, sendable};
