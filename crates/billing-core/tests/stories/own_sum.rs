//! One sum says what an own invoice is owed. See docs/internals/own-sum.md.

use crate::check::check;

/// Plays a story after Ana has got a permission for version 1, which is 49.
pub fn check_permitted(story: &str) {
    // A story for only some of the releases begins with its own range.
    let (releases, story) = match story.trim_start().split_once('\n') {
        Some((first, rest)) if first.starts_with("from release") => (first, rest),
        _ => ("from release 8", story),
    };
    check(&format!(
        "{releases}
         0s  ana asks inv of 49 version 1 => L.1.inv of 49 within 60000 ms, token 1
         {story}"
    ));
}

/// Plays a story after the card payment P1 has paid the 49.
pub fn check_paid(story: &str) {
    check_permitted(&format!(
        "0s  ana finishes inv/1 charged id P1 token 1 => paid by P1; total 49
         {story}"
    ));
}

/// As [`check_paid`], in the only release that infers what a refund was for.
pub fn check_paid_in_release_8(story: &str) {
    check_permitted(&format!(
        "from release 8 until 8
         0s  ana finishes inv/1 charged id P1 token 1 => paid by P1; total 49
         {story}"
    ));
}

/// Plays a story while the debit P1 of 49 runs.
fn check_running(story: &str) {
    check_permitted(&format!(
        "0s  ana finishes inv/1 pending id P1 token 1 => pending: P1 of L.1.inv; total 49
         {story}"
    ));
}

/// Plays a story after the invoice was cancelled with the transfer T1 of 30.
fn check_cancelled(story: &str) {
    check_permitted(&format!(
        "0s  ana finishes inv/1 declined wait 1s token 1 => not before 1000 ms; total 49
         1d  ana changes inv transfer T1 of 30 => not before 0 ms; 19 due
         2d  ana changes inv cancel            => cancelled; 0 due
         2d  sum of inv                        => finished, open 0, given up 19
         {story}"
    ));
}

#[test]
fn a_fee_under_a_debit_counts_at_once_and_only_a_person_makes_it_due() {
    check_running(
        "
         1d  ben asks inv of 54 version 2   => pending: P1 of L.1.inv; total 54
         2d  web tells inv P1 succeeded     => paid by P1; total 54
         2d  sum of inv                     => invoice_changed, open 5
         2d  ben asks inv of 54 version 2   => paid by P1; total 54
         2d  ben changes inv retry card-2   => paid by P1; 0 due
         2d  ben asks inv of 54 charging 5 version 2 => paid by P1; total 54
         3d  op requeues inv                => PENDING
         3d  ben asks inv of 54 charging 5 version 2 => L.2.inv of 5 within 60000 ms, token 2
         3d  ben finishes inv/2 charged id P2 token 2 => paid by P1; total 54
         3d  sum of inv                     => finished, open 0
    ",
    );
}

#[test]
fn the_listing_of_an_open_sum_ends_with_whatever_brings_it_to_zero() {
    for ending in [
        "ben asks inv of 49 version 3     => paid by P1; total 49",
        "ben changes inv credit C1 of 5   => paid by P1; 0 due",
        "ben changes inv transfer T1 of 5 => paid by P1; 0 due",
    ] {
        check_paid(&format!(
            "1d  ben asks inv of 54 version 2 => paid by P1; total 54
             1d  sum of inv                   => invoice_changed, open 5
             2d  {ending}
             2d  sum of inv                   => finished, open 0"
        ));
    }
}

#[test]
fn each_word_that_gives_up_the_open_sum_is_an_entry_with_an_undo() {
    let in_each_release: fn(&str) = check_paid;
    for (word, check) in [
        ("op accepts loss of 5 on inv", in_each_release),
        ("op accepts return on inv", in_each_release),
        ("op resolves inv/1 charged P1", check_paid_in_release_8),
    ] {
        check(&format!(
            "1d  ben asks inv of 54 version 2 => paid by P1; total 54
             1d  {word}                       => PAID
             1d  {word}                       => PAID
             1d  sum of inv                   => finished, open 0, given up 5
             1d  undoable of inv              => [3 cancellation]
             2d  op undoes 3 on inv confirmed => PAID
             2d  sum of inv                   => invoice_changed, open 5"
        ));
    }
}

