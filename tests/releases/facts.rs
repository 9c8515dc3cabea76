//! Facts about a release that must stay true: a flag has a default, a JSON field has a value. Later
//! versions may add facts.

use std::{
    collections::{BTreeMap, BTreeSet},
    env, fs,
};

use anyhow::{Context, Result, ensure};

use crate::table::{FACTS, Release, since};

/// Changes that docs/CHANGELOG.md announces: subject, released fact, today's fact.
const ANNOUNCED: [(&str, &str, &str); 9] = [
    ("billing-worker --concurrency", "default 16", "default 64"),
    ("billing-worker --grace", "default 30s", "default 5s"),
    // The released annotation was that of the generator under `@contextmanager`. Callers have
    // always got a context manager.
    (
        "Client.lease",
        "returns Iterator[Lease]",
        "returns LeaseContext",
    ),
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
        let path = release.folder().join(name);
        if env::var("RECORD_RELEASE").is_ok_and(|name| release.is_named(&name)) {
            let lines = self.0.iter().map(|(subject, facts)| {
                let facts: Vec<_> = facts.iter().map(String::as_str).collect();
                format!("{subject}\t{}\n", facts.join("\t"))
            });
            return Ok(fs::write(path, lines.collect::<String>())?);
        }
        let shown = || format!("{name} of version {}", release.version);
        let text = fs::read_to_string(&path).with_context(shown)?;
        self.check_includes(&Facts::parse(&text)?)
            .with_context(shown)
    }
}
