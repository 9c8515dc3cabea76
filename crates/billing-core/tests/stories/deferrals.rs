//! The customer promises a transfer, and a clerk defers or cancels the invoice.

use crate::check::check;

#[test]
fn no_claim_and_no_begin_comes_before_the_day() {
    check(
        "
        from release 6
         0s  op submits inv of 80                                       => submitted
         0s  clerk defers until 50s on inv                              => PENDING
         0s  case of inv                                                => due at 50s
         0s  ana opens for 60s                                          => session for 60000 ms
         0s  op retries inv                                             => PENDING
         0s  ana claims 1 as 1                                          => claimed [], next in 50000 ms
         0s  ben acquires inv for 10s                                   => token 1
         0s  ben begins inv with token 1                                => refused: invoice inv is not due for another 50000 ms
        50s  ana claims 1 as 2                                          => claimed [inv:2]
    ",
    );
}

#[test]
fn a_waiting_request_ends_and_the_customer_can_still_pay() {
    check(
        "
        from release 6
         0s  app requests inv of 80 by pm_1 alone                       => submitted
         0s  clerk defers until 50s on inv                              => FAILED
         0s  case of inv                                                => due at 50s
         0s  app requests inv of 80 by pm_2 alone                       => refused: invoice inv is not due for another 50000 ms
         0s  app offers inv                                             => WAITING
         0s  case of inv                                                => running
    ",
    );
}

#[test]
fn an_own_charge_waits_until_the_deferral_is_lifted() {
    check(
        "
        from release 6
         0s  ana asks inv of 80                                         => L.1.inv of 80 within 60000 ms, token 1
         0s  clerk defers until 9d on inv                               => CHARGING
         0s  ana finishes inv/1 unsent token 1                          => not before 777600000 ms
         8d  ana asks inv of 80                                         => not before 86400000 ms
         8d  clerk defers nothing on inv                                => PENDING
         8d  ana asks inv of 80                                         => L.2.inv of 80 within 60000 ms, token 2
    ",
    );
}

#[test]
fn a_deferred_invoice_stays_listed_until_its_total_is_known() {
    for (releases, case) in [("6 until 6", "due at 50s"), ("7", "money_returned")] {
        check(&format!(
            "
            from release {releases}
             0s  db reports inv of 80                               => submitted
             0s  ana acquires inv for 60s                           => token 1
             0s  ana begins inv with token 1 lookup                 => L.1.inv within 3600000 ms
             0s  ana settles inv/1 with token 1 charged pi_1        => PAID
             1s  hook records dispute du_1 of 30 from pi_1 on inv   => FAILED
             2s  db reads inv open 30                               => corrected
             3s  clerk defers until 50s on inv                      => FAILED
             3s  step of inv                                        => StateTotal 0
             3s  case of inv                                        => {case}
             4s  clerk accepts total 80 other 0 on inv              => FAILED
             4s  case of inv                                        => due at 50s
        "
        ));
    }
}

#[test]
fn a_deferred_invoice_stays_listed_while_it_is_held() {
    for (releases, case) in [("6 until 6", "due at 50s"), ("7", "held")] {
        check(&format!(
            "
            from release {releases}
             0s  op submits inv of 80                     => submitted
             0s  ana acquires inv for 60s                 => token 1
             0s  ana postpones inv with token 1 until 1h  => PENDING
             0s  case of inv                              => held
             1s  clerk defers until 50s on inv            => PENDING
             1s  case of inv                              => {case}
             2s  op retries inv                           => PENDING
             2s  case of inv                              => due at 50s
        "
        ));
    }
}

#[test]
fn a_deferral_outlasts_a_transfer_that_is_undone() {
    check(
        "
        from release 6
         0s  op submits inv of 80                                       => submitted
         1s  clerk defers until 0s on inv                               => refused: until must be after today, and at most a year ahead
         1s  clerk defers until 367d on inv                             => refused: until must be after today, and at most a year ahead
         1s  clerk defers until 5d on inv                               => PENDING
         1s  clerk records transfer t1 of 80 on inv                     => PAID
         1s  clerk defers until 6d on inv                               => refused: invoice inv is PAID, not unpaid
         2s  clerk undoes 1 on inv                                      => PENDING
         2s  case of inv                                                => due at 432000s
    ",
    );
}

#[test]
fn each_transfer_up_to_the_total_of_a_cancelled_invoice_may_have_been_owed() {
    check(
        "
        from release 6
         0s  op submits inv of 80                                       => submitted
         1s  clerk revokes inv                                          => CANCELLED
         2s  clerk records transfer t1 of 30 on inv                     => REVIEW
             alarm: inv t1: charged although cancelled
         2s  step of inv                                                => KeepOrRefund 30, t1
         2s  balance of inv                                             => REVIEW, paid 30
         3s  clerk resolves inv/1 charged t1                            => CANCELLED
         4s  clerk records transfer t2 of 50 on inv                     => REVIEW
             alarm: inv t2: charged although cancelled
         4s  step of inv                                                => KeepOrRefund 50, t2
         5s  clerk resolves inv/2 charged t2                            => PAID
         5s  balance of inv                                             => PAID, owed 80, paid 80
    ",
    );
}

#[test]
fn undoing_that_a_part_was_owed_asks_again_and_charges_nothing() {
    check(
        "
        from release 6
         0s  op submits inv of 80                                       => submitted
         1s  clerk revokes inv                                          => CANCELLED
         2s  clerk records transfer t1 of 30 on inv                     => REVIEW
             alarm: inv t1: charged although cancelled
         3s  clerk resolves inv/1 charged t1                            => CANCELLED
         4s  clerk undoes 3 on inv                                      => REVIEW
             alarm: inv t1: charged although cancelled
         4s  step of inv                                                => KeepOrRefund 30, t1
         4s  balance of inv                                             => REVIEW, paid 30
    ",
    );
}

#[test]
fn a_part_that_was_owed_brings_no_undone_cancellation_back() {
    check(
        "
        from release 6
         0s  op submits inv of 80                                       => submitted
         1s  clerk revokes inv                                          => CANCELLED
         2s  clerk records transfer t1 of 30 on inv                     => REVIEW
             alarm: inv t1: charged although cancelled
         3s  clerk resolves inv/1 charged t1                            => CANCELLED
         4s  clerk amends t1 on inv to 20                               => REVIEW
             alarm: inv t1: charged although cancelled
         5s  clerk undoes 1 on inv                                      => PENDING
         6s  clerk undoes 4 on inv                                      => PENDING
    ",
    );
}
