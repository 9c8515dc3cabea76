//! The checks of `billingctl doctor`. Each one is a pure function of the nodes' answers.

pub mod access;
mod balances;
mod certificates;
mod charging;
mod check;
mod damage;
pub mod go_live;
mod ledger;
mod needs;
mod nodes;
pub mod replication;
mod reviews;
pub mod workers;

use billing_proto::v1::GetDamageResponse;

use crate::survey::Survey;

pub use balances::{NAMED_MAX, ObjectsToClose, TestPayments, unmatched_money};
pub use certificates::{Certificate, Expiries};
pub use check::{Check, Level, nodes_listed, summary, table};
pub use damage::damage_check;
pub use needs::{Needs, NeedsRead};
pub use nodes::NO_MAJORITY;
pub use reviews::Reviews;

/// Runs the checks that need no invoice: those of the nodes, and of their copies of the ledger.
pub fn examine_nodes(survey: &Survey, damage: &[(u64, GetDamageResponse)]) -> Vec<Check> {
    let mut checks = nodes::checks(survey, damage);
    checks.extend(ledger::replica_checks(survey));
    checks
}

/// Runs the checks of the ledger, of own charges, and of the invoices that need a person.
/// `looked_up` counts the IN_DOUBT invoices that wait for their application's look-up.
pub fn examine_ledger(
    survey: &Survey,
    reviews: &Reviews,
    needs: &NeedsRead,
    looked_up: u64,
) -> Vec<Check> {
    let mut checks = ledger::checks(survey, reviews, looked_up);
    checks.extend(reviews::changed_sums(reviews));
    if let Ok(needs) = needs {
        checks.extend(charging::checks(&needs.charging));
    }
    if let Some(best) = survey.best() {
        checks.extend(needs::checks(&best.status, needs));
    }
    checks
}
