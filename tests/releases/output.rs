//! What scripts and monitors read stays as it was released: exit codes, JSON fields, CSV columns
//! and metrics. The commands run on the release's own data, so a changed meaning shows as another
//! value.

use std::process::Command;

use anyhow::{Context, Result};
use billing_testkit::harness::{Cluster, ClusterOptions, binary, run};

use crate::shared::{
    commands::{CHANGES, Commands, ReleasedLedger},
    facts::Facts,
    features::{FACTS, HTTP_API, Release, last_release, since},
    printed::Compare,
};

/// A restored ledger grants no lease for minutes, so `NEW_NODE` is another cluster. A new command
/// must not change what the older ones print.
const COMMANDS: [Commands; 4] = [
    (
        Compare::Values,
        &["json", "csv"],
        &[
            "billingctl invoice list",
            "billingctl invoice get inv-001",
            "billingctl invoice get inv-034",
            "billingctl invoice get inv-038",
            "billingctl invoice get inv-unknown",
            "billingctl invoice explain inv-021",
            "billingctl invoice history inv-021",
            "billingctl invoice history inv-034",
            "billingctl invoice history inv-035",
            "billingctl invoice history inv-038",
            "billingctl charge list",
            "billingctl audit read --limit 3",
            "billingctl cluster verify ledger.backup",
            "billingctl whoami",
            "billingctl invoice submit new.csv --dry-run",
            "billingctl invoice cancel --customer cus-3 --reason test --dry-run",
        ],
    ),
    (
        Compare::Values,
        &["jsonl", "name"],
        &[
            "billingctl invoice list --unpaid --customer cus-3",
            "billingctl invoice list --paid-since 2026-12-25 --customer cus-3",
        ],
    ),
    CHANGES,
    (
        Compare::Types,
        &["json", "csv"],
        &[
            "billingctl lease acquire FORMAT --holder ana --ttl 5m --endpoints NEW_NODE",
            "billingctl lease get FORMAT --endpoints NEW_NODE",
            "billingctl lease list --endpoints NEW_NODE",
            "billingctl lease force-release FORMAT --reason test --endpoints NEW_NODE",
            "billingctl cluster status",
            "billingctl cluster members",
            "billingctl cluster snapshot",
            "billingctl cluster backup --out FORMAT.backup",
            "billingctl audit verify",
            "billingctl doctor",
        ],
    ),
];

async fn outputs(release: &Release) -> Result<Facts> {
    let mut ledger = ReleasedLedger::start(release).await?;
    let folder = tempfile::tempdir()?;
    let mut options = ClusterOptions::new(folder.path());
    options.nodes = 1;
    let new = Cluster::start(options).await?;
    ledger.placeholders.push(("NEW_NODE", new.endpoint(1)));
    let mut facts = ledger.run(&COMMANDS)?;
    // This payment has no `--date`, so it gets the time of the run.
    for (_, facts) in facts
        .0
        .iter_mut()
        .filter(|subject_and_facts| subject_and_facts.0.contains("paid inv-040"))
    {
        facts.retain(|fact| !fact.starts_with(".at="));
    }
    // The run has recorded these actions, and an action's id contains its time.
    for (subject, facts) in &mut facts.0 {
        if subject.contains("get inv-050") && subject.contains(".journal.undoable[") {
            facts
                .retain(|fact| !fact.starts_with(".action=") && !fact.starts_with(".recorded_at="));
        }
    }
    ledger.cluster.stop().await?;
    Ok(facts)
}

#[tokio::test]
#[ignore = "long"]
async fn commands_print_what_the_release_printed_for_its_data() -> Result<()> {
    for release in since(FACTS) {
        let outputs = outputs(release).await?;
        outputs.check(release, "output")?;
    }
    Ok(())
}

/// The package of another version installs a bundle, and its units read these files and settings.
#[test]
fn a_bundle_keeps_its_files_and_settings() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let script = r#""$0" cluster setup --dir . --ledger-id acme --operator ana \
            --node 1=127.0.0.1 --worker 127.0.0.1 >&2
        cd 127.0.0.1
        find * -type f -printf '%p:file\n'
        grep -r '^[^#]' --include='*.toml' --include='*.env' *"#;
    let mut shell = Command::new("sh");
    shell.args(["-ec", script]).arg(binary("billingctl")?);
    let mut facts = Facts::default();
    for line in run(shell.current_dir(&folder))?.expect(0, &[])?.lines() {
        let (file, fact) = line.split_once(':').context("no file")?;
        facts.add(file, fact);
    }
    since(HTTP_API).try_for_each(|release| facts.check(release, "bundle"))
}

/// `process/shared/prometheus.rs` checks that the page lists exactly the metrics that exist. A
/// single scrape would lack the metrics that appear only with TLS, webhooks or a paused provider.
#[test]
fn every_released_metric_keeps_its_name_and_labels() -> Result<()> {
    let mut facts = Facts::default();
    for row in include_str!("../../docs/reference/monitoring.md").lines() {
        let cells: Vec<_> = row
            .split('|')
            .map(|cell| cell.trim_matches([' ', '`']))
            .collect();
        if let ["", name, labels, ..] = cells[..]
            && (name.starts_with("billingd_") || name.starts_with("process_"))
        {
            facts.add(name, "metric");
            for label in labels.split("`, `").filter(|label| !label.is_empty()) {
                facts.add(name, format!("label {label}"));
            }
        }
    }
    facts.check(last_release(), "metrics")
}
