//! How a debt gets paid, or why it needs a person.

use billing_core::Config;

use crate::check::{Play, check};

#[test]
fn a_due_invoice_needs_a_worker_that_can_charge_it() {
    check(
        "
        from release 5
         0s  op submits inv due 10s                => submitted
         0s  case of inv                           => due at 10s
        10s  leader tick                           => done
        10s  case of inv                           => no_worker
        10s  needs of inv                          => none
        11s  leader announces inv                  => done
        12s  leader announces inv                  => done
        12s  needs of inv                          => no_worker
        13s  ana opens for 60s                     => session for 60000 ms
        13s  ana claims 1 as 1 at psp              => claimed [inv:1]
        13s  case of inv                           => running
        14s  ana releases inv with token 1         => released
        14s  case of inv                           => tried at 14s
        15s  op pauses psp                         => done
        15s  case of inv                           => charges_paused
        16s  op resumes psp                        => done
        16s  db reports row of 80                  => submitted
        16s  case of row                           => no_worker
        16s  app requests call by pm_1 account other => submitted
        16s  case of call                          => other_account
        73s  leader tick                           => done
        73s  case of inv                           => no_worker
    ",
    );
}

#[test]
fn a_missing_method_is_announced_once_however_often_workers_look() {
    check(
        "
        from release 5
         0s  op submits inv                                        => submitted
         0s  ana acquires inv for 60s                              => token 1
         0s  ana postpones inv with token 1 until 60s because no-method => PENDING
         0s  case of inv                                           => no_method
        60s  ana acquires inv for 60s                              => token 2
        60s  case of inv                                           => no_method
        60s  ana postpones inv with token 2 until 60s because no-method => PENDING
        60s  needs of inv                                          => no_method
       120s  ana acquires inv for 60s                              => token 3
       120s  ana postpones inv with token 3 until 60s because no-customer => PENDING
       180s  ana acquires inv for 60s                              => token 4
       180s  ana postpones inv with token 4 until 60s              => PENDING
       180s  needs of inv                                          => no_method, unknown_customer, held
       240s  ana acquires inv for 60s                              => token 5
       240s  ana begins inv with token 5                           => L.1.inv within 3600000 ms
       240s  ana settles inv/1 with token 5 charged pi_1           => PAID
       240s  case of inv                                           => finished
    ",
    );
}

#[test]
fn a_decline_is_scheduled_and_each_failure_is_announced() {
    check(
        "
        from release 5
         0s  ana starts inv with token 1 for 60s                   => L.1.inv within 3600000 ms
         0s  ana settles inv/1 with token 1 declined poor sole waits 60s because funds => PENDING
         0s  case of inv                                           => tried at 60s
        60s  ana acquires inv for 60s                              => token 2
        60s  ana begins inv with token 2                           => L.2.inv within 3600000 ms
        60s  ana settles inv/2 with token 2 declined poor sole waits 60s because funds => FAILED
        60s  case of inv                                           => failed
        61s  op retries inv                                        => PENDING
        61s  ana acquires inv for 60s                              => token 3
        61s  ana begins inv with token 3                           => L.3.inv within 3600000 ms
        61s  ana settles inv/3 with token 3 declined stolen sole waits never because theft => FAILED
        61s  needs of inv                                          => failed, failed
    ",
    );
}

#[test]
fn a_passing_problem_needs_a_person_after_a_day_and_another_debit_after_three_weeks() {
    check(
        "
        from release 5
         0s  op submits inv                                        => submitted
         0s  op submits other                                      => submitted
         0s  ana acquires inv for 60s                              => token 1
         0s  ana postpones inv with token 1 until 23h because outage => PENDING
         0s  ana acquires other for 60s                            => token 2
         0s  ana postpones other with token 2 until 30d because debit => PENDING
        23h  ana acquires inv for 60s                              => token 3
        23h  ana postpones inv with token 3 until 2h because outage => PENDING
        23h  case of inv                                           => tried at 90000s
        24h  leader announces inv                                  => done
        24h  needs of inv                                          => stalled
        20d  leader tick                                           => done
        20d  case of other                                         => running
        21d  leader tick                                           => done
        21d  case of other                                         => stalled
    ",
    );
}

