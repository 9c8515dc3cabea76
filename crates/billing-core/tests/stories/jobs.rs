//! The requests of a job that does its own retries, and its repeats with other metadata.

use billing_core::{Config, limits};

use crate::check::{Play, check};

const MINUTE_MS: u64 = 60_000;
const HOUR_MS: u64 = 60 * MINUTE_MS;
const DAY_MS: u64 = 24 * HOUR_MS;

/// A job's first request for 80, which the bank declines for lack of funds.
const DECLINED: &str = "
    from release 5
     0s  app requests inv of 80 by pm_1 alone only 80     => submitted
     0s  ana acquires inv for 60s                         => token 1
     0s  ana begins inv with token 1 print order: charging 80 => L.1.inv within 3600000 ms
     0s  ana attaches pi_1 to inv with token 1            => attached pi_1
     0s  ana settles inv/1 with token 1 declined poor object waits 1d/1d/1d because funds => FAILED
";

const PAID: &str = "
    from release 5
     0s  app requests inv of 40 by pm_1 alone only 40     => submitted
     0s  ana acquires inv for 60s                         => token 1
     0s  ana begins inv with token 1 print order: charging 40 => L.1.inv within 3600000 ms
     0s  ana settles inv/1 with token 1 charged pi_1      => PAID
";

const DIFFERS: &str = "only its owner can correct it, under the same id";

/// A job whose every attempt is declined.
struct DeclinedJob {
    play: Play,
    /// The time of each attempt.
    attempts: Vec<u64>,
}

impl DeclinedJob {
    fn new(release: u32) -> Self {
        let mut play = Play::new(Config::default(), release, false);
        play.bootstrap();
        let attempts = Vec::new();
        Self { play, attempts }
    }

    /// Sends the request, and declines its attempt with these waits. Returns the request's answer.
    fn request(&mut self, at_ms: u64, terms: &str, waits: &str) -> String {
        let answer = self
            .play
            .ask(at_ms, &format!("app requests inv alone {terms}"));
        if answer == "submitted" {
            self.attempts.push(at_ms);
            let nth = self.attempts.len();
            let settle = format!("ana settles inv/{nth} with token {nth} declined poor sole");
            self.play.ask(at_ms, "ana acquires inv for 60s");
            self.play.ask(
                at_ms,
                &format!("ana begins inv with token {nth} print order:"),
            );
            let status = self
                .play
                .ask(at_ms, &format!("{settle} waits {waits} because funds"));
            assert_eq!(status, "FAILED");
        }
        answer
    }

    /// Returns the most attempts in any span of this length.
    fn most_within(&self, span_ms: u64) -> usize {
        let from = |first: &u64| {
            let span = *first..first + span_ms;
            self.attempts.iter().filter(|at| span.contains(at)).count()
        };
        self.attempts.iter().map(from).max().unwrap_or(0)
    }
}

#[test]
fn a_daily_job_reaches_the_bank_on_16_of_30_days_and_never_falls_silent() {
    let mut job = DeclinedJob::new(limits::RELEASE);
    for day in 0..70 {
        let answer = job.request(day * DAY_MS, "by pm_1", "12h/12h/12h");
        let wanted = if day % 30 < 16 {
            "submitted"
        } else {
            "unchanged"
        };
        assert_eq!(answer, wanted, "day {day}");
    }
}

#[test]
fn a_job_that_runs_all_the_time_stays_within_the_limits_of_the_networks() {
    let mut job = DeclinedJob::new(limits::RELEASE);
    for at_ms in (0..40 * DAY_MS).step_by(20 * MINUTE_MS as usize) {
        job.request(at_ms, "by pm_1", "1s/1s/1s");
    }
    assert_eq!(job.most_within(DAY_MS), 10);
    assert_eq!(job.most_within(30 * DAY_MS), 16);
    assert_eq!(job.attempts.len(), 32);
}

#[test]
fn lower_and_lower_amounts_stay_within_the_limits_of_the_networks() {
    let mut job = DeclinedJob::new(limits::RELEASE);
    for amount in (60..80).rev() {
        job.request(0, &format!("of {amount} by pm_1 lowering"), "12h/12h/12h");
    }
    assert_eq!(job.attempts.len(), 10);
}

#[test]
fn a_card_at_its_limit_keeps_no_other_card_out_and_an_operator_is_told() {
    let mut job = DeclinedJob::new(limits::RELEASE);
    for day in 0..16 {
        job.request(day * DAY_MS, "by pm_1", "12h/12h/12h");
    }
    assert_eq!(
        job.play.ask(16 * DAY_MS, "app requests inv alone by pm_1"),
        "unchanged"
    );
    job.play.tell("16d  case of inv => failed");
    assert_eq!(
        job.request(16 * DAY_MS, "by pm_2", "12h/12h/12h"),
        "submitted"
    );
    assert_eq!(
        job.request(17 * DAY_MS, "by pm_2", "12h/12h/12h"),
        "submitted"
    );
}

