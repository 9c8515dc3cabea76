//! A look-up comes before each permission, must prove itself, and checks each payment. See
//! docs/internals/look-ups.md.

use crate::check::check;

fn check_all(story: &str) {
    check(&format!("from release 9\n # with all look-ups\n {story}"));
}

/// Plays a story after the first ticket of an invoice of 80.
fn check_asked(story: &str) {
    check_all(&format!(
        "0s  ana asks inv of 80 looks 1h => look L.1.inv up first
         {story}"
    ));
}

/// Plays a story after Ana has got the first permission.
fn check_permitted(story: &str) {
    check_asked(&format!(
        "0s  ana answers inv/1 none      => not before 0 ms
         0s  ana asks inv of 80 looks 1h => L.1.inv of 80 within 60000 ms, token 1
         {story}"
    ));
}

/// Plays a story after P1 has paid, and the look-up has found it.
fn check_proven(story: &str) {
    check_permitted(&format!(
        "0s  ana finishes inv/1 charged id P1 ended token 1 => check L.1.inv; paid by P1
         0s  ana answers inv/1 charged id P1                => paid by P1
         0s  proofs                                         => - proven
         {story}"
    ));
}

/// The request for another invoice gets no answer at two hours.
const LOST: &str = "
    2h  ana asks two of 80 looks 1h              => look L.1.two up first
    2h  ana answers two/1 all                    => not before 0 ms
    2h  ana asks two of 80 looks 1h              => L.1.two of 80 within 60000 ms, token 2
    2h  ana finishes two/1 unknown ended token 2 => unknown: L.1.two of ana, look up in 3660000 ms";
const LOOK_UP_TWO: &str = "look up; unknown: L.1.two of ana, look up in 0 ms";
const UNKNOWN_TWO: &str = "unknown: L.1.two of ana, look up in 0 ms";

#[test]
fn an_invoice_whose_look_up_never_answers_is_listed_after_a_day() {
    check_asked(
        "23h  ana asks inv of 80 looks 1h => look L.1.inv up first
         23h  case of inv                 => awaits its application
         24h  leader tick                 => done
         24h  case of inv                 => begin_refused
         25h  ana asks inv of 80 looks 1h => look L.1.inv up first
         25h  ana answers inv/1 none      => not before 0 ms
         25h  case of inv                 => awaits its application",
    );
}

#[test]
fn an_answer_is_fresh_only_for_minutes_and_for_its_leader_and_its_provider() {
    check_asked(
        "0s    ana answers inv/1 none               => not before 0 ms
         6min  ana asks inv of 80 looks 1h          => look L.1.inv up first
         6min  ana answers inv/1 none               => not before 0 ms
         7min  a new leader counts from 6min
         7min  ana asks inv of 80 looks 1h          => look L.1.inv up first
         7min  ana answers inv/1 none               => not before 0 ms
         7min  ben asks inv of 80 looks 1h via bank => look L.1.inv up first",
    );
}

#[test]
fn a_call_that_could_get_no_permission_asks_nothing() {
    check_permitted(
        "0s  ben asks inv of 80 looks 1h               => held by ana
         0s  ana finishes inv/1 declined ended token 1 => not before 60000 ms
         1s  ben asks inv of 80 looks 1h               => not before 59000 ms
         1h  ben asks inv of 80 looks 1h charging 70   => other amount: 80 due
         1h  ben asks inv of 80 looks 1h               => look L.2.inv up first",
    );
}

#[test]
fn the_key_of_a_request_that_was_not_sent_is_asked_about_before_and_after_the_next_one() {
    let unsent = "
        0s  ana finishes inv/1 unsent ended token 1 => not before 10000 ms
       10s  ana asks inv of 80 looks 1h             => look L.1.inv up first";
    check_permitted(&format!(
        "{unsent}
         10s  ana answers inv/1 charged id P1 => needs a person: REVIEW
              alarm: inv P1: charged under an attempt that was not open"
    ));
    check_permitted(&format!(
        "{unsent}
         10s  ana answers inv/1 none          => not before 0 ms
         10s  ana asks inv of 80 looks 1h     => look L.2.inv up first
         10s  ana answers inv/2 none          => not before 0 ms
         10s  ana asks inv of 80 looks 1h     => L.2.inv of 80 within 60000 ms, token 2
         10s  ana finishes inv/2 charged id P2 token 2 => check L.2.inv; paid by P2
          2h  ana asks inv of 80 looks 1h     => check L.2.inv; paid by P2
          2h  ana answers inv/2 charged id P2 => paid by P2
          2h  ana asks inv of 80 looks 1h     => check L.1.inv; paid by P2
          2h  ana answers inv/1 none          => paid by P2
          2h  ana asks inv of 80 looks 1h     => paid by P2
          2h  proofs                          => - proven"
    ));
}