#[test]
fn a_person_gives_up_or_reopens_only_what_is_open() {
    check_paid(
        "
         1d  op accepts loss of 5 on inv  => refused: invoice_id must be that of a paid or cancelled own invoice with an open sum
         1d  ben asks inv of 59 version 2 => paid by P1; total 59
         1d  op accepts loss of 5 on inv  => refused: amount_minor must be 10, which is open
         1d  op accepts claim of 11 on inv => refused: amount_minor must be at most 10, which is unpaid
    ",
    );
}

#[test]
fn after_a_return_the_newest_total_is_due_less_what_was_given_up() {
    check_paid(
        "
         1d  ben asks inv of 54 version 2        => paid by P1; total 54
         1d  op accepts loss of 5 on inv         => PAID
         1d  ben asks inv of 57 version 3        => paid by P1; total 57
         2d  web tells inv P1 returned R1 of 49  => needs a person: FAILED; total 57
         2d  ben changes inv retry card-2        => not before 0 ms; 52 due
         2d  ben asks inv of 57 version 4        => other amount: 52 due; total 57
    ",
    );
}

#[test]
fn a_fee_and_a_transfer_under_a_debit_leave_the_debit_to_refund() {
    check_running(
        "
         1d  ben asks inv of 54 version 2      => pending: P1 of L.1.inv; total 54
         2d  ben changes inv transfer T1 of 54 => pending: P1 of L.1.inv; 0 due
         3d  web tells inv P1 succeeded        => needs a person: REVIEW; total 54 | from 9: paid by T1; total 54
             alarm: inv P1: charged a second time
         3d  sum of inv                        => question, open -49
         3d  step of inv                       => Refund 49, T1
    ",
    );
}

#[test]
fn a_lower_total_asks_for_a_refund_and_a_return_makes_all_of_it_due() {
    check_paid(
        "
         1d  ben asks inv of 40 version 2        => paid by P1; total 40
         1d  sum of inv                          => question, open -9, refund 9
         2d  web tells inv P1 refunded F1 of 9 dated 47h => paid by P1; total 40
         2d  sum of inv                          => finished, open 0
         3d  web tells inv P1 returned R1 of 49 dated 71h => needs a person: FAILED; total 40
         3d  ben changes inv retry card-2        => not before 0 ms; 49 due
         3d  ben asks inv of 40 charging 49 version 2 => L.2.inv of 49 within 60000 ms, token 2
    ",
    );
}

#[test]
fn another_customer_under_a_payment_stops_charges_and_asks() {
    check_running(
        "
         1d  ben asks inv of 54 to cus-2 version 2 => pending: P1 of L.1.inv; total 49
         1d  case of inv                           => invoice_changed
         2d  web tells inv P1 succeeded            => paid by P1; total 49
         2d  sum of inv                            => invoice_changed, open 0
         2d  op confirms inv/1 P1           => PAID
         2d  sum of inv                            => finished, open 0
         3d  web tells inv P1 returned R1 of 49    => needs a person: FAILED; total 49
         3d  ben changes inv retry card-2          => needs a person: PENDING; 49 due
         3d  case of inv                           => invoice_changed
    ",
    );
}

#[test]
fn a_return_of_a_refunded_debit_shows_on_a_cancelled_invoice() {
    check_running(
        "
         1d  ana changes inv cancel                => pending: P1 of L.1.inv; 0 due
         2d  web tells inv P1 succeeded dated 47h   => needs a person: REVIEW; total 49
             alarm: inv P1: charged although cancelled
         2d  sum of inv                            => question, open -49, given up 49, refund 49
         3d  web tells inv P1 refunded F1 of 49 dated 71h => cancelled; total 49
         3d  sum of inv                            => finished, open 0, given up 49
         4d  web tells inv P1 returned R1 of 49 dated 95h => cancelled; total 49
         4d  sum of inv                            => late_return, open 49, given up 49
         5d  op accepts claim of 49 on inv         => PENDING
         5d  sum of inv                            => awaits its application, open 49, given up 49
    ",
    );
}