#[test]
fn an_application_has_a_week_from_the_due_date_and_from_each_call() {
    check(
        "
        from release 5
         0s  app states inv of 80 due 1d                           => submitted
         0s  case of inv                                           => due at 86400s
         7d  leader tick                                           => done
         7d  case of inv                                           => awaits its application
         8d  leader tick                                           => done
         8d  case of inv                                           => application_silent
         9d  app requests inv of 80 by pm_1 alone                  => submitted
         9d  ana acquires inv for 60s                              => token 1
         9d  ana begins inv with token 1 print order: charging 80  => L.1.inv within 3600000 ms
         9d  ana settles inv/1 with token 1 declined poor sole waits 1d because funds => FAILED
        15d  leader tick                                           => done
        15d  case of inv                                           => awaits its application
        16d  leader announces inv                                  => done
        16d  needs of inv                                          => application_silent
    ",
    );
}

#[test]
fn a_payment_that_never_ends_and_reports_that_use_up_no_retry_need_a_person() {
    check(
        "
        from release 5
         0s  ana starts debit with token 1 for 60s                 => L.1.debit within 3600000 ms
         0s  ana settles debit/1 with token 1 pending 29d          => WAITING
         0s  op submits inv                                        => submitted
         0s  ana acquires inv for 60s                              => token 2
         0s  ana postpones inv with token 2 until 1h because debit => PENDING
        10d  ana acquires inv for 60s                              => token 3
        10d  ana postpones inv with token 3 until 1h because outage => PENDING
        10d  ana acquires inv for 60s                              => token 4
        10d  ana postpones inv with token 4 until 20d because decline => PENDING
        20d  leader tick                                           => done
        20d  case of debit                                         => running
        20d  case of inv                                           => tried at 2592000s
        22d  leader tick                                           => done
        22d  case of debit                                         => stalled
        22d  case of inv                                           => stalled
    ",
    );
}

#[test]
fn a_missing_method_needs_a_person_also_if_the_application_does_the_retries() {
    check(
        "
        from release 5
         0s  app requests inv of 80 by pm_1 alone                  => submitted
         0s  ana acquires inv for 60s                              => token 1
         0s  ana begins inv with token 1 print order: charging 80  => L.1.inv within 3600000 ms
         0s  ana settles inv/1 with token 1 declined gone sole uncounted 1h because no-method => FAILED
         0s  case of inv                                           => no_method
         1s  app states inv of 85 replacing 1                      => corrected
         1s  case of inv                                           => no_method
    ",
    );
}

#[test]
fn only_an_operator_restarts_an_invoice_after_an_operators_finding() {
    check(
        "
        from release 5
         0s  ana starts inv with token 1 for 60s                   => L.1.inv within 3600000 ms
         0s  ana settles inv/1 with token 1 declined big waits never because amount => IN_DOUBT
         1d  op resolves inv/1 not charged                         => FAILED
         1d  op records transfer T1 of 100 on inv                  => FAILED
    ",
    );
}

#[test]
fn a_pause_needs_a_person_also_if_the_worker_names_no_account() {
    check(
        "
        from release 5
         0s  op submits inv                                        => submitted
         0s  ana opens for 60s                                     => session for 60000 ms
         0s  ana claims 1 as 1                                     => claimed [inv:1]
         1s  ana releases inv with token 1                         => released
         2s  op pauses psp                                         => done
         2s  case of inv                                           => charges_paused
    ",
    );
}

#[test]
fn a_paid_invoice_with_an_open_dispute_needs_a_person() {
    check(
        "
        from release 5
         0s  ana starts inv with token 1 for 60s                   => L.1.inv within 3600000 ms
         0s  ana settles inv/1 with token 1 charged pi_1           => PAID
         1s  hook hears opened du_1 of 500 from pi_1 on inv        => PAID
         1s  case of inv                                           => open_dispute
         2s  hook hears won du_1 from pi_1 on inv                  => PAID
         2s  case of inv                                           => finished
         3s  hook hears opened du_2 of 500 from pi_1 on inv        => PAID
         4s  hook records dispute du_2 from pi_1 on inv            => FAILED
         4s  needs of inv                                          => open_dispute, open_dispute, money_returned
    ",
    );
}

