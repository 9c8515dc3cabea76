//! An unknown outcome settles by a look-up, or by a complete export.

use crate::check::check;

/// Plays a story after Ana, whose provider's search lags by an hour, has got no answer.
fn check_unknown(story: &str) {
    check(&format!(
        "from release 7
         0s  ana asks inv of 80 looks 1h window 1s    => L.1.inv of 80 within 1000 ms, token 1
         1s  ana finishes inv/1 unknown ended token 1 => unknown: L.1.inv of ana, look up in 3600000 ms
         {story}"
    ));
}

const LOOK_UP: &str = "look up; unknown: L.1.inv of ana, look up in 0 ms";
const UNKNOWN: &str = "unknown: L.1.inv of ana, look up in 0 ms";

#[test]
fn a_look_up_finds_the_payment_at_any_time() {
    check_unknown(
        "
         1s  case of inv                      => running
         1s  ben asks inv of 80 looks 1h      => look up; unknown: L.1.inv of ana, look up in 3600000 ms
         1s  ben answers inv/1 pending id P1  => pending: P1 of L.1.inv
         1d  ben asks inv of 80 looks 1h      => look up; pending: P1 of L.1.inv
         1d  ben answers inv/1 charged id P1  => paid by P1
         1d  needs of inv                     => none
    ",
    );
}

#[test]
fn no_payment_counts_only_if_the_time_in_flight_was_over_before_the_look_up_began() {
    check_unknown(&format!(
        "
         1h  ben asks inv of 80 looks 1h  => look up; unknown: L.1.inv of ana, look up in 1000 ms
         2h  ben answers inv/1 none       => {UNKNOWN}
         2h  ben asks inv of 80 looks 1h  => {LOOK_UP}
         2h  ben answers inv/1 none       => not before 0 ms
         2h  ana finishes inv/1 unknown ended token 1 => not before 0 ms
         2h  ben asks inv of 80 looks 1h  => L.2.inv of 80 within 60000 ms, token 2
         2h  ben answers inv/1 none       => held by ben
         2h  needs of inv                 => none
    "
    ));
}

#[test]
fn no_clock_stands_in_for_a_holder_that_has_not_reported_its_end() {
    for report in [
        "leader tick => done",
        "ana finishes inv/1 unknown token 1 => unknown: L.1.inv of ana, look up in 3660000 ms",
    ] {
        check(&format!(
            "from release 7
             0s  ana asks inv of 80 looks 1h       => L.1.inv of 80 within 60000 ms, token 1
             0s  {report}
             1min  leader tick                     => done
             2h  ben asks inv of 80 looks 1h       => {LOOK_UP}
             2h  case of inv                       => running
             2h  ben answers inv/1 none            => {UNKNOWN}
             2h  case of inv                       => question
            99d  ben asks inv of 80 looks 1h       => {LOOK_UP}
            99d  ben answers inv/1 none            => {UNKNOWN}
            99d  clerk resolves inv/1 not charged confirmed => PENDING"
        ));
    }
}

#[test]
fn a_late_report_of_the_end_takes_the_question_back() {
    check(&format!(
        "from release 7
         0s  ana asks inv of 80 looks 1h              => L.1.inv of 80 within 60000 ms, token 1
       1min  leader tick                              => done
         2h  ben asks inv of 80 looks 1h              => {LOOK_UP}
         2h  ben answers inv/1 none                   => {UNKNOWN}
         2h  ben asks inv of 80 looks 1h              => {LOOK_UP}
         3h  ana finishes inv/1 unknown ended token 1 => unknown: L.1.inv of ana, look up in 3600000 ms
         3h  case of inv                              => running
         5h  ben answers inv/1 none                   => {UNKNOWN}
         5h  ben asks inv of 80 looks 1h              => {LOOK_UP}
         5h  ben answers inv/1 none                   => not before 0 ms"
    ));
}

#[test]
fn the_reports_of_release_6_never_say_that_a_function_has_ended() {
    check(&format!(
        "from release 6 until 6
         0s  ana asks inv of 80                 => L.1.inv of 80 within 60000 ms, token 1
         0s  ana finishes inv/1 unknown token 1 => unknown: L.1.inv of ana, look up in 360000 ms
         1s  op upgrades to 7                   => done
         1h  ben asks inv of 80 looks 1s        => {LOOK_UP}
         1h  ben answers inv/1 none             => {UNKNOWN}
         1h  ben asks inv of 80 looks 1s        => {LOOK_UP}
         1h  ben answers inv/1 charged id P1    => paid by P1"
    ));
}

