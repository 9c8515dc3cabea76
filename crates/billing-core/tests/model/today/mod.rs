//! Small reference models of today's rules, one for each topic. They share no code with the ledger.

mod debts;
mod orders;
mod splits;

use billing_core::{Config, limits};

use crate::check::Play;
use crate::dice::Dice;
use crate::stories;

trait ReferenceModel: Default {
    /// Draws a step and applies it. Returns its lines, and whether the ledger must accept them.
    fn act(&mut self, dice: &mut Dice, nth: u64) -> (String, bool);

    /// Panics with the story if the ledger shows another state.
    fn compare(&self, play: &Play, story: &str);
}

fn follow<Model: ReferenceModel>() {
    for seed in 1..=stories() {
        let mut dice = Dice::new(seed);
        let mut model = Model::default();
        let mut play = Play::new(Config::default(), limits::RELEASE, false);
        play.bootstrap();
        let mut story = String::new();
        for nth in 0..10 {
            let (lines, is_accepted) = model.act(&mut dice, nth);
            for line in lines.lines().map(str::trim) {
                let answer = play.ask(1_000, line);
                story += &format!("\n1s  {line} => {answer}");
                assert_eq!(!answer.starts_with("refused"), is_accepted, "{story}");
            }
            model.compare(&play, &story);
        }
    }
}
