//! The checks of `billingctl doctor`. Each one is a pure function of the nodes' answers.

mod balances;
mod certificates;
mod check;
mod damage;
mod failed;
pub mod go_live;
mod ledger;
mod nodes;
mod reviews;

use crate::survey::Survey;

pub use balances::{NAMED_MAX, ObjectsToClose, TestPayments, unmatched_money};
pub use certificates::{Certificate, Expiries};
pub use check::{Check, Level, summary, table};
pub use damage::damage_check;
pub use failed::FailedInvoices;
pub use reviews::Reviews;

/// Runs the checks of the nodes, of the ledger, and of the FAILED invoices. At least one node must
/// have answered the survey.
pub fn examine(survey: &Survey, reviews: &Reviews, failed: &FailedInvoices) -> Vec<Check> {
    let mut checks = nodes::checks(survey);
    checks.extend(ledger::checks(survey, reviews));
    checks.extend(reviews::step_checks(reviews));
    checks.push(failed.check());
    checks
}