#[test]
fn an_operator_confirms_no_stop_of_a_function_that_has_ended() {
    check_unknown("2h  op resolves inv/1 not charged => PENDING");
}

#[test]
fn the_longer_of_two_times_in_flight_holds() {
    check_unknown(
        "
         1s  ben asks inv of 80 looks 1s  => look up; unknown: L.1.inv of ana, look up in 3600000 ms
         2h  ben asks inv of 80 looks 1s  => look up; unknown: L.1.inv of ana, look up in 0 ms
         2h  cyd asks inv of 80 looks 3h  => look up; unknown: L.1.inv of ana, look up in 3601000 ms
         2h  ben answers inv/1 none       => unknown: L.1.inv of ana, look up in 3601000 ms
    ",
    );
}

#[test]
fn the_longer_time_also_holds_for_a_payment_that_has_outlived_its_attempt() {
    check(
        "
        from release 7
         0s  ana asks inv of 80                       => L.1.inv of 80 within 60000 ms, token 1
         0s  ana finishes inv/1 pending id P1 token 1 => pending: P1 of L.1.inv
         1d  web tells inv P1 failed dated 1d         => not before 86400000 ms
        25h  web tells inv P1 pending dated 25h       => pending: P1 of L.1.inv
         2d  ben asks inv of 80 looks 36h             => look up; pending: P1 of L.1.inv
         2d  ben answers inv/1 failed id P1           => pending: P1 of L.1.inv
    ",
    );
}

#[test]
fn only_the_failure_of_the_pending_payment_ends_an_attempt_at_once() {
    check_unknown(
        "
         1s  ben asks inv of 80 looks 1h      => look up; unknown: L.1.inv of ana, look up in 3600000 ms
         1s  ben answers inv/1 failed id P0   => unknown: L.1.inv of ana, look up in 3600000 ms
         1s  ben answers inv/1 pending id P1  => pending: P1 of L.1.inv
         1s  ben answers inv/1 failed id P1   => pending: P1 of L.1.inv
         1s  ben asks inv of 80 looks 1h      => look up; pending: P1 of L.1.inv
         1s  ben answers inv/1 failed id P1   => not before 86400000 ms
         1s  ben answers inv/1 pending id P1  => not before 86400000 ms
    ",
    );
    check_unknown(&format!(
        "
         2h  ben asks inv of 80 looks 1h     => {LOOK_UP}
         2h  ben answers inv/1 failed id P0  => not before 0 ms
    "
    ));
}

#[test]
fn after_pending_news_a_search_may_still_show_the_first_failure() {
    check_unknown(
        "
         1d  web tells inv P1 pending ref 1  => pending: P1 of L.1.inv
         1d  ben asks inv of 80 looks 1h     => look up; pending: P1 of L.1.inv
         1d  ben answers inv/1 failed id P1  => pending: P1 of L.1.inv
        25h  ben asks inv of 80 looks 1h     => look up; pending: P1 of L.1.inv
        25h  ben answers inv/1 failed id P1  => not before 86400000 ms
        25h  web tells inv P1 pending        => pending: P1 of L.1.inv
        25h  case of inv                     => running
        26h  ben asks inv of 80 looks 1h     => look up; pending: P1 of L.1.inv
        26h  ben answers inv/1 failed id P1  => not before 82800000 ms
    ",
    );
}

#[test]
fn a_payment_that_a_late_answer_brings_is_recorded() {
    check_unknown(&format!(
        "
         2h  ben asks inv of 80 looks 1h      => {LOOK_UP}
         2h  op resolves inv/1 not charged    => PENDING
         2h  ben answers inv/1 pending id P1  => pending: P1 of L.1.inv
         2h  ben answers inv/1 charged id P1  => paid by P1
    "
    ));
}

