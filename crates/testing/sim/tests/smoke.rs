//! A few seeds of some scenarios, each in a process of its own, and seeds twice to compare the
//! traces. `make test` runs fewer of them, because its build is not optimized.

use std::collections::{BTreeMap, BTreeSet};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use billing_testkit::by_size;
use serde::de::IgnoredAny;

/// Runs the seeds, and returns their output.
fn run(scenario: &str, seeds: &[u64]) -> Result<Vec<String>> {
    let mut lines = Vec::new();
    // Two at a time: the machine has few cores.
    for pair in seeds.chunks(2) {
        let running = pair
            .iter()
            .map(|seed| {
                Command::new(env!("CARGO_BIN_EXE_billing-sim"))
                    .args(["run", scenario, "--seed", &seed.to_string()])
                    .stdout(Stdio::piped())
                    .stderr(Stdio::piped())
                    .spawn()
            })
            .collect::<std::io::Result<Vec<_>>>()?;
        for child in running {
            let output = child.wait_with_output()?;
            ensure!(
                output.status.success(),
                "{}\n{}",
                output.status,
                String::from_utf8_lossy(&output.stderr)
            );
            lines.push(String::from_utf8(output.stdout)?);
        }
    }
    Ok(lines)
}

#[test]
fn three_nodes_survive_a_partition_and_a_crash() -> Result<()> {
    let seeds = by_size(vec![1], vec![1, 2, 3, 5, 8, 13]);
    let lines = run("smoke", &seeds)?;
    let hashes: BTreeSet<_> = lines
        .iter()
        .filter_map(|line| line.split_once(" trace="))
        .map(|(_, hash)| hash)
        .collect();
    ensure!(
        hashes.len() == seeds.len(),
        "every seed gives another trace: {lines:#?}"
    );
    Ok(())
}

#[test]
fn the_same_seed_gives_the_same_trace_in_another_process() -> Result<()> {
    let runs = by_size(
        vec![("broken_disk", 1)],
        vec![("smoke", 7), ("shop_stories", 16)],
    );
    for (scenario, seed) in runs {
        let lines = run(scenario, &[seed, seed])?;
        ensure!(lines[0] == lines[1], "{lines:#?}");
        ensure!(lines[0].contains("trace="), "{lines:#?}");
    }
    Ok(())
}

#[test]
#[ignore = "long"]
fn recording_the_log_does_not_change_a_run() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let log = folder.path().join("log");
    let recorded = Command::new(env!("CARGO_BIN_EXE_billing-sim"))
        .args(["run", "smoke", "--seed", "7", "--log"])
        .arg(&log)
        .output()?;
    ensure!(recorded.status.success(), "{recorded:?}");
    ensure!(!std::fs::read(&log)?.is_empty(), "the log is empty");
    let plain = run("smoke", &[7])?;
    ensure!(recorded.stdout == plain[0].as_bytes(), "{recorded:?}");
    Ok(())
}

#[test]
fn a_node_whose_disk_fails_ends_and_the_others_continue() -> Result<()> {
    run("broken_disk", &[1, 2, 3, 4]).map(drop)
}

#[test]
fn clients_can_believe_what_they_are_told_about_leases() -> Result<()> {
    for scenario in by_size(vec!["tunnel"], vec!["lease_beliefs", "waits", "tunnel"]) {
        run(scenario, &by_size(vec![1], vec![1, 2]))?;
    }
    Ok(())
}

#[test]
fn a_refused_item_does_not_stop_its_batch() -> Result<()> {
    run("batches", &[1]).map(drop)
}

/// Three instances call `charge_once` under faults, and the provider's books judge.
#[test]
fn each_own_invoice_is_paid_once_or_listed() -> Result<()> {
    run("own_charges_short", &by_size(vec![1], vec![1, 2, 3, 4])).map(drop)
}

#[test]
#[ignore = "the Stripe worker's: make test-stripe"]
fn a_story_of_the_fast_shop_is_paid() -> Result<()> {
    run("shop_stories", &[1]).map(drop)
}

