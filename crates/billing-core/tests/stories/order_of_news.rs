//! News comes twice, late and in any order. Each order gives the result of the true one, or needs a
//! person, and none permits a charge that the true order forbids.

use billing_core::Config;
use billing_core::limits::RELEASE;

use crate::check::Play;

const DAY_MS: u64 = 86_400_000;

/// What the provider has told about one debit of 80, in its true order.
const LIVES: &[&[&str]] = &[
    &["pending", "succeeded"],
    &["pending", "failed"],
    &["pending", "succeeded", "returned R1 of 80"],
    &["pending", "succeeded", "returned R1 of 30"],
    &[
        "pending",
        "succeeded",
        "refunded F1 of 30",
        "returned R1 of 80",
    ],
    &["pending", "succeeded", "failed"],
];

/// These need dates, because a second presentation looks like a repeat.
const LIVES_WITH_DATES: &[&[&str]] = &[
    &["pending", "failed", "pending"],
    &["pending", "failed", "pending", "succeeded"],
    &["pending", "failed", "pending", "failed"],
    &["succeeded", "returned R1 of 80", "pending"],
    &["succeeded", "returned R1 of 80", "pending", "succeeded"],
];

/// What a story ends with.
#[derive(Debug, PartialEq)]
struct End {
    balance: String,
    to_refund: u64,
    needs_person: bool,
    /// Whether Begin permits a charge, at the latest after a retry.
    can_be_charged: bool,
}

fn play(lines: &[&str]) -> End {
    let mut play = Play::new(Config::default(), RELEASE, false);
    play.bootstrap();
    play.ask(0, "ana asks inv of 80");
    for line in lines {
        let answer = play.ask(10_000, line);
        assert!(!answer.starts_with("refused"), "{answer} in {lines:#?}");
    }
    play.ask(2 * DAY_MS, "leader tick");
    let balance = play.balance("inv");
    let to_refund = play.view("inv").expect("the invoice").balance.to_refund;
    let case = play.case("inv");
    let needs_person = !["finished", "running", "awaits its application"].contains(&&*case);
    play.ask(2 * DAY_MS, "op retries inv");
    let due = play.view("inv").expect("the invoice").balance.due.max(1);
    let answer = play.ask(2 * DAY_MS, &format!("ben asks inv of 80 charging {due}"));
    End {
        balance,
        to_refund,
        needs_person,
        can_be_charged: answer.starts_with("L."),
    }
}

