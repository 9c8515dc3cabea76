//! A refund never changes what is owed, and a fact has one meaning at each entrance. See
//! docs/internals/own-sum.md.

use billing_core::Config;
use billing_core::limits::{EARLY_NEWS_MAX, RELEASE};

use crate::check::{Play, check};
use crate::own_sum::check_permitted;

/// Plays a story after the card payment P1 has paid version 1, which is 49.
pub fn check_paid(story: &str) {
    check_permitted(&format!(
        "from release 9
         0s  ana finishes inv/1 charged id P1 token 1 => paid by P1; total 49
         {story}"
    ));
}

/// Plays a story after two people have each refunded the 9 that a lower total had left over.
fn check_refunded_twice(story: &str) {
    check_paid(&format!(
        "1d  ben asks inv of 40 version 2      => paid by P1; total 40
         2d  web tells inv P1 refunded F1 of 9 => paid by P1; total 40
         2d  sum of inv                        => finished, open 0
         2d  web tells inv P1 refunded F2 of 9 dated 2d => paid by P1; total 40
         2d  sum of inv                        => invoice_changed, open 9
         {story}"
    ));
}

#[test]
fn the_refund_of_a_plainly_paid_invoice_is_goodwill_that_a_person_can_undo() {
    check_paid(
        "1d  web tells inv P1 refunded F1 of 20 => paid by P1; total 49
         1d  sum of inv                         => finished, open 0, goodwill 20
         1d  undoable of inv                    => [3 answer F1]
         2d  op undoes 3 on inv confirmed       => PAID
         2d  sum of inv                         => invoice_changed, open 20",
    );
}

#[test]
fn a_second_refund_of_one_overpayment_can_be_reopened() {
    check_refunded_twice(
        "3d  ben asks inv of 40 charging 9 version 2 => paid by P1; total 40
         3d  op accepts claim of 9 on inv            => PENDING
         3d  ben asks inv of 40 charging 9 version 2 => L.2.inv of 9 within 60000 ms, token 2
         3d  ben finishes inv/2 charged id P2 token 2 => paid by P1; total 40
         3d  sum of inv                              => finished, open 0",
    );
}

#[test]
fn a_refund_that_is_given_up_is_goodwill_until_it_fails() {
    check_refunded_twice(
        "3d  op accepts loss of 9 on inv  => PAID
         3d  op accepts loss of 9 on inv  => PAID
         3d  sum of inv                   => finished, open 0, goodwill 9
         4d  web tells inv P1 reversed F2 dated 3d => paid by P1; total 40
         4d  sum of inv                   => refund_failed, open 0",
    );
}

#[test]
fn an_invoice_stays_paid_and_listed_when_both_of_its_payments_are_refunded() {
    check_paid(
        "1d  web tells inv P2 succeeded of 49   => paid by P1; total 49
             alarm: inv P2: charged a second time
         1d  op confirms inv/1 P2               => REVIEW
         2d  web tells inv P1 refunded F1 of 49 => paid by P1; total 49
         2d  web tells inv P2 refunded F2 of 49 => paid by P1; total 49
         2d  sum of inv                         => invoice_changed, open 49",
    );
}

#[test]
fn money_after_the_ledgers_own_goodwill_asks_and_shows_no_sum_to_refund() {
    for (answer, end) in [
        ("return => PAID", "finished, open 0"),
        (
            "gift => REVIEW",
            "question, open -49, goodwill 49, refund 49",
        ),
    ] {
        check_paid(&format!(
            "1d  web tells inv P1 refunded F1 of 49 => paid by P1; total 49
             2d  web tells inv P2 succeeded of 49   => needs a person: REVIEW; total 49
                 alarm: inv P2: charged under an attempt that was not open
             2d op confirms inv/1 P2 => REVIEW
             2d  step of inv                        => ExplainRefund 49, F1
             2d  sum of inv                         => question, open 0
             3d  op explains F1 on inv as {answer}
             3d  sum of inv                         => {end}"
        ));
    }
}

#[test]
fn a_discount_that_meets_goodwill_asks_even_with_the_same_amount() {
    check_paid(
        "1d  web tells inv P1 refunded F1 of 9 => paid by P1; total 49
         30d ben asks inv of 40 version 2      => paid by P1; total 40
         30d step of inv                       => ExplainRefund 9, F1
         30d op explains F1 on inv as gift     => REVIEW
         30d sum of inv                        => question, open -9, goodwill 9, refund 9",
    );
}

#[test]
fn an_unexplained_refund_stops_the_charges_of_an_open_invoice() {
    check_refunded_twice(
        "3d  web tells inv P1 returned R1 of 20 => needs a person: REVIEW; total 40
             alarm: inv P1: charged with another sum than invoiced
         3d  ben changes inv retry card-2       => needs a person: REVIEW; 20 due
         3d  step of inv                        => ExplainRefund 9, F2",
    );
}