#[test]
fn an_invoice_needs_a_person_a_day_after_the_wait_for_its_look_up() {
    check(
        "
        from release 7
         0s  ana asks inv of 80 looks 36h window 1s   => L.1.inv of 80 within 1000 ms, token 1
         1s  ana finishes inv/1 unknown ended token 1 => unknown: L.1.inv of ana, look up in 129600000 ms
         1s  ana asks two of 80 looks 36h window 1s   => L.1.two of 80 within 1000 ms, token 2
         1s  ana finishes two/1 unknown ended token 2 => unknown: L.1.two of ana, look up in 129601000 ms
        60h  ben asks two of 80 looks 36h             => look up; unknown: L.1.two of ana, look up in 0 ms
        60h  ben answers two/1 none                   => not before 0 ms
        60h  needs of two                             => none
        60h  case of inv                              => running
        61h  leader tick                              => done
        61h  case of inv                              => question
        62h  ben asks inv of 80 looks 36h             => look up; unknown: L.1.inv of ana, look up in 0 ms
        62h  ben answers inv/1 none                   => not before 0 ms
        62h  case of inv                              => awaits its application
    ",
    );
}

#[test]
fn three_attempts_in_a_row_without_a_payment_stop_the_invoice() {
    let mut story = "from release 7\n".to_owned();
    for n in 1..=3 {
        let state = if n < 3 {
            "not before 0 ms"
        } else {
            "needs a person: FAILED"
        };
        let unknown = format!("unknown: L.{n}.inv of ana, look up in");
        story += &format!(
            "{n}0min  ana asks inv looks 1s => L.{n}.inv of 500 within 60000 ms, token {n}
             {n}0min  ana finishes inv/{n} unknown ended token {n} => {unknown} 61000 ms
             {n}5min  ana asks inv looks 1s => look up; {unknown} 0 ms
             {n}5min  ana answers inv/{n} none => {state}\n"
        );
    }
    story += "
        1h  case of inv               => no_payment_found
        1h  op accepts look-up on inv => FAILED
        1h  op retries inv            => PENDING
        1h  ana asks inv looks 1s => L.4.inv of 500 within 60000 ms, token 4
        1h  ana finishes inv/4 unknown ended token 4 => unknown: L.4.inv of ana, look up in 61000 ms
        2h  ana asks inv looks 1s => look up; unknown: L.4.inv of ana, look up in 0 ms
        2h  ana answers inv/4 none => not before 0 ms";
    check(&story);
}

#[test]
fn with_keys_the_look_up_comes_before_the_next_holder() {
    check(
        "
        from release 7
         0s  ana asks inv keys 1h looks 5min for 10s  => L.1.inv of 500 within 60000 ms, token 1
        10s  leader tick                              => done
        20s  ben asks inv keys 1h looks 5min          => look up; unknown: L.1.inv of ana, look up in 3220000 ms
        20s  ben answers inv/1 none                   => not before 0 ms
        20s  ben asks inv keys 1h looks 5min          => L.1.inv of 500 within 60000 ms, token 2, continued
        20s  ben finishes inv/1 declined ended token 2 => unknown: L.1.inv of ana, ben, look up in 360000 ms
        30s  ana finishes inv/1 unknown ended token 1 => unknown: L.1.inv of ana, ben, look up in 350000 ms
         1h  ben asks inv keys 1h looks 5min          => look up; unknown: L.1.inv of ana, ben, look up in 0 ms
         1h  ben answers inv/1 failed id P1           => not before 60000 ms
         1h  needs of inv                             => none
    ",
    );
}

#[test]
fn a_key_that_was_not_sent_is_looked_up_before_a_new_one() {
    check(
        "
        from release 7
         0s  ana asks inv of 80 keys 1h looks 1s      => L.1.inv of 80 within 60000 ms, token 1
         0s  ana finishes inv/1 unsent ended token 1  => not before 10000 ms
         0s  ana asks two of 80 keys 1h looks 1s      => L.1.two of 80 within 60000 ms, token 2
         0s  ana finishes two/1 unsent ended token 2  => not before 10000 ms
        10s  ben asks two of 80 keys 1h looks 1s      => L.1.two of 80 within 60000 ms, token 3, continued
        10s  ben finishes two/1 declined ended token 3 => not before 60000 ms
         3d  ben asks inv of 80 keys 1h looks 1s      => look up; unknown: L.1.inv of ana, look up in 0 ms
         3d  case of inv                              => running
         3d  ben answers inv/1 charged id P1          => paid by P1
         3d  ben asks two of 80 keys 1h looks 1s      => look up; unknown: L.1.two of ben, look up in 0 ms
         3d  ben answers two/1 none                   => not before 0 ms
         3d  ben asks two of 80 keys 1h looks 1s      => L.2.two of 80 within 60000 ms, token 4
    ",
    );
}

