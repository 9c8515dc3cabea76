//! What a provider shows about a payment: open and won disputes, failed refunds, and debits.

use crate::check::check;

/// A story that begins with inv of 80, paid twice: by pi_1 and pi_2.
fn paid_twice(story: &str) {
    check(&format!(
        "
        from release 5
         0s  op submits inv of 80                             => submitted
         1s  hook records payment pi_1 of 80 on inv           => PAID
         2s  hook records payment pi_2 of 80 on inv           => REVIEW
             alarm: inv pi_2: charged a second time
         2s  step of inv                                      => Refund 80, pi_2
         {story}
    "
    ));
}

#[test]
fn no_refund_is_advised_while_any_payment_is_disputed() {
    let opened = "
         3s  hook hears opened du_1 of 80 from pi_1 on inv    => REVIEW
         3s  balance of inv                                   => REVIEW, owed 80, paid 160
         3s  step of inv                                      => AwaitDispute 80, du_1";
    paid_twice(&format!(
        "{opened}
         4s  hook records dispute du_1 from pi_1 on inv       => PAID
    "
    ));
    paid_twice(&format!(
        "{opened}
         4s  hook hears won du_1 from pi_1 on inv             => REVIEW
         5s  hook hears opened du_1 of 80 from pi_1 on inv    => REVIEW
         5s  step of inv                                      => Refund 80, pi_2
    "
    ));
}

#[test]
fn a_debit_is_the_last_payment_to_refund() {
    paid_twice(
        "
         3s  hook hears debit from pi_2 on inv                => REVIEW
         3s  step of inv                                      => Refund 80, pi_1
    ",
    );
}

#[test]
fn a_refunded_debit_that_is_returned_leaves_the_invoice_unpaid() {
    paid_twice("
         3s  hook records refund re_2 from pi_2 on inv        => PAID
         4s  hook records dispute du_2 from pi_2 on inv       => FAILED
         4s  balance of inv                                   => FAILED, owed 80, paid 80, refunded 80, disputed 80, due 80
    ");
}

#[test]
fn a_win_counts_before_and_after_the_loss() {
    paid_twice("
         3s  hook records dispute du_2 from pi_2 on inv       => PAID
         4s  hook hears won du_2 from pi_2 on inv             => REVIEW
             alarm: inv pi_2: charged a second time
         5s  hook hears won du_1 from pi_1 on inv             => REVIEW
         6s  hook records dispute du_1 from pi_1 on inv       => REVIEW
         6s  balance of inv                                   => REVIEW, owed 80, paid 160, to refund 80
         6s  undoable of inv                                  => []
    ");
}

#[test]
fn a_failed_refund_is_to_be_made_again() {
    paid_twice(
        "
         3s  hook records refund re_2 from pi_2 on inv        => PAID
         4s  hook hears returned re_2 from pi_2 on inv        => REVIEW
             alarm: inv pi_2: charged a second time
         5s  hook records refund re_2 from pi_2 on inv        => REVIEW
         5s  step of inv                                      => Refund 80, pi_2
    ",
    );
}

#[test]
fn a_debit_that_was_resolved_as_charged_and_fails_reopens_the_invoice() {
    let running = "
        from release 5
         0s  ana starts inv of 80 with token 1 for 60s lookup => L.1.inv within 3600000 ms
         0s  ana attaches pi_1 to inv with token 1            => attached pi_1";
    check(&format!("{running}
         1s  ana settles inv/1 with token 1 pending 5d        => WAITING
         2s  clerk records transfer pi_1 of 80 on inv         => refused: entry_id must be new: it names the payment of the open attempt
         2s  clerk resolves inv/1 charged pi_1                => PAID
         3s  hook hears failed from pi_1 on inv               => FAILED
         3s  balance of inv                                   => FAILED, owed 80, due 80, closing pi_1
         4s  clerk revokes inv                                => IN_DOUBT
         5s  hook records payment pi_1 of 80 on inv           => REVIEW
             alarm: inv pi_1: charged although cancelled
    "));
    check(&format!("{running}
         1s  ana settles inv/1 with token 1 charged pi_1      => PAID
         3s  hook hears failed from pi_1 on inv               => refused: payment_id must be that of a payment that an operator has resolved
    "));
}

#[test]
fn a_credit_note_also_covers_an_overpayment_that_went_back_twice() {
    check(
        "
        from release 5
         0s  op submits inv of 80                             => submitted
         1s  hook records payment pi_1 of 130 on inv          => REVIEW
             alarm: inv pi_1: charged with another sum than invoiced
         2s  hook records refund re_1 of 50 from pi_1 on inv  => PAID
         3s  hook records dispute du_1 from pi_1 on inv       => FAILED
         4s  clerk records credit cn1 of 130 on inv           => CANCELLED
    ",
    );
}
