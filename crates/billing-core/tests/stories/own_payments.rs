//! An own payment that takes time or comes back: pending, later news, and the reference.

use billing_core::Config;
use billing_core::limits::RELEASE;

use crate::check::{Play, check};

/// Plays a story after Ana's debit `P1` of 80 has become pending.
fn check_debit(story: &str) {
    check(&format!(
        "from release 7
         0s  ana asks inv of 80                                     => L.1.inv of 80 within 60000 ms, token 1
         0s  ana finishes inv/1 pending id P1 expected 5d ended token 1 => pending: P1 of L.1.inv
         {story}"
    ));
}

/// Plays a story after the bank has returned that debit on the second day.
fn check_returned(story: &str) {
    check_debit(&format!(
        "1d  web tells inv P1 succeeded dated 1d          => paid by P1
         2d  web tells inv P1 returned R1 of 80 dated 2d  => needs a person: FAILED
         {story}"
    ));
}

const BLOCKED: &str = "refused: invoice_id must be that of an invoice without a pending payment: \
                       wait for the outcome of P1";

#[test]
fn a_pending_payment_needs_no_person_and_its_success_pays() {
    check_debit(
        "
         1s  balance of inv               => WAITING, owed 80, due 80
         4d  ben asks inv of 80 keys 9d   => pending: P1 of L.1.inv
         4d  case of inv                  => running
         5d  web tells inv P1 succeeded   => paid by P1
         5d  web tells inv P1 succeeded   => paid by P1
         5d  web tells inv P1 pending     => paid by P1
         5d  ana finishes inv/1 pending id P1 ended token 1 => paid by P1
         5d  balance of inv               => PAID, owed 80, paid 80
         5d  case of inv                  => finished
    ",
    );
}

#[test]
fn no_retry_no_clock_and_no_search_ends_a_pending_payment() {
    check_debit(&format!(
        "
          1d  op retries inv                             => {BLOCKED}
          1d  op requeues inv                            => {BLOCKED}
          1d  ben finishes inv/1 none stopped ana        => {BLOCKED}
          1d  clerk resolves inv/1 not charged confirmed => {BLOCKED}
          1d  op exports inv/1 from 0s to 1d stopped     => {BLOCKED}
          1d  ana finishes inv/1 declined token 1        => pending: P1 of L.1.inv
          1d  ben asks inv of 80 looks 1s                => look up; pending: P1 of L.1.inv
          1d  ben answers inv/1 none                     => pending: P1 of L.1.inv
          1d  ben answers inv/1 failed id P0             => pending: P1 of L.1.inv
        400d  ben asks inv of 80                         => pending: P1 of L.1.inv
    "
    ));
}

#[test]
fn a_person_is_asked_three_days_after_the_expected_end_and_after_21_days_at_the_latest() {
    check_debit(
        "
           0s  ben asks two of 80                                  => L.1.two of 80 within 60000 ms, token 2
           0s  ben finishes two/1 pending id P2 expected 29d token 2 => pending: P2 of L.1.two
           7d  web tells inv P1 pending expected 9d                => pending: P1 of L.1.inv
         191h  leader tick                                         => done
         191h  case of inv                                         => running
           8d  leader tick                                         => done
           8d  case of inv                                         => pending_payment
           8d  op tells inv P1 failed checked                      => not before 86400000 ms
           8d  case of inv                                         => awaits its application
         503h  leader tick                                         => done
         503h  case of two                                         => running
          21d  leader tick                                         => done
          21d  case of two                                         => pending_payment
          21d  clerk resolves two/1 charged P2                     => PAID
          21d  case of two                                         => finished
    ",
    );
}

#[test]
fn a_failure_is_a_decline_that_counts_and_waits_a_day() {
    let mut story = "1d  web tells inv P1 failed => not before 86400000 ms\n".to_owned();
    for n in 2..=3 {
        let state = if n < 3 {
            "not before 86400000 ms"
        } else {
            "not before 86400000 ms | from 9: needs a person: FAILED"
        };
        story += &format!(
            "{n}d  ana asks inv of 80 => L.{n}.inv of 80 within 60000 ms, token {n}
             {n}d  ana finishes inv/{n} pending id P{n} token {n} => pending: P{n} of L.{n}.inv
             {n}d  web tells inv P{n} failed => {state}\n"
        );
    }
    check_debit(&(story + "4d  case of inv => awaits its application | from 9: failed"));
}

