//! An application charges with its own call to the provider: Begin and Finish.

use billing_core::Config;

use crate::check::{Play, check};

#[test]
fn one_entry_states_leases_and_begins_and_a_paid_invoice_gets_no_permission() {
    check(
        "
        from release 6
         0s  ana asks inv of 80                         => L.1.inv of 80 within 60000 ms, token 1
         0s  look at inv                                => CHARGING, ana holds token 1, attempt 1 Open
         0s  case of inv                                => running
         1s  ben asks inv of 80                         => held by ana
         2s  ana finishes inv/1 charged id pay_1 token 1 => paid by pay_1
         3s  ana finishes inv/1 charged id pay_1 token 1 => paid by pay_1
         3s  balance of inv                             => PAID, owed 80, paid 80
         4s  ben asks inv of 80                         => paid by pay_1
         4s  mode of ledger                             => none
    ",
    );
}

#[test]
fn the_calls_wait_for_release_6() {
    check(
        "
        from release 5 until 5
         0s  ana asks inv => refused: release must be in use on every node: finish the upgrade
         0s  ana finishes inv/1 charged => refused: release must be in use on every node: finish the upgrade
    ",
    );
}

#[test]
fn after_a_crash_the_invoice_needs_a_person_as_soon_as_the_lease_ends() {
    check(
        "
        from release 6
         0s  ana asks inv for 10s                  => L.1.inv of 500 within 60000 ms, token 1
         1s  ben acquires inv for 60s waiting 60s  => queued
        10s  leader tick                           => done
             ben is told refused: invoice inv is REVIEW and cannot be leased
        10s  case of inv                           => question
        10s  needs of inv                          => question
        10s  step of inv                           => ResolveAttempt 0
        11s  ben asks inv                          => unknown: L.1.inv of ana, look up in 349000 ms
        12s  ben asks inv keys 1d                  => unknown: L.1.inv of ana, look up in 348000 ms
        13s  ana asks inv for 10s again            => unknown: L.1.inv of ana, look up in 347000 ms
        14s  op requeues inv                       => refused: attempt 1 of invoice inv is still open
        15s  op retries inv                        => refused: attempt 1 of invoice inv is still open
         9d  ben asks inv                          => unknown: L.1.inv of ana, look up in 0 ms
         9d  ana finishes inv/1 charged token 1    => paid by L.1.inv
    ",
    );
}

#[test]
fn a_released_or_forced_lease_needs_a_person_too() {
    check(
        "
        from release 6
         0s  ana asks one                     => L.1.one of 500 within 60000 ms, token 1
         0s  ana asks two                     => L.1.two of 500 within 60000 ms, token 2
         1s  ana releases one with token 1    => released
         1s  case of one                      => question
         1s  op forces two                    => forced, REVIEW
    ",
    );
}

#[test]
fn only_a_marked_repeat_of_the_same_request_gets_the_permission_again() {
    check(
        "
        from release 6
         0s  ana asks inv                  => L.1.inv of 500 within 60000 ms, token 1
         1s  ana asks inv again            => L.1.inv of 500 within 59000 ms, token 1
         2s  ana asks inv unmarked         => held by ana
         2s  ana asks inv again as ben     => held by ana
         2s  ana asks inv again charging 9 => held by ana
         3s  ben asks inv again as ana     => held by ana
         4s  ana finishes inv/1 declined wait 1s token 1 => not before 1000 ms
         9s  ana asks inv again            => refused: the lease on inv with token 0 has ended
         9s  ana asks other unmarked       => refused: the lease on other with token 0 has ended
         9s  look at other                 => nothing
         9s  ana asks inv                  => L.2.inv of 500 within 60000 ms, token 2
         9s  ana asks other unmarked       => refused: request_id must be drawn at random for each Begin
    ",
    );
}

#[test]
fn a_repeat_after_the_send_window_gets_no_permission() {
    check(
        "
        from release 6
         0s  ana asks inv window 5s  => L.1.inv of 500 within 5000 ms, token 1
         5s  ana asks inv again      => held by ana
    ",
    );
}

#[test]
fn begin_checks_a_token_from_acquire_lease_and_permits_it_once() {
    check(
        "
        from release 6
         0s  ana acquires inv for 10s          => token 1
        11s  ana asks inv token 1              => refused: the lease on inv with token 1 has ended
        11s  look at inv                       => nothing
        11s  ben acquires inv for 60s          => token 2
        12s  ana asks inv token 1              => refused: stale token 1, current 2
        12s  ben asks inv token 2              => L.1.inv of 500 within 60000 ms, token 2
        13s  ben asks inv token 2 again        => L.1.inv of 500 within 59000 ms, token 2
        13s  ana asks inv token 1              => held by ben
        14s  ben asks inv token 2 keys 1d      => held by ben
        15s  ben finishes inv/1 unsent token 2 => not before 10000 ms
        25s  ben asks inv token 2              => refused: the lease on inv with token 2 has ended
    ",
    );
}

