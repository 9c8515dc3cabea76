//! The questions about the changes that a restore may have lost.

use crate::check::check;

/// A story that begins after an attempt for 80 was declined. Its object pi_1 can still be paid.
fn declined(story: &str) {
    check(&format!(
        "from release 5
         0s  ana starts inv of 80 with token 1 for 60s    => L.1.inv within 3600000 ms
         0s  ana attaches pi_1 to inv with token 1        => attached pi_1
         0s  ana settles inv/1 with token 1 declined poor sole waits 60s because funds => PENDING
         {story}"
    ));
}

#[test]
fn a_cancelled_object_stops_the_invoice_until_a_person_names_the_amount() {
    declined("
         1s  fix sees pi_1 cancelled on inv               => REVIEW
         1s  step of inv                                  => CheckLostChange 80, pi_1
         1s  case of inv                                  => question
         2s  op submits inv of 80                         => unchanged
         2s  op requeues inv                              => refused: invoice_id must be that of an invoice without a question about a restore: answer that first
         3s  op records transfer t1 of 30 on inv          => REVIEW
         4s  clerk accepts due of 80 on inv               => refused: amount_minor must be 50, which is open by the ledger: record what differs first
         4s  clerk accepts due of 50 on inv               => PENDING
         4s  clerk accepts due of 50 on inv               => PENDING
         5s  fix sees pi_1 cancelled on inv               => PENDING
         5s  case of inv                                  => tried at 60s
         6s  clerk undoes 3 on inv                        => REVIEW
    ");
}

#[test]
fn a_repeat_that_leaves_nothing_due_needs_no_answer() {
    for (repeat, status) in [
        ("marks inv paid by t2", "PAID"),
        ("cancels inv", "CANCELLED"),
    ] {
        declined(&format!(
            "
         1s  op records transfer t1 of 30 on inv          => PENDING
         2s  fix sees pi_1 cancelled on inv               => REVIEW
         3s  op {repeat}                                  => {status}
         3s  step of inv                                  => none
        "
        ));
    }
}

#[test]
fn the_undo_of_a_wrong_repeat_asks_again() {
    declined(
        "
         1s  fix sees pi_1 cancelled on inv               => REVIEW
         2s  clerk records transfer t1 of 80 on inv       => PAID
         3s  clerk undoes 2 on inv                        => REVIEW
         3s  step of inv                                  => CheckLostChange 80, pi_1
    ",
    );
}

#[test]
fn a_later_decline_proves_only_a_debt_that_needs_no_correction() {
    declined(
        "
         1s  fix sees pi_2 unpaid of 80 on inv            => PENDING
         2s  fix sees pi_3 unpaid of 50 to ben on inv     => REVIEW
         3s  op states inv of 50 late                     => corrected
         3s  step of inv                                  => CheckLostChange 50, pi_3
         4s  op states inv of 50 to ben late formerly cus-1 => corrected
         4s  step of inv                                  => CheckLostChange 50, pi_3
         5s  clerk accepts due of 50 on inv               => PENDING
    ",
    );
}

#[test]
fn a_decline_for_another_customer_proves_nothing() {
    declined(
        "
         1s  fix sees pi_2 unpaid of 80 to ben on inv     => REVIEW
    ",
    );
}

#[test]
fn a_new_transfer_is_not_taken_for_the_lost_one() {
    declined(
        "
         1s  fix sees pi_2 unpaid of 50 on inv            => REVIEW
         2s  op records transfer t2 of 30 on inv         => REVIEW
         2s  step of inv                                  => CheckLostChange 50, pi_2
         3s  op records transfer t1 of 30 on inv        => REVIEW
         4s  clerk accepts due of 20 on inv               => PENDING
    ",
    );
}

#[test]
fn a_change_that_comes_before_the_sign_may_be_new_too() {
    for (change, reply) in [
        ("records transfer t1 of 30 on inv", "PENDING"),
        ("states inv of 50 late", "corrected"),
    ] {
        declined(&format!(
            "
         1s  op {change}                                  => {reply}
         2s  fix sees pi_2 unpaid of 50 on inv            => REVIEW
        "
        ));
    }
}

#[test]
fn an_invoice_that_the_backup_lacks_waits_for_its_debt() {
    check(
        "
        from release 5
         0s  fix sees pi_1 unpaid of 80 on same           => WAITING
         0s  step of same                                 => StateDebt 0
         0s  case of same                                 => question
         1s  app requests same of 80 by pm_1              => submitted
         1s  step of same                                 => none
         2s  fix sees pi_2 unpaid of 50 on lower          => WAITING
         3s  app requests lower of 80 by pm_1             => unchanged
         3s  app requests lower of 80 by pm_1             => unchanged
         3s  step of lower                                => CheckLostChange 80, pi_2
         4s  app records credit c1 of 30 on lower         => REVIEW
         4s  clerk accepts due of 50 on lower             => PENDING
         5s  fix sees pi_3 cancelled on gone              => WAITING
         6s  op cancels gone                              => CANCELLED
    ",
    );
}

#[test]
fn a_workers_scan_ends_no_question() {
    check(
        "
        from release 5
         0s  db reports open of 80                        => submitted
         0s  db reports lower of 80                       => submitted
         1s  fix sees pi_1 cancelled on open              => REVIEW
         1s  fix sees pi_2 unpaid of 50 on lower          => REVIEW
         2s  db reports open of 50                        => corrected
         2s  step of open                                 => CheckLostChange 50, pi_1
         2s  db reports lower of 50                       => corrected
         2s  step of lower                                => CheckLostChange 50, pi_2
    ",
    );
}

#[test]
fn an_unrecorded_payment_holds_its_invoice_until_it_is_recorded() {
    check(
        "
        from release 5
         0s  app states inv of 80                         => submitted
         1s  fix sees pi_2 unsettled on inv               => REVIEW
         2s  app states inv of 80 to ben replacing 1 formerly cus-1 => corrected
         2s  step of inv                                  => CheckLostChange 80, pi_2
         3s  fix records payment pi_2 of 80 on inv attempt 2 => PAID
         4s  hook records dispute du_1 from pi_2 on inv   => FAILED
    ",
    );
}

#[test]
fn a_rows_gap_is_a_question_and_a_late_fee_is_collected() {
    check(
        "
        from release 5
         0s  fix records payment pi_1 of 57 on inv attempt 1 awaiting anyone => WAITING
         1s  db reports inv of 103                        => submitted
             alarm: inv pi_1: charged with another sum than invoiced
         1s  balance of inv                               => REVIEW, owed 103, paid 57, gap 46
         1s  step of inv                                  => RecordLostEntries 46, pi_1
         2s  clerk accepts due of 46 on inv               => PENDING
         2s  balance of inv                               => PENDING, owed 103, paid 57, due 46
    ",
    );
}

#[test]
fn the_rest_of_a_paid_invoices_gap_is_owed_by_an_operators_word() {
    check(
        "
        from release 5
         0s  fix records payment pi_1 of 50 on inv attempt 1 awaiting anyone => WAITING
         1s  op submits inv of 85                         => submitted
         2s  op records transfer t1 of 30 on inv          => PAID
         3s  clerk accepts due of 5 on inv                => PENDING
         3s  balance of inv                               => PENDING, owed 85, paid 80, due 5
         4s  clerk undoes 4 on inv                        => PAID
         4s  step of inv                                  => RecordLostEntries 5
    ",
    );
}

#[test]
fn a_short_payment_of_a_known_invoice_has_the_same_answer() {
    check(
        "
        from release 5
         0s  op submits inv of 80                         => submitted
         1s  fix records payment pi_1 of 60 on inv attempt 2 => REVIEW
             alarm: inv pi_1: charged with another sum than invoiced
         1s  step of inv                                  => RecordLostEntries 20, pi_1
         2s  clerk accepts due of 20 on inv               => PENDING
    ",
    );
}
