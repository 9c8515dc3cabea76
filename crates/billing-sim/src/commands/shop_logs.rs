//! Records the logs of the simulated shop in one file, so that later releases can replay them. See
//! `tests/released/README.md`.

use std::path::PathBuf;

use anyhow::{Context, Result};

use super::sweep::{Job, cores, run_all};
use crate::ledger_log::LedgerLog;
use crate::scenarios::story_count;

#[derive(clap::Args)]
pub struct ShopLogs {
    /// Where to write the logs, not compressed.
    file: PathBuf,
    /// How many seeds of `shop_stories`, from 1. By default, one for each story.
    #[arg(long)]
    stories: Option<u64>,
    /// How many seeds of `shop`, from 1.
    #[arg(long, default_value_t = 16)]
    seeds: u64,
}

impl ShopLogs {
    /// Runs the seeds, and writes their logs in the order of the seeds. If a run fails, prints why,
    /// writes nothing, and returns false.
    pub fn run(&self) -> Result<bool> {
        let folder = tempfile::tempdir().context("a folder for logs")?;
        let count = self.stories.or(story_count("shop_stories")?);
        let stories = (1..=count.unwrap_or(0)).map(|seed| ("shop_stories", seed));
        let shops = (1..=self.seeds).map(|seed| ("shop", seed));
        let jobs: Vec<_> = stories
            .chain(shops)
            .map(|(scenario, seed)| Job {
                log: Some(folder.path().join(format!("{scenario}-{seed}"))),
                ..Job::new(scenario, seed)
            })
            .collect();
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
        std::fs::write(&self.file, postcard::to_extend(&logs, Vec::new())?)
            .with_context(|| format!("cannot write {}", self.file.display()))?;
        let entries: usize = logs.iter().map(|log| log.entries.len()).sum();
        println!("logs={} entries={entries}", logs.len());
        Ok(true)
    }
}
