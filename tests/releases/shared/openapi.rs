//! Finds the changes of an OpenAPI file that can break a caller of the released API.

use std::fs;

use anyhow::Result;
use serde_json::Value;

use super::{breaks, facts::Facts, features::last_release};

/// Adds what `node` and the nodes below it say. Follows references within `file`.
fn add_node(api: &mut Facts, file: &Value, subject: &str, node: &Value) {
    let add_child = |api: &mut Facts, name: &str, child: &Value| {
        api.add(subject, format!("has {name}"));
        if child["required"] == true {
            api.add(subject, format!("required {name}"));
        }
        add_node(api, file, &format!("{subject} {name}"), child);
    };
    for (key, value) in node.as_object().into_iter().flatten() {
        match (key.as_str(), value) {
            (_, Value::Object(_)) => add_child(api, key, value),
            ("description" | "summary" | "example" | "deprecated", _) => {}
            // The parent has this fact.
            ("required", Value::Bool(_)) => {}
            ("$ref", Value::String(target)) => {
                api.add(subject, format!("is {target}"));
                let target = file.pointer(target.trim_start_matches('#'));
                add_node(api, file, subject, target.unwrap_or(&Value::Null));
            }
            ("allOf", Value::Array(parts)) => {
                for part in parts {
                    add_node(api, file, subject, part);
                }
            }
            ("oneOf", Value::Array(cases)) => {
                for (place, case) in cases.iter().enumerate() {
                    add_child(api, &format!("case {place}"), case);
                }
            }
            ("parameters", Value::Array(parameters)) => {
                for parameter in parameters {
                    add_child(api, &format!("parameter {}", parameter["name"]), parameter);
                }
            }
            ("enum" | "required", Value::Array(items)) => {
                for item in items {
                    api.add(subject, format!("{key} {item}"));
                }
            }
            _ => api.add(subject, format!("{key} {value}")),
        }
    }
}

/// One line for each difference that can break a caller of the released API.
pub fn breaking_changes(released: &Value, today: &Value) -> Vec<String> {
    let [mut released, mut today] = [released, today].map(|file| {
        let mut api = Facts::default();
        add_node(&mut api, file, "route", &file["paths"]);
        api
    });
    // A parameter that has lost its pattern accepts all that it has accepted.
    for (subject, facts) in &mut released.0 {
        if let Some(now) = today
            .0
            .get(subject)
            .filter(|_| subject.contains(" parameter "))
        {
            facts.retain(|fact| !fact.starts_with("pattern ") || now.contains(fact));
        }
    }
    // A status that is gone is one difference of its route, and not one for each of its fields.
    released.0.retain(|subject, _| {
        let Some((route, rest)) = subject.split_once(" responses ") else {
            return true;
        };
        let status = rest.split(' ').next().unwrap_or_default();
        today.0.contains_key(&format!("{route} responses {status}"))
    });
    let gone = released.missing_in(&today);
    // A released part of a request may gain fields and values. Any other new fact restricts it.
    today.0.retain(|subject, facts| {
        facts.retain(|fact| !fact.starts_with("has ") && !fact.starts_with("enum "));
        released.0.contains_key(subject) && !subject.contains(" responses")
    });
    let new = today.missing_in(&released);
    gone.iter()
        .map(|fact| format!("gone: {fact}"))
        .chain(new.iter().map(|fact| format!("new: {fact}")))
        .collect()
}

/// Compares `today` with the last release's file `COMPARISON.json`.
pub fn check_last_release(comparison: &str, today: &str) -> Result<()> {
    let release = last_release();
    let released = fs::read(release.folder().join(format!("{comparison}.json")))?;
    let broken = breaking_changes(
        &serde_json::from_slice(&released)?,
        &serde_json::from_str(today)?,
    );
    breaks::check(release, comparison, &broken)
}
