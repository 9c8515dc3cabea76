//! Opens and continues an invoice's attempts, and sets its phase. Decides nothing about a balance.
//!
//! An attempt is one try to charge an invoice, with one idempotency key. It is unresolved until the
//! ledger has proof that it did or did not charge the customer. An invoice has at most one
//! unresolved attempt. That attempt outlives its lease, and the next holder continues it with the
//! same key.
//!
//! - `attempts.rs` opens and continues attempts, checks their keys, and refuses paused charges.
//! - `ends.rs` records declines, and withdraws an attempt.
//! - `causes.rs` reads a decline that names no cause.
//! - `unsent.rs` keeps the key of an own attempt that was not sent.
//! - `payments.rs` ties a reported payment to its attempt and its provider object.
//! - `invoices.rs` stores an invoice's debt, and sets its phase.

pub(super) mod attempts;
mod causes;
mod ends;
mod invoices;
mod payments;
mod unsent;

pub(super) use attempts::{
    MANUAL, add_open_attempt, allows_mode, check_charges_allowed, check_key, check_not_paused,
    check_own_charges_allowed, closing_refusal, note_mode, open_attempt, open_attempt_view,
    own_key, own_look_up_in_ms, take_over,
};
pub(super) use causes::{cause_of_code, decline_cause};
pub(super) use ends::{
    NextAttempt, end_request, keep_wait, record_decline, waits_for_object, withdraw_outdated,
};
pub(super) use invoices::{
    check_not_charged, check_same_bill, close_invoice, put_in_review, reopen_invoice,
    review_if_unanswered, store_submission,
};
pub(super) use payments::{
    ReportedAttempt, attempt_paid_by, close_object, is_held_by, pin_amounts, return_to_own_attempt,
    strike_charge,
};
pub(super) use unsent::{
    awaits_look_up_to_cancel, is_suspended_for_look_up, note_new_payer, reopen_unsent,
    unsent_attempt, withdraw_unsent,
};
