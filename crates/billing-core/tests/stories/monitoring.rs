//! The times that the alerts about unknown outcomes and missing webhooks read.

use billing_core::limits::{DAY_MS, RELEASE};
use billing_core::release::LATER_NEWS;
use billing_core::{Config, WallTime};

use crate::check::Play;

/// A ledger that archives and restarts after every log entry, with commands on numbered days.
struct Days {
    play: Play,
    start: WallTime,
}

impl Days {
    fn new(release: u32) -> Self {
        let mut play = Play::new(Config::default(), release, true);
        play.bootstrap();
        let start = play.ledger.wall();
        Self { play, start }
    }

    fn on(&mut self, day: u64, command: &str, answer: &str) {
        let said = self.play.ask(day * DAY_MS, command);
        assert!(said.starts_with(answer), "{command}: {said}");
    }

    fn pay(&mut self, day: u64, token: u64) {
        self.on(day, &format!("ana asks i{token} of 49"), "");
        let finish = format!("ana finishes i{token}/1 charged id P{token} token {token}");
        self.on(day, &finish, "paid");
    }

    fn day_of(&self, at: WallTime) -> u64 {
        self.start.ms_until(at).div_ceil(DAY_MS)
    }

    fn news_missing_since(&self, today: u64) -> Option<u64> {
        let now = self.start.plus(today * DAY_MS);
        let since = self.play.ledger.news_missing_since(now)?;
        Some(self.day_of(since))
    }

    fn unknown_since(&self) -> Option<u64> {
        let invoice = self.play.ledger.unfinished().flatten().next();
        let since = invoice.expect("an unfinished invoice").unknown_since?;
        Some(self.day_of(since))
    }
}

#[test]
fn news_is_missing_once_a_payment_has_waited_two_days_for_it() {
    let mut days = Days::new(RELEASE);
    assert_eq!(days.news_missing_since(90), None);
    days.pay(1, 1);
    days.pay(2, 2);
    assert_eq!(days.news_missing_since(2), None);
    assert_eq!(days.news_missing_since(3), Some(1));

    days.on(4, "web tells i1 P1 succeeded of 49", "paid");
    assert_eq!(days.news_missing_since(90), None);
    days.pay(90, 3);
    assert_eq!(days.news_missing_since(91), None);
    assert_eq!(days.news_missing_since(92), Some(4));
}

#[test]
fn only_news_that_must_come_from_the_provider_counts() {
    for (news, counts) in [
        ("i1 P1 returned R1 of 49", true),
        ("new P2 succeeded of 49", true),
        ("i1 P1 succeeded of 49 checked", false),
        ("i1 P1 refunded F1 of 9", false),
        ("new P2 pending", false),
        ("new P2 failed", false),
    ] {
        let mut days = Days::new(RELEASE);
        days.pay(1, 1);
        let said = days.play.ask(2 * DAY_MS, &format!("web tells {news}"));
        assert!(!said.starts_with("refused"), "{news}: {said}");
        assert_eq!(days.news_missing_since(90).is_none(), counts, "{news}");
    }
}

#[test]
fn a_webhook_that_overtakes_the_holders_report_leaves_no_news_missing() {
    for reference in ["", " ref 1"] {
        let mut days = Days::new(RELEASE);
        days.on(1, "ana asks inv of 49", "");
        days.on(
            1,
            &format!("web tells inv P1 succeeded of 49{reference}"),
            "",
        );
        days.on(1, "ana finishes inv/1 charged id P1 token 1", "paid");
        assert_eq!(days.news_missing_since(90), None, "{reference}");
    }
}

#[test]
fn release_8_notes_no_times_of_news() {
    let mut days = Days::new(LATER_NEWS);
    days.pay(1, 1);
    assert_eq!(days.news_missing_since(90), None);
}

#[test]
fn an_outcome_is_unknown_from_its_first_request_until_a_payment_is_pending() {
    let mut days = Days::new(RELEASE);
    days.on(1, "ana asks inv of 49 keys 7d", "");
    days.on(1, "ana finishes inv/1 unsent token 1", "not before");
    assert_eq!(days.unknown_since(), None);
    days.on(2, "ben asks inv of 49 keys 7d", "");
    assert_eq!(days.unknown_since(), Some(2));
    days.on(2, "ben finishes inv/1 pending id P1 token 2", "pending");
    assert_eq!(days.unknown_since(), None);
}

#[test]
fn a_repeat_of_the_key_does_not_restart_the_time_of_an_unknown_outcome() {
    let mut days = Days::new(RELEASE);
    days.on(1, "ana asks inv of 49 keys 7d", "");
    days.on(1, "ana finishes inv/1 unknown token 1", "");
    days.on(2, "ben asks inv of 49 keys 7d", "");
    assert_eq!(days.unknown_since(), Some(1));
    days.on(2, "ben finishes inv/1 pending id P1 token 2", "pending");
}