#[test]
fn a_cancellation_waits_for_the_look_up_of_a_kept_key() {
    check(
        "
        from release 7
         0s  ana asks inv of 80 keys 1h looks 1s      => L.1.inv of 80 within 60000 ms, token 1
         0s  ana finishes inv/1 unsent ended token 1  => not before 10000 ms
         0s  ana asks two of 80 keys 1h looks 1s      => L.1.two of 80 within 60000 ms, token 2
         0s  ana finishes two/1 unsent ended token 2  => not before 10000 ms
         0s  ana asks six of 80 keys 1h looks 1s      => L.1.six of 80 within 60000 ms, token 3
         0s  ana finishes six/1 unsent ended token 3  => not before 10000 ms
       5min  op revokes inv                           => IN_DOUBT
       5min  op revokes two                           => IN_DOUBT
       5min  op revokes six                           => IN_DOUBT
       5min  case of inv                              => running
       5min  ben asks inv of 80 keys 1h looks 1s      => look up; unknown: L.1.inv of ana, look up in 0 ms
       5min  ben answers inv/1 charged id P1          => needs a person: REVIEW
             alarm: inv P1: charged although cancelled
       5min  ben asks two of 80 keys 1h looks 1s      => look up; unknown: L.1.two of ana, look up in 0 ms
       5min  ben answers two/1 none                   => cancelled
       5min  ben asks two of 80 keys 1h looks 1s      => cancelled
         2d  leader tick                              => done
         2d  case of six                              => question
    ",
    );
}

#[test]
fn a_cancellation_during_the_call_waits_for_the_look_up_of_a_kept_key() {
    check(
        "
        from release 7
         0s  ana asks inv of 80 keys 1h looks 1s            => L.1.inv of 80 within 60000 ms, token 1
         0s  op revokes inv                                 => CHARGING
         0s  ana finishes inv/1 unsent ended token 1        => unknown: L.1.inv of ana, look up in 61000 ms
         0s  ana asks two of 80 keys 1h looks 1s            => L.1.two of 80 within 60000 ms, token 2
         0s  ana finishes two/1 unsent ended token 2        => not before 10000 ms
        10s  ben asks two of 80 keys 1h looks 1s            => L.1.two of 80 within 60000 ms, token 3, continued
        10s  op revokes two                                 => CHARGING
        10s  ben finishes two/1 declined never ended token 3 => unknown: L.1.two of ben, look up in 61000 ms
       5min  ben asks inv of 80 keys 1h looks 1s            => look up; unknown: L.1.inv of ana, look up in 0 ms
       5min  ben answers inv/1 none                         => cancelled
       5min  ben asks two of 80 keys 1h looks 1s            => look up; unknown: L.1.two of ben, look up in 0 ms
       5min  ben answers two/1 none                         => cancelled
    ",
    );
}

#[test]
fn other_money_for_the_whole_debt_waits_for_the_look_up_of_a_kept_key() {
    check(
        "
        from release 7
         0s  ana asks inv of 80 keys 1h looks 1s      => L.1.inv of 80 within 60000 ms, token 1
         0s  ana finishes inv/1 unsent ended token 1  => not before 10000 ms
         0s  ana asks two of 80 keys 1h looks 1s      => L.1.two of 80 within 60000 ms, token 2
         0s  ana finishes two/1 unsent ended token 2  => not before 10000 ms
         0s  ana asks six of 80 keys 1h looks 1s      => L.1.six of 80 within 60000 ms, token 3
         0s  ana finishes six/1 unsent ended token 3  => not before 10000 ms
       5min  op records transfer T1 of 80 on inv      => IN_DOUBT
       5min  ben asks inv of 80 keys 1h looks 1s      => look up; unknown: L.1.inv of ana, look up in 0 ms
       5min  ben answers inv/1 charged id P1          => needs a person: REVIEW | from 9: paid by T1
             alarm: inv P1: charged a second time
       5min  op records transfer T2 of 80 on two      => IN_DOUBT
       5min  ben asks two of 80 keys 1h looks 1s      => look up; unknown: L.1.two of ana, look up in 0 ms
       5min  ben answers two/1 none                   => paid by T2
       5min  web tells six P3 succeeded               => unknown: L.1.six of ana, look up in 0 ms
       5min  ben asks six of 80 keys 1h looks 1s      => look up; unknown: L.1.six of ana, look up in 0 ms
       5min  ben answers six/1 charged id P3          => paid by P3
    ",
    );
}

