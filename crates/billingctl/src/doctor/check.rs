//! One check of `billingctl doctor`: its level, its finding, and what to do about it.

use crate::output::{Json, Row, json::object};

/// In order of severity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    Ok,
    /// The cluster works, and could work better.
    Warn,
    /// An operator must act.
    Fail,
}

impl Level {
    fn name(self) -> &'static str {
        match self {
            Level::Ok => "ok",
            Level::Warn => "WARN",
            Level::Fail => "FAIL",
        }
    }
}

#[derive(Debug, PartialEq, Eq)]
pub struct Check {
    /// Programs select checks by this name: it never changes.
    pub check: &'static str,
    pub level: Level,
    pub said: String,
    /// What to do, one thing a line. May be empty.
    pub next: String,
}

impl Check {
    pub fn ok(check: &'static str, said: impl Into<String>) -> Check {
        Check {
            check,
            level: Level::Ok,
            said: said.into(),
            next: String::new(),
        }
    }

    pub fn warn(check: &'static str, said: impl Into<String>, next: impl Into<String>) -> Check {
        Check {
            check,
            level: Level::Warn,
            said: said.into(),
            next: next.into(),
        }
    }

    pub fn fail(check: &'static str, said: impl Into<String>, next: impl Into<String>) -> Check {
        Check {
            level: Level::Fail,
            ..Check::warn(check, said, next)
        }
    }
}

/// The parts of a check's answer.
#[derive(Default)]
pub struct Findings {
    worst: Option<Level>,
    said: Vec<String>,
    /// Has each step once.
    next: Vec<String>,
}

impl Findings {
    pub fn warn(&mut self, said: impl Into<String>, next: &str) {
        self.worst = self.worst.max(Some(Level::Warn));
        self.said.push(said.into());
        if !next.is_empty() && !self.next.iter().any(|known| known == next) {
            self.next.push(next.to_owned());
        }
    }

    pub fn fail(&mut self, said: impl Into<String>, next: &str) {
        self.warn(said, next);
        self.worst = Some(Level::Fail);
    }

    /// Joins the findings to a check with the level of the worst. Without findings the check is ok,
    /// and `ok` says why.
    pub fn check(self, check: &'static str, ok: impl Into<String>) -> Check {
        let Some(level) = self.worst else {
            return Check::ok(check, ok);
        };
        Check {
            check,
            level,
            said: self.said.join("; "),
            next: self.next.join("; "),
        }
    }
}

impl Row for Check {
    const HEADERS: &'static [&'static str] = &["LEVEL", "CHECK", "SAID", "NEXT"];
    fn cells(&self) -> Vec<String> {
        vec![
            self.level.name().to_owned(),
            self.check.to_owned(),
            self.said.clone(),
            self.next.clone(),
        ]
    }
    fn name(&self) -> String {
        self.check.to_owned()
    }
    fn json(self) -> Json {
        let Check {
            check,
            level,
            said,
            next,
        } = self;
        object! { check, level: level.name(), said }.and("next", (!next.is_empty()).then_some(next))
    }
}

/// For people: three columns, with the next steps below each finding.
pub fn table(checks: &[Check]) -> Vec<[String; 3]> {
    let mut rows = Vec::new();
    for check in checks {
        rows.push([
            check.level.name().to_owned(),
            check.check.to_owned(),
            check.said.clone(),
        ]);
        for next in check.next.lines() {
            rows.push([String::new(), String::new(), format!("next: {next}")]);
        }
    }
    rows
}

/// How many checks have each level: as a line for people, and as JSON.
pub fn summary(checks: &[Check]) -> ([(&'static str, String); 1], Json) {
    let count = |level: Level| checks.iter().filter(|check| check.level == level).count() as u64;
    let [ok, warnings, failures] = [Level::Ok, Level::Warn, Level::Fail].map(count);
    let counts = format!("{ok} ok, {warnings} WARN, {failures} FAIL");
    ([("checks", counts)], object! { ok, warnings, failures })
}

/// Joins the names, and ends with `...` if there are fewer than `count`.
pub fn listed(names: impl Iterator<Item = String>, count: u64) -> String {
    let mut names: Vec<_> = names.collect();
    if (names.len() as u64) < count {
        names.push("...".to_owned());
    }
    names.join(", ")
}

/// Names nodes for a message: `node 4`, or `nodes 1, 2 and 4`.
pub fn nodes_listed(ids: &[u64]) -> String {
    match ids {
        [] => "no node".to_owned(),
        [only] => format!("node {only}"),
        [most @ .., last] => {
            let most: Vec<_> = most.iter().map(u64::to_string).collect();
            format!("nodes {} and {last}", most.join(", "))
        }
    }
}
