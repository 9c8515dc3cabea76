//! Tests of faults that need more than processes: cut networks, wrong clocks, and separate disks.
//! Runs those whose name contains a word of the command line, and fails if none ran, or if the
//! machine lacks the tools for all of them that need any.
//!
//! Own charges run through each kind of fault, and the provider's books judge them.
//!
//! Each test runs on its own thread, because namespaces belong to threads. The kernel removes a
//! namespace with its last process, so nothing is left behind. Clocks and elections are measured,
//! so the machine should not be busy.

mod clocks;
mod disks;
mod joins;
mod needs;
mod partitions;

use std::{
    process::ExitCode,
    sync::mpsc::{self, RecvTimeoutError},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail};
use futures::future::LocalBoxFuture;

use needs::Need;

const NODES: usize = 3;
/// Leases granted before, during and after a fault.
const GRANTS: usize = 40;
/// Own charges made before, during and after a fault.
const CHARGES: usize = 10;
/// For each test. The processes of a test that exceeds it end with this program.
const TIME_LIMIT: Duration = Duration::from_mins(30);

/// A test of one fault.
pub struct Fault {
    name: &'static str,
    needs: &'static [Need],
    run: fn() -> LocalBoxFuture<'static, Result<()>>,
}

/// Returns false if the test was skipped.
fn run(fault: &Fault) -> Result<bool> {
    let Fault { needs, run, .. } = *fault;
    let test = move || -> Result<bool> {
        let missing: Vec<String> = needs.iter().filter_map(Need::missing).collect();
        if !billing_testkit::require(&missing.join(" and "), missing.is_empty()) {
            return Ok(false);
        }
        tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?
            .block_on(run())?;
        Ok(true)
    };
    let (ends, ended) = mpsc::sync_channel(1);
    thread::Builder::new()
        .name(fault.name.to_owned())
        .spawn(move || ends.send(test()))
        .context("cannot start a thread")?;
    match ended.recv_timeout(TIME_LIMIT) {
        Ok(result) => result,
        Err(RecvTimeoutError::Timeout) => bail!("the test did not end within {TIME_LIMIT:?}"),
        Err(RecvTimeoutError::Disconnected) => bail!("the test panicked"),
    }
}

fn main() -> ExitCode {
    let wanted: Vec<String> = std::env::args()
        .skip(1)
        .filter(|word| !word.starts_with("--"))
        .collect();
    let all = [
        partitions::FAULTS,
        clocks::FAULTS,
        disks::FAULTS,
        joins::FAULTS,
    ];
    let mut passed = 0;
    let mut skipped = 0;
    let mut failed = 0;
    let mut used_a_tool = false;
    for fault in all.into_iter().flatten() {
        if !wanted.is_empty() && !wanted.iter().any(|word| fault.name.contains(word.as_str())) {
            continue;
        }
        println!("{} ...", fault.name);
        let started = Instant::now();
        let result = run(fault);
        let seconds = started.elapsed().as_secs_f64();
        match result {
            Ok(false) => skipped += 1,
            Ok(true) => {
                passed += 1;
                used_a_tool |= !fault.needs.is_empty();
                println!("{}: ok, {seconds:.1} s", fault.name);
            }
            Err(error) => {
                failed += 1;
                println!("{}: FAILED, {seconds:.1} s: {error:#}", fault.name);
            }
        }
    }
    println!("passed {passed}, skipped {skipped}, failed {failed}");
    let enough_ran = used_a_tool || (passed > 0 && skipped == 0);
    if !enough_ran && failed == 0 {
        eprintln!("no real fault was tested: check the filter, and the missing tools above");
    }
    if enough_ran && failed == 0 {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}
