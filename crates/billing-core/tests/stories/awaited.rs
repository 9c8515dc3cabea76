//! Money, holds and cancellations that come before their debt.

use crate::check::check;

#[test]
fn a_transfer_and_a_credit_note_wait_for_their_invoice() {
    check("
        from release 4
         0s  op records transfer t1 of 30 on inv                  => refused: invoice inv is not known
         0s  app records transfer t1 of 30 on inv awaiting app    => WAITING
         0s  app records credit c1 of 10 on inv awaiting app      => WAITING
         0s  step of inv                                          => StateDebt 0
         1s  app requests inv of 80 by pm_1                       => submitted
         1s  balance of inv                                       => PENDING, owed 70, credited 10, paid 30, due 40
         2s  app records transfer t2 on all awaiting app          => WAITING
         2s  app records credit c2 of 10 on all awaiting app      => WAITING
         3s  app requests all of 80 by pm_1                       => unchanged
         3s  balance of all                                       => PAID, owed 70, credited 10, paid 70
    ");
}

#[test]
fn another_owners_statement_is_a_question_and_a_confirmation_forgives_nothing() {
    check("
        from release 4
         0s  app records transfer t1 of 30 on inv awaiting app    => WAITING
         1s  op submits inv of 80                                 => submitted
             alarm: inv t1: charged although never submitted
         1s  step of inv                                          => ConfirmOrStrike 30, t1
         2s  op resolves inv/1 charged t1                         => PENDING
         2s  balance of inv                                       => PENDING, owed 80, paid 30, due 50
    ");
}

#[test]
fn a_gap_is_never_charged_and_a_repeated_transfer_fills_it() {
    check("
        from release 4
         0s  fix records payment pi_1 of 6 on inv attempt 2 awaiting anyone => WAITING
         1s  app requests inv of 10 by pm_1                       => unchanged
         1s  balance of inv                                       => PAID, owed 10, paid 6, gap 4
         1s  step of inv                                          => RecordLostEntries 4
         2s  app records transfer t1 of 3 on inv awaiting app     => PAID
         3s  hook records dispute du_1 from pi_1 on inv           => FAILED
         3s  balance of inv                                       => FAILED, owed 10, paid 3, disputed 6, due 6, gap 1
         4s  op marks inv paid by t2                              => PAID
         5s  op records credit c1 on inv                          => PAID
         5s  step of inv                                          => none
    ");
}

#[test]
fn a_lost_payment_that_has_gone_back_waits_for_an_operator() {
    check("
        from release 4
         0s  fix records payment pi_1 of 6 on inv attempt 1 losing 6 awaiting anyone => WAITING
         1s  app requests inv of 10 by pm_1                       => unchanged
         1s  balance of inv                                       => FAILED, owed 10, disputed 6, due 6, gap 4
    ");
}

#[test]
fn a_lost_correction_is_asked_for_and_nothing_is_refunded() {
    check(
        "
        from release 4
         0s  app states inv of 80                                 => submitted
         1s  fix records payment pi_1 of 85 on inv attempt 2      => REVIEW
             alarm: inv pi_1: charged with another sum than invoiced
         1s  balance of inv                                       => REVIEW, owed 80, paid 85
         1s  step of inv                                          => StateDebt 85, pi_1
         2s  app states inv of 85 replacing 1                     => corrected
         2s  look at inv                                          => PAID
    ",
    );
}

#[test]
fn a_returned_debit_before_our_last_payment_does_not_hide_the_gap() {
    check("
        from release 4
         9s  fix records payment pi_1 of 60 on inv attempt 1 dated 1s awaiting anyone => WAITING
         9s  fix records dispute du_1 from pi_1 on inv dated 2s => WAITING
         9s  fix records payment pi_2 of 60 on inv attempt 2 dated 3s => WAITING
         9s  op submits inv of 80                             => submitted
         9s  balance of inv                                   => PAID, owed 80, paid 60, disputed 60, gap 20
    ");
}

#[test]
fn a_row_that_was_not_due_yet_is_not_paid_by_a_lost_payment() {
    check(
        "
        from release 4
         9s  fix records payment pi_1 of 80 on inv attempt 1 dated 1s awaiting anyone => WAITING
         9s  db reports inv of 80 due 8s                      => submitted
             alarm: inv pi_1: charged although never submitted
         9s  step of inv                                      => ConfirmOrStrike 80, pi_1
    ",
    );
}

#[test]
fn an_excess_after_a_restore_is_refunded_once_the_owner_confirms_the_debt() {
    check(
        "
        from release 4
         0s  app states inv of 80                             => submitted
         0s  app records transfer t1 of 30 on inv             => PENDING
         1s  fix records payment pi_1 of 55 on inv attempt 2  => REVIEW
             alarm: inv pi_1: charged with another sum than invoiced
         2s  app states inv of 80                             => unchanged
         2s  step of inv                                      => StateDebt 55, pi_1
         3s  app states inv of 80 replacing 1                 => unchanged
         3s  step of inv                                      => Refund 5, pi_1
    ",
    );
}

#[test]
fn a_cancellation_and_a_hold_outlast_the_first_statement() {
    check("
        from release 4
         0s  app revokes old even if unknown                      => CANCELLED
         1s  app requests old by pm_1                             => unchanged
         1s  look at old                                          => CANCELLED
         2s  fix acquires inv for 60s                             => token 1
         2s  fix holds inv with token 1 until 60s                 => WAITING
         3s  app requests inv by pm_1                             => unchanged
         3s  app requests inv by pm_1                             => refused: invoice inv is not due for another 59000 ms
         4s  fix retries inv if it waits                          => PENDING
         4s  app requests inv by pm_1                             => submitted
    ");
}

#[test]
fn a_debt_may_name_the_customer_of_an_early_entry_by_either_id() {
    for (customer, step) in [
        ("42", "none"),
        ("cus_a", "none"),
        ("43", "ConfirmOrStrike 30, c1"),
    ] {
        check(&format!(
            "
        from release 4
         0s  op records credit c1 of 30 on inv awaiting anyone to 42 alias cus_a => WAITING
         1s  app states inv of 80 to {customer}                   => submitted
         1s  step of inv                                          => {step}
        "
        ));
    }
}

#[test]
fn until_charges_are_allowed_a_correction_of_the_lost_log_reaches_a_paid_invoice() {
    check("
        from release 4
         0s  app states inv of 80                                 => submitted
         0s  app states other of 80                               => submitted
         0s  app states third of 80                               => submitted
         1s  op restores                                          => restored L
         2s  fix records payment pi_3 of 80 on third attempt 1    => PAID
         2s  app states third of 85 replacing 1                   => corrected
         2s  step of third                                        => RecordLostEntries 5
         2s  fix records payment pi_1 of 80 on inv attempt 1      => PAID
         2s  fix records payment pi_2 of 80 on other attempt 1    => PAID
         3s  app states inv of 50 replacing 1                     => corrected
             alarm: inv pi_1: charged with another sum than invoiced
         3s  step of inv                                          => Refund 30, pi_1
         3s  app states inv of 50 to ben replacing 2 formerly cus-1 => corrected
         4s  op allows charges                                    => done
         5s  app states other of 50 replacing 1                   => refused: invoice other is paid already, reference pi_2
    ");
}