#[test]
fn a_decline_waits_for_every_instance_and_the_eighth_is_the_last() {
    check(
        "
        from release 6
          0s  ana asks inv                                => L.1.inv of 500 within 60000 ms, token 1
          0s  ana finishes inv/1 declined token 1         => not before 60000 ms
          1s  ana finishes inv/1 declined token 1         => not before 59000 ms
          1s  ben asks inv                                => not before 59000 ms
          1s  case of inv                                 => awaits its application
         60s  ben asks inv                                => L.2.inv of 500 within 60000 ms, token 2
         60s  ben finishes inv/2 declined token 2         => not before 120000 ms
        180s  ben asks inv                                => L.3.inv of 500 within 60000 ms, token 3
        180s  ben finishes inv/3 declined wait 1s token 3 => not before 1000 ms
        181s  ben asks inv                                => L.4.inv of 500 within 60000 ms, token 4
        181s  ben finishes inv/4 declined wait 1s token 4 => not before 1000 ms
        182s  ben asks inv                                => L.5.inv of 500 within 60000 ms, token 5
        182s  ben finishes inv/5 declined wait 1s token 5 => not before 1000 ms
        183s  ben asks inv                                => L.6.inv of 500 within 60000 ms, token 6
        183s  ben finishes inv/6 declined wait 1s token 6 => not before 1000 ms
        184s  ben asks inv                                => L.7.inv of 500 within 60000 ms, token 7
        184s  ben finishes inv/7 declined wait 1s token 7 => not before 1000 ms
        185s  ben asks inv                                => L.8.inv of 500 within 60000 ms, token 8
        185s  ben finishes inv/8 declined wait 1s token 8 => needs a person: FAILED
        185s  case of inv                                 => failed
    ",
    );
}

#[test]
fn after_never_only_an_operator_starts_another_attempt() {
    check(
        "
        from release 6
         0s  ana asks inv                              => L.1.inv of 500 within 60000 ms, token 1
         0s  ana finishes inv/1 declined never token 1 => needs a person: FAILED
         9d  ben asks inv                              => needs a person: FAILED
         9d  op retries inv                            => PENDING
         9d  case of inv                               => awaits its application
         9d  ben asks inv                              => L.2.inv of 500 within 60000 ms, token 2
    ",
    );
}

#[test]
fn the_only_holders_late_decline_ends_the_review() {
    check(
        "
        from release 6
          0s  ana asks inv for 10s                => L.1.inv of 500 within 60000 ms, token 1
         20s  ben finishes inv/1 declined token 7 => refused: token must be that of the permission, with all of its digits. Without a permission, report charged or not_charged
         20s  ben finishes inv/1 unsent           => refused: token must be that of the permission, with all of its digits. Without a permission, report charged or not_charged
         20s  case of inv                         => question
         20s  ana finishes inv/1 declined token 1 => not before 60000 ms
         20s  case of inv                         => awaits its application
         80s  ben asks inv                        => L.2.inv of 500 within 60000 ms, token 2
         81s  ana finishes inv/1 unknown token 1  => held by ben
         81s  look at inv                         => CHARGING, ben holds token 2, attempt 2 Open
    ",
    );
}

#[test]
fn after_unknown_no_word_of_the_holder_ends_the_attempt_without_a_charge() {
    check(
        "
        from release 6
          0s  ana asks inv                              => L.1.inv of 500 within 60000 ms, token 1
          0s  ana finishes inv/1 unknown token 1        => unknown: L.1.inv of ana, look up in 360000 ms
          0s  case of inv                               => question
          0s  ana finishes inv/1 unsent token 1         => unknown: L.1.inv of ana, look up in 360000 ms
          0s  ana finishes inv/1 declined never token 1 => unknown: L.1.inv of ana, look up in 360000 ms
        360s  ben finishes inv/1 none stopped ana       => needs a person: FAILED
    ",
    );
}

#[test]
fn not_charged_waits_for_the_lease_the_times_and_the_holders_stop() {
    check(
        "
        from release 6
          0s  ana asks inv                        => L.1.inv of 500 within 60000 ms, token 1
          1s  ben finishes inv/1 none stopped ana => refused: invoice inv is held by ana for another 29000 ms
         30s  leader tick                         => done
        359s  ben finishes inv/1 none stopped ana => refused: the provider may still complete a request for invoice inv for another 1000 ms
        360s  ben finishes inv/1 none stopped ben => refused: stopped_holder must be ana, once you know that no such process has run for the last 300 s
        360s  ben finishes inv/1 none stopped ana => not before 0 ms
        360s  case of inv                         => awaits its application
        360s  ben asks inv                        => L.2.inv of 500 within 60000 ms, token 2
        361s  cyd finishes inv/1 none stopped ana => held by ben
        390s  cyd finishes inv/1 none stopped ben => unknown: L.2.inv of ben, look up in 330000 ms
    ",
    );
}