#[test]
fn an_invoice_tries_16_methods_in_30_days() {
    for release in 4..=limits::RELEASE {
        let mut job = DeclinedJob::new(release);
        for nth in 0..16 {
            let play = &mut job.play;
            let token = nth + 1;
            assert_eq!(
                play.ask(0, &format!("app requests inv alone by pm_{nth}")),
                "submitted"
            );
            play.ask(0, "ana acquires inv for 60s");
            play.ask(
                0,
                &format!("ana begins inv with token {token} print order:"),
            );
            play.ask(
                0,
                &format!("ana settles inv/{token} with token {token} declined no sole waits never"),
            );
        }
        let request = "app requests inv alone by pm_new";
        assert!(job.play.ask(29 * DAY_MS, request).starts_with("refused"));
        let is_granted = job.play.ask(30 * DAY_MS, request) == "submitted";
        assert_eq!(is_granted, release >= 5);
    }
}

#[test]
fn a_job_presents_a_returned_debit_twice_and_no_more() {
    let mut job = DeclinedJob::new(limits::RELEASE);
    for day in 0..40 {
        job.request(day * DAY_MS, "by pm_1", "12h/12h");
    }
    assert_eq!(job.attempts.len(), 3);
}

#[test]
fn a_request_with_other_details_gets_a_new_object() {
    check(&format!(
        "{DECLINED}
         1s  app requests inv of 80 by pm_1 alone only 80 about tx-2 => unchanged
         1s  objects to close                                 => []
         2s  app requests inv of 80 by pm_2 alone only 80 about tx-2 => submitted
         2s  objects to close                                 => [pi_1 L.1.inv]
         2s  ana acquires inv for 60s                         => token 2
         2s  ana begins inv with token 2 print order: charging 80 => refused: invoice inv is not due for another 1000 ms
         3s  ana settles inv/1 cancelled pi_1                 => PROCESSING
         3s  ana begins inv with token 2 print order: charging 80 => L.2.inv within 3600000 ms
         3s  ana attaches pi_2 to inv with token 2            => attached pi_2
         3s  ana settles inv/2 with token 2 declined poor object waits 1d/1d/1d => FAILED
         4s  app requests inv of 80 by pm_3 alone only 80 about tx-2 => submitted
         4s  objects to close                                 => []
        "
    ));
}

#[test]
fn release_4_keeps_the_object_and_its_details() {
    check(
        "
        from release 3 until 4
         0s  app requests inv by pm_1 alone                   => submitted
         0s  ana acquires inv for 60s                         => token 1
         0s  ana begins inv with token 1 print order:         => L.1.inv within 3600000 ms
         0s  ana attaches pi_1 to inv with token 1            => attached pi_1
         0s  ana settles inv/1 with token 1 declined poor object waits 1d => FAILED
         1s  app requests inv by pm_2 alone about tx-2        => submitted
         1s  objects to close                                 => []
    ",
    );
}

#[test]
fn a_job_lowers_its_debt_after_each_decline_and_the_old_call_is_refused() {
    check(&format!(
        "{DECLINED}
         1s  app requests inv of 50 by pm_1 alone only 50     => refused: invoice inv was submitted with amount_minor 80, not 50; {DIFFERS}
         1s  app requests inv of 90 by pm_1 alone lowering    => refused: invoice inv was submitted with amount_minor 80, not 90; {DIFFERS}
         1s  app requests inv of 50 to ben by pm_1 alone lowering => refused: invoice inv was submitted with amount_minor 80, not 50; {DIFFERS}
         1s  app requests inv of 50 by pm_1 alone lowering at bank => refused: wrong terms for invoice inv: provider is psp, not bank
         2s  app requests inv of 50 by pm_1 alone lowering    => submitted
         2s  app requests inv of 50 by pm_1 alone lowering    => unchanged
         2s  app requests inv of 40 by pm_1 alone lowering    => refused: invoice inv was submitted with amount_minor 50, not 40; {DIFFERS}
         2s  app requests inv of 80 by pm_2 alone only 80     => refused: invoice inv was submitted with amount_minor 50, not 80; {DIFFERS}
         3s  ana settles inv/1 cancelled pi_1                 => PENDING
         3s  ana acquires inv for 60s                         => token 2
         3s  ana begins inv with token 2 print order: charging 50 => L.2.inv within 3600000 ms
         3s  app requests inv of 40 by pm_1 alone lowering    => refused: invoice inv was submitted with amount_minor 50, not 40; {DIFFERS}
         3s  ana settles inv/2 with token 2 declined stolen sole waits never because theft => FAILED
         4s  app requests inv of 40 by pm_1 alone lowering    => unchanged
         4s  balance of inv                                   => FAILED, owed 40, due 40
         5s  app requests inv of 30 by pm_2 alone lowering    => submitted
         5s  balance of inv                                   => PENDING, owed 30, due 30
        "
    ));
}

