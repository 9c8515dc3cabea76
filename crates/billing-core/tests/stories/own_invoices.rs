//! An application changes its invoice: versions, cancellations, retries, transfers and credit notes.

use billing_core::Config;

use crate::check::{Play, check};

/// Plays a story after Ana has got a permission for version 1, which is 49.
fn check_permitted(story: &str) {
    check_permitted_in("7", story);
}

/// Plays such a story only in these releases. Until release 7, a version's total waits for a payment.
fn check_permitted_in(releases: &str, story: &str) {
    check(&format!(
        "from release {releases}
         0s  ana asks inv of 49 version 1 => L.1.inv of 49 within 60000 ms, token 1
         {story}"
    ));
}

#[test]
fn a_higher_version_corrects_the_total_and_a_lower_one_gets_no_permission() {
    check_permitted(
        "
         0s  ana finishes inv/1 declined wait 1s token 1 => not before 1000 ms; total 49
         0s  ben asks inv of 54 version 2  => not before 1000 ms; total 54
         2s  ana asks inv of 49 version 1  => outdated by version 2; total 54
         2s  ana asks inv of 54 version 1  => outdated by version 2; total 54
         2s  ana asks inv of 55 version 2  => other total_minor; not before 0 ms; total 54
         2s  ana asks inv of 49            => other total_minor; not before 0 ms; total 54
         2s  ben asks inv of 54 version 2  => L.2.inv of 54 within 60000 ms, token 2
    ",
    );
}

#[test]
fn version_zero_counts_and_any_version_is_above_none() {
    check(
        "
        from release 7
         0s  ana asks inv of 49                          => L.1.inv of 49 within 60000 ms, token 1
         0s  ana finishes inv/1 declined wait 1s token 1 => not before 1000 ms
         2s  ana asks inv of 54 version 0                => L.2.inv of 54 within 60000 ms, token 2
    ",
    );
}

#[test]
fn a_holder_of_the_lease_may_bring_a_higher_version() {
    check_permitted(
        "
         0s  ana finishes inv/1 declined wait 1s token 1 => not before 1000 ms; total 49
         2s  ben acquires inv for 10s                    => token 2
         2s  ben asks inv of 54 version 2 token 2        => L.2.inv of 54 within 60000 ms, token 2
    ",
    );
}

#[test]
fn the_highest_version_is_charged_after_the_end_of_the_attempt() {
    for (releases, total) in [("7 until 7", 49), ("8", 60)] {
        check_permitted_in(
            releases,
            &format!(
                "
         0s  ben asks inv of 60 version 3  => held by ana; total {total}
         0s  cyd asks inv of 54 version 2  => outdated by version 3; total {total}
         0s  case of inv                   => running
         0s  ana finishes inv/1 declined wait 1s token 1 => not before 1000 ms; total 60
         2s  ben asks inv of 60 version 3  => L.2.inv of 60 within 60000 ms, token 2
    "
            ),
        );
    }
}

