//! A row asks for more than before, as after a late fee.

use crate::check::check;

/// A story that begins with a row of 80 in ana's open attempt 1.
fn charging(story: &str) {
    check(&format!(
        "
        from release 5
         0s  db reports inv of 80                => submitted
         0s  ana acquires inv for 60s            => token 1
         0s  ana begins inv with token 1 lookup  => L.1.inv within 3600000 ms
         {story}
    "
    ));
}

/// A story that begins after that attempt was declined. The next one follows after a minute.
fn declined(story: &str) {
    charging(&format!(
        "0s  ana settles inv/1 with token 1 declined poor sole waits 60s because funds => PENDING
         {story}"
    ));
}

#[test]
fn a_rise_needs_a_person_who_names_the_amount() {
    declined("
         1s  db reports inv of 85 raised     => corrected
         1s  db reports inv of 85 raised     => unchanged
         1s  balance of inv                  => REVIEW, owed 80, due 80
         1s  step of inv                     => AcceptRise 85
         1s  case of inv                     => question
         2s  db reports inv of 86 raised     => corrected
         3s  clerk accepts rise of 85 on inv => refused: amount_minor must be 86, which the row asks for now
         3s  clerk accepts rise of 86 on inv => PENDING
         3s  clerk accepts rise of 86 on inv => PENDING
         3s  balance of inv                  => PENDING, owed 86, due 86
         3s  case of inv                     => tried at 60s
         4s  db reports inv of 86 raised     => unchanged
    ");
}

#[test]
fn the_undo_of_the_answer_asks_again() {
    declined(
        "
         1s  db reports inv of 85 raised     => corrected
         2s  clerk accepts rise of 85 on inv => PENDING
         2s  undoable of inv                 => [2 acceptance of a rise]
         3s  clerk undoes 2 on inv           => REVIEW
         3s  balance of inv                  => REVIEW, owed 80, due 80
         3s  case of inv                     => question
         4s  clerk accepts rise of 85 on inv => PENDING
    ",
    );
}

#[test]
fn a_fee_that_is_removed_ends_the_question() {
    declined(
        "
         1s  db reports inv of 85 raised => corrected
         2s  db reports inv of 80        => corrected
         2s  balance of inv              => PENDING, owed 80, due 80
         2s  case of inv                 => tried at 60s
    ",
    );
}

#[test]
fn a_requeue_accepts_the_only_amount_that_was_asked_about() {
    declined(
        "
         1s  db reports inv of 85 raised => corrected
         2s  op cancels inv              => CANCELLED
         2s  step of inv                 => none
         3s  op requeues inv             => PENDING
         3s  balance of inv              => PENDING, owed 85, due 85
    ",
    );
}

#[test]
fn a_requeue_accepts_no_amount_that_has_changed() {
    declined("
         1s  db reports inv of 85 raised  => corrected
         2s  db reports inv of 850 raised => corrected
         3s  op requeues inv              => refused: invoice_id must be that of an invoice without a question about a row: answer that first
    ");
}

#[test]
fn the_limit_covers_the_total_rise() {
    declined(
        "
         1s  db reports inv of 85 raised limit 10 => corrected
         2s  db reports inv of 90 raised limit 10 => corrected
         2s  balance of inv                       => PENDING, owed 90, due 90
         2s  undoable of inv                      => []
         3s  db reports inv of 91 raised limit 10 => corrected
         3s  balance of inv                       => REVIEW, owed 90, due 90
    ",
    );
}

#[test]
fn the_limit_accepts_nothing_once_the_row_has_listed_a_payment() {
    declined(
        "
         1s  db reports inv of 75 counting deposit => corrected
         2s  db reports inv of 80 raised limit 10  => corrected
         2s  step of inv                           => AcceptRise 80
    ",
    );
}

#[test]
fn a_rise_waits_for_the_end_of_an_attempt() {
    charging(
        "
         1s  db reports inv of 85 raised limit 10        => corrected
         1s  balance of inv                              => CHARGING, owed 80, due 80
         2s  ana settles inv/1 with token 1 charged pi_1 => REVIEW
         2s  step of inv                                 => AcceptRise 85
         3s  clerk accepts rise of 85 on inv             => PENDING
         3s  balance of inv                              => PENDING, owed 85, paid 80, due 5
    ",
    );
}

#[test]
fn the_answer_restarts_no_stolen_card() {
    charging("
         1s  ana settles inv/1 with token 1 declined stolen sole waits never because theft => FAILED
         2s  db reports inv of 85 raised                                                   => corrected
         3s  clerk accepts rise of 85 on inv                                               => FAILED
         4s  db reports inv of 90 raised limit 10                                          => corrected
         4s  balance of inv                                                                => FAILED, owed 90, due 90
    ");
}

#[test]
fn no_refund_is_advised_for_a_fee_that_the_customer_has_paid() {
    declined(
        "
         1s  db reports inv of 85 raised             => corrected
         2s  op records transfer t1 of 85 on inv     => REVIEW
             alarm: inv t1: charged with another sum than invoiced
         2s  balance of inv                          => REVIEW, owed 80, paid 85
         3s  db reports inv of 80 closed counting t1 => corrected
         3s  balance of inv                          => REVIEW, owed 80, paid 85
         3s  step of inv                             => AcceptRise 85
         4s  clerk accepts rise of 85 on inv         => PAID
         4s  balance of inv                          => PAID, owed 85, paid 85
    ",
    );
}

#[test]
fn a_fee_after_a_part_payment_raises_only_the_rest() {
    declined(
        "
         1s  db reports inv of 50 counting t1                 => corrected
         1s  op records transfer t1 of 30 on inv              => PENDING
         2s  db reports inv of 55 counting t1 raised limit 10 => corrected
         2s  step of inv                                      => AcceptRise 55
         3s  clerk accepts rise of 55 on inv                  => PENDING
         3s  balance of inv                                   => PENDING, owed 85, paid 30, due 55
    ",
    );
}

#[test]
#[ignore = "long"]
fn daily_interest_never_fills_the_journal() {
    let day = |day: u64| {
        format!(
            "1s  db reports inv of {} raised limit 900 => corrected\n",
            80 + day
        )
    };
    let days: String = (1..=400).map(day).collect();
    declined(&format!(
        "{days}
         2s  clerk accepts rise of 480 on inv => PENDING
         2s  balance of inv                   => PENDING, owed 480, due 480"
    ));
}