#[test]
fn a_later_fall_shrinks_what_a_cancellation_gave_up() {
    check_cancelled(
        "
         3d  ana changes inv credit C1 of 9 => cancelled; 0 due
         3d  sum of inv                     => finished, open 0, given up 10
         4d  ana asks inv of 42 version 2   => cancelled; total 42
         4d  sum of inv                     => finished, open 0, given up 3
    ",
    );
}

#[test]
fn a_fee_after_a_cancellation_is_listed_and_never_charged() {
    check_cancelled(
        "
         3d  ana asks inv of 54 version 2 => cancelled; total 54
         3d  sum of inv                   => invoice_changed, open 5, given up 19
         3d  ana changes inv retry card-2 => cancelled; 0 due
    ",
    );
}

#[test]
fn reopening_can_name_the_amount_that_becomes_due() {
    check_cancelled(
        "
         3d  op strikes T1 of inv           => CANCELLED
         3d  op accepts claim of 30 on inv  => PENDING
         3d  op accepts claim of 30 on inv  => PENDING
         3d  sum of inv                     => awaits its application, open 30, given up 19
         3d  ana asks inv of 49 version 1   => other amount: 30 due; total 49
    ",
    );
}

#[test]
fn a_cancellation_before_the_total_gives_up_the_first_total() {
    check(
        "
        from release 8
         0s  ana changes inv cancel        => cancelled; 0 due
         1s  ben asks inv of 49 version 1  => cancelled; total 49
         1s  case of inv                   => finished
         2s  ben asks inv of 54 version 2  => cancelled; total 54
         2s  sum of inv                    => invoice_changed, open 5, given up 49
    ",
    );
}

#[test]
fn a_cancellation_after_a_reopening_stops_charges_and_asks() {
    for (answer, sum) in [
        (
            "op cancels inv => CANCELLED",
            "finished, open 0, given up 19",
        ),
        (
            "op requeues inv => PENDING",
            "awaits its application, open 19",
        ),
    ] {
        check_cancelled(&format!(
            "3d  op requeues inv          => PENDING
             4d  ana changes inv cancel   => cancelled; 0 due
             4d  ana changes inv cancel   => cancelled; 0 due
             4d  sum of inv               => invoice_changed, open 19
             5d  {answer}
             5d  sum of inv               => {sum}"
        ));
    }
}

#[test]
fn a_reversed_return_that_was_given_up_asks_whether_to_keep_it() {
    check_paid(
        "
         1d  web tells inv P1 returned R1 of 49 dated 23h => needs a person: FAILED; total 49
         2d  ana changes inv cancel                => cancelled; 0 due
         3d  web tells inv P1 reversed R1 dated 71h => needs a person: REVIEW; total 49
             alarm: inv P1: charged although cancelled
         3d  step of inv                           => KeepOrRefund 49, P1
         3d  sum of inv                            => question, open -49, given up 49
         4d  clerk keeps inv/1 P1 of 49 => PAID
         4d  sum of inv                            => finished, open 0
    ",
    );
}

#[test]
fn goodwill_needs_no_person_and_hides_no_later_overpayment() {
    check_paid_in_release_8(
        "
         1d  web tells inv P1 refunded F1 of 20 dated 23h => paid by P1; total 49
         1d  sum of inv                        => finished, open 0, goodwill 20
        11d  ana changes inv transfer T1 of 20 => needs a person: REVIEW; 0 due
             alarm: inv T1: charged with another sum than invoiced
        11d  step of inv                       => ExplainRefund 20, F1
        11d  op amends T1 on inv dated 10d     => REVIEW
        11d  sum of inv                        => question, open -20, goodwill 20
    ",
    );
}

#[test]
fn goodwill_is_not_owed_again_after_a_return() {
    check_paid(
        "
         1d  web tells inv P1 refunded F1 of 20 dated 23h => paid by P1; total 49
         2d  web tells inv P1 returned R1 of 29 dated 47h => needs a person: FAILED; total 49
         2d  sum of inv                                  => money_returned, open 29, goodwill 20
    ",
    );
}

