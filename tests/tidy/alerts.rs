//! Checks that each alert rule has a unit test and a section of the manual, and that the main file
//! needs no worker.

use std::{fs, path::Path};

use anyhow::{Context, Result, ensure};

use crate::{ROOT, has_heading, report};

const MONITORING: &str = "crates/support/observe/monitoring";
/// The files of rules, without `.yml`.
const RULE_FILES: [&str; 2] = ["alerts", "worker-alerts"];
/// Where the package installs the repository's folder `docs`.
const MANUAL_URL: &str = "file:///usr/share/doc/billingd/docs/";

fn shipped(name: &str) -> Result<String> {
    let path = Path::new(ROOT).join(MONITORING).join(name);
    Ok(fs::read_to_string(path)?)
}

/// Returns the name of each alert, and the text up to the next one.
fn alerts(rules: &str) -> Vec<(&str, &str)> {
    let alerts = rules.split("- alert: ").skip(1);
    alerts.filter_map(|rule| rule.split_once('\n')).collect()
}

fn check_link(name: &str, rule: &str) -> Result<()> {
    let link = rule
        .lines()
        .find_map(|line| line.trim().strip_prefix("runbook_url: "))
        .context("it has no runbook_url")?;
    let (file, anchor) = link
        .strip_prefix(MANUAL_URL)
        .and_then(|path| path.split_once('#'))
        .context("its link is not to a section of the manual")?;
    let page = fs::read_to_string(Path::new(ROOT).join("docs").join(file))?;
    let section = page
        .split("\n#")
        .find(|section| has_heading(&format!("#{section}"), anchor))
        .context("its link leads to no heading")?;
    ensure!(section.contains(name), "its section does not name it");
    ensure!(
        section.contains("**What to do:** "),
        "its section has no step"
    );
    Ok(())
}

#[test]
fn each_alert_has_a_unit_test_and_links_to_what_to_do() -> Result<()> {
    let mut wrong = Vec::new();
    for file in RULE_FILES {
        let rules = shipped(&format!("{file}.yml"))?;
        let tests = shipped(&format!("{file}.test.yml"))?;
        let alerts = alerts(&rules);
        assert!(alerts.len() > 10, "{file} has too few alerts");
        for (name, rule) in alerts {
            if !tests.contains(&format!("alertname=\"{name}\"")) {
                wrong.push(format!("{name} fires in no test of {file}.test.yml"));
            }
            if let Err(error) = check_link(name, rule) {
                wrong.push(format!("{name} in {file}.yml: {error}"));
            }
        }
    }
    report(&wrong)
}

#[test]
fn a_user_without_workers_loads_no_rule_about_them() -> Result<()> {
    let rules = shipped("alerts.yml")?.to_lowercase();
    for word in ["worker", "stripe", "reconcile", "_gate_", "billingd_api_"] {
        assert!(!rules.contains(word), "alerts.yml has `{word}`");
    }
    let config = shipped("prometheus.yml")?;
    assert!(config.contains("  # - worker-alerts.yml\n"));
    Ok(())
}
