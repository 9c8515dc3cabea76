//! Computes the sums and the open questions of one invoice from its journal.
//!
#![doc = include_str!("../README.md")]

mod account;
mod balance;
mod book;
mod debt_with_total;
mod debt_without_total;
mod early_returns;
mod gap;
mod goodwill;
mod line;
mod movements;
mod older_goodwill;
mod own_sum;
mod purposes;
mod refunds;
mod sums;
mod views;
mod waivers;

pub use account::{Account, Question};
pub use book::{Book, Returned, standing_facts};
pub use debt_with_total::keeps_nothing;
pub use debt_without_total::disputed_outside_payment;
pub use early_returns::early_returns;
pub use line::Line;
pub use movements::{OtherMoneyChange, is_correction, movements, other_money_changes};
pub use own_sum::lost_here;
