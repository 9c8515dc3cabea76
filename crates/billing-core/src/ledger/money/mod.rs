//! Decides how much a customer owes on an invoice, and what follows when money moves.
//!
//! The debt is the invoice's total, with its currency and customer. Its owner is an operator, an
//! application or a database table. The owner *states* the debt: it creates the invoice or replaces
//! its previous version. An entry is a payment, transfer, credit note, refund or dispute. To
//! *strike* an entry is to void it. See docs/internals/balance.md and docs/internals/debts.md.
//!
//! - `balance.rs` and `cancellation.rs` compute the amounts owed, paid and due.
//! - `entries.rs` records and strikes entries.
//! - `rebalance.rs` brings the status and the open attempt in line with the balance.
//! - `debts.rs` states and corrects debts. `awaited.rs` keeps what arrives before its debt.
//! - `shares.rs` allocates one payment to several invoices.
//! - `rows.rs` follows the rows of a user's table.
//! - `orders.rs` handles the charge requests of applications, which the code calls orders.
//! - `next_step.rs` says what a person must do about an invoice.

mod awaited;
mod balance;
mod cancellation;
mod debts;
pub(super) mod entries;
mod next_step;
mod orders;
pub(super) mod rebalance;
pub(super) mod rows;
mod shares;
