//! Decides how much a customer owes on an invoice, and what follows when money moves.
//!
//! An invoice's money is a *journal*: a list of facts that only grows. The balance is a pure
//! function of it. An entry is a payment, transfer, credit note, refund or dispute. The debt is the
//! invoice's total, which its owner *states*: an operator, an application or a database table. See
//! docs/internals/balance.md and docs/internals/debts.md.
//!
//! These files compute, and change nothing. Read them in this order:
//! - `book.rs`: which facts count.
//! - `balance.rs`: the sums, with a restore's gap from `gap.rs`.
//! - `refunds.rs`: whether a refund has returned an overpayment, or was a gift.
//! - `own_sum.rs` and `goodwill.rs` take the place of those two for an application's own invoice.
//! - `account.rs`: the whole function, with the questions for an operator. `account_cache.rs` keeps
//!   its result during a change.
//! - `next_step.rs`, `movements.rs`, `views.rs`: what readers see.
//!
//! These files check a command, and append its facts:
//! - `entries.rs`: payments, transfers and credit notes. `returns.rs`: refunds and disputes.
//! - `decisions.rs`: an operator cancels, requeues, or answers a question.
//! - `undo.rs`: an operator strikes, corrects or undoes.
//! - `debts.rs` states and corrects debts. `awaited.rs` keeps what arrives before its debt.
//! - `payers.rs` asks about a payment by another customer than the invoice's.
//! - `lost_changes.rs` asks about the changes that a restore may have lost.
//! - `status.rs` then brings the status and the open attempt in line with the balance.

pub(super) mod account_cache;
pub(super) mod awaited;
pub(super) mod debts;
pub(super) mod decisions;
pub(super) mod entries;
pub(super) mod lost_changes;
pub(super) mod next_step;
mod payers;
pub(super) mod returns;
pub(super) mod status;
pub(super) mod undo;
pub(super) mod views;
