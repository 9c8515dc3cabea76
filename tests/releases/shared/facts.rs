//! Facts about a release that must stay true: a flag has a default, a JSON field has a value. Later
//! versions may add facts.

use std::{
    collections::{BTreeMap, BTreeSet},
    env, fs,
    path::Path,
};

use anyhow::{Context, Result, ensure};

use super::features::{FACTS, Release, since};

/// Changes that docs/CHANGELOG.md announces: subject, released fact, today's fact.
const ANNOUNCED: [(&str, &str, &str); 8] = [
    ("billing-worker --concurrency", "default 16", "default 64"),
    ("billing-worker --grace", "default 30s", "default 5s"),
    // A transfer has paid the rest of the cancelled invoice `late`. It may have been owed.
    (
        "/v1/invoices/late",
        ".balance.to_refund_minor=5300",
        ".balance.to_refund_minor=0",
    ),
    ("list row 18", "to_refund_minor=5300", "to_refund_minor=0"),
    ("list row 21", "to_refund_minor=5300", "to_refund_minor=0"),
    // The excess of `march` waits for a split, because it may pay the customer's other invoice.
    (
        "/v1/invoices/march",
        ".balance.to_refund_minor=5000",
        ".balance.to_refund_minor=0",
    ),
    ("list row 19", "to_refund_minor=5000", "to_refund_minor=0"),
    ("list row 22", "to_refund_minor=5000", "to_refund_minor=0"),
];

/// Which package checks the facts about a command.
#[derive(Clone, Copy, PartialEq)]
pub enum Part {
    /// The root package.
    Product,
    /// The package in `tests/stripe`.
    Stripe,
}

impl Part {
    fn of(command: &str) -> Part {
        // With `-o`, it is a run of `source check`, and not one of its flags.
        let starts = [
            "billing-worker",
            "billing-sandbox",
            "billingctl source check -o ",
        ];
        if starts.iter().any(|start| command.starts_with(start)) {
            Part::Stripe
        } else {
            Part::Product
        }
    }
}

/// Facts by subject. A file has one line for each subject, with a tab before each fact.
#[derive(Default)]
pub struct Facts(pub BTreeMap<String, BTreeSet<String>>);

impl Facts {
    /// Reads the format of a file. Several lines may have the same subject.
    pub fn parse(text: &str) -> Result<Facts> {
        let mut parsed = Facts::default();
        for line in text.lines() {
            let (subject, facts) = line.split_once('\t').context("a line without facts")?;
            for fact in facts.split('\t') {
                parsed.add(subject, fact);
            }
        }
        Ok(parsed)
    }

    pub fn add(&mut self, subject: &str, fact: impl Into<String>) {
        let facts = self.0.entry(subject.to_owned()).or_default();
        facts.insert(fact.into());
    }

    /// One line for each fact that `other` lacks.
    pub fn missing_in(&self, other: &Facts) -> Vec<String> {
        let none = BTreeSet::new();
        self.0
            .iter()
            .flat_map(|(subject, facts)| {
                let missing = facts.difference(other.0.get(subject).unwrap_or(&none));
                missing.map(move |fact| format!("{subject}: {fact}"))
            })
            .collect()
    }

    fn with_announced_changes(&self) -> Facts {
        let mut changed = Facts::default();
        for (subject, facts) in &self.0 {
            for fact in facts {
                let announced = ANNOUNCED
                    .iter()
                    .find(|change| change.0 == subject && change.1 == fact);
                changed.add(subject, announced.map_or(fact.as_str(), |change| change.2));
            }
        }
        changed
    }

    /// Fails unless these facts include the released ones.
    pub fn check_includes(&self, released: &Facts) -> Result<()> {
        ensure!(!released.0.is_empty(), "nothing to compare");
        let missing = released
            .with_announced_changes()
            .missing_in(self)
            .join("\n");
        ensure!(missing.is_empty(), "no longer true:\n{missing}");
        Ok(())
    }

    /// Like [`Facts::check`], for every release that has files of facts.
    pub fn check_all(&self, name: &str) -> Result<()> {
        since(FACTS).try_for_each(|release| self.check(release, name))
    }

    /// Fails unless these facts include those in the release's file `name`.
    pub fn check(&self, release: &Release, name: &str) -> Result<()> {
        self.check_subjects(release, name, |_| true)
    }

    /// Like [`Facts::check`], for one part of a file whose subjects are commands.
    pub fn check_part(&self, release: &Release, name: &str, part: Part) -> Result<()> {
        self.check_subjects(release, name, |command| Part::of(command) == part)
    }

    fn check_subjects(
        &self,
        release: &Release,
        name: &str,
        is_checked: impl Fn(&str) -> bool,
    ) -> Result<()> {
        let path = release.folder().join(name);
        if env::var("RECORD_RELEASE").is_ok_and(|name| release.is_named(&name)) {
            return self.record(&path, is_checked);
        }
        let shown = || format!("{name} of version {}", release.version);
        let mut released = Facts::parse(&fs::read_to_string(&path).with_context(shown)?)?;
        released.0.retain(|subject, _| is_checked(subject));
        self.check_includes(&released).with_context(shown)
    }

    /// Writes these facts to a file. Its other subjects stay, unless they are replaced.
    fn record(&self, path: &Path, is_replaced: impl Fn(&str) -> bool) -> Result<()> {
        let mut recorded = Facts::default();
        if path.exists() {
            recorded = Facts::parse(&fs::read_to_string(path)?)?;
        }
        recorded.0.retain(|subject, _| !is_replaced(subject));
        recorded.0.extend(self.0.clone());
        let lines = recorded.0.iter().map(|(subject, facts)| {
            let facts: Vec<_> = facts.iter().map(String::as_str).collect();
            format!("{subject}\t{}\n", facts.join("\t"))
        });
        Ok(fs::write(path, lines.collect::<String>())?)
    }
}
