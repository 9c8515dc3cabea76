//! Decides how much a customer owes on an invoice, and what follows when money moves.
//!
//! An invoice's money is a *journal*: a list of facts that only grows. The balance is a pure
//! function of it. An entry is a payment, transfer, credit note, refund or dispute. The debt is the
//! invoice's total, which its owner *states*: an operator, an application or a database table. See
//! docs/internals/balance.md and docs/internals/debts.md.
//!
//! These files compute, and change nothing. Read them in this order:
//! - `book.rs`: which facts count.
//! - `balance.rs`: the sums. `totals.rs` has a row with a total, and `row_debt.rs` one without.
//! - `refunds.rs`: whether a refund has returned an overpayment, or was a gift.
//! - `account.rs`: the whole function, with the questions for an operator.
//! - `next_step.rs`, `movements.rs`, `views.rs`: what readers see. `plain.rs` says when a row needs
//!   a total, and `accepted.rs` gives the gate's ceiling its amount for a row without one.
//!
//! These files check a command, and append its facts:
//! - `entries.rs`: payments, transfers and credit notes. `returns.rs`: refunds and disputes.
//! - `decisions.rs`: an operator cancels, requeues, or answers a question.
//! - `undo.rs`: an operator strikes, corrects or undoes.
//! - `debts.rs` states and corrects debts. `awaited.rs` keeps what arrives before its debt.
//! - `shares.rs` allocates one payment to several invoices. `splits.rs` has the operator's part.
//! - `payers.rs` asks about a payment by another customer than the invoice's.
//! - `lost_changes.rs` asks about the changes that a restore may have lost.
//! - `books.rs` follows a row with a total, and `rows.rs` one that gives only its remainder.
//! - `rises.rs` asks about a row that has risen, and `void_rows.rs` about a void row with money.
//! - `orders.rs` handles the charge requests of applications, which the code calls orders.
//! - `status.rs` then brings the status and the open attempt in line with the balance.

mod accepted;
pub(super) mod account;
mod awaited;
mod balance;
mod book;
mod books;
mod debts;
mod decisions;
mod entries;
mod lost_changes;
mod movements;
mod next_step;
mod orders;
mod payers;
mod plain;
mod refunds;
mod returns;
mod rises;
mod row_debt;
mod rows;
mod shares;
mod splits;
pub(super) mod status;
mod totals;
mod undo;
mod views;
mod void_rows;