#[test]
fn a_later_fall_of_the_same_amount_explains_a_refund() {
    for fall in [
        "ben asks inv of 40 version 2   => paid by P1; total 40",
        "ben changes inv credit C1 of 9 => paid by P1; 0 due",
    ] {
        check_paid_in_release_8(&format!(
            "1d  web tells inv P1 refunded F1 of 9 dated 1d => paid by P1; total 49
             2d  {fall}
             2d  sum of inv => finished, open 0"
        ));
    }
}

#[test]
fn any_other_later_fall_asks_what_the_refund_was_for() {
    for (purpose, sum) in [
        ("gift => REVIEW", "question, open -5, goodwill 9, refund 5"),
        ("return => PAID", "finished, open 0, goodwill 4"),
    ] {
        check_paid(&format!(
            "1d  web tells inv P1 refunded F1 of 9 dated 1d => paid by P1; total 49
             2d  ben asks inv of 44 version 2 => paid by P1; total 44
             2d  step of inv                  => ExplainRefund 9, F1
             3d  op explains F1 on inv as {purpose}
             3d  sum of inv                   => {sum}"
        ));
    }
}

#[test]
fn a_refund_may_be_reported_before_the_second_payment_that_it_returns() {
    check_paid_in_release_8(
        "
         3d  web tells inv P1 refunded F1 of 30 dated 2d => paid by P1; total 49
         4d  op records transfer T1 of 30 on inv dated 1d => PAID
         4d  sum of inv                                   => finished, open 0
    ",
    );
}

#[test]
fn a_refund_without_a_date_asks_before_it_is_set_against_other_money() {
    check_paid(
        "
         3d  web tells inv P1 refunded F1 of 30           => paid by P1; total 49
         4d  op records transfer T1 of 30 on inv dated 1d => REVIEW
             alarm: inv T1: charged with another sum than invoiced
         4d  step of inv                                  => ExplainRefund 30, F1
    ",
    );
}

#[test]
fn a_refund_without_a_date_asks_even_if_it_has_the_amount_of_the_excess() {
    check_paid_in_release_8(
        "
         3d  op records transfer T1 of 30 on inv dated 2d => REVIEW
             alarm: inv T1: charged a second time
         4d  web tells inv P1 refunded F1 of 30           => needs a person: REVIEW; total 49
         4d  step of inv                                  => ExplainRefund 30, F1
         5d  web tells inv P1 refunded F1 of 30 dated 3d  => paid by P1; total 49
    ",
    );
}

#[test]
fn a_refund_that_is_dated_in_the_millisecond_of_its_report_has_a_date() {
    check_paid(
        "
         3d  op records transfer T1 of 30 on inv dated 2d => REVIEW
             alarm: inv T1: charged a second time
         4d  web tells inv P1 refunded F1 of 30 dated 4d  => paid by P1; total 49
    ",
    );
}

#[test]
fn to_confirm_a_questioned_payment_keeps_a_fee_owed() {
    check_running(
        "
         1d  web tells inv P1 succeeded         => paid by P1; total 49
         2d  web tells inv P1 returned R1 of 49 => needs a person: FAILED; total 49
         3d  ben asks inv of 54 version 2       => needs a person: FAILED; total 54
         4d  web tells inv P1 succeeded of 49   => needs a person: REVIEW; total 54
             alarm: inv P1#2: charged under an attempt that was not open
         5d  op confirms inv/1 P1#2      => FAILED
         5d  op confirms inv/1 P1#2      => FAILED
         5d  sum of inv                         => money_returned, open 5
    ",
    );
}

#[test]
fn an_excess_beside_a_running_payment_is_listed_without_a_sum_to_refund() {
    check_running(
        "
         1d  web tells inv P2 succeeded of 60 => pending: P1 of L.1.inv; total 49
         1d  sum of inv                       => pending_payment, open -11
    ",
    );
}

#[test]
fn no_holder_continues_the_key_of_an_earlier_total() {
    check(
        "
        from release 8
         0s  ana asks inv of 49 version 1 keys 1d     => L.1.inv of 49 within 60000 ms, token 1
         0s  ana finishes inv/1 unknown ended token 1 => not before 1000 ms; total 49
         1h  ben asks inv of 54 version 2 keys 1d     => unknown: L.1.inv of ana, look up in 0 ms; total 54
         1h  web tells inv P1 succeeded ref 1         => paid by P1; total 54
         1h  sum of inv                               => invoice_changed, open 5
    ",
    );
}

