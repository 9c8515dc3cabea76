//! Shrinks failed stories to the fewest steps that break the same property.

use anyhow::Result;

use super::play::{self, Impossible};
use super::story::{FailedStory, Step, Story};
use crate::world::World;

/// A shrink takes seconds, and a sweep may have hundreds of failures.
const SHRUNK_MAX: usize = 30;
/// A story alone does not depend on the seed, except for the order of simultaneous messages.
const SEED: u64 = 1;

/// Shrinks the failures and prints them, the shortest first. Skips a failure that has all acts of
/// a shrunk one with the same property, because it probably has the same cause.
pub fn print_shrunk(mut failures: Vec<FailedStory>) -> Result<()> {
    failures.sort_by_key(|failure| failure.story.acts().count());
    let mut shrunk_count = 0;
    while !failures.is_empty() && shrunk_count < SHRUNK_MAX {
        let failure = failures.remove(0);
        let breaks = |story: &Story| Ok(broken_by(story)?.as_ref() == Some(&failure.breaks));
        if !breaks(&failure.story)? {
            eprintln!("This story fails only with the faults or customers of its seed:\n{failure}");
            continue;
        }
        let story = shrink(failure.story.clone(), breaks)?;
        let before = failures.len();
        failures
            .retain(|other| other.breaks != failure.breaks || !has_acts_of(&other.story, &story));
        eprintln!(
            "Shrunk from {} steps to {}. {} more failures have these acts:\n    {},",
            failure.story.steps.len(),
            story.steps.len(),
            before - failures.len(),
            FailedStory { story, ..failure }
        );
        shrunk_count += 1;
    }
    if !failures.is_empty() {
        eprintln!("{} more failures are not shrunk.", failures.len());
    }
    Ok(())
}

fn has_acts_of(story: &Story, shrunk: &Story) -> bool {
    (shrunk.acts()).all(|act| story.acts().any(|other| other == act))
}

/// Plays the story alone in the fast mode, and returns the property that it breaks.
fn broken_by(story: &Story) -> Result<Option<String>> {
    let mut world = World::new(SEED, super::fast_settings())?;
    world.wait_until_bootstrapped()?;
    let played = play::play(
        &mut world,
        std::slice::from_ref(story),
        Impossible::Skipped,
        &[],
    );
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
            return Ok(story);
        }
        length = length.div_ceil(2);
    }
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
