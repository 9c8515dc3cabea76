//! What scripts and monitors read stays as it was released: exit codes, JSON fields, CSV columns
//! and metrics. The commands run on the release's own data, so a changed meaning shows as another
//! value.

use std::{fs, path::Path, process::Command};

use anyhow::{Context, Result};
use billing_testkit::harness::{
    Cluster, ClusterOptions, NodeHost, Provider, TEST_KEY, TIMEOUT, binary, copy_folder, faketime,
    run, wait_until,
};
use jiff::Timestamp;
use serde_json::Value;

use crate::{
    data::restore_on,
    facts::Facts,
    table::{FACTS, HTTP_API, since},
};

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

/// The formats, and the commands that run once in each, in this order. Their folder is a copy of
/// the release's. A restored ledger grants no lease for minutes, so `NEW_NODE` is another cluster.
/// A new command must not change what the older ones print.
const COMMANDS: [(Compare, &[&str], &[&str]); 5] = [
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
    (
        Compare::Values,
        &["json"],
        &[
            "billingctl cluster allow-charges --evidence test",
            "billingctl invoice submit new.csv",
            "billingctl invoice paid inv-040 --reference transfer-1",
            "billingctl invoice paid --file paid.csv --yes",
            "billingctl invoice cancel inv-042 --reason test",
            "billingctl invoice requeue inv-035 --reason test",
            "billingctl invoice retry inv-021",
            "billingctl charge resolve inv-026 --charged ch_26 --evidence test",
            "billingctl charge strike inv-034 --reference ch_34b --evidence test",
            "billingctl cluster pause-charges --reason test",
            "billingctl cluster resume-charges --reason test",
            "billingctl invoice paid inv-050 --reference tr-4 --amount 2.00 --date 2024-05-06",
            "billingctl invoice refunded inv-050 --reference re-1 --amount 0.50 --date 2024-05-06",
            "billingctl invoice credit inv-055 --reference note-1 --amount 0.55 --date 2024-05-06",
            "billingctl invoice get inv-050",
            "billingctl cluster setup --dir new --ledger-id acme --operator ana --node 1=127.0.0.1",
            "billingctl source check",
            "billing-worker statement verify statement.jsonl --public-key PUBLIC_KEY",
        ],
    ),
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
    (
        Compare::Types,
        &["json"],
        &["billing-worker reconcile --since 2020-01-01 --allow-idle-account"],
    ),
];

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

/// Returns a host whose wall clock shows the minute after the backup. An invoice's case depends on
/// the date: for example, an attempt that has run for a day needs a person.
pub fn host_at_time_of(backup: &Path) -> Result<NodeHost> {
    let mut verify = Command::new(binary("billingctl")?);
    verify.args(["cluster", "verify", "-o", "json"]).arg(backup);
    let summary: Value = serde_json::from_str(&run(&mut verify)?.expect(0, &[])?)?;
    let made_at: Timestamp = summary["wall_time"].as_str().context("no time")?.parse()?;
    let offset_s = made_at.as_second() + 60 - Timestamp::now().as_second();
    let library = faketime().context("install libfaketime")?;
    Ok(NodeHost::here([
        "env".to_owned(),
        format!("LD_PRELOAD={}", library.display()),
        format!("FAKETIME={offset_s:+}"),
        "FAKETIME_DONT_FAKE_MONOTONIC=1".to_owned(),
    ]))
}

async fn outputs(release: &Path) -> Result<Facts> {
    let folder = tempfile::tempdir()?;
    let files = folder.path().join("files");
    copy_folder(release, &files)?;
    let invoices = "invoice_id,customer_id,amount_minor,currency\n\
        inv-new,cus-1,500,EUR\ninv-001,cus-1,999,USD\ninv-broken,cus-1,many,EUR\n";
    fs::write(files.join("new.csv"), invoices)?;
    let paid = "invoice_id,reference\ninv-041,transfer-2\ninv-001,transfer-3\n";
    fs::write(files.join("paid.csv"), paid)?;
    let public_key = fs::read_to_string(files.join("statement.public"))?;
    // `doctor` fails after one fsync that takes a second, so the node keeps its data in memory.
    let data = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir())?;
    // The release's data folder has the same ledger, but sends clients to its original address.
    let backup = files.join("ledger.backup");
    let host = host_at_time_of(&backup)?;
    let mut cluster = restore_on(host.clone(), &backup, data.path()).await?;
    wait_until("the backup's lease has ended", TIMEOUT, async || {
        Ok(cluster.client.get_lease("mutex-1", false).await?.is_none())
    })
    .await?;
    let mut options = ClusterOptions::new(folder.path().join("new"));
    options.nodes = 1;
    let new = Cluster::start(options).await?;
    let provider = Provider::start(folder.path(), &[]).await?;
    let provider_url = format!("http://{}", provider.address());

    let mut facts = Facts::default();
    for (compare, formats, lines) in COMMANDS {
        for (format, line) in formats
            .iter()
            .flat_map(|format| lines.iter().map(move |line| (*format, line)))
        {
            let subject = format!("{} -o {format}", line.replace("FORMAT", format));
            let line = subject
                .replace("PUBLIC_KEY", public_key.trim())
                .replace("NEW_NODE", &new.endpoint(1));
            let (program, arguments) = line.split_once(' ').context("no arguments")?;
            let finished = run(host
                .command(binary(program)?)
                .args(arguments.split(' '))
                .current_dir(&files)
                .env("TZ", "UTC")
                .env("BILLINGCTL_ENDPOINTS", cluster.endpoint(1))
                .env("BILLING_WORKER_ENDPOINTS", cluster.endpoint(1))
                .env("BILLING_WORKER_PROVIDER_URL", &provider_url)
                .env("BILLING_PROVIDER_KEY", TEST_KEY))?;
            let code = finished
                .code
                .filter(|code| *code < 2)
                .with_context(|| format!("neither done nor refused: {finished:?}"))?;
            facts.add(&subject, format!("exit code {code}"));
            match format {
                "csv" => add_csv(&mut facts, &subject, &finished.stdout, compare),
                "name" => facts.add(&subject, format!("{:?}", finished.stdout)),
                _ => {
                    let documents = serde_json::Deserializer::from_str(&finished.stdout);
                    for (number, json) in (1..).zip(documents.into_iter()) {
                        let json = json.with_context(|| format!("{finished:?}"))?;
                        let subject = format!("{subject} #{number}");
                        add_json(&mut facts, &subject, "", &json, compare);
                    }
                }
            }
        }
    }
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
    cluster.stop().await?;
    Ok(facts)
}

#[tokio::test]
#[ignore = "long"]
async fn commands_print_what_the_release_printed_for_its_data() -> Result<()> {
    for release in since(FACTS) {
        let outputs = outputs(&release.folder()).await?;
        outputs.check(release, "output.txt")?;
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
    since(HTTP_API).try_for_each(|release| facts.check(release, "bundle.txt"))
}

/// `process/metrics/prometheus.rs` checks that the page lists exactly the metrics that exist. A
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
    facts.check_all("metrics.txt")
}
