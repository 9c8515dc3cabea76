//! Checks that each switch in `rules.rs` really switches its rule off. A story ends in one way with
//! the rule on, and in another with it off. Some broken rules also break an invariant. The switch
//! is global, so the tests run one at a time.

use std::panic::catch_unwind;
use std::sync::{Mutex, MutexGuard, PoisonError};

use billing_core::rules::{Rule, set_replica, switch_all_on, switch_off};
use billing_core::*;
use check::{Play, check};

#[path = "stories/check.rs"]
mod check;

static SWITCH: Mutex<()> = Mutex::new(());

/// Waits until no other test uses the switch, and switches all rules on.
fn lock_switch() -> MutexGuard<'static, ()> {
    let lock = SWITCH.lock().unwrap_or_else(PoisonError::into_inner);
    switch_all_on();
    lock
}

/// The message of the panic.
fn panic_message(outcome: std::thread::Result<()>) -> Option<String> {
    let panic = outcome.err()?;
    let text = panic.downcast_ref::<String>().cloned();
    text.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned()))
}

/// Plays stories that an empty line separates. The title of each begins with `Without SomeRule,`.
/// A line marked `on` is played only while that rule is in force, and a line marked `off` only
/// while it is switched off.
fn check_switches(stories: &str) {
    let _lock = lock_switch();
    let passes = |story: &str| catch_unwind(|| check(story)).is_ok();
    for story in stories.split("\n\n") {
        let (title, story) = story.trim().split_once('\n').expect("a title");
        let rule = title.split([' ', ',']).nth(1).expect("a rule");
        let (on, off) = (version(story, "on"), version(story, "off"));
        switch_all_on();
        assert!(passes(&on), "`on` fails with the rule in force: {title}");
        assert!(
            !passes(&off),
            "`off` passes with the rule in force: {title}"
        );
        switch_off(rule.parse().expect("a rule"));
        assert!(passes(&off), "`off` fails without the rule: {title}");
    }
}

/// The lines of the story that have this mark or none.
fn version(story: &str, wanted: &str) -> String {
    let lines = story
        .lines()
        .filter_map(|line| match line.trim().split_once(' ') {
            Some((mark @ ("on" | "off"), rest)) => (mark == wanted).then_some(rest),
            Some(_) | None => Some(line),
        });
    lines.collect::<Vec<_>>().join("\n")
}

/// The story passes while the rule is in force. While it is switched off, the ledger panics with
/// this message.
fn panics_without(rule: Rule, alarm: &str, story: &str) {
    let _lock = lock_switch();
    check(story);
    switch_off(rule);
    let told = panic_message(catch_unwind(|| check(story)));
    assert!(
        told.as_ref().is_some_and(|told| told.contains(alarm)),
        "{rule}: {told:?}"
    );
}

#[test]
fn a_rule_is_found_by_its_name() {
    for rule in Rule::ALL {
        assert_eq!(rule.name().parse(), Ok(*rule));
    }
    assert!("NoSuchRule".parse::<Rule>().is_err());
}

