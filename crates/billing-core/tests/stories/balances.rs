//! Balances: payments, transfers and credit notes, and the charge of what remains.

use crate::check::{Play, check, check_before_journal};

#[test]
fn two_payments_of_40_pay_an_invoice_of_80() {
    check("
        from release 3
         0s  op submits inv of 80                             => submitted
         5s  hook records payment pi_a of 40 on inv dated 2s  => PENDING
         5s  balance of inv                                   => PENDING, owed 80, paid 40, due 40
         6s  hook records payment pi_b of 40 on inv           => PAID
         6s  balance of inv                                   => PAID, owed 80, paid 80
         6s  entries of inv                                   => payment pi_a 40 at 2s; payment pi_b 40 at 6s
    ");
}

#[test]
fn only_the_remainder_is_charged() {
    check("
        from release 3
         0s  op submits inv of 80                             => submitted
         1s  op records transfer t1 of 30 on inv              => PENDING
         1s  op records credit cn1 of 10 on inv               => PENDING
         2s  ana opens a session for 60s                      => session for 60000 ms
         2s  ana claims 1 as 1 at psp                         => claimed [inv:1 charging 40]
         2s  ana begins inv with token 1                      => refused: wrong terms for invoice inv: amount_minor is 40, not 80
         2s  ana begins inv with token 1 charging 41          => refused: wrong terms for invoice inv: amount_minor is 40, not 41
         2s  ana begins inv with token 1 charging 39          => refused: wrong terms for invoice inv: amount_minor is 40, not 39
         2s  ana begins inv with token 1 charging 40          => L.2.inv within 3600000 ms
         2s  ana begins inv with token 1 charging 80          => refused: wrong terms for invoice inv: amount_minor is 40, not 80
         3s  ana settles inv/2 with token 1 charged pi_1      => PAID
         3s  balance of inv                                   => PAID, owed 70, credited 10, paid 70
         3s  entries of inv                                   => transfer t1 30 at 1s; credit note cn1 10 at 1s; payment pi_1 40 at 3s own
    ");
}

#[test]
fn a_known_id_changes_nothing() {
    check("
        from release 3
         0s  op submits inv of 80                             => submitted
         1s  hook records payment pi_a of 10 on inv           => PENDING
         1s  hook records payment pi_a of 20 on inv           => PENDING
         2s  op records transfer t1 of 30 on inv              => PENDING
         2s  op records transfer t1 of 30 on inv              => PENDING
         2s  op records transfer t1 of 31 on inv              => refused: entry_id must be new: it names a transfer of 0.30 EUR
         2s  op records credit t1 of 30 on inv                => refused: entry_id must be new: it names a transfer of 0.30 EUR
         3s  op records credit cn1 of 40 on inv               => PAID
         3s  op records credit cn1 of 40 on inv               => PAID
         3s  balance of inv                                   => PAID, owed 40, credited 40, paid 40
    ");
}

#[test]
fn a_credit_note_is_at_most_what_is_due_and_a_full_one_cancels() {
    for (releases, struck) in [("3 until 4", "CANCELLED"), ("5", "FAILED")] {
        check(&format!("
        from release {releases}
         0s  op submits inv of 80                             => submitted
         1s  op records credit cn1 of 81 on inv               => refused: amount_minor must be at most 80, which is due
         1s  op records credit cn1 of 8 in USD on inv         => refused: currency must be EUR, that of the invoice
         2s  op records credit cn1 on inv                     => CANCELLED
         2s  op requeues inv                                  => refused: invoice_id must be an invoice on which something is due
         3s  op strikes cn1 of inv                            => {struck}
         3s  op requeues inv                                  => PENDING
         3s  balance of inv                                   => PENDING, owed 80, due 80
    "));
    }
}

#[test]
fn entries_by_hand_need_a_submitted_invoice() {
    check(
        "
        from release 3
         0s  op records transfer t1 of 30 on inv              => refused: invoice inv is not known
         0s  op records credit cn1 of 30 on inv               => refused: invoice inv is not known
         0s  look at inv                                      => nothing
    ",
    );
}

#[test]
fn a_payment_of_an_unknown_invoice_stays_in_review_when_that_is_submitted() {
    check("
        from release 3
         0s  hook records payment pi_a of 80 on inv           => REVIEW
             alarm: inv pi_a: charged although never submitted
         1s  op submits inv of 80                             => submitted
         1s  entries of inv                                   => payment pi_a 80 at 0s in question
         1s  look at inv                                      => REVIEW, charged although never submitted
         2s  op resolves inv/1 charged pi_a                   => PAID
    ");
}

#[test]
fn an_overpayment_is_in_review_until_the_excess_is_refunded() {
    check("
        from release 3
         0s  op submits inv of 80                             => submitted
         1s  op records transfer t1 of 50 on inv              => PENDING
         2s  hook records payment pi_a of 50 on inv           => REVIEW
             alarm: inv pi_a: charged a second time
         2s  balance of inv                                   => REVIEW, owed 80, paid 100, to refund 20
         3s  op resolves inv/2 charged pi_a                   => REVIEW
         3s  op requeues inv                                  => refused: invoice inv has a recorded charge, reference t1
         4s  hook records refund re_1 of 15 from pi_a on inv  => REVIEW
         5s  hook records refund re_2 of 5 from pi_a on inv   => PAID
         5s  balance of inv                                   => PAID, owed 80, paid 100, refunded 20
    ");
}

#[test]
fn a_payment_in_another_currency_pays_nothing() {
    check(
        "
        from release 3
         0s  op submits inv of 80                             => submitted
         1s  hook records payment pi_a of 80 in USD on inv    => REVIEW
             alarm: inv pi_a: charged with another sum than invoiced
         1s  balance of inv                                   => REVIEW, owed 80, due 80
         2s  op strikes pi_a of inv                           => FAILED
    ",
    );
}

#[test]
fn the_holder_that_reports_another_amount_than_its_attempts_causes_a_review() {
    check(
        "
        from release 3
         0s  ana starts inv of 80 with token 1 for 60s lookup => L.1.inv within 3600000 ms
         0s  ana attaches pi_1 to inv with token 1            => attached pi_1
         1s  ana records payment pi_1 of 60 on inv attempt 1 with token 1 => REVIEW
             alarm: inv pi_1: charged with another sum than invoiced
         1s  entries of inv                                   => payment pi_1 60 at 1s own in question
         2s  op resolves inv/1 charged pi_1                   => PAID
         2s  balance of inv                                   => PAID, owed 60, paid 60
    ",
    );
}

#[test]
fn a_payment_under_a_key_of_this_ledger_settles_its_attempt_in_any_state() {
    check("
        from release 3
         0s  ana starts inv of 80 with token 1 for 60s        => L.1.inv within 3600000 ms
         1s  ana settles inv/1 with token 1 declined stolen sole => FAILED
         2s  hook records payment ch_1 of 80 on inv attempt 1 ledger M => refused: idempotency key M.1.inv belongs to another ledger: this one is L
         2s  op records transfer t1 of 80 on inv attempt 1    => refused: idempotency_key must be empty, except for a payment
         2s  hook records payment ch_1 of 80 on inv attempt 1 => PAID
         2s  entries of inv                                   => payment ch_1 80 at 2s own
    ");
}

/// The backup lacks the transfer that had lowered the attempt.
#[test]
fn an_own_part_payment_that_no_attempt_explains_is_in_review_while_something_is_due() {
    check(
        "
        from release 3
         0s  op submits inv of 80                             => submitted
         1s  hook records payment pi_1 of 50 on inv attempt 2 => REVIEW
             alarm: inv pi_1: charged with another sum than invoiced
         2s  op resolves inv/2 charged pi_1                   => REVIEW
         3s  op records transfer t1 of 30 on inv              => PAID
    ",
    );
}

#[test]
fn an_accepted_overpayment_makes_no_more_due_than_the_invoice() {
    check("
        from release 3
         0s  op submits inv of 80                             => submitted
         1s  hook records payment pi_a of 100 on inv          => REVIEW
             alarm: inv pi_a: charged with another sum than invoiced
         2s  op resolves inv/1 charged pi_a                   => PAID
         3s  hook records dispute du_1 of 10 from pi_a on inv => PAID
         4s  hook records dispute du_2 of 30 from pi_a on inv => FAILED
         4s  balance of inv                                   => FAILED, owed 100, paid 60, disputed 40, due 20
    ");
}

#[test]
fn a_transfer_without_an_amount_pays_the_rest_from_every_status() {
    check("
        from release 3
         0s  op submits failed of 80                          => submitted
         0s  op records transfer t0 of 10 on failed           => PENDING
         0s  op strikes t0 of failed                          => PENDING
         1s  op records transfer t1 of 30 on failed           => PENDING
         1s  op marks failed paid by t2                       => PAID
         1s  op marks failed paid by t2                       => PAID
         1s  entries of failed                                => transfer t0 10 at 0s struck; transfer t1 30 at 1s; transfer t2 50 at 1s
         2s  op submits cancelled of 80                       => submitted
         2s  op cancels cancelled                             => CANCELLED
         2s  op records transfer t3 on cancelled              => PAID
         3s  hook records payment pi_a of 30 on unclear       => REVIEW
             alarm: unclear pi_a: charged although never submitted
         3s  op submits unclear of 80                         => submitted
         3s  op records transfer t4 on unclear                => PAID
         3s  entries of unclear                               => payment pi_a 30 at 3s; transfer t4 50 at 3s
    ");
}

#[test]
fn a_cancellation_keeps_the_part_payment_and_gives_up_the_rest() {
    check("
        from release 3
         0s  op submits inv of 80                             => submitted
         1s  op records transfer t1 of 30 on inv              => PENDING
         2s  op cancels inv                                   => CANCELLED
         2s  balance of inv                                   => CANCELLED, owed 30, paid 30
         3s  op requeues inv                                  => PENDING
         3s  balance of inv                                   => PENDING, owed 80, paid 30, due 50
         4s  op revokes inv                                   => CANCELLED
         5s  hook records payment pi_a of 20 on inv           => REVIEW
             alarm: inv pi_a: charged although cancelled
         5s  balance of inv                                   => REVIEW, owed 30, paid 50, to refund 20
    ");
}

const CANCELLED_WITH_33: &str = "
        from release 4
         0s  op submits inv of 86                             => submitted
         1s  hook records payment pi_a of 33 on inv           => PENDING
         2s  op cancels inv                                   => CANCELLED
";

#[test]
fn a_payment_after_a_cancellation_makes_up_for_no_loss_of_an_earlier_one() {
    check(&format!("
        {CANCELLED_WITH_33}
         3s  hook records payment pi_b of 53 on inv           => REVIEW
             alarm: inv pi_b: charged although cancelled
         4s  hook records dispute du_a of 11 from pi_a on inv => REVIEW
         4s  balance of inv                                   => REVIEW, owed 22, paid 75, disputed 11, to refund 53
         5s  hook records dispute du_b of 3 from pi_b on inv  => REVIEW
         5s  balance of inv                                   => REVIEW, owed 22, paid 72, disputed 14, to refund 50
         6s  op strikes du_a of inv                           => REVIEW
         6s  balance of inv                                   => REVIEW, owed 33, paid 83, disputed 3, to refund 50
    "));
}

#[test]
fn a_won_dispute_about_a_kept_payment_is_no_sum_to_refund() {
    check(&format!("
        {CANCELLED_WITH_33}
         3s  hook records dispute du_a of 11 from pi_a on inv => CANCELLED
         3s  balance of inv                                   => CANCELLED, owed 22, paid 22, disputed 11
         4s  op strikes du_a of inv                           => CANCELLED
         4s  balance of inv                                   => CANCELLED, owed 33, paid 33
    "));
}

#[test]
fn a_dispute_that_release_3_has_made_up_for_is_refunded_when_it_is_won() {
    let mut play = Play::new(billing_core::Config::default(), 3, false);
    play.bootstrap();
    play.tell("
         0s  op submits inv of 86                             => submitted
         1s  hook records payment pi_a of 33 on inv           => PENDING
         2s  op cancels inv                                   => CANCELLED
         3s  hook records payment pi_b of 53 on inv           => REVIEW
             alarm: inv pi_b: charged although cancelled
         4s  hook records dispute du_a of 11 from pi_a on inv => REVIEW
         5s  hook records refund re_b of 42 from pi_b on inv  => CANCELLED
         6s  op upgrades to 4                                 => done
         7s  op strikes du_a of inv                           => REVIEW
             alarm: inv pi_b: charged although cancelled
         7s  balance of inv                                   => REVIEW, owed 33, paid 86, refunded 42, to refund 11
    ");
}

#[test]
fn a_second_cancellation_keeps_no_refunded_payment() {
    check(&format!("
        {CANCELLED_WITH_33}
         3s  hook records payment pi_b of 53 on inv           => REVIEW
             alarm: inv pi_b: charged although cancelled
         4s  hook records refund re_b of 53 from pi_b on inv  => CANCELLED
         5s  op requeues inv                                  => PENDING
         6s  op cancels inv                                   => CANCELLED
         7s  hook records payment pi_c of 20 on inv           => REVIEW
             alarm: inv pi_c: charged although cancelled
         8s  hook records dispute du_a of 11 from pi_a on inv => REVIEW
         8s  balance of inv                                   => REVIEW, owed 22, paid 95, refunded 53, disputed 11, to refund 20
    "));
}

#[test]
fn before_journals_a_share_that_returns_to_a_cancelled_invoice_is_to_be_refunded() {
    check_before_journal("
        from release 4
         0s  op submits inv of 86                             => submitted
         0s  op submits other of 50                           => submitted
         1s  op records transfer t1 of 83 on inv              => PENDING
         2s  op splits t1 on inv to other giving 50           => PAID
         3s  op cancels inv                                   => CANCELLED
         3s  hook records dispute du_1 of 11 from t1 on inv   => CANCELLED
         4s  op strikes t1 of other                           => FAILED
             alarm: inv t1: charged although cancelled
         4s  balance of inv                                   => REVIEW, owed 22, paid 72, disputed 11, to refund 50
    ");
}

#[test]
fn a_late_payment_may_be_refunded_from_a_kept_one() {
    let late = format!(
        "
        {CANCELLED_WITH_33}
         3s  hook records payment pi_b of 53 on inv           => REVIEW
             alarm: inv pi_b: charged although cancelled
         4s  hook records refund re_a of 33 from pi_a on inv  => REVIEW
    "
    );
    check(&format!("
        {late}
         5s  hook records dispute du_b of 20 from pi_b on inv => CANCELLED
         6s  op strikes du_b of inv                           => REVIEW
             alarm: inv pi_b: charged although cancelled
         6s  balance of inv                                   => REVIEW, owed 33, paid 86, refunded 33, to refund 20
    "));
    check_before_journal(&format!("
        {late}
         5s  hook records dispute du_a from pi_a on inv       => REVIEW
         5s  balance of inv                                   => REVIEW, owed 33, paid 53, disputed 33, to refund 20
    "));
}

#[test]
fn before_journals_a_kept_payment_that_was_recorded_twice_stays_kept() {
    check_before_journal(&format!(
        "
        {CANCELLED_WITH_33}
         3s  op records transfer t1 of 33 on inv              => REVIEW
             alarm: inv t1: charged although cancelled
         4s  op strikes pi_a of inv                           => CANCELLED
         4s  balance of inv                                   => CANCELLED, owed 33, paid 33
         5s  hook records dispute du_a of 11 from pi_a on inv => CANCELLED
    "
    ));
}

#[test]
fn a_partly_paid_invoice_can_be_postponed_and_retried_but_not_corrected() {
    check("
        from release 3
         0s  op submits inv of 80                             => submitted
         1s  op records transfer t1 of 30 on inv              => PENDING
         1s  op corrects inv of 20                            => refused: invoice inv was submitted with amount_minor 80, not 20; only its owner can correct it, under the same id
         2s  ana acquires inv for 60s                         => token 1
         2s  ana postpones inv with token 1 until 1h          => PENDING
         3s  op retries inv                                   => PENDING
         3s  look at inv                                      => PENDING, because no payment method
    ");
}

#[test]
fn an_outside_payment_ends_the_lease_only_if_it_closes_the_invoice() {
    check(
        "
        from release 3
         0s  op submits inv of 80                             => submitted
         0s  ana acquires inv for 60s                         => token 1
         1s  ana records payment pi_a of 30 on inv with token 1 => PROCESSING
         2s  ana records payment pi_b of 50 on inv with token 1 => PAID
         2s  look at inv                                      => PAID
    ",
    );
}
