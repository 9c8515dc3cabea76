//! Keeps the rules of a safe charge for an application that calls its payment provider itself. Such
//! a charge is an *own charge*. See docs/internals/own-charge.md.
//!
//! An own attempt is sent once. Only if the provider honours idempotency keys may the next holder
//! send it again. A *holder* is a caller that has got a permission for the attempt.
//!
//! - `permission/` gives permissions, and takes the outcome of each.
//! - `payment/` follows a payment after its request.
//! - `invoice/` lets the application or a person change the invoice, and builds its views.
//!
//! All three use these files:
//!
//! - `state.rs` says why a caller gets no permission and which invoices are own ones, and
//!   `next_call.rs` when to ask again.
//! - `no_charge.rs` ends an attempt that has not charged.
//! - `additions.rs` has what releases 6 and 7 do differently.

mod additions;
mod invoice;
mod next_call;
mod no_charge;
mod payment;
mod permission;
mod state;

pub(super) use invoice::changes::{apply_change, follow_change, own_invoice_of};
pub(super) use invoice::confirmations::confirm_own_payment;
pub(super) use invoice::events::{all_entries, event_view_of};
pub(super) use invoice::schedule::{check_due_date, schedule};
pub(super) use invoice::versions::{follow_version, raise_version};
pub(super) use invoice::view::own_charge_view;
pub(super) use invoice::waivers::{give_up, give_up_open_sum, keep_excess, reopen};
pub(super) use next_call::with_next_call;
pub(super) use payment::answers::{answer_entry, resolve_own_charged};
pub(super) use payment::crossed_news::note_crossed_news;
pub(super) use payment::dates::replace_date;
pub(super) use payment::news::{
    question_shared_id, record_early_news, report_news, report_payment,
};
pub(super) use payment::questions::{is_own_excess_unsure, may_count_payment_twice};
pub(super) use payment::refund_purposes::{explain_by_purpose, note_purpose};
pub(super) use payment::reversals::is_only_implied;
pub(super) use payment::tracked::{entry_of, holds_entry};
pub(super) use payment::typed::{check_typed_date, follow_earlier_reversal, forget_charged};
pub(super) use permission::begin::{answer_without_new_permission, lease_request, permit};
pub(super) use permission::debt::{take_debt, take_submitted_debt};
pub(super) use permission::due_call::{due_call, is_troubled};
pub(super) use permission::finish::{
    finish_own_charge, resolve_own_not_charged, take_permission_back,
};
pub(super) use permission::look_up::{answer_look_up, clear_lost_attempts, resolve_by_export};
pub(super) use permission::request::Begin;
pub(super) use permission::search::answer_search;
pub(super) use state::{check_is_own, own_refusal};
