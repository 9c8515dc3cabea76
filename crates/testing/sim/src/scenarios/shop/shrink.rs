//! Shrinks failed stories to the fewest steps that break the same property.

use anyhow::Result;

use super::play::{self, Impossible};
use super::story::{FailedStory, Step, Story};
use crate::world::World;

/// A shrink takes seconds, and a sweep may have hundreds of failures.
const SHRUNK_MAX: usize = 30;
/// A story alone does not depend on the seed, except for the order of simultaneous messages.
const SEED: u64 = 1;

/// Shrinks the failures and prints them. Takes the properties by turns, and of each the story with
/// the fewest acts. Skips a failure that probably has the cause of a shrunk one. `hidden_choice` is
/// that of the failed run.
pub fn print_shrunk(mut failures: Vec<FailedStory>, hidden_choice: Option<&str>) -> Result<()> {
    // Dropping any earlier step also breaks an `Expect`, so shrinking would hide the cause.
    failures.retain(|failure| failure.breaks != "story_holds");
    failures.sort_by_cached_key(|failure| (failure.story.acts().count(), failure.to_string()));
    let mut tried: Vec<String> = Vec::new();
    for _ in 0..SHRUNK_MAX {
        let times_tried = |property| tried.iter().filter(|known| *known == property).count();
        let next = (0..failures.len()).min_by_key(|next| times_tried(&failures[*next].breaks));
        let Some(next) = next else {
            return Ok(());
        };
        let failure = failures.remove(next);
        tried.push(failure.breaks.clone());
        let breaks =
            |story: &Story| Ok(broken_by(story, hidden_choice)?.as_ref() == Some(&failure.breaks));
        if !breaks(&failure.story)? {
            eprintln!("This story fails only with the faults or customers of its seed:\n{failure}");
            continue;
        }
        let steps_before = failure.story.steps.len();
        let shrunk = FailedStory {
            story: shrink(failure.story.clone(), breaks)?,
            ..failure
        };
        let failures_before = failures.len();
        failures.retain(|other| !may_explain(&shrunk, other));
        eprintln!(
            "Shrunk from {steps_before} steps to {}. Further failures with its acts: {}.\n    {shrunk},",
            shrunk.story.steps.len(),
            failures_before - failures.len(),
        );
    }
    eprintln!("Failures that are not shrunk: {}.", failures.len());
    Ok(())
}

/// Whether `other` breaks the same property in the same kind of shop, and has every act and every
/// upset of the shrunk story.
fn may_explain(shrunk: &FailedStory, other: &FailedStory) -> bool {
    use Step::{KillWorkers, RestoreBackup, RestoreDatabase, RestoreInHaste, StopWorker};
    let matters = |step: &&Step| {
        step.act().is_some()
            || [
                KillWorkers,
                RestoreBackup,
                RestoreDatabase,
                RestoreInHaste,
                StopWorker,
            ]
            .contains(step)
    };
    shrunk.breaks == other.breaks
        && shrunk.story.storage.has_table() == other.story.storage.has_table()
        && shrunk
            .story
            .steps
            .iter()
            .filter(matters)
            .all(|step| other.story.has(*step))
}

/// Plays the story alone in the fast mode, and returns the property that it breaks.
fn broken_by(story: &Story, hidden_choice: Option<&str>) -> Result<Option<String>> {
    let mut settings = super::fast_settings();
    settings.hidden_choice = hidden_choice.map(str::to_owned);
    let mut world = World::new(SEED, settings)?;
    world.wait_until_bootstrapped()?;
    let stories = std::slice::from_ref(story);
    let played = play::play(&mut world, stories, Impossible::Skipped, &[]);
    Ok(played
        .err()
        .map(|error| play::property_of(&error).to_owned()))
}

/// Drops ever shorter runs of steps while the story still `fails`. In the result, no single step
/// can be dropped.
fn shrink(mut story: Story, fails: impl Fn(&Story) -> Result<bool>) -> Result<Story> {
    let mut length = story.steps.len().div_ceil(4).max(1);
    loop {
        let before = story.steps.len();
        // From the end, because the steps after the failure are the easiest to drop.
        let mut end = before;
        while end > 0 {
            let start = end.saturating_sub(length);
            let steps: Vec<Step> = [&story.steps[..start], &story.steps[end..]].concat();
            let shorter = Story { steps, ..story };
            if fails(&shorter)? {
                story = shorter;
            }
            end = start;
        }
        if length == 1 && story.steps.len() == before {
            break;
        }
        length = length.div_ceil(2);
    }
    // A stall that holds no charge only lets the workers run, and a stored story refuses it.
    for position in 0..story.steps.len() {
        if matches!(story.steps[position], Step::Stall(_)) {
            let mut simpler = story.clone();
            simpler.steps[position] = Step::Work;
            if fails(&simpler)? {
                story = simpler;
            }
        }
    }
    Ok(story)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_steps_that_the_failure_needs_are_left() -> Result<()> {
        let story: Story = ron::from_str(
            "(Files, Absent, [Price(9), Bill(Visa), Work, Days(1), Do(Refund), Work, Chores, Work])",
        )?;
        let fails = |story: &Story| {
            let mut steps = story.steps.iter();
            Ok(steps.any(|step| matches!(step, Step::Bill(_)))
                && steps.any(|step| step.act().is_some())
                && steps.any(|step| *step == Step::Work))
        };
        let shrunk = shrink(story, fails)?.to_string();
        assert_eq!(shrunk, "(Files, Absent, [Bill(Visa), Do(Refund), Work])");
        Ok(())
    }
}