/// Calls `visit` with each order of the lines from position `from` on.
pub fn each_order<'a>(lines: &mut [&'a str], from: usize, visit: &mut impl FnMut(&[&'a str])) {
    if from == lines.len() {
        return visit(lines);
    }
    for next in from..lines.len() {
        lines.swap(from, next);
        each_order(lines, from + 1, visit);
        lines.swap(from, next);
    }
}

/// Plays each order of the holder's report and the news, and then each line once more.
fn check_life(life: &[&str], is_dated: bool, reference: &str) {
    let mut lines = vec!["ana finishes inv/1 pending id P1 ended token 1".to_owned()];
    for (second, status) in life.iter().enumerate() {
        let date = if is_dated {
            format!("dated {second}s")
        } else {
            String::new()
        };
        lines.push(format!("web tells inv P1 {status} {reference} {date}"));
    }
    let mut lines: Vec<&str> = lines.iter().map(String::as_str).collect();
    let true_end = play(&lines);
    each_order(&mut lines, 0, &mut |order| {
        let repeated = order.iter().chain(order.iter().rev()).copied().collect();
        for told in [order.to_vec(), repeated] {
            let end = play(&told);
            let is_right = end == true_end || end.needs_person;
            let is_safe = true_end.can_be_charged || !end.can_be_charged;
            assert!(is_right && is_safe, "{told:#?}: {end:?}, not {true_end:?}");
        }
    });
}

#[test]
fn dated_news_gives_the_same_result_or_a_question() {
    for life in LIVES.iter().chain(LIVES_WITH_DATES) {
        check_life(life, true, "ref 1");
        check_life(life, true, "");
    }
}

#[test]
fn news_without_dates_gives_the_same_result_or_a_question() {
    for life in LIVES {
        check_life(life, false, "ref 1");
        check_life(life, false, "");
    }
}

/// Plays each order of this news and of a holder's report without the payment's id. Bit `n` of
/// `referenced` says whether line `n` has the attempt's reference.
fn check_unnamed_life(life: &[&str], referenced: u32) {
    let mut news = Vec::new();
    for (second, status) in life.iter().enumerate() {
        let has_reference = referenced & (1 << second) != 0;
        let reference = if has_reference { "ref 1" } else { "" };
        news.push(format!(
            "web tells inv P1 {status} {reference} dated {second}s"
        ));
    }
    let mut lines = vec!["ana finishes inv/1 charged id P1 token 1"];
    lines.extend(news.iter().map(String::as_str));
    let true_end = play(&lines);
    lines[0] = "ana finishes inv/1 charged token 1";
    each_order(&mut lines, 0, &mut |order| {
        let end = play(order);
        let is_right = end == true_end || end.needs_person;
        let is_safe = end.to_refund == 0 && (true_end.can_be_charged || !end.can_be_charged);
        assert!(is_right && is_safe, "{order:#?}: {end:?}, not {true_end:?}");
    });
}

/// A payment that counts a second time would hide its return, or ask for a refund.
#[test]
fn a_report_without_an_id_gives_the_same_result_or_a_question() {
    let lives: [&[&str]; 5] = [
        &["pending", "succeeded"],
        &["pending", "succeeded", "succeeded"],
        &["pending", "succeeded", "returned R1 of 80"],
        &["pending", "succeeded", "returned R1 of 30"],
        &["pending", "succeeded", "refunded F1 of 30"],
    ];
    let without_pending = lives.map(|life| &life[1..]);
    for life in lives.into_iter().chain(without_pending) {
        for referenced in 0..1 << life.len() {
            check_unnamed_life(life, referenced);
        }
    }
}

#[test]
fn no_order_of_a_healthy_or_failed_debits_dated_news_needs_a_person() {
    for outcome in ["succeeded", "failed"] {
        let outcome = format!("web tells inv P1 {outcome} dated 2s");
        let mut lines = [
            "ana finishes inv/1 pending id P1 ended token 1",
            "web tells inv P1 pending dated 1s",
            "web tells inv P1 pending ref 1 dated 1s",
            &outcome,
            &outcome,
        ];
        let true_end = play(&lines);
        assert!(!true_end.needs_person);
        each_order(&mut lines, 0, &mut |order| {
            assert_eq!(play(order), true_end, "{order:#?}");
        });
    }
}

/// Attempts have asked for 49 and 54, and no news says which of them has made P1.
#[test]
fn no_refund_is_asked_while_the_amount_of_a_returned_payment_is_a_guess() {
    let mut lines = [
        "web tells inv P1 failed dated 1s",
        "web tells inv P1 returned R1 of 49 dated 2s",
        "web tells inv P2 succeeded dated 3s",
    ];
    each_order(&mut lines, 0, &mut |order| {
        let mut play = Play::new(Config::default(), RELEASE, true);
        play.bootstrap();
        play.ask(0, "ana asks inv of 49 version 1");
        play.ask(0, "ana finishes inv/1 declined token 1");
        play.ask(60_000, "ben asks inv of 54 version 2");
        play.ask(60_000, "ben finishes inv/2 pending id P2 token 2");
        for line in order {
            play.ask(61_000, line);
        }
        let guessed = "REVIEW, owed 54, paid 59, disputed 49";
        assert_eq!(play.balance("inv"), guessed, "{order:#?}");
        play.ask(62_000, "clerk amends P1 on inv to 49");
        let corrected = play.balance("inv");
        assert!(
            corrected.ends_with("owed 54, paid 54, disputed 49"),
            "{corrected} after {order:#?}"
        );
    });
}