#[test]
fn the_time_in_flight_counts_from_the_holders_last_sign_of_life() {
    check(
        "
        from release 6
          0s  ana asks inv for 300s              => L.1.inv of 500 within 60000 ms, token 1
        300s  ben asks inv                       => unknown: L.1.inv of ana, look up in 300000 ms
        900s  ben asks inv                       => unknown: L.1.inv of ana, look up in 0 ms
        900s  ana finishes inv/1 unknown token 1 => unknown: L.1.inv of ana, look up in 300000 ms
    ",
    );
}

#[test]
fn an_operators_not_charged_must_be_confirmed_and_then_begin_works_again() {
    check(
        "
        from release 6
          0s  ana asks inv                               => L.1.inv of 500 within 60000 ms, token 1
         30s  leader tick                                => done
        100s  clerk resolves inv/1 not charged confirmed => refused: the provider may still complete a request for invoice inv for another 260000 ms
        360s  op resolves inv/1 not charged              => refused: confirmed must be set: ana was permitted to charge, and must have stopped 300 s before your look-up. If it can still send its request, the customer pays twice
        360s  clerk resolves inv/1 not charged confirmed => PENDING
        360s  ben asks inv                               => L.2.inv of 500 within 60000 ms, token 2
    ",
    );
}

#[test]
fn a_holder_that_charges_after_all_makes_a_listed_overpayment() {
    check(
        "
        from release 6
          0s  ana asks inv of 80                          => L.1.inv of 80 within 60000 ms, token 1
         30s  leader tick                                 => done
        360s  ben finishes inv/1 none stopped ana         => not before 0 ms
        360s  ben asks inv of 80                          => L.2.inv of 80 within 60000 ms, token 2
        361s  ben finishes inv/2 charged id pay_2 token 2 => paid by pay_2
        362s  ana finishes inv/1 charged token 1          => needs a person: REVIEW | from 9: paid by pay_2
              alarm: inv L.1.inv: charged a second time
        362s  step of inv                                 => Refund 80, L.1.inv
    ",
    );
}

#[test]
fn a_holders_late_unknown_opens_the_attempt_that_a_person_has_ended() {
    check(
        "
        from release 6
          0s  ana asks inv of 80                          => L.1.inv of 80 within 60000 ms, token 1
         30s  leader tick                                 => done
        360s  ben finishes inv/1 none stopped ana         => not before 0 ms
        361s  ana finishes inv/1 unknown token 1          => unknown: L.1.inv of ana, look up in 300000 ms
        361s  case of inv                                 => question
        362s  ben asks inv of 80 keys 1d                  => unknown: L.1.inv of ana, look up in 299000 ms
        661s  ben finishes inv/1 none stopped ana         => not before 0 ms
        661s  ben asks inv of 80                          => L.2.inv of 80 within 60000 ms, token 2
    ",
    );
}

#[test]
fn a_holders_late_unknown_is_a_question_also_after_the_next_attempt() {
    check(
        "
        from release 6
          0s  ana asks one of 80                          => L.1.one of 80 within 60000 ms, token 1
          0s  ana asks two of 80                          => L.1.two of 80 within 60000 ms, token 2
          0s  ana asks lost of 80                         => L.1.lost of 80 within 60000 ms, token 3
         30s  leader tick                                 => done
        360s  ben finishes one/1 none stopped ana         => not before 0 ms
        360s  ben asks one of 80                          => L.2.one of 80 within 60000 ms, token 4
        360s  ben finishes one/2 charged id pay_1 token 4 => paid by pay_1
        360s  ana finishes one/1 unknown token 1          => unknown: L.1.one of ana, look up in 300000 ms
        360s  step of one                                 => ResolveAttempt 0
        360s  ben finishes two/1 none stopped ana         => not before 0 ms
        360s  ben asks two of 80                          => L.2.two of 80 within 60000 ms, token 5
        360s  ana finishes two/1 unknown token 2          => held by ben
        360s  ben finishes two/2 charged id pay_2 token 5 => unknown: L.1.two of ana, look up in 300000 ms
        360s  ben finishes lost/1 none stopped ana        => not before 0 ms
        360s  ben asks lost of 80                         => L.2.lost of 80 within 60000 ms, token 6
        360s  ana finishes lost/1 unknown token 3         => held by ben
        360s  ben finishes lost/2 declined never token 6  => unknown: L.1.lost of ana, look up in 300000 ms
        660s  clerk resolves one/1 not charged confirmed  => PAID
        660s  ben finishes lost/1 none stopped ana        => needs a person: FAILED
        660s  op resolves two/1 charged pay_3             => REVIEW
              alarm: two pay_3: charged a second time
        660s  step of two                                 => Refund 80, pay_3
    ",
    );
}

#[test]
fn release_6_drops_the_success_of_a_struck_id_unless_a_holder_reports_it() {
    check(
        "
        from release 6 until 6
         0s  ana asks inv of 80                 => L.1.inv of 80 within 60000 ms, token 1
        40s  ben finishes inv/1 charged         => paid by L.1.inv
        41s  op strikes L.1.inv of inv          => FAILED
        42s  ben finishes inv/1 charged         => needs a person: FAILED
    ",
    );
}

