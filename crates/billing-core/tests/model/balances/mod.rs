//! Random stories under the newest rules. No second ledger says what each answer must be: `story`
//! checks what holds after any command, and `books` judges honest reports by the true payments. A
//! failure prints its story.

mod books;
mod careless;
mod shop;
mod story;

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};

use billing_core::limits::RELEASE;

use crate::dice::Dice;
use crate::{STORIES, env_number, stories};
use story::Story;

const TIMES_MIN: u64 = 10;

/// The verbs and answers that every full run must reach.
const EXPECTED: [(&str, &str); 24] = [
    ("accepts total", "=> REVIEW"),
    ("undoes", "=> PENDING"),
    ("undoes", "=> PAID"),
    ("amends", "=> REVIEW"),
    ("hears won", "=> P"),
    ("states", "=> corrected"),
    ("awaiting", "=> WAITING"),
    ("giving", "=> P"),
    ("requests", "=> submitted"),
    ("offers", "=> WAITING"),
    ("records payment", "=> PENDING"),
    ("records payment", "=> REVIEW"),
    ("records transfer", "=> CHARGING"),
    ("records credit", "=> IN_DOUBT"),
    ("records refund", "=> PAID"),
    ("records refund", "=> CANCELLED"),
    ("records dispute", "=> FAILED"),
    ("records dispute", "=> PAID"),
    ("strikes", "=> PAID"),
    ("counting", "=> corrected"),
    ("ben settles", "=> PENDING"),
    ("ben settles", "=> PAID"),
    ("pending", "=> WAITING"),
    ("charging 40", "within"),
];

#[test]
fn balances_agree_with_the_true_payments() {
    let seeds = env_number("MODEL_SEED").map_or(1..=stories(), |seed| seed..=seed);
    let is_full = seeds.clone().count() as u64 >= STORIES;
    let mut met = BTreeMap::from(EXPECTED.map(|pair| (pair, 0)));
    for seed in seeds {
        let mut dice = Dice::new(seed);
        let is_honest = dice.percent(50);
        let upgrades = !is_honest && dice.percent(40);
        let mut story = Story::new(if upgrades { 2 } else { RELEASE });
        let play = if is_honest {
            shop::play
        } else {
            careless::play
        };
        let outcome = catch_unwind(AssertUnwindSafe(|| play(&mut story, &mut dice)));
        assert!(
            outcome.is_ok(),
            "the reason is above, and this is the story:\n{}\n\n\
             repeat with: MODEL_SEED={seed} cargo test -p billing-core --test model balances",
            story.lines.join("\n")
        );
        for ((verb, answer), times) in &mut met {
            let fits = |line: &&String| line.contains(verb) && line.contains(answer);
            *times += story.lines.iter().filter(fits).count() as u64;
        }
    }
    println!("{met:#?}");
    met.retain(|_, times| *times < TIMES_MIN);
    assert!(
        !is_full || met.is_empty(),
        "too seldom to be tested: {met:?}"
    );
}