#[test]
fn an_operators_answer_lets_the_waiting_version_count() {
    for (releases, total) in [("7 until 7", 49), ("8", 54)] {
        check_permitted_in(releases, &format!(
        "
         0s  ana finishes inv/1 unknown ended token 1 => unknown: L.1.inv of ana, look up in 360000 ms; total 49
         1h  ben asks inv of 54 version 2   => unknown: L.1.inv of ana, look up in 0 ms; total {total}
         1h  op resolves inv/1 not charged  => PENDING
         1h  balance of inv                 => PENDING, owed 54, due 54
    "));
    }
}

#[test]
fn no_holder_continues_the_key_of_a_debt_that_has_changed() {
    check(
        "
        from release 7 until 7
         0s  ana asks inv of 49 version 1 keys 1d     => L.1.inv of 49 within 60000 ms, token 1
         0s  ana finishes inv/1 unknown ended token 1 => not before 1000 ms; total 49
         1h  ben asks inv of 20 version 2 keys 1d     => unknown: L.1.inv of ana, look up in 82440000 ms; total 49
         1h  cyd asks inv of 49 keys 1d               => unknown: L.1.inv of ana, look up in 82440000 ms; total 49
    ",
    );
}

#[test]
fn a_debit_that_succeeds_leaves_the_invoice_paid_and_listed() {
    check_permitted_in(
        "7 until 7",
        "
         0s  ana finishes inv/1 pending id P1 token 1 => pending: P1 of L.1.inv; total 49
         1d  ben asks inv of 54 version 2   => pending: P1 of L.1.inv; total 49
         2d  web tells inv P1 succeeded     => paid by P1; total 49
         2d  ben asks inv of 54 version 2   => paid by P1; total 49
         2d  ana asks inv of 49 version 1   => paid by P1; total 49
         2d  case of inv                    => invoice_changed
         2d  op resolves inv/1 charged P1   => PAID
         2d  case of inv                    => finished
         2d  ben asks inv of 54 version 3   => paid by P1; total 49
         2d  case of inv                    => finished
         2d  ben asks inv of 59 version 4   => paid by P1; total 49
         2d  case of inv                    => invoice_changed
         2d  ben asks inv of 49 version 5   => paid by P1; total 49
         2d  case of inv                    => finished
    ",
    );
}

#[test]
fn after_a_return_a_fee_that_may_be_billed_elsewhere_is_a_question() {
    check_permitted_in(
        "7 until 7",
        "
         0s  ana finishes inv/1 charged id P1 token 1 => paid by P1; total 49
         1d  ben asks inv of 54 version 2        => paid by P1; total 49
         1d  op resolves inv/1 charged P1        => PAID
         2d  web tells inv P1 returned R1 of 49  => needs a person: FAILED; total 49
         2d  ben changes inv retry card-2        => needs a person: PENDING; 49 due
         2d  ben asks inv of 54 version 3        => needs a person: PENDING; total 49
         2d  case of inv                         => invoice_changed
         2d  ben asks inv of 49 version 4        => L.2.inv of 49 within 60000 ms, token 2
    ",
    );
}

#[test]
fn after_a_return_the_newest_total_is_charged() {
    for (releases, total) in [("7 until 7", 49), ("8", 54)] {
        check_permitted_in(
            releases,
            &format!(
                "
         0s  ana finishes inv/1 charged id P1 token 1 => paid by P1; total 49
         1d  ben asks inv of 54 version 2        => paid by P1; total {total}
         2d  web tells inv P1 returned R1 of 49  => needs a person: FAILED; total 54
         2d  case of inv                         => money_returned
         2d  ben changes inv retry card-2        => not before 0 ms; 54 due
         2d  ben asks inv of 54 version 2        => L.2.inv of 54 within 60000 ms, token 2
    "
            ),
        );
    }
}

#[test]
fn another_total_without_a_version_hides_no_payment_and_no_key() {
    check(
        "
        from release 7
         0s  ana asks inv of 49                       => L.1.inv of 49 within 60000 ms, token 1
         0s  ana finishes inv/1 unknown token 1       => unknown: L.1.inv of ana, look up in 360000 ms
         0s  ben asks inv of 54                       => other total_minor; unknown: L.1.inv of ana, look up in 360000 ms; total 49
         0s  ana finishes inv/1 charged id P1 token 1 => paid by P1
         0s  ben asks inv of 54                       => other total_minor; paid by P1; total 49
    ",
    );
}

#[test]
fn without_a_version_an_operator_corrects_the_total() {
    check(
        "
        from release 7
          0s  ana asks inv of 44                  => L.1.inv of 44 within 60000 ms, token 1
          0s  ana finishes inv/1 declined token 1 => not before 60000 ms
         60s  ana asks inv of 49                  => other total_minor; not before 0 ms; total 44
         60s  ana asks inv of 44 to cus-2         => other customer_id; not before 0 ms; total 44
         60s  ana asks inv of 44 in USD           => other currency; not before 0 ms; total 44
         61s  op states inv of 49 late            => corrected
         63s  ben asks inv of 44                  => other total_minor; not before 0 ms; total 49
         63s  ana asks inv of 49                  => L.2.inv of 49 within 60000 ms, token 2
    ",
    );
}

#[test]
fn the_customer_and_the_currency_change_only_without_money() {
    check_permitted(
        "
         0s  ana finishes inv/1 declined wait 1s token 1   => not before 1000 ms; total 49
         2s  ana asks inv of 49 to ben in USD version 2    => L.2.inv of 49 within 60000 ms, token 2
         2s  ana finishes inv/2 declined wait 1s token 2   => not before 1000 ms; total 49
         4s  ana changes inv transfer T1 of 20 in USD      => not before 0 ms; 29 due
         4s  ana asks inv of 49 to cyd in USD charging 29 version 3 => needs a person: PENDING; total 49
         4s  ben asks inv of 49 to ben in USD charging 29  => needs a person: PENDING; total 49
         4s  case of inv                                   => invoice_changed
         4s  ana asks inv of 49 to ben in USD charging 29 version 4 => L.4.inv of 29 within 60000 ms, token 3
    ",
    );
}

#[test]
fn no_version_and_no_change_touches_an_invoice_of_the_workers() {
    let refused = "refused: invoice_id must be that of an invoice which no worker charges: another \
                   program has stated it";
    check(&format!(
        "
        from release 7
         0s  op submits inv of 80                   => submitted
         0s  ana asks inv of 49 to ben version 1    => other total_minor; not before 0 ms; total 80
         0s  ana changes inv cancel                 => {refused}
         0s  ana changes inv retry card-2           => {refused}
         0s  ana changes inv transfer T1 of 20      => {refused}
         0s  ana changes inv credit C1 of 20        => {refused}
    "
    ));
}

#[test]
fn a_fee_on_a_fully_credited_invoice_is_listed_until_it_is_cancelled() {
    for (releases, total) in [("7 until 7", 49), ("8", 54)] {
        check_permitted_in(
            releases,
            &format!(
                "
         0s  ana finishes inv/1 declined wait 1s token 1 => not before 1000 ms; total 49
         1s  ana changes inv credit C1 of 49 => cancelled; 0 due
         1s  case of inv                     => finished
         2s  ben asks inv of 54 version 2    => cancelled; total {total}
         2s  case of inv                     => invoice_changed
         3s  op cancels inv                  => CANCELLED
         3s  case of inv                     => finished
         4s  op strikes C1 of inv            => CANCELLED
         2h  ben asks inv of 54 version 2    => cancelled; total {total}
    "
            ),
        );
    }
}

/// The guide splits an invoice into instalments in this way.
#[test]
fn a_return_after_a_credit_note_for_the_rest_is_listed_and_due() {
    check_permitted(
        "
         0s  ana finishes inv/1 charged id P1 token 1 => paid by P1; total 49
         1d  web tells inv P1 returned R1 of 19  => needs a person: FAILED; total 49
         1d  ana changes inv credit C1 of 19     => paid by P1; 0 due
         1d  case of inv                         => finished
         2d  web tells inv P1 returned R2 of 30  => needs a person: FAILED; total 49
         2d  case of inv                         => money_returned
         2d  ana changes inv retry card-2        => not before 0 ms; 30 due
    ",
    );
}

#[test]
fn a_cancellation_before_the_first_begin_holds() {
    check(
        "
        from release 7
         0s  ana changes inv cancel        => cancelled; 0 due
         0s  ana changes inv cancel        => cancelled; 0 due
         1s  ben asks inv of 49 version 1  => cancelled; total 49
         1s  ben asks inv of 49 version 2  => cancelled; total 49
         1s  ana changes inv retry card-2  => cancelled; 0 due
         1s  case of inv                   => finished
    ",
    );
}

#[test]
fn a_cancellation_waits_for_an_unknown_outcome() {
    let cancelled = "
         0s  ana finishes inv/1 unknown ended token 1 => unknown: L.1.inv of ana, look up in 360000 ms; total 49
         1h  ben changes inv cancel => unknown: L.1.inv of ana, look up in 0 ms; 0 due
         1h  case of inv            => question";
    check_permitted(&format!(
        "{cancelled}\n 1h  op resolves inv/1 not charged => CANCELLED"
    ));
    check_permitted(&format!(
        "{cancelled}
         1h  web tells inv P1 succeeded ref 1 => needs a person: REVIEW; total 49
             alarm: inv P1: charged although cancelled
         1h  ben changes inv cancel           => needs a person: REVIEW; 0 due"
    ));
}

#[test]
fn a_late_repeat_of_a_retry_starts_no_second_round() {
    check_permitted(
        "
         0s  ana finishes inv/1 declined never token 1 => needs a person: FAILED; total 49
         1d  ana changes inv retry card-2              => not before 0 ms; 49 due
         1d  ana asks inv of 49 version 1              => L.2.inv of 49 within 60000 ms, token 2
         1d  ana changes inv retry card-3              => held by ana; 49 due
         1d  ana finishes inv/2 charged id P1 token 2  => paid by P1; total 49
         1d  ana changes inv retry card-4              => paid by P1; 0 due
         9d  web tells inv P1 returned R1 of 49        => needs a person: FAILED; total 49
         9d  ana changes inv retry card-2              => needs a person: FAILED; 49 due
         9d  ana changes inv retry card-3              => needs a person: FAILED; 49 due
         9d  ana changes inv retry card-4              => needs a person: FAILED; 49 due
         9d  ana changes inv retry card-5              => not before 0 ms; 49 due
    ",
    );
}

/// Returns the story of an attempt that a look-up ends, without the last reply.
fn lost_attempt(nth: u32) -> String {
    format!(
        "{nth}h  ana asks inv of 49 looks 1s => L.{nth}.inv of 49 within 60000 ms, token {nth}
         {nth}h  ana finishes inv/{nth} unknown ended token {nth} => unknown: L.{nth}.inv of ana, look up in 61000 ms
         {}min  ana asks inv of 49 looks 1s => look up; unknown: L.{nth}.inv of ana, look up in 0 ms
         {0}min  ana answers inv/{nth} none => ",
        nth * 60 + 5
    )
}

/// Plays a story from 4h on, after look-ups have ended three attempts for 49.
fn check_after_lost_attempts(story: &str) {
    check(&format!(
        "from release 7
         {}not before 0 ms
         {}not before 0 ms
         {}needs a person: FAILED
         {story}",
        lost_attempt(1),
        lost_attempt(2),
        lost_attempt(3)
    ));
}

#[test]
fn after_three_lost_attempts_no_retry_works_until_a_person_has_searched() {
    let refused = "refused: invoice_id must be that of an invoice whose look-ups are not in question: \
                   search the provider for its payments, and run `billingctl invoice answer \
                   --look-up-checked`";
    check_after_lost_attempts(&format!(
        "
         4h  case of inv                  => no_payment_found
         4h  ana changes inv retry card-2 => needs a person: FAILED; 49 due
         4h  op requeues inv              => {refused}
         4h  op accepts look-up on inv    => FAILED
         4h  case of inv                  => failed
         4h  ana changes inv retry card-3 => not before 0 ms; 49 due
    "
    ));
}

#[test]
fn another_customer_does_not_end_the_question_about_three_lost_attempts() {
    check_after_lost_attempts(
        "
         4h  ana asks inv of 49 to cus-2 version 1 => needs a person: FAILED; total 49
         4h  case of inv                                 => no_payment_found
    ",
    );
}

#[test]
fn a_credit_note_during_the_third_lost_attempt_permits_no_fourth() {
    check(&format!(
        "from release 7
         {}not before 0 ms
         {}not before 0 ms
         3h  ana asks inv of 49 looks 1s              => L.3.inv of 49 within 60000 ms, token 3
         3h  ana finishes inv/3 unknown ended token 3 => unknown: L.3.inv of ana, look up in 61000 ms
         3h  ana changes inv credit C1 of 9           => unknown: L.3.inv of ana, look up in 61000 ms; 40 due
         4h  ana asks inv of 49 looks 1s              => look up; unknown: L.3.inv of ana, look up in 0 ms
         4h  ana answers inv/3 none                   => needs a person: PENDING
         4h  ana asks inv of 49 looks 1s              => needs a person: PENDING
         4h  case of inv                              => no_payment_found",
        lost_attempt(1),
        lost_attempt(2)
    ));
}

#[test]
fn the_question_about_three_lost_attempts_outlasts_whatever_closes_the_invoice() {
    for (closing, status) in [
        (
            "ana changes inv credit C1 of 49 => cancelled; 0 due",
            "CANCELLED",
        ),
        ("ana changes inv cancel => cancelled; 0 due", "CANCELLED"),
        (
            "ana changes inv transfer T1 of 49 => paid by T1; 0 due",
            "PAID",
        ),
        ("web tells inv P1 succeeded of 49 => paid by P1", "PAID"),
    ] {
        check_after_lost_attempts(&format!(
            "4h  {closing}
            90d  case of inv               => no_payment_found
            90d  op accepts look-up on inv => {status}
            90d  case of inv               => finished"
        ));
    }
}

#[test]
fn a_deferral_does_not_hide_three_lost_attempts() {
    check_after_lost_attempts(
        "
         4h  op defers until 30d on inv => FAILED
         5h  case of inv                => no_payment_found
    ",
    );
}

#[test]
fn transfers_and_credit_notes_count_once_also_before_the_first_begin() {
    check(
        "
        from release 7
         0s  ana changes inv transfer T1 of 20  => not before 0 ms; 0 due
         0s  ana changes inv credit C1 of 9     => not before 0 ms; 0 due
         0s  case of inv                        => awaits its application
         1s  ana asks inv of 49                 => other amount: 20 due
         1s  ana changes inv transfer T1 of 20  => not before 0 ms; 20 due
         1s  ana changes inv credit C1 of 9     => not before 0 ms; 20 due
         1s  ana changes inv credit C2 of 21    => refused: amount_minor must be at most 20, which is due
         1s  ana changes inv transfer T2 of 20 in USD => refused: currency must be EUR, that of the invoice
         1s  ana changes inv transfer T2 of 20  => paid by T1; 0 due
    ",
    );
}

#[test]
fn after_a_restore_no_version_moves_money_to_another_customer() {
    check(
        "
        from release 7
         0s  ana changes inv transfer T1 of 20       => not before 0 ms; 0 due
         0s  ana asks inv of 49 version 1            => other amount: 29 due; total 49
         1s  op restores                             => restored L
         2s  ana asks inv of 49 to ben version 2     => needs a person: PENDING; total 49
         2s  ana changes inv transfer T1 of 20       => needs a person: PENDING; 29 due
         2s  case of inv                             => invoice_changed
    ",
    );
}

#[test]
fn a_lost_attempts_payment_without_an_amount_is_not_taken_for_the_newest_total() {
    check(
        "
        from release 7
         0s  op restores                   => restored L
         1s  ana asks inv of 54 version 2  => paused: CHARGES_NOT_ALLOWED; total 54
         1s  web tells inv P1 pending      => pending: P1; total 54
         1d  web tells inv P1 succeeded    => needs a person: REVIEW; total 54
             alarm: inv P1: charged with another sum than invoiced
    ",
    );
}

#[test]
fn the_refund_of_a_payment_without_an_id_leaves_no_question_about_its_sum() {
    let mut play = Play::new(Config::default(), 7, false);
    play.bootstrap();
    for line in [
        "ana asks inv of 49 version 1",
        "ana finishes inv/1 charged token 1",
        "web tells inv P1 refunded F1 of 10",
        "op strikes L.1.inv of inv",
    ] {
        let answer = play.ask(0, line);
        assert!(!answer.starts_with("refused"), "{line}: {answer}");
    }
    let view = play.view("inv").unwrap();
    let payment = view.entries.iter().find(|entry| entry.id.as_str() == "P1");
    assert!(!payment.unwrap().in_question, "{view:?}");
}