#[test]
fn a_holders_payment_under_a_struck_id_opens_the_attempt_again() {
    check(
        "
        from release 6
         0s  ana asks inv of 80                 => L.1.inv of 80 within 60000 ms, token 1
        40s  ben finishes inv/1 charged         => paid by L.1.inv
        41s  op strikes L.1.inv of inv          => FAILED
        43s  ana finishes inv/1 charged token 1 => unknown: L.1.inv of ana, look up in 317000 ms
        44s  op retries inv                     => refused: attempt 1 of invoice inv is still open
        45s  op resolves inv/1 charged pay_1    => PAID
    ",
    );
}

#[test]
fn an_attempt_that_opens_again_stops_further_holders_and_keeps_waits() {
    check(
        "
        from release 6
          0s  ana asks keyed                                => L.1.keyed of 500 within 60000 ms, token 1
          0s  ana asks never                                => L.1.never of 500 within 60000 ms, token 2
          0s  ana asks later                                => L.1.later of 500 within 60000 ms, token 3
         30s  leader tick                                   => done
        360s  ben finishes keyed/1 none stopped ana         => not before 0 ms
        360s  ben asks keyed keys 1d                        => L.2.keyed of 500 within 60000 ms, token 4
        360s  ben finishes never/1 none stopped ana         => not before 0 ms
        360s  ben asks never                                => L.2.never of 500 within 60000 ms, token 5
        360s  ben finishes never/2 declined never token 5   => needs a person: FAILED
        360s  ben finishes later/1 none stopped ana         => not before 0 ms
        360s  ben asks later                                => L.2.later of 500 within 60000 ms, token 6
        360s  ben finishes later/2 declined wait 1d token 6 => not before 86400000 ms
        360s  ana finishes keyed/1 unknown token 1          => held by ben
        360s  ana finishes never/1 unknown token 2          => unknown: L.1.never of ana, look up in 300000 ms
        360s  ana finishes never/1 declined token 2         => unknown: L.1.never of ana, look up in 300000 ms
        360s  ana finishes later/1 unknown token 3          => unknown: L.1.later of ana, look up in 300000 ms
        360s  ana finishes later/1 declined token 3         => unknown: L.1.later of ana, look up in 300000 ms
        660s  cyd asks keyed keys 1d                        => unknown: L.2.keyed of ben, look up in 300000 ms
        660s  cyd finishes never/1 none stopped ana         => needs a person: FAILED
        660s  cyd finishes later/1 none stopped ana         => not before 86400000 ms
    ",
    );
}

#[test]
fn the_newer_attempts_payment_does_not_answer_for_the_older_one() {
    check(
        "
        from release 6
          0s  ana asks inv of 80                  => L.1.inv of 80 within 60000 ms, token 1
         30s  leader tick                         => done
        360s  ben finishes inv/1 none stopped ana => not before 0 ms
        360s  ben asks inv of 80                  => L.2.inv of 80 within 60000 ms, token 2
        360s  ben finishes inv/2 charged token 2  => paid by L.2.inv
        360s  cyd finishes inv/2 charged id pay_2 => paid by pay_2
        360s  ana finishes inv/1 unknown token 1  => unknown: L.1.inv of ana, look up in 300000 ms
        360s  cyd finishes inv/1 charged id pay_2 => unknown: L.1.inv of ana, look up in 300000 ms
        360s  balance of inv                      => REVIEW, owed 80, paid 80
    ",
    );
}

#[test]
fn a_strike_takes_the_payment_from_its_attempt_under_both_ids() {
    check(
        "
        from release 6
         0s  ana asks one of 80                     => L.1.one of 80 within 60000 ms, token 1
        40s  op records transfer pay_1 of 80 on one => REVIEW
        41s  ben finishes one/1 charged id pay_1    => paid by pay_1
        42s  op strikes pay_1 of one                => FAILED
        60s  ana finishes one/1 unknown token 1     => unknown: L.1.one of ana, look up in 300000 ms
        60s  ana asks two of 80                     => L.1.two of 80 within 60000 ms, token 2
        91s  ben finishes two/1 charged             => paid by L.1.two
        92s  ben finishes two/1 charged id pay_2    => paid by pay_2
        93s  op strikes L.1.two of two              => FAILED
       120s  ana finishes two/1 unknown token 2     => unknown: L.1.two of ana, look up in 300000 ms
       121s  ben finishes two/1 charged id pay_9    => paid by pay_9
    ",
    );
}

#[test]
fn an_undone_strike_returns_the_payment_to_its_attempt() {
    check(
        "
        from release 6
         0s  ana asks one of 80                     => L.1.one of 80 within 60000 ms, token 1
        40s  op records transfer pay_1 of 80 on one => REVIEW
        41s  ben finishes one/1 charged id pay_1    => paid by pay_1
        42s  clerk strikes pay_1 of one             => FAILED
        43s  clerk undoes 4 on one                  => PAID
        44s  ana finishes one/1 charged token 1     => paid by pay_1
        50s  ana asks two of 80                     => L.1.two of 80 within 60000 ms, token 2
        51s  ana finishes two/1 charged token 2     => paid by L.1.two
        52s  ben finishes two/1 charged id pay_2    => paid by pay_2
        53s  clerk strikes L.1.two of two           => FAILED
        54s  clerk undoes 2 on two                  => PAID
        55s  op records transfer pay_2 of 80 on two => PAID
        55s  balance of two                         => PAID, owed 80, paid 80
    ",
    );
}