#[test]
fn a_job_lowers_no_debt_that_has_a_deposit_or_was_stated_apart() {
    for (fact, debt) in [
        ("hook records payment pi_a of 30 on inv => FAILED", 80),
        ("op records credit cn_1 of 10 on inv    => FAILED", 80),
        ("app states inv of 80                   => unchanged", 80),
        ("app states inv of 70 replacing 1       => corrected", 70),
    ] {
        check(&format!(
            "{DECLINED}
             1s  {fact}
             2s  app requests inv of 50 by pm_2 alone lowering => refused: invoice inv was submitted with amount_minor {debt}, not 50; {DIFFERS}
            "
        ));
    }
    for first in ["op submits", "app states"] {
        let stated = format!("release 5\n 0s {first} inv of 80 => submitted");
        check(&format!(
            "{}
             2s  app requests inv of 50 by pm_2 alone lowering => refused: invoice inv was submitted with amount_minor 80, not 50; {DIFFERS}
            ",
            DECLINED.replace("release 5", &stated)
        ));
    }
}

/// Returns a story in which a job has lowered 80 to 50, and its request waits for an attempt.
fn lowered(rest: &str) -> String {
    format!(
        "{DECLINED}
         1s  app requests inv of 50 by pm_1 alone lowering    => submitted
         1s  ana settles inv/1 cancelled pi_1                 => PENDING
         {rest}"
    )
}

#[test]
fn a_deposit_that_shows_after_the_lower_charge_is_a_question_and_no_overpayment() {
    let asked = lowered(
        "2s  ana acquires inv for 60s                         => token 2
         2s  ana begins inv with token 2 print order: charging 50 => L.2.inv within 3600000 ms
         2s  ana settles inv/2 with token 2 charged pi_2      => PAID
         3s  hook records payment pi_a of 30 on inv           => REVIEW
             alarm: inv pi_a: charged with another sum than invoiced
         3s  balance of inv                                   => REVIEW, owed 50, paid 80
         3s  step of inv                                      => StateDebt 30, pi_a
         3s  op resolves inv/2 charged pi_2                   => REVIEW
         3s  step of inv                                      => StateDebt 30, pi_a",
    );
    check(&format!(
        "{asked}
         4s  app states inv of 80 replacing 2                 => corrected
         4s  balance of inv                                   => PAID, owed 80, paid 80
        "
    ));
    check(&format!(
        "{asked}
         4s  app states inv of 50 replacing 2                 => unchanged
         4s  step of inv                                      => Refund 30, pi_a
        "
    ));
}

#[test]
fn a_deposit_that_shows_before_the_lower_charge_stops_it_until_the_debt_is_stated() {
    for (answer, due) in [
        ("app states inv of 80 replacing 2 => corrected", 50),
        ("app states inv of 50 replacing 2 => unchanged", 20),
        ("op resolves inv/2 charged pi_a   => FAILED", 20),
    ] {
        check(&lowered(&format!(
            "2s  hook records payment pi_a of 30 on inv       => REVIEW
                 alarm: inv pi_a: charged with another sum than invoiced
             2s  step of inv                                  => StateDebt 30, pi_a
             2s  app requests inv of 50 by pm_2 alone only 20 => unchanged
             3s  {answer}
             4s  app requests inv of {debt} by pm_2 alone only {due} => submitted
            ",
            debt = due + 30
        )));
    }
}

#[test]
fn a_credit_note_after_a_lower_amount_stops_the_charge_until_the_debt_is_stated() {
    for (credit, answer, balance) in [
        (
            30,
            "app states inv of 80 replacing 2 => corrected",
            "FAILED, owed 50, credited 30, due 50",
        ),
        (
            30,
            "app states inv of 50 replacing 2 => unchanged",
            "FAILED, owed 20, credited 30, due 20",
        ),
        (
            50,
            "app states inv of 80 replacing 2 => corrected",
            "FAILED, owed 30, credited 50, due 30",
        ),
        (
            50,
            "op resolves inv/2 charged cn_1   => CANCELLED",
            "CANCELLED, credited 50",
        ),
    ] {
        check(&lowered(&format!(
            "2s  op records credit cn_1 of {credit} on inv => REVIEW
             2s  step of inv                               => StateDebt {credit}, cn_1
             3s  {answer}
             3s  balance of inv                            => {balance}
            "
        )));
    }
}

