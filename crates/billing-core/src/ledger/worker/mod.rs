//! The rules that only the Stripe worker needs. A *gate* is its library that calls the provider. A
//! *provider object* is the provider's single-use object for a payment, such as a PaymentIntent.
//!
//! - `begin.rs` begins and continues a gate's attempts, and `terms.rs` checks their terms.
//! - `settle.rs` records their outcomes.
//! - `holds.rs` postpones an invoice, and forgets a lost provider object.
//! - `disputes.rs`, `payers.rs` and `lost_changes.rs` record what a worker finds at the provider.
//! - `new_method.rs` and `repeats.rs` follow a new payment method and a repeated call.
//! - `orders/` serves the worker's HTTP API, and `rows/` a user's table.

mod begin;
mod disputes;
mod holds;
mod lost_changes;
mod new_method;
mod orders;
mod payers;
mod repeats;
mod rows;
mod settle;
mod terms;

pub(super) use begin::{attach_object, begin_attempt};
pub(super) use disputes::{lower_dispute, report_dispute_stage, report_on_payment};
pub(super) use holds::{forget_object, hold_invoice, postpone_invoice};
pub(super) use lost_changes::{confirm_due, report_lost_change};
pub(super) use new_method::{awaits_new_method, retry_with_new_method};
pub(super) use orders::customer_attempts::open_customer_attempt;
pub(super) use orders::requests::{
    needs_attempt, order_view, place_order, report_missing_method, request_charge,
    request_lower_amount, retry_with_default_method,
};
pub(super) use payers::{note_customer, record_void_payment};
pub(super) use repeats::{accept_repeats, report_repeat, step_about_repeats};
pub(super) use rows::missing_total::{guesses_excess, hides_excess, needs_total};
pub(super) use rows::readings::{books_view, report_reading, shows_closed_row, state_total};
pub(super) use rows::remainders::{
    check_bounds, check_source, follows_row, has_payments_query, has_renamed, register_source,
    report_row, row_after,
};
pub(super) use rows::rises::{accept_rise, report_rise};
pub(super) use settle::settle_charge;
pub(super) use terms::check_may_charge;