#[test]
fn the_providers_id_of_another_attempts_payment_is_a_question() {
    check(
        "
        from release 6
         0s  ana asks inv of 80                  => L.1.inv of 80 within 60000 ms, token 1
         0s  ana finishes inv/1 declined token 1 => not before 60000 ms
        60s  ben asks inv of 80                  => L.2.inv of 80 within 60000 ms, token 2
        60s  ben finishes inv/2 charged token 2  => paid by L.2.inv
        61s  cyd finishes inv/2 charged id pay_2 => paid by pay_2
        62s  cyd finishes inv/1 charged id pay_2 => needs a person: REVIEW
             alarm: inv L.2.inv: charged under an attempt that was not open
    ",
    );
}

#[test]
fn one_payment_stays_one_whichever_report_names_it_first() {
    check(
        "
        from release 6
         0s  ana asks one of 80                          => L.1.one of 80 within 60000 ms, token 1
        40s  op records transfer pay_1 of 80 on one      => REVIEW
        41s  ben finishes one/1 charged id pay_1         => paid by pay_1
        42s  ana finishes one/1 charged token 1          => paid by pay_1
        42s  balance of one                              => PAID, owed 80, paid 80
        50s  ana asks two of 80                          => L.1.two of 80 within 60000 ms, token 2
        51s  ana finishes two/1 charged token 2          => paid by L.1.two
        52s  ben finishes two/1 charged id pay_2         => paid by pay_2
        53s  op records transfer pay_2 of 80 on two      => PAID
        53s  balance of two                              => PAID, owed 80, paid 80
        54s  op records refund re_1 of 5 from pay_2 on two => PAID
        60s  op submits lost of 80                       => submitted
        61s  ana finishes lost/1 charged token 9         => needs a person: REVIEW
             alarm: lost L.1.lost: charged under an attempt that was not open
        62s  ben finishes lost/1 charged id pay_3        => needs a person: REVIEW
        62s  balance of lost                             => REVIEW, owed 80, paid 80
    ",
    );
}

#[test]
fn a_payment_of_a_declined_attempt_is_a_question_beside_other_payments() {
    check(
        "
        from release 6
         0s  op records transfer T1 of 30 on inv awaiting anyone => WAITING
         1s  ana asks inv of 80 charging 50       => L.2.inv of 50 within 60000 ms, token 1
         2s  ana finishes inv/2 declined token 1  => not before 60000 ms
         3s  ben finishes inv/2 charged id pay_1  => needs a person: REVIEW
             alarm: inv pay_1: charged under an attempt that was not open
         3s  step of inv                          => ConfirmOrStrike 50, pay_1
    ",
    );
}

#[test]
fn a_late_payment_stops_the_next_attempt_whose_holder_can_still_report() {
    check(
        "
        from release 6
          0s  ana asks inv of 80                          => L.1.inv of 80 within 60000 ms, token 1
         30s  leader tick                                 => done
        360s  ben finishes inv/1 none stopped ana         => not before 0 ms
        360s  ben asks inv of 80                          => L.2.inv of 80 within 60000 ms, token 2
        361s  ana finishes inv/1 charged id pay_1 token 1 => unknown: L.2.inv of ben, look up in 359000 ms
              alarm: inv pay_1: charged under an attempt that was not open
        361s  ben asks inv of 80 again                    => unknown: L.2.inv of ben, look up in 359000 ms
        362s  ben finishes inv/2 unsent token 2           => needs a person: REVIEW
        362s  step of inv                                 => ConfirmOrStrike 80, pay_1
        363s  op confirms inv/1 pay_1              => PAID
    ",
    );
}

#[test]
fn all_reports_of_charged_for_one_attempt_are_one_payment() {
    check(
        "
        from release 6
         0s  ana asks one of 80                    => L.1.one of 80 within 60000 ms, token 1
         1s  ana finishes one/1 charged token 1    => paid by L.1.one
         2s  ben finishes one/1 charged id pay_1   => paid by pay_1
         3s  op resolves one/1 charged pay_1       => PAID
         3s  hook settles one/1 charged pay_1      => PAID
         4s  ana finishes one/1 charged token 1    => paid by pay_1
         4s  balance of one                        => PAID, owed 80, paid 80
         5s  ana asks two of 80                    => L.1.two of 80 within 60000 ms, token 2
        40s  op resolves two/1 charged pay_2       => PAID
        41s  ana finishes two/1 charged token 2    => paid by pay_2
        41s  balance of two                        => PAID, owed 80, paid 80
    ",
    );
}

