//! News that comes before its invoice, dates that come after their payment, and a final failure that
//! only a look-up has.

use billing_core::limits::{EARLY_NEWS_MAX, RELEASE};
use billing_core::{Config, InvoiceId};

use crate::check::{Play, check};
use crate::order_of_news::each_order;
use crate::reversals::{DAY_MS, end, paid, tell};

/// `is_stored`: the ledger archives all that it can.
pub fn empty(is_stored: bool) -> Play {
    let mut play = Play::new(Config::default(), RELEASE, is_stored);
    play.bootstrap();
    play
}

#[test]
fn the_first_begin_sees_all_news_that_has_left_the_memory_meanwhile() {
    let permitted = "L.1.inv of 80 within 60000 ms, token 1";
    for (news, answer) in [
        (&["pending"][..], "pending: P1"),
        (&["succeeded of 80"], "paid by P1"),
        (&["pending dated 1d", "succeeded dated 2d"], "paid by P1"),
        (&["succeeded of 30"], "other amount: 50 due"),
        (&["failed"], permitted),
        (&["refunded F1 of 30"], "paid by P1"),
        (&["returned R1 of 80"], "needs a person: FAILED"),
        (
            &["reversed R1 dated 3d", "returned R1 of 80 dated 2d"],
            "paid by P1",
        ),
    ] {
        let mut play = empty(true);
        for status in news.iter().chain(news) {
            tell(&mut play, &[&format!("web tells inv P1 {status}")]);
        }
        let id = InvoiceId::new("inv").unwrap();
        // A return needs a person, so its invoice stays in memory.
        if news.iter().any(|status| status.starts_with("returned")) {
            let is_reversed = news.iter().any(|status| status.starts_with("reversed"));
            assert_eq!(play.case("inv") == "question", !is_reversed, "{news:?}");
        } else {
            assert!(play.ledger.archived_number(&id).is_some(), "{news:?}");
            assert!(play.ledger.counts().iter().all(|(_, count)| *count == 0));
            assert!(play.view("inv").is_none());
        }
        assert_eq!(
            play.ask(10 * DAY_MS, "ana asks inv of 80"),
            answer,
            "{news:?}"
        );
    }
}

#[test]
fn the_refund_of_an_old_payment_adds_no_payment_to_a_month() {
    let mut play = empty(false);
    tell(
        &mut play,
        &[
            "web tells inv P1 refunded F1 of 30 dated 9d",
            "ana asks inv of 80",
        ],
    );
    assert_eq!(play.movements("inv"), "day 9: -30");
}

#[test]
fn early_news_with_our_reference_is_listed_and_uses_its_number_up() {
    let mut play = empty(false);
    tell(&mut play, &["web tells inv P1 failed ref 1"]);
    assert_eq!(play.case("inv"), "question");
    let answer = play.ask(10 * DAY_MS, "ana asks inv of 80");
    assert_eq!(answer, "L.2.inv of 80 within 60000 ms, token 1");
}

#[test]
fn early_news_is_bounded_and_counts_for_an_invoice_that_an_operator_states() {
    let mut play = empty(false);
    for number in 0..EARLY_NEWS_MAX {
        tell(
            &mut play,
            &[&format!("web tells inv P1 refunded F{number} of 1")],
        );
    }
    let answer = play.ask(10 * DAY_MS, "web tells inv P1 refunded one-more of 1");
    assert!(answer.starts_with("refused"), "{answer}");
    tell(&mut play, &["op submits inv of 80"]);
    assert_eq!(end(&play), "PAID, owed 80, paid 80, refunded 32; finished");
}

#[test]
fn the_providers_date_replaces_only_an_assumed_one() {
    let mut play = empty(false);
    play.ask(0, "ana asks inv of 80 looks 1h");
    play.ask(0, "ana finishes inv/1 unknown ended token 1");
    tell(
        &mut play,
        &[
            "ana asks inv of 80 looks 1h",
            "ana answers inv/1 charged id P1",
        ],
    );
    tell(&mut play, &["web tells inv P1 refunded F1 of 30"]);
    assert_eq!(play.movements("inv"), "day 10: 50");
    let dated = [
        "web tells inv P1 succeeded day 0s",
        "web tells inv P1 succeeded dated 3d",
        "web tells inv P1 refunded F1 of 30 dated 5d",
    ];
    tell(&mut play, &dated);
    assert_eq!(play.movements("inv"), "day 0: 80, day 5: -30, day 10: 0");
}

