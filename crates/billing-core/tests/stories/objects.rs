//! An invoice that is closed or lowered withdraws its attempt and closes its provider object.

use crate::check::check;

/// A story that begins with inv of 80 in ana's open attempt 1, which has the object pi_1.
fn with_object(story: &str) {
    check(&format!(
        "
        from release 3
         0s  ana starts inv of 80 with token 1 for 60s lookup => L.1.inv within 3600000 ms
         0s  ana attaches pi_1 to inv with token 1            => attached pi_1
         {story}
    "
    ));
}

#[test]
fn an_invoice_that_is_paid_another_way_closes_its_object() {
    with_object("
         1s  ana settles inv/1 with token 1 declined 3ds object waits never => FAILED
         2s  objects to close                                 => []
         2s  op marks inv paid by t1                          => PAID
         2s  balance of inv                                   => PAID, owed 80, paid 80, closing pi_1
         2s  objects to close                                 => [pi_1 L.1.inv]
         3s  ben settles inv/1 cancelled pi_1                 => PAID
         3s  objects to close                                 => []
    ");
}

#[test]
fn a_cancelled_invoice_closes_its_object_and_is_not_charged_until_then() {
    with_object(
        "
         1s  ana settles inv/1 with token 1 declined 3ds object waits never => FAILED
         2s  op cancels inv                                   => CANCELLED
         2s  objects to close                                 => [pi_1 L.1.inv]
         3s  op requeues inv                                  => PENDING
         3s  ben opens a session for 60s                      => session for 60000 ms
         3s  ben claims 1 as 1 at psp                         => claimed []
         4s  ben settles inv/1 cancelled pi_1                 => PENDING
         4s  ben claims 1 as 2 at psp                         => claimed [inv:2]
    ",
    );
}

#[test]
fn a_lowered_invoice_gets_a_new_object_once_the_old_one_is_cancelled() {
    with_object("
         1s  ana settles inv/1 with token 1 declined no_funds object waits 1s => PENDING
         2s  op records credit cn1 of 30 on inv               => PENDING
         2s  balance of inv                                   => PENDING, owed 50, credited 30, due 50, closing pi_1
         3s  ben acquires inv for 60s                         => token 2
         3s  ben begins inv with token 2 charging 50          => refused: invoice inv is not due for another 1000 ms
         4s  cas settles inv/1 cancelled pi_1                 => PROCESSING
         4s  ben begins inv with token 2 charging 50          => L.2.inv within 3600000 ms
         4s  ben attaches pi_2 to inv with token 2            => attached pi_2
         4s  objects to close                                 => []
    ");
}

#[test]
fn a_customer_who_completes_the_object_of_a_closed_invoice_causes_a_review() {
    with_object("
         1s  ana settles inv/1 with token 1 declined 3ds object waits never => FAILED
         2s  op marks inv paid by t1                          => PAID
         3s  ben settles inv/1 charged pi_1                   => REVIEW
             alarm: inv pi_1: charged a second time
         3s  balance of inv                                   => REVIEW, owed 80, paid 160, to refund 80
         3s  objects to close                                 => []
    ");
}

#[test]
fn an_invoice_in_review_closes_its_object() {
    with_object(
        "
         1s  ana settles inv/1 with token 1 declined 3ds object waits never => FAILED
         2s  hook records payment pi_a of 80 in USD on inv    => REVIEW
             alarm: inv pi_a: charged with another sum than invoiced
         2s  objects to close                                 => [pi_1 L.1.inv]
    ",
    );
}

#[test]
fn a_challenge_that_is_completed_days_later_pays_the_invoice() {
    with_object(
        "
         1s  ana settles inv/1 with token 1 declined 3ds object waits never => FAILED
         3d  hook settles inv/1 charged pi_1                  => PAID
         3d  objects to close                                 => []
    ",
    );
}

#[test]
fn a_part_payment_withdraws_the_open_attempt_and_the_rest_is_charged_at_once() {
    with_object("
         1s  op records transfer t1 of 30 on inv              => CHARGING
         1s  balance of inv                                   => CHARGING, owed 80, paid 30, due 50, outdated, closing pi_1
         1s  ana begins inv with token 1 charging 50 lookup   => refused: attempt 1 of invoice inv is closing: a look-up counts in 3659001 ms
         2s  ana settles inv/1 with token 1 declined busy object uncounted 1d => IN_DOUBT
         3s  ben settles inv/1 cancelled pi_1                 => PENDING
         3s  ben opens a session for 60s                      => session for 60000 ms
         3s  ben claims 1 as 1 at psp                         => claimed [inv:2 charging 50]
    ");
}

#[test]
fn the_status_waits_for_the_end_of_a_withdrawn_attempt() {
    check("
        from release 3
         0s  ana starts inv of 80 with token 1 for 60s lookup => L.1.inv within 3600000 ms
         1s  op records transfer t1 on inv                    => CHARGING
         1s  ana attaches pi_1 to inv with token 1            => refused: attempt 1 of invoice inv is closing: a look-up counts in 3659001 ms
         2s  ana settles inv/1 with token 1 declined withdrawn unmade uncounted 1s => PAID
    ");
}

#[test]
fn a_waiting_debit_that_beats_a_credit_note_causes_a_review() {
    with_object("
         1s  ana settles inv/1 with token 1 pending 5d        => WAITING
         2s  op records credit cn1 of 30 on inv               => IN_DOUBT
         3s  ben acquires inv for 60s                         => token 2, attempt 1 Withdrawn
         3s  ben settles inv/1 with token 2 pending 5d        => WAITING
         4d  hook records payment pi_1 of 80 on inv attempt 1 => REVIEW
             alarm: inv pi_1: charged with another sum than invoiced
         4d  balance of inv                                   => REVIEW, owed 50, credited 30, paid 80, to refund 30
    ");
}

#[test]
fn a_charge_that_beats_a_cancellation_is_refunded_and_a_requeue_needs_a_new_object() {
    with_object(
        "
         1s  op revokes inv                                   => CHARGING
         1s  balance of inv                                   => CHARGING
         2s  ana settles inv/1 with token 1 charged pi_1      => REVIEW
             alarm: inv pi_1: charged although cancelled
         2s  balance of inv                                   => REVIEW, paid 80, to refund 80
         3s  hook records refund re_1 from pi_1 on inv        => CANCELLED
         4s  op requeues inv                                  => PENDING
         4s  ben acquires inv for 60s                         => token 2
         4s  ben begins inv with token 2 charging 80          => L.2.inv within 3600000 ms
         4s  ben attaches pi_2 to inv with token 2            => attached pi_2
    ",
    );
}

#[test]
fn the_withdrawal_of_a_lowered_invoice_knows_the_amount_of_its_object() {
    check("
        from release 3
         0s  op submits inv of 80                             => submitted
         0s  op records credit cn1 of 30 on inv               => PENDING
         0s  ana acquires inv for 60s                         => token 1
         0s  ana begins inv with token 1 charging 50 lookup   => L.1.inv within 3600000 ms
         0s  ana attaches pi_1 to inv with token 1            => attached pi_1
         1s  ana settles inv/1 with token 1 declined 3ds object waits never => FAILED
         2s  op revokes inv                                   => IN_DOUBT
         3s  hook settles inv/1 charged pi_1                  => REVIEW
             alarm: inv pi_1: charged although cancelled
         3s  balance of inv                                   => REVIEW, credited 30, paid 50, to refund 50
    ");
}

#[test]
fn a_late_payment_through_the_object_of_a_lowered_invoice_needs_no_key() {
    check(
        "
        from release 3
         0s  op submits inv of 80                             => submitted
         0s  op records credit cn1 of 30 on inv               => PENDING
         0s  ana acquires inv for 60s                         => token 1
         0s  ana begins inv with token 1 charging 50          => L.1.inv within 3600000 ms
         0s  ana attaches pi_1 to inv with token 1            => attached pi_1
         1s  ana settles inv/1 with token 1 declined 3ds object waits never => FAILED
         2s  op strikes cn1 of inv                            => FAILED
         3s  hook records payment pi_1 of 50 on inv           => FAILED
         3s  balance of inv                                   => FAILED, owed 80, paid 50, due 30
    ",
    );
}

#[test]
fn an_outcome_with_another_reference_than_the_object_leaves_nothing_to_close() {
    with_object(
        "
         1s  ana settles inv/1 with token 1 charged ch_1      => PAID
         1s  objects to close                                 => []
    ",
    );
}

#[test]
fn an_object_that_no_worker_can_close_is_forgotten_by_an_operator() {
    with_object(
        "
         1s  ana settles inv/1 with token 1 declined no_funds object waits 1s => PENDING
         2s  op records transfer t1 of 30 on inv              => PENDING
         2h  op forgets pi_1 of inv                           => PENDING
         2h  objects to close                                 => []
    ",
    );
}

#[test]
fn objects_to_close_are_listed_by_account() {
    check(
        "
        from release 3
         0s  ana starts a with token 1 for 60s                => L.1.a within 3600000 ms
         0s  ana attaches pi_a to a with token 1              => attached pi_a
         0s  ana starts b with token 2 for 60s account other  => L.1.b within 3600000 ms
         0s  ana attaches pi_b to b with token 2              => attached pi_b
         1s  op records transfer t1 on a                      => CHARGING
         1s  op records transfer t2 on b                      => CHARGING
         1s  objects to close                                 => [pi_a L.1.a; pi_b L.1.b]
         1s  objects to close after a                         => [pi_b L.1.b]
         1s  objects to close at psp account other            => [pi_b L.1.b]
         1s  objects to close at psp test                     => []
    ",
    );
}
