//! The ledger's invariants notice a missing rule. These are the two invariants that no canary
//! expects to fail.

#![allow(
    clippy::disallowed_macros,
    reason = "a test: it prints the release of a story"
)]

use std::panic::catch_unwind;

use billing_core::rules::{Rule, switch_all_on, switch_off};
use check::check;

#[path = "stories/check.rs"]
mod check;

/// The story passes while the rule is in force. While it is switched off, the ledger panics with
/// this message.
fn panics_without(rule: Rule, alarm: &str, story: &str) {
    switch_all_on();
    check(story);
    switch_off(rule);
    let panic = catch_unwind(|| check(story)).expect_err("an invariant is broken");
    let told = panic
        .downcast_ref::<String>()
        .map(String::as_str)
        .or_else(|| panic.downcast_ref::<&str>().copied());
    assert!(
        told.is_some_and(|told| told.contains(alarm)),
        "{rule}: {told:?}"
    );
}

/// One test, because the switch applies to the whole process.
#[test]
fn an_attempt_without_a_lease_or_for_the_old_amount_breaks_an_invariant() {
    panics_without(Rule::TokenCheckedAtBegin, "only while PROCESSING", "
         0s  op submits inv-7                 => submitted
         0s  ana acquires inv-7 for 10s       => token 1
        10s  ana begins inv-7 with token 1    => refused: the lease on inv-7 with token 1 has expired
    ");
    panics_without(Rule::ChangedAmountWithdrawsAttempt, "I10", "
        from release 3
         0s  ana starts inv of 80 with token 1 for 60s    => L.1.inv within 3600000 ms
         0s  ana attaches pi_1 to inv with token 1        => attached pi_1
         1s  op records credit cn1 of 30 on inv           => CHARGING
         1s  look at inv                                  => CHARGING, ana holds token 1, attempt 1 Withdrawn
    ");
}
