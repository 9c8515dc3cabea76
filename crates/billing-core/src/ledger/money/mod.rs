//! Records what happens to an invoice's money, and what follows for its status.
//!
//! An invoice's money is a *journal*: a list of facts that only grows. `billing-account` computes
//! the balance from it. An entry is a payment, transfer, credit note, refund or dispute. The debt
//! is the invoice's total, which its owner *states*: an operator, an application or a database
//! table. See docs/internals/balance.md and docs/internals/debts.md.
//!
//! These files check a command, and append its facts:
//! - `debts.rs` states and corrects debts. `awaited.rs` keeps what arrives before its debt.
//! - `entries.rs`: payments, transfers and credit notes. `returns.rs`: refunds and disputes.
//! - `cancellation.rs`, `requeue.rs`, `decisions.rs` and `undo.rs`: a person's decisions.
//! - `second_ids.rs`, `doubts.rs` and `unchecked.rs` add what an own invoice needs.
//!
//! They all append through `journal.rs`, inside of `change_money` in `change.rs`, which then runs:
//! - `one_sum.rs` and `waivers.rs` keep the one sum of an own invoice.
//! - `payers.rs` and `early_entries.rs` compare entries with the debt.
//! - `status.rs` brings the status in line with the balance.
//! - `after_attempt.rs` follows the end of an attempt. `attempt_end.rs` ends one without a charge.
//!
//! `next_step.rs` says what a person must do about the account. `older/` converts the records of
//! earlier releases, and `additions.rs` has the places at which those releases differ.

mod additions;
mod after_attempt;
mod attempt_end;
mod awaited;
mod cancellation;
mod change;
mod debts;
mod decisions;
mod doubts;
mod early_entries;
mod entries;
mod goodwill;
pub(super) mod journal;
mod next_step;
mod older;
mod one_sum;
mod payers;
mod requeue;
mod returns;
mod second_ids;
mod status;
mod unchecked;
mod undo;
mod waivers;

pub(super) use additions::{
    await_retry, holds_doubted_payments, takes_totals, waits_for_any_excess,
};
pub(super) use after_attempt::{
    after_attempt, forget_amount_refusals, needs_operator_to_restart, reopen_contradicted_attempt,
};
pub(super) use attempt_end::end_without_charge;
pub(super) use awaited::{admit_early_entries, confirm_early_entry, record_early};
pub(super) use cancellation::{cancel_debt, cancel_invoice, needs_withdrawal, withdraw_invoice};
pub(super) use change::{adopt_one_sum_for_version, append_facts, change_money, follow_one_sum};
pub(super) use debts::{
    apply_statement, check_no_running_payment, check_owner, former_payers_after, is_untouched,
    state_debt, state_open_amount, store_correction, submit_invoice,
};
pub(super) use decisions::{
    accept_new_rules, accept_other_customer, accept_payments, explain_refund, resolve_struck,
    state_gift,
};
pub(super) use doubts::{
    BackKind, Direction, check_news_recorded, dates_of_return, direction_of, doubt_money_back,
    doubt_unclear_reversal, has_assumed_date, has_money_back_of, has_open_news, kind_of_money_back,
    open_unrecorded_news, store_return_dates, suspect_reversal, twin_entries,
};
pub(super) use entries::{
    check_entry, doubt_after_lowering, mark_paid, record_doubted_money_in, record_entry,
    record_money_in, record_outcome,
};
pub(super) use goodwill::{append_purpose, keep_purpose, purpose_of};
pub(super) use journal::{
    append_by_ledger, append_fact, append_from, audit_entry, check_entry_limit, check_facts,
    check_room, new_fact, note_money_in, open_journal, posting_of, raise_alarm,
};
pub(super) use next_step::{
    step, step_about_entry, step_about_lost_change, step_about_overpayment, step_outside_review,
};
pub(super) use older::status::{
    MoneyChangeCauseV4, count_disputes_in_question_v4, decide_by_balance_v4, give_up_rest_v4,
    needs_operator_v4, owe_again_v4,
};
pub(super) use one_sum::is_read_alike;
pub(super) use payers::{count_payment, has_payer, is_new_of_other_customer, paid_by};
pub(super) use requeue::{audit_rise, requeue_invoice, retry_invoice};
pub(super) use returns::{
    count_again, dispute_stage, payment_of, record_return, reverse_entry, verify_entry,
};
pub(super) use second_ids::{asks_about_second_id, derived_id};
pub(super) use status::{MoneyChangeCause, decide_by_balance, needs_review, review_reason};
pub(super) use unchecked::{note_payments_checked, note_unchecked_from, note_unchecked_payment};
pub(super) use undo::{audit_correction, correct_entry, strike_entry, undo_action};
pub(super) use waivers::waiver;
