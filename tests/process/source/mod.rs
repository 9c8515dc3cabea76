//! Charges the rows of a user's table with real processes. SQLite runs everywhere. Without
//! PostgreSQL or MariaDB, their tests fail if the variable CI is set, and else print SKIPPED.

mod charging;
mod faults;
mod init;
mod mapping;
mod queries;
mod recipes;
mod shop;
