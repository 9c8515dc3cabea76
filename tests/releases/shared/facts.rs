//! Facts about a release that must stay true: a flag has a default, a JSON field has a value. Later
//! versions may add facts.

use std::{
    collections::{BTreeMap, BTreeSet},
    env, fs,
};

use anyhow::{Context, Result, ensure};

use super::{breaks, features::Release};

/// Facts by subject. A file has one line for each subject, with a tab before each fact.
#[derive(Default)]
pub struct Facts(pub BTreeMap<String, BTreeSet<String>>);

impl Facts {
    fn parse(text: &str) -> Result<Facts> {
        let mut parsed = Facts::default();
        for line in text.lines() {
            let (subject, facts) = line.split_once('\t').context("a line without facts")?;
            for fact in facts.split('\t') {
                parsed.add(subject, fact);
            }
        }
        Ok(parsed)
    }

    fn to_text(&self) -> String {
        let lines = self.0.iter().map(|(subject, facts)| {
            let facts: Vec<_> = facts.iter().map(String::as_str).collect();
            format!("{subject}\t{}\n", facts.join("\t"))
        });
        lines.collect()
    }

    pub fn add(&mut self, subject: &str, fact: impl Into<String>) {
        let facts = self.0.entry(subject.to_owned()).or_default();
        facts.insert(fact.into());
    }

    /// One line for each fact that `other` lacks. For a fact `name=value`, the line also has the
    /// value in `other`.
    pub fn missing_in(&self, other: &Facts) -> Vec<String> {
        let none = BTreeSet::new();
        let mut lines = Vec::new();
        for (subject, facts) in &self.0 {
            let others = other.0.get(subject).unwrap_or(&none);
            for fact in facts.difference(others) {
                let other_value = fact.split_once('=').and_then(|(name, _)| {
                    let start = format!("{name}=");
                    others.iter().find_map(|other| other.strip_prefix(&start))
                });
                lines.push(match other_value {
                    Some(value) => format!("{subject}: {fact} (now {value})"),
                    None => format!("{subject}: {fact}"),
                });
            }
        }
        lines
    }

    /// Fails unless these facts include the `released` ones, but for the breaks of this comparison.
    pub fn check_includes(
        &self,
        released: &Facts,
        release: &Release,
        comparison: &str,
    ) -> Result<()> {
        ensure!(!released.0.is_empty(), "nothing to compare");
        breaks::check(release, comparison, &released.missing_in(self))
    }

    /// Like [`Facts::check_includes`], with the release's file `COMPARISON.txt`. If
    /// `RECORD_RELEASE` names the release, writes that file instead.
    pub fn check(&self, release: &Release, comparison: &str) -> Result<()> {
        let path = release.folder().join(format!("{comparison}.txt"));
        if env::var("RECORD_RELEASE").is_ok_and(|name| release.is_named(&name)) {
            return Ok(fs::write(path, self.to_text())?);
        }
        let text = fs::read_to_string(&path).with_context(|| path.display().to_string())?;
        self.check_includes(&Facts::parse(&text)?, release, comparison)
    }
}
