//! Invoices from a user's table: the row says what is open, and which payments that counts.
//!
//! From release 6 on, readers see no guessed refund or question of such a row: see `totals.rs`.

use billing_core::release::RELEASE;

use crate::check::check;

/// A story that begins with a row of 80 in ana's open attempt 1, which has the object pi_1.
fn charging_row(story: &str) {
    charging_row_until(RELEASE, story);
}

fn charging_row_until(release: u32, story: &str) {
    check(&format!(
        "
        from release 3 until {release}
         0s  db reports inv of 80                             => submitted
         0s  ana acquires inv for 60s                         => token 1
         0s  ana begins inv with token 1 lookup               => L.1.inv within 3600000 ms
         0s  ana attaches pi_1 to inv with token 1            => attached pi_1
         {story}
    "
    ));
}

#[test]
fn a_row_is_corrected_until_the_first_attempt() {
    check("
        from release 3
         0s  db reports inv of 80                             => submitted
         0s  db reports inv of 80                             => unchanged
         1s  db reports inv of 90                             => corrected
         1s  balance of inv                                   => PENDING, owed 90, due 90
         2s  ana acquires inv for 60s                         => token 1
         2s  db reports inv of 90                             => unchanged
         2s  db reports inv of 70                             => refused: invoice inv is held by ana for another 60000 ms
    ");
}

#[test]
fn a_row_that_falls_after_a_decline_is_charged_the_rest() {
    charging_row("
         1s  ana settles inv/1 with token 1 declined no_funds object waits 1s => PENDING
         2s  db reports inv of 50 to other                    => refused: invoice inv was submitted with customer_id cus-1, not other; only its owner can correct it, under the same id
         2s  db reports inv of 50 in USD                      => refused: invoice inv was submitted with currency EUR, not USD; only its owner can correct it, under the same id
         2s  db reports inv of 50                             => corrected
         2s  db reports inv of 50                             => unchanged
         2s  balance of inv                                   => PENDING, owed 50, due 50, closing pi_1
         3s  ben settles inv/1 cancelled pi_1                 => PENDING
         3s  ben acquires inv for 60s                         => token 2
         3s  ben begins inv with token 2 charging 50          => L.2.inv within 3600000 ms
         4s  ben settles inv/2 with token 2 charged pi_2      => PAID
    ");
}

#[test]
fn a_payment_that_the_row_counts_is_not_subtracted_again() {
    check(
        "
        from release 3
         0s  db reports inv of 50 remainder counting pi_a     => submitted
         1s  hook records payment pi_a of 30 on inv           => PENDING
         1s  balance of inv                                   => PENDING, owed 80, paid 30, due 50
         1s  entries of inv                                   => payment pi_a 30 at 1s counted
    ",
    );
}

#[test]
fn a_part_payment_that_the_row_does_not_list_is_in_review_until_it_does() {
    check(
        "
        from release 3
         0s  db reports inv of 80                             => submitted
         1s  hook records payment pi_a of 30 on inv           => REVIEW
             alarm: inv pi_a: charged with another sum than invoiced
         2s  db reports inv of 50                             => corrected
         2s  entries of inv                                   => payment pi_a 30 at 1s in question
         3s  db reports inv of 50 counting pi_a               => corrected
         3s  balance of inv                                   => PENDING, owed 80, paid 30, due 50
    ",
    );
}

#[test]
fn a_strike_ends_the_question_about_a_part_payment() {
    check(
        "
        from release 3
         0s  db reports inv of 80                             => submitted
         1s  op records transfer t1 of 30 on inv              => REVIEW
             alarm: inv t1: charged with another sum than invoiced
         2s  op strikes t1 of inv                             => FAILED
    ",
    );
}

#[test]
fn a_full_payment_pays_a_row_unless_its_amount_is_a_remainder() {
    check(
        "
        from release 3
         0s  db reports whole of 80                           => submitted
         1s  hook records payment pi_a of 80 on whole         => PAID
         2s  db reports rest of 40 remainder                  => submitted
         3s  hook records payment pi_b of 40 on rest          => REVIEW
             alarm: rest pi_b: charged with another sum than invoiced
         4s  db reports rest of 40 remainder closed counting pi_b => corrected
         4s  balance of rest                                  => PAID, owed 40, paid 40
         5s  db reports wired of 40 remainder                 => submitted
         6s  op marks wired paid by t1                        => PAID
    ",
    );
}

#[test]
fn a_closed_row_cancels_its_invoice_until_that_is_requeued() {
    charging_row(
        "
         1s  db reports inv of 80 closed                      => corrected
         1s  balance of inv                                   => CHARGING, outdated, closing pi_1
         2s  ana settles inv/1 with token 1 cancelled pi_1    => CANCELLED
         3s  db reports inv of 60                             => corrected
         3s  look at inv                                      => CANCELLED
         4s  op requeues inv                                  => PENDING
         4s  balance of inv                                   => PENDING, owed 60, due 60
    ",
    );
}

#[test]
fn a_charge_that_beats_a_closed_row_causes_a_review() {
    charging_row_until(
        5,
        "
         1s  db reports inv of 80 closed                      => corrected
         2s  ana settles inv/1 with token 1 charged pi_1      => REVIEW
             alarm: inv pi_1: charged although cancelled
         2s  balance of inv                                   => REVIEW, paid 80, to refund 80
    ",
    );
}

#[test]
fn a_row_does_not_reopen_a_paid_invoice() {
    charging_row(
        "
         1s  ana settles inv/1 with token 1 charged pi_1      => PAID
         2s  db reports inv of 80                             => unchanged
         2s  db reports inv of 120                            => unchanged
         3s  db reports inv of 80 closed counting pi_1        => unchanged
         3s  balance of inv                                   => PAID, owed 80, paid 80
    ",
    );
}

#[test]
fn a_closed_row_that_lacks_our_payment_says_that_it_was_not_owed() {
    charging_row_until(5, "
         1s  ana settles inv/1 with token 1 charged pi_1      => PAID
         2s  db reports inv of 80 closed table crm            => refused: source must be shop, the table of this invoice
         2s  db reports inv of 80 closed                      => corrected
             alarm: inv pi_1: charged although cancelled
         2s  balance of inv                                   => REVIEW, paid 80, to refund 80
    ");
}

#[test]
fn a_row_that_falls_after_a_dispute_may_count_our_own_payment() {
    charging_row("
         1s  ana settles inv/1 with token 1 charged pi_1      => PAID
         2s  hook records dispute du_1 of 40 from pi_1 on inv => FAILED
         3s  db reports inv of 40                             => corrected
             alarm: inv pi_1: charged with another sum than invoiced
         4s  db reports inv of 40 counting pi_1               => corrected
         4s  balance of inv                                   => FAILED, owed 80, paid 40, disputed 40, due 40
    ");
}

#[test]
fn the_dispute_of_a_payment_that_the_row_counts_is_owed_again_once() {
    check("
        from release 3
         0s  db reports inv of 40 remainder counting pi_a     => submitted
         0s  hook records payment pi_a of 40 on inv           => PENDING
         1s  op marks inv paid by t1                          => PAID
         2s  hook records dispute du_1 of 10 from pi_a on inv => FAILED
         2s  balance of inv                                   => FAILED, owed 80, paid 70, disputed 10, due 10
         3s  db reports inv of 10 remainder counting pi_a/t1  => corrected
         3s  balance of inv                                   => FAILED, owed 80, paid 70, disputed 10, due 10
    ");
}

#[test]
fn a_row_that_starts_to_list_a_disputed_payment_is_charged_no_more_than_it_shows() {
    check("
        from release 3 until 4
         0s  db reports inv of 80                             => submitted
         1s  op records transfer t1 of 10 on inv              => REVIEW
             alarm: inv t1: charged with another sum than invoiced
         2s  hook records dispute du_1 from t1 on inv         => FAILED
         3s  db reports inv of 80 counting t1                 => corrected
         3s  balance of inv                                   => FAILED, owed 80, disputed 10, due 80
    ");
}

#[test]
fn a_struck_transfer_that_the_row_counts_does_not_leave_the_invoice_paid() {
    check(
        "
        from release 3
         0s  db reports inv of 50 remainder counting t1       => submitted
         0s  op records transfer t1 of 30 on inv              => PENDING
         1s  op marks inv paid by t2                          => PAID
         2s  op strikes t1 of inv                             => FAILED
         2s  balance of inv                                   => FAILED, owed 80, paid 50, due 30
         3s  db reports inv of 30 remainder counting t1/t2    => corrected
         3s  balance of inv                                   => FAILED, owed 80, paid 50, due 30
    ",
    );
}

#[test]
fn a_review_about_a_dispute_ends_with_a_cancellation() {
    check(
        "
        from release 3
         0s  db reports inv of 70 remainder counting t1       => submitted
         0s  op records transfer t1 of 10 on inv              => PENDING
         1s  hook records dispute du_1 from t1 on inv         => REVIEW
         2s  op cancels inv                                   => CANCELLED
    ",
    );
}

#[test]
fn a_paid_row_keeps_a_disputed_debt_until_it_knows_of_the_dispute() {
    for knows in [
        "db reports inv of 30 counting pi_a",
        "db reports inv of 80 closed counting pi_a/du_1",
    ] {
        check(&format!("
        from release 3
         0s  db reports inv of 80                             => submitted
         1s  hook records payment pi_a of 80 on inv           => PAID
         2s  hook records dispute du_1 of 30 from pi_a on inv => FAILED
         3s  db reports inv of 80 closed counting pi_a        => corrected
         3s  balance of inv                                   => FAILED, owed 80, paid 50, disputed 30, due 30
         4s  op retries inv                                   => PENDING
         5s  db reports inv of 80 closed counting pi_a        => corrected
         5s  look at inv                                      => FAILED, because the bank took back 0.30 EUR of pi_a in du_1
         6s  {knows}                                          => corrected
         7s  db reports inv of 80 closed counting pi_a/du_1/t1 => corrected
         7s  balance of inv                                   => CANCELLED, owed 50, paid 50, disputed 30
        "));
    }
}

#[test]
fn a_payment_after_the_end_of_a_row_makes_up_for_no_dispute() {
    for end in [
        "op cancels inv",
        "db reports inv of 53 remainder void counting pi_a",
    ] {
        let answer = if end.starts_with("op") {
            "CANCELLED"
        } else {
            "corrected"
        };
        check(&format!("
        from release 4 until 5
         0s  db reports inv of 53 remainder counting pi_a     => submitted
         0s  hook records payment pi_a of 33 on inv           => PENDING
         1s  {end}                                            => {answer}
         5s  op records transfer t1 of 53 on inv              => REVIEW
             alarm: inv t1: charged although cancelled
         6s  hook records dispute du_a of 11 from pi_a on inv => REVIEW
         6s  balance of inv                                   => REVIEW, owed 22, paid 75, disputed 11, to refund 53
        "));
    }
}

#[test]
fn a_dispute_reopens_the_debt_of_a_paid_row_and_not_of_a_void_one() {
    for (closed, status) in [("closed", "FAILED"), ("void", "CANCELLED")] {
        check(&format!(
            "
        from release 3
         0s  db reports inv of 80 remainder                   => submitted
         0s  hook records payment pi_a of 30 on inv           => REVIEW
             alarm: inv pi_a: charged with another sum than invoiced
         0s  db reports inv of 50 remainder counting pi_a     => corrected
         1s  db reports inv of 50 {closed} counting pi_a      => corrected
         2s  hook records dispute du_1 from pi_a on inv       => {status}
        "
        ));
    }
}

#[test]
fn the_row_of_a_failed_invoice_makes_it_failed_again_when_it_comes_back() {
    check(
        "
        from release 3
         0s  db reports inv of 80                             => submitted
         0s  ana acquires inv for 60s                         => token 1
         0s  ana begins inv with token 1 lookup               => L.1.inv within 3600000 ms
         1s  ana settles inv/1 with token 1 declined no_funds unmade waits never => FAILED
         2s  db reports inv of 80 void                        => corrected
         2s  balance of inv                                   => CANCELLED
         3s  db reports inv of 80                             => corrected
         3s  balance of inv                                   => FAILED, owed 80, due 80
    ",
    );
}

#[test]
fn only_a_payment_after_the_closing_of_a_row_is_surely_to_be_refunded() {
    check(
        "
        from release 3 until 5
         0s  db reports inv of 80 remainder                   => submitted
         5s  db reports inv of 80 remainder void              => corrected
         6s  hook records payment pi_a of 30 on inv dated 2s  => REVIEW
             alarm: inv pi_a: charged with another sum than invoiced
         7s  hook records payment pi_b of 20 on inv dated 6s  => REVIEW
             alarm: inv pi_b: charged although cancelled
         7s  balance of inv                                   => REVIEW, paid 50, to refund 20
         8s  hook records refund re_1 from pi_a on inv        => REVIEW
         8s  balance of inv                                   => REVIEW, paid 50, refunded 30
    ",
    );
}

#[test]
fn the_strike_of_a_disputed_payment_leaves_the_debt_of_its_paid_row() {
    check(
        "
        from release 3
         0s  db reports inv of 80                             => submitted
         1s  hook records payment pi_a of 80 on inv           => PAID
         2s  hook records dispute du_1 of 30 from pi_a on inv => FAILED
         3s  db reports inv of 80 closed counting pi_a        => corrected
         4s  op strikes pi_a of inv                           => FAILED
    ",
    );
}

#[test]
fn a_requeue_says_that_the_rows_amount_counts_a_dispute() {
    check("
        from release 3
         0s  db reports inv of 50 remainder counting pi_a     => submitted
         0s  hook records payment pi_a of 30 on inv           => PENDING
         1s  hook records dispute du_1 of 10 from pi_a on inv => REVIEW
             alarm: inv pi_a: charged with another sum than invoiced
         2s  op requeues inv                                  => PENDING
         2s  balance of inv                                   => PENDING, owed 70, paid 20, disputed 10, due 50
    ");
}

#[test]
fn two_refunded_payments_do_not_end_the_question_about_each_other() {
    check(
        "
        from release 3
         0s  db reports inv of 10 remainder                   => submitted
         1s  hook records payment pi_a of 20 on inv           => REVIEW
             alarm: inv pi_a: charged with another sum than invoiced
         1s  hook records payment pi_b of 30 on inv           => REVIEW
             alarm: inv pi_b: charged with another sum than invoiced
         2s  hook records refund re_1 from pi_a on inv        => REVIEW
         2s  hook records refund re_2 from pi_b on inv        => REVIEW
    ",
    );
}

#[test]
fn a_paid_row_explains_our_payment_of_an_amount_that_a_restore_has_lost() {
    check(
        "
        from release 3
         0s  db reports inv of 80                             => submitted
         1s  ana records payment pi_1 of 20 on inv attempt 1  => REVIEW
             alarm: inv pi_1: charged with another sum than invoiced
         2s  db reports inv of 80 closed counting pi_1        => corrected
         2s  balance of inv                                   => PAID, owed 20, paid 20
    ",
    );
}

#[test]
fn a_row_binds_an_invoice_that_was_submitted_without_it() {
    check("
        from release 3
         0s  op submits inv of 80                             => submitted
         1s  db reports inv of 80                             => unchanged
         1s  op records credit cn1 of 10 on inv               => refused: invoice_id must be an invoice that comes from no table: lower the amount of its row instead
         2s  ana opens a session for 60s                      => session for 60000 ms
         2s  ana claims 1 as 1 at psp                         => claimed []
    ");
}

#[test]
fn a_later_date_does_not_prove_that_a_paid_row_lacks_the_payment() {
    check(
        "
        from release 4
         0s  db reports inv of 80 remainder                   => submitted
         5s  db reports inv of 80 remainder closed            => corrected
         9s  hook records payment pi_a of 30 on inv dated 8s  => REVIEW
             alarm: inv pi_a: charged with another sum than invoiced
         9s  balance of inv                                   => REVIEW, paid 30
    ",
    );
}

#[test]
fn a_refund_from_a_counted_payment_lowers_what_a_closed_row_has_to_refund() {
    check(
        "
        from release 4 until 5
         0s  db reports inv of 15 remainder counting pi_a     => submitted
         1s  hook records payment pi_a of 28 on inv           => PENDING
         2s  hook records payment pi_b of 53 on inv           => REVIEW
             alarm: inv pi_b: charged with another sum than invoiced
         3s  db reports inv of 15 closed counting pi_a/pi_b   => corrected
         3s  balance of inv                                   => REVIEW, owed 43, paid 81, to refund 38
         4s  hook records refund re_1 of 2 from pi_a on inv   => REVIEW
         5s  hook records refund re_2 of 36 from pi_b on inv  => PAID
    ",
    );
}

#[test]
fn a_payment_above_the_row_may_be_its_deposit() {
    check(
        "
        from release 4
         0s  db reports inv of 20                             => submitted
         1s  hook records payment pi_a of 60 on inv           => REVIEW
             alarm: inv pi_a: charged with another sum than invoiced
         1s  balance of inv                                   => REVIEW, owed 20, paid 60
         2s  db reports inv of 20 counting pi_a               => corrected
         2s  balance of inv                                   => PENDING, owed 80, paid 60, due 20
    ",
    );
}

#[test]
fn a_paid_row_may_count_the_rest_of_our_disputed_payment() {
    check(
        "
        from release 4
         0s  db reports inv of 59                             => submitted
         1s  ana records payment pi_1 of 59 on inv attempt 1  => PAID
         2s  hook records dispute du_1 of 21 from pi_1 on inv => FAILED
         3s  db reports inv of 38                             => corrected
             alarm: inv pi_1: charged with another sum than invoiced
         4s  db reports inv of 38 closed                      => corrected
         4s  balance of inv                                   => REVIEW, paid 38, disputed 21
         5s  op resolves inv/1 charged pi_1                   => PAID
         6s  db reports inv of 38 closed                      => unchanged
    ",
    );
}

#[test]
fn a_paid_row_may_have_booked_a_dispute_before_the_ledger_hears_of_it() {
    let alarm = "\nalarm: inv t1: charged with another sum than invoiced";
    for (releases, disputed, reported) in [
        ("4 until 4", "FAILED".into(), format!("corrected{alarm}")),
        ("5 until 5", format!("REVIEW{alarm}"), "unchanged".into()),
    ] {
        check(&format!("
        from release {releases}
         0s  db reports inv of 80                                => submitted
         1s  db reports inv of 50 remainder counting pi_a        => corrected
         1s  hook records payment pi_a of 30 on inv              => PENDING
         2s  db reports inv of 60 remainder counting pi_a        => corrected
         3s  db reports inv of 60 closed counting pi_a/t1        => corrected
         3s  op records transfer t1 of 60 on inv                 => PAID
         4s  hook records dispute du_1 of 10 from pi_a on inv    => {disputed}
         5s  db reports inv of 60 closed counting pi_a/t1        => {reported}
         5s  step of inv                                         => CheckDispute 10, du_1
         6s  op requeues inv                                     => PAID
         6s  balance of inv                                      => PAID, owed 80, paid 80, disputed 10
    "));
    }
}

#[test]
fn a_paid_row_may_count_our_payment_after_the_dispute_of_another_one() {
    check(
        "
        from release 4 until 5
         0s  db reports inv of 74                             => submitted
         1s  ana records payment pi_1 of 74 on inv attempt 1  => PAID
         2s  hook records payment pi_a of 54 on inv           => REVIEW
             alarm: inv pi_a: charged a second time
         3s  hook records dispute du_1 from pi_a on inv       => PAID
         4s  db reports inv of 62                             => corrected
             alarm: inv pi_1: charged with another sum than invoiced
         5s  db reports inv of 62 closed                      => corrected
         5s  step of inv                                      => ListPayment 74, pi_1
         5s  balance of inv                                   => REVIEW, paid 74, disputed 54
    ",
    );
}

#[test]
fn a_row_that_is_voided_after_a_part_payment_may_have_kept_it() {
    check(
        "
        from release 4
         0s  db reports inv of 95                   => submitted
         1s  hook records payment pi_a of 2 on inv  => REVIEW
             alarm: inv pi_a: charged with another sum than invoiced
         3s  db reports inv of 95 void              => corrected
         3s  step of inv                            => ListPayment 2, pi_a
    ",
    );
}

#[test]
fn a_row_that_returns_need_not_list_our_payment_that_was_refunded_as_too_much() {
    check(
        "
        from release 4
         0s  db reports inv of 78                             => submitted
         1s  ana records payment pi_1 of 78 on inv attempt 1  => PAID
         2s  db reports inv of 78 void                        => corrected
             alarm: inv pi_1: charged although cancelled
         3s  hook records refund re_1 from pi_1 on inv        => CANCELLED
         4s  db reports inv of 13                             => corrected
         4s  balance of inv                                   => FAILED, owed 13, paid 78, refunded 78, due 13
    ",
    );
}

/// After a restore, the first report may already have subtracted a deposit.
#[test]
fn a_lost_deposit_that_the_first_report_may_count_stays_a_question() {
    check(
        "
        from release 5 until 5
         0s  db reports inv of 61                                => submitted
         1s  hook records payment pi_a of 29 on inv              => REVIEW
             alarm: inv pi_a: charged with another sum than invoiced
         2s  hook records dispute du_a from pi_a on inv          => REVIEW
         2s  step of inv                                         => CheckDispute 29, du_a
    ",
    );
}

#[test]
fn a_struck_payment_that_the_row_still_lists_is_not_owed_twice_after_the_undo() {
    check(
        "
        from release 5
         0s  db reports inv of 80                                => submitted
         1s  clerk records transfer t1 of 80 on inv              => PAID
         2s  clerk strikes t1 of inv                             => FAILED
         3s  db reports inv of 80 remainder counting t1          => corrected
         3s  undoable of inv                                     => [3 strike t1]
         4s  clerk undoes 3 on inv                               => REVIEW
             alarm: inv t1: charged with another sum than invoiced
         4s  balance of inv                                      => REVIEW, owed 80, paid 80
    ",
    );
}
