//! Stories: at least one for each rule of docs/internals/ledger.md and
//! docs/stripe/internals/ledger.md, and for each refusal.

#![allow(
    clippy::disallowed_macros,
    clippy::disallowed_methods,
    reason = "a test: it reads recorded hashes, and prints the release of a story"
)]

mod check;

mod awaited;
mod balances;
mod batches;
mod begins;
mod claims;
mod collection;
mod corrections;
mod debts;
mod deferrals;
mod disputes;
mod due_invoices;
mod early_news;
mod forms;
mod invoices;
mod jobs;
mod late_returns;
mod leases;
mod look_up_first;
mod look_ups;
mod lost_changes;
mod monitoring;
mod months;
mod next_calls;
mod objects;
mod one_path;
mod operators;
mod order_of_facts;
mod order_of_news;
mod orders;
mod other_customers;
mod outages;
mod own_charges;
mod own_invoices;
mod own_payments;
mod own_permissions;
mod own_sum;
mod own_sum_found;
mod own_sum_upgrade;
mod plain_sum;
mod random_own;
mod refused_begins;
mod restore;
mod returns;
mod reversals;
mod rises;
mod routing;
mod rows;
mod second_ids;
mod sessions;
mod settles;
mod shares;
mod submissions;
mod totals;
mod undo;
mod upgrade;
mod void_rows;
mod waits;
