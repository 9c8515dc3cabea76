//! Reads the stories in this crate's folder `stories/`. A changed file needs no new build.

use std::path::Path;

use anyhow::{Context, Result};
use serde::de::DeserializeOwned;

use super::story::Story;

/// The stories that must pass: regressions, and those of the canaries.
pub fn fixed() -> Result<Vec<Story>> {
    read("fixed.ron")
}

/// Returns the item whose number is the seed. Seed 1 is the first, and the numbers wrap around.
pub fn by_seed<T>(items: Vec<T>, seed: u64) -> Result<T> {
    let position = seed.wrapping_sub(1).checked_rem(items.len() as u64);
    position
        .and_then(|position| items.into_iter().nth(position as usize))
        .context("the file has no story")
}

fn read<T: DeserializeOwned>(name: &str) -> Result<T> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("stories")
        .join(name);
    let text = std::fs::read_to_string(&path)
        .with_context(|| format!("cannot read {}", path.display()))?;
    ron::from_str(&text).with_context(|| path.display().to_string())
}
