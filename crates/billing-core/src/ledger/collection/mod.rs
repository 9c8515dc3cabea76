//! Makes sure that each debt is collected, or that a person is told. See
//! docs/internals/collection.md.
//!
//! - `case.rs` decides how an invoice gets paid from here on, or why it needs a person.
//! - `matters.rs` finds what needs a person in any status, also on a paid invoice.
//! - `causes.rs` stores why an invoice is unpaid, and `workers.rs` which workers run.
//! - `deferrals.rs` keeps an invoice from being charged before a day.

mod case;
mod causes;
mod deferrals;
mod failed_ids;
mod matters;
mod workers;

pub(super) use case::{
    attempted_or_due_at, awaits_customer_since, case_of, is_paid_by_other, is_paid_in_review,
    needs_person, refuses_other_payer, standing_refusals,
};
pub(super) use causes::{Note, store_note};
pub(super) use deferrals::{defer, own_due_at};
pub(super) use failed_ids::{failed_payment_in, keep_failed_id};
pub(super) use matters::{
    asks_about_version, asks_for_total, asks_only_about_version, awaits_payment_for_version,
    has_late_return, open_matter, repeats_to_check,
};
pub(super) use workers::{
    ServedLanes, lanes_served_by, note_worker, running_workers, would_note_worker,
};
