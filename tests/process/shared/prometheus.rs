//! Runs a real Prometheus, and checks the shipped alert rules, the dashboard and the manual against
//! its series.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use billing_testkit::harness::scrape::get;
use billing_testkit::harness::steps::repository_path;
use billing_testkit::harness::{Output, Process, TIMEOUT, free_ports, run, wait_until};
use serde_json::Value;

/// The folder of the shipped configuration.
pub const MONITORING: &str = "crates/support/observe/monitoring";
const MANUAL: &str = "docs/reference/monitoring.md";

/// The program that serves a metric.
#[derive(Clone, Copy, PartialEq)]
pub enum Program {
    /// Also stands for the daily tasks, and for the metrics that both programs have.
    Node,
    Worker,
}

impl Program {
    fn of(query: &str) -> Program {
        let prefixes = ["billingd_worker_", "billingd_gate_", "billingd_api_"];
        if prefixes.iter().any(|prefix| query.contains(prefix)) {
            Program::Worker
        } else {
            Program::Node
        }
    }
}

/// The content of a file of the shipped configuration.
pub fn shipped(name: &str) -> Result<String> {
    Ok(fs::read_to_string(repository_path(MONITORING).join(name))?)
}

/// Whether the test must be skipped, because it lacks this program.
pub fn is_missing(program: &str) -> bool {
    !billing_testkit::require_command(program, &["--version"])
}

/// A running Prometheus with the shipped alert rules. It scrapes once a second.
pub struct Prometheus {
    process: Process,
    address: String,
}

impl Prometheus {
    pub async fn start(folder: &Path, config: &str) -> Result<Prometheus> {
        fs::write(folder.join("prometheus.yml"), config.replace("15s", "1s"))?;
        for rules in ["alerts.yml", "worker-alerts.yml"] {
            fs::write(folder.join(rules), shipped(rules)?.replace("15s", "1s"))?;
        }
        let address = format!("127.0.0.1:{}", free_ports(1)?[0]);
        let mut command = Command::new("prometheus");
        command
            .current_dir(folder)
            .args(["--config.file=prometheus.yml", "--storage.tsdb.path=series"])
            .args(["--web.listen-address", &address]);
        let log = Output::File(folder.join("prometheus.log"));
        let mut process = Process::start("prometheus", command, &log)?;
        process
            .wait_for_words("ready to receive web requests")
            .await?;
        Ok(Prometheus { process, address })
    }

    async fn api(&self, path: &str) -> Result<Value> {
        let body = get(&self.address, &format!("/api/v1/{path}")).await?;
        Ok(serde_json::from_str::<Value>(&body)?["data"].take())
    }

    async fn query(&self, query: &str) -> Result<Value> {
        let escaped = query.bytes().map(|byte| format!("%{byte:02x}"));
        let path = format!("query?query={}", escaped.collect::<Vec<_>>().concat());
        Ok(self.api(&path).await.context(query.to_owned())?["result"].take())
    }

