//! Money that goes back: refunds, lost disputes, returned debits and struck payments.

use crate::check::{check, check_before_journal};

/// A story that begins with inv of 80 paid by pi_1, in ana's attempt 1.
fn paid(story: &str) {
    check(&after_payment(story));
}

/// Returns the story with that beginning.
pub fn after_payment(story: &str) -> String {
    format!(
        "
        from release 3
         0s  ana starts inv of 80 with token 1 for 60s lookup => L.1.inv within 3600000 ms
         0s  ana attaches pi_1 to inv with token 1            => attached pi_1
         1s  ana settles inv/1 with token 1 charged pi_1      => PAID
         {story}
    "
    )
}

#[test]
fn a_refund_leaves_the_invoice_paid() {
    paid("
         2s  hook records refund re_1 from pi_1 on inv        => PAID
         2s  hook records refund re_1 from pi_1 on inv        => PAID
         2s  balance of inv                                   => PAID, owed 80, paid 80, refunded 80
         3s  op retries inv                                   => refused: invoice inv is paid already, reference pi_1
         3s  op requeues inv                                  => refused: invoice inv is paid already, reference pi_1
    ");
}

#[test]
fn a_payment_that_brings_its_lost_dispute_never_leaves_the_invoice_paid() {
    check("
        from release 3
         0s  op submits inv of 80                             => submitted
         1s  hook records payment pi_a of 80 on inv losing 30 => FAILED
         1s  hook records payment pi_a of 80 on inv losing 30 => FAILED
         1s  balance of inv                                   => FAILED, owed 80, paid 50, disputed 30, due 30
    ");
}

#[test]
fn the_refund_of_a_part_payment_does_not_raise_what_is_due() {
    check("
        from release 3
         0s  op submits inv of 80                             => submitted
         1s  hook records payment pi_a of 30 on inv           => PENDING
         2s  hook records refund re_1 from pi_a on inv        => PENDING
         2s  balance of inv                                   => PENDING, owed 80, paid 30, refunded 30, due 50
    ");
}

#[test]
fn a_refunded_payment_that_a_restore_forgot_is_not_charged_again() {
    check("
        from release 3
         0s  op submits inv of 80                             => submitted
         1s  op restores                                      => restored L
         2s  op records payment pi_1 of 80 on inv attempt 1   => PAID
         2s  op records refund re_1 from pi_1 on inv          => PAID
         3s  op allows charges                                => done
       302s  ana acquires inv for 60s                         => refused: invoice inv is paid already, reference pi_1
    ");
}

#[test]
fn a_dispute_of_10_is_10_and_only_an_operator_charges_it() {
    paid("
         2s  hook records dispute du_1 of 10 from pi_1 on inv => FAILED
         2s  hook records dispute du_1 of 10 from pi_1 on inv => FAILED
         2s  balance of inv                                   => FAILED, owed 80, paid 70, disputed 10, due 10
         3s  ana opens a session for 60s                      => session for 60000 ms
         3s  ana claims 1 as 1 at psp                         => claimed []
         4s  op retries inv                                   => PENDING
         4s  ana claims 1 as 2 at psp                         => claimed [inv:2 charging 10]
         4s  ana begins inv with token 2 charging 10          => L.2.inv within 3600000 ms
         4s  ana attaches pi_2 to inv with token 2            => attached pi_2
         5s  ana settles inv/2 with token 2 charged pi_2      => PAID
         5s  balance of inv                                   => PAID, owed 80, paid 80, disputed 10
    ");
}

#[test]
fn a_returned_debit_pays_nothing_and_stays_struck() {
    paid("
         2s  hook records dispute du_1 from pi_1 on inv       => FAILED
         3s  hook settles inv/1 charged pi_1                  => FAILED
         3s  hook records payment pi_1 of 80 on inv           => FAILED
         3s  balance of inv                                   => FAILED, owed 80, disputed 80, due 80
         3s  entries of inv                                   => payment pi_1 80 at 1s own struck; dispute du_1 80 at 2s
    ");
}

#[test]
fn a_struck_payment_ends_no_lease() {
    paid(
        "
         2s  op strikes pi_1 of inv                           => FAILED
         2s  op retries inv                                   => PENDING
         3s  ben acquires inv for 60s                         => token 2
         3s  ben records payment pi_1 of 80 on inv attempt 1 with token 2 => PROCESSING
    ",
    );
}

#[test]
fn refunds_and_disputes_need_their_payment_and_are_capped_at_its_amount() {
    // A bank can also take back a payment that was refunded.
    for (releases, refunded) in [("3 until 4", ""), ("5", " refunded 80,")] {
        let story = after_payment(&format!("
         2s  hook records refund re_1 of 10 from pi_9 on inv  => refused: payment_id must be that of a recorded payment
         2s  hook records refund re_1 of 10 in USD from pi_1 on inv => refused: currency must be that of the payment
         3s  hook records refund re_1 of 50 from pi_1 on inv  => PAID
         3s  hook records refund re_2 of 50 from pi_1 on inv  => PAID
         3s  hook records dispute re_1 of 50 from pi_1 on inv => refused: entry_id must be new: it names a refund
         3s  balance of inv                                   => PAID, owed 80, paid 80, refunded 80
         4s  hook records dispute du_1 of 500 from pi_1 on inv => FAILED
         4s  balance of inv                                   => FAILED, owed 80,{refunded} disputed 80, due 80
    "));
        check(&story.replace("release 3", &format!("release {releases}")));
    }
}

#[test]
fn a_dispute_of_the_second_payment_ends_the_review() {
    paid(
        "
         2s  hook records payment pi_a of 80 on inv           => REVIEW
             alarm: inv pi_a: charged a second time
         3s  hook records dispute du_1 from pi_a on inv       => PAID
    ",
    );
}

#[test]
fn a_refunded_overpayment_does_not_stand_in_for_a_payment_that_the_bank_takes_back() {
    paid("
         2s  hook records payment pi_a of 80 on inv           => REVIEW
             alarm: inv pi_a: charged a second time
         3s  hook records refund re_1 from pi_a on inv        => PAID
         4s  hook records dispute du_1 from pi_1 on inv       => FAILED
         4s  balance of inv                                   => FAILED, owed 80, paid 80, refunded 80, disputed 80, due 80
    ");
}

#[test]
fn a_refund_that_fails_is_struck_and_the_excess_is_back() {
    check("
        from release 3
         0s  op submits inv of 80                             => submitted
         1s  hook records payment pi_a of 100 on inv          => REVIEW
             alarm: inv pi_a: charged with another sum than invoiced
         2s  hook records refund re_1 of 20 from pi_a on inv  => PAID
         3s  hook strikes re_1 of inv                         => REVIEW
             alarm: inv pi_a: charged with another sum than invoiced
         3s  balance of inv                                   => REVIEW, owed 80, paid 100, to refund 20
    ");
}

#[test]
fn the_refund_of_a_struck_payment_hides_no_later_excess() {
    paid("
         2s  hook records refund re_1 from pi_1 on inv        => PAID
         3s  op strikes pi_1 of inv                           => FAILED
         4s  op records transfer t1 of 100 on inv             => REVIEW
             alarm: inv t1: charged with another sum than invoiced
         4s  balance of inv                                   => REVIEW, owed 80, paid 100, to refund 20
    ");
}

#[test]
fn before_journals_only_marking_the_invoice_paid_brings_a_struck_payment_back() {
    check_before_journal(&after_payment("
         2s  hook records dispute du_1 from pi_1 on inv       => FAILED
         3s  op strikes du_1 of inv                           => refused: reference must be no dispute of a struck payment: if pi_1 stands, mark the invoice as paid with it
         3s  op records transfer pi_1 of 80 on inv            => refused: entry_id must be new: an entry with this id was struck
         4s  op marks inv paid by pi_1                        => PAID
    "));
}

#[test]
fn a_struck_dispute_of_a_part_pays_the_invoice_again() {
    paid(
        "
         2s  hook records dispute du_1 of 10 from pi_1 on inv => FAILED
         3s  op strikes du_1 of inv                           => PAID
    ",
    );
}