#[test]
fn a_repeated_failure_does_not_end_the_next_attempt() {
    check_debit(
        "
         1d  web tells inv P1 failed                   => not before 86400000 ms
         2d  ben asks inv of 80                        => L.2.inv of 80 within 60000 ms, token 2
         2d  web tells inv P1 failed                   => held by ben
         2d  ben finishes inv/2 pending id P2 token 2  => pending: P2 of L.2.inv
         3d  web tells inv P1 failed                   => pending: P2 of L.2.inv
         3d  web tells inv P1 failed ref 2             => pending: P2 of L.2.inv
         3d  web tells inv P0 failed                   => pending: P2 of L.2.inv
         3d  case of inv                               => running
    ",
    );
}

#[test]
fn a_failure_that_overtakes_the_holders_pending_is_its_decline() {
    check(
        "
        from release 7
         0s  ana asks inv of 80                       => L.1.inv of 80 within 60000 ms, token 1
         1s  web tells inv P1 failed never            => held by ana
         2s  ana finishes inv/1 pending id P1 token 1 => needs a person: FAILED
    ",
    );
}

#[test]
fn a_success_that_overtakes_the_holder_joins_its_attempt() {
    check(
        "
        from release 7
         0s  ana asks inv of 80                       => L.1.inv of 80 within 60000 ms, token 1
         1s  web tells inv P1 succeeded               => held by ana
         2s  ana finishes inv/1 pending id P1 token 1 => paid by P1
         2s  balance of inv                           => PAID, owed 80, paid 80
    ",
    );
}

#[test]
fn news_settles_an_unknown_attempt_only_by_its_reference_or_key() {
    check(
        "
        from release 7
         0s  ana asks one of 80                   => L.1.one of 80 within 60000 ms, token 1
         0s  ana asks two of 80                   => L.1.two of 80 within 60000 ms, token 2
         0s  ana asks six of 80                   => L.1.six of 80 within 60000 ms, token 3
       1min  leader tick                          => done
         1h  web tells one P1 succeeded ref 1     => paid by P1
         1h  web tells two P2 pending key 1       => pending: P2 of L.1.two
         1h  case of two                          => running
         1h  web tells two P2 failed              => not before 86400000 ms
         1h  web tells six P6 succeeded           => unknown: L.1.six of ana, look up in 0 ms
         1h  case of six                          => question
         1h  clerk resolves six/1 charged P6      => PAID
         1h  balance of six                       => PAID, owed 80, paid 80
    ",
    );
}

#[test]
fn a_failure_that_was_never_pending_ends_no_attempt() {
    check(
        "
        from release 7
         0s  ana asks inv of 80                       => L.1.inv of 80 within 60000 ms, token 1
         0s  ana finishes inv/1 unknown ended token 1 => unknown: L.1.inv of ana, look up in 360000 ms
         1h  web tells inv P1 failed ref 1 dated 9s   => unknown: L.1.inv of ana, look up in 0 ms
         1h  web tells inv P1 pending dated 1s        => not before 86400000 ms
    ",
    );
}

#[test]
fn a_reference_of_no_attempt_is_a_question() {
    check_debit(
        "
         1d  web tells inv P1 failed wait 1s     => not before 1000 ms
         2d  web tells inv P9 succeeded ref 999  => needs a person: REVIEW
             alarm: inv P9: charged under an attempt that was not open
         2d  step of inv                         => ConfirmOrStrike 80, P9
    ",
    );
}

#[test]
fn a_late_pending_is_dropped_by_its_date_and_is_a_question_without_one() {
    check_debit(&format!(
        "
         1d  web tells inv P1 failed dated 1d   => not before 86400000 ms
         1d  web tells inv P1 pending dated 1s  => not before 86400000 ms
         1d  web tells inv P1 pending           => pending: P1 of L.1.inv
         1d  case of inv                        => pending_payment
         1d  web tells inv P1 failed            => pending: P1 of L.1.inv
         3d  op retries inv                     => {BLOCKED}
         3d  op tells inv P1 failed checked     => not before 0 ms
         3d  ben asks inv of 80                 => L.2.inv of 80 within 60000 ms, token 2
    "
    ));
}

