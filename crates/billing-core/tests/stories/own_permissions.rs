//! The names of an own attempt, a key that is kept after "not sent", and a permission that its caller
//! has not received.

use billing_core::IdempotencyKey;

use crate::check::check;

#[test]
fn a_reference_is_short_and_never_changes() {
    let reference = |key: &str| IdempotencyKey::parse(key).unwrap().reference();
    let stem = "acme-live.1.3f2b8c1e-9d4a-4f6b-8a7c-5e1d2c3b4a59-2027-0";
    assert_ne!(
        reference(&format!("{stem}1")),
        reference(&format!("{stem}2"))
    );
    assert_eq!(reference("L.1.inv"), "ITC3LCLUX2KS4EX7DRFV");
}

#[test]
fn only_a_caller_with_the_same_setting_continues_or_looks_up() {
    check(
        "
        from release 7
         0s  ana asks inv keys 1h reference             => L.1.inv of 500 within 60000 ms, token 1
         0s  ana finishes inv/1 unknown ended token 1   => not before 1000 ms
         9s  ben asks inv keys 1h                       => unknown: L.1.inv of ana, look up in 3231000 ms
         9s  ben asks inv keys 1h looks 1s              => unknown: L.1.inv of ana, look up in 3231000 ms
         9s  ben asks inv keys 1h reference             => L.1.inv of 500 within 60000 ms, token 2, continued
    ",
    );
}

#[test]
fn not_sent_keeps_an_honoured_key_and_the_next_holders_decline_ends_the_attempt() {
    let mut story = "from release 7\n".to_owned();
    for n in 1..=9 {
        let continued = if n > 1 { ", continued" } else { "" };
        story += &format!(
            "{n}min  cron asks inv as cron-{n} keys 1d => L.1.inv of 500 within 60000 ms, token {n}{continued}
             {n}min  cron finishes inv/1 unsent token {n} => not before 10000 ms
             {n}min  case of inv => awaits its application\n"
        );
    }
    story += "
        10min  ben asks inv keys 1d                 => L.1.inv of 500 within 60000 ms, token 10, continued
        10min  cron finishes inv/1 unsent token 1   => held by ben
        10min  ben finishes inv/1 declined token 10 => not before 60000 ms
        11min  ben asks inv keys 1d                 => L.2.inv of 500 within 60000 ms, token 11";
    check(&story);
}

#[test]
fn further_holders_that_send_nothing_do_not_count_towards_the_seven() {
    let mut story = "from release 7
        0s  ana asks inv keys 30d                    => L.1.inv of 500 within 60000 ms, token 1
        0s  ana finishes inv/1 unknown ended token 1 => not before 1000 ms\n"
        .to_owned();
    for n in 2..=10 {
        let wait_ms = 1_000 << (n - 1);
        story += &format!(
            "{n}h  cron asks inv as cron-{n} keys 30d => L.1.inv of 500 within 60000 ms, token {n}, continued
             {n}h  cron finishes inv/1 unsent ended token {n} => not before {wait_ms} ms\n"
        );
    }
    check(&story);
}

#[test]
fn a_kept_key_holds_up_no_cancellation_transfer_or_late_call() {
    check(
        "
        from release 7
         0s  ana asks one of 80 keys 1h          => L.1.one of 80 within 60000 ms, token 1
         0s  ana finishes one/1 unsent token 1   => not before 10000 ms
         0s  op revokes one                      => CANCELLED
         0s  ana asks two of 80 keys 1h          => L.1.two of 80 within 60000 ms, token 2
         0s  ana finishes two/1 unsent token 2   => not before 10000 ms
         0s  op records transfer T1 of 30 on two => PENDING
         0s  ana asks six of 80 keys 1h          => L.1.six of 80 within 60000 ms, token 3
         0s  ana finishes six/1 unsent token 3   => not before 10000 ms
        20s  ana asks two of 80 charging 50 keys 1h => L.3.two of 50 within 60000 ms, token 4
         2h  ana asks six of 80 keys 1h          => L.2.six of 80 within 60000 ms, token 5
    ",
    );
}

#[test]
fn a_late_copy_of_a_refused_begin_opens_no_attempt() {
    check(
        "
        from release 7
         0s  ana asks inv                                => L.1.inv of 500 within 60000 ms, token 1
         0s  ana finishes inv/1 declined wait 6s token 1 => not before 6000 ms
         1s  ben asks inv                                => not before 5000 ms
         7s  ben asks inv unmarked                       => refused: the lease on inv with token 0 has ended
         7s  ben asks inv                                => L.2.inv of 500 within 60000 ms, token 2
    ",
    );
}

#[test]
fn a_permission_can_be_given_back_after_its_window_and_after_its_lease() {
    check(
        "
        from release 7
         0s  ana asks inv window 3s   => L.1.inv of 500 within 3000 ms, token 1
         5s  ana asks inv again       => held by ana
         5s  ana gives inv back       => not before 1000 ms
         5s  ana gives inv back       => done
         9s  ben asks inv for 10s     => L.2.inv of 500 within 60000 ms, token 2
         1h  ana gives inv back       => done
         1h  case of inv              => question
         1h  ben gives inv back       => not before 1000 ms
         1h  case of inv              => awaits its application
         2h  cyd gives inv back       => done
         2h  cyd asks inv unmarked    => refused: the lease on inv with token 0 has ended
    ",
    );
}

#[test]
fn a_leaders_clock_that_was_ahead_delays_no_attempt() {
    check(
        "
        from release 7
         0s  wall is 365d ahead
         0s  ana asks inv of 49                          => L.1.inv of 49 within 60000 ms, token 1
         0s  ana finishes inv/1 declined wait 1s token 1 => not before 1000 ms
         1h  wall is 0s ahead
         1h  case of inv                                 => awaits its application
         1h  ana asks inv of 49                          => L.2.inv of 49 within 60000 ms, token 2
    ",
    );
}
