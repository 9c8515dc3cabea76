//! Facts whose order can change their meaning. The ledger then asks.

use crate::check::check;

/// The merchant has refunded 80 because of a transfer, which is then struck.
const REFUND_WITHOUT_REASON: &str = "
        from release 5
         0s  op submits inv of 80                             => submitted
         1s  hook records payment pi_1 of 80 on inv           => PAID
         2s  clerk records transfer t1 of 80 on inv           => REVIEW
             alarm: inv t1: charged a second time
         3s  hook records refund re_1 from pi_1 on inv        => PAID
         4s  clerk strikes t1 of inv                          => REVIEW
             alarm: inv pi_1: charged with another sum than invoiced
         4s  balance of inv                                   => REVIEW, owed 80, paid 80, refunded 80
         4s  step of inv                                      => ExplainRefund 80, re_1
";

#[test]
fn an_operator_says_what_a_refund_was_for() {
    check(&format!("{REFUND_WITHOUT_REASON}
         5s  clerk explains re_1 on inv as gift               => PAID
         5s  clerk explains re_1 on inv as gift               => PAID
         5s  clerk explains re_1 on inv as overpayment        => refused: entry_id must be that of a refund which the REVIEW asks about
    "));
    check(&format!("{REFUND_WITHOUT_REASON}
         5s  clerk explains re_1 on inv as overpayment        => FAILED
         5s  balance of inv                                   => FAILED, owed 80, paid 80, refunded 80, due 80
    "));
}

#[test]
fn a_gift_stays_a_gift_after_a_mistake() {
    check(
        "
        from release 5
         0s  op submits inv of 80                             => submitted
         1s  hook records payment pi_1 of 80 on inv           => PAID
         2s  hook records refund re_1 of 30 from pi_1 on inv  => PAID
         3s  clerk records transfer t1 of 80 on inv           => REVIEW
             alarm: inv t1: charged a second time
         4s  clerk strikes t1 of inv                          => PAID
         4s  balance of inv                                   => PAID, owed 80, paid 80, refunded 30
    ",
    );
}

#[test]
fn a_payment_from_before_the_cancellation_that_is_reported_later_is_a_question() {
    check(
        "
        from release 5
         0s  op submits inv of 80                             => submitted
         5s  clerk revokes inv                                => CANCELLED
         6s  clerk records transfer t1 of 30 dated 1s on inv  => REVIEW
             alarm: inv t1: charged although cancelled
         6s  step of inv                                      => KeepOrRefund 30, t1
         7s  clerk resolves inv/1 charged t1                  => CANCELLED
         7s  balance of inv                                   => CANCELLED, owed 30, paid 30
    ",
    );
}

#[test]
fn a_credit_note_after_the_payment_must_be_meant() {
    check("
        from release 5
         0s  op submits inv of 80                             => submitted
         1s  hook records payment pi_1 of 80 on inv           => PAID
         2s  hook records refund re_1 of 10 from pi_1 on inv  => PAID
         3s  clerk records credit cn1 of 30 on inv            => refused: amount_minor must be at most 0, which is due
         3s  clerk records credit cn1 of 81 on inv meant      => refused: amount_minor must be at most 80, which is left of the debt
         3s  clerk records credit cn1 of 30 on inv meant      => REVIEW
             alarm: inv pi_1: charged with another sum than invoiced
         3s  step of inv                                      => Refund 20, pi_1
         4s  hook records refund re_2 of 20 from pi_1 on inv  => PAID
    ");
}

#[test]
fn a_share_that_returns_to_a_cancelled_invoice_was_never_given_away() {
    check(
        "
        from release 5
         0s  op submits inv of 86                             => submitted
         0s  op submits other of 50                           => submitted
         1s  op records transfer t1 of 83 on inv              => PENDING
         2s  op splits t1 on inv to other giving 50           => PAID
         3s  op cancels inv                                   => CANCELLED
         4s  op strikes t1 of other                           => FAILED
         4s  balance of inv                                   => CANCELLED, owed 83, paid 83
    ",
    );
}

#[test]
fn an_upgrade_that_would_raise_the_amount_due_asks_first() {
    let story = |upgrade: &str| {
        format!(
            "
        from release 4 until 4
         0s  op submits inv of 80                             => submitted
         1s  hook records payment pi_1 of 80 on inv           => PAID
         2s  hook records payment pi_2 of 80 on inv           => REVIEW
             alarm: inv pi_2: charged a second time
         3s  hook records refund re_2 from pi_2 on inv        => PAID
         4s  hook records dispute du_2 from pi_2 on inv       => PAID
         5s  op upgrades to 5                                 => done
         {upgrade}"
        )
    };
    check(&story(
        "
         5s  balance of inv                                   => PAID, owed 80, paid 80, disputed 80
         6s  hook records refund re_1 of 1 from pi_1 on inv   => REVIEW
             alarm: inv pi_1: charged with another sum than invoiced
         6s  step of inv                                      => AcceptNewRules 0
         7s  clerk accepts rules on inv                       => FAILED
    ",
    ));
}

#[test]
fn a_late_payment_that_has_gone_back_takes_nothing_from_what_a_cancellation_keeps() {
    check(
        "
        from release 5
         0s  op submits inv of 80                             => submitted
         1s  clerk revokes inv                                => CANCELLED
         4s  op requeues inv                                  => PENDING
         5s  clerk records transfer t2 of 10 on inv           => PENDING
         6s  clerk revokes inv                                => CANCELLED
         7s  clerk records transfer t1 of 130 dated 2s on inv => REVIEW
             alarm: inv t1: charged although cancelled
         8s  clerk records refund re_1 of 130 dated 3s from t1 on inv => CANCELLED
         8s  balance of inv                                   => CANCELLED, owed 10, paid 140, refunded 130
    ",
    );
}

#[test]
fn a_refund_may_have_come_between_the_losses_of_two_disputes() {
    check(
        "
        from release 5
         0s  op submits inv of 60                             => submitted
         1s  clerk records transfer t1 of 80 on inv           => REVIEW
             alarm: inv t1: charged with another sum than invoiced
         2s  clerk records transfer t2 of 20 on inv           => REVIEW
             alarm: inv t2: charged a second time
         5s  clerk records refund re_1 of 50 from t1 on inv   => PAID
         7s  clerk records dispute du_1 of 30 dated 3s from t1 on inv => REVIEW
             alarm: inv t2: charged with another sum than invoiced
         8s  clerk records dispute du_2 of 20 dated 4s from t2 on inv => REVIEW
         8s  step of inv                                      => ExplainRefund 30, re_1
         9s  clerk explains re_1 on inv as gift               => REVIEW
         9s  step of inv                                      => ExplainRefund 40, re_1
        10s  clerk explains re_1 on inv as gift               => REVIEW
        11s  clerk explains re_1 on inv as overpayment        => FAILED
        11s  balance of inv                                   => FAILED, owed 60, paid 50, refunded 50, disputed 50, due 20
    ",
    );
}
