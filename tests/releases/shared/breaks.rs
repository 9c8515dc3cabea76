//! Reads `tests/released/breaks.txt`, the one list of deliberate differences from a release. A
//! comparison that may find such a difference ends in [`check`].

use std::{collections::BTreeSet, fs};

use anyhow::{Context, Result, ensure};
use billing_testkit::harness::steps::repository_path;

use super::features::Release;

pub fn read_list() -> Result<String> {
    let path = repository_path("tests/released/breaks.txt");
    Ok(fs::read_to_string(path)?)
}

/// One difference that a step of the changelog announces.
pub struct Break<'a> {
    /// Words of the changelog.
    pub step: &'a str,
    /// The version from which today's differs.
    pub version: &'a str,
    /// The name of the comparison that finds the difference.
    pub comparison: &'a str,
    pub difference: &'a str,
}

/// Parses a list. The head of `breaks.txt` describes the format.
pub fn parse(list: &str) -> Result<Vec<Break<'_>>> {
    let mut breaks = Vec::new();
    for entry in list.split("\n\n") {
        let mut lines = entry.lines().filter(|line| !line.starts_with('#'));
        let Some(first) = lines.next() else { continue };
        let step = first
            .strip_prefix("step: ")
            .with_context(|| format!("an entry must begin with `step: `: {first}"))?;
        let count_before = breaks.len();
        for line in lines {
            let malformed = || format!("expected `VERSION COMPARISON: DIFFERENCE`: {line}");
            let (place, difference) = line.split_once(": ").with_context(malformed)?;
            let (version, comparison) = place.split_once(' ').with_context(malformed)?;
            breaks.push(Break {
                step,
                version,
                comparison,
                difference,
            });
        }
        ensure!(breaks.len() > count_before, "`{step}` excuses nothing");
    }
    Ok(breaks)
}

/// Fails unless `differences` are exactly those that `breaks.txt` has for this release and this
/// comparison. `tests/releases/breaks.rs` has the names of the comparisons.
pub fn check(release: &Release, comparison: &str, differences: &[String]) -> Result<()> {
    check_against(&read_list()?, release.version, comparison, differences)
}

/// Like [`check`], with another list.
pub fn check_against(
    list: &str,
    version: &str,
    comparison: &str,
    differences: &[String],
) -> Result<()> {
    let listed: BTreeSet<&str> = parse(list)?
        .iter()
        .filter(|listed| listed.version == version && listed.comparison == comparison)
        .map(|listed| listed.difference)
        .collect();
    let found: BTreeSet<&str> = differences.iter().map(String::as_str).collect();
    let lines = |from: &BTreeSet<&str>, without: &BTreeSet<&str>| -> String {
        from.difference(without)
            .map(|difference| format!("\n{version} {comparison}: {difference}"))
            .collect()
    };
    let unlisted = lines(&found, &listed);
    ensure!(
        unlisted.is_empty(),
        "no longer as released. If that is deliberate, add it to tests/released/breaks.txt:{unlisted}"
    );
    let unused = lines(&listed, &found);
    ensure!(
        unused.is_empty(),
        "these lines of tests/released/breaks.txt excuse nothing:{unused}"
    );
    Ok(())
}