#[test]
fn a_failed_debit_that_is_presented_again_blocks_until_its_next_outcome() {
    check_debit(
        "
         1d  web tells inv P1 failed dated 1d     => not before 86400000 ms
        30h  web tells inv P1 pending dated 30h   => pending: P1 of L.1.inv
         3d  web tells inv P1 failed dated 1d     => pending: P1 of L.1.inv
         3d  ben asks inv of 80                   => pending: P1 of L.1.inv
         3d  case of inv                          => running
         4d  web tells inv P1 failed dated 4d     => not before 86400000 ms
         4d  web tells inv P1 pending dated 97h   => pending: P1 of L.1.inv
         6d  web tells inv P1 succeeded dated 6d  => paid by P1
         6d  web tells inv P1 failed dated 4d     => paid by P1
         6d  web tells inv P1 succeeded dated 6d  => paid by P1
         6d  case of inv                          => finished
    ",
    );
}

#[test]
fn a_failure_that_a_second_presentation_has_overtaken_ends_nothing() {
    check_debit(
        "
         3d  web tells inv P1 pending dated 3d    => pending: P1 of L.1.inv
         3d  web tells inv P1 failed dated 2d     => pending: P1 of L.1.inv
         5d  web tells inv P1 succeeded dated 5d  => paid by P1
    ",
    );
}

#[test]
fn a_success_and_a_failure_of_one_payment_are_a_question_in_either_order() {
    check_debit(
        "
         0s  ben asks two of 80                        => L.1.two of 80 within 60000 ms, token 2
         0s  web tells two P2 failed                   => held by ben
         0s  ben finishes two/1 charged id P2 token 2  => needs a person: REVIEW
             alarm: two P2: charged under an attempt that was not open
         1d  web tells inv P1 succeeded                => paid by P1
         2d  web tells inv P1 failed                   => needs a person: REVIEW
             alarm: inv P1: charged under an attempt that was not open
         2d  op strikes P1 of inv                      => FAILED
         2d  web tells inv P1 failed                   => needs a person: FAILED
    ",
    );
}

#[test]
fn returned_money_is_listed_and_charged_again_only_after_a_retry() {
    check_returned(
        "
         2d  balance of inv                      => FAILED, owed 80, disputed 80, due 80
         2d  case of inv                         => money_returned
         9d  ben asks inv of 80                  => needs a person: FAILED
         9d  op retries inv                      => PENDING
         9d  web tells inv P1 returned R1 of 80  => not before 0 ms
         9d  web tells inv P1 succeeded dated 1d => not before 0 ms
         9d  web tells inv P1 pending dated 1s   => not before 0 ms
         9d  ben asks inv of 80                  => L.2.inv of 80 within 60000 ms, token 2
    ",
    );
}

#[test]
fn a_return_stops_the_collection_also_while_an_attempt_is_unknown() {
    check(
        "
        from release 7
         0s  ana asks inv of 80 looks 1s              => L.1.inv of 80 within 60000 ms, token 1
         0s  ana finishes inv/1 unknown ended token 1 => unknown: L.1.inv of ana, look up in 61000 ms
         1h  web tells inv P9 returned R1 of 30       => unknown: L.1.inv of ana, look up in 0 ms
         1h  ben asks inv of 80 looks 1s              => look up; unknown: L.1.inv of ana, look up in 0 ms
         1h  ben answers inv/1 none                   => needs a person: FAILED
         1h  case of inv                              => money_returned
    ",
    );
}

#[test]
fn a_return_may_come_before_its_success() {
    check_debit(
        "
         2d  web tells inv P1 returned R1 of 80 dated 2d => needs a person: FAILED
         2d  web tells inv P1 succeeded dated 1d         => needs a person: FAILED
         2d  balance of inv                              => FAILED, owed 80, disputed 80, due 80
    ",
    );
}

