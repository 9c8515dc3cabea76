//! The leader's queue hands out the invoices for which a call would be of use. See
//! docs/internals/due-invoices.md.

use crate::check::check;

fn check_all(story: &str) {
    check(&format!("from release 9\n # with all look-ups\n {story}"));
}

/// Plays a story after Ana, who has a look-up, has got the first permission.
fn check_permitted(story: &str) {
    check_all(&format!(
        "0s  ana asks inv of 80 looks 1h => look L.1.inv up first
         0s  ana answers inv/1 none      => not before 0 ms
         0s  ana asks inv of 80 looks 1h => L.1.inv of 80 within 60000 ms, token 1
         {story}"
    ));
}

#[test]
fn an_invoice_is_due_from_its_date_for_its_provider_and_under_its_prefix() {
    check_all(
        "0s  ana changes a-1 submit of 80 via psp        => not before 0 ms; 80 due
         0s  ana changes b-1 submit of 80 via psp        => not before 0 ms; 80 due
         0s  ana changes b-2 submit of 80 via psp due 1d => not before 86400000 ms; 80 due
         0s  ana changes b-3 submit of 80 via bank       => not before 0 ms; 80 due
         0s  ana changes c-1 submit of 80 via psp        => not before 0 ms; 80 due
         0s  due                                         => none
         0s  due via psp under b-                        => b-1
         0s  due via psp limit 1                         => a-1
         0s  due via psp                                 => c-1
         0s  due via bank                                => b-3
        23h  due via psp under b-2 anew                  => none
        24h  due via psp under b-2                       => b-2",
    );
}

#[test]
fn an_id_whose_state_no_call_changes_comes_again_at_growing_intervals() {
    check_all(
        "0s   ana changes inv submit of 80     => not before 0 ms; 80 due
         0s   due                              => inv
         9s   due                              => none
         10s  due                              => inv
         10s  ana changes inv submit of 80     => not before 0 ms; 80 due
         29s  due                              => none
         30s  due                              => inv
         30s  ana asks inv of 80 at most 50    => other amount: 80 due
         69s  due                              => none
         70s  due                              => inv
         70s  due anew                         => inv",
    );
}

#[test]
fn a_declined_invoice_is_due_after_its_wait_and_a_failed_one_after_a_retry() {
    check_permitted(
        "0s  due                                             => none
         0s  ana finishes inv/1 declined scheduled token 1   => not before 86400000 ms
        23h  due                                             => none
        24h  due                                             => inv
        24h  ana asks inv of 80                              => L.2.inv of 80 within 60000 ms, token 2
        24h  ana finishes inv/2 declined never token 2       => needs a person: FAILED
         9d  due anew                                        => none
         9d  ana changes inv retry card-2                    => not before 0 ms; 80 due
         9d  due                                             => inv",
    );
}

#[test]
fn a_debit_is_looked_up_from_its_expected_end_on() {
    check_permitted(
        "0s    ana finishes inv/1 pending id P1 expected 5d token 1 => look up; pending: P1 of L.1.inv
         0s    next call of inv            => in 3600000 ms
         119h  due                         => none
         119h  due anew                    => none
         120h  due                         => inv
         120h  ana asks inv of 80 looks 1h => look up; pending: P1 of L.1.inv
         120h  ana answers inv/1 pending id P1 => pending: P1 of L.1.inv
         7259min  due                      => none
         121h  due                         => inv",
    );
}

#[test]
fn the_attempt_of_a_dead_holder_stays_due_for_its_look_up_while_it_is_listed() {
    check_permitted(
        "1min  leader tick                 => done
         1min  due                         => inv
           2h  ana asks inv of 80 looks 1h => look up; unknown: L.1.inv of ana, look up in 0 ms
           2h  ana answers inv/1 none      => unknown: L.1.inv of ana, look up in 0 ms
           2h  case of inv                 => question
           2h  due                         => none
           3h  due                         => inv",
    );
}

#[test]
fn an_outcome_that_no_call_can_find_is_not_due() {
    check_all(
        "0s  ana asks inv of 80                 => L.1.inv of 80 within 60000 ms, token 1
         0s  ana finishes inv/1 unknown token 1 => unknown: L.1.inv of ana, look up in 360000 ms
         1d  due anew                           => none",
    );
}

#[test]
fn a_payment_is_due_once_for_its_check_also_out_of_the_archive() {
    let paid = "0s  ana finishes inv/1 charged id P1 token 1 => check L.1.inv; paid by P1";
    for queue in ["due", "due anew"] {
        check_permitted(&format!(
            "{paid}
             59min  {queue}                         => none
                1h  {queue}                         => inv
                1h  ana asks inv of 80 looks 1h     => check L.1.inv; paid by P1
                1h  ana answers inv/1 charged id P1 => paid by P1
                2h  {queue}                         => none"
        ));
        check_permitted(&format!("{paid}\n 8d  {queue} => none"));
    }
}

#[test]
fn a_check_is_due_for_the_provider_that_has_made_the_payment() {
    check_all(
        "0s  ana changes inv submit of 80 via card    => not before 0 ms; 80 due
         0s  ana asks inv of 80 looks 1h via bank     => look L.1.inv up first
         0s  ana answers inv/1 none                   => not before 0 ms
         0s  ana asks inv of 80 looks 1h via bank     => L.1.inv of 80 within 60000 ms, token 1
         0s  ana finishes inv/1 charged id P1 token 1 => check L.1.inv; paid by P1
         1h  due via card                             => none
         1h  due via bank                             => inv",
    );
}

#[test]
fn an_attempt_at_another_provider_does_not_move_the_invoice() {
    check_all(
        "0s  ana changes inv submit of 80 via card => not before 0 ms; 80 due
         0s  ana asks inv of 80 keys 30d via bank  => L.1.inv of 80 within 60000 ms, token 1
         0s  ana finishes inv/1 unknown token 1    => not before 1000 ms
         1s  due via bank                          => none
         1s  due via card                          => inv",
    );
}

#[test]
fn an_invoice_of_release_8_gets_its_provider_with_its_next_call() {
    check(
        "from release 8 until 8
         0s  ana asks inv of 80 via psp          => L.1.inv of 80 within 60000 ms, token 1
         0s  ana finishes inv/1 declined token 1 => not before 60000 ms
         1s  op upgrades to 9                    => done
         2s  ana asks inv of 80 via psp          => not before 58000 ms
         1h  due via psp                         => inv",
    );
}

#[test]
fn a_handler_that_changes_its_invoice_does_not_get_it_again_at_once() {
    check_all(
        "0s   ana changes inv submit of 80  => not before 0 ms; 80 due
         0s   due                           => inv
         0s   web tells inv C1 failed       => not before 0 ms
         0s   due                           => none
         0s   ana acquires inv for 5s       => token 1
         6s   leader tick                   => done
         6s   due                           => none
         16s  due                           => inv",
    );
}

#[test]
fn a_payment_at_the_checkout_is_looked_up_after_its_expected_end() {
    check_all(
        "0s  ana changes inv submit of 80          => not before 0 ms; 80 due
         0s  web tells inv C1 pending expected 1h  => pending: C1
         0s  due                                   => none
         0s  ana asks inv of 80 looks 1min         => pending: C1
         1h  due                                   => inv
         1h  ana asks inv of 80 looks 1min         => look up; pending: C1
         1h  ana answers inv/1 all C1 failed wait 1s => not before 1000 ms",
    );
}