#[test]
fn a_ledger_that_has_lost_attempts_asks_about_each_following_key() {
    check_asked(
        "0s  ana answers inv/1 failed id P1        => not before 0 ms
         0s  ana asks inv of 80 looks 1h           => look L.2.inv up first
         0s  proofs                                => none
         0s  ana answers inv/2 pending id P2       => pending: P2 of L.2.inv
         1d  ana asks inv of 80 looks 1h           => look up; pending: P2 of L.2.inv
         1d  ana answers inv/2 charged id P2 of 80 => paid by P2
         1d  needs of inv                          => none
         1d  proofs                                => lost entries of inv
         1d  clerk accepts look-up on inv          => PAID
         1d  proofs                                => none",
    );
}

#[test]
fn a_search_by_the_invoice_uses_up_one_number_for_one_failure() {
    check_asked(
        "0s  ana answers inv/1 failed id P1 => not before 0 ms
         0s  ana asks inv of 80 looks 1h    => look L.2.inv up first
         0s  ana answers inv/2 failed id P1 => not before 0 ms
         0s  ana asks inv of 80 looks 1h    => L.2.inv of 80 within 60000 ms, token 1",
    );
}

#[test]
fn a_list_finds_a_payment_behind_an_attempt_that_the_provider_never_got() {
    check_asked(
        "0s  ana answers inv/1 all P3 succeeded of 80 ref 3 ; P2 failed ref 2 => paid by P3
         0s  proofs => lost entries of inv",
    );
}

#[test]
fn a_payment_without_a_reference_pays_in_silence_only_if_it_states_the_debt() {
    check_asked("0s  ana answers inv/1 all P1 succeeded of 80 in EUR by cus-1 => paid by P1");
    for stated in [
        "of 80 in EUR",
        "of 80 in EUR by cus-2",
        "of 80 by cus-1",
        "of 80 in USD by cus-1",
        "of 50 in EUR by cus-1",
        "in EUR by cus-1",
    ] {
        check_asked(&format!(
            "0s  ana answers inv/1 all P1 succeeded {stated} => needs a person: REVIEW
                 alarm: inv P1: charged under an attempt that was not open
             0s  questions of inv => P1 NotStated"
        ));
    }
}

#[test]
fn a_running_payment_from_the_checkout_is_looked_up_until_it_ends() {
    check_asked(
        "0s  ana answers inv/1 all P1 pending => pending: P1
         1h  ana asks inv of 80 looks 1h      => look up; pending: P1
         1h  ana answers inv/1 all P1 pending dated 0s ; P1 failed wait 1s dated 1h => not before 1000 ms
         2h  ana asks inv of 80 looks 1h      => look L.1.inv up first
         2h  ana answers inv/1 all P1 failed  => not before 0 ms
         2h  ana asks inv of 80 looks 1h      => L.1.inv of 80 within 60000 ms, token 1",
    );
}

#[test]
fn a_list_that_repeats_a_returned_payment_lets_a_retry_charge() {
    for (paid, returned) in [("", ""), ("dated 0s", ""), ("dated 0s", "dated 1d")] {
        let list = format!("P1 returned R1 of 80 ref 1 {returned} ; P1 succeeded ref 1 {paid}");
        check_proven(&format!(
            "1d  ana asks inv of 80 looks 1h  => check L.1.inv; paid by P1
             1d  ana answers inv/1 all {list} => needs a person: FAILED
             2d  ana changes inv retry card-2 => not before 0 ms; 80 due
             2d  ana asks inv of 80 looks 1h  => look L.2.inv up first
             2d  ana answers inv/2 all {list} => not before 0 ms
             2d  ana asks inv of 80 looks 1h  => L.2.inv of 80 within 60000 ms, token 2"
        ));
    }
}

