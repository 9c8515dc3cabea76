//! A won dispute and a failed refund, and the news about returned money that cannot be recorded.

use billing_core::Config;
use billing_core::limits::RELEASE;

use crate::check::Play;
use crate::order_of_news::each_order;

pub const DAY_MS: u64 = 86_400_000;

/// Returns a ledger on its tenth day, whose invoice of 80 is paid by P1.
pub fn paid() -> Play {
    let mut play = Play::new(Config::default(), RELEASE, true);
    play.bootstrap();
    play.ask(0, "ana asks inv of 80");
    play.ask(0, "ana finishes inv/1 charged id P1 ended token 1");
    play.ask(10 * DAY_MS, "leader tick");
    play
}

/// Tells these lines on the tenth day. None may be refused.
pub fn tell(play: &mut Play, lines: &[&str]) {
    for line in lines {
        let answer = play.ask(10 * DAY_MS, line);
        assert!(!answer.starts_with("refused"), "{answer} in {lines:#?}");
    }
}

/// Returns the balance and the case.
pub fn end(play: &Play) -> String {
    format!("{}; {}", play.balance("inv"), play.case("inv"))
}

/// Whether the application gets a permission for the whole invoice after a retry.
pub fn is_charged_again(play: &mut Play) -> bool {
    play.ask(10 * DAY_MS, "app changes inv retry card-2");
    play.ask(10 * DAY_MS, "op retries inv");
    play.ask(10 * DAY_MS, "ben asks inv of 80")
        .starts_with("L.")
}

/// Plays the news in each order, and then once more.
fn check_each_order(news: &[&str], expected: &str) {
    each_order(&mut news.to_vec(), 0, &mut |order| {
        let mut play = paid();
        for _ in 0..2 {
            tell(&mut play, order);
            assert_eq!(end(&play), expected, "{order:#?}");
        }
    });
}

const RETURNED: &str = "web tells inv P1 returned R1 of 80 dated 2d";
const WON: &str = "web tells inv P1 reversed R1 dated 4d";
const RETURNED_AGAIN: &str = "web tells inv P1 returned R1 of 80 dated 6d";
const WON_AGAIN: &str = "web tells inv P1 reversed R1 dated 8d";
const SUCCEEDED: &str = "web tells inv P1 succeeded dated 0s";
const PAID: &str = "PAID, owed 80, paid 80; finished";
const LOST: &str = "FAILED, owed 80, disputed 80, due 80; money_returned";

#[test]
fn the_newest_date_decides_about_a_return_in_any_order() {
    check_each_order(&[SUCCEEDED, RETURNED, WON], PAID);
    check_each_order(&[SUCCEEDED, RETURNED, WON, RETURNED_AGAIN], LOST);
    check_each_order(&[RETURNED, WON, RETURNED_AGAIN, WON_AGAIN], PAID);
}

#[test]
fn a_won_dispute_is_not_charged_again() {
    let mut play = paid();
    tell(&mut play, &[RETURNED, WON]);
    assert!(!is_charged_again(&mut play));
    tell(&mut play, &[RETURNED_AGAIN]);
    let movements = "day 0: 80, day 2: -80, day 4: 80, day 6: -80";
    assert_eq!(play.movements("inv"), movements);
    let before_retry = play.ask(10 * DAY_MS, "ben asks inv of 80");
    assert_eq!(before_retry, "needs a person: FAILED");
    assert!(is_charged_again(&mut play));
}

#[test]
fn a_dispute_that_is_won_after_a_new_payment_leaves_an_overpayment() {
    let mut play = paid();
    tell(&mut play, &[RETURNED]);
    assert!(is_charged_again(&mut play));
    tell(
        &mut play,
        &["ben finishes inv/2 charged id P2 token 2", WON],
    );
    let overpaid = "REVIEW, owed 80, paid 160, to refund 80; question";
    assert_eq!(end(&play), overpaid);
}

#[test]
fn a_failed_refund_needs_a_person_in_any_order_until_it_is_made_again() {
    let refunded = "web tells inv P1 refunded F1 of 30 dated 2d";
    let failed = "web tells inv P1 reversed F1 dated 4d";
    let again = "web tells inv P1 refunded F1 of 30 dated 6d";
    let listed = "PAID, owed 80, paid 80; refund_failed";
    check_each_order(&[refunded, failed], listed);
    let made = "PAID, owed 80, paid 80, refunded 30; finished";
    check_each_order(&[refunded, failed, again], made);
}

