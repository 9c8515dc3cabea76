//! Owners state and correct their debts.

use crate::check::check;

const CHARGING: &str = "
        from release 4
         0s  app requests inv of 80 by pm_1                       => submitted
         0s  ana acquires inv for 60s                             => token 1
         0s  ana begins inv with token 1 print order: charging 80 => L.1.inv within 3600000 ms
         0s  ana attaches pi_1 to inv with token 1                => attached pi_1
";

#[test]
fn a_late_fee_corrects_the_same_invoice_and_a_late_copy_undoes_nothing() {
    check(&format!("
        {CHARGING}
         1s  app states inv of 85 replacing 1                     => refused: attempt 1 of invoice inv is still open
         1s  ana settles inv/1 with token 1 declined poor object waits 1s => PENDING
         2s  app states inv of 85                                 => refused: invoice inv was submitted with amount_minor 80, not 85; only its owner can correct it, under the same id
         2s  op states inv of 85 late                             => refused: invoice inv was submitted with amount_minor 80, not 85; only its owner can correct it, under the same id
         2s  app states inv of 85 replacing 1                     => corrected
         2s  app states inv of 85 replacing 1                     => unchanged
         2s  balance of inv                                       => PENDING, owed 85, due 85, closing pi_1
         3s  app states inv of 90 replacing 2                     => corrected
         4s  app states inv of 85 replacing 1                     => refused: invoice inv was submitted with amount_minor 90, not 85; only its owner can correct it, under the same id
         5s  hook settles inv/1 charged pi_1                      => PENDING
         5s  balance of inv                                       => PENDING, owed 90, paid 80, due 10
         6s  op marks inv paid by t1                              => PAID
         7s  app states inv of 95 replacing 3                     => refused: invoice inv is paid already, reference pi_1
    "));
}

#[test]
fn a_refused_debit_is_not_presented_again_for_a_lower_amount() {
    check(&format!("
        {CHARGING}
         1s  hook settles inv/1 declined unauthorized object waits never => refused: stale token 0, current 1
         1s  app states inv of 70 replacing 1                     => corrected
         1s  balance of inv                                       => CHARGING, owed 70, due 70, outdated, closing pi_1
         2s  hook settles inv/1 declined unauthorized sticky waits never => CHARGING
         3s  hook settles inv/1 cancelled pi_1                    => FAILED
         4s  app states inv of 60 replacing 2                     => corrected
         4s  app requests inv of 60 by pm_1 after 1               => unchanged
         4s  app requests inv of 60 by pm_2                       => submitted
    "));
}

#[test]
fn a_correction_forgets_the_refusal_of_the_old_amount() {
    check(&format!(
        "
        {CHARGING}
         1s  ana settles inv/1 with token 1 declined amount_too_small object waits never => FAILED
         2s  app requests inv of 80 by pm_1                       => unchanged
         3s  app states inv of 8000 replacing 1                   => corrected
         4s  app requests inv of 8000 by pm_1                     => submitted
    "
    ));
}

#[test]
fn the_payer_changes_after_a_last_look_and_only_without_entries() {
    check(&format!("
        {CHARGING}
         1s  ana settles inv/1 with token 1 declined poor object waits 1s => PENDING
         2s  app states inv of 80 to ben replacing 1              => refused: invoice inv was submitted with customer_id cus-1, not ben; only its owner can correct it, under the same id
         2s  app states inv of 80 to ben replacing 1 formerly cus-1 => corrected
         2s  objects to close                                     => [pi_1 L.1.inv]
         3s  hook settles inv/1 cancelled pi_1                    => PENDING
         3s  ana opens a session for 60s                          => session for 60000 ms
         3s  ana claims 1 as 1 at psp                             => claimed []
         3s  ana acquires inv for 1s                              => token 2
         3s  ana begins inv with token 2 print order:             => refused: wrong terms for invoice inv: payer is the application's, not the worker's
         9s  op records transfer t1 of 30 on inv                  => PENDING
         9s  app states inv of 80 to eva replacing 2 formerly ben => refused: invoice inv was submitted with customer_id ben, not eva; only its owner can correct it, under the same id
    "));
}

#[test]
fn a_file_corrects_late_only_on_request_and_reopens_nothing() {
    check("
        from release 4
         0s  op submits inv of 80                                 => submitted
         0s  op records transfer t1 of 30 on inv                  => PENDING
         1s  op corrects inv of 85                                => refused: invoice inv was submitted with amount_minor 80, not 85; only its owner can correct it, under the same id
         1s  op states inv of 85 late                             => corrected
         1s  balance of inv                                       => PENDING, owed 85, paid 30, due 55
         2s  op cancels inv                                       => CANCELLED
         3s  op states inv of 90 late                             => refused: invoice inv is CANCELLED, not open for a correction
    ");
}

#[test]
fn a_source_touches_only_its_own_invoices() {
    check("
        from release 4
         0s  db registers shop at db-1                            => done
         0s  db registers shop at db-2                            => refused: identity must be db-1, to which this name belongs
         0s  db registers shop at db-2 replacing db-1             => done
         1s  db reports inv of 80                                 => submitted
         1s  db reports inv of 80 table other                     => refused: source must be shop, the table of this invoice
         1s  app states inv of 80                                 => refused: source must be unset: a table has this invoice
         2s  db registers other at db-2 formerly shop             => done
         2s  db reports inv of 80 table other                     => unchanged
         2s  db reports inv of 80                                 => refused: source must be other, the table of this invoice
    ");
}

#[test]
fn no_former_payer_is_forgotten() {
    let change = |n| {
        format!(
            "2s op states inv to c{} formerly c{n} => corrected\n",
            n + 1
        )
    };
    let changes: String = (0..7).map(change).collect();
    check(&format!("
        from release 4
         0s  op submits inv to c0                                 => submitted
         1s  op states inv to ben formerly c0                     => corrected
         1s  op states inv to c0 formerly ben                     => corrected
         1s  payer of inv                                         => no order, formerly ben of Operator
        {changes}
         3s  op states inv to eva formerly c7                     => refused: customer_id must be a former payer: this invoice has had too many
         3s  op states inv to ben formerly c7                     => corrected
    "));
}

#[test]
fn an_operator_changes_to_the_default_method_only_between_attempts() {
    check(&format!("
        {CHARGING}
         1s  op retries inv by default                            => refused: attempt 1 of invoice inv is still open
         1s  ana settles inv/1 with token 1 declined expired_card object waits never => FAILED
         1s  payer of inv                                         => pm_1
         2s  op retries inv by default                            => PENDING
         2s  payer of inv                                         => default
         3s  app requests inv of 80 by pm_2                       => submitted
         3s  payer of inv                                         => pm_2
    "));
}

#[test]
fn a_refused_debit_that_a_clerk_cancels_is_not_presented_again() {
    check(&format!(
        "
        {CHARGING}
         1s  ana settles inv/1 with token 1 pending 3d            => WAITING
         2s  hook settles inv/1 declined unauthorized object waits never => WAITING
         2s  hook settles inv/1 cancelled pi_1                    => FAILED
         3s  app requests inv of 80 by pm_1 after 1               => unchanged
    "
    ));
}

#[test]
fn a_call_gets_the_rest_after_a_correction_has_ended_the_review() {
    check(
        "
        from release 4
         0s  app requests inv of 30 by pm_1 alone                 => submitted
         1s  hook records payment pi_a of 50 on inv               => REVIEW
             alarm: inv pi_a: charged with another sum than invoiced
         2s  app states inv of 80 replacing 1                     => corrected
         3s  app requests inv of 80 by pm_1 alone only 30         => submitted
    ",
    );
}
