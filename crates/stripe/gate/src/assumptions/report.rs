//! The result of a check of the provider, as a table and as JSON.

use std::fmt;

use serde::Serialize;

/// What the profile assumes, and no check of a few seconds can show.
const NOT_CHECKED: &str = "how long keys are kept, how late a request can arrive, answers after a 500, search, bank debits, disputes, webhooks";

/// The result of [`check_assumptions`](super::check_assumptions).
#[derive(Debug, Serialize)]
pub struct CheckReport {
    /// The name of the profile.
    pub provider: String,
    pub url: String,
    pub assumptions: Vec<CheckRow>,
    /// The test objects that could not be cancelled, refunded or deleted, each with the reason.
    pub left_behind: Vec<String>,
}

/// One assumption, and what its experiment has shown.
#[derive(Debug, Serialize)]
pub struct CheckRow {
    pub name: &'static str,
    pub statement: &'static str,
    pub verdict: AssumptionVerdict,
    /// Why the verdict is not [`AssumptionVerdict::Ok`].
    pub detail: Option<String>,
}

/// Whether an assumption holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum AssumptionVerdict {
    Ok,
    /// The provider did the opposite.
    Fail,
    /// The experiment did not get far enough to tell, or the requests of a race did not overlap.
    Unknown,
    /// The profile does not assume it, or the check cannot test it with this API.
    Skipped,
}

impl AssumptionVerdict {
    const ALL: [AssumptionVerdict; 4] = [Self::Ok, Self::Fail, Self::Unknown, Self::Skipped];

    fn as_str(self) -> &'static str {
        match self {
            AssumptionVerdict::Ok => "ok",
            AssumptionVerdict::Fail => "FAIL",
            AssumptionVerdict::Unknown => "UNKNOWN",
            AssumptionVerdict::Skipped => "skipped",
        }
    }
}

impl CheckReport {
    /// Returns how many assumptions have this verdict.
    pub fn count(&self, verdict: AssumptionVerdict) -> usize {
        self.assumptions
            .iter()
            .filter(|row| row.verdict == verdict)
            .count()
    }
}

impl fmt::Display for CheckReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let width = self
            .assumptions
            .iter()
            .map(|row| row.name.len())
            .max()
            .unwrap_or_default();
        writeln!(f, "RESULT   {:width$}  ASSUMPTION", "NAME")?;
        for row in &self.assumptions {
            let verdict = row.verdict.as_str();
            writeln!(f, "{verdict:7}  {:width$}  {}", row.name, row.statement)?;
            if let Some(detail) = &row.detail {
                writeln!(f, "{:7}  {:width$}  -> {detail}", "", "")?;
            }
        }
        let counts = AssumptionVerdict::ALL
            .map(|verdict| format!("{} {}", self.count(verdict), verdict.as_str()))
            .join(", ")
            .to_lowercase();
        writeln!(f, "\n{} at {}: {counts}", self.provider, self.url)?;
        writeln!(f, "not checked: {NOT_CHECKED}")?;
        self.left_behind
            .iter()
            .try_for_each(|left| writeln!(f, "left behind: {left}"))
    }
}
