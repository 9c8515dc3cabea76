//! One payment for several invoices.

use crate::check::check;

const OVERPAID: &str = "
        from release 4
         0s  op submits a of 80                                   => submitted
         0s  op submits b of 50                                   => submitted
         0s  op submits large of 51                               => submitted
         0s  op submits other of 50 to ben                        => submitted
         1s  hook records payment pi_1 of 130 on a                => REVIEW
             alarm: a pi_1: charged with another sum than invoiced
";

#[test]
fn an_operator_splits_a_payment_and_its_dispute_follows() {
    check(&format!("
        {OVERPAID}
         1s  step of a                                            => SplitPayment 50, pi_1, b
         1s  step of b                                            => TakeShare 50, pi_1, a
         1s  look at large                                        => PENDING
         1s  look at other                                        => PENDING
         2s  op requeues b                                        => refused: invoice b has a recorded charge, reference pi_1
         2s  op splits pi_1 on a to b giving 51                   => refused: amount_minor must be at most 50, by the payment's rest and the other invoice's
         3s  op splits pi_1 on a to b giving 50                   => PAID
         3s  op splits pi_1 on a to b giving 50                   => PAID
         3s  balance of a                                         => PAID, owed 80, paid 80
         4s  hook records dispute du_1 of 100 from pi_1 on a      => FAILED
         4s  balance of a                                         => FAILED, owed 80, disputed 100, due 80
         4s  balance of b                                         => FAILED, owed 50, paid 30, disputed 20, due 20
         5s  op strikes du_1 of a                                 => PAID
         5s  look at b                                            => PAID
    "));
}

#[test]
fn an_excess_stops_an_invoice_whose_amount_has_risen_above_it() {
    let story = |release, after| {
        format!(
            "
        {release}
         0s  op submits a of 80                                   => submitted
         0s  op submits corrected of 50                           => submitted
         0s  op corrects corrected of 57                          => corrected
         0s  op submits unchanged of 57                           => submitted
         1s  hook records payment pi_1 of 130 on a                => REVIEW
             alarm: a pi_1: charged with another sum than invoiced
         1s  look at corrected                                    => {after}
         1s  look at unchanged                                    => PENDING
    "
        )
    };
    check(&story(
        "from release 7",
        "REVIEW, charged with another sum than invoiced",
    ));
    check(&story("from release 4 until 6", "PENDING"));
}

#[test]
fn a_struck_share_returns() {
    check(&format!("
        {OVERPAID}
         2s  op splits pi_1 on a to b giving 50                   => PAID
         3s  op strikes pi_1 of b                                 => FAILED
             alarm: a pi_1: charged with another sum than invoiced
         3s  balance of a                                         => REVIEW, owed 80, paid 130, to refund 50
    "));
}

#[test]
fn a_payment_that_lists_two_invoices_counts_once_and_stops_both() {
    check(
        "
        from release 4
         0s  op submits a of 80                                   => submitted
         1s  hook records payment pi_1 of 50 on a listing b       => PENDING
         2s  op submits b of 50                                   => submitted
         3s  hook records payment pi_1 of 50 on b listing a       => REVIEW
             alarm: a pi_1: charged with another sum than invoiced
         4s  op splits pi_1 on a to b giving 50                   => PAID
         5s  hook records payment pi_1 of 50 on a listing b       => PENDING
         5s  balance of a                                         => PENDING, owed 80, due 80
    ",
    );
}

#[test]
fn an_excess_stops_a_later_invoice_until_it_is_decided() {
    check(&format!("
        {OVERPAID}
         2s  app requests called of 50 by pm_1                    => submitted
         2s  step of called                                       => TakeShare 50, pi_1, a
         2s  db reports row of 20                                 => submitted
         2s  op corrects large of 50                              => corrected
         2s  look at row                                          => REVIEW, charged with another sum than invoiced
         2s  step of large                                        => TakeShare 50, pi_1, a
         3s  op splits pi_1 on a to called giving 50              => PAID
         3s  look at row                                          => PENDING
         4s  op submits next of 50                                => submitted
         4s  look at next                                         => PENDING
    "));
}

#[test]
fn an_invoice_that_was_paid_twice_does_not_stop_the_next_month() {
    check(
        "
        from release 4
         0s  op submits january of 80                             => submitted
         1s  hook records payment pi_1 of 80 on january           => PAID
         3s  hook records payment pi_2 of 80 on january           => REVIEW
             alarm: january pi_2: charged a second time
         4s  op submits february of 80                            => submitted
         4s  look at february                                     => PENDING
         4s  op submits overdue of 80 due 2s                      => submitted
         4s  step of overdue                                      => TakeShare 80, pi_2, january
    ",
    );
}

#[test]
fn an_invoice_that_lacks_nothing_is_not_asked_about_a_share() {
    check(&format!(
        "
        {OVERPAID}
         2s  op records transfer t1 of 50 on b                    => PAID
         2s  step of a                                            => Refund 50, pi_1
    "
    ));
}

#[test]
fn the_question_about_a_share_returns_when_money_is_due_again() {
    let ways = [
        "2s  hook records payment pi_2 of 50 on b                 => PAID
         3s  hook records dispute du_1 from pi_2 on b             => FAILED",
        "2s  clerk records transfer t1 of 50 on b                 => PAID
         3s  clerk strikes t1 of b                                => FAILED",
    ];
    for way in ways {
        check(&format!("
        {}
         {way}
         3s  step of b                                            => TakeShare 50, pi_1, a
         4s  op requeues b                                        => refused: invoice b has a recorded charge, reference pi_1
         5s  op splits pi_1 on a to b                             => FAILED
        ", OVERPAID.replace("release 4", "release 5")));
    }
}

#[test]
fn an_excess_stops_an_invoice_that_is_requeued_after_its_cancellation() {
    check(
        "
        from release 5
         0s  op submits a of 80                                   => submitted
         0s  op submits b of 50                                   => submitted
         0s  clerk revokes b                                      => CANCELLED
         1s  hook records payment pi_1 of 130 on a                => REVIEW
             alarm: a pi_1: charged with another sum than invoiced
         2s  op requeues b                                        => PENDING
         2s  step of b                                            => TakeShare 50, pi_1, a
    ",
    );
}

#[test]
fn a_listed_invoice_is_asked_again_whatever_its_amount() {
    check(
        "
        from release 5
         0s  op submits a of 80                                   => submitted
         0s  op submits b of 90                                   => submitted
         1s  clerk records transfer t1 of 80 on a                 => PAID
         2s  hook records payment pi_1 of 80 on a listing b       => REVIEW
             alarm: a pi_1: charged a second time
         3s  clerk records transfer t2 of 90 on b                 => PAID
         4s  clerk strikes t2 of b                                => FAILED
         4s  step of b                                            => TakeShare 90, pi_1, a
    ",
    );
}

#[test]
fn the_question_about_a_share_raises_no_alarm_about_a_right_payment() {
    check(&format!(
        "
        {}
         2s  hook records payment pi_2 of 50 on b                 => PAID
         3s  hook records dispute du_1 of 20 from pi_2 on b       => FAILED
         3s  step of b                                            => TakeShare 20, pi_1, a
    ",
        OVERPAID.replace("release 4", "release 5")
    ));
}
