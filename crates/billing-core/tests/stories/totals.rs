//! A row states its total, and the ledger compares both books.

use crate::check::check;

/// A story that begins with a row of 80 that has no attempt.
fn submitted(story: &str) {
    check(&format!(
        "
        from release 6
         0s  db reads inv of 80 => submitted
         {story}
    "
    ));
}

/// A story that begins in ana's open attempt 1 for that row.
fn charging(story: &str) {
    submitted(&format!(
        "0s  ana acquires inv for 60s            => token 1
         0s  ana begins inv with token 1 lookup  => L.1.inv within 3600000 ms
         {story}"
    ));
}

/// A story that begins after that attempt was declined. The next one follows after a minute.
fn declined(story: &str) {
    charging(&format!(
        "0s  ana settles inv/1 with token 1 declined poor sole waits 60s because funds => PENDING
         {story}"
    ));
}

/// A story that begins after that attempt has paid the row with pi_1.
fn charged(story: &str) {
    charging(&format!(
        "0s  ana settles inv/1 with token 1 charged pi_1 => PAID
         {story}"
    ));
}

#[test]
fn a_row_corrects_its_bill_until_the_first_attempt() {
    submitted("
         0s  db reads inv of 80                  => unchanged
         1s  db reads inv of 90 to ben in USD  => corrected
         1s  balance of inv                      => PENDING, owed 90, due 90
         2s  ana acquires inv for 60s            => token 1
         2s  ana begins inv with token 1 lookup  => L.1.inv within 3600000 ms
         3s  db reads inv of 90 in USD           => refused: invoice inv was submitted with customer_id ben, not cus-1; only its owner can correct it, under the same id
    ");
}

#[test]
fn a_row_that_changes_every_day_before_its_charge_never_fills_its_journal() {
    let days: Vec<_> = (81..400)
        .map(|total| format!("1s  db reads inv of {total} => corrected"))
        .collect();
    submitted(&format!(
        "{}\n1s  balance of inv => PENDING, owed 399, due 399",
        days.join("\n")
    ));
}

#[test]
fn a_row_that_a_transfer_has_paid_is_paid() {
    declined(
        "
         1s  db reads inv of 80 paid 30 other 30  => corrected
         1s  balance of inv                       => PENDING, owed 80, paid 30, due 50
         2s  db reads inv of 80 paid 80 other 80  => corrected
         2s  balance of inv                       => PAID, owed 80, paid 80
         2s  case of inv                          => finished
    ",
    );
}

#[test]
fn a_listed_payment_is_other_money_only_until_the_ledger_has_it() {
    declined(
        "
         1s  db reads inv of 80 paid 80 other 80 listing pi_a  => corrected
         2s  hook records payment pi_a of 80 on inv            => PAID
         2s  balance of inv                                    => PAID, owed 80, paid 80
    ",
    );
}

#[test]
fn a_reading_for_another_version_is_ignored() {
    declined("
         1s  hook records payment pi_a of 30 on inv                     => PENDING
         2s  db reads inv of 80 paid 30 other 30 listing pi_a seeing 4  => unchanged
         2s  balance of inv                                             => PENDING, owed 80, paid 30, due 50
    ");
}

#[test]
fn a_difference_is_a_question_after_an_hour_and_ends_by_itself() {
    declined(
        "
         1s     hook records payment pi_a of 30 on inv    => PENDING
         2s     db reads inv of 80                        => corrected
         3600s  db reads inv of 80                        => unchanged
         3600s  step of inv                               => none
         3602s  db reads inv of 80                        => corrected
         3602s  step of inv                               => StateTotal 0
         3602s  case of inv                               => question
         3603s  db reads inv of 80 paid 30 listing pi_a   => corrected
         3603s  step of inv                               => none
         3603s  balance of inv                            => PENDING, owed 80, paid 30, due 50
    ",
    );
}

#[test]
fn a_refund_is_named_only_above_a_total_that_was_read_after_the_payments() {
    declined(
        "
         1s  hook records payment pi_a of 85 on inv    => REVIEW
             alarm: inv pi_a: charged with another sum than invoiced
         1s  balance of inv                            => REVIEW, owed 80, paid 85
         1s  step of inv                               => StateTotal 0
         2s  db reads inv of 80 paid 85 listing pi_a   => corrected
         2s  step of inv                               => Refund 5, pi_a
    ",
    );
}

#[test]
fn a_transfer_after_the_charge_asks_whether_the_money_came_twice() {
    charged(
        "
         1s  db reads inv of 80 paid 160 other 80 listing pi_1  => corrected
             alarm: inv pi_1: charged with another sum than invoiced
         1s  balance of inv                                     => REVIEW, owed 80, paid 160
         1s  step of inv                                        => StateTotal 0
         2s  clerk accepts total 80 other 80 on inv             => REVIEW
         2s  step of inv                                        => Refund 80, pi_1
         3s  hook records refund re_1 of 80 from pi_1 on inv    => PAID
    ",
    );
}

#[test]
fn money_that_may_stand_under_two_texts_pays_nothing_off() {
    declined(
        "
         1s  db reads inv of 80 paid 40 other 40     => corrected
         2s  clerk records transfer T1 of 40 on inv  => REVIEW
             alarm: inv T1: charged with another sum than invoiced
         2s  step of inv                             => StateTotal 0
         3s  clerk accepts total 80 other 0 on inv   => PENDING
         4s  db reads inv of 80 paid 40 other 40     => unchanged
         4s  balance of inv                          => PENDING, owed 80, paid 40, due 40
         5s  db reads inv of 80 paid 50 other 50     => corrected
             alarm: inv T1: charged with another sum than invoiced
         5s  step of inv                             => StateTotal 0
    ",
    );
}

#[test]
fn a_higher_total_and_less_other_money_wait_for_an_operator() {
    declined(
        "
         1s  db reads inv of 85 paid 30 other 30  => corrected
         1s  balance of inv                       => REVIEW, owed 80, paid 30, due 50
         1s  step of inv                          => AcceptRise 55
         2s  clerk accepts rise of 55 on inv      => PENDING
         3s  db reads inv of 85                   => corrected
         3s  step of inv                          => AcceptRise 85
         4s  db reads inv of 85 paid 30 other 30  => corrected
         4s  balance of inv                       => PENDING, owed 85, paid 30, due 55
         4s  case of inv                          => tried at 60s
    ",
    );
}

#[test]
fn the_files_limit_accepts_a_small_rise_of_an_unpaid_row() {
    declined(
        "
         1s  db reads inv of 85 limit 10  => corrected
         1s  balance of inv               => PENDING, owed 85, due 85
         2s  db reads inv of 91 limit 10  => corrected
         2s  step of inv                  => AcceptRise 91
    ",
    );
}

#[test]
fn a_void_row_keeps_what_it_has_taken_and_goes_on_when_it_returns() {
    declined(
        "
         1s  db reads inv of 80 paid 30 other 30 void  => corrected
         1s  balance of inv                            => CANCELLED, owed 30, paid 30
         2s  db reads inv of 80 paid 30 other 30       => corrected
         2s  balance of inv                            => PENDING, owed 80, paid 30, due 50
         2s  case of inv                               => tried at 60s
    ",
    );
}

#[test]
fn an_invoice_with_a_total_ignores_older_workers() {
    submitted(
        "
         1s  db reports inv of 50                          => unchanged
         1s  db reports inv of 80 closed                   => unchanged
         1s  ana opens a session for 60s                   => session for 60000 ms
         1s  ana claims 9 as 1 at psp table shop           => claimed []
         1s  ana claims 9 as 2 at psp table shop comparing => claimed [inv:1]
    ",
    );
}

#[test]
fn without_a_total_only_a_plain_history_goes_on() {
    let charged_row = |story: &str| {
        check(&format!(
            "
            from release 6
             0s  db reports inv of 80                         => submitted
             0s  ana acquires inv for 60s                     => token 1
             0s  ana begins inv with token 1 lookup           => L.1.inv within 3600000 ms
             0s  ana settles inv/1 with token 1 charged pi_1  => PAID
             {story}
        "
        ));
    };
    charged_row(
        "
         1s  hook records dispute du_1 of 80 from pi_1 on inv  => FAILED
         1s  step of inv                                       => none
         2s  hook hears won du_1 from pi_1 on inv              => PAID
         2s  step of inv                                       => StateTotal 0
         3s  db reads inv open 80                              => corrected
         3s  case of inv                                       => question
         4s  clerk accepts total 80 other 0 on inv             => PAID
         4s  case of inv                                       => finished
    ",
    );
    charged_row(
        "
         1s  hook records dispute du_1 of 30 from pi_1 on inv  => FAILED
         1s  step of inv                                       => StateTotal 0
    ",
    );
    charged_row(
        "
         1s  hook records payment pi_a of 80 on inv  => REVIEW
             alarm: inv pi_a: charged a second time
         1s  balance of inv                          => REVIEW, owed 80, paid 160
         1s  step of inv                             => StateTotal 0
         2s  clerk accepts total 80 other 0 on inv   => REVIEW
         2s  step of inv                             => Refund 80, pi_a
    ",
    );
}

#[test]
fn a_total_that_rises_while_the_row_is_void_is_asked_about_at_its_return() {
    declined(
        "
         1s  db reads inv of 120 void  => corrected
         2s  db reads inv of 120       => corrected
         2s  balance of inv            => REVIEW, owed 80, due 80
         2s  step of inv               => AcceptRise 120
    ",
    );
}

#[test]
fn a_row_that_may_have_refunded_by_itself_names_no_refund() {
    charged(
        "
         1s  db reads inv of 60 paid 60 listing pi_1 short  => corrected
             alarm: inv pi_1: charged with another sum than invoiced
         1s  balance of inv                                 => REVIEW, owed 60, paid 80
         1s  step of inv                                    => StateTotal 0
    ",
    );
}

#[test]
fn a_payment_before_the_first_reading_counts_once() {
    check(
        "
        from release 6
         0s  hook records payment pi_a of 30 on inv            => REVIEW
             alarm: inv pi_a: charged although never submitted
         1s  db reads inv of 80 paid 30 other 30 listing pi_a seeing 0  => submitted
         1s  balance of inv                                    => PENDING, owed 80, paid 30, due 50
    ",
    );
}

#[test]
fn another_customer_does_not_get_the_other_money_that_a_person_has_stated() {
    submitted("
         0s  clerk accepts total 80 other 30 on inv  => PENDING
         1s  db reads inv of 80 to ben               => refused: invoice inv was submitted with customer_id cus-1, not ben; only its owner can correct it, under the same id
    ");
}

#[test]
fn a_row_that_lacks_its_total_is_not_marked_as_paid_with_a_guessed_amount() {
    check("
        from release 6
         0s  db reports inv of 80 remainder counting pi_a      => submitted
         1s  hook records payment pi_a of 30 on inv            => PENDING
         2s  hook records dispute du_1 of 30 from pi_a on inv  => REVIEW
         3s  db reads inv open 80                              => corrected
         3s  balance of inv                                    => REVIEW, owed 80, disputed 30, due 80
         4s  op records transfer t1 on inv                     => refused: amount_minor must be set: it is not clear how much is due
    ");
}

#[test]
fn a_closed_row_with_a_new_payment_after_a_loss_needs_its_total() {
    for (listed, step) in [("pi_1", "none"), ("pi_1/t1", "StateTotal 0")] {
        check(&format!(
            "
        from release 6
         0s  db reports inv of 80 remainder                           => submitted
         0s  ana acquires inv for 60s                                 => token 1
         0s  ana begins inv with token 1 lookup                       => L.1.inv within 3600000 ms
         0s  ana settles inv/1 with token 1 charged pi_1              => PAID
         1s  hook records dispute du_1 of 80 from pi_1 on inv         => FAILED
         2s  db reports inv of 80 remainder closed counting {listed}  => corrected
         2s  step of inv                                              => {step}
    "
        ));
    }
}

#[test]
fn a_first_total_above_every_remainder_is_a_rise() {
    check(
        "
        from release 6
         0s  db reports inv of 80 remainder counting pi_a      => submitted
         1s  hook records payment pi_a of 30 on inv            => PENDING
         2s  hook records dispute du_1 of 30 from pi_a on inv  => REVIEW
         3s  db reads inv of 100                               => corrected
         3s  step of inv                                       => AcceptRise 100
    ",
    );
}
