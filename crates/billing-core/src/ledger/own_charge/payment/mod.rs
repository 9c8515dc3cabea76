//! Follows an own payment after its request. See docs/internals/own-payments.md.
//!
//! - `life_cycle.rs` is the table of a payment's states and reports. Begin there.
//! - `news.rs` finds the attempt that news belongs to, and keeps what has no invoice.
//! - `pending.rs` records pending and failed payments, and `success.rs` those that have succeeded.
//! - `outcome.rs` makes one payment of all reports that an attempt has charged.
//! - `money_back.rs` records returns and refunds, and `reversals.rs` decides whether they stand.
//! - `second_ids.rs` joins two ids of one payment, and `dates.rs` replaces assumed dates.
//! - `questions.rs` asks a person about a payment, and `answers.rs` takes the answers.
//! - `tracked.rs` keeps the payments that the journal does not have.
//! - `news_times.rs` notes when news arrives, for monitoring.

pub(super) mod answers;
pub(super) mod crossed_news;
pub(super) mod dates;
pub(super) mod early_news;
pub(super) mod life_cycle;
mod money_back;
pub(super) mod news;
mod news_times;
pub(super) mod outcome;
pub(super) mod pending;
pub(super) mod questions;
pub(super) mod refund_purposes;
pub(super) mod reversals;
mod second_ids;
mod success;
pub(super) mod tracked;
pub(super) mod typed;
