//! Random reports, news, look-ups and operators' actions on one own invoice, true or not. None may
//! break an invariant of the ledger, or leave the invoice open without a person being told.

use billing_core::limits::RELEASE;
use billing_core::{Config, InvoiceView};
use rand::rngs::Xoshiro256PlusPlus;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use crate::check::Play;

const STORIES: u64 = 60;
const STEPS: usize = 60;
const DAY_MS: u64 = 86_400_000;

/// A word with `|` stands for one of its parts, in which `_` is a space. `N` is the number of a
/// recent attempt, `T` a recent token, `TOTAL` and `DUE` are the invoice's, and `DATE` is a date.
const LINES: &[&str] = &[
    "ana|ben asks inv of TOTAL charging DUE |keys_1h|keys_30d |looks_1s|looks_2h ||reference",
    "ana|ben asks inv of TOTAL charging DUE keys_1h looks_1s",
    "ana|ben asks inv of TOTAL charging DUE |keys_30d |looks_1s |||again",
    "ana finishes inv/N unknown|unsent|declined|declined_never|charged |ended|ended token T",
    "ana finishes inv/N pending|charged id P1|P2|P3 |ended token T",
    "ben finishes inv/N charged|charged_id_P1|none_stopped_ana|none_stopped_ben",
    "web tells inv P1|P2|P3 pending|failed|failed_never|succeeded |ref_N|ref_N|ref_999 |DATE",
    "web tells inv P1|P1|P2 returned|returned|refunded R1|R2|R3 of 80|80|30 |ref_N |DATE",
    "web tells inv P1|P1|P2 reversed R1|R1|R2|T1 |ref_N |DATE|DATE|day_0s",
    "clerk judges P1|P2|R1|R1|R2 on inv is P1|P2|T1|standing|standing|reversed|checked",
    "op tells inv P1|P2|P3 pending|failed|succeeded |ref_N checked",
    "ana|ben answers inv/N none|none|charged|charged_id_P1|pending_id_P2|failed_id_P1|failed_id_P2",
    "ana|ben answers inv/N all P3_failed|P1_succeeded|P1_pending|P1_failed |ref_N|DATE ; \
     P3_failed|P2_succeeded_of_80_in_EUR|P2_pending_in_USD|P2_failed_never|P1_returned_R1_of_80|P1_reversed_R1 \
     |ref_2|ref_9",
    "ana|ben gives inv back",
    "op retries|retries|requeues|revokes|cancels|forces inv",
    "clerk resolves inv/N not_charged|not_charged|charged_P1|charged_P2|charged_P1#2 confirmed",
    "op exports inv/N from 0s to NOW stopped",
    "clerk strikes P1|P2|P1#2|T1|R1 of inv",
    "clerk records transfer T1|P1 of 30|80 on inv",
    "clerk undoes 1|2|3|4|5 on inv confirmed",
    "op states inv of 80|85 late",
    "leader questions inv P1|P2 beside other",
    "leader tick",
];

struct Story {
    play: Play,
    random: Xoshiro256PlusPlus,
    now_ms: u64,
    tokens: u64,
}

impl Story {
    fn view(&self) -> InvoiceView {
        self.play.view("inv").expect("the invoice")
    }

    fn tell(&mut self, line: &str) -> String {
        // A panic of the ledger shows the story so far.
        println!("{}ms {line}", self.now_ms);
        let answer = self.play.ask(self.now_ms, line);
        println!("    => {answer}");
        if let Some((_, token)) = answer.split_once(", token ") {
            let digits = token.split(',').next().unwrap_or(token);
            self.tokens = digits.parse().expect("a token");
        }
        answer
    }

    fn next_line(&mut self) -> String {
        let view = self.view();
        let newest = view.collection.and_then(|collection| {
            let attempts = collection.own_charge?.attempts;
            Some(u64::from(attempts.last()?.key.number.get()))
        });
        let mut recent = |newest: u64| {
            newest
                .saturating_sub(self.random.random_range(0..5) / 4)
                .max(1)
        };
        let number = recent(newest.unwrap_or(1)).to_string();
        let token = recent(self.tokens).to_string();
        let date = format!("dated {}ms", self.random.random_range(0..=self.now_ms));
        let pattern = LINES.choose(&mut self.random).expect("a line");
        let words: Vec<&str> = pattern
            .split(' ')
            .map(|word| {
                let parts: Vec<&str> = word.split('|').collect();
                *parts.choose(&mut self.random).expect("a part")
            })
            .collect();
        let total = view.bill.map_or(80, |bill| bill.amount.get());
        let spaced = words
            .join(" ")
            .replace('_', " ")
            .replace("/N", &format!("/{number}"));
        let filled: Vec<String> = spaced
            .split_whitespace()
            .map(|word| match word {
                "N" => number.clone(),
                "T" => token.clone(),
                "TOTAL" => total.to_string(),
                "DUE" => view.balance.due.max(1).to_string(),
                "DATE" => date.clone(),
                "NOW" => format!("{}ms", self.now_ms),
                other => other.to_owned(),
            })
            .collect();
        filled.join(" ")
    }

    fn has_pending_payment(&self) -> bool {
        let own = self.view().collection.and_then(|view| view.own_charge);
        own.is_some_and(|own| !own.pending.is_empty())
    }
}

fn play(seed: u64) {
    println!("story {seed}");
    let mut story = Story {
        play: Play::new(Config::default(), RELEASE, seed.is_multiple_of(10)),
        random: Xoshiro256PlusPlus::seed_from_u64(seed),
        now_ms: 1_000,
        tokens: 0,
    };
    story.play.bootstrap();
    story.play.prove_look_up();
    story.play.shows_look_ups = seed.is_multiple_of(3);
    let keys = if seed.is_multiple_of(2) {
        "keys 1h"
    } else {
        ""
    };
    story.tell(&format!("ana asks inv of 80 {keys}"));
    for _ in 0..STEPS {
        let pause = [0, 0, 1_000, 20_000, 400_000, 2 * DAY_MS].choose(&mut story.random);
        story.now_ms += pause.expect("a pause");
        let line = story.next_line();
        let who = line.split(' ').next().unwrap_or_default();
        if line.contains(" answers ") && !story.play.has_ticket(who) {
            continue;
        }
        let was_pending = story.has_pending_payment();
        let is_permitted = story.tell(&line).starts_with("L.");
        assert!(!(is_permitted && was_pending), "story {seed}");
    }
    for _ in 0..2 {
        story.now_ms += 40 * DAY_MS;
        story.tell("leader tick");
    }
    let case = story.play.case("inv");
    let is_silent = ["running", "awaits its application"].contains(&case.as_str());
    assert!(!is_silent, "story {seed} ends as {case}");
    story
        .play
        .ledger
        .check_invariants()
        .expect("the invariants");
}

#[test]
fn no_mix_of_reports_breaks_an_invariant_or_hides_an_open_invoice() {
    (0..STORIES).for_each(play);
}
