//! Charges the rows of a user's table with real processes. SQLite runs everywhere. The other
//! tests require PostgreSQL or MariaDB.

pub mod balances;
mod charging;
mod check;
mod dialogue;
mod faults;
mod indexes;
mod init;
mod init_answers;
mod mapping;
mod payments;
mod queries;
mod questions;
mod recipes;
mod scans;
pub mod shop;
mod sums;
mod totals;
mod trial;
mod uncharged;
mod void_signs;