#[test]
fn a_returned_debit_that_is_presented_again_blocks_attempts_and_retries() {
    check_returned(&format!(
        "
         3d  web tells inv P1 pending dated 3d           => pending: P1 of L.1.inv
         3d  case of inv                                 => money_returned
         3d  op retries inv                              => {BLOCKED}
         3d  web tells inv P1 returned R1 of 80 dated 2d => pending: P1 of L.1.inv
         5d  web tells inv P1 succeeded dated 5d         => paid by P1
         5d  web tells inv P1 succeeded dated 5d         => paid by P1
         5d  balance of inv                              => PAID, owed 80, paid 80, disputed 80
         6d  web tells inv P1 returned R2 of 80 dated 6d => needs a person: FAILED
         6d  web tells inv P1 pending                    => pending: P1 of L.1.inv
         7d  web tells inv P1 failed                     => needs a person: FAILED
         7d  op retries inv                              => PENDING
         7d  web tells inv P7 pending                    => pending: P7
         7d  ben asks inv of 80                          => pending: P7
    "
    ));
}

#[test]
fn a_return_that_later_news_has_overtaken_permits_no_retry() {
    check_debit(&format!(
        "
         1d  web tells inv P1 succeeded dated 1d         => paid by P1
         3d  web tells inv P1 pending dated 3d           => paid by P1
         3d  web tells inv P1 returned R1 of 80 dated 2d => pending: P1 of L.1.inv
         3d  op retries inv                              => {BLOCKED}
         5d  clerk resolves inv/1 charged P1             => PAID
         5d  case of inv                                 => finished
    "
    ));
}

#[test]
fn a_success_after_a_return_is_a_question_and_permits_no_retry() {
    check_returned(
        "
         3d  web tells inv P1 succeeded           => needs a person: REVIEW
             alarm: inv P1#2: charged under an attempt that was not open
         3d  web tells inv P1 succeeded           => needs a person: REVIEW
         3d  step of inv                          => ConfirmOrStrike 80, P1#2
         3d  op retries inv                       => refused: invoice inv has a recorded charge, reference P1#2
         3d  op strikes P1#2 of inv               => FAILED
         4d  ben finishes inv/1 charged id P1     => needs a person: REVIEW
             alarm: inv P1#3: charged under an attempt that was not open
         4d  clerk confirms inv/1 P1#3     => PAID
         4d  ben asks inv of 80                   => paid by P1
    ",
    );
}

#[test]
fn the_success_of_a_struck_id_is_a_question() {
    check(
        "
        from release 7
         0s  ana asks inv of 80                       => L.1.inv of 80 within 60000 ms, token 1
         0s  ana finishes inv/1 charged id P1 token 1 => paid by P1
         1d  op strikes P1 of inv                     => FAILED
         2d  web finishes inv/1 charged id P1         => needs a person: REVIEW
             alarm: inv P1#2: charged under an attempt that was not open
    ",
    );
}

#[test]
fn a_late_unknown_does_not_open_the_attempt_of_a_returned_payment() {
    check(
        "
        from release 7
         0s  ana asks inv of 80                           => L.1.inv of 80 within 60000 ms, token 1
         1s  web tells inv P1 succeeded ref 1             => paid by P1
         2d  web tells inv P1 returned R1 of 80           => needs a person: FAILED
         2d  ana finishes inv/1 unknown ended token 1     => needs a person: FAILED
    ",
    );
}

#[test]
fn an_attempt_that_is_open_again_ends_with_its_payment_that_was_recorded_again() {
    for answer in [
        "op resolves inv/1 charged P1",
        "op resolves inv/1 charged P1#2",
    ] {
        check(&format!(
            "
            from release 7
             0s  ana asks inv of 80                   => L.1.inv of 80 within 60000 ms, token 1
             1s  web tells inv P1 succeeded ref 1     => paid by P1
             1d  op strikes P1 of inv                 => FAILED
             2d  web tells inv P1 succeeded           => needs a person: REVIEW
                 alarm: inv P1#2: charged under an attempt that was not open
             2d  ana finishes inv/1 unknown token 1   => unknown: L.1.inv of ana, look up in 300000 ms
             3d  {answer}                             => REVIEW
             3d  ben asks inv of 80                   => needs a person: REVIEW
             3d  op confirms inv/1 P1#2        => PAID
             3d  balance of inv                       => PAID, owed 80, paid 80
        "
        ));
    }
}