    /// Waits until the query returns a number.
    pub async fn expect(&mut self, query: &str) -> Result<()> {
        wait_until(query, TIMEOUT, async || {
            self.process.check_running()?;
            let found = self.query(query).await?;
            Ok(items(&found).any(|series| series["value"][1] != "NaN"))
        })
        .await
    }
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// The dashboard's queries for one cluster, each with the title of its panel.
fn dashboard_queries(ledger: &str) -> Result<Vec<(String, String)>> {
    let text = shipped("dashboard.json")?.replace("$ledger", ledger);
    let dashboard: Value = serde_json::from_str(&text.replace("$__rate_interval", "5m"))?;
    let mut queries = Vec::new();
    for panel in items(&dashboard["panels"]) {
        for target in items(&panel["targets"]) {
            let title = panel["title"].as_str().context("no title")?;
            let query = target["expr"].as_str().context("no query")?;
            queries.push((title.to_owned(), query.to_owned()));
        }
    }
    Ok(queries)
}

/// The first query of a panel, in parentheses.
pub fn panel(title: &str, ledger: &str) -> Result<String> {
    let (_, query) = dashboard_queries(ledger)?
        .into_iter()
        .find(|query| query.0 == title)
        .context("no panel")?;
    Ok(format!("({query})"))
}

/// For the metrics of `program`: every query of the dashboard returns data, every rule runs on
/// metrics that exist, and the manual lists them.
pub async fn check_queries(prometheus: &mut Prometheus, program: Program) -> Result<()> {
    for (title, query) in dashboard_queries("local")? {
        if Program::of(&query) != program {
            continue;
        }
        if query.contains("certificate") {
            prometheus.expect(&panel(&title, "secure")?).await?
        } else {
            prometheus.expect(&query).await?
        }
    }
    let rules = prometheus.api("rules").await?;
    let mut metrics = BTreeSet::new();
    for rule in items(&rules["groups"]).flat_map(|group| items(&group["rules"])) {
        ensure!(rule["health"] == "ok", "{rule}");
        // Prometheus prints a selector with its labels as one word.
        // This test has neither Kubernetes nor a scheduled reconcile.
        let words = rule["query"]
            .as_str()
            .context("no query")?
            .split([' ', '(', ')', '['])
            .filter(|word| !word.contains("billingd-") && !word.contains("reconcile"));
        metrics.extend(words.filter(|word| word.contains("billingd") || word.contains("process_")));
    }
    ensure!(metrics.len() > 20, "{metrics:?}");
    let has_worker_rules = metrics
        .iter()
        .any(|metric| Program::of(metric) == Program::Worker);
    ensure!(
        has_worker_rules == (program == Program::Worker),
        "{metrics:?}"
    );
    for metric in metrics
        .into_iter()
        .filter(|metric| Program::of(metric) == program)
    {
        prometheus.expect(metric).await?;
    }
    // A scrape that has timed out hides all series of its target until the next scrape.
    let mut last = Ok(());
    let agreed = wait_until("the manual lists the metrics", TIMEOUT, async || {
        last = check_manual(prometheus, program).await;
        Ok(last.is_ok())
    });
    agreed.await.with_context(|| format!("{last:?}"))
}

/// The manual lists exactly the metrics of `program` that exist, with their labels.
async fn check_manual(prometheus: &Prometheus, program: Program) -> Result<()> {
    let mut found = BTreeMap::new();
    let all = "{__name__=~'(billingd|process)_.*', __name__!~'.*_(bucket|sum)'}";
    for series in items(&prometheus.query(all).await?) {
        let mut labels: BTreeMap<String, String> =
            serde_json::from_value(series["metric"].clone())?;
        let name = labels.remove("__name__").context("no name")?;
        labels.retain(|label, _| !["job", "instance", "ledger"].contains(&label.as_str()));
        let labels = labels.into_keys().collect::<Vec<_>>().join(", ");
        found.insert(name.trim_end_matches("_count").to_owned(), labels);
    }
    found.retain(|name, _| Program::of(name) == program);
    for row in fs::read_to_string(repository_path(MANUAL))?
        .replace('`', "")
        .lines()
    {
        if let ["", name, labels, ..] = row.split('|').map(str::trim).collect::<Vec<_>>()[..]
            && (name.starts_with("billingd_") || name.starts_with("process_"))
            && Program::of(name) == program
        {
            let seen = found.remove(name);
            ensure!(seen.as_deref() == Some(labels), "{name} has {seen:?}");
        }
    }
    ensure!(found.is_empty(), "the manual lacks {found:?}");
    Ok(())
}

/// promtool has no complaint about the metrics at `address`.
pub async fn check_names(folder: &Path, address: &str) -> Result<()> {
    let scrape = folder.join("scrape");
    fs::write(&scrape, get(address, "/metrics").await?)?;
    let mut promtool = Command::new("promtool");
    promtool
        .args(["check", "metrics"])
        .stdin(fs::File::open(scrape)?);
    run(&mut promtool)?.expect(0, &[]).map(drop)
}