#[test]
fn a_new_method_restarts_a_declined_invoice_once_and_for_30_days() {
    check(
        "
        from release 5
         0s  ana starts inv with token 1 for 60s                   => L.1.inv within 3600000 ms
         0s  ana settles inv/1 with token 1 declined old sole waits never because decline replacing pm_1 => FAILED
         1s  ana tries pm_1 on inv                                 => FAILED
        29d  ana tries pm_2 on inv                                 => PENDING
        29d  ana acquires inv for 60s                              => token 2
        29d  ana begins inv with token 2                           => L.2.inv within 3600000 ms
        29d  ana settles inv/2 with token 2 declined old sole waits never because decline replacing pm_2 => FAILED
        30d  ana tries pm_1 on inv                                 => FAILED
        30d  ana tries pm_2 on inv                                 => FAILED
        59d  ana tries pm_3 on inv                                 => FAILED
    ",
    );
}

#[test]
fn another_look_at_a_blocked_or_removed_method_does_not_renew_the_30_days() {
    check(
        "
        from release 5
         0s  ana starts inv with token 1 for 60s                   => L.1.inv within 3600000 ms
         0s  ana settles inv/1 with token 1 declined poor sole waits 1d because funds replacing pm_1 => PENDING
        20d  ana acquires inv for 60s                              => token 2
        20d  ana postpones inv with token 2 until 1d because block replacing pm_1 => PENDING
        25d  ana acquires inv for 60s                              => token 3
        25d  ana postpones inv with token 3 until 9d because no-method replacing pm_1 => PENDING
        31d  ana tries pm_2 on inv                                 => PENDING
        31d  case of inv                                           => no_method
    ",
    );
}

#[test]
fn a_new_method_restarts_nothing_after_a_strike_a_named_method_or_an_unmarked_decline() {
    check(
        "
        from release 5
         0s  ana starts inv with token 1 for 60s                   => L.1.inv within 3600000 ms
         0s  ana settles inv/1 with token 1 declined old sole waits never because decline => FAILED
         1s  ana tries pm_2 on inv                                 => FAILED
         2s  ana starts struck with token 2 for 60s                => L.1.struck within 3600000 ms
         2s  ana settles struck/1 with token 2 declined old sole waits never because decline replacing pm_1 => FAILED
         3s  op records transfer T1 of 100 on struck               => FAILED
         3s  op strikes T1 of struck                               => FAILED
         4s  ana tries pm_2 on struck                              => FAILED
         5s  app requests named of 80 by pm_1                      => submitted
         5s  ana acquires named for 60s                            => token 3
         5s  ana begins named with token 3 print order: charging 80 => L.1.named within 3600000 ms
         5s  ana settles named/1 with token 3 declined old sole waits never because decline replacing pm_1 => FAILED
         6s  ana tries pm_2 on named                               => FAILED
    ",
    );
}

#[test]
fn a_transfer_makes_the_ledger_forget_a_refused_amount_and_no_other_refusal() {
    check(
        "
        from release 5
         0s  ana starts inv with token 1 for 60s                   => L.1.inv within 3600000 ms
         0s  ana settles inv/1 with token 1 declined big sole waits never because amount => FAILED
         1s  op records transfer T1 of 100 on inv                  => PENDING
         2s  ana starts stolen with token 2 for 60s                => L.1.stolen within 3600000 ms
         2s  ana settles stolen/1 with token 2 declined amount_too_large sole waits never because theft => FAILED
         3s  op records transfer T2 of 100 on stolen               => FAILED
         4s  ana starts untyped with token 3 for 60s               => L.1.untyped within 3600000 ms
         4s  ana settles untyped/1 with token 3 declined amount_too_large sole waits never => FAILED
         5s  op records credit C1 of 100 on untyped                => PENDING
         6s  app requests call of 80 by pm_1 alone                 => submitted
         6s  ana acquires call for 60s                             => token 4
         6s  ana begins call with token 4 print order: charging 80 => L.1.call within 3600000 ms
         6s  ana settles call/1 with token 4 declined big sole waits never because amount => FAILED
         7s  app requests call of 80 by pm_1 alone                 => unchanged
         8s  op records transfer T3 of 30 on call                  => FAILED
         9s  app requests call of 80 by pm_1 alone                 => submitted
    ",
    );
}

