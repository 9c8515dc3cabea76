//! An application submits its invoices, names an upper bound for each charge, and gets waits that
//! bear a month. See docs/internals/own-invoices.md.

use crate::check::check;
use crate::early_news::empty;

const DAY_MS: u64 = 86_400_000;
const NO_RISE: &str = "refused: invoice_id must be that of a paid invoice that only a higher total \
                       has left with an open sum";

fn check_new(story: &str) {
    check(&format!("from release 9\n {story}"));
}

/// Plays a story after P1 has paid version 1, which is 80.
fn check_paid(story: &str) {
    check_new(&format!(
        "0s  ana asks inv of 80 version 1             => L.1.inv of 80 within 60000 ms, token 1
         0s  ana finishes inv/1 charged id P1 token 1 => paid by P1; total 80
         {story}"
    ));
}

#[test]
fn a_submission_follows_the_versions_of_begin_and_no_attempt_begins_before_its_date() {
    check_new(
        "0s  ana changes inv submit of 80 version 2 due 1d => not before 86400000 ms; 80 due
         0s  ana changes inv submit of 70 version 1 due 0s => not before 86400000 ms; 80 due
         0s  ana changes inv submit of 80 version 2 due 2d => refused: due_at must be as recorded for invoice inv. If its due date has changed, state a higher version
         0s  ana asks inv of 90 version 3                  => not before 86400000 ms; total 90
         0s  ana changes inv submit of 90 version 3 due 2d => not before 172800000 ms; 90 due
         0s  ana changes inv submit of 90 version 3        => not before 172800000 ms; 90 due
         2d  ana asks inv of 90 version 3                  => L.1.inv of 90 within 60000 ms, token 1",
    );
}

#[test]
fn a_submission_with_another_debt_needs_a_higher_version() {
    let mut play = empty(false);
    play.ask(0, "ana changes inv submit of 80 version 2");
    for version in ["", "version 2"] {
        let answer = play.ask(0, &format!("ana changes inv submit of 70 {version}"));
        assert!(
            answer.starts_with("refused: total_minor must be 80"),
            "{answer}"
        );
    }
}

#[test]
fn a_repeated_submission_lifts_no_wait_and_hides_no_silence() {
    check_new(
        "0s  ana changes inv submit of 80 due 0s           => not before 0 ms; 80 due
         0s  ana asks inv of 80                            => L.1.inv of 80 within 60000 ms, token 1
         0s  ana finishes inv/1 declined scheduled token 1 => not before 86400000 ms
         0s  ana changes inv submit of 80 due 0s           => not before 86400000 ms; 80 due
         7d  ana changes inv submit of 80 due 0s           => not before 0 ms; 80 due
         8d  ana changes inv submit of 80 due 0s           => not before 0 ms; 80 due
         8d  case of inv                                   => application_silent",
    );
}

#[test]
fn a_total_of_zero_is_paid_at_once_and_a_later_fee_is_listed() {
    for (call, answer) in [
        ("changes inv submit", "paid; 0 due"),
        ("asks inv", "paid; total 0"),
    ] {
        check_new(&format!(
            "0s  ana {call} of zero version 1         => {answer}
             0s  case of inv                          => finished
             0s  ana changes inv submit of 5 version 2 => paid; 0 due
             0s  case of inv                          => invoice_changed
             0s  ana changes inv retry fee of 5       => not before 0 ms; 5 due"
        ));
    }
    check_new(
        "0s  ana changes inv submit of 80 version 1   => not before 0 ms; 80 due
         0s  ana changes inv submit of zero version 2 => paid; 0 due
         0s  ana asks inv of 80 version 1             => paid; total 0",
    );
    check_paid(
        "1h  ana changes inv submit of zero version 2 => paid by P1; 0 due
         1h  sum of inv                               => question, open -80, refund 80",
    );
}

#[test]
fn a_permission_is_for_what_is_due_if_the_caller_allows_that_much() {
    check_new(
        "0s  ana changes inv submit of 80       => not before 0 ms; 80 due
         0s  ana changes inv transfer T1 of 30  => not before 0 ms; 50 due
         0s  ana asks inv of 80 at most 49      => other amount: 50 due
         0s  ana asks inv of 80 at most 80      => L.2.inv of 50 within 60000 ms, token 1
         0s  ana asks inv of 80 at most 80 again => L.2.inv of 50 within 60000 ms, token 1",
    );
    check_new(
        "0s  ana asks inv of 80 at most zero => other amount: 80 due
         1d  ana asks inv of 80 at most zero => other amount: 80 due
         1d  case of inv                     => begin_refused",
    );
}

#[test]
fn an_overpaid_invoice_is_paid_unless_the_money_that_pays_it_is_in_question() {
    let mut play = empty(false);
    play.ask(0, "ana asks inv of 80");
    play.ask(0, "ana finishes inv/1 charged id P1 token 1");
    for news in [
        "ana changes inv transfer T1 of 80",
        "web tells inv P2 succeeded of 80",
    ] {
        let mut play = play.clone();
        play.ask(1_000, news);
        assert_eq!(
            play.ask(2_000, "ana asks inv of 80"),
            "paid by P1",
            "{news}"
        );
        assert_eq!(play.case("inv"), "question");
        let other = play.ask(2_000, "ben asks inv of 80 to cus-2");
        assert!(other.starts_with("other customer_id"), "{other}");
    }
    play.ask(1_000, "ana changes inv transfer T1 of 30");
    play.ask(1_000, "web tells inv P1 failed");
    assert_eq!(
        play.ask(2_000, "ana asks inv of 80"),
        "needs a person: REVIEW"
    );
}

