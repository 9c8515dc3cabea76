//! Turns the JSON and CSV that a program prints into facts.

use std::{fs, path::Path};

use anyhow::Result;
use billing_testkit::harness::Cluster;
use serde_json::Value;

use super::{facts::Facts, features::Release};

/// The parts of a command's output that the test compares.
#[derive(Clone, Copy, PartialEq)]
pub enum Compare {
    /// Names, types and values, except the values of [`VARYING`].
    Values,
    /// Names and types. The values depend on the time or the machine.
    Types,
}

/// Fields and columns whose values differ between runs, or are sentences for people.
const VARYING: &str = "applied_index look_up_in_ms next_attempt_in_ms send_within_ms \
    next_attempt_at next_attempt next summary text event reason";

fn is_compared(name: &str, compare: Compare) -> bool {
    compare == Compare::Values && !VARYING.split(' ').any(|varying| varying == name)
}

/// Adds a fact for each value below `path`. Each item of an array is a subject.
pub fn add_json(facts: &mut Facts, subject: &str, path: &str, json: &Value, compare: Compare) {
    let kind = match json {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(_) => "number",
        Value::String(_) => "string",
        Value::Object(fields) => {
            for (name, field) in fields {
                add_json(facts, subject, &format!("{path}.{name}"), field, compare);
            }
            return facts.add(subject, format!("{path}: object"));
        }
        Value::Array(items) => {
            let index = |index: usize| match compare {
                Compare::Values => index.to_string(),
                Compare::Types => String::new(),
            };
            for (number, item) in items.iter().enumerate() {
                let subject = format!("{subject} {path}[{}]", index(number));
                add_json(facts, &subject, "", item, compare);
            }
            return facts.add(subject, format!("{path}: array[{}]", index(items.len())));
        }
    };
    if is_compared(path.rsplit('.').next().unwrap_or_default(), compare) {
        facts.add(subject, format!("{path}={json}"));
    } else {
        facts.add(subject, format!("{path}: {kind}"));
    }
}

/// The cells of a line of CSV, with their quotes.
fn cells(line: &str) -> impl Iterator<Item = &str> {
    let mut quoted = false;
    line.split(move |character| {
        quoted ^= character == '"';
        character == ',' && !quoted
    })
}

/// Scripts select columns by name or by position, so a new column must be the last.
pub fn add_csv(facts: &mut Facts, subject: &str, csv: &str, compare: Compare) {
    let mut lines = csv.lines();
    let Some(header) = lines.next() else { return };
    for (position, name) in (1..).zip(cells(header)) {
        facts.add(subject, format!("column {position}: {name}"));
    }
    for (number, line) in (1..).zip(lines) {
        for (name, cell) in cells(header).zip(cells(line)) {
            if is_compared(name, compare) {
                facts.add(&format!("{subject} row {number}"), format!("{name}={cell}"));
            }
        }
    }
}

/// Fails unless `billingctl invoice SUBCOMMAND` prints the rows and columns of the recorded file.
/// The comparison is named `FIXTURE-SUBCOMMAND`.
pub async fn check_csv(
    cluster: &Cluster,
    release: &Release,
    fixture: &str,
    subcommand: &str,
    recorded: &Path,
) -> Result<()> {
    let listed = cluster
        .billingctl(&["invoice", subcommand, "-o", "csv"])
        .await?;
    let [released, today] = [fs::read_to_string(recorded)?, listed.expect(0, &[])?].map(|csv| {
        let mut facts = Facts::default();
        add_csv(&mut facts, subcommand, &csv, Compare::Values);
        facts
    });
    today.check_includes(&released, release, &format!("{fixture}-{subcommand}"))
}

/// Rewrites the recorded list as the release prints it after a restore. Charges are paused then, so
/// an own charge that is due needs a person. The ids of own charges begin with `prefix`.
pub fn pause_own_charges(list: &Path, prefix: &str) -> Result<()> {
    let mut paused = String::new();
    for line in fs::read_to_string(list)?.split_inclusive('\n') {
        if line.starts_with(prefix) {
            paused += &line.replace(",AWAITS_APPLICATION,,", ",NEEDS_PERSON,CHARGES_PAUSED,");
        } else {
            paused += line;
        }
    }
    Ok(fs::write(list, paused)?)
}
