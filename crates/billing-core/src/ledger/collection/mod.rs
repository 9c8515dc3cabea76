//! Makes sure that each debt is collected, or that a person is told. See docs/internals/collection.md.
//!
//! - `case.rs` decides how an invoice gets paid from here on, or why it needs a person.
//! - `matters.rs` finds what needs a person in any status, also on a paid invoice.
//! - `causes.rs` stores why an invoice is unpaid, and `workers.rs` which workers run.
//! - `deferrals.rs` keeps an invoice from being charged before a day.

pub(super) mod case;
pub(super) mod causes;
pub(super) mod deferrals;
pub(super) mod matters;
pub(super) mod workers;
