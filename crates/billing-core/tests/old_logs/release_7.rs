//! Replays the logs of release 7 to the same replies and state hashes.

use std::collections::BTreeSet;

use billing_core::release::OWN_PAYMENTS;

use crate::replies::{self, LEASE_CASES, assert_seen, cases};

#[test]
#[ignore = "needs xz"]
fn the_logs_of_release_7_replay_to_the_same_replies_and_state_hashes() {
    let mut entries = 0;
    let mut seen = BTreeSet::new();
    for log in replies::read(OWN_PAYMENTS) {
        entries += log.replay(OWN_PAYMENTS, |entry, applied| {
            seen.extend(cases(entry, applied));
        });
    }
    assert_seen(&seen, LEASE_CASES);
    assert_eq!(entries, 37_622);
}