/// Plays a story after P1 was returned on day 5, and the application has retried on day 10.
fn check_retried(date: &str, story: &str) {
    check_proven(&format!(
        "5d  web tells inv P1 returned R1 of 80 {date} => needs a person: FAILED
        10d  ana changes inv retry card-2              => not before 0 ms; 80 due
        10d  ana asks inv of 80 looks 1h               => look L.2.inv up first
         {story}"
    ));
}

#[test]
fn a_second_success_is_a_question_whenever_the_ledger_has_heard_of_an_undated_return() {
    for date in ["4d", "9d"] {
        check_retried(
            "",
            &format!(
                "10d  ana answers inv/2 all P1 succeeded dated {date} => needs a person: REVIEW
                      alarm: inv P1#2: charged under an attempt that was not open"
            ),
        );
    }
}

#[test]
fn a_debit_that_runs_again_blocks_the_invoice_and_its_first_success_adds_no_money() {
    let list = "P1 succeeded dated 0s ; P1 returned R1 of 80 dated 5d ; P1 pending dated 7d";
    check_retried(
        "dated 5d",
        &format!(
            "10d  ana answers inv/2 all {list} => pending: P1 of L.1.inv
             11d  ana asks inv of 80 looks 1h  => look up; pending: P1 of L.1.inv
             11d  ana answers inv/1 all {list} => pending: P1 of L.1.inv
             11d  questions of inv             => none"
        ),
    );
    let list = "P1 succeeded ; P1 returned R1 of 80 ; P1 pending";
    check_retried(
        "",
        &format!(
            "10d  ana answers inv/2 all {list} => pending: P1 of L.1.inv
             11d  ana asks inv of 80 looks 1h  => look up; pending: P1 of L.1.inv
             11d  ana answers inv/1 all {list} => pending: P1 of L.1.inv
             11d  questions of inv             => none"
        ),
    );
}

#[test]
fn a_second_success_in_the_list_that_brings_the_return_is_a_question() {
    check_proven(
        "2d  ana asks inv of 80 looks 1h => check L.1.inv; paid by P1
         2d  ana answers inv/1 all P1 succeeded dated 2d ; P1 returned R1 of 80 dated 1d => needs a person: REVIEW
             alarm: inv P1#2: charged under an attempt that was not open",
    );
}

#[test]
fn an_earlier_payment_under_the_key_of_the_open_attempt_does_not_end_that_attempt() {
    check_retried(
        "dated 5d",
        "10d  ana answers inv/2 none                   => not before 0 ms
         10d  ana asks inv of 80 looks 1h              => L.2.inv of 80 within 60000 ms, token 2
         10d  ana finishes inv/2 unknown ended token 2 => unknown: L.2.inv of ana, look up in 3660000 ms
        245h  ana asks inv of 80 looks 1h              => look up; unknown: L.2.inv of ana, look up in 0 ms
        245h  ana answers inv/2 all P1 succeeded ref 2 => unknown: L.2.inv of ana, look up in 0 ms",
    );
}

#[test]
fn a_key_that_was_not_sent_and_has_a_payment_is_asked_about_once() {
    check_permitted(
        "0s  ana finishes inv/1 unsent ended token 1 => not before 10000 ms
        10s  ana asks inv of 80 looks 1h             => look L.1.inv up first
        10s  ana answers inv/1 pending id P1         => pending: P1 of L.1.inv
         1d  web tells inv P1 succeeded              => paid by P1
         2d  web tells inv P1 returned R1 of 80      => needs a person: FAILED
         3d  ana changes inv retry card-2            => not before 0 ms; 80 due
         3d  ana asks inv of 80 looks 1h             => look L.3.inv up first",
    );
}

#[test]
fn a_lost_failure_is_no_failure_of_the_lost_payment_after_it() {
    check_asked(
        "0s  ana answers inv/1 all P2 succeeded of 80 ref 2 ; P1 failed ref 1 => paid by P2",
    );
}

#[test]
fn a_final_failure_ends_an_attempt_without_an_answer_at_once() {
    check_proven(&format!(
        "{LOST}
         4h  ana asks two of 80 looks 1h          => {LOOK_UP_TWO}
         4h  ana answers two/1 failed id P2 never => needs a person: FAILED"
    ));
}