#[test]
fn a_persons_charged_for_a_returned_payment_asks_from_release_9() {
    let alarm = "\nalarm: inv P1#2: charged under an attempt that was not open";
    for (releases, status, alarm) in [("7 until 8", "PAID", ""), ("9", "REVIEW", alarm)] {
        check(&format!(
            "from release {releases}
             0s ana asks inv of 80 => L.1.inv of 80 within 60000 ms, token 1
             0s ana finishes inv/1 pending id P1 expected 5d ended token 1 => pending: P1 of L.1.inv
             1d web tells inv P1 succeeded dated 1d => paid by P1
             2d web tells inv P1 returned R1 of 80 dated 2d => needs a person: FAILED
             5d clerk resolves inv/1 charged P1 => {status}{alarm}
             6d clerk resolves inv/1 charged P1 => {status}
             6d balance of inv => {status}, owed 80, paid 80, disputed 80"
        ));
    }
}

#[test]
fn news_without_a_reference_questions_a_payment_without_an_id() {
    check(
        "
        from release 7
         0s  ana asks inv of 80                  => L.1.inv of 80 within 60000 ms, token 1
         0s  ana finishes inv/1 charged token 1  => paid by L.1.inv
         1d  web tells inv P1 returned R1 of 80  => needs a person: REVIEW
             alarm: inv P1: charged a second time
             alarm: inv L.1.inv: charged under an attempt that was not open
         1d  step of inv                         => ConfirmOrStrike 80, L.1.inv
         1d  ana asks two of 80                  => L.1.two of 80 within 60000 ms, token 2
         1d  ana finishes two/1 charged token 2  => paid by L.1.two
         2d  web tells two P2 returned R2 of 80 ref 1 => needs a person: FAILED
    ",
    );
}

#[test]
fn a_return_or_a_failure_under_another_id_is_a_question() {
    let alarm = "\nalarm: inv pi_1: charged under an attempt that was not open";
    for (releases, alarm, asked) in [("7 until 8", alarm, "pi_1"), ("9", "", "ch_1")] {
        check(&format!(
            "from release {releases}
             0s  ana asks inv of 80                    => L.1.inv of 80 within 60000 ms, token 1
             0s  ana finishes inv/1 charged id pi_1 token 1 => paid by pi_1
             1d  web tells inv ch_1 returned R1 of 80  => needs a person: REVIEW
                 alarm: inv ch_1: charged a second time{alarm}
             1d  step of inv                           => ConfirmOrStrike 80, {asked}
             1d  ana asks two of 80                    => L.1.two of 80 within 60000 ms, token 2
             1d  ana finishes two/1 charged id pi_2 token 2 => paid by pi_2
             2d  web tells two ch_2 failed ref 1       => needs a person: REVIEW
                 alarm: two pi_2: charged under an attempt that was not open"
        ));
    }
}

#[test]
fn a_payment_in_question_that_is_presented_again_blocks_the_retry_after_its_strike() {
    let failed = "2d  web tells inv P1 failed dated 2d => STATE
                      alarm: inv P1: charged under an attempt that was not open";
    let in_order = failed.replace("STATE", "needs a person: REVIEW")
        + "\n3d  web tells inv P1 pending dated 3d => pending: P1 of L.1.inv";
    let overtaken = "2d  web tells inv P1 pending dated 49h => paid by P1\n".to_owned()
        + &failed.replace("STATE", "pending: P1 of L.1.inv");
    for news in [in_order, overtaken] {
        let story = format!("1d  web tells inv P1 succeeded dated 1d => paid by P1\n{news}");
        check_debit(&format!(
            "{story}
             3d  op strikes P1 of inv  => FAILED
             3d  op retries inv        => {BLOCKED}"
        ));
        check_debit(&format!(
            "{story}
             9d clerk confirms inv/1 P1 => PAID
             9d clerk resolves inv/1 charged P1 => PAID
             9d case of inv => finished"
        ));
    }
}

#[test]
fn a_refused_confirmation_ends_no_pending_payment() {
    check_returned(&format!(
        "
         3d  web tells inv P1 pending         => pending: P1 of L.1.inv
         3d  web tells inv P1 succeeded       => pending: P1 of L.1.inv
             alarm: inv P1#2: charged under an attempt that was not open
         3d  op strikes P1#2 of inv           => FAILED
         3d  op resolves inv/1 charged P1#2   => refused: reference must be that of a payment which is not struck: undo its strike
         3d  op retries inv                   => {BLOCKED}
    "
    ));
}

