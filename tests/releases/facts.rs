//! The list of releases, and facts about a release that must stay true: a flag has a default, a
//! JSON field has a value. Later versions may add facts.
//!
//! To add a release, create its folder in `tests/released/`. Then run these tests at its commit with
//! `RECORD_RELEASE=COMMIT`, which writes the facts there. Never record a release again.

use std::{
    collections::{BTreeMap, BTreeSet},
    env, fs,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, ensure};

/// It has no archive, no corrections and no files of facts. The next release kept its flags and JSON
/// fields.
pub const FIRST_RELEASE: &str = "ff7b829";

/// Changes that docs/CHANGELOG.md announces: subject, released fact, today's fact.
const ANNOUNCED: [(&str, &str, &str); 1] =
    [("billing-worker --concurrency", "default 16", "default 64")];

/// One folder for each release, named by its commit.
pub fn releases() -> Result<Vec<PathBuf>> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released");
    let releases = fs::read_dir(folder)?.map(|entry| Ok(entry?.path()));
    let mut releases = releases.collect::<Result<Vec<_>>>()?;
    releases.retain(|path| path.is_dir());
    ensure!(releases.len() >= 2, "a release is missing: {releases:?}");
    Ok(releases)
}

/// The folders of the releases that have files of facts.
pub fn recorded_releases() -> Result<Vec<PathBuf>> {
    let mut releases = releases()?;
    releases.retain(|release| !release.ends_with(FIRST_RELEASE));
    Ok(releases)
}

/// Facts by subject. A file has one line for each subject, with a tab before each fact.
#[derive(Default)]
pub struct Facts(pub BTreeMap<String, BTreeSet<String>>);

impl Facts {
    pub fn add(&mut self, subject: &str, fact: impl Into<String>) {
        let facts = self.0.entry(subject.to_owned()).or_default();
        facts.insert(fact.into());
    }

    /// One line for each fact that `other` lacks.
    pub fn missing_in(&self, other: &Facts) -> Vec<String> {
        let none = BTreeSet::new();
        let missing = self.0.iter().flat_map(|(subject, facts)| {
            let missing = facts.difference(other.0.get(subject).unwrap_or(&none));
            missing.map(move |fact| format!("{subject}: {fact}"))
        });
        missing.collect()
    }

    /// Like [`Facts::check`], for every release.
    pub fn check_all(&self, name: &str) -> Result<()> {
        let releases = recorded_releases()?;
        releases.iter().try_for_each(|it| self.check(it, name))
    }

    /// Fails unless these facts include those in the release's file `name`.
    pub fn check(&self, release: &Path, name: &str) -> Result<()> {
        let path = release.join(name);
        if env::var("RECORD_RELEASE").is_ok_and(|commit| release.ends_with(commit)) {
            let lines = self.0.iter().map(|(subject, facts)| {
                let facts = Vec::from_iter(facts.iter().map(String::as_str));
                format!("{subject}\t{}\n", facts.join("\t"))
            });
            return Ok(fs::write(path, String::from_iter(lines))?);
        }
        let shown = path.display();
        let text = fs::read_to_string(&path).with_context(|| shown.to_string())?;
        ensure!(!text.is_empty(), "{shown} is empty");
        let mut released = Facts::default();
        for line in text.lines() {
            let (subject, facts) = line.split_once('\t').context("a line without facts")?;
            for fact in facts.split('\t') {
                let announced = ANNOUNCED.iter().find(|it| (it.0, it.1) == (subject, fact));
                released.add(subject, announced.map_or(fact, |it| it.2));
            }
        }
        let missing = released.missing_in(self).join("\n");
        ensure!(missing.is_empty(), "no longer true of {shown}:\n{missing}");
        Ok(())
    }
}