#[test]
fn a_failed_debit_that_the_provider_shows_as_running_blocks_the_next_attempt() {
    check_permitted(
        "0s  ana finishes inv/1 pending id P1 token 1    => look up; pending: P1 of L.1.inv
         1d  web tells inv P1 failed wait 1s dated 1d    => not before 1000 ms
         2d  ana asks inv of 80 looks 1h                 => look L.2.inv up first
         2d  ana answers inv/2 all P1 pending dated 0s   => pending: P1 of L.1.inv",
    );
}

#[test]
fn no_payment_ends_an_attempt_only_once_the_look_up_has_found_a_payment() {
    check_permitted(&format!(
        "0s  ana finishes inv/1 charged id P1 ended token 1 => check L.1.inv; paid by P1
         0s  ana answers inv/1 none                         => paid by P1
         0s  proofs                                         => none
         {LOST}
         4h  ana asks two of 80 looks 1h     => {LOOK_UP_TWO}
         4h  ana answers two/1 none          => {UNKNOWN_TWO}
         4h  case of two                     => running
         2d  leader tick                     => done
         2d  case of two                     => question
         2d  ana asks inv of 80 looks 1h     => check L.1.inv; paid by P1
         2d  ana answers inv/1 charged id P1 => paid by P1
         2d  ana asks two of 80 looks 1h     => {LOOK_UP_TWO}
         2d  ana answers two/1 none          => not before 0 ms"
    ));
}

#[test]
fn no_payment_counts_only_from_a_caller_that_names_the_provider_of_the_attempt() {
    check_proven(&format!(
        "{LOST}
         4h  ben asks two of 80 looks 1h via bank => {LOOK_UP_TWO}
         4h  ben answers two/1 none               => {UNKNOWN_TWO}
         4h  ana asks two of 80 looks 1h          => {LOOK_UP_TWO}
         4h  ana answers two/1 all                => not before 0 ms"
    ));
}

#[test]
fn a_payment_that_is_fetched_by_its_id_proves_nothing() {
    check_permitted(
        "0s  ana finishes inv/1 pending id P1 token 1 => look up; pending: P1 of L.1.inv
         1h  ana asks inv of 80 looks 1h              => look up; pending: P1 of L.1.inv
         1h  ana answers inv/1 charged id P1          => paid by P1
         1h  proofs                                   => none",
    );
}

#[test]
fn a_check_comes_once_after_the_time_in_flight_and_lapses_after_a_week() {
    check_proven(
        "59min  ana asks inv of 80 looks 1h     => paid by P1
            1h  ben asks inv of 80              => paid by P1
            1h  ana asks inv of 80 looks 1h     => check L.1.inv; paid by P1
            1h  ana answers inv/1 charged id P1 => paid by P1
            1h  ana asks inv of 80 looks 1h     => paid by P1",
    );
    check_proven("8d  ana asks inv of 80 looks 1h => paid by P1");
}

#[test]
fn a_late_answer_is_no_check_although_the_cluster_time_has_stood_still() {
    check_permitted(
        "0s  ana finishes inv/1 charged id P1 ended token 1 => check L.1.inv; paid by P1
         0s  wall is 2h ahead
         1s  ana answers inv/1 none                         => paid by P1
         1s  proofs                                         => none
         1s  ana asks inv of 80 looks 1h                    => check L.1.inv; paid by P1",
    );
}

#[test]
fn a_check_tells_another_customer_nothing() {
    check_proven(
        "1h  gym asks inv of 80 to cus-2 version 1 looks 1h => other customer_id; needs a person: PAID; total 80",
    );
}

#[test]
fn a_check_lists_a_second_payment() {
    check_proven(
        "1h  ana asks inv of 80 looks 1h => check L.1.inv; paid by P1
         1h  ana answers inv/1 all P1 succeeded ref 1 ; P2 succeeded ref 1 => needs a person: REVIEW
             alarm: inv P2: charged a second time
         1h  questions of inv            => P2 SecondId",
    );
}