#[test]
fn advice_to_refund_names_a_transfer_before_a_debit() {
    check_running(
        "
         1d  op records transfer T1 of 30 on inv => WAITING
         2d  web tells inv P1 succeeded          => needs a person: REVIEW; total 49 | from 9: paid by T1; total 49
             alarm: inv P1: charged a second time
         2d  step of inv                         => Refund 30, T1
    ",
    );
}

#[test]
fn a_payment_after_a_cancellation_that_may_be_a_repeat_asks_whether_to_keep_it() {
    check_cancelled(
        "
         3d  op requeues inv                          => PENDING
         3d  ana asks inv of 49 charging 19 version 1 => L.3.inv of 19 within 60000 ms, token 2
         3d  ana finishes inv/3 pending id P2 token 2 => pending: P2 of L.3.inv; total 49
         4d  ana changes inv cancel                   => pending: P2 of L.3.inv; 0 due
         5d  web tells inv P2 succeeded               => needs a person: REVIEW; total 49
             alarm: inv P2: charged although cancelled
         5d  step of inv                              => KeepOrRefund 19, P2
         5d  sum of inv                               => question, open -19, given up 19
         6d  clerk keeps inv/3 P2 of 19 => PAID
         6d  sum of inv                               => finished, open 0
    ",
    );
}

#[test]
fn another_customer_hides_no_total_of_a_cancelled_invoice() {
    check_cancelled(
        "
         3d  ana asks inv of 54 to cus-2 version 2 => cancelled; total 54
         3d  sum of inv                            => invoice_changed, open 5, given up 19
         4d  op accepts claim of 5 on inv          => PENDING
         4d  ana asks inv of 54 to cus-2 charging 5 version 2 => needs a person: PENDING; total 54
    ",
    );
}

#[test]
fn a_second_chargeback_counts_although_the_win_of_the_first_is_reported_after_it() {
    check_paid(
        "
         1d  web tells inv P1 returned R1 of 49 dated 23h => needs a person: FAILED; total 49
         3d  web tells inv P1 returned R2 of 49 dated 71h => needs a person: FAILED; total 49
             alarm: inv P1#2: charged under an attempt that was not open
         4d  web tells inv P1 reversed R1 dated 2d        => needs a person: FAILED; total 49
         4d  sum of inv                                   => money_returned, open 49
         4d  web tells inv P1 returned R2 of 49 dated 71h => needs a person: FAILED; total 49
         4d  sum of inv                                   => money_returned, open 49
         6d  web tells inv P1 reversed R2 dated 5d        => paid by P1; total 49
         6d  sum of inv                                   => finished, open 0
         8d  web tells inv P1 returned R3 of 49 dated 7d  => needs a person: FAILED; total 49
         8d  sum of inv                                   => money_returned, open 49
    ",
    );
}

#[test]
fn a_refund_that_may_have_failed_is_asked_about_beside_its_purpose() {
    check_paid(
        "
         1d  web tells inv P1 refunded F1 of 9 => paid by P1; total 49
         2d  ben asks inv of 44 version 2      => paid by P1; total 44
         3d  web tells inv P1 reversed F1      => needs a person: REVIEW; total 44
             alarm: inv P1: charged with another sum than invoiced
         3d  questions of inv                  => F1 UnclearReversal
    ",
    );
}

#[test]
fn a_cancellation_can_give_up_more_than_the_total() {
    check_paid(
        "
         1d  ben asks inv of 44 version 2                 => paid by P1; total 44
         2d  web tells inv P1 refunded F1 of 5 dated 47h  => paid by P1; total 44
         3d  web tells inv P1 returned R1 of 49 dated 71h => needs a person: FAILED; total 44
         4d  ben changes inv cancel                       => cancelled; 0 due
         6d  op records transfer T1 of 44 on inv dated 5d => REVIEW
             alarm: inv T1: charged although cancelled
         6d  sum of inv                                   => question, open -44, given up 49
    ",
    );
}