#[test]
fn a_new_attempt_may_present_the_returned_payment_again() {
    check_returned(
        "
         3d  op retries inv                           => PENDING
         3d  ben asks inv of 80                       => L.2.inv of 80 within 60000 ms, token 2
         3d  ben finishes inv/2 pending id P1 token 2 => pending: P1 of L.2.inv
         5d  clerk resolves inv/2 charged P1          => PAID
         5d  case of inv                              => finished
    ",
    );
}

#[test]
fn a_pending_payment_keeps_its_invoices_total_and_a_final_failure_stops_it() {
    check_debit(&format!(
        "
         1d  web tells inv P1 failed               => not before 86400000 ms
         1d  web tells inv P1 pending              => pending: P1 of L.1.inv
         1d  op states inv of 100 late             => {BLOCKED}
         1d  op tells inv P1 failed never checked  => needs a person: FAILED
    "
    ));
}

#[test]
fn the_amount_of_a_payment_without_an_attempt_is_not_guessed() {
    check(
        "
        from release 7
         0s  app states inv of 80                 => submitted
         0s  web tells inv P1 pending             => pending: P1
         1d  op records transfer T1 of 30 on inv  => WAITING
         2d  web tells inv P1 succeeded           => needs a person: REVIEW
             alarm: inv P1: charged with another sum than invoiced
    ",
    );
}

#[test]
fn a_key_that_has_made_a_payment_is_not_kept() {
    check(
        "
        from release 7
         0s  ana asks inv of 80 keys 30d         => L.1.inv of 80 within 60000 ms, token 1
         0s  ana finishes inv/1 unsent token 1   => not before 10000 ms
         1s  web tells inv P1 pending ref 1      => pending: P1 of L.1.inv
         1d  web tells inv P1 failed             => not before 86400000 ms
         2d  ana asks inv of 80 keys 30d         => L.2.inv of 80 within 60000 ms, token 2
    ",
    );
}

#[test]
fn a_payment_that_is_presented_again_counts_with_the_amount_that_its_news_names() {
    check_returned(
        "
         3d  web tells inv P1 pending dated 3d          => pending: P1 of L.1.inv
         5d  web tells inv P1 succeeded of 70 dated 5d  => needs a person: FAILED
         5d  balance of inv                             => FAILED, owed 80, paid 70, disputed 80, due 10
    ",
    );
}

#[test]
fn a_further_return_takes_from_the_entry_that_has_the_money() {
    check_debit(
        "
         1d  web tells inv P1 returned R1 of 20        => needs a person: FAILED
         1d  web tells inv P1 succeeded of 80          => needs a person: REVIEW
             alarm: inv P1#2: charged under an attempt that was not open
         1d  op strikes P1#2 of inv                    => FAILED
         1d  op retries inv                            => PENDING
         1d  ben asks inv of 80 charging 20            => L.3.inv of 20 within 60000 ms, token 2
         1d  ben finishes inv/3 charged id P2 token 2  => paid by P1
         9d  web tells inv P1 returned R2 of 60        => needs a person: FAILED
         9d  balance of inv                            => FAILED, owed 80, paid 20, disputed 80, due 60
    ",
    );
}

#[test]
fn a_success_after_a_strike_counts_only_the_part_that_was_lost() {
    check_debit(
        "
         1d  web tells inv P1 returned R1 of 20  => needs a person: FAILED
         1d  web tells inv P1 succeeded of 80    => needs a person: REVIEW
             alarm: inv P1#2: charged under an attempt that was not open
         1d  op strikes P1#2 of inv              => FAILED
         2d  web tells inv P1 succeeded of 80    => needs a person: REVIEW
             alarm: inv P1#3: charged under an attempt that was not open
         2d  balance of inv                      => REVIEW, owed 80, paid 80, disputed 20
    ",
    );
}

#[test]
fn a_debit_is_presented_again_after_a_return_from_its_first_entry() {
    check_debit(
        "
         1d  web tells inv P1 returned R1 of 20 dated 1d  => needs a person: FAILED
         2d  web tells inv P1 pending dated 2d            => pending: P1 of L.1.inv
         3d  web tells inv P1 succeeded dated 3d          => paid by P1
         4d  web tells inv P1 returned R2 of 60 dated 4d  => needs a person: FAILED
         5d  web tells inv P1 pending dated 5d            => pending: P1 of L.1.inv
         6d  web tells inv P1 succeeded dated 6d          => paid by P1
    ",
    );
}

