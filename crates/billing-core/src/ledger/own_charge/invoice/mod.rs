//! Lets an application change its invoice. See docs/internals/own-invoices.md.
//!
//! - `versions.rs` corrects the debt to the highest version that a Begin has stated.
//! - `changes.rs` cancels and retries the invoice, and records transfers and credit notes.
//! - `waivers.rs` gives money up, keeps an excess, and reopens a paid or cancelled invoice.
//! - `view.rs` and `events.rs` build what clients see.

pub(crate) mod changes;
pub(crate) mod events;
pub(crate) mod versions;
pub(crate) mod view;
pub(crate) mod waivers;
