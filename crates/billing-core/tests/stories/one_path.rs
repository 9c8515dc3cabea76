//! A fact takes one rule at each entrance, and a person can take back what they have entered.

use crate::check::check;
use crate::own_sum::check_permitted;
use crate::plain_sum::check_paid;

/// Plays a story after the holder of attempt 1 has got no answer, and a person is asked.
fn check_unknown(story: &str) {
    check_permitted(&format!(
        "from release 9
         0s  ana finishes inv/1 unknown token 1 => unknown: L.1.inv of ana, look up in 360000 ms; total 49
         {story}"
    ));
}

#[test]
fn a_stated_purpose_needs_no_person_at_any_entrance() {
    for refund in [
        "web tells inv P1 refunded F1 of 5 as goodwill => paid by P1; total 54",
        "clerk records refund F1 of 5 from P1 on inv as goodwill => PAID",
    ] {
        check_paid(&format!(
            "1d  ben asks inv of 54 version 2     => paid by P1; total 54
             1d  ben changes inv transfer T1 of 5 => paid by P1; 0 due
             2d  {refund}
             2d  {refund}
             2d  sum of inv                       => finished, open 0, goodwill 5"
        ));
    }
}

#[test]
fn a_shop_that_says_so_may_refund_first_and_lower_its_invoice_later() {
    for first in [
        "",
        "1d  web tells inv P1 refunded F1 of 9 => paid by P1; total 49",
    ] {
        check_paid(&format!(
            "{first}
             1d  web tells inv P1 refunded F1 of 9 as overpayment => paid by P1; total 49
             1d  sum of inv                   => invoice_changed, open 9
             2d  ben asks inv of 40 version 2 => paid by P1; total 40
             2d  sum of inv                   => finished, open 0"
        ));
    }
}

#[test]
fn a_purpose_waits_with_its_news_for_the_invoice() {
    check(
        "from release 9
         0s  web tells inv P1 succeeded of 49 dated 0s => not before 0 ms
         1d  web tells inv P1 refunded F1 of 9 dated 1d as overpayment => not before 0 ms
         2d  ana asks inv of 49 => paid by P1
         2d  sum of inv         => invoice_changed, open 9",
    );
}

#[test]
fn a_checked_line_obeys_its_date() {
    for returned in [
        "web tells inv P1 returned R1 of 49 dated 5d => needs a person: FAILED; total 49",
        "clerk records dispute R1 of 49 from P1 on inv dated 5d => FAILED",
    ] {
        check_paid(&format!(
            "6d  {returned}
             7d  op tells inv P1 succeeded dated 1d checked => needs a person: FAILED; total 49
             7d  sum of inv => money_returned, open 49"
        ));
    }
}

#[test]
fn an_excess_is_kept_only_by_its_own_answer_with_the_amount() {
    check_paid(
        "1d  ben asks inv of 40 version 2             => paid by P1; total 40
         1d  clerk resolves inv/1 charged P1 confirmed => REVIEW
         1d  op accepts excess P1 of 10 on inv        => refused: amount_minor must be 9, which can be kept of P1
         1d  op accepts excess P1 of 9 on inv         => PAID
         1d  op accepts excess P1 of 9 on inv         => PAID
         1d  sum of inv                               => finished, open 0, given up -9",
    );
}

#[test]
fn only_an_entry_that_exists_can_be_confirmed() {
    check_unknown(
        "1d  clerk resolves inv/1 charged P1 of 40 => REVIEW
             alarm: inv P1: charged with another sum than invoiced
         1d  clerk resolves inv/1 charged P1 of 40 => REVIEW
         1d  op judges P7 on inv is standing       => refused: entry_id must be that of an entry of this invoice
         1d  op judges P1 on inv is standing       => FAILED",
    );
}

#[test]
fn to_undo_charged_makes_the_attempt_unknown_again() {
    for end in [
        "clerk resolves inv/1 charged P1 => PAID",
        "web tells inv P1 succeeded ref 1 => paid by P1; total 49",
    ] {
        check_unknown(&format!(
            "1d  clerk resolves inv/1 charged P1 => PAID
             1d  undoable of inv                 => [1 payment P1]
             2d  op undoes 1 on inv              => REVIEW
             3d  ben asks inv of 49 version 1    => unknown: L.1.inv of ana, look up in 0 ms; total 49
             3d  {end}
             3d  sum of inv                      => finished, open 0"
        ));
    }
}

#[test]
fn a_repeat_of_charged_brings_no_returned_money_back() {
    check_unknown(
        "1d  clerk resolves inv/1 charged P1    => PAID
         2d  web tells inv P1 returned R1 of 49 => needs a person: FAILED; total 49
         3d  clerk resolves inv/1 charged P1    => FAILED",
    );
}

#[test]
fn the_providers_word_ends_the_undo_of_charged() {
    check_unknown(
        "1d  clerk resolves inv/1 charged P1 => PAID
         1d  web tells inv P1 succeeded      => paid by P1; total 49
         1d  undoable of inv                 => []",
    );
}