#[test]
fn a_miss_withdraws_the_proof_until_the_payment_is_found_or_a_person_has_answered() {
    let missed = format!(
        "1h  ana asks inv of 80 looks 1h => check L.1.inv; paid by P1
         1h  ana answers inv/1 none      => paid by P1
         1h  proofs                      => - unproven misses inv/1
         1h  needs of inv                => none
         {LOST}
         4h  ana asks two of 80 looks 1h => {LOOK_UP_TWO}
         4h  ana answers two/1 none      => {UNKNOWN_TWO}"
    );
    check_proven(&format!(
        "{missed}
         9d  ana asks inv of 80 looks 1h     => check L.1.inv; paid by P1
         9d  ana answers inv/1 charged id P1 => paid by P1
         9d  proofs                          => - proven"
    ));
    check_proven(&format!(
        "{missed}
         4h  clerk accepts look-up on inv=> PAID
         4h  proofs                      => - unproven
         4h  ana asks inv of 80 looks 1h => paid by P1"
    ));
}

#[test]
fn a_pending_payment_keeps_its_currency_for_its_success() {
    check_all(
        "0s  ana asks inv of 80                              => L.1.inv of 80 within 60000 ms, token 1
         0s  ana finishes inv/1 pending id P1 in USD token 1 => pending: P1 of L.1.inv
         1d  web tells inv P1 succeeded                      => needs a person: REVIEW
             alarm: inv P1: charged with another sum than invoiced
         1d  questions of inv                                => P1 OtherSum",
    );
}

#[test]
fn holders_that_have_ended_leave_room_for_further_ones_and_still_make_a_decline_uncertain() {
    for last in ["declined", "unsent"] {
        let mut play = crate::early_news::empty(false);
        for holder in 1..=12 {
            let at_ms = holder * 3_600_000;
            let answer = play.ask(at_ms, &format!("w{holder} asks inv of 80 keys 30d"));
            assert!(answer.starts_with("L.1.inv"), "holder {holder}: {answer}");
            let outcome = if holder < 12 { "unknown" } else { last };
            let report = format!("w{holder} finishes inv/1 {outcome} ended token {holder}");
            let answer = play.ask(at_ms, &report);
            let is_open =
                holder < 12 || play.ask(at_ms, "ben asks inv of 80").starts_with("unknown");
            assert!(is_open, "{last}: {answer}");
        }
    }
}

#[test]
fn an_answer_that_is_too_old_makes_its_caller_wait() {
    check_asked(
        "6min  ana answers inv/1 none      => not before 300000 ms
         7min  ana asks inv of 80 looks 1h => look L.1.inv up first",
    );
}

#[test]
fn a_found_payment_that_the_ledger_must_refuse_lists_the_invoice() {
    let running: Vec<String> = (2..=34).map(|nth| format!("P{nth} pending")).collect();
    check_proven(&format!(
        "1h  ana asks inv of 80 looks 1h => check L.1.inv; paid by P1
         1h  ana answers inv/1 all P1 succeeded ref 1 ; {} => paid by P1
         1h  case of inv                 => unrecorded_news",
        running.join(" ; ")
    ));
}

#[test]
fn a_struck_payment_that_the_look_up_still_shows_is_a_question_once() {
    for date in ["", "dated 0s"] {
        check_proven(&format!(
            "1d  op strikes P1 of inv         => FAILED
             1d  ana changes inv retry card-2 => not before 0 ms; 80 due
             1d  ana asks inv of 80 looks 1h  => look L.2.inv up first
             1d  ana answers inv/2 all P1 succeeded ref 1 {date} => needs a person: REVIEW
                 alarm: inv P1#2: charged under an attempt that was not open
             2d  op strikes P1#2 of inv       => FAILED
             2d  ana changes inv retry card-3 => not before 0 ms; 80 due
             2d  ana asks inv of 80 looks 1h  => look L.3.inv up first
             2d  ana answers inv/3 all P1 succeeded ref 1 {date} => not before 0 ms"
        ));
    }
}

#[test]
fn a_second_success_is_a_question_although_a_check_has_dated_the_payment_with_it() {
    check_proven(
        "5d  ana asks inv of 80 looks 1h                  => check L.1.inv; paid by P1
         5d  ana answers inv/1 all P1 succeeded dated 4d  => paid by P1
         6d  web tells inv P1 returned R1 of 80           => needs a person: FAILED
         7d  ana changes inv retry card-2                 => not before 0 ms; 80 due
         7d  ana asks inv of 80 looks 1h                  => look L.2.inv up first
         7d  ana answers inv/2 all P1 succeeded dated 4d  => needs a person: REVIEW
             alarm: inv P1#2: charged under an attempt that was not open",
    );
}

