//! Requests of an application, and attempts in which the customer pays.

use crate::check::{Play, check};

#[test]
fn repeated_requests_share_one_attempt() {
    check("
        from release 3
         0s  app requests inv of 80 by pm_1                   => submitted
         0s  app requests inv of 80 by pm_2                   => unchanged
         0s  app requests inv of 81 by pm_1                   => refused: invoice inv was submitted with amount_minor 80, not 81; only its owner can correct it, under the same id
         0s  op corrects inv of 40                            => refused: invoice inv was submitted with amount_minor 80, not 40; only its owner can correct it, under the same id
         0s  db reports inv of 80                             => refused: invoice_id must be one that no application has charged through the HTTP API
         1s  ana acquires inv for 60s                         => token 1
         1s  ana begins inv with token 1 charging 80          => refused: wrong terms for invoice inv: payer is the order's, not the worker's
         1s  ana begins inv with token 1 print order: charging 80 => L.1.inv within 3600000 ms
         2s  app requests inv of 80 by pm_2                   => unchanged
         3s  ana settles inv/1 with token 1 charged pi_1      => PAID
         4s  app requests inv of 80 by pm_2                   => unchanged
         5s  hook records dispute du_1 from pi_1 on inv       => FAILED
         6s  app requests inv of 80 by pm_2                   => refused: invoice inv is FAILED, not retried by an operator after its payment has gone back
    ");
}

#[test]
fn a_declined_method_waits_and_an_application_that_retries_alone_gets_no_retry() {
    check(
        "
        from release 3
         0s  app requests inv of 80 by pm_1 alone             => submitted
         0s  ana acquires inv for 60s                         => token 1
         0s  ana begins inv with token 1 print order: charging 80 => L.1.inv within 3600000 ms
         0s  ana settles inv/1 with token 1 declined poor sole waits 60s/60s => FAILED
         1s  app requests inv of 80 by pm_1 alone             => unchanged
         2s  app requests inv of 80 by pm_1 alone after 1     => submitted
         2s  ana acquires inv for 60s                         => token 2
         2s  ana begins inv with token 2 print order: charging 80 => L.2.inv within 3600000 ms
         2s  ana settles inv/2 with token 2 declined poor sole waits 60s/60s => FAILED
         3s  app requests inv of 80 by pm_1 alone after 1     => unchanged
        63s  app requests inv of 80 by pm_1 alone             => submitted
        63s  ana acquires inv for 60s                         => token 3
        63s  ana begins inv with token 3 print order: charging 80 => L.3.inv within 3600000 ms
        63s  ana settles inv/3 with token 3 declined stolen sole waits never => FAILED
       999s  app requests inv of 80 by pm_1 alone after 3     => unchanged
       999s  app requests inv of 80 by pm_2 alone             => submitted
    ",
    );
}

#[test]
fn the_attempt_after_a_passing_problem_answers_a_request_for_the_default_method() {
    for (releases, repeat) in [("4 until 4", "submitted"), ("5", "unchanged")] {
        check(&format!(
            "
            from release {releases}
             0s  app requests inv of 80 by pm_1 default           => submitted
             0s  ana acquires inv for 60s                         => token 1
             0s  ana begins inv with token 1 print order: charging 80 => L.1.inv within 3600000 ms
             0s  ana settles inv/1 with token 1 declined not_prepared unmade uncounted 1s => PENDING
             1s  ana acquires inv for 60s                         => token 2
             1s  ana begins inv with token 2 print order: charging 80 => L.2.inv within 3600000 ms
             1s  ana settles inv/2 with token 2 declined stolen sole waits never => FAILED
             2s  app requests inv of 80 by pm_1 default           => {repeat}
        "
        ));
    }
}

#[test]
fn a_request_goes_first_and_only_to_new_workers_of_its_account() {
    check("
        from release 3
         0s  op submits old of 80                             => submitted
         5s  app requests inv of 80 by pm_1                   => submitted
         5s  app requests other of 80 by pm_1 at bank         => submitted
         5s  ana opens a session for 60s                      => session for 60000 ms
         5s  ana claims 1 as 1 at psp                         => claimed [inv:1]
         5s  ana claims 5 as 2                                => claimed [old:2]
         5s  app requests other of 80 by pm_1                 => refused: wrong terms for invoice other: provider is bank, not psp
    ");
}

#[test]
fn only_its_object_ends_a_customer_attempt_and_the_earlier_state_returns() {
    check("
        from release 3
         0s  ana starts inv with token 1 for 60s lookup       => L.1.inv within 3600000 ms
         0s  ana attaches pi_1 to inv with token 1            => attached pi_1
         0s  app offers inv lookup                            => refused: invoice inv is held by ana for another 60000 ms
         0s  ana settles inv/1 with token 1 declined secure object waits never => FAILED
         1s  app offers inv lookup                            => WAITING
         2s  app requests inv by pm_1                         => unchanged
      9000s  ana acquires inv for 60s                         => token 2, attempt 2 Open
      9000s  ana settles inv/2 with token 2 declined poor object waits 1s => IN_DOUBT
      9010s  ana acquires inv for 60s                         => token 3, attempt 2 Open
      9010s  ana settles inv/2 with token 3 found none        => IN_DOUBT
      9010s  op resolves inv/2 not charged                    => refused: verdict must be `charged`: the customer can still pay, until a worker has cancelled the payment
      9011s  ana settles inv/2 cancelled pi_1                 => FAILED
      9012s  op retries inv                                   => PENDING
      9012s  ana acquires inv for 60s                         => token 4
      9012s  ana begins inv with token 4 print customer       => refused: invoice inv has no open attempt
    ");
}

#[test]
fn a_customer_gets_five_objects_a_day() {
    let mut play = Play::new(billing_core::Config::default(), 3, false);
    play.bootstrap();
    play.ask(0, "op submits inv");
    for nth in 1..=5 {
        assert_eq!(play.ask(0, "app offers inv"), "WAITING");
        play.ask(0, "ana acquires inv for 60s");
        play.ask(0, &format!("ana attaches pi_{nth} to inv with token {nth}"));
        let cancel = format!("ana settles inv/{nth} with token {nth} cancelled pi_{nth}");
        assert_eq!(play.ask(0, &cancel), "PENDING");
    }
    assert!(
        play.ask(86_399_000, "app offers inv")
            .starts_with("refused")
    );
    assert_eq!(play.ask(86_401_000, "app offers inv"), "WAITING");
}

#[test]
fn clicks_leave_the_schedule_and_keep_the_limits_of_the_networks() {
    for (waits, clicked, in_all) in [
        ("1d/1d/1d", 9, 12),
        (&["1d"; 15].join("/"), 9, 16),
        ("1d/1d", 3, 3),
    ] {
        let mut play = Play::new(billing_core::Config::default(), 4, false);
        play.bootstrap();
        let decline = |play: &mut Play, at_ms: u64, nth: u64| {
            play.ask(at_ms, "ana acquires inv for 60s");
            play.ask(
                at_ms,
                &format!("ana begins inv with token {nth} print order:"),
            );
            play.ask(
                at_ms,
                &format!("ana settles inv/{nth} with token {nth} declined poor sole waits {waits}"),
            )
        };
        let mut attempts = 0;
        let mut status = String::new();
        while play.ask(
            0,
            &format!("app requests inv by pm_1 after {}", attempts.max(1)),
        ) == "submitted"
        {
            attempts += 1;
            status = decline(&mut play, 0, attempts);
        }
        assert_eq!(attempts, clicked, "{waits}");
        while status == "PENDING" {
            attempts += 1;
            status = decline(&mut play, attempts * 86_400_000, attempts);
        }
        assert_eq!((attempts, status.as_str()), (in_all, "FAILED"), "{waits}");
    }
}

#[test]
fn a_job_gets_its_amount_or_no_attempt() {
    check(
        "
        from release 4
         0s  app requests inv of 50 by pm_1 alone only 50     => submitted
         1s  hook records payment pi_a of 30 on inv           => FAILED
         2s  app requests inv of 50 by pm_1 alone only 50     => unchanged
         3s  app requests inv of 50 by pm_1 alone only 20     => submitted
    ",
    );
}

#[test]
fn a_first_call_for_an_unknown_customer_leaves_only_its_attempt_number() {
    check(
        "
        from release 4
         0s  app requests inv of 80 to typo by pm_1           => submitted
         0s  ana acquires inv for 60s                         => token 1
         0s  ana begins inv with token 1 print order:         => L.1.inv within 3600000 ms
         0s  ana settles inv/1 with token 1 declined unknown_customer unmade waits never => FAILED
         1s  look at inv                                      => nothing
         2s  app states inv of 70 to ben                      => submitted
         2s  app requests inv of 70 to ben by pm_1            => submitted
         2s  ana acquires inv for 60s                         => token 2
         2s  ana begins inv with token 2 print order:         => L.2.inv within 3600000 ms
         2s  ana settles inv/2 with token 2 declined unknown_customer unmade waits never => FAILED
         3s  balance of inv                                   => FAILED, owed 70, due 70
    ",
    );
}