#[test]
fn dates_that_cannot_tell_the_order_ask_and_permit_no_charge() {
    let unclear = [
        ("dated 2d", "dated 2d"),
        ("", "dated 4d"),
        ("dated 2d", ""),
        ("day 2d", "dated 60h"),
        ("dated 50h", "day 2d"),
        ("day 2d", "day 2d"),
    ];
    for (returned, reversed) in unclear {
        let returned = format!("web tells inv P1 returned R1 of 80 {returned}");
        let reversed = format!("web tells inv P1 reversed R1 {reversed}");
        each_order(&mut [&*returned, &*reversed], 0, &mut |order| {
            for (answer, expected) in [("reversed", PAID), ("standing", LOST)] {
                let mut play = paid();
                tell(&mut play, order);
                assert_eq!(play.questions("inv"), "R1 UnclearReversal", "{order:#?}");
                play.ask(10 * DAY_MS, "op resolves inv/1 charged P1");
                assert!(!is_charged_again(&mut play), "{order:#?}");
                tell(&mut play, &[&format!("clerk judges R1 on inv is {answer}")]);
                assert_eq!(end(&play), expected, "{order:#?}");
                let dated: Vec<_> = order
                    .iter()
                    .copied()
                    .filter(|line| !line.ends_with(' '))
                    .collect();
                tell(&mut play, &dated);
                assert_eq!(end(&play), expected, "a repeat of {dated:#?}");
            }
        });
    }
}

#[test]
fn two_different_days_tell_the_order() {
    let returned = "web tells inv P1 returned R1 of 80 day 2d";
    check_each_order(&[returned, "web tells inv P1 reversed R1 day 3d"], PAID);
}

/// Release 7 had no reversals, so a person struck the return of a won dispute.
#[test]
fn a_return_that_is_dated_after_its_strike_counts_again() {
    let mut play = paid();
    tell(&mut play, &[RETURNED, "clerk strikes R1 of inv", RETURNED]);
    assert_eq!(end(&play), PAID);
    play.ask(12 * DAY_MS, "web tells inv P1 returned R1 of 80 dated 11d");
    assert_eq!(end(&play), LOST);
}

#[test]
fn the_reversal_of_an_unknown_id_asks_about_the_return_that_counts() {
    let mut play = paid();
    tell(
        &mut play,
        &[RETURNED, "web tells inv P1 reversed R2 dated 4d"],
    );
    assert_eq!(play.questions("inv"), "R1 UnclearReversal");
    assert!(!is_charged_again(&mut play));
    tell(&mut play, &["clerk judges R1 on inv is reversed"]);
    assert_eq!(end(&play), PAID);
}

#[test]
fn news_that_cannot_be_recorded_lists_the_invoice_until_a_person_has_checked_it() {
    for (news, id) in [
        ("returned F1 of 80", "F1"),
        ("refunded F1 of 20", "F1"),
        ("returned P1 of 80", "P1"),
        ("reversed P1", "P1"),
    ] {
        let news = format!("web tells inv P1 {news}");
        let mut play = paid();
        tell(
            &mut play,
            &["web tells inv P1 refunded F1 of 30", &news, &news],
        );
        assert_eq!(play.case("inv"), "unrecorded_news", "{news}");
        tell(
            &mut play,
            &[&format!("clerk judges {id} on inv is checked"), &news],
        );
        assert_eq!(end(&play), "PAID, owed 80, paid 80, refunded 30; finished");
    }
}

#[test]
#[ignore = "long"]
fn a_return_beyond_the_limit_on_entries_lists_the_invoice() {
    let mut play = paid();
    for number in 1..=63 {
        tell(
            &mut play,
            &[&format!("web tells inv P1 refunded F{number} of 1")],
        );
    }
    assert_eq!(play.case("inv"), "finished");
    tell(&mut play, &[RETURNED]);
    assert_eq!(play.case("inv"), "unrecorded_news");
}