#[test]
fn a_success_before_the_return_in_its_list_is_no_second_one() {
    check_retried(
        "",
        "10d  ana answers inv/2 all P1 succeeded dated 1s ; P1 returned R1 of 80 dated 5d => not before 0 ms",
    );
}

#[test]
fn an_attempt_that_no_payment_has_ended_is_checked_after_the_next_payment() {
    check_proven(&format!(
        "{LOST}
         4h  ana asks two of 80 looks 1h     => {LOOK_UP_TWO}
         4h  ana answers two/1 none          => not before 0 ms
         4h  ana asks two of 80 looks 1h     => look L.2.two up first
         4h  ana answers two/2 none          => not before 0 ms
         4h  ana asks two of 80 looks 1h     => L.2.two of 80 within 60000 ms, token 3
         4h  ana finishes two/2 charged id P3 token 3 => paid by P3
         6h  ana asks two of 80 looks 1h     => check L.2.two; paid by P3
         6h  ana answers two/2 charged id P3 => paid by P3
         6h  ana asks two of 80 looks 1h     => check L.1.two; paid by P3
         6h  ana answers two/1 charged id P2 => paid by P3
             alarm: two P2: charged a second time"
    ));
}

#[test]
fn a_key_is_sent_again_only_to_its_provider() {
    check_all(
        "0s  ana asks inv of 80 keys 30d via card       => L.1.inv of 80 within 60000 ms, token 1
         0s  ana finishes inv/1 unknown ended token 1   => not before 1000 ms
         1h  ben asks inv of 80 keys 30d via bank       => unknown: L.1.inv of ana, look up in 2588040000 ms",
    );
    check_all(
        "0s  ana asks inv of 80 keys 30d via card    => L.1.inv of 80 within 60000 ms, token 1
         0s  ana finishes inv/1 unsent ended token 1 => not before 10000 ms
         1h  ben asks inv of 80 keys 30d via bank    => L.2.inv of 80 within 60000 ms, token 2",
    );
}

#[test]
fn the_look_up_before_a_further_holder_hears_that_the_attempt_is_open() {
    check_all(
        "0s     ana asks inv of 80 keys 30d looks 1h => look L.1.inv up first
         0s     ana answers inv/1 none               => not before 0 ms
         0s     ana asks inv of 80 keys 30d looks 1h => L.1.inv of 80 within 60000 ms, token 1
         0s     ana finishes inv/1 unknown token 1   => not before 1000 ms
         2h     ana asks inv of 80 keys 30d looks 1h => look up; unknown: L.1.inv of ana, look up in 2581140000 ms
         2h     ana answers inv/1 none               => not before 0 ms
         3h     ana asks inv of 80 keys 30d looks 1h => look up; unknown: L.1.inv of ana, look up in 2577540000 ms
         3h     ana answers inv/1 none               => not before 0 ms
         3h     ana asks inv of 80 keys 30d looks 1h => L.1.inv of 80 within 60000 ms, token 2, continued",
    );
}

#[test]
fn an_attempt_of_release_8_takes_the_provider_of_the_first_look_up() {
    check(&format!(
        "from release 8 until 8
         # with all look-ups
         0s  ana asks two of 80 looks 1h              => L.1.two of 80 within 60000 ms, token 1
         0s  ana finishes two/1 unknown ended token 1 => unknown: L.1.two of ana, look up in 3660000 ms
         1s  op upgrades to 9                         => done
         2h  ana asks two of 80 looks 1h via bank     => {LOOK_UP_TWO}
         2h  ana answers two/1 charged id P1          => paid by P1
         2h  proofs                                   => bank proven"
    ));
}

#[test]
fn a_payment_whose_amount_was_guessed_asks_when_its_success_has_another_one() {
    for refund in [20, 29, 49] {
        check_all(&format!(
            "0s  ana asks inv of 29                        => L.1.inv of 29 within 60000 ms, token 1
             0s  ana finishes inv/1 pending id P1 token 1  => pending: P1 of L.1.inv
             1d  web tells inv P2 refunded F1 of {refund}  => pending: P1 of L.1.inv
             1d  web tells inv P2 succeeded of 49          => pending: P1 of L.1.inv
                 alarm: inv P2: charged under an attempt that was not open
             1d  questions of inv                          => P2 OtherReportedSum
             1d  case of inv                               => question"
        ));
    }
}
