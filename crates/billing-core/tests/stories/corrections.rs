//! Corrections by workers and operators, and declines with the provider's message and a schedule.

use crate::check::check;

#[test]
fn an_invoice_is_corrected_until_its_first_attempt() {
    check("
         0s  op corrects inv-1 of 500 due 1h          => submitted
         0s  op corrects inv-1 of 500 due 1h          => unchanged
         1s  op corrects inv-1 of 50 due 1s           => corrected
         1s  op corrects inv-1 of 50                  => unchanged
         1s  op corrects inv-1 of 50 priority 7       => corrected
         1s  op corrects inv-1 of 50 to other         => refused: invoice inv-1 was submitted with customer_id cus-1, not other; only its owner can correct it, under the same id
         2s  ana acquires inv-1 for 60s               => token 1
         2s  op corrects inv-1 of 70                  => refused: invoice inv-1 is held by ana for another 60000 ms
         2s  ana begins inv-1 with token 1            => L.1.inv-1 within 3600000 ms
         3s  op corrects inv-1 of 70                  => refused: invoice inv-1 was submitted with amount_minor 50, not 70; only its owner can correct it, under the same id
         3s  op corrects inv-1 of 50 due 2s           => refused: invoice inv-1 was submitted with due_at 1790000001000, not 1790000002000; only its owner can correct it, under the same id
         3s  op corrects inv-1 of 50 priority 9       => unchanged
    ");
}

#[test]
fn a_cancelled_invoice_is_corrected_and_stays_cancelled() {
    check(
        "
         0s  op corrects inv-1 of 10000 => submitted
         1s  op cancels inv-1           => CANCELLED
         2s  op corrects inv-1 of 1000  => corrected
         2s  look at inv-1              => CANCELLED
         3s  op requeues inv-1          => PENDING
    ",
    );
}

#[test]
fn a_postponed_invoice_waits_and_uses_no_attempt() {
    check("
         0s  op submits inv-1                         => submitted
         0s  ana opens a session for 60s              => session for 60000 ms
         0s  ana acquires inv-1 as 1                  => token 1
         1s  ana postpones inv-1 with token 1 until 1h  => PENDING
         1s  look at inv-1                            => PENDING, next try in 3600000 ms, because no payment method
         1s  ana postpones inv-1 with token 1 until 1h  => refused: the lease on inv-1 with token 1 has ended
        10s  op retries inv-1                         => PENDING
        10s  ana claims 1 as 2                        => claimed [inv-1:2]
        10s  ana begins inv-1 with token 2            => L.1.inv-1 within 3600000 ms
        11s  ana postpones inv-1 with token 2 until 1h  => refused: attempt 1 of invoice inv-1 is still open
        12s  ana settles inv-1/1 with token 2 charged pi_1 => PAID
        12s  look at inv-1                            => PAID
        12s  op retries inv-1                         => refused: invoice inv-1 is paid already, reference pi_1
    ");
}

#[test]
fn the_gates_schedule_decides_when_a_declined_invoice_is_tried_again() {
    check("
         0s  ana starts inv-1 with token 1 for 60s    => L.1.inv-1 within 3600000 ms
         1s  ana settles inv-1/1 with token 1 declined no_funds sole waits 1d/3d => PENDING
         1s  look at inv-1                            => PENDING, next try in 86400000 ms, because the bank said so
        25h  ana acquires inv-1 for 60s               => token 2
        25h  ana begins inv-1 with token 2            => L.2.inv-1 within 3600000 ms
        25h  ana settles inv-1/2 with token 2 declined no_funds sole waits 1d/3d => PENDING
        25h  look at inv-1                            => PENDING, next try in 259200000 ms, because the bank said so
         5d  ana acquires inv-1 for 60s               => token 3
         5d  ana begins inv-1 with token 3            => L.3.inv-1 within 3600000 ms
         5d  ana settles inv-1/3 with token 3 declined no_funds sole waits 1d/3d => FAILED
         6d  op retries inv-1                         => PENDING
    ");
}

#[test]
fn a_request_that_the_provider_did_not_process_uses_no_attempt() {
    check("
         0s  ana starts inv-1 with token 1 for 60s    => L.1.inv-1 within 3600000 ms
         1s  ana settles inv-1/1 with token 1 declined rate_limit unmade uncounted 30s => PENDING
        31s  ana acquires inv-1 for 60s               => token 2
        31s  ana begins inv-1 with token 2            => L.2.inv-1 within 3600000 ms
        32s  ana settles inv-1/2 with token 2 declined no_funds unmade waits 1h => PENDING
        32s  look at inv-1                            => PENDING, next try in 3600000 ms, because the bank said so
    ");
}

/// The first holder may have sent a request too. The refusal of the second one says nothing about
/// it.
#[test]
fn an_unprocessed_request_of_a_second_holder_leaves_the_attempt_open() {
    check("
         0s  ana starts inv-1 with token 1 for 5s     => L.1.inv-1 within 3600000 ms
         9s  ben acquires inv-1 for 60s               => token 2, attempt 1 Open
        10s  ben begins inv-1 with token 2            => L.1.inv-1 within 3590000 ms, taken over
        10s  ben settles inv-1/1 with token 2 declined rate_limit sole uncounted 30s => IN_DOUBT
        10s  look at inv-1                            => IN_DOUBT, attempt 1 Open, next try in 2000 ms, because the bank said so
    ");
}

/// If the provider charges only through a recorded object and none could be created, no holder has
/// charged the customer.
#[test]
fn without_a_recorded_object_a_refusal_ends_an_attempt_that_was_taken_over() {
    check("
         0s  ana starts inv-1 with token 1 for 5s     => L.1.inv-1 within 3600000 ms
         9s  ben acquires inv-1 for 60s               => token 2, attempt 1 Open
        10s  ben begins inv-1 with token 2            => L.1.inv-1 within 3590000 ms, taken over
        10s  ben settles inv-1/1 with token 2 declined amount_too_small unmade waits never => FAILED
        10s  op retries inv-1                         => PENDING
        11s  ben acquires inv-1 for 60s               => token 3
        11s  ben begins inv-1 with token 3            => L.2.inv-1 within 3600000 ms
        11s  ben attaches pi_1 to inv-1 with token 3  => attached pi_1
        12s  ben settles inv-1/2 with token 3 declined amount_too_small unmade waits never => IN_DOUBT
    ");
}

#[test]
fn an_invoice_that_was_paid_another_way_is_never_charged() {
    check("
         0s  op submits inv-1                         => submitted
         0s  ana acquires inv-1 for 60s               => token 1
         1s  op marks inv-1 paid by transfer-4711     => PAID
         1s  op marks inv-1 paid by transfer-4711     => PAID
         1s  op marks inv-1 paid by transfer-4712     => refused: invoice inv-1 is paid already, reference transfer-4711
         1s  ana begins inv-1 with token 1            => refused: invoice inv-1 is paid already, reference transfer-4711
         2s  ana starts inv-2 with token 2 for 60s    => L.1.inv-2 within 3600000 ms
         2s  op marks inv-2 paid by transfer-4712     => refused: attempt 1 of invoice inv-2 is still open
    ");
}

#[test]
fn a_payment_that_does_not_count_is_struck_and_stays_struck() {
    check("
         0s  ana starts inv-1 with token 1 for 60s    => L.1.inv-1 within 3600000 ms
         0s  ana attaches pi_1 to inv-1 with token 1  => attached pi_1
         1s  ana settles inv-1/1 with token 1 charged pi_1 => PAID
         2s  hook settles inv-1/1 charged pi_2        => REVIEW
             alarm: inv-1 pi_2: charged a second time
         3s  op strikes pi_9 of inv-1                 => refused: reference must be that of a payment which is recorded for the invoice
         3s  op strikes pi_2 of inv-1                 => PAID
         3s  op strikes pi_2 of inv-1                 => PAID
         4s  hook settles inv-1/1 charged pi_2        => PAID
         5s  op strikes pi_1 of inv-1                 => FAILED
         6s  op requeues inv-1                        => PENDING
         6s  ana acquires inv-1 for 60s               => token 2
         6s  ana begins inv-1 with token 2            => L.2.inv-1 within 3600000 ms
         6s  ana attaches pi_3 to inv-1 with token 2  => attached pi_3
         7s  ana settles inv-1/2 with token 2 charged pi_3 => PAID
    ");
}

#[test]
fn an_operator_can_end_every_review() {
    check("
         0s  op submits late                          => submitted
         0s  op cancels late                          => CANCELLED
         1s  hook settles late/1 charged pi_1         => REVIEW
             alarm: late pi_1: charged although cancelled
         2s  op strikes pi_1 of late                  => CANCELLED
         3s  hook settles unknown/1 charged pi_2      => REVIEW
             alarm: unknown pi_2: charged although never submitted
         4s  op strikes pi_2 of unknown               => FAILED
         5s  ana starts other of 500 with token 1 for 60s => L.1.other within 3600000 ms
         6s  ana settles other/1 with token 1 charged pi_3 of 700 => REVIEW
             alarm: other pi_3: charged with another sum than invoiced
         7s  op resolves other/1 charged pi_3         => PAID
         8s  ana starts twice with token 2 for 60s    => L.1.twice within 3600000 ms
         9s  ana settles twice/1 with token 2 charged pi_4 of 500 => PAID
         9s  hook settles twice/2 charged pi_5 of 600 => REVIEW
             alarm: twice pi_5: charged a second time
        10s  op strikes pi_4 of twice                 => REVIEW
        10s  op resolves twice/2 charged pi_5         => PAID
        11s  ana starts silent with token 3 for 60s valid 1s flight 1s => L.1.silent within 1000 ms
       100s  tick                                     => done
       100s  look at silent                           => REVIEW, attempt 1 Open, no answer, and the provider cannot be asked, next try in 1000 ms
       100s  op resolves silent/1 not charged         => FAILED
    ");
}

#[test]
fn an_invoice_is_cancelled_once_its_payment_is_cancelled_at_the_provider() {
    check("
         0s  ana starts inv-1 with token 1 for 60s lookup => L.1.inv-1 within 3600000 ms
         0s  ana attaches pi_1 to inv-1 with token 1  => attached pi_1
         1s  ana settles inv-1/1 with token 1 pending 1d => WAITING
         2s  op cancels inv-1                         => refused: attempt 1 of invoice inv-1 is still open
         2s  op revokes inv-1                         => IN_DOUBT
         2s  op revokes inv-1                         => IN_DOUBT
         2s  look at inv-1                            => IN_DOUBT, attempt 1 Withdrawn
         3s  ben opens a session for 60s              => session for 60000 ms
         3s  ben claims 1 as 1                        => claimed [inv-1:2]
         3s  ben begins inv-1 with token 2 lookup     => refused: attempt 1 of invoice inv-1 is closing: a look-up counts in 3657001 ms
         4s  ben settles inv-1/1 with token 2 cancelled pi_1 => CANCELLED
    ");
}

#[test]
fn before_balances_a_charge_that_beats_the_withdrawal_pays_the_invoice() {
    check(
        "
        until release 2
         0s  op submits inv-1                         => submitted
         0s  ana acquires inv-1 for 60s               => token 1
         0s  ana begins inv-1 with token 1            => L.1.inv-1 within 3600000 ms
         0s  ana attaches pi_1 to inv-1 with token 1  => attached pi_1
         1s  op revokes inv-1                         => CHARGING
         2s  ana settles inv-1/1 with token 1 charged pi_1 => PAID
    ",
    );
}

#[test]
fn a_withdrawn_invoice_without_an_object_is_cancelled_by_a_final_decline() {
    check(
        "
         3s  ana starts inv-2 with token 1 for 60s    => L.1.inv-2 within 3600000 ms
         3s  op revokes inv-2                         => CHARGING
         4s  ana settles inv-2/1 with token 1 declined no_funds unmade waits 1d => CANCELLED
         5s  op submits inv-3                         => submitted
         5s  op revokes inv-3                         => CANCELLED
    ",
    );
}

#[test]
fn a_decline_does_not_cancel_an_invoice_whose_payment_may_still_be_confirmed() {
    check(
        "
         0s  ana starts inv-1 with token 1 for 60s    => L.1.inv-1 within 3600000 ms
         0s  ana attaches pi_1 to inv-1 with token 1  => attached pi_1
         1s  op revokes inv-1                         => CHARGING
         2s  ana settles inv-1/1 with token 1 declined no_funds object waits 1d => IN_DOUBT
         3s  ben acquires inv-1 for 60s               => token 2, attempt 1 Withdrawn
         3s  ben settles inv-1/1 with token 2 cancelled pi_1 => CANCELLED
    ",
    );
}

/// The bank asks the customer to authenticate. The customer can still do so in the browser, and
/// then the payment succeeds.
#[test]
fn an_invoice_whose_declined_payment_can_still_be_completed_is_cancelled_at_the_provider_first() {
    check(
        "
         0s  ana starts inv-1 with token 1 for 60s    => L.1.inv-1 within 3600000 ms
         0s  ana attaches pi_1 to inv-1 with token 1  => attached pi_1
         1s  ana settles inv-1/1 with token 1 declined authentication_required object waits never => FAILED
         2s  op revokes inv-1                         => IN_DOUBT
         3s  ben acquires inv-1 for 60s               => token 2, attempt 2 Withdrawn
         3s  ben begins inv-1 with token 2            => refused: attempt 2 of invoice inv-1 is closing: a look-up counts in 59001 ms
         4s  ben settles inv-1/2 with token 2 cancelled pi_1 => CANCELLED
    ",
    );
}

#[test]
fn a_lost_object_can_be_forgotten_once_no_request_is_in_flight() {
    check("
         0s  ana starts inv-1 with token 1 for 60s lookup valid 4s flight 3s => L.1.inv-1 within 4000 ms
         0s  ana attaches pi_1 to inv-1 with token 1  => attached pi_1
         1s  op forgets pi_1 of inv-1                 => refused: invoice inv-1 is held by ana for another 59000 ms
         1s  ana settles inv-1/1 with token 1 unknown => IN_DOUBT
         2s  op forgets pi_2 of inv-1                 => refused: pi_2 is not the provider object recorded for invoice inv-1
         2s  op forgets pi_1 of inv-1                 => refused: the provider may still complete a request for invoice inv-1 for another 5000 ms
         7s  op forgets pi_1 of inv-1                 => PENDING
         7s  ben acquires inv-1 for 60s               => token 2
         7s  ben begins inv-1 with token 2 lookup     => L.2.inv-1 within 3600000 ms
         7s  ben attaches pi_2 to inv-1 with token 2  => attached pi_2
    ");
}

#[test]
fn a_withdrawn_invoice_is_cancelled_however_its_attempt_ends() {
    check(
        "
         0s  ana starts gone with token 1 for 60s lookup valid 4s flight 3s => L.1.gone within 4000 ms
         0s  ana attaches pi_1 to gone with token 1   => attached pi_1
         1s  ana settles gone/1 with token 1 unknown  => IN_DOUBT
         2s  op revokes gone                          => IN_DOUBT
         7s  op forgets pi_1 of gone                  => CANCELLED
         8s  ana starts told with token 2 for 60s lookup valid 4s flight 3s => L.1.told within 4000 ms
         9s  ana settles told/1 with token 2 unknown  => IN_DOUBT
        10s  op revokes told                          => IN_DOUBT
        20s  op resolves told/1 not charged           => CANCELLED
    ",
    );
}

/// A bank debit takes days. Meanwhile a gate with a wrong API key would not find its payment.
#[test]
fn an_object_cannot_be_forgotten_while_the_provider_works_on_the_payment() {
    check("
         0s  ana starts inv-1 with token 1 for 60s lookup valid 4s flight 3s => L.1.inv-1 within 4000 ms
         0s  ana attaches pi_1 to inv-1 with token 1  => attached pi_1
         1s  ana settles inv-1/1 with token 1 pending 1d => WAITING
        60s  op forgets pi_1 of inv-1                 => refused: the provider may still complete a request for invoice inv-1 for another 86341000 ms
    ");
}

#[test]
fn the_reason_of_a_decline_is_removed_when_the_invoice_is_paid() {
    check(
        "
         0s  ana starts inv-1 of 500 with token 1 for 60s => L.1.inv-1 within 3600000 ms
         1s  ana settles inv-1/1 with token 1 declined no_funds sole waits 1s => PENDING
         2s  ana acquires inv-1 for 60s               => token 2
         2s  ana begins inv-1 with token 2            => L.2.inv-1 within 3600000 ms
         3s  ana settles inv-1/2 with token 2 charged pi_1 of 700 => REVIEW
             alarm: inv-1 pi_1: charged with another sum than invoiced
         3s  op resolves inv-1/2 charged pi_1         => PAID
         3s  look at inv-1                            => PAID
    ",
    );
}

#[test]
fn an_id_that_was_never_submitted_cannot_be_requeued() {
    check("
         0s  hook settles inv-1/1 charged pi_1        => REVIEW
             alarm: inv-1 pi_1: charged although never submitted
         1s  op strikes pi_1 of inv-1                 => FAILED
         1s  op requeues inv-1                        => refused: invoice inv-1 was never submitted, so it cannot be charged
         2s  op submits inv-1                         => submitted
         2s  ana acquires inv-1 for 60s               => token 1
    ");
}

/// The operator has struck the payment, but the provider still shows it as paid: it was charged
/// back, or the refund is missing.
#[test]
fn a_struck_payment_that_the_next_holder_finds_again_puts_the_invoice_in_review() {
    check(
        "
         0s  ana starts inv-1 with token 1 for 60s    => L.1.inv-1 within 3600000 ms
         0s  ana settles inv-1/1 with token 1 charged pi_1 => PAID
         1s  op strikes pi_1 of inv-1                 => FAILED
         1s  op retries inv-1 if it waits             => FAILED
         1s  op retries inv-1                         => PENDING
         2s  ben acquires inv-1 for 60s               => token 2
         2s  ben begins inv-1 with token 2            => L.2.inv-1 within 3600000 ms
         3s  hook settles inv-1/1 charged pi_1        => CHARGING
         3s  ben settles inv-1/2 with token 2 charged pi_1 => REVIEW
    ",
    );
}

#[test]
fn one_switch_pauses_every_charge() {
    check(
        "
         0s  op submits inv-1                         => submitted
         0s  ana acquires inv-1 for 60s               => token 1
         0s  op pauses everything                     => done
         1s  ana begins inv-1 with token 1            => refused: all charges are paused: an outage
         2s  op resumes everything                    => done
         2s  op pauses *                              => done
         2s  op pauses psp                            => done
         3s  ana begins inv-1 with token 1            => refused: provider psp is paused: an outage
         3s  ana begins inv-1 with token 1 at other   => L.1.inv-1 within 3600000 ms
    ",
    );
}

/// After an internal error, a provider without single-use objects may still carry out the charge.
#[test]
fn an_undecided_look_up_puts_the_invoice_in_review() {
    check(
        "
         0s  ana starts inv-1 with token 1 for 60s lookup valid 4s flight 3s => L.1.inv-1 within 4000 ms
         1s  ana settles inv-1/1 with token 1 undecided => IN_DOUBT
        60s  ben acquires inv-1 for 60s               => token 2, attempt 1 Open
        61s  ben settles inv-1/1 with token 2 undecided => REVIEW
        62s  op resolves inv-1/1 not charged          => FAILED
    ",
    );
}