#[test]
fn two_ids_for_one_attempt_are_a_question_and_no_advice_to_refund() {
    check(
        "
        from release 6
         0s  ana asks one of 80                          => L.1.one of 80 within 60000 ms, token 1
         1s  ana finishes one/1 charged id pay_1 token 1 => paid by pay_1
         2s  ben finishes one/1 charged id ch_1          => needs a person: REVIEW
             alarm: one ch_1: charged a second time
         2s  step of one                                 => ConfirmOrStrike 80, ch_1
         3s  op strikes ch_1 of one                      => PAID
         4s  ben finishes one/1 charged id ch_1          => paid by pay_1
         5s  ana asks two of 80                          => L.1.two of 80 within 60000 ms, token 2
         6s  ana finishes two/1 charged token 2          => paid by L.1.two
         7s  ben finishes two/1 charged id pay_2         => paid by pay_2
         8s  cyd finishes two/1 charged id pay_3         => needs a person: REVIEW
             alarm: two pay_3: charged a second time
         9s  op confirms two/1 pay_3              => REVIEW
        11s  op records refund re_1 of 80 from pay_3 on two dated 10s => PAID
    ",
    );
}

#[test]
fn reports_that_contradict_a_payment_are_a_question() {
    check(
        "
        from release 6
          0s  ana asks sum of 80                          => L.1.sum of 80 within 60000 ms, token 1
          1s  ben finishes sum/1 charged id pay_1         => paid by pay_1
          2s  ana finishes sum/1 charged of 85 token 1    => needs a person: REVIEW
              alarm: sum pay_1: charged under an attempt that was not open
          3s  op confirms sum/1 pay_1              => PAID
          4s  ana finishes sum/1 charged of 85 token 1    => paid by pay_1
          5s  ana asks denied of 80                       => L.1.denied of 80 within 60000 ms, token 2
         40s  ben finishes denied/1 charged id pay_2      => paid by pay_2
         41s  ana finishes denied/1 declined token 2      => needs a person: REVIEW
              alarm: denied pay_2: charged under an attempt that was not open
         42s  op strikes pay_2 of denied                  => FAILED
         50s  ana asks twice of 80                        => L.1.twice of 80 within 60000 ms, token 3
         80s  leader tick                                 => done
        410s  ben finishes twice/1 none stopped ana       => not before 0 ms
        410s  ben asks twice of 80                        => L.2.twice of 80 within 60000 ms, token 4
        411s  ben finishes twice/2 charged id ok token 4  => paid by ok
        412s  ana finishes twice/1 charged id ok token 3  => needs a person: REVIEW
              alarm: twice ok: charged under an attempt that was not open
    ",
    );
}

#[test]
fn another_total_is_refused_until_its_owner_or_an_operator_corrects_it() {
    check(
        "
        from release 6 until 6
          0s  ana asks inv of 44                  => L.1.inv of 44 within 60000 ms, token 1
          0s  ana finishes inv/1 declined token 1 => not before 60000 ms
         60s  ana asks inv of 49                  => refused: total_minor must be 44, as recorded for invoice inv. If the invoice has changed, correct it under the same id with `billingctl invoice submit --correct-attempted` or StateDebts
         60s  op states inv of 47                 => refused: invoice inv was submitted with amount_minor 44, not 47; only its owner can correct it, under the same id
         60s  ana asks inv of 44 to cus-2         => refused: customer_id must be cus-1, as recorded for invoice inv. If another customer owes it, correct it under the same id with StateDebts
         61s  op states inv of 47 late            => corrected
         62s  app states inv of 49 replacing 2    => corrected
         63s  ben asks inv of 44                  => refused: total_minor must be 49, as recorded for invoice inv. If the invoice has changed, correct it under the same id with `billingctl invoice submit --correct-attempted` or StateDebts
         63s  ana asks inv of 49                  => L.2.inv of 49 within 60000 ms, token 2
         64s  ana finishes inv/2 charged token 2  => paid by L.2.inv
         65s  ana asks inv of 54                  => refused: total_minor must be 49, as recorded for invoice inv. It is paid, so charge only a further debt, under an id of its own
         65s  ana asks inv of 49 in USD           => refused: currency must be EUR, as recorded for invoice inv. It is paid, so charge only a further debt, under an id of its own
         65s  ana asks inv of 49 to cus-2         => refused: customer_id must be cus-1, as recorded for invoice inv. It is paid, so charge only a further debt, under an id of its own
    ",
    );
}

#[test]
fn the_caller_names_the_rest_after_a_part_payment() {
    check(
        "
        from release 6
         0s  op records transfer T1 of 30 on inv awaiting anyone => WAITING
         1s  ana asks inv of 80                       => other amount: 50 due
         2s  ana asks inv of 80 charging 40           => other amount: 50 due
         3s  ana asks inv of 80 charging 50           => L.2.inv of 50 within 60000 ms, token 1
         4s  ana finishes inv/2 charged token 1       => paid by T1
         4s  balance of inv                           => PAID, owed 80, paid 80
         5s  ana asks two of 80                       => L.1.two of 80 within 60000 ms, token 2
         6s  ana finishes two/1 charged of 85 token 2 => needs a person: REVIEW | from 9: paid by L.1.two
             alarm: two L.1.two: charged with another sum than invoiced
    ",
    );
}