/// In story 211 `due_minor` is too high while people are shown a question.
#[test]
#[ignore = "the Stripe worker's: make test-stripe"]
fn a_sweep_prints_how_often_each_exemption_has_applied() -> Result<()> {
    let output = Command::new(env!("CARGO_BIN_EXE_billing-sim"))
        .args(["sweep", "--scenario", "shop_stories"])
        .args(["--first-seed", "211", "--seeds", "1"])
        .output()?;
    ensure!(output.status.success(), "{output:?}");
    let stdout = String::from_utf8(output.stdout)?;
    for count in [
        "exempt.DueInQuestion=1",
        "exempt.LateCall=0",
        "nuisance.NeedlessQuestion=0",
    ] {
        ensure!(stdout.contains(count), "{count} is missing: {stdout}");
    }
    Ok(())
}

/// In story 6 a debit succeeds after the cancellation, and must go back.
#[test]
#[ignore = "takes a minute without the optimizer: make sim-events"]
fn a_failed_story_of_the_shop_is_shrunk() -> Result<()> {
    let output = Command::new(env!("CARGO_BIN_EXE_billing-sim"))
        .args(["run", "shop_stories", "--seed", "6"])
        .args(["--without", "choice.Refund"])
        .output()?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.code() == Some(1), "{stderr}");
    ensure!(stderr.contains("Shrunk from"), "{stderr}");
    Ok(())
}

/// A scenario in which nothing happens would keep every property. So this test also counts events.
#[test]
#[ignore = "takes minutes without the optimizer: make sim-events"]
fn every_kind_of_event_occurs_in_the_shop() -> Result<()> {
    let fixed: Vec<IgnoredAny> = ron::from_str(include_str!("../stories/fixed.ron"))?;
    // `.ci/run` sweeps these seeds.
    let runs = (1..=fixed.len() as u64)
        .map(|seed| ("shop_stories", seed))
        .chain((1..=20).map(|seed| ("fast_shop", seed)));
    check_events(runs.collect(), "ends Paid")
}

#[test]
#[ignore = "takes a minute without the optimizer: make sim-events"]
fn every_kind_of_event_occurs_in_own_charges() -> Result<()> {
    // `.ci/run --all` sweeps these seeds.
    let runs = (1..=40).map(|seed| ("own_charges", seed));
    check_events(runs.collect(), "LateReport")
}

#[test]
#[ignore = "takes minutes without the optimizer: make sim-events"]
fn every_kind_of_event_occurs_in_the_variants_of_own_charges() -> Result<()> {
    for (scenario, expected) in [
        ("own_charges_changes", "MemberRemoved"),
        ("own_charges_restores", "PaymentLost"),
    ] {
        check_events((1..=6).map(|seed| (scenario, seed)).collect(), expected)?;
    }
    Ok(())
}

/// Makes the runs in order, until every event that they count has occurred. `expected` is one of
/// those events, so that a trace without counts fails.
fn check_events(runs: Vec<(&str, u64)>, expected: &str) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut counts = BTreeMap::<String, u64>::new();
    let trace = folder.path().join("trace");
    for (scenario, seed) in runs {
        let output = Command::new(env!("CARGO_BIN_EXE_billing-sim"))
            .args(["run", scenario, "--seed", &seed.to_string(), "--trace"])
            .arg(&trace)
            .output()?;
        let stderr = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "{stderr}");
        for line in std::fs::read_to_string(&trace)?.lines() {
            let after_time = line.trim_start_matches(|c: char| c == ' ' || c.is_ascii_digit());
            if let Some(counted) = after_time.strip_prefix("counted ") {
                let (event, count) = counted.split_once(": ").context("a count")?;
                *counts.entry(event.to_owned()).or_default() += count.parse::<u64>()?;
            }
        }
        if counts.contains_key(expected) && counts.values().all(|count| *count > 0) {
            return Ok(());
        }
    }
    anyhow::bail!("some events never occurred: {counts:#?}")
}
