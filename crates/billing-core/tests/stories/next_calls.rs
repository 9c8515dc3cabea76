//! When an application is to call again, and a decline that names its payment.

use crate::check::check;

#[test]
fn the_next_call_follows_the_wait_of_a_decline_and_comes_within_an_hour() {
    check("from release 8
        0s   ana asks inv of 80                             => L.1.inv of 80 within 60000 ms, token 1
        1s   next call of inv                               => in 5000 ms
        1s   ana finishes inv/1 declined token 1            => not before 60000 ms
        1s   next call of inv                               => in 60000 ms
        61s  leader tick                                    => done
        61s  next call of inv                               => in 1000 ms
        61s  ana asks inv of 80                             => L.2.inv of 80 within 60000 ms, token 2
        61s  ana finishes inv/2 declined wait 1d token 2    => not before 86400000 ms
        61s  next call of inv                               => in 3600000 ms
        2d   ana asks inv of 80                             => L.3.inv of 80 within 60000 ms, token 3
        2d   ana finishes inv/3 declined never token 3      => needs a person: FAILED
        2d   next call of inv                               => in 3600000 ms, needs a person
    ");
}

#[test]
fn the_wait_for_a_pending_payment_grows_with_its_age() {
    check(
        "from release 8
        0s    ana asks inv of 80                        => L.1.inv of 80 within 60000 ms, token 1
        0s    ana finishes inv/1 pending id P1 token 1  => pending: P1 of L.1.inv
        0s    next call of inv                          => in 5000 ms
        2min  leader tick                               => done
        2min  next call of inv                          => in 120000 ms
        22d   leader tick                               => done
        22d   next call of inv                          => in 3600000 ms, needs a person
        22d   web tells inv P1 succeeded                => paid by P1
        22d   next call of inv                          => never
    ",
    );
}

#[test]
fn an_unknown_outcome_needs_a_person_only_without_a_look_up() {
    check("from release 8
        0s    ana asks inv of 80                        => L.1.inv of 80 within 60000 ms, token 1
        0s    ana finishes inv/1 unknown ended token 1  => unknown: L.1.inv of ana, look up in 360000 ms
        0s    next call of inv                          => in 5000 ms, needs a person
        0s    ana asks two of 80 looks 5min             => L.1.two of 80 within 60000 ms, token 2
        0s    ana finishes two/1 unknown ended token 2  => unknown: L.1.two of ana, look up in 360000 ms
        5min  leader tick                               => done
        5min  next call of two                          => in 60000 ms
    ");
}

/// The last holder may begin after 24 minutes, so that its request arrives within the 30.
#[test]
fn the_next_call_comes_while_a_caller_can_continue_the_key() {
    check(
        "from release 8
        0s     ana asks inv of 80 keys 30min             => L.1.inv of 80 within 60000 ms, token 1
        0s     ana finishes inv/1 pending id P1 token 1  => pending: P1 of L.1.inv
        20min  leader tick                               => done
        20min  next call of inv                          => in 120000 ms
    ",
    );
}

#[test]
fn a_failed_payment_from_its_holder_is_a_decline() {
    check("from release 8
        0s    ana asks inv of 80                            => L.1.inv of 80 within 60000 ms, token 1
        0s    ana finishes inv/1 failed id P1 token 1       => not before 60000 ms
        1min  ana asks inv of 80                            => L.2.inv of 80 within 60000 ms, token 2
        1min  ana finishes inv/2 failed id P2 never token 2 => needs a person: FAILED
    ");
}

/// The first holder's request may still charge.
#[test]
fn a_failed_payment_ends_no_attempt_that_a_decline_would_leave_open() {
    check("from release 8
        0s   ana asks inv of 80 keys 1h               => L.1.inv of 80 within 60000 ms, token 1
        31s  leader tick                              => done
        1min ben asks inv of 80 keys 1h               => L.1.inv of 80 within 60000 ms, token 2, continued
        1min ben finishes inv/1 failed id P1 token 2  => unknown: L.1.inv of ana, ben, look up in 360000 ms
    ");
}

#[test]
fn a_failed_payment_that_news_has_called_paid_is_a_question() {
    check(
        "from release 8
        0s  ana asks inv of 80                       => L.1.inv of 80 within 60000 ms, token 1
        0s  web tells inv P1 succeeded of 80         => held by ana
        1s  ana finishes inv/1 failed id P1 token 1  => needs a person: REVIEW
            alarm: inv P1: charged under an attempt that was not open
    ",
    );
}