/// A look-up that finds a refund or a return reports it like this, each time that it is asked.
#[test]
fn money_back_with_a_reference_ends_the_attempt_of_a_payment_that_had_none() {
    for back in [
        "refunded F1 of 30",
        "refunded F1 of 80",
        "returned R1 of 80",
    ] {
        let mut play = empty(false);
        play.ask(0, "ana asks inv of 80 looks 1h");
        play.ask(0, "ana finishes inv/1 unknown ended token 1");
        let back = format!("web tells inv P1 {back} ref 1");
        tell(&mut play, &["web tells inv P1 succeeded of 80", &back]);
        let answer = play.ask(10 * DAY_MS, "ben asks inv of 80 looks 1h");
        let expected = if back.contains("refunded") {
            "paid by P1"
        } else {
            "needs a person: FAILED"
        };
        assert_eq!(answer, expected, "{back}");
    }
}

#[test]
fn a_webhook_a_second_after_the_report_adds_no_fact() {
    let mut play = paid();
    let version = |play: &Play| play.view("inv").unwrap().journal.unwrap().version;
    let before = version(&play);
    tell(&mut play, &["web tells inv P1 succeeded dated 1s"]);
    assert_eq!(version(&play), before);
}

#[test]
fn a_final_failure_that_a_look_up_or_a_webhook_brings_holds_when_the_attempt_ends() {
    for report in [
        "ben answers inv/1 failed id P1 never",
        "web tells inv P1 failed never ref 1",
    ] {
        check(&format!(
            "from release 8
             0s  ana asks inv of 80 looks 1h window 1s    => L.1.inv of 80 within 1000 ms, token 1
             1s  ana finishes inv/1 unknown ended token 1 => unknown: L.1.inv of ana, look up in 3600000 ms
             1s  ben asks inv of 80 looks 1h              => look up; unknown: L.1.inv of ana, look up in 3600000 ms
             1s  {report}                                 => unknown: L.1.inv of ana, look up in 3600000 ms
             2h  ben asks inv of 80 looks 1h              => look up; unknown: L.1.inv of ana, look up in 0 ms
             2h  ben answers inv/1 none                   => needs a person: FAILED
        "
        ));
    }
}

#[test]
fn a_payment_of_an_invoice_that_is_cancelled_before_its_first_begin_is_listed() {
    let paid = "web tells inv P1 succeeded of 80";
    let refunded = "web tells inv P1 refunded F1 of 80";
    for (news, case) in [
        (&[paid][..], "question"),
        (&[paid, "web tells inv P1 refunded F1 of 30"], "question"),
        (
            &[paid, refunded, "web tells inv P1 reversed F1"],
            "question",
        ),
        (&[paid, refunded], "finished"),
        (&[refunded], "finished"),
    ] {
        let mut lines = [news, &["app changes inv cancel"]].concat();
        each_order(&mut lines, 0, &mut |order| {
            let mut play = empty(true);
            tell(&mut play, order);
            assert_eq!(play.case("inv"), case, "{order:#?}");
        });
    }
}

#[test]
fn repeats_of_a_running_debit_do_not_fill_the_early_news() {
    let mut play = empty(true);
    for hours in 1..=2 * EARLY_NEWS_MAX {
        tell(
            &mut play,
            &[&format!("web tells inv P1 pending expected {hours}h")],
        );
    }
    let id = InvoiceId::new("inv").unwrap();
    assert!(play.ledger.archived_number(&id).is_some());
}

#[test]
fn a_return_that_is_known_ends_the_attempt_that_is_found_to_have_made_its_payment() {
    for (amount, expected) in [
        (80, "FAILED, owed 80, disputed 80, due 80; money_returned"),
        (
            30,
            "FAILED, owed 80, paid 50, disputed 30, due 30; money_returned",
        ),
    ] {
        let returned = format!("web tells inv P1 returned R1 of {amount}");
        for found in [&format!("{returned} ref 1"), "op resolves inv/1 charged P1"] {
            let mut play = empty(true);
            play.ask(0, "ana asks inv of 80 looks 1h");
            play.ask(0, "ana finishes inv/1 unknown ended token 1");
            tell(
                &mut play,
                &["web tells inv P1 succeeded of 80", &returned, found],
            );
            assert_eq!(end(&play), expected, "{found}");
        }
    }
}