#[test]
fn a_cancellation_or_a_transfer_during_the_attempt_waits_for_its_outcome() {
    check(
        "
        from release 6
         0s  ana asks one of 80                       => L.1.one of 80 within 60000 ms, token 1
         1s  op revokes one                           => CHARGING
         1s  ana asks one of 80 again                 => held by ana
         2s  ana finishes one/1 unsent token 1        => cancelled
         3s  ana asks two of 80 keys 1d               => L.1.two of 80 within 60000 ms, token 2
        40s  op records transfer T1 of 30 on two      => REVIEW
        41s  ben asks two of 80 charging 50 keys 1d   => unknown: L.1.two of ana, look up in 322000 ms
        42s  ana finishes two/1 declined token 2      => not before 60000 ms
       102s  ben asks two of 80 charging 50           => L.3.two of 50 within 60000 ms, token 3
    ",
    );
}

#[test]
fn with_keys_the_next_holder_continues_under_the_first_holders_times() {
    check(
        "
        from release 6
          0s  ana asks inv keys 1h for 10s             => L.1.inv of 500 within 60000 ms, token 1
         10s  ben asks inv keys 1h                     => not before 1000 ms
         10s  case of inv                              => awaits its application
         11s  cyd asks inv                             => unknown: L.1.inv of ana, look up in 3229000 ms
        900s  ben asks inv keys 9d window 9min         => L.1.inv of 500 within 60000 ms, token 2, continued
        901s  ben finishes inv/1 unknown token 2       => not before 2000 ms
       2000s  cyd finishes inv/1 none stopped ana/ben  => refused: the provider may still complete a request for invoice inv for another 1240000 ms
       3239s  cyd asks inv keys 1h                     => L.1.inv of 500 within 60000 ms, token 3, continued
       3240s  cyd finishes inv/1 unknown token 3       => unknown: L.1.inv of ana, ben, cyd, look up in 359000 ms
       3240s  case of inv                              => question
       3241s  ana finishes inv/1 charged token 1       => paid by L.1.inv
    ",
    );
}

#[test]
fn with_keys_the_second_holders_decline_needs_a_person() {
    check(
        "
        from release 6
         0s  ana asks inv keys 1h for 10s        => L.1.inv of 500 within 60000 ms, token 1
        10s  leader tick                         => done
        11s  ben asks inv keys 1h                => L.1.inv of 500 within 60000 ms, token 2, continued
        12s  ana finishes inv/1 unsent token 1   => held by ben
        13s  ben finishes inv/1 declined token 2 => unknown: L.1.inv of ana, ben, look up in 358000 ms
        13s  case of inv                         => question
       400s  cyd finishes inv/1 none stopped ben => refused: stopped_holder must be ana, ben, once you know that no such process has run for the last 300 s
       400s  cyd finishes inv/1 none stopped ana/ben => not before 60000 ms
    ",
    );
}

#[test]
fn an_attempt_with_seven_holders_needs_a_person() {
    let mut play = Play::new(Config::default(), 6, false);
    play.bootstrap();
    for (hour, holder) in (0..).zip(["a", "b", "a", "c", "d", "e", "f", "g"]) {
        let at_ms = hour * 3_600_000;
        let answer = play.ask(at_ms, &format!("{holder} asks inv keys 9d for 1s"));
        assert!(answer.starts_with("L.1.inv of 500"), "{answer}");
        play.ask(at_ms + 1_000, "leader tick");
    }
    play.tell(
        "
        9h  case of inv        => question
        9h  a asks inv keys 9d => unknown: L.1.inv of b, a, c, d, e, f, g, look up in 0 ms
    ",
    );
}

#[test]
fn a_key_that_no_holder_continues_needs_a_person_by_either_clock() {
    check(
        "
        from release 6
           0s  ana asks one keys 1h for 10s => L.1.one of 500 within 60000 ms, token 1
           0s  ana asks two keys 9d for 10s => L.1.two of 500 within 60000 ms, token 2
          10s  leader tick                  => done
        3240s  leader tick                  => done
        3240s  case of one                  => question
        3240s  case of two                  => awaits its application
           2d  leader tick                  => done
           2d  case of two                  => stalled
           2d  wall is 7d ahead
           2d  ben asks two keys 9d         => unknown: L.1.two of ana, look up in 0 ms
           2d  case of two                  => question
    ",
    );
}

