//! The kinds of fault in an own invoice's sum that searches have found. See docs/internals/own-sum.md.

use crate::check::check;
use crate::own_sum::{check_paid, check_paid_in_release_8, check_permitted};

#[test]
fn a_waiver_that_a_lower_total_has_shrunk_covers_no_new_fee() {
    check_paid(
        "
         1d  ben asks inv of 54 version 2 => paid by P1; total 54
         1d  op accepts loss of 5 on inv  => PAID
         2d  ben asks inv of 49 version 3 => paid by P1; total 49
         3d  ben asks inv of 54 version 4 => paid by P1; total 54
         3d  sum of inv                   => invoice_changed, open 5
    ",
    );
}

#[test]
fn a_kept_excess_that_a_higher_total_has_shrunk_covers_no_new_discount() {
    check_paid(
        "
         1d  ben asks inv of 40 version 2 => paid by P1; total 40
         1d  clerk keeps inv/1 P1 of 9 => PAID
         2d  ben asks inv of 49 version 3 => paid by P1; total 49
         3d  ben asks inv of 40 version 4 => paid by P1; total 40
         3d  sum of inv                   => question, open -9, refund 9
    ",
    );
}

#[test]
fn the_return_of_a_kept_excess_leaves_the_invoice_paid() {
    check_paid(
        "
         1d  ben asks inv of 40 version 2 => paid by P1; total 40
         1d  clerk keeps inv/1 P1 of 9 => PAID
         2d  web tells inv P1 returned R1 of 9 dated 47h => paid by P1; total 40
         2d  sum of inv                   => finished, open 0
    ",
    );
}

#[test]
fn goodwill_is_never_more_than_the_total() {
    check_paid(
        "
         1d  web tells inv P1 refunded F1 of 49 dated 23h => paid by P1; total 49
         2d  op records transfer T1 of 5 on inv           => REVIEW
             alarm: inv T1: charged with another sum than invoiced
         2d  op explains F1 on inv as gift                => REVIEW
         3d  ben asks inv of 29 version 2                 => needs a person: REVIEW; total 29 | from 9: paid by P1; total 29
         3d  sum of inv                                   => question, open -5, goodwill 29
    ",
    );
}

#[test]
fn a_cancellation_after_a_paid_invoice_was_reopened_asks() {
    check_paid(
        "
         1d  ben asks inv of 54 version 2 => paid by P1; total 54
         1d  op accepts claim of 5 on inv => PENDING
         2d  ana changes inv cancel       => cancelled; 0 due
         2d  sum of inv                   => invoice_changed, open 5
    ",
    );
}

#[test]
fn a_payment_can_be_kept_right_after_its_confirmation() {
    check(
        "
        from release 8 until 8
         0s  ana changes inv cancel            => cancelled; 0 due
         1s  ana changes inv transfer T1 of 49 => needs a person: REVIEW; 0 due
             alarm: inv T1: charged although never submitted
         2s  ana asks inv of 49 version 1      => needs a person: REVIEW; total 49
         3s  clerk resolves inv/1 charged T1   => REVIEW
         3s  clerk resolves inv/1 charged T1   => refused: confirmed must be set: this payment is confirmed already, and a second confirmation keeps the money that is too much
         4s  clerk resolves inv/1 charged T1 confirmed => PAID
         4s  sum of inv                        => finished, open 0
    ",
    );
}

#[test]
fn keeping_a_payment_takes_back_a_waiver_above_the_total() {
    check_paid(
        "
         1d  ben asks inv of 20 version 2                 => paid by P1; total 20
         2d  web tells inv P1 refunded F1 of 9 dated 47h  => paid by P1; total 20
         3d  web tells inv P1 returned R1 of 49 dated 71h => needs a person: FAILED; total 20
         4d  ana changes inv cancel                       => cancelled; 0 due
         5d  web tells inv P1 reversed R1 dated 119h      => needs a person: REVIEW; total 20
             alarm: inv P1: charged although cancelled
         6d  clerk keeps inv/1 P1 of 20 => REVIEW
         6d  sum of inv                                   => question, open -20, refund 20
    ",
    );
}

#[test]
fn an_undated_refund_may_be_older_than_the_report_of_its_payment() {
    check_permitted(
        "from release 8 until 8
         0s  ana finishes inv/1 pending id P1 token 1     => pending: P1 of L.1.inv; total 49
         5d  web tells inv P1 succeeded                   => paid by P1; total 49
         5d  web tells inv P1 refunded F1 of 29           => paid by P1; total 49
         5d  op records transfer T1 of 49 on inv dated 4d => REVIEW
             alarm: inv T1: charged a second time
         5d  step of inv                                  => ExplainRefund 29, F1
    ",
    );
}

#[test]
fn an_answer_about_a_part_of_a_refund_ends_with_the_entry_that_it_rests_on() {
    check_paid_in_release_8(
        "
         1d  op records transfer T1 of 20 on inv dated 23h => REVIEW
             alarm: inv T1: charged a second time
         2d  web tells inv P1 refunded F1 of 30 dated 47h  => paid by P1; total 49
         3d  ben asks inv of 45 version 2                  => needs a person: REVIEW; total 45
             alarm: inv T1: charged with another sum than invoiced
         3d  step of inv                                   => ExplainRefund 10, F1
         3d  op explains F1 on inv as gift                 => REVIEW
         4d  op strikes T1 of inv                          => REVIEW
         4d  step of inv                                   => ExplainRefund 26, F1
    ",
    );
}

#[test]
fn a_second_return_counts_although_a_repeated_success_has_taken_it() {
    check_paid(
        "
         1d  web tells inv P1 returned R1 of 49 => needs a person: FAILED; total 49
         2d  web tells inv P1 succeeded of 49   => needs a person: REVIEW; total 49
             alarm: inv P1#2: charged under an attempt that was not open
         3d  web tells inv P1 returned R2 of 49 => needs a person: FAILED; total 49
         4d  clerk judges R1 on inv is reversed => FAILED
         4d  sum of inv                         => money_returned, open 49
    ",
    );
}

#[test]
fn only_money_that_was_given_up_is_offered_to_keep() {
    check_paid_in_release_8(
        "
         1d  web tells inv P1 refunded F1 of 20 dated 23h => paid by P1; total 49
         2d  web tells inv P1 returned R1 of 4 dated 47h  => needs a person: FAILED; total 49
         3d  ana changes inv cancel                       => cancelled; 0 due
         4d  op records transfer T1 of 9 on inv dated 95h => REVIEW
             alarm: inv T1: charged although cancelled
         4d  step of inv                                  => Refund 9, T1
    ",
    );
}

#[test]
fn another_customer_asks_while_a_key_could_be_continued() {
    check(
        "
        from release 8
         0s  ana asks inv of 49 version 1 keys 7d          => L.1.inv of 49 within 60000 ms, token 1
         0s  ana finishes inv/1 unknown ended token 1      => not before 1000 ms; total 49
         1h  ben asks inv of 49 to cus-2 version 2 keys 7d => unknown: L.1.inv of ana, look up in 600840000 ms; total 49
         1h  case of inv                                   => invoice_changed
    ",
    );
}