#[test]
fn a_repeated_cancellation_of_a_kept_key_changes_nothing() {
    check(
        "
        from release 7
         0s  ana asks inv of 80 keys 1h looks 1s      => L.1.inv of 80 within 60000 ms, token 1
         0s  ana finishes inv/1 unsent ended token 1  => not before 10000 ms
         1s  op cancels inv                           => IN_DOUBT
         1s  op cancels inv                           => IN_DOUBT
       5min  ben asks inv of 80 keys 1h looks 1s      => look up; unknown: L.1.inv of ana, look up in 0 ms
       5min  ben answers inv/1 none                   => cancelled
    ",
    );
}

#[test]
fn the_look_up_of_a_kept_key_leaves_a_failed_invoice_to_a_person() {
    check(
        "
        from release 7
         0s  ana asks inv of 80 keys 1h looks 1s      => L.1.inv of 80 within 60000 ms, token 1
         0s  ana finishes inv/1 unsent ended token 1  => not before 10000 ms
         1s  op records transfer T1 of 100 on inv     => REVIEW
             alarm: inv T1: charged with another sum than invoiced
         2s  op strikes T1 of inv                     => FAILED
         3s  op revokes inv                           => IN_DOUBT
         4s  clerk undoes 3 on inv                    => IN_DOUBT
       5min  ben asks inv of 80 keys 1h looks 1s      => look up; unknown: L.1.inv of ana, look up in 0 ms
       5min  ben answers inv/1 none                   => needs a person: FAILED
    ",
    );
}

#[test]
fn the_look_up_of_a_kept_key_leaves_the_schedule_for_an_undo() {
    check(
        "
        from release 7
         0s  ana asks inv of 80 keys 1h looks 1s             => L.1.inv of 80 within 60000 ms, token 1
         0s  ana finishes inv/1 unsent ended token 1         => not before 10000 ms
        10s  ben asks inv of 80 keys 1h looks 1s             => L.1.inv of 80 within 60000 ms, token 2, continued
        10s  ben finishes inv/1 declined wait 3d ended token 2  => not before 259200000 ms
        10s  op records transfer T1 of 80 on inv             => IN_DOUBT
       5min  ben asks inv of 80 keys 1h looks 1s             => look up; unknown: L.1.inv of ben, look up in 0 ms
       5min  ben answers inv/1 none                          => paid by T1
       5min  clerk undoes 1 on inv                           => PENDING
         2d  ben asks inv of 80 keys 1h looks 1s             => not before 86410000 ms
    ",
    );
}

#[test]
fn the_unsent_payment_of_a_former_payer_is_a_question() {
    check(
        "
        from release 7
         0s  ana asks inv of 80 to ana keys 1h looks 1s    => L.1.inv of 80 within 60000 ms, token 1
         0s  ana finishes inv/1 unsent ended token 1       => not before 10000 ms
         1s  op states inv of 80 to ben formerly ana late  => corrected
       5min  ben asks inv of 80 to ben keys 1h looks 1s    => look up; unknown: L.1.inv of ana, look up in 0 ms
       5min  ben answers inv/1 charged id P1               => needs a person: REVIEW
             alarm: inv P1: charged under an attempt that was not open
    ",
    );
}

#[test]
fn news_without_an_attempt_is_a_question_after_a_change_of_the_payer() {
    check(
        "
        from release 7
         0s  ana asks inv of 80 to ana keys 1h looks 1s    => L.1.inv of 80 within 60000 ms, token 1
         0s  ana finishes inv/1 unsent ended token 1       => not before 10000 ms
         1s  op states inv of 80 to ben formerly ana late  => corrected
       5min  web tells inv P1 succeeded                    => needs a person: REVIEW
             alarm: inv P1: charged under an attempt that was not open
    ",
    );
}