#[test]
fn a_job_may_have_subtracted_the_confirmed_payment_of_another_customer_too() {
    check(&lowered(
        "2s  hook records payment pi_a of 30 on inv paid-by cus_ben => REVIEW
         3s  op resolves inv/2 charged pi_a                   => REVIEW
             alarm: inv pi_a: charged with another sum than invoiced
         3s  step of inv                                      => StateDebt 30, pi_a",
    ));
}

#[test]
fn a_job_lowers_no_debt_before_a_decline() {
    check(&format!(
        "
        from release 5
         0s  app requests inv of 80 by pm_1 alone only 80     => submitted
         0s  ana acquires inv for 60s                         => token 1
         0s  ana begins inv with token 1 print order: charging 80 => L.1.inv within 3600000 ms
         0s  ana settles inv/1 with token 1 declined rate_limited sole uncounted 1s => FAILED
         2s  app requests inv of 50 by pm_1 alone lowering    => refused: invoice inv was submitted with amount_minor 80, not 50; {DIFFERS}
        "
    ));
}

#[test]
fn each_new_repeat_with_other_metadata_needs_a_person_once() {
    check(&format!(
        "{PAID}
         1s  case of inv                                      => finished
         1s  app repeats inv getting pi_1 as 2 differing part => PAID
         1s  case of inv                                      => repeat_differs
         1s  step of inv                                      => CheckRepeats 0, pi_1
         2s  app repeats inv getting pi_1 as 3 differing part => PAID
         2s  needs of inv                                     => repeat_differs
         3s  clerk accepts repeats on inv                     => PAID
         3s  case of inv                                      => finished
         3s  step of inv                                      => none
         4s  app repeats inv getting pi_1 as 2 differing part => PAID
         4s  case of inv                                      => finished
         5s  app repeats inv getting pi_1 as 4 differing part => PAID
         5s  case of inv                                      => repeat_differs
         6s  app repeats other getting pi_1 as 4 differing part => refused: invoice other is not known
        "
    ));
}

#[test]
fn an_operator_accepts_only_the_repeats_that_the_form_has_shown() {
    let mut play = Play::new(Config::default(), limits::RELEASE, false);
    play.bootstrap();
    play.tell(&PAID.replace("from release 5", ""));
    let version = |play: &Play| play.view("inv").unwrap().journal.unwrap().version;
    play.ask(0, "app repeats inv getting pi_1 as 2 differing part");
    let seen = version(&play);
    play.ask(0, "app repeats inv getting pi_1 as 3 differing run/part");
    let answer = play.ask(0, &format!("clerk accepts repeats on inv seeing {seen}"));
    assert!(answer.starts_with("refused: version"), "{answer}");
    let repeats = play.view("inv").unwrap().extension.repeats.unwrap();
    let keys = repeats.unchecked.unwrap().keys;
    assert_eq!(format!("{keys:?}"), r#"["part", "run"]"#);
}

#[test]
fn a_repeat_counts_for_a_running_debit_and_for_an_invoice_of_an_earlier_release() {
    check(
        "
        from release 4 until 4
         0s  ana starts old with token 1 for 60s              => L.1.old within 3600000 ms
         0s  ana settles old/1 with token 1 charged pi_1      => PAID
         0s  op upgrades to 5                                 => done
         1s  app repeats old getting pi_1 as 2 differing part => PAID
         1s  case of old                                      => repeat_differs
         1s  step of old                                      => CheckRepeats 0, pi_1
         2s  ana starts inv with token 2 for 60s              => L.1.inv within 3600000 ms
         2s  ana settles inv/1 with token 2 pending 1d        => WAITING
         3s  app repeats inv getting pi_2 as 2 differing part => WAITING
         3s  case of inv                                      => repeat_differs
         4s  ana settles inv/1 charged pi_2                   => PAID
         4s  case of inv                                      => repeat_differs
    ",
    );
}

#[test]
fn another_method_pays_the_rest_after_a_final_decline_and_a_review() {
    check(
        "
        from release 5
         0s  app requests inv of 80 by pm_1 alone only 80     => submitted
         0s  ana acquires inv for 60s                         => token 1
         0s  ana begins inv with token 1 print order: charging 80 => L.1.inv within 3600000 ms
         0s  ana settles inv/1 with token 1 declined stolen sole waits never => FAILED
         1s  app requests inv of 50 by pm_1 alone lowering    => unchanged
         2s  hook records payment pi_a of 30 on inv           => REVIEW
             alarm: inv pi_a: charged with another sum than invoiced
         3s  app states inv of 50 replacing 2                 => unchanged
         4s  app requests inv of 50 by pm_1 alone only 20 after 1 => unchanged
         4s  app requests inv of 50 by pm_2 alone only 20     => submitted
    ",
    );
}