#[test]
fn to_undo_a_reopening_also_undoes_what_it_gave_up() {
    check_paid(
        "1d  ben asks inv of 59 version 2 => paid by P1; total 59
         1d  op accepts claim of 4 on inv => PENDING
         1d  undoable of inv              => [3 reopening; 4 cancellation]
         2d  op undoes 3 on inv           => PAID
         2d  sum of inv                   => invoice_changed, open 10",
    );
}

#[test]
fn a_cancellation_after_its_undo_asks_at_each_entrance() {
    for repeat in [
        "ana changes inv cancel => cancelled; 0 due",
        "op cancels inv => CANCELLED",
        "clerk revokes inv => CANCELLED",
    ] {
        check_permitted(&format!(
            "from release 9
             0s  ana finishes inv/1 declined wait 1s token 1 => not before 1000 ms; total 49
             1d  op cancels inv     => CANCELLED
             1d  op undoes 1 on inv => PENDING
             2d  {repeat}
             2d  {repeat}
             2d  sum of inv         => invoice_changed, open 49"
        ));
    }
    check(
        "from release 9
         0s  op submits inv of 49 => submitted
         1d  op cancels inv       => CANCELLED
         1d  op undoes 1 on inv   => PENDING
         2d  op cancels inv       => refused: confirmed must be true: a person has undone this invoice's cancellation, so this one may be a late repeat; confirm it with `billingctl invoice cancel` in a terminal
         2d  clerk revokes inv confirmed => CANCELLED",
    );
}

#[test]
fn a_typed_date_lies_between_its_payment_and_now() {
    check(
        "from release 9
         9d  ana asks inv of 49                       => L.1.inv of 49 within 60000 ms, token 1
         9d  ana finishes inv/1 charged id P1 token 1 => paid by P1
         12d clerk records dispute R1 of 9 from P1 on inv dated 2d  => refused: at must be no date before that of P1
         12d clerk records dispute R1 of 9 from P1 on inv dated 13d => refused: at must be no date in the future
         12d clerk records dispute R1 of 9 from P1 on inv dated 10d => FAILED
         12d op amends R1 on inv dated 2d             => refused: at must be no date before that of P1
         12d op judges R1 on inv is reversed dated 9d  => refused: at must be no date before that of R1
         12d op judges R1 on inv is reversed dated 11d => PAID",
    );
}

#[test]
fn a_paid_invoice_lists_the_calls_for_another_payer_after_a_day() {
    for version in [1, 2] {
        let refused = format!(
            "gym asks inv of 120 to cus-2 version {version} => other customer_id; needs a person: PAID; total 49"
        );
        check_paid(&format!(
            "1d  ben asks inv of 49 version 2 => paid by P1; total 49
             1d  {refused}
             25h {refused}
             25h case of inv                  => finished
             49h ben asks inv of 49 version 2 => paid by P1; total 49
             49h case of inv                  => begin_refused
             49h op accepts repeats on inv    => PAID
             49h case of inv                  => finished"
        ));
    }
}

#[test]
fn a_return_before_the_first_call_is_listed_and_in_the_movements() {
    check(
        "from release 9
         0s  web tells inv P1 succeeded of 49 dated 0s   => not before 0 ms
         1d  web tells inv P1 returned R1 of 49 dated 1d => not before 0 ms
         1d  case of inv        => question
         1d  movements of inv   => day 1: -49
         2d  ana asks inv of 49 => needs a person: FAILED
         2d  case of inv        => money_returned",
    );
}

#[test]
fn a_payment_that_may_be_a_second_id_shows_no_sum_to_refund() {
    for (answer, end) in [
        ("P1 => PAID", "finished, open 0"),
        ("standing => REVIEW", "question, open -49, refund 49"),
    ] {
        check_paid(&format!(
            "1d  web tells inv C1 succeeded of 49 => paid by P1; total 49
                 alarm: inv C1: charged a second time
             1d  sum of inv => question, open -49
             2d  op judges C1 on inv is {answer}
             2d  sum of inv => {end}"
        ));
    }
}

#[test]
fn the_refund_of_a_second_id_hides_no_unpaid_invoice() {
    check_paid(
        "1d  web tells inv C1 succeeded of 49   => paid by P1; total 49
             alarm: inv C1: charged a second time
         2d  web tells inv C1 refunded F1 of 49 => needs a person: REVIEW; total 49
         3d  op judges C1 on inv is P1          => PAID
         3d  sum of inv                         => invoice_changed, open 49",
    );
}

#[test]
fn a_second_id_stops_no_other_invoice_of_the_customer() {
    check_paid(
        "1d  ben asks next of 49 => L.1.next of 49 within 60000 ms, token 2
         1d  web tells inv C1 succeeded of 49 => paid by P1; total 49
             alarm: inv C1: charged a second time
         1d  case of next => running",
    );
}

