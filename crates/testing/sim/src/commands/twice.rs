//! Runs each seed in two processes, and compares the traces. The real clocks of the second process
//! have another date and another speed. The keys of hash maps, the system's random numbers, the
//! addresses and the process ids differ between two processes anyway.

use anyhow::{Context, Result, ensure};

use super::sweep::{Job, SCENARIO_USUAL, cores, run_all};
use crate::scenarios;

#[derive(clap::Args)]
pub struct Twice {
    #[arg(long, default_value = SCENARIO_USUAL, value_parser = scenarios::ALL.map(|scenario| scenario.name))]
    scenario: String,
    /// How many seeds.
    #[arg(long, default_value_t = 3)]
    seeds: u64,
    #[arg(long, default_value_t = 7)]
    first_seed: u64,
    /// Let the runs read the real clocks, to see that the comparison then fails.
    #[arg(long)]
    let_real_clocks_in: bool,
}

impl Twice {
    /// Runs each seed twice, and prints the first line in which its traces differ. Returns true
    /// when each seed gave the same trace both times.
    pub fn run(&self) -> Result<bool> {
        let scenario = &self.scenario;
        let mut same = true;
        for seed in self.first_seed..self.first_seed.saturating_add(self.seeds) {
            let [first, second] = self.traces(seed)?;
            if first == second {
                let bytes = first.len();
                println!("scenario={scenario} seed={seed} bytes={bytes} same=true");
                continue;
            }
            same = false;
            let differing = first.lines().zip(second.lines()).find(|(a, b)| a != b);
            let (first, second) = differing.unwrap_or(("one trace is longer", ""));
            println!("scenario={scenario} seed={seed} same=false\n  {first}\n  {second}");
        }
        Ok(same)
    }

    /// Runs the seed under the kernel's clocks and under skewed ones, and returns both traces.
    fn traces(&self, seed: u64) -> Result<[String; 2]> {
        let folder = tempfile::tempdir().context("a folder for traces")?;
        let path = |is_skewed: bool| folder.path().join(format!("skewed-{is_skewed}"));
        let jobs = [false, true].map(|is_skewed| Job {
            trace: Some(path(is_skewed)),
            skew_real_clocks: is_skewed,
            let_real_clocks_in: self.let_real_clocks_in,
            ..Job::new(&self.scenario, seed)
        });
        // A run that breaks a property must be repeatable too, so its trace counts.
        run_all(jobs, cores(), |_| Ok(true))?;
        let first = std::fs::read_to_string(path(false)).context("a trace")?;
        let second = std::fs::read_to_string(path(true)).context("a trace")?;
        ensure!(!first.is_empty(), "seed {seed} left an empty trace");
        Ok([first, second])
    }
}
