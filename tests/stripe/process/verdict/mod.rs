//! `billing-sandbox verdict` on real jobs, and the sandbox under Stripe's official libraries.

mod examples;
mod shell_jobs;

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};
use billing_testkit::harness::steps::{command, start_cluster};
use billing_testkit::harness::{Provider, binary, invoices, run};
use billing_testkit::{python_with, require_command};
use serde_json::Value;

const HERE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/process/verdict");

fn has_node_library() -> bool {
    require_command("node", &["-e", "require.resolve('stripe')"])
}

/// The command line up to `--`.
fn verdict(folder: &Path, flags: &str) -> Result<Command> {
    let mut command = command(&format!("billing-sandbox verdict --slow=0s {flags} --"))?;
    command.current_dir(folder);
    Ok(command)
}

/// Expects a complete test, with `-o json`, that finds exactly these invoices charged twice.
fn expect_twice(command: &mut Command, invoices: &[&str]) -> Result<Value> {
    let code = i32::from(!invoices.is_empty());
    let printed = run(command)?.expect(code, &[r#""problems": []"#])?;
    let report: Value = serde_json::from_str(&printed)?;
    let twice: Vec<_> = report["charged_twice"]
        .as_array()
        .context("no list")?
        .iter()
        .map(|entry| entry["invoice"].clone())
        .collect();
    assert_eq!(twice, invoices, "{command:?}: {printed}");
    Ok(report)
}

/// Expects that no invoice is charged twice through billingd, although every fault has struck.
fn expect_cured(command: &mut Command) -> Result<()> {
    let report = expect_twice(command, &[])?;
    assert_eq!(report["invoices_charged"], 4);
    let faults = report["faults"].as_array().context("no list")?;
    let of = |caller: &str| {
        faults
            .iter()
            .filter(|fault| fault["caller"] == caller)
            .filter_map(|fault| fault["fault"].as_str())
            .collect::<BTreeSet<_>>()
    };
    let on_both_links = BTreeSet::from(["kill", "lost_reply", "outage"]);
    assert_eq!(of("job"), on_both_links);
    assert_eq!(of("worker"), &on_both_links | &["slow_reply"].into());
    Ok(())
}

/// The script makes two charges. The library's own retries must hide the lost replies.
async fn check_library(interpreter: &str, script: &str) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let provider = Provider::start(folder.path(), &["--lose-reply-every", "4"]).await?;
    let mut command = Command::new(interpreter);
    command
        .arg(format!("{HERE}/{script}"))
        .arg(provider.address());
    run(command.env("no_proxy", "127.0.0.1"))?.expect(0, &[])?;
    assert_eq!(provider.charged().await?, 2);
    Ok(())
}

#[tokio::test]
#[ignore = "needs Python"]
async fn stripes_python_library_works_with_the_sandbox() -> Result<()> {
    match python_with("stripe") {
        Some(python) => check_library(&python, "library.py").await,
        None => Ok(()),
    }
}

#[tokio::test]
#[ignore = "needs Node"]
async fn stripes_node_library_works_with_the_sandbox() -> Result<()> {
    if has_node_library() {
        check_library("node", "library.js").await
    } else {
        Ok(())
    }
}

#[test]
#[ignore = "needs Node"]
fn a_node_job_that_creates_and_then_confirms_is_caught() -> Result<()> {
    if has_node_library() {
        let folder = tempfile::tempdir()?;
        let mut command = verdict(folder.path(), "-o json")?;
        command.arg("node").arg(format!("{HERE}/job.js"));
        expect_twice(&mut command, &["inv-1", "inv-3", "inv-4"])?;
    }
    Ok(())
}

#[test]
#[ignore = "needs Node"]
fn billingd_cures_a_node_job_that_charges_with_one_request() -> Result<()> {
    if has_node_library() {
        let folder = tempfile::tempdir()?;
        let mut command = verdict(folder.path(), "-o json --through-billingd")?;
        expect_cured(command.arg("node").arg(format!("{HERE}/one_request.js")))?;
    }
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn billing_worker_charges_once_even_after_its_keys_expire() -> Result<()> {
    let (folder, mut cluster) = start_cluster(1, &[]).await?;
    cluster.submit(invoices(20)).await?;
    let mut command = verdict(folder.path(), "-o json --expire-keys --overlap 1s")?;
    command
        .arg(binary("billing-worker")?)
        .args(["--until-empty", "--session-ttl", "2s", "--payers", "stripe"])
        .args(["--endpoints", &cluster.endpoints().join(",")]);
    assert_eq!(expect_twice(&mut command, &[])?["invoices_charged"], 20);
    cluster.stop().await
}
