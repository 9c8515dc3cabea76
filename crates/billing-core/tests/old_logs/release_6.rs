//! Replays the logs of release 6 to the same replies and state hashes.

use std::collections::BTreeSet;

use billing_core::release::TOTALS;

use crate::replies::{self, LEASE_CASES, assert_seen, cases};

/// What the logs must contain about own charges, in the words of [`cases`].
const OWN_CHARGE_CASES: &[&str] = &[
    "BeginOwnCharge New: Permitted",
    "BeginOwnCharge New: Paid",
    "BeginOwnCharge New: Held",
    "BeginOwnCharge New: NotBefore",
    "BeginOwnCharge New: OutcomeUnknown",
    "BeginOwnCharge New: NeedsPerson",
    "BeginOwnCharge New: Paused",
    "BeginOwnCharge Held: Permitted",
    "FinishOwnCharge Charged: Paid",
    "FinishOwnCharge Declined: NotBefore",
    "FinishOwnCharge Declined: NeedsPerson",
    "FinishOwnCharge Declined: OutcomeUnknown",
    "FinishOwnCharge NotSent: NotBefore",
    "FinishOwnCharge NotSent: OutcomeUnknown",
    "FinishOwnCharge Unknown: OutcomeUnknown",
    "FinishOwnCharge NotCharged: NotBefore",
];

#[test]
#[ignore = "needs xz"]
fn every_lease_command_and_own_charge_replays_to_the_same_replies_and_state_hashes() {
    let mut entries = 0;
    let mut seen = BTreeSet::new();
    for log in replies::read(TOTALS) {
        entries += log.replay(TOTALS, |entry, applied| seen.extend(cases(entry, applied)));
    }
    assert_seen(&seen, LEASE_CASES);
    assert_seen(&seen, OWN_CHARGE_CASES);
    assert_eq!(entries, 28_611);
}