#[test]
fn the_date_of_a_typed_refund_can_show_that_it_came_before_the_excess() {
    check_paid_in_release_8(
        "
         3min  op records transfer T1 of 49 on inv dated 2min => REVIEW
               alarm: inv T1: charged a second time
         4min  clerk records refund F1 of 49 from P1 on inv   => PAID
         5min  web tells inv P1 refunded F1 of 49 dated 1min  => needs a person: REVIEW; total 49
               alarm: inv T1: charged a second time
         5min  sum of inv                                     => question, open -49, goodwill 49
    ",
    );
}

#[test]
fn the_application_gets_no_sum_to_refund_from_an_amount_that_nobody_has_reported() {
    check_permitted(
        "
         0s  ana finishes inv/1 declined never token 1 => needs a person: FAILED; total 49
         1d  ana changes inv cancel                    => cancelled; 0 due
         2d  web tells inv P9 returned R1 of 20        => needs a person: REVIEW; total 49
             alarm: inv P9: charged although cancelled
         2d  sum of inv                                => question, open -29, given up 49
    ",
    );
}

const KEEPS: &str = "refused: confirmed must be set: this payment is confirmed already, and a second \
                     confirmation keeps the money that is too much";

#[test]
fn a_repeat_of_an_operators_report_gives_nothing_up_and_keeps_nothing() {
    for (releases, total, first, second, sum) in [
        ("8", 54, "PAID", "PAID", "invoice_changed, open 5"),
        (
            "8 until 8",
            40,
            "REVIEW",
            KEEPS,
            "question, open -9, refund 9",
        ),
        ("9", 40, "REVIEW", "REVIEW", "question, open -9, refund 9"),
    ] {
        check_permitted(&format!(
            "from release {releases}
             0s  ana finishes inv/1 pending id P1 token 1 => pending: P1 of L.1.inv; total 49
             1d  ben asks inv of {total} version 2 => pending: P1 of L.1.inv; total {total}
             2d  op resolves inv/1 charged P1      => {first}
             2d  op resolves inv/1 charged P1      => {second}
             2d  sum of inv                        => {sum}"
        ));
    }
}

#[test]
fn a_repeat_of_the_answer_about_another_customer_gives_nothing_up() {
    check_paid_in_release_8(
        "
         1d  ben asks inv of 54 version 2          => paid by P1; total 54
         1d  ben asks inv of 54 to cus-2 version 3 => paid by P1; total 54
         2d  op resolves inv/1 charged P1          => PAID
         2d  op resolves inv/1 charged P1          => PAID
         2d  sum of inv                            => invoice_changed, open 5
    ",
    );
}

#[test]
fn an_answer_about_a_refund_ends_when_a_transfer_is_corrected() {
    check_paid_in_release_8(
        "
         3d  op records transfer T1 of 10 on inv dated 2d => REVIEW
             alarm: inv T1: charged a second time
         4d  web tells inv P1 refunded F1 of 30           => needs a person: REVIEW; total 49
         4d  op explains F1 on inv as return              => PAID
         5d  op amends T1 on inv to 30                    => REVIEW
             alarm: inv T1: charged with another sum than invoiced
         5d  step of inv                                  => ExplainRefund 20, F1
         6d  op explains F1 on inv as return              => PAID
         6d  sum of inv                                   => finished, open 0
    ",
    );
}

#[test]
fn the_upgrade_does_not_ask_again_about_a_refund_before_an_accepted_discount() {
    check(
        "
        from release 7 until 7
         0s  ana asks inv of 49 version 1             => L.1.inv of 49 within 60000 ms, token 1
         0s  ana finishes inv/1 charged id P1 of 54 token 1 => needs a person: REVIEW; total 49
             alarm: inv P1: charged with another sum than invoiced
         1d  op resolves inv/1 charged P1             => PAID
         2d  web tells inv P1 refunded F1 of 9 dated 47h => paid by P1; total 49
         3d  ben asks inv of 40 version 2             => paid by P1; total 49
         3d  op resolves inv/1 charged P1             => PAID
         4d  op upgrades to 8                         => done
         4d  case of inv                              => finished
    ",
    );
}