#[test]
fn a_worker_that_leaves_a_due_invoice_alone_for_a_day_counts_as_missing() {
    check(
        "
        from release 5
         2d  ana opens a session for 60s           => session for 60000 ms
         2d  ana claims 1 as 1 at psp              => claimed []
         2d  op submits inv due 0s                 => submitted
        71h  ana keeps alive                       => session for 60000 ms
        71h  case of inv                           => tried at 255600s
         3d  ana keeps alive                       => session for 60000 ms
         3d  case of inv                           => no_worker
    ",
    );
}

#[test]
fn only_the_retry_of_an_invoice_that_shows_the_block_frees_its_method() {
    let mut play = Play::new(Config::default(), 5, false);
    play.bootstrap();
    play.tell(
        "
         0s  op submits other                                      => submitted
         0s  op submits inv                                        => submitted
         0s  ana acquires other for 60s                            => token 1
         0s  ana postpones other with token 1 until 1h because outage => PENDING
         0s  ana acquires inv for 60s                              => token 2
         0s  ana postpones inv with token 2 until 1h because block => PENDING
         1s  op retries other                                      => PENDING
         1s  op retries inv                                        => PENDING
    ",
    );
    let retried_at = |id| play.view(id)?.collection?.retried_at;
    assert_eq!(retried_at("other"), None);
    assert!(retried_at("inv").is_some());
}

#[test]
fn a_finding_needs_a_person_until_its_newest_report_is_ended_on_each_side() {
    check(
        "
        from release 5
         0s  ana starts inv with token 1 for 60s                   => L.1.inv within 3600000 ms
         0s  ana settles inv/1 with token 1 charged pi_1           => PAID
         1s  job flags inv in shop                                 => done
         1s  case of inv                                           => reconcile_finding
         2s  job flags inv in shop                                 => done
         3s  job clears inv in shop reported 1s                    => done
         3s  case of inv                                           => reconcile_finding
         4s  job flags inv in club                                 => done
         5s  job clears inv in shop reported 2s                    => done
         5s  case of inv                                           => reconcile_finding
         6s  job clears inv in club reported 4s                    => done
         6s  case of inv                                           => finished
         6s  needs of inv                                          => reconcile_finding
         7s  job flags stranger in shop                            => done
         7s  case of stranger                                      => finished
    ",
    );
}

#[test]
fn an_invoice_that_waits_for_a_lost_debit_needs_a_worker() {
    check(
        "
        from release 5
         0s  op submits inv                        => submitted
         0s  fix acquires inv for 60s              => token 1
         0s  fix holds inv with token 1 until 20d  => PENDING
         0s  case of inv                           => no_worker
         1s  ana opens for 60s                     => session for 60000 ms
         1s  ana claims 1 as 1 at psp              => claimed [], next in 1727999000 ms
         1s  case of inv                           => running
    ",
    );
}

#[test]
fn an_open_amount_asks_only_about_older_money_until_the_whole_debt_is_stated() {
    check(
        "
        from release 6
         5s  op states new of 50 open                              => submitted
         7s  hook records payment pi_a of 30 on new dated 6s       => PENDING
         7s  op states old of 50 open                              => submitted
         8s  hook records payment pi_b of 30 on old dated 2s       => REVIEW
             alarm: old pi_b: charged with another sum than invoiced
         8s  step of old                                           => StateDebt 30, pi_b
         9s  op states old of 50 open                              => unchanged
         9s  case of old                                           => question
         9s  op states old of 80 late                              => corrected
         9s  hook records payment pi_c of 10 on old dated 3s       => PENDING
    ",
    );
}

#[test]
fn a_call_without_a_method_needs_a_person_until_the_next_call() {
    check(
        "
        from release 6
         0s  app states inv of 80 cardless                         => submitted
         0s  case of inv                                           => no_method
         1s  app states inv of 80 cardless                         => submitted
         1s  needs of inv                                          => no_method
         2s  app requests inv of 80 by pm_1                        => submitted
         2s  app states inv of 80 cardless                         => unchanged
    ",
    );
}
