//! What `tests/reference.rs` shares with `tests/stripe/reference.rs`.

pub mod examples;
pub mod help;
pub mod page;
