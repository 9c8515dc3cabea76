//! Lets an application or a person change an own invoice. See docs/internals/own-invoices.md.
//!
//! - `versions.rs` corrects the debt to the highest version that a Begin has stated.
//! - `changes.rs` cancels and retries the invoice, and records transfers and credit notes.
//! - `waivers.rs` gives money up, keeps an excess, and reopens a paid or cancelled invoice.
//! - `view.rs` and `events.rs` build what clients see.

pub(super) mod changes;
pub(super) mod confirmations;
pub(super) mod events;
pub(super) mod schedule;
pub(super) mod versions;
pub(super) mod view;
pub(super) mod waivers;
