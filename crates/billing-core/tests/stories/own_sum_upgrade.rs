//! An own invoice of release 7 gets the entries that its flags stood for.

use billing_core::Config;

use crate::check::{Play, check};

/// Plays a story that begins in release 7, after the card payment P1 has paid version 1 of 49.
fn check_paid(story: &str) {
    check(&format!(
        "from release 7 until 7
         0s  ana asks inv of 49 version 1             => L.1.inv of 49 within 60000 ms, token 1
         0s  ana finishes inv/1 charged id P1 token 1 => paid by P1; total 49
         {story}"
    ));
}

#[test]
fn a_fee_that_waited_for_a_person_is_an_open_sum() {
    check_paid(
        "
         1d  ben asks inv of 54 version 2 => paid by P1; total 49
         2d  op upgrades to 8             => done
         2d  sum of inv                   => invoice_changed, open 5
         2d  ben asks inv of 54 version 2 => paid by P1; total 54
    ",
    );
}

#[test]
fn an_accepted_fee_is_given_up_and_not_due_after_a_return() {
    check_paid(
        "
         1d  ben asks inv of 54 version 2       => paid by P1; total 49
         1d  op resolves inv/1 charged P1       => PAID
         2d  op upgrades to 8                   => done
         2d  case of inv                        => finished
         3d  ben asks inv of 54 version 3       => paid by P1; total 54
         3d  sum of inv                         => finished, open 0, given up 5
         4d  web tells inv P1 returned R1 of 49 => needs a person: FAILED; total 54
         4d  sum of inv                         => money_returned, open 49, given up 5
    ",
    );
}

#[test]
fn an_accepted_discount_asks_for_no_refund() {
    for (refund, sum) in [
        ("", "finished, open 0, given up -9"),
        (
            "1d  web tells inv P1 refunded F1 of 9 => paid by P1; total 49",
            "finished, open 0",
        ),
    ] {
        check_paid(&format!(
            "1d  ben asks inv of 40 version 2 => paid by P1; total 49
             {refund}
             1d  op resolves inv/1 charged P1 => PAID
             2d  op upgrades to 8             => done
             3d  ben asks inv of 40 version 3 => paid by P1; total 40
             3d  sum of inv                   => {sum}"
        ));
    }
}

/// Plays a story of release 7 after the invoice was cancelled with 30 kept.
fn check_cancelled(story: &str) {
    check_paid(&format!(
        "1d  web tells inv P1 returned R1 of 19 => needs a person: FAILED; total 49
         2d  ana changes inv cancel             => cancelled; 0 due
         {story}"
    ));
}

#[test]
fn a_stored_cancellation_has_given_up_only_what_was_open() {
    check_cancelled(
        "
         3d  op upgrades to 8                   => done
         4d  web tells inv P1 returned R2 of 30 => cancelled; total 49
         4d  sum of inv                         => late_return, open 30, given up 19
    ",
    );
}

#[test]
fn a_listed_late_return_stays_listed() {
    check_cancelled(
        "
         3d  web tells inv P1 returned R2 of 30 => cancelled; total 49
         4d  op upgrades to 8                   => done
         4d  sum of inv                         => late_return, open 30, given up 19
    ",
    );
}

#[test]
fn a_checked_late_return_is_not_asked_again() {
    check_cancelled(
        "
         3d  web tells inv P1 returned R2 of 10 => cancelled; total 49
         3d  op accepts return on inv           => CANCELLED
         4d  op upgrades to 8                   => done
         4d  case of inv                        => finished
         5d  web tells inv P1 returned R3 of 20 => cancelled; total 49
         5d  sum of inv                         => late_return, open 20, given up 29
    ",
    );
}

#[test]
fn a_stored_cancellation_has_given_up_a_later_fee() {
    check_cancelled(
        "
         3d  ben asks inv of 54 version 2 => cancelled; total 49
         4d  op upgrades to 8             => done
         5d  ben asks inv of 54 version 3 => cancelled; total 54
         5d  sum of inv                   => finished, open 0, given up 24
    ",
    );
}

#[test]
fn a_fee_that_waited_for_a_debit_is_not_charged_after_it() {
    check(
        "
        from release 7 until 7
         0s  ana asks inv of 49 version 1             => L.1.inv of 49 within 60000 ms, token 1
         0s  ana finishes inv/1 pending id P1 token 1 => pending: P1 of L.1.inv; total 49
         1d  ben asks inv of 54 version 2             => pending: P1 of L.1.inv; total 49
         2d  op upgrades to 8                         => done
         3d  web tells inv P1 succeeded               => paid by P1; total 54
         3d  sum of inv                               => invoice_changed, open 5
    ",
    );
}

#[test]
fn an_accepted_fee_of_a_returned_payment_is_given_up_and_a_person_permits_the_rest() {
    check_paid(
        "
         1d  ben asks inv of 54 version 2       => paid by P1; total 49
         1d  op resolves inv/1 charged P1       => PAID
         2d  web tells inv P1 returned R1 of 49 => needs a person: FAILED; total 49
         2d  ben changes inv retry card-2       => needs a person: PENDING; 49 due
         3d  op upgrades to 8                   => done
         3d  ben asks inv of 54 charging 49 version 2 => needs a person: REVIEW; total 54
         4d  op accepts rules on inv            => FAILED
         4d  sum of inv                         => failed, open 49, given up 5
    ",
    );
}

#[test]
fn a_waiting_lower_total_makes_money_of_a_cancelled_invoice_in_memory_too_much() {
    let mut play = Play::new(Config::default(), 7, false);
    play.bootstrap();
    play.tell(
        "
         0s  ana changes inv transfer T1 of 30 => not before 0 ms; 0 due
         0s  ana asks inv of 49 version 1      => other amount: 19 due; total 49
         2d  ana changes inv cancel            => cancelled; 0 due
         3d  ben asks inv of 20 version 2      => cancelled; total 49
         4d  op upgrades to 8                  => done
             alarm: inv T1: charged although cancelled
         4d  sum of inv                        => question, open -10
    ",
    );
}

#[test]
fn a_refund_that_a_credit_note_has_explained_hides_no_later_return() {
    check_paid(
        "
         1d  web tells inv P1 refunded F1 of 49 dated 23h => paid by P1; total 49
         2d  clerk records credit C1 of 49 on inv meant   => CANCELLED
         2d  op cancels inv                               => CANCELLED
         3d  op upgrades to 8                             => done
         4d  web tells inv P1 returned R1 of 49 dated 95h => cancelled; total 49
         4d  sum of inv                                   => late_return, open 49
    ",
    );
}