#[test]
fn the_first_failure_does_not_end_a_second_presentation_that_a_look_up_has_confirmed() {
    check(
        "
        from release 7
         0s  ana asks inv of 80 looks 1h              => L.1.inv of 80 within 60000 ms, token 1
         0s  ana finishes inv/1 pending id P1 token 1 => pending: P1 of L.1.inv
         1d  ben asks inv of 80 looks 1h              => look up; pending: P1 of L.1.inv
         1d  ben answers inv/1 failed id P1           => not before 86400000 ms
        25h  web tells inv P1 pending dated 1s        => pending: P1 of L.1.inv
         2d  ben asks inv of 80 looks 1h              => look up; pending: P1 of L.1.inv
         2d  ben answers inv/1 pending id P1          => pending: P1 of L.1.inv
         2d  web tells inv P1 failed dated 1d         => pending: P1 of L.1.inv
    ",
    );
}

#[test]
fn an_export_ends_only_an_attempt_whose_whole_time_it_covers() {
    check(
        "
        from release 7
         1h  ana asks inv of 80 keys 30d for 10s        => L.1.inv of 80 within 60000 ms, token 1
         1h  op exports inv/1 from 0s to 1h stopped     => refused: invoice inv is held by ana for another 10000 ms
      61min  leader tick                                => done
         2h  op exports inv/1 from 1h to 2h stopped     => refused: from_unix_ms must be before the attempt began
         2h  op exports inv/1 from 0s to 66min stopped  => refused: to_unix_ms must be after the attempt's time in flight
         2h  op exports inv/1 from 0s to 3h stopped     => refused: to_unix_ms must be in the past
         2h  op exports inv/1 from 0s to 2h             => refused: holders_stopped must be set: ana may still send
         2h  op exports inv/1 from 0s to 2h stopped     => not before 0 ms
         2h  ben asks inv of 80 keys 30d                => L.2.inv of 80 within 60000 ms, token 2
         2h  op exports inv/1 from 0s to 2h stopped     => held by ben
    ",
    );
}

#[test]
fn a_payment_that_was_recorded_as_a_transfer_settles_its_attempt_when_it_is_resolved() {
    check_unknown(
        "
         1s  op records transfer P1 of 80 on inv => IN_DOUBT
         1s  clerk resolves inv/1 charged P1     => PAID
         1s  balance of inv                      => PAID, owed 80, paid 80
    ",
    );
}

/// A look-up by the invoice's id can answer late, and name the next attempt's payment.
const PAYMENT_AT_EARLIER_ATTEMPT: &str = "from release 8
    0s   ana asks inv of 80                       => L.1.inv of 80 within 60000 ms, token 1
    0s   ana finishes inv/1 unsent token 1        => not before 10000 ms
    60s  ben asks inv of 80                       => L.2.inv of 80 within 60000 ms, token 2
    61s  cyd finishes inv/1 charged id P1         => unknown: L.2.inv of ben, look up in 359000 ms
         alarm: inv P1: charged under an attempt that was not open
";

#[test]
fn an_attempt_whose_payment_an_earlier_one_has_ends_without_a_charge() {
    check(&format!(
        "{PAYMENT_AT_EARLIER_ATTEMPT}
        3d  clerk resolves inv/2 not charged confirmed => REVIEW
        3d  op confirms inv/1 P1             => PAID
        3d  balance of inv                          => PAID, owed 80, paid 80
    "
    ));
}

#[test]
fn a_holder_or_a_person_claims_the_payment_that_an_earlier_attempt_has() {
    for claim in [
        "62s  ben finishes inv/2 charged id P1 ended token 2 => needs a person: REVIEW",
        "2d   op resolves inv/2 charged P1                   => REVIEW",
    ] {
        check(&format!(
            "{PAYMENT_AT_EARLIER_ATTEMPT}
            {claim}
            3d  op confirms inv/2 P1        => PAID
            3d  balance of inv                     => PAID, owed 80, paid 80
            4d  web tells inv P1 returned R1 of 80 => needs a person: FAILED
            4d  case of inv                        => money_returned
        "
        ));
    }
}

/// Attempt 2's own request may still make a second payment.
#[test]
fn a_report_without_a_permission_claims_no_payment_of_an_earlier_attempt() {
    check(&format!(
        "{PAYMENT_AT_EARLIER_ATTEMPT}
        100s  cyd finishes inv/2 charged id P1 => unknown: L.2.inv of ben, look up in 320000 ms
    "
    ));
}
