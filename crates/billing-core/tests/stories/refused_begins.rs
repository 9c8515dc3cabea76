//! A refused Begin is a call, and refusals that last need a person.

use crate::own_sum::check_permitted;

/// Plays a story after a decline and a transfer of 30, so that 19 of 49 are due.
fn check_partly_paid(story: &str) {
    check_permitted(&format!(
        "0s  ana finishes inv/1 declined wait 1s token 1 => not before 1000 ms; total 49
         1h  ana changes inv transfer T1 of 30           => not before 0 ms; 19 due
         {story}"
    ));
}

#[test]
fn an_application_that_asks_for_another_amount_is_listed_after_a_day_until_it_corrects_that() {
    check_partly_paid(
        "
          2h  ana asks inv of 49 version 1 => other amount: 19 due; total 49
         25h  ana asks inv of 49 version 1 => other amount: 19 due; total 49
         25h  case of inv                  => awaits its application
         26h  leader tick                  => done
         26h  case of inv                  => begin_refused
          9d  ana asks inv of 49 version 1 => other amount: 19 due; total 49
          9d  case of inv                  => begin_refused
          9d  ana asks inv of 49 charging 19 version 1 => L.3.inv of 19 within 60000 ms, token 2
          9d  case of inv                  => running
    ",
    );
}

#[test]
fn the_listing_ends_when_the_ledger_comes_to_agree_with_the_application() {
    check_partly_paid(
        "
          2h  ana asks inv of 49 charging 9 version 1 => other amount: 19 due; total 49
          9d  ana asks inv of 49 charging 9 version 1 => other amount: 19 due; total 49
          9d  case of inv                             => begin_refused
          9d  ana changes inv transfer T2 of 10       => not before 0 ms; 9 due
          9d  case of inv                             => awaits its application
    ",
    );
}

#[test]
fn an_outdated_version_is_listed_unless_the_current_one_calls_too() {
    check_permitted(
        "
          0s  ana finishes inv/1 declined wait 5d token 1 => not before 432000000 ms; total 49
          1d  ana asks inv of 49 version 0 => outdated by version 1; total 49
          2d  ben asks inv of 49 version 1 => not before 259200000 ms; total 49
          2d  ana asks inv of 49 version 0 => outdated by version 1; total 49
         49h  ana asks inv of 49 version 0 => outdated by version 1; total 49
         49h  case of inv                  => awaits its application
          3d  leader tick                  => done
          3d  case of inv                  => begin_refused
    ",
    );
}

#[test]
fn another_total_without_a_higher_version_is_listed() {
    check_partly_paid(
        "
          2h  ana asks inv of 54 version 1 => other total_minor; not before 0 ms; total 49
         26h  ana asks inv of 54 version 1 => other total_minor; not before 0 ms; total 49
         26h  case of inv                  => begin_refused
         27h  ana asks inv of 54 charging 24 version 2 => L.3.inv of 24 within 60000 ms, token 2
    ",
    );
}

#[test]
fn a_single_refusal_is_listed_for_its_cause_after_a_week() {
    check_partly_paid(
        "
          1d  ana asks inv of 49 version 1 => other amount: 19 due; total 49
          7d  leader tick                  => done
          7d  case of inv                  => awaits its application
          8d  leader tick                  => done
          8d  case of inv                  => begin_refused
    ",
    );
}

#[test]
fn a_call_that_finds_the_invoice_held_does_not_restart_the_day() {
    check_partly_paid(
        "
          2h  ana asks inv of 49 version 1 => other amount: 19 due; total 49
         20h  ben acquires inv for 10s     => token 2
         20h  ana asks inv of 49 version 1 => held by ben; total 49
         26h  ana asks inv of 49 version 1 => other amount: 19 due; total 49
         26h  case of inv                  => begin_refused
    ",
    );
}

#[test]
fn a_refusal_that_an_entry_has_made_void_does_not_count_for_the_next_one() {
    check_partly_paid(
        "
          2h  ana asks inv of 49 charging 9 version 1 => other amount: 19 due; total 49
          3h  ana changes inv transfer T2 of 10       => not before 0 ms; 9 due
          3d  ana asks inv of 49 version 1            => other amount: 9 due; total 49
          3d  case of inv                             => awaits its application
    ",
    );
}
