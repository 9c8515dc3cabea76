//! Each entry of `tests/released/breaks.txt` names a step in the changelog, and a comparison that
//! runs. That comparison fails if the entry excuses nothing.

use anyhow::{Context, Result, ensure};
use billing_core::release::JOURNAL;

use crate::shared::{
    breaks::{check_against, parse, read_list},
    features::{ARCHIVE_FOLDER, FACTS, HTTP_API, OWN_LIVES, last_release, since},
};

const CHANGELOG: &str = include_str!("../../docs/CHANGELOG.md");

/// The comparisons with the last release alone: what its programs rely on.
const OF_PROGRAMS: &[&str] = &[
    "flags",
    "grpc",
    "metrics",
    "openapi",
    "openapi-leases",
    // No test makes this one: a page of the manual describes the difference, and has no example.
    "pages",
    "worker-flags",
];

/// The comparisons of stored data, each with the first number of a release that has that data.
const OF_STORED_DATA: &[(&str, u32)] = &[
    ("archive-audit", ARCHIVE_FOLDER),
    ("archive-list", ARCHIVE_FOLDER),
    ("archive-movements", ARCHIVE_FOLDER),
    ("bundle", HTTP_API),
    ("dev-answers", HTTP_API),
    ("dev-list", HTTP_API),
    ("dev-movements", JOURNAL),
    ("output", FACTS),
    ("own-list", OWN_LIVES),
    ("own-movements", OWN_LIVES),
    ("worker-output", FACTS),
];

fn is_compared(version: &str, comparison: &str) -> bool {
    if OF_PROGRAMS.contains(&comparison) {
        return version == last_release().version;
    }
    OF_STORED_DATA.iter().any(|(name, first)| {
        *name == comparison && since(*first).any(|release| release.version == version)
    })
}

fn on_one_line(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

fn check_entries(list: &str, changelog: &str) -> Result<()> {
    for listed in parse(list)? {
        let version = listed.version;
        ensure!(
            is_compared(version, listed.comparison),
            "no test makes the comparison `{}` with {version}",
            listed.comparison
        );
        let (later_versions, _) = changelog
            .split_once(&format!("\n## {version}\n"))
            .with_context(|| format!("the changelog has no section {version}"))?;
        let step = on_one_line(listed.step);
        ensure!(
            !step.is_empty() && on_one_line(later_versions).contains(&step),
            "no version after {version} has this step in the changelog: {step}"
        );
    }
    Ok(())
}

#[test]
fn each_break_has_its_step_in_the_changelog() -> Result<()> {
    check_entries(&read_list()?, CHANGELOG)
}

#[test]
fn an_entry_needs_a_later_step_and_a_comparison_that_runs() {
    let changelog = "\n## 0.5\n- Use the new\n  flag.\n## 0.4\n- Load the rules.\n## 0.3\n";
    for (is_accepted, list) in [
        (true, "step: Use the new flag.\n0.4 output: a"),
        (false, "step: Use another flag.\n0.4 output: a"),
        (false, "step: Load the rules.\n0.4 output: a"),
        (false, "step: \n0.4 output: a"),
        (false, "step: Use the new flag.\n0.4 outputs: a"),
        (false, "step: Use the new flag.\n0.4 flags: a"),
        (false, "step: Use the new flag."),
        (false, "0.4 output: a"),
    ] {
        let checked = check_entries(list, changelog);
        assert_eq!(checked.is_ok(), is_accepted, "{list}: {checked:?}");
    }
}

#[test]
fn a_comparison_must_find_exactly_the_listed_differences() {
    let list = "# A comment.\n\nstep: Use the new flag.\n0.4 output: a\n0.5 output: b\n";
    for (is_accepted, comparison, found) in [
        (true, "output", &["a"][..]),
        (true, "bundle", &[]),
        (false, "output", &[]),
        (false, "output", &["a", "b"]),
        (false, "bundle", &["a"]),
    ] {
        let found: Vec<String> = found.iter().map(ToString::to_string).collect();
        let checked = check_against(list, "0.4", comparison, &found);
        assert_eq!(checked.is_ok(), is_accepted, "{found:?}: {checked:?}");
    }
}
