//! Records the logs of simulated runs in one file, so that later releases can replay them. See
//! `tests/released/README.md`.

use std::path::PathBuf;

use anyhow::{Context, Result};

use super::sweep::{Job, cores, run_all};
use crate::ledger_log::LedgerLog;
use crate::scenarios::story_count;

#[derive(clap::Args)]
pub struct Logs {
    /// Where to write the logs, not compressed.
    file: PathBuf,
    /// A scenario and how many of its seeds to run, from 1. `shop_stories` alone runs every story.
    #[arg(required = true, value_name = "SCENARIO=SEEDS")]
    runs: Vec<String>,
}

/// Returns the scenario and the number of seeds that an argument names.
fn parse_runs(argument: &str) -> Result<(&str, u64)> {
    let usage = || format!("{argument}: expected a scenario and a number, as in own_charges=8");
    match argument.split_once('=') {
        Some((scenario, seeds)) => Ok((scenario, seeds.parse().with_context(usage)?)),
        None => Ok((argument, story_count(argument)?.with_context(usage)?)),
    }
}

impl Logs {
    /// Runs the seeds, and writes their logs in the order of the seeds. If a run fails, prints why,
    /// writes nothing, and returns false.
    pub fn run(&self) -> Result<bool> {
        let folder = tempfile::tempdir().context("a folder for logs")?;
        let mut jobs = Vec::new();
        for argument in &self.runs {
            let (scenario, seeds) = parse_runs(argument)?;
            jobs.extend((1..=seeds).map(|seed| Job {
                log: Some(folder.path().join(format!("{scenario}-{seed}"))),
                ..Job::new(scenario, seed)
            }));
        }
        let mut all_held = true;
        run_all(jobs.clone(), cores(), |end| {
            if end.held {
                eprintln!("{}", end.line);
            } else {
                eprintln!("{}", end.stderr.trim_end());
                all_held = false;
            }
            Ok(all_held)
        })?;
        if !all_held {
            return Ok(false);
        }

        let mut logs: Vec<LedgerLog> = Vec::new();
        for path in jobs.iter().filter_map(|job| job.log.as_ref()) {
            let bytes = std::fs::read(path).context("the log of a run")?;
            logs.push(postcard::from_bytes(&bytes).context("the log of a run")?);
        }
        std::fs::write(&self.file, postcard::to_vec(&logs)?)
            .with_context(|| format!("cannot write {}", self.file.display()))?;
        let entries: usize = logs.iter().map(|log| log.entries.len()).sum();
        println!("logs={} entries={entries}", logs.len());
        Ok(true)
    }
}