#[test]
fn the_refund_of_a_part_payment_stops_the_charges_until_a_person_answers() {
    check_permitted(
        "from release 9
         0s  ana finishes inv/1 declined wait 1s token 1 => not before 1000 ms; total 49
         1d  ana changes inv transfer T1 of 30           => not before 0 ms; 19 due
         2d  clerk records refund F1 of 20 from T1 on inv => REVIEW
             alarm: inv T1: charged with another sum than invoiced
         3d  ana asks inv of 49 charging 39 version 1    => needs a person: REVIEW; total 49
         3d  step of inv                                 => ExplainRefund 20, F1",
    );
}

#[test]
fn a_refund_returns_no_excess_from_after_its_date() {
    check_paid(
        "2d  ben asks inv of 44 version 2               => paid by P1; total 44
         3d  web tells inv P1 refunded F1 of 5 dated 1d => paid by P1; total 44
         3d  step of inv                                => ExplainRefund 5, F1",
    );
}

#[test]
fn a_credit_note_first_lowers_what_is_due_and_only_then_a_waiver() {
    check_paid(
        "1d  ben asks inv of 59 version 2       => paid by P1; total 59
         1d  op accepts loss of 10 on inv       => PAID
         2d  web tells inv P1 returned R1 of 14 => needs a person: FAILED; total 59
         3d  ben changes inv credit C1 of 10    => needs a person: FAILED; 4 due
         3d  sum of inv                         => money_returned, open 4, given up 10
         4d  ben changes inv credit C2 of 6     => paid by P1; 0 due
         4d  sum of inv                         => finished, open 0, given up 8",
    );
}

#[test]
fn a_stored_refund_keeps_its_meaning_beside_a_new_one() {
    check(
        "from release 8 until 8
         0s  ana asks inv of 49 version 1             => L.1.inv of 49 within 60000 ms, token 1
         0s  ana finishes inv/1 charged id P1 token 1 => paid by P1; total 49
         1d  ben asks inv of 40 version 2             => paid by P1; total 40
         2d  web tells inv P1 refunded F1 of 15 dated 47h => paid by P1; total 40
         2d  sum of inv                               => finished, open 0, goodwill 6
         3d  op upgrades to 9                         => done
         3d  sum of inv                               => finished, open 0, goodwill 6
         4d  web tells inv P1 refunded F2 of 5        => paid by P1; total 40
         4d  sum of inv                               => invoice_changed, open 5, goodwill 6",
    );
}

#[test]
fn a_typed_return_waits_for_a_retry_as_a_webhooks_does() {
    let reopened = "1d  ben asks inv of 54 version 2 => paid by P1; total 54
                    1d  op accepts claim of 5 on inv => PENDING
                    2d  clerk records dispute R1 of 49 from P1 on inv => FAILED
                    2d  ben asks inv of 54 version 2 => needs a person: FAILED; total 54
                    2d  sum of inv                   => money_returned, open 54";
    check_paid(&format!(
        "{reopened}
         3d  op retries inv               => PENDING
         3d  ben asks inv of 54 version 2 => L.2.inv of 54 within 60000 ms, token 2"
    ));
    check_paid(&format!(
        "{reopened}
         3d  op undoes 4 on inv => FAILED
         3d  sum of inv         => failed, open 5"
    ));
}

#[test]
fn charged_gives_up_no_fee_and_keeps_no_excess() {
    check_paid(
        "1d  ben asks inv of 54 version 2 => paid by P1; total 54
         1d  op resolves inv/1 charged P1 => PAID
         1d  sum of inv                   => invoice_changed, open 5
         2d  ben asks inv of 40 version 3 => paid by P1; total 40
         2d  op resolves inv/1 charged P1 => REVIEW
         2d  sum of inv                   => question, open -9, refund 9",
    );
}

#[test]
fn another_customer_hears_paid_only_once_a_person_has_accepted_the_payment() {
    check_paid(
        "1d  ben asks inv of 49 version 2          => paid by P1; total 49
         1d  gym asks inv of 120 to cus-2 version 1 => other customer_id; needs a person: PAID; total 49
         2d  ben asks inv of 49 to cus-2 version 3 => other customer_id; needs a person: PAID; total 49
         2d  sum of inv                            => invoice_changed, open 0
         3d  op confirms inv/1 P1           => PAID
         3d  ben asks inv of 49 to cus-2 version 3 => paid by P1; total 49",
    );
}

#[test]
fn an_early_success_counts_after_any_number_of_failures() {
    let mut play = Play::new(Config::default(), RELEASE, true);
    play.bootstrap();
    for payment in 0..2 * EARLY_NEWS_MAX {
        for status in ["pending", "failed"] {
            let answer = play.ask(0, &format!("web tells inv D{payment} {status}"));
            assert!(!answer.starts_with("refused"), "{answer}");
        }
    }
    play.ask(0, "web tells inv P1 succeeded of 49");
    assert_eq!(play.ask(0, "ana asks inv of 49"), "paid by P1");
}