#[test]
fn the_switches_for_tokens_and_attempts_change_the_answers() {
    check_switches("
        Without TokenCheckedAtSettle, a stale token settles the attempt.
              0s  ana starts inv-7 with token 1 for 10s => L.1.inv-7 within 3600000 ms
             10s  ben acquires inv-7 for 60s       => token 2, attempt 1 Open
        on   11s  ana settles inv-7/1 with token 1 unknown => refused: stale token 1, current 2
        off  11s  ana settles inv-7/1 with token 1 unknown => IN_DOUBT

        Without TokenCheckedAtBegin, a stale token begins an attempt and attaches an object.
              0s  op submits inv-7                 => submitted
              0s  ana acquires inv-7 for 10s       => token 1
             10s  ben acquires inv-7 for 60s       => token 2
        on   11s  ana begins inv-7 with token 1    => refused: stale token 1, current 2
        off  11s  ana begins inv-7 with token 1    => L.1.inv-7 within 3600000 ms
        off  11s  ana attaches pi-1 to inv-7 with token 1 => attached pi-1

        Without StaleDeclineRefused, a stale decline is accepted but no other outcome.
              0s  ana starts inv-7 with token 1 for 10s sticky => L.1.inv-7 within 3600000 ms
             10s  ben acquires inv-7 for 60s       => token 2, attempt 1 Open
             11s  ana settles inv-7/1 with token 1 unknown => refused: stale token 1, current 2
        on   11s  ana settles inv-7/1 with token 1 declined busy retryable sticky => refused: stale token 1, current 2
        off  11s  ana settles inv-7/1 with token 1 declined busy retryable sticky => PENDING

        Without TakeOverKeepsKey, a take-over gets a second key.
              0s  ana starts inv-7 with token 1 for 10s => L.1.inv-7 within 3600000 ms
             10s  ben acquires inv-7 for 60s       => token 2, attempt 1 Open
        on   11s  ben begins inv-7 with token 2    => L.1.inv-7 within 3589000 ms, taken over
        off  11s  ben begins inv-7 with token 2    => L.2.inv-7 within 3600000 ms

        Without RepeatedBeginIsTakeOver, SOLE_SEND is accepted after a gate restart.
              0s  ana starts inv-7 with token 1 for 60s => L.1.inv-7 within 3600000 ms
        on    5s  ana begins inv-7 with token 1    => L.1.inv-7 within 3595000 ms, taken over
        off   5s  ana begins inv-7 with token 1    => L.1.inv-7 within 3595000 ms
        off   6s  ana settles inv-7/1 with token 1 declined busy retryable sole => PENDING

        Without LookUpDatedByLeaseGrant, a look-up under an old lease counts.
              0s  ana starts inv-7 with token 1 for 60s valid 10s flight 5s lookup => L.1.inv-7 within 10000 ms
        on   16s  ana settles inv-7/1 with token 1 found none => IN_DOUBT
        off  16s  ana settles inv-7/1 with token 1 found none => PENDING

        Without FirstObjectStays, the last object replaces the first.
              0s  ana starts inv-7 with token 1 for 10s => L.1.inv-7 within 3600000 ms
              0s  ana attaches pi-1 to inv-7 with token 1 => attached pi-1
        on    1s  ana attaches pi-2 to inv-7 with token 1 => attached pi-1
        off   1s  ana attaches pi-2 to inv-7 with token 1 => attached pi-2

        Without RequeueWaitsForAttempt, a requeue drops the open attempt.
              0s  ana starts inv-7 with token 1 for 5s valid 10s flight 5s => L.1.inv-7 within 10000 ms
             15s  tick                             => done
        on   15s  op requeues inv-7                => refused: attempt 1 of invoice inv-7 is still open
        off  15s  op requeues inv-7                => PENDING
        off  16s  ben acquires inv-7 for 60s       => token 2
        off  16s  ben begins inv-7 with token 2    => L.2.inv-7 within 3600000 ms

        Without OpenAttemptSurvivesLease, an invoice in doubt becomes pending.
              0s  ana starts inv-7 with token 1 for 10s => L.1.inv-7 within 3600000 ms
             10s  tick                             => done
        on   10s  look at inv-7                    => IN_DOUBT, attempt 1 Open, next try in 1000 ms
        off  10s  look at inv-7                    => PENDING
        off  11s  ben acquires inv-7 for 60s       => token 2
        off  11s  ben begins inv-7 with token 2    => L.2.inv-7 within 3600000 ms
    ");
}

#[test]
fn the_switches_for_restores_change_the_answers() {
    check_switches("
        Without RestoreForbidsCharges, charges begin before they are allowed.
              0s  op submits inv-7                 => submitted
              1s  op restores                      => restored L
            301s  cas acquires inv-7 for 60s       => token 1048576001
        on  301s  cas begins inv-7 with token 1048576001 => refused: charges are not allowed since a bootstrap or restore: compare the ledger with the provider's payments, then call AllowCharges
        off 301s  cas begins inv-7 with token 1048576001 => L.1.inv-7 within 3600000 ms

        Without RestoreSkipsTokens, tokens are reused after a restore.
              0s  op submits inv-7                 => submitted
              1s  op restores                      => restored L
        on  301s  cas acquires inv-7 for 60s       => token 1048576001
        off 301s  cas acquires inv-7 for 60s       => token 1

        Without RestoreDelaysLeases, leases are granted at once after a restore.
              1s  op restores                      => restored L
        on    2s  cas acquires inv-7 for 60s       => refused: no lease is granted for another 299000 ms after a bootstrap or restore
        off   2s  cas acquires inv-7 for 60s       => token 1048576001

        Without RestoreDistrustsDeclines, a sticky decline is final right after a restore.
              0s  op submits inv-7                 => submitted
              1s  op restores                      => restored L
              2s  op allows charges                => done
            302s  ana acquires inv-7 for 60s       => token 1048576001
            302s  ana begins inv-7 with token 1048576001 sticky => L.1.inv-7 within 3600000 ms
        on  303s  ana settles inv-7/1 with token 1048576001 declined stolen sticky => IN_DOUBT
        off 303s  ana settles inv-7/1 with token 1048576001 declined stolen sticky => FAILED

        Without WorkerWaitsForAllowCharges, work is claimed before charges are allowed.
            from release 3
              0s  op submits inv of 80                         => submitted
              1s  op restores                                  => restored L
            301s  ben opens a session for 60s                  => session for 60000 ms
        on  301s  ben claims 1 as 1 at psp                     => refused: charges are not allowed since a bootstrap or restore: compare the ledger with the provider's payments, then call AllowCharges
        off 301s  ben claims 1 as 1 at psp                     => claimed [inv:1048576001]
    ");
}

#[test]
fn the_switches_for_leases_and_repeated_requests_change_the_answers() {
    check_switches("
        Without TokenCheckedAtRelease, a release with a past token ends the lease.
              0s  ana acquires inv-7 for 10s       => token 1
             10s  ben acquires inv-7 for 60s       => token 2
        on   11s  ana releases inv-7 with token 1  => was not current
        off  11s  ana releases inv-7 with token 1  => released
        off  11s  cas acquires inv-7 for 60s       => token 3

        Without RepeatedAcquireChecksLease, a repeated acquire returns an ended lease.
              0s  ana opens a session for 60s      => session for 60000 ms
              0s  ana acquires inv-7 as 1 for 5s   => token 1
              5s  ben acquires inv-7 for 60s       => token 2
        on    6s  ana acquires inv-7 as 1 for 5s   => refused: the lease on inv-7 with token 1 has ended
        off   6s  ana acquires inv-7 as 1 for 5s   => token 1

        Without RepeatedClaimGetsSameReply, a repeated claim leases more invoices.
              0s  op submits inv-1                 => submitted
              0s  op submits inv-2                 => submitted
              0s  ana opens a session for 60s      => session for 60000 ms
              0s  ana claims 1 as 1                => claimed [inv-1:1]
        on    1s  ana claims 1 as 1                => claimed [inv-1:1]
        off   1s  ana claims 1 as 1                => claimed [inv-2:2]

        Without FirstWaiterServedFirst, the last waiter gets the lease first.
              0s  ana acquires inv-7 for 10s       => token 1
              0s  ben acquires inv-7 for 20s waiting 60s => queued
              1s  cas acquires inv-7 for 20s waiting 60s => queued
              3s  ana releases inv-7 with token 1  => released
        on        ben is told token 2
        off       cas is told token 2
    ");
}

#[test]
fn the_switches_for_time_change_the_answers() {
    check_switches("
        Without ElapsedAddedToBase, elapsed time is counted twice.
              1s  tick                             => done
              2s  tick                             => done
        on    2s  time is                          => 2000 ms
        off   2s  time is                          => 3000 ms

        Without TimeAdvancesBeforeKeepAlives, a stalled leader shortens the sessions that it extends.
              0s  ana opens a session for 10s      => session for 10000 ms
              9s  ana keeps alive                  => session for 10000 ms
             10s  tick                             => done
        on   11s  ana keeps alive                  => session for 10000 ms
        off  11s  ana keeps alive                  => refused: session 01010101010101010101010101010101 has ended and is never revived

        Without SessionsLastTheirTtl, sessions end a second early.
              0s  ana acquires inv-7 for 10s       => token 1
        on    9s  ben acquires inv-7 for 10s       => refused: invoice inv-7 is held by ana for another 1000 ms
        off   9s  ben acquires inv-7 for 10s       => token 2

        Without WallClockLimitsKeyToo, a key may be sent after its deadline in wall time.
              0s  ana starts inv-7 with token 1 for 300s valid 100s => L.1.inv-7 within 100000 ms
             10s  wall is 50s ahead
        on   10s  ana begins inv-7 with token 1    => L.1.inv-7 within 40000 ms, taken over
        off  10s  ana begins inv-7 with token 1    => L.1.inv-7 within 90000 ms, taken over
    ");
}

#[test]
fn the_switches_for_balances_change_the_answers() {
    check_switches("
        Without ClosedInvoiceClosesObject, a paid invoice keeps its payable object.
            from release 3
              0s  ana starts inv of 80 with token 1 for 60s    => L.1.inv within 3600000 ms
              0s  ana attaches pi_1 to inv with token 1        => attached pi_1
              1s  ana settles inv/1 with token 1 declined 3ds object waits never => FAILED
              2s  op marks inv paid by t1                      => PAID
        on    2s  objects to close                             => [pi_1 L.1.inv]
        off   2s  objects to close                             => []

        Without RefundIsNotOwedAgain, a refund is owed again.
            from release 3
              0s  ana starts inv of 80 with token 1 for 60s    => L.1.inv within 3600000 ms
              0s  ana attaches pi_1 to inv with token 1        => attached pi_1
              1s  ana settles inv/1 with token 1 charged pi_1  => PAID
        on    2s  hook records refund re_1 from pi_1 on inv    => PAID
        off   2s  hook records refund re_1 from pi_1 on inv    => FAILED

        Without DisputeIsOwedAgain, a returned debit pays.
            from release 3
              0s  ana starts inv of 80 with token 1 for 60s    => L.1.inv within 3600000 ms
              0s  ana attaches pi_1 to inv with token 1        => attached pi_1
              1s  ana settles inv/1 with token 1 charged pi_1  => PAID
        on    2s  hook records dispute du_1 from pi_1 on inv   => FAILED
        off   2s  hook records dispute du_1 from pi_1 on inv   => PAID

        Without OverpaymentReviewed, an overpaid invoice is paid.
            from release 3
              0s  ana starts inv of 80 with token 1 for 60s    => L.1.inv within 3600000 ms
              0s  ana attaches pi_1 to inv with token 1        => attached pi_1
              1s  ana settles inv/1 with token 1 charged pi_1  => PAID
        on    2s  hook records payment pi_a of 80 on inv       => REVIEW
        on        alarm: inv pi_a: charged a second time
        off   2s  hook records payment pi_a of 80 on inv       => PAID

        Without UncountedPaymentReviewed, a payment that the row may count is subtracted.
            from release 3
              0s  db reports inv of 50 remainder               => submitted
        on    1s  hook records payment pi_a of 30 on inv       => REVIEW
        on        alarm: inv pi_a: charged with another sum than invoiced
        off   1s  hook records payment pi_a of 30 on inv       => PENDING

        Without CountedPaymentNotSubtractedAgain, a payment that the row counts is subtracted again.
            from release 3
              0s  db reports inv of 40 remainder counting pi_a => submitted
        on    1s  hook records payment pi_a of 40 on inv       => PENDING
        off   1s  hook records payment pi_a of 40 on inv       => PAID

        Without LiveLedgerRefusesTests, a live ledger begins a test attempt.
            from release 3
              0s  ana starts inv of 80 with token 1 for 60s    => L.1.inv within 3600000 ms
              0s  ana attaches pi_1 to inv with token 1        => attached pi_1
        on    1s  ana starts other with token 2 for 60s test   => refused: wrong terms for invoice other: mode is live, not test
        off   1s  ana starts other with token 2 for 60s test   => L.1.other within 3600000 ms

        Without ClaimsFollowSource, a worker claims the invoice of another table.
            from release 3
              0s  db reports inv                               => submitted
              9s  ben opens a session for 60s                  => session for 60000 ms
        on    9s  ben claims 1 as 1 at psp                     => claimed []
        off   9s  ben claims 1 as 1 at psp                     => claimed [inv:1]

        Without ClaimsFollowAccount, a worker claims the attempt of another account.
            from release 3
              0s  ana starts inv of 80 with token 1 for 60s    => L.1.inv within 3600000 ms
              0s  ana attaches pi_1 to inv with token 1        => attached pi_1
              1s  ana settles inv/1 with token 1 unknown       => IN_DOUBT
              9s  ben opens a session for 60s                  => session for 60000 ms
        on    9s  ben claims 1 as 1 at other                   => claimed [], next in 3651000 ms
        off   9s  ben claims 1 as 1 at other                   => claimed [inv:2]
    ");
}

/// The switch affects only a second BeginCharge with the same token.
#[test]
fn a_take_over_with_another_token_is_still_marked() {
    let _lock = lock_switch();
    switch_off(Rule::RepeatedBeginIsTakeOver);
    check(
        "
         0s  ana starts inv-7 with token 1 for 10s => L.1.inv-7 within 3600000 ms
        10s  ben acquires inv-7 for 60s       => token 2, attempt 1 Open
        11s  ben begins inv-7 with token 2    => L.1.inv-7 within 3589000 ms, taken over
    ",
    );
}

#[test]
fn an_attempt_without_a_lease_breaks_an_invariant() {
    panics_without(Rule::TokenCheckedAtBegin, "only while PROCESSING", "
         0s  op submits inv-7                 => submitted
         0s  ana acquires inv-7 for 10s       => token 1
        10s  ana begins inv-7 with token 1    => refused: the lease on inv-7 with token 1 has expired
    ");
}

#[test]
fn an_early_look_up_breaks_an_invariant() {
    panics_without(Rule::EarlyLookUpProvesNothing, "I5", "
         0s  ana starts inv-7 with token 1 for 60s valid 10s flight 5s lookup => L.1.inv-7 within 10000 ms
        14s  ana settles inv-7/1 with token 1 found none => IN_DOUBT
    ");
}

#[test]
fn an_attempt_above_what_is_due_breaks_an_invariant() {
    panics_without(
        Rule::ChargeIsWhatIsDue, "I10",
        "
        from release 3
         0s  op submits inv of 80                         => submitted
         1s  op records transfer t1 of 30 on inv          => PENDING
         2s  ana acquires inv for 60s                     => token 1
         2s  ana begins inv with token 1                  => refused: wrong terms for invoice inv: amount_minor is 50, not 80
    ",
    );
}

#[test]
fn an_open_attempt_for_the_old_amount_breaks_an_invariant() {
    panics_without(Rule::ChangedAmountWithdrawsAttempt, "I10", "
        from release 3
         0s  ana starts inv of 80 with token 1 for 60s    => L.1.inv within 3600000 ms
         0s  ana attaches pi_1 to inv with token 1        => attached pi_1
         1s  op records credit cn1 of 30 on inv           => CHARGING
         1s  look at inv                                  => CHARGING, ana holds token 1, attempt 1 Withdrawn
    ");
}

/// A ledger in which ana holds inv-7 and ben waits for it.
fn waited_for() -> Play {
    let mut play = Play::new(Config::default(), 1, false);
    play.bootstrap();
    play.tell(
        "
         0s  ana acquires inv-7 for 10s waiting 60s => token 1
         0s  ben acquires inv-7 for 10s waiting 60s => queued
    ",
    );
    play
}

#[test]
fn a_snapshot_loses_its_waiters() {
    let _lock = lock_switch();
    // Whether a snapshot keeps the state hash, and the answer to ben's repeated request.
    let through_a_snapshot = || {
        let mut play = waited_for();
        let before = play.ledger.state_hash();
        let mut bytes = Vec::new();
        play.ledger.write_to(&mut bytes).expect("memory");
        play.ledger = Ledger::read_from(&mut bytes.as_slice()).expect("whole");
        let is_same = play.ledger.state_hash() == before;
        let answer = play.ask(0, "ben acquires inv-7 for 10s waiting 60s again");
        (is_same, answer)
    };
    assert_eq!(through_a_snapshot(), (true, "queued".into()));
    switch_off(Rule::SnapshotKeepsWaiters);
    let ended = "refused: the lease on inv-7 with token 0 has ended";
    assert_eq!(through_a_snapshot(), (false, ended.into()));
}

#[test]
fn node_2_does_not_audit_grants() {
    let _lock = lock_switch();
    switch_off(Rule::EveryGrantAudited);
    let on_node = |node| {
        set_replica(node);
        waited_for().ledger
    };
    let (one, two, three) = (on_node(1), on_node(2), on_node(3));
    assert_eq!(one.state_hash(), three.state_hash());
    assert_ne!(one.state_hash(), two.state_hash());
    switch_all_on();
    assert_eq!(on_node(2).state_hash(), one.state_hash());
}