#[test]
fn after_not_charged_the_application_has_time_to_call() {
    check_unknown(
        "3d  clerk resolves inv/1 not charged confirmed => PENDING
         3d  case of inv => awaits its application",
    );
}

#[test]
fn a_higher_total_on_a_paid_invoice_asks_before_charges_are_allowed() {
    for (rise, case) in [
        (
            "ben asks inv of 54 version 2 => paid by P1; total 54",
            "invoice_changed",
        ),
        ("op states inv of 54 late => corrected", "question"),
    ] {
        check_paid(&format!(
            "1d  op restores       => restored L
             1d  {rise}
             2d  op allows charges => done
             2d  ben asks inv of 54 charging 5 version 2 => paid by P1; total 54
             2d  case of inv       => {case}"
        ));
    }
}

#[test]
fn later_news_is_compared_with_the_typed_date_of_a_reversal() {
    check_paid(
        "2d  web tells inv P1 returned R1 of 49 dated 2d => needs a person: FAILED; total 49
         20d op judges R1 on inv is reversed dated 5d    => PAID
         21d web tells inv P1 returned R1 of 49 dated 9d => needs a person: FAILED; total 49",
    );
}

#[test]
fn a_refused_refund_leaves_no_purpose() {
    check_paid(
        "10d web tells inv P1 refunded F1 of 9 dated 10d => paid by P1; total 49
         11d clerk records refund F1 of 9 from P1 on inv as overpayment dated 20d => refused: at must be no date in the future
         11d sum of inv => finished, open 0, goodwill 9
         11d clerk records refund F1 of 9 from P1 on inv as goodwill => PAID
         11d clerk records refund F1 of 9 from P1 on inv as overpayment => refused: purpose must be that which this refund has: `billingctl invoice answer` changes it",
    );
}

#[test]
fn the_question_about_an_early_return_ends_with_its_reversal_or_a_cancellation() {
    for (end, case) in [
        (
            "web tells inv P1 reversed R1 dated 2d => not before 0 ms",
            "application_silent",
        ),
        ("op cancels inv => CANCELLED", "finished"),
    ] {
        check(&format!(
            "from release 9
             1d  web tells inv P1 returned R1 of 49 dated 1d => not before 0 ms
             1d  case of inv => question
             2d  {end}
             2d  case of inv => {case}"
        ));
    }
}

#[test]
fn a_return_under_a_second_id_stays_in_question_when_the_first_is_reversed() {
    check_paid(
        "2d web tells inv P1 returned R1 of 49 dated 2d => needs a person: FAILED; total 49
         3d web tells inv C1 succeeded of 49 dated 0s   => needs a person: REVIEW; total 49
            alarm: inv C1: charged under an attempt that was not open
         5d web tells inv C1 returned R2 of 49 dated 5d => needs a person: FAILED; total 49
         6d op judges R1 on inv is reversed dated 4d    => REVIEW
            alarm: inv P1: charged under an attempt that was not open
         6d op judges C1 on inv is P1                   => FAILED",
    );
}

#[test]
fn a_person_names_the_part_of_a_refund_that_was_a_gift() {
    check_paid(
        "1d web tells inv P1 refunded F1 of 29 dated 1d => paid by P1; total 49
         2d ben asks inv of 29 version 2                => paid by P1; total 29
         2d op explains F1 on inv as gift of 30 => refused: amount_minor must be at most 29, which the refund has
         2d op explains F1 on inv as gift of 13 => REVIEW
         2d op explains F1 on inv as gift of 13 => REVIEW
         2d sum of inv => question, open -4, goodwill 13, refund 4",
    );
}

#[test]
fn a_typed_return_obeys_a_reversal_that_has_come_before_it() {
    check_paid(
        "9d web tells inv P1 reversed R1 dated 8d                 => paid by P1; total 49
         9d clerk records dispute R1 of 9 from P1 on inv dated 5d => PAID
         9d sum of inv => finished, open 0",
    );
}

#[test]
fn a_discount_that_leaves_nothing_due_ends_a_reopened_invoice() {
    check(
        "from release 9
         0s ana changes inv cancel => cancelled; 0 due
         1d ana asks inv of 49 version 1 => cancelled; total 49
         2d ana asks inv of 54 version 2 => cancelled; total 54
         3d op accepts claim of 5 on inv => PENDING
         4d ana asks inv of 49 version 3 => cancelled; total 49",
    );
}

#[test]
fn a_retry_after_the_return_of_a_payment_without_an_id_asks_nothing() {
    check_permitted(
        "from release 9
         0s ana finishes inv/1 charged token 1 => paid by L.1.inv; total 49
         2d web tells inv P1 returned R1 of 49 ref 1 dated 2d => needs a person: FAILED; total 49
         3d op retries inv => PENDING
         4d ana asks inv of 49 version 1 => L.2.inv of 49 within 60000 ms, token 2
         4d ana finishes inv/2 charged token 2 => paid by L.2.inv; total 49
         4d case of inv => finished",
    );
}
