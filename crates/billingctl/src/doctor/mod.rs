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
pub use check::{Check, Level, summary, table};
pub use damage::damage_check;
pub use needs::{Needs, NeedsRead};
pub use nodes::NO_MAJORITY;
pub use reviews::Reviews;

/// Runs the checks of the nodes, of the ledger, of own charges, and of the invoices that need a
/// person. At least one node must have answered the survey. `looked_up` counts the IN_DOUBT
/// invoices that wait for their application's look-up.
pub fn examine(
    survey: &Survey,
    damage: &[(u64, GetDamageResponse)],
    reviews: &Reviews,
    needs: &NeedsRead,
    looked_up: u64,
) -> Vec<Check> {
    let mut checks = nodes::checks(survey, damage);
    checks.extend(ledger::checks(survey, reviews, looked_up));
    checks.extend(reviews::changed_sums(reviews));
    if let Ok(Some(needs)) = needs {
        checks.extend(charging::checks(&needs.charging));
    }
    if let Some(best) = survey.best() {
        checks.extend(needs::checks(&best.status, needs));
    }
    checks
}