#[test]
fn a_payment_that_may_count_twice_shows_no_sum_to_refund() {
    check(
        "
        from release 7
         0s  ana asks inv of 80                  => L.1.inv of 80 within 60000 ms, token 1
         1s  ana finishes inv/1 charged token 1  => paid by L.1.inv
         2s  web tells inv P1 succeeded          => needs a person: REVIEW
             alarm: inv P1: charged a second time
             alarm: inv P1: charged a second time
         2s  balance of inv                      => REVIEW, owed 80, paid 160
    ",
    );
}

#[test]
fn a_report_without_an_id_may_repeat_news_without_a_reference() {
    for news in ["succeeded", "returned R1 of 80"] {
        let mut play = Play::new(Config::default(), 7, true);
        play.bootstrap();
        play.ask(0, "ana asks inv of 80");
        play.ask(1_000, &format!("web tells inv P1 {news}"));
        let answer = play.ask(2_000, "ana finishes inv/1 charged token 1");
        assert_eq!(answer, "needs a person: REVIEW", "{news}");
        assert_eq!(play.view("inv").unwrap().balance.to_refund, 0, "{news}");
    }
}

#[test]
fn a_report_without_an_id_may_repeat_a_payment_whose_return_has_a_reference() {
    // Stored logs of release 7 must replay as they did.
    for (release, expected) in [(7, "paid by L.1.inv"), (8, "needs a person: REVIEW")] {
        let mut play = Play::new(Config::default(), release, true);
        play.bootstrap();
        play.ask(0, "ana asks inv of 80");
        play.ask(1_000, "web tells inv P1 succeeded");
        play.ask(2_000, "web tells inv P1 returned R1 of 80 ref 1");
        let answer = play.ask(3_000, "ana finishes inv/1 charged token 1");
        assert_eq!(answer, expected);
    }
}

/// After a restore, only the provider's export shows such a debit.
#[test]
fn a_pending_payment_without_an_attempt_becomes_overdue() {
    let mut play = Play::new(Config::default(), RELEASE, true);
    play.bootstrap();
    play.ask(0, "ana asks inv of 80");
    play.ask(0, "ana finishes inv/1 unsent token 1");
    play.ask(0, "web tells inv P1 pending");
    let day_ms = 86_400_000;
    play.ask(20 * day_ms, "web tells inv P1 pending");
    assert_eq!(play.case("inv"), "running");
    play.ask(21 * day_ms, "leader tick");
    assert_eq!(play.case("inv"), "pending_payment");
}

#[test]
fn not_charged_for_a_paid_attempt_is_a_question() {
    check(
        "
        from release 7
         0s  ana asks inv of 80                       => L.1.inv of 80 within 60000 ms, token 1
         0s  ana finishes inv/1 charged id P1 token 1 => paid by P1
         1d  web finishes inv/1 none stopped ana      => needs a person: REVIEW
             alarm: inv P1: charged under an attempt that was not open
    ",
    );
}

#[test]
fn a_part_goes_back_and_a_refund_is_not_owed_again() {
    check_debit(
        "
         1d  web tells inv P1 refunded F1 of 30  => paid by P1
         1d  web tells inv P1 succeeded          => paid by P1
         1d  web tells inv P1 refunded F1 of 30  => paid by P1
         2d  web tells inv P1 returned R1 of 20  => needs a person: FAILED
         2d  balance of inv                      => FAILED, owed 80, paid 60, refunded 30, disputed 20, due 20
    ",
    );
}

#[test]
fn a_success_with_another_amount_is_a_question() {
    check_debit(
        "
         1d  web tells inv P1 succeeded          => paid by P1
         1d  web tells inv P1 succeeded of 70    => needs a person: REVIEW
             alarm: inv P1: charged under an attempt that was not open
    ",
    );
}

#[test]
fn one_failure_ends_nothing_if_an_attempt_shows_two_ids() {
    check_debit(
        "
         1h  web tells inv P2 pending ref 1  => pending: P1 of L.1.inv
         1h  case of inv                     => pending_payment
         1d  web tells inv P1 failed         => pending: P2 of L.1.inv
         2d  web tells inv P2 succeeded      => paid by P2
    ",
    );
}

