//! Money beside a worker's charges: webhooks, reconciliation, recovery, and an operator's entries.

mod entries;
mod findings;
mod open_amounts;
mod other_customers;
mod own_advice;
mod reconcile;
mod recover;
pub mod stated_totals;
mod transfer_files;
mod unnamed_payments;
pub mod webhooks;
