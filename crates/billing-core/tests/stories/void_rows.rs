//! A paid row is voided, and another row of its customer may be its copy.

use crate::check::check;

/// A story that begins with the row `old` of 80 in ana's open attempt 1.
fn charging(story: &str) {
    check(&format!(
        "
        from release 5
         0s  db reports old of 80                => submitted
         0s  ana acquires old for 60s            => token 1
         0s  ana begins old with token 1 lookup  => L.1.old within 3600000 ms
         {story}
    "
    ));
}

/// A story that begins with the question whether the row `new` of `amount` replaces the paid `old`.
fn asked(amount: u64, story: &str) {
    charging(&format!(
        "0s  ana settles old/1 with token 1 charged pi_1 => PAID
         1s  db reports new of {amount}                  => submitted
         1s  ana acquires new for 60s                    => token 2
         1s  db finds old before new                     => corrected
         {story}"
    ));
}

#[test]
fn the_copy_waits_and_no_refund_is_advised() {
    asked(
        80,
        "
         2s  db finds old before new   => unchanged
         2s  balance of old            => PAID, owed 80, paid 80
         2s  balance of new            => REVIEW, owed 80, due 80
         2s  step of new               => AwaitVoidRow 80, old
         2s  case of new               => question
         3s  db reports old of 80 void => corrected
             alarm: old pi_1: charged although cancelled
         3s  balance of old            => REVIEW, paid 80
         3s  step of old               => DecideVoidRow 80, new
    ",
    );
}

#[test]
fn moved_money_pays_the_copy() {
    asked(
        80,
        "
         2s  clerk decides move to new on old => CANCELLED
         2s  clerk decides move to new on old => CANCELLED
         2s  balance of new                   => PAID, owed 80, paid 80
         2s  step of old                      => none
    ",
    );
}

#[test]
fn a_higher_copy_is_charged_the_rest() {
    asked(
        90,
        "
         2s  clerk decides move to new on old => CANCELLED
         2s  balance of new                   => PENDING, owed 90, paid 80, due 10
         3s  db finds old before new          => unchanged
         3s  db reports new of 90             => unchanged
    ",
    );
}

#[test]
fn a_lower_copy_leaves_a_refund() {
    asked(
        60,
        "
         2s  clerk decides move to new on old => REVIEW
             alarm: old pi_1: charged although cancelled
         2s  balance of new                   => PAID, owed 60, paid 60
         2s  step of old                      => Refund 20, pi_1
    ",
    );
}

#[test]
fn a_copy_gets_the_most_that_it_may_owe() {
    asked(
        80,
        "
         2s  hook records payment pi_a of 30 on new => REVIEW
             alarm: new pi_a: charged with another sum than invoiced
         3s  db reports new of 50                   => corrected
         4s  clerk decides move to new on old       => REVIEW
             alarm: old pi_1: charged although cancelled
             alarm: new pi_1: charged with another sum than invoiced
         4s  step of old                            => Refund 30, pi_1
    ",
    );
}

#[test]
fn after_a_refund_the_copy_is_charged_in_full() {
    asked(
        80,
        "
         2s  clerk decides refund on old => REVIEW
             alarm: old pi_1: charged although cancelled
         2s  step of old                 => Refund 80, pi_1
         2s  balance of new              => PENDING, owed 80, due 80
         3s  db finds old before new     => unchanged
    ",
    );
}

#[test]
fn an_archived_row_keeps_its_money_and_asks_once() {
    asked(80, "
         2s  clerk decides archived on old => PAID
         2s  balance of new                => PENDING, owed 80, due 80
         3s  db reports third of 80        => submitted
         3s  db finds old before third     => unchanged
         4s  clerk decides refund on old   => refused: invoice_id must be that of a void row without an answer: undo the earlier one first
    ");
}

#[test]
fn a_refund_at_the_provider_ends_the_question() {
    asked(
        80,
        "
         2s  hook records refund re_1 of 80 from pi_1 on old => PAID
         2s  balance of new                                  => PENDING, owed 80, due 80
    ",
    );
}

#[test]
fn a_loss_of_the_void_rows_money_leaves_the_copy_to_an_operator() {
    for loss in [
        "clerk strikes pi_1 of old",
        "hook records dispute du_1 from pi_1 on old",
    ] {
        let story = format!(
            "
             2s  {loss}         => FAILED
             2s  balance of new => FAILED, owed 80, due 80
             2s  case of new    => failed
        "
        );
        asked(80, &story);
    }
}

#[test]
fn a_refund_after_an_earlier_loss_lets_the_copy_go_on() {
    asked(
        80,
        "
         2s  hook records dispute du_1 of 30 from pi_1 on old => FAILED
         3s  hook records refund re_1 of 50 from pi_1 on old  => FAILED
         3s  balance of new                                   => PENDING, owed 80, due 80
    ",
    );
}

#[test]
fn the_undo_of_a_move_takes_the_money_back() {
    asked(
        80,
        "
         2s  clerk decides move to new on old => CANCELLED
         2s  undoable of old                  => [3 answer about a void row]
         3s  clerk undoes 3 on old            => PAID
         3s  balance of old                   => PAID, owed 80, paid 80
         4s  db finds old before new          => corrected
         4s  step of new                      => AwaitVoidRow 80, old
    ",
    );
}

#[test]
fn a_running_payment_is_asked_about_once_it_has_succeeded() {
    charging(
        "
         0s  ana settles old/1 with token 1 pending 3d => WAITING
         1s  db reports old of 80 void                 => corrected
         1s  db reports new of 80                      => submitted
         1s  db finds old before new                   => unchanged
         2s  hook settles old/1 charged pi_1           => REVIEW
             alarm: old pi_1: charged although cancelled
         2s  step of old                               => DecideVoidRow 80, new
         3s  db finds old before new                   => corrected
         4s  clerk decides move to new on old          => CANCELLED
         4s  balance of new                            => PAID, owed 80, paid 80
    ",
    );
}

#[test]
fn a_part_payment_by_transfer_moves_too() {
    check(
        "
        from release 5
         0s  db reports old of 50 counting t1    => submitted
         0s  op records transfer t1 of 30 on old => PENDING
         1s  db reports old of 50 void counting t1 => corrected
         1s  db reports new of 80                => submitted
         1s  db finds old before new             => corrected
         1s  step of new                         => AwaitVoidRow 30, old
         2s  clerk decides move to new on old    => CANCELLED
         2s  balance of new                      => PENDING, owed 80, paid 30, due 50
    ",
    );
}

#[test]
fn only_a_row_of_the_same_customer_waits() {
    asked(80, "
         2s  db reports other of 80 to cus-2 => submitted
         2s  db finds old before other       => refused: void_invoice_id must be that of another row of the same customer
    ");
}

#[test]
fn a_payment_form_for_the_copy_is_withdrawn() {
    charging(
        "
         0s  ana settles old/1 with token 1 charged pi_1 => PAID
         1s  db reports new of 80                        => submitted
         1s  app offers new lookup                       => WAITING
         2s  db finds old before new                     => corrected
         2s  balance of new                              => IN_DOUBT, owed 80, due 80, outdated
    ",
    );
}
