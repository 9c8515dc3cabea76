//! A payment that names the invoice, and that another customer of the provider has made.

use crate::check::check;

/// A story in which ana owes 80 for inv, and cus_ben has paid 30 that name it.
fn asked(story: &str) {
    check(&format!(
        "
        from release 5
         0s  op submits inv of 80 to ana                              => submitted
         1s  hook records payment pi_1 of 30 on inv paid-by cus_ben   => REVIEW
         {story}
    "
    ));
}

#[test]
fn it_counts_for_nothing_and_stops_the_invoice_until_an_operator_answers() {
    asked("
         1s  balance of inv                                           => REVIEW, owed 80, due 80
         1s  step of inv                                              => ConfirmOrStrike 30, pi_1
         2s  old records payment pi_1 of 30 on inv                    => REVIEW
         2s  op requeues inv                                          => refused: invoice_id must be an invoice on which something is due
         3s  clerk resolves inv/1 charged pi_1                        => PENDING
         3s  balance of inv                                           => PENDING, owed 80, paid 30, due 50
         4s  hook records payment pi_1 of 30 on inv paid-by cus_ben   => PENDING
    ");
}

#[test]
fn after_its_strike_the_whole_debt_is_collected_and_it_never_comes_back() {
    asked("
         2s  clerk strikes pi_1 of inv                                => PENDING
         2s  look at inv                                              => PENDING
         3s  hook records payment pi_1 of 30 on inv paid-by cus_ben   => PENDING
         3s  hook records payment pi_1 of 30 on inv paid-by cus_ben alias ana => PENDING
         3s  old records payment pi_1 of 30 on inv                    => PENDING
         3s  hook records dispute du_1 of 30 from pi_1 on inv         => PENDING
         3s  clerk resolves inv/1 charged pi_1                        => refused: reference must be that of a payment which is not struck: undo its strike
         4s  balance of inv                                           => PENDING, owed 80, due 80
         5s  ana acquires inv for 60s                                 => token 1
         5s  ana begins inv with token 1 charging 80                  => L.2.inv within 3600000 ms
         5s  ana settles inv/2 with token 1 charged pi_2              => PAID
    ");
}

#[test]
fn both_answers_can_be_undone() {
    asked(
        "
         2s  clerk strikes pi_1 of inv                                => PENDING
         2s  undoable of inv                                          => [3 strike pi_1]
         3s  clerk undoes 3 on inv                                    => REVIEW
         4s  clerk resolves inv/1 charged pi_1                        => PENDING
         4s  undoable of inv                                          => [5 answer pi_1]
         5s  clerk undoes 5 on inv                                    => REVIEW
         5s  balance of inv                                           => REVIEW, owed 80, due 80
    ",
    );
}

#[test]
fn a_confirmed_payment_brings_the_dispute_that_came_meanwhile() {
    asked("
         2s  hook records dispute du_1 of 10 from pi_1 on inv         => REVIEW
         3s  clerk resolves inv/1 charged pi_1                        => PENDING
         3s  balance of inv                                           => PENDING, owed 80, paid 20, disputed 10, due 60
    ");
}

#[test]
fn the_question_ends_when_its_customer_turns_out_to_be_the_payer() {
    for proof in [
        "hook records payment pi_1 of 30 on inv paid-by cus_ben alias ana => PENDING",
        "op states inv of 80 to cus_ben late formerly ana => corrected",
    ] {
        asked(&format!("
         2s  {proof}
         2s  balance of inv                                           => PENDING, owed 80, paid 30, due 50
        "));
    }
}

#[test]
fn a_payment_by_a_present_or_former_payer_counts_at_once() {
    check(
        "
        from release 5
         0s  op submits inv of 80 to cus_ana                          => submitted
         0s  op states inv of 80 to ben formerly cus_ana              => corrected
         1s  hook records payment pi_1 of 30 on inv paid-by cus_ana   => PENDING
         2s  hook records payment pi_2 of 50 on inv paid-by cus_ben alias ben => PAID
         3s  hook records payment pi_2 of 50 on inv paid-by cus_ben   => PAID
    ",
    );
}

#[test]
fn after_the_invoice_is_paid_it_is_no_overpayment_and_raises_no_alarm() {
    check(
        "
        from release 5
         0s  op submits inv of 80 to ana                              => submitted
         0s  op submits next of 30 to ana                             => submitted
         1s  hook records payment pi_1 of 80 on inv                   => PAID
         2s  hook records payment pi_2 of 30 on inv paid-by cus_ben   => REVIEW
         2s  balance of inv                                           => REVIEW, owed 80, paid 80
         2s  look at next                                             => PENDING
         3s  clerk resolves inv/1 charged pi_1                        => REVIEW
         3s  clerk strikes pi_2 of inv                                => PAID
    ",
    );
}

#[test]
fn a_payment_that_was_recorded_without_its_customer_can_come_into_question() {
    check(
        "
        from release 4
         0s  op submits inv of 80 to ana                              => submitted
         1s  old records payment pi_1 of 80 on inv                    => PAID
         1s  op upgrades to 5                                         => done
         2s  fix records payment pi_1 of 80 on inv paid-by cus_ben    => REVIEW
         2s  balance of inv                                           => REVIEW, owed 80, due 80
         3s  clerk strikes pi_1 of inv                                => PENDING
    ",
    );
}

#[test]
fn before_its_debt_it_waits_and_the_statement_decides() {
    for (customer, balance) in [
        ("cus_ben", "PENDING, owed 80, paid 30, due 50"),
        ("ben", "PENDING, owed 80, paid 30, due 50"),
        ("ana", "REVIEW, owed 80, due 80"),
    ] {
        check(&format!(
            "
        from release 5
         0s  hook records payment pi_1 of 30 on inv paid-by cus_ben alias ben => WAITING
         1s  op submits inv of 80 to {customer}                       => submitted
         1s  balance of inv                                           => {balance}
        "
        ));
    }
}

#[test]
fn a_row_that_lists_it_has_answered() {
    check("
        from release 5
         0s  db reports inv of 80                                     => submitted
         1s  hook records payment pi_1 of 30 on inv paid-by cus_ben   => REVIEW
         2s  db reports inv of 50 remainder counting pi_1             => corrected
         2s  balance of inv                                           => PENDING, owed 80, paid 30, due 50
    ");
}

#[test]
fn the_other_invoices_that_it_lists_wait_for_the_answer() {
    check(
        "
        from release 5
         0s  op submits a of 80 to ana                                => submitted
         0s  op submits b of 50 to ana                                => submitted
         1s  hook records payment pi_1 of 130 on a listing b paid-by cus_ben => REVIEW
         1s  step of a                                                => ConfirmOrStrike 130, pi_1
         1s  step of b                                                => TakeShare 50, pi_1, a
         2s  clerk strikes pi_1 of a                                  => REVIEW
         2s  look at a                                                => PENDING
         2s  look at b                                                => PENDING
    ",
    );
}

#[test]
fn it_withdraws_the_open_attempt_and_a_job_gets_the_next_after_the_strike() {
    check(
        "
        from release 5
         0s  app requests inv of 80 by pm_1 alone                     => submitted
         0s  ana acquires inv for 60s                                 => token 1
         0s  ana begins inv with token 1 print order: charging 80     => L.1.inv within 3600000 ms
         0s  ana attaches pi_1 to inv with token 1                    => attached pi_1
         1s  hook records payment pi_2 of 80 on inv paid-by cus_ben   => CHARGING
         2s  ana settles inv/1 with token 1 cancelled pi_1            => REVIEW
         2s  app requests inv of 80 by pm_1 alone                     => unchanged
         3s  clerk strikes pi_2 of inv                                => FAILED
         4s  app requests inv of 80 by pm_1 alone                     => submitted
    ",
    );
}