#[test]
fn a_retry_with_the_whole_open_sum_makes_a_late_fee_due_once() {
    check_paid(&format!(
        "1h  ana changes inv retry fee of 5         => {NO_RISE}
         1h  ana changes inv submit of 85 version 2 => paid by P1; 0 due
         1h  ana changes inv retry fee of 4         => refused: amount_minor must be 5, which is open
         1h  ana changes inv retry fee of 5         => not before 0 ms; 5 due
         1h  ana asks inv of 85 version 2 at most 85 => L.2.inv of 5 within 60000 ms, token 2
         1h  ana finishes inv/2 charged id P2 token 2 => paid by P1; total 85
         2h  ana changes inv submit of 90 version 3 => paid by P1; 0 due
         2h  ana changes inv retry fee of 5         => paid by P1; 0 due"
    ));
}

#[test]
fn a_retry_with_an_amount_overrides_no_return_refund_or_waiver() {
    let fee = "ana changes inv submit of 85 version 2";
    for (steps, open) in [
        ([fee, "web tells inv P1 returned R1 of 10"], 15),
        (["web tells inv P1 returned R1 of 10", fee], 15),
        (
            [fee, "web tells inv P1 refunded F1 of 10 as overpayment"],
            15,
        ),
        (
            ["web tells inv P1 refunded F1 of 10 as overpayment", fee],
            15,
        ),
        ([fee, "clerk accepts loss of 5 on inv"], 5),
    ] {
        let mut play = empty(false);
        play.ask(0, "ana asks inv of 80 version 1");
        play.ask(0, "ana finishes inv/1 charged id P1 token 1");
        for step in steps {
            let answer = play.ask(1_000, step);
            assert!(!answer.starts_with("refused"), "{step}: {answer}");
        }
        for amount in [open, 5] {
            let answer = play.ask(2_000, &format!("ana changes inv retry fee of {amount}"));
            assert_eq!(answer, NO_RISE, "{steps:?}");
        }
    }
}

#[test]
fn the_waits_after_declines_add_up_to_two_weeks() {
    let mut play = empty(false);
    let mut now_ms = 0;
    for (number, days) in (1..).zip([1, 1, 2, 2, 2, 3, 3, 0]) {
        play.ask(now_ms, "ana asks inv of 80");
        let report = format!("ana finishes inv/{number} declined scheduled token {number}");
        let expected = match days {
            0 => "needs a person: FAILED".to_owned(),
            _ => format!("not before {} ms", days * DAY_MS),
        };
        assert_eq!(play.ask(now_ms, &report), expected);
        now_ms += days * DAY_MS;
    }
}

#[test]
fn a_debit_is_presented_three_times_until_a_retry() {
    let mut play = empty(false);
    for number in 1..=4 {
        let now_ms = number * DAY_MS;
        play.ask(now_ms, "ana asks inv of 80");
        play.ask(
            now_ms,
            &format!("ana finishes inv/{number} pending id P{number} token {number}"),
        );
        let answer = play.ask(now_ms, &format!("web tells inv P{number} failed wait 1h"));
        if number == 3 {
            assert_eq!(answer, "needs a person: FAILED");
            play.ask(now_ms, "ana changes inv retry mandate-2");
        } else {
            assert_eq!(answer, "not before 3600000 ms");
        }
    }
}

#[test]
fn payments_that_expire_at_the_checkout_use_up_no_attempt() {
    let mut play = empty(false);
    play.ask(0, "ana changes inv submit of 80");
    for number in 1..=10 {
        let now_ms = number * DAY_MS;
        let answer = play.ask(now_ms, &format!("web tells inv C{number} pending"));
        assert_eq!(answer, format!("pending: C{number}"));
        let answer = play.ask(now_ms, &format!("web tells inv C{number} failed wait 1s"));
        assert_eq!(answer, "not before 1000 ms");
    }
    play.ask(11 * DAY_MS, "ana asks inv of 80");
    let answer = play.ask(11 * DAY_MS, "ana finishes inv/1 declined scheduled token 1");
    assert_eq!(answer, "not before 86400000 ms");
}

#[test]
fn a_total_of_zero_permits_no_charge_and_hides_no_payment() {
    check_new(
        "0s  ana changes inv submit of 80 version 1            => not before 0 ms; 80 due
         0s  ana changes inv submit of zero to cus-2 version 2 => paid; 0 due",
    );
    let mut play = empty(false);
    play.ask(0, "ana changes inv submit of zero");
    play.ask(1_000, "web tells inv P1 succeeded");
    assert_eq!(play.case("inv"), "question");
}

#[test]
fn a_total_of_zero_that_is_taken_back_under_a_debit_pays_nothing() {
    let mut play = empty(false);
    play.ask(0, "ana asks inv of 80 version 1");
    play.ask(0, "ana finishes inv/1 pending id P1 token 1");
    play.ask(1_000, "ana changes inv submit of zero version 2");
    play.ask(2_000, "ana changes inv submit of 80 version 3");
    let answer = play.ask(3_000, "web tells inv P1 failed");
    assert!(!answer.starts_with("paid"), "{answer}");
    assert_ne!(play.case("inv"), "finished");
}

#[test]
fn a_late_fee_waits_for_its_own_due_date() {
    check_paid(
        "0s  ana changes inv submit of 85 version 2 due 1d => paid by P1; 0 due
         0s  ana changes inv retry fee of 5                => not before 86400000 ms; 5 due",
    );
}

#[test]
fn a_payment_above_its_permission_pays_the_invoice() {
    let mut play = empty(false);
    play.ask(0, "ana asks inv of 80");
    let answer = play.ask(0, "ana finishes inv/1 charged id P1 of 100 token 1");
    assert_eq!((&*answer, &*play.case("inv")), ("paid by P1", "question"));
}