#[test]
fn a_typed_entry_and_news_of_the_same_sum_are_a_question_in_any_order() {
    let typed = "clerk records refund mine of 30 from P1 on inv";
    let news = "web tells inv P1 refunded F1 of 30 dated 2d";
    each_order(&mut [typed, news], 0, &mut |order| {
        for (answer, refunded) in [
            ("clerk strikes mine of inv", 30),
            ("clerk judges mine on inv is standing", 60),
        ] {
            let mut play = paid();
            tell(&mut play, order);
            assert_eq!(play.questions("inv"), "mine MayRepeatNews");
            tell(&mut play, &[answer, news]);
            let expected = format!("PAID, owed 80, paid 80, refunded {refunded}; finished");
            assert_eq!(end(&play), expected);
        }
    });
    let mut play = paid();
    let typed = "clerk records dispute mine of 80 from P1 on inv";
    tell(&mut play, &[typed, RETURNED]);
    assert_eq!(play.questions("inv"), "mine MayRepeatNews");
    tell(&mut play, &["clerk strikes mine of inv"]);
    assert_eq!(end(&play), LOST);
}

#[test]
fn a_second_refund_counts_once_the_provider_has_shown_the_typed_one() {
    let mut play = paid();
    let typed = "clerk records refund F1 of 3 from P1 on inv";
    let first = "web tells inv P1 refunded F1 of 3 dated 2d";
    let second = "web tells inv P1 refunded F2 of 3 dated 3d";
    tell(&mut play, &[typed, first, second]);
    assert_eq!(end(&play), "PAID, owed 80, paid 80, refunded 6; finished");
}

/// Release 7 knew a won dispute only as a further success, which a person had to confirm.
#[test]
fn a_win_that_was_also_reported_as_a_success_shows_no_refund() {
    let mut play = paid();
    let confirmed = "op confirms inv/1 P1#2";
    tell(
        &mut play,
        &[RETURNED, "web tells inv P1 succeeded dated 4d", confirmed],
    );
    assert_eq!(end(&play), "PAID, owed 80, paid 80, disputed 80; finished");
    tell(&mut play, &[WON]);
    assert_eq!(end(&play), "REVIEW, owed 80, paid 160; question");
    tell(&mut play, &["clerk strikes P1#2 of inv"]);
    assert_eq!(end(&play), PAID);
}

#[test]
fn a_reversal_under_another_id_asks_in_any_order_and_after_any_repeat() {
    let reversed = "web tells inv P1 reversed R2 dated 4d";
    for returned in [RETURNED, "clerk records dispute R1 of 80 from P1 on inv"] {
        each_order(&mut [returned, reversed], 0, &mut |order| {
            for (answer, expected) in [("reversed", PAID), ("standing", LOST)] {
                let mut play = paid();
                tell(&mut play, order);
                assert_eq!(play.questions("inv"), "R1 UnclearReversal", "{order:#?}");
                tell(&mut play, &["web tells inv P1 returned R1 of 80 day 2d"]);
                assert!(!is_charged_again(&mut play), "{order:#?}");
                let answer = format!("clerk judges R1 on inv is {answer}");
                tell(&mut play, &[&answer, reversed, RETURNED]);
                assert_eq!(end(&play), expected, "{order:#?}");
            }
        });
    }
}

#[test]
fn a_reversal_is_not_about_a_return_with_a_later_date() {
    check_each_order(
        &[RETURNED_AGAIN, "web tells inv P1 reversed R2 dated 4d"],
        LOST,
    );
}

/// A person has struck the provider's entry, and typed its true amount under another id.
#[test]
fn the_reversal_of_a_struck_entry_asks_about_the_typed_one() {
    let mut play = paid();
    let lines = [
        "web tells inv P1 refunded F1 of 30 dated 2d",
        "clerk strikes F1 of inv",
        "clerk records refund F1-2 of 20 from P1 on inv",
    ];
    tell(&mut play, &lines);
    play.ask(12 * DAY_MS, "web tells inv P1 reversed F1 dated 11d");
    assert_eq!(play.questions("inv"), "F1-2 UnclearReversal");
}

#[test]
fn unrecorded_news_stops_an_invoice_that_was_retried_before() {
    let mut play = paid();
    let unrecorded = "web tells inv C1 reversed R1 dated 4d";
    tell(&mut play, &[RETURNED, "op retries inv", unrecorded]);
    assert!(!is_charged_again(&mut play));
    let checked = "clerk judges R1 on inv is checked";
    tell(&mut play, &[checked, unrecorded]);
    assert_ne!(play.case("inv"), "unrecorded_news");
    tell(&mut play, &["web tells inv C1 reversed R1 dated 8d"]);
    assert_eq!(play.case("inv"), "unrecorded_news");
    tell(&mut play, &[checked]);
    assert!(is_charged_again(&mut play));
}
