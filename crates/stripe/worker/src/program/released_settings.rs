//! The worker reads the settings file of every release. Each folder in `tests/released/` has one
//! with all keys of its release.

use std::ffi::OsString;
use std::fs;

use anyhow::{Context, Result};
use billing_testkit::harness::RELEASES;

use super::commands::command;
use super::config_file::parse;

/// The first release number whose worker has `--config`.
const CONFIG_FILES: u32 = 3;

/// Parses these arguments. Fails unless the field of each key then has each of its values.
fn check_fields(arguments: Vec<OsString>, settings: &[(String, String)]) -> Result<()> {
    let words = [vec!["billing-worker".into()], arguments].concat();
    let (cli, _) = parse(command(), words)?;
    // In this form each field begins a line, and the parts of its value are indented further.
    let parsed = format!("{:#?}", cli.args);
    assert!(!settings.is_empty());
    for (key, value) in settings {
        let field = if key == "key" { "tls_key" } else { key };
        let start = format!("{field}: ");
        let mut lines = parsed.lines();
        let first = lines
            .find(|line| line.trim_start().starts_with(&start) && !line.ends_with('{'))
            .with_context(|| format!("{key} has no field: {parsed}"))?;
        let depth = |line: &str| line.len() - line.trim_start().len();
        let rest: String = lines
            .take_while(|line| depth(line) > depth(first))
            .collect();
        let shown = first.replace(&start, "") + &rest;
        for part in value.split([',', '=']) {
            assert!(shown.contains(part), "{key} = {value} gives {shown}");
        }
    }
    Ok(())
}

/// Returns the value as a flag would have it.
fn text_of(value: &toml::Value) -> String {
    match value {
        toml::Value::String(text) => text.clone(),
        toml::Value::Array(items) => items.iter().map(text_of).collect::<Vec<_>>().join(","),
        other => other.to_string(),
    }
}

#[test]
fn each_key_in_the_file_of_every_release_sets_its_field() -> Result<()> {
    for release in RELEASES.iter().filter(|old| old.number >= CONFIG_FILES) {
        let path = release.folder().join("worker.toml");
        let file: toml::Table = fs::read_to_string(&path)?.parse()?;
        let settings: Vec<_> = file
            .iter()
            .map(|(key, value)| (key.clone(), text_of(value)))
            .collect();
        check_fields(vec!["--config".into(), path.into()], &settings).context(release.version)?;
    }
    Ok(())
}

/// The package of version 0.2 has only a file of variables. A test cannot set a variable safely, so
/// it passes the flag that reads the variable.
#[test]
fn each_variable_in_the_file_of_version_0_2_sets_its_field() -> Result<()> {
    let release = RELEASES.iter().find(|release| release.is_named("0.2"));
    let file = fs::read_to_string(release.context("0.2")?.folder().join("worker.env"))?;
    let command = command();
    let mut flags = Vec::new();
    let mut settings = Vec::new();
    for line in file.lines().filter(|line| !line.starts_with('#')) {
        let (variable, value) = line.split_once('=').context("a line without a value")?;
        let (key, _) = billing_settings::settings(&command)
            .find(|(_, flag)| flag.get_env() == Some(variable.as_ref()))
            .with_context(|| format!("no flag reads {variable}"))?;
        flags.push(format!("--{}={value}", key.replace('_', "-")).into());
        settings.push((key, value.to_owned()));
    }
    check_fields(flags, &settings)
}
