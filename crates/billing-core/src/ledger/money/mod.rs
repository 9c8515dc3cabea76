//! Records what happens to an invoice's money, and what follows for its status.
//!
//! An invoice's money is a *journal*: a list of facts that only grows. `billing-account` computes the
//! balance from it. An entry is a payment, transfer, credit note, refund or dispute. The debt is the
//! invoice's total, which its owner *states*: an operator, an application or a database table. See
//! docs/internals/balance.md and docs/internals/debts.md.
//!
//! These files check a command, and append its facts:
//! - `debts.rs` states and corrects debts. `awaited.rs` keeps what arrives before its debt.
//! - `entries.rs`: payments, transfers and credit notes. `returns.rs`: refunds and disputes.
//! - `cancellation.rs`, `requeue.rs`, `decisions.rs` and `undo.rs`: an operator's decisions.
//! - `second_ids.rs`, `doubts.rs`, `unrecorded.rs` and `unchecked.rs` add what an own invoice needs.
//!
//! They all append through `journal.rs`, inside of `change_money` in `change.rs`. That runs the rest:
//! - `one_sum.rs` and `waivers.rs` keep the one sum of an own invoice.
//! - `payers.rs` and `early_entries.rs` compare entries with the debt.
//! - `status.rs` brings the status in line with the balance.
//! - `after_attempt.rs` follows the end of an attempt, as it does for `attempt_end.rs`.
//!
//! `next_step.rs` says what a person must do about the account. `older/` converts the records of earlier
//! releases, and `additions.rs` has the places at which those releases differ.

pub(super) mod additions;
pub(super) mod after_attempt;
pub(super) mod attempt_end;
pub(super) mod awaited;
pub(super) mod cancellation;
pub(super) mod change;
pub(super) mod debts;
pub(super) mod decisions;
pub(super) mod doubts;
mod early_entries;
pub(super) mod entries;
pub(super) mod journal;
pub(super) mod next_step;
pub(super) mod older;
pub(super) mod one_sum;
pub(super) mod payers;
pub(super) mod requeue;
pub(super) mod returns;
pub(super) mod second_ids;
pub(super) mod status;
pub(super) mod unchecked;
pub(super) mod undo;
pub(super) mod unrecorded;
pub(super) mod waivers;