#[test]
fn a_payment_that_is_pending_on_a_paid_invoice_is_listed() {
    check_debit(
        "
         1d  web tells inv P2 succeeded ref 1  => paid by P2
         1d  case of inv                       => pending_payment
         2d  web tells inv P1 failed           => paid by P2
         2d  case of inv                       => finished
    ",
    );
}

#[test]
fn a_failure_ends_no_attempt_of_which_a_frozen_holder_may_still_charge() {
    let story = |failed: &str| {
        format!(
            "from release 7
             0s  ana asks inv of 80 keys 1d for 10s             => L.1.inv of 80 within 60000 ms, token 1
            20s  leader tick                                    => done
             1h  ben asks inv of 80 keys 1d                     => L.1.inv of 80 within 60000 ms, token 2, continued
             1h  ben finishes inv/1 pending id P1 ended token 2 => pending: P1 of L.1.inv
             {failed}"
        )
    };
    check(&story(
        "2h  web tells inv P1 failed => not before 86400000 ms",
    ));
    check(&story(
        "5d  web tells inv P1 failed                     => unknown: L.1.inv of ana, ben, look up in 0 ms
         5d  case of inv                                 => question
         5d  clerk resolves inv/1 not charged confirmed  => PENDING
         5d  ben asks inv of 80                          => not before 86400000 ms",
    ));
}

#[test]
fn a_failure_ends_the_attempt_of_holders_that_have_all_ended() {
    check(
        "
        from release 7
         0s  ana asks inv of 80 keys 1h                     => L.1.inv of 80 within 60000 ms, token 1
         0s  ana finishes inv/1 unknown ended token 1       => not before 1000 ms
         9s  ben asks inv of 80 keys 1h                     => L.1.inv of 80 within 60000 ms, token 2, continued
         9s  ben finishes inv/1 pending id P1 ended token 2 => pending: P1 of L.1.inv
         5d  web tells inv P1 failed                        => not before 86400000 ms
    ",
    );
}

#[test]
fn a_cancellation_or_a_transfer_is_kept_until_the_outcome() {
    check_debit(
        "
         1d  op revokes inv           => WAITING
         1d  case of inv              => running
         2d  web tells inv P1 failed  => cancelled
    ",
    );
    check_debit(
        "
         1d  op records transfer T1 of 80 on inv => WAITING
         1d  ben asks inv of 80                  => pending: P1 of L.1.inv
         2d  web tells inv P1 failed             => paid by T1
    ",
    );
    check_debit(
        "
         1d  op records transfer T1 of 30 on inv => WAITING
         2d  web tells inv P1 succeeded          => needs a person: REVIEW | from 9: paid by T1
             alarm: inv P1: charged a second time
         2d  balance of inv                      => REVIEW, owed 80, paid 110, to refund 30
    ",
    );
}

#[test]
fn a_running_debit_is_no_transfer() {
    check_debit(
        "1d  op records transfer P1 of 80 on inv => refused: entry_id must be new: it names a \
         pending payment, which may still fail",
    );
}

#[test]
fn after_a_restore_news_of_a_running_debit_blocks_its_invoice() {
    check(
        "
        from release 7
          0s  op restores                     => restored L
          2s  ana asks inv of 80              => paused: CHARGES_NOT_ALLOWED
          3s  web tells inv P1 pending ref 1  => pending: P1
          4s  op allows charges               => done
          1h  ana asks inv of 80              => pending: P1
          1h  case of inv                     => running
          1d  web tells inv P1 succeeded      => paid by P1
    ",
    );
}

#[test]
fn news_leaves_the_invoices_of_workers_alone() {
    check(
        "
        from release 7
         0s  ana starts inv with token 1 for 60s  => L.1.inv within 3600000 ms
         1s  web tells inv P1 succeeded           => refused: invoice_id must be that of an invoice which no worker charges: it has an open attempt of BeginCharge
    ",
    );
}

#[test]
fn a_payment_id_of_another_invoice_is_asked_about_once() {
    check_debit(
        "
         1d  web tells inv P1 succeeded           => paid by P1
         1d  leader questions inv P1 beside old   => REVIEW
             alarm: inv P1: charged under an attempt that was not open
         1d  clerk confirms inv/1 P1       => PAID
         1d  leader questions inv P1 beside old   => PAID
    ",
    );
}