#[test]
fn workers_and_the_released_calls_leave_the_invoice_alone() {
    check(
        "
        from release 6
          0s  op submits inv                      => submitted
          0s  ana asks inv keys 1h for 10s        => L.1.inv of 500 within 60000 ms, token 1
          1s  ana begins inv with token 1         => refused: invoice_id must be one that its application does not charge itself: only Begin and Finish of OwnChargeService charge this invoice
          1s  ana attaches pi_1 to inv with token 1 => refused: invoice_id must be one that its application does not charge itself: only Begin and Finish of OwnChargeService charge this invoice
         10s  bot opens for 300s                  => session for 300000 ms
         20s  bot claims 9 as 1                   => claimed [], next in 3220000 ms
         20s  bot claims 9 as 2 at manual account application => claimed [], next in 3220000 ms
         21s  bot acquires inv for 10s            => token 2, attempt 1 Open
         22s  bot settles inv/1 declined no unmade with token 2 => refused: invoice_id must be one that its application does not charge itself: only Begin and Finish of OwnChargeService charge this invoice
         23s  ana finishes inv/1 declined token 1 => held by bot
         90s  bot claims 9 as 3 at psp            => claimed []
         90s  app requests inv by pm_1            => refused: invoice_id must be one that its application does not charge itself: only Begin and Finish of OwnChargeService charge this invoice
         90s  app offers inv                      => refused: invoice_id must be one that its application does not charge itself: only Begin and Finish of OwnChargeService charge this invoice
         90s  db reports inv                      => refused: invoice_id must be one that no application has charged through the HTTP API
    ",
    );
}

#[test]
fn begin_refuses_the_invoices_of_workers() {
    check(
        "
        from release 6
         0s  db reports row                       => submitted
         0s  ana asks row                         => refused: invoice_id must be that of an invoice which no worker charges: it comes from a table
         0s  app requests call by pm_1            => submitted
         0s  ana asks call                        => refused: invoice_id must be that of an invoice which no worker charges: its charge was requested from a worker
         0s  bot starts inv with token 1 for 60s  => L.1.inv within 3600000 ms
         0s  ana asks inv                         => refused: invoice_id must be that of an invoice which no worker charges: it has an open attempt of BeginCharge
         0s  ana finishes inv/1 charged           => refused: key must be one that Begin has returned
         1s  bot attaches pi_1 to inv with token 1 => attached pi_1
         2s  bot settles inv/1 declined no object retryable with token 1 => PENDING
        99s  ana asks inv                         => refused: invoice_id must be that of an invoice which no worker charges: it has a payment at the provider that can still succeed
    ",
    );
}

#[test]
fn a_pause_stops_permissions_and_no_report() {
    check(
        "
        from release 6
         0s  ana asks one                       => L.1.one of 500 within 60000 ms, token 1
         1s  op pauses everything               => done
         2s  ana asks two                       => paused: PROVIDER_PAUSED
         2s  case of two                        => charges_paused
         3s  ana finishes one/1 charged token 1 => paid by L.1.one
         4s  op resumes everything              => done
         5s  ana asks two                       => L.1.two of 500 within 60000 ms, token 2
    ",
    );
}

#[test]
fn a_person_is_told_if_the_application_stops_calling_or_never_sends() {
    check(
        "
        from release 6
         0s  ana asks one                                => L.1.one of 500 within 60000 ms, token 1
         0s  ana finishes one/1 declined wait 9d token 1 => not before 777600000 ms
         0s  ana asks two                                => L.1.two of 500 within 60000 ms, token 2
         0s  ana finishes two/1 unsent token 2           => not before 10000 ms
         1d  ana asks two                                => L.2.two of 500 within 60000 ms, token 3
         1d  ana finishes two/2 unsent token 3           => not before 10000 ms
         1d  case of two                                 => stalled
        15d  leader tick                                 => done
        15d  case of one                                 => awaits its application
        16d  leader tick                                 => done
        16d  case of one                                 => application_silent
    ",
    );
}

#[test]
fn after_a_restore_payments_are_taken_before_charges_are_allowed() {
    check(
        "
        from release 6
          0s  ana asks one of 80                    => L.1.one of 80 within 60000 ms, token 1
          1s  op restores                           => restored L
          1s  case of one                           => question
          2s  ana finishes one/1 charged token 1    => paid by L.1.one
          3s  ben finishes lost/1 charged of 80     => needs a person: REVIEW
              alarm: lost L.1.lost: charged although never submitted
          4s  op records transfer pay_3 of 80 on found awaiting anyone => WAITING
          5s  ben asks new of 80                    => paused: CHARGES_NOT_ALLOWED
          6s  op allows charges                     => done
          7s  ben asks new of 80                    => paused: GRANTS_NOT_YET
        400s  ben asks lost of 80                   => needs a person: REVIEW
        400s  ben asks found of 80                  => paid by pay_3
    ",
    );
}

#[test]
fn the_payment_of_an_attempt_that_a_restore_has_lost_is_not_the_new_attempts() {
    let mut play = Play::new(Config::default(), 6, false);
    play.bootstrap();
    play.tell(
        "
        0s  op restores       => restored L
        0s  op allows charges => done
    ",
    );
    let permitted = play.ask(400_000, "ben asks inv of 80");
    let (_, token) = permitted.split_once("token ").expect("a permission");
    assert_eq!(
        play.ask(401_000, "ana finishes inv/1 charged token 1"),
        "held by ben"
    );
    let finish = format!("ben finishes inv/1 charged token {token}");
    assert_eq!(play.ask(402_000, &finish), "needs a person: REVIEW");
    assert_eq!(play.view("inv").unwrap().balance.to_refund, 80);
}
