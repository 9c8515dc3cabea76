//! Runs many seeds, several processes at a time. Shows the progress, and can resume an interrupted
//! sweep.

use std::collections::BTreeMap;
use std::io::{IsTerminal, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};

use crate::scenarios::{self, FailedStory};

/// The scenario of a command that names none.
pub const SCENARIO_USUAL: &str = "own_charges";
const SEEDS_USUAL: u64 = 40;
const PROGRESS_EVERY: Duration = Duration::from_secs(10);

/// The result of one run.
pub struct RunResult {
    pub job: Job,
    /// Every property held: the process exited with 0.
    pub held: bool,
    /// The last line of the output: `key=value`, separated by spaces.
    pub line: String,
    /// The shop's stories that have failed: the lines before it.
    pub failed_stories: Vec<FailedStory>,
    /// The run's standard error.
    pub stderr: String,
}

/// The sums of the last lines of several runs.
#[derive(Default)]
struct Totals {
    simulated: Duration,
    counts: BTreeMap<String, u64>,
}

impl Totals {
    fn add(&mut self, line: &str) {
        for (key, number) in line
            .split_whitespace()
            .filter_map(|word| word.split_once('='))
        {
            let number = number.parse().unwrap_or(0);
            match key {
                "simulated_ms" => self.simulated += Duration::from_millis(number),
                "scenario" | "seed" | "events" | "trace" => {}
                _ => *self.counts.entry(key.to_owned()).or_default() += number,
            }
        }
    }
}

/// Formats the counts as ` NAME=COUNT` pairs, each with a leading space.
pub fn total_pairs(counts: &BTreeMap<String, u64>) -> String {
    counts
        .iter()
        .map(|(name, count)| format!(" {name}={count}"))
        .collect()
}

impl RunResult {
    /// The property that was broken.
    #[cfg(feature = "sabotage")]
    pub fn broken(&self) -> Option<&str> {
        self.stderr
            .lines()
            .find_map(|line| line.strip_prefix("broken: "))
    }
}

/// Returns the value of `key` in a line of `key=value` pairs.
pub fn value<'a>(line: &'a str, key: &str) -> Option<&'a str> {
    line.split_whitespace()
        .filter_map(|pair| pair.split_once('='))
        .find_map(|(name, value)| (name == key).then_some(value))
}

/// A run in a process of its own.
#[derive(Clone, Default, PartialEq)]
pub struct Job {
    pub scenario: String,
    pub seed: u64,
    /// The safety rule that is switched off in this run, or the choice that is hidden.
    pub without: Option<String>,
    /// Check no property but this one.
    pub only: Option<String>,
    pub trace: Option<PathBuf>,
    pub log: Option<PathBuf>,
    /// The real clocks of its process have another date and another speed.
    pub skew_real_clocks: bool,
    /// The run reads the real clocks.
    pub let_real_clocks_in: bool,
}

impl Job {
    /// A run with every rule and every property.
    pub fn new(scenario: &str, seed: u64) -> Job {
        Job {
            scenario: scenario.to_owned(),
            seed,
            ..Job::default()
        }
    }
}

fn start(job: &Job) -> Result<Child> {
    let this = std::env::current_exe().context("this binary's own path")?;
    let mut command = Command::new(this);
    command
        .arg("run")
        .arg(&job.scenario)
        .args(["--in-sweep", "--seed", &job.seed.to_string()])
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    if let Some(rule) = &job.without {
        command.args(["--without", rule]);
    }
    if let Some(property) = &job.only {
        command.args(["--only", property]);
    }
    if let Some(path) = &job.trace {
        command.arg("--trace").arg(path);
    }
    if let Some(path) = &job.log {
        command.arg("--log").arg(path);
    }
    if job.skew_real_clocks {
        command.arg("--skew-real-clocks");
    }
    if job.let_real_clocks_in {
        command.arg("--let-real-clocks-in");
    }
    command.spawn().context("a process for a seed")
}

/// Runs each job in a child process, `at_once` at a time. Calls `each` with every result; when it
/// returns false, no more jobs are started. Fails at once if a child cannot make its run (exit code
/// 2).
pub fn run_all(
    jobs: impl IntoIterator<Item = Job>,
    at_once: usize,
    mut each: impl FnMut(RunResult) -> Result<bool>,
) -> Result<()> {
    let mut jobs = jobs.into_iter();
    // One thread reads the output of each process, because a full pipe would block it.
    let (ends, ended) = std::sync::mpsc::channel();
    let mut running = 0;
    let mut more = true;
    loop {
        while more && running < at_once {
            let Some(job) = jobs.next() else {
                more = false;
                break;
            };
            let ends = ends.clone();
            let child = start(&job)?;
            running += 1;
            std::thread::spawn(move || {
                let output = child.wait_with_output();
                // The receiver is gone when the sweep has ended with an error.
                let _ = ends.send((job, output));
            });
        }
        if running == 0 {
            return Ok(());
        }
        let (job, output) = ended.recv().context("the end of a seed's process")?;
        running -= 1;
        let output = output.context("the end of a seed's process")?;
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
        if output.status.code() == Some(2) {
            bail!("{} {}: {stderr}", job.scenario, job.seed);
        }
        let mut lines = text.lines();
        let line = lines.next_back().unwrap_or_default().to_owned();
        let end = RunResult {
            job,
            held: output.status.success(),
            line,
            failed_stories: lines.map(ron::from_str).collect::<Result<_, _>>()?,
            stderr,
        };
        if !each(end)? {
            more = false;
        }
    }
}

/// The number of available CPU cores, or 1 if it is unknown.
pub fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

#[derive(clap::Args)]
pub struct Sweep {
    #[arg(long, default_value = SCENARIO_USUAL, value_parser = scenarios::ALL.map(|scenario| scenario.name))]
    scenario: String,
    /// How many seeds. By default 40, or one for each stored story.
    #[arg(long)]
    seeds: Option<u64>,
    #[arg(long, default_value_t = 1)]
    first_seed: u64,
    /// Processes at once.
    #[arg(long, default_value_t = cores())]
    at_once: usize,
    /// Seeds that held are written there, and not run again by a later sweep with the same file.
    #[arg(long, value_name = "FILE")]
    resume: Option<PathBuf>,
}

impl Sweep {
    /// Runs the scenario under each seed, and prints the progress, each failure, a summary,
    /// and the shop's failed stories in their shrunk form.
    ///
    /// With `--resume`, skips the seeds in that file
    /// and adds the seeds that pass. Returns true when every seed passed.
    pub fn run(&self) -> Result<bool> {
        ensure!(self.at_once > 0, "--at-once must be 1 or more");
        let mut done = match &self.resume {
            Some(path) => read_done(path, &self.scenario)?,
            None => BTreeMap::new(),
        };
        let stored = scenarios::story_count(&self.scenario)?;
        let count = self.seeds.or(stored).unwrap_or(SEEDS_USUAL);
        let range = self.first_seed..self.first_seed.saturating_add(count);
        done.retain(|seed, _| range.contains(seed));
        let seeds: Vec<u64> = range.collect();
        let jobs = seeds
            .iter()
            .copied()
            .filter(|seed| !done.contains_key(seed))
            .map(|seed| Job::new(&self.scenario, seed));
        let began = Instant::now();
        let mut shown = Instant::now();
        let mut ran = 0_u64;
        let mut totals = Totals::default();
        let mut failed = Vec::new();
        let mut failed_stories = Vec::new();
        run_all(jobs, self.at_once, |end| {
            ran += 1;
            totals.add(&end.line);
            if end.held {
                let lines = end.stderr.lines();
                for line in lines.filter(|line| line.starts_with(scenarios::Nuisance::PREFIX)) {
                    eprintln!("seed {}: {line}", end.job.seed);
                }
                if let Some(path) = &self.resume {
                    write_done(path, &end)?;
                }
            } else {
                eprintln!("{}", end.stderr.trim_end());
                failed.push(end.job.seed);
                failed_stories.extend(end.failed_stories);
            }
            if shown.elapsed() >= PROGRESS_EVERY
                || (std::io::stderr().is_terminal() && ran.is_multiple_of(4))
            {
                shown = Instant::now();
                progress(ran, seeds.len() - done.len(), failed.len(), began.elapsed());
            }
            Ok(true)
        })?;
        let simulated = totals.simulated;
        done.values().for_each(|line| totals.add(line));
        let wall = began.elapsed().as_secs_f64().max(0.001);
        println!(
            "scenario={} seeds={} resumed={} simulated_h={:.2} simulated_s_per_wall_s={:.1} wall_s={:.0}{} failures={}{}",
            self.scenario,
            ran + done.len() as u64,
            done.len(),
            totals.simulated.as_secs_f64() / 3_600.0,
            simulated.as_secs_f64() / wall,
            wall,
            total_pairs(&totals.counts),
            failed.len(),
            if failed.is_empty() {
                String::new()
            } else {
                format!(" failed={failed:?}")
            }
        );
        scenarios::print_shrunk(failed_stories, None)?;
        Ok(failed.is_empty())
    }
}

fn progress(ran: u64, of: usize, failed: usize, since: Duration) {
    let left = since.as_secs_f64() / ran.max(1) as f64 * (of as f64 - ran as f64);
    let mut err = std::io::stderr();
    let end = if err.is_terminal() { "\r" } else { "\n" };
    // Progress that cannot be shown is no reason to stop.
    let _ = write!(
        err,
        "{ran} of {of} seeds, {failed} failed, about {left:.0} s left   {end}"
    );
}

fn read_done(path: &Path, scenario: &str) -> Result<BTreeMap<u64, String>> {
    let text = match std::fs::read_to_string(path) {
        Ok(text) => text,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => String::new(),
        Err(error) => bail!("cannot read {}: {error}", path.display()),
    };
    let mut done = BTreeMap::new();
    for line in text
        .lines()
        .filter(|line| value(line, "scenario") == Some(scenario))
    {
        let seed = value(line, "seed").and_then(|seed| seed.parse().ok());
        // An interrupted sweep can leave an incomplete line. Its seed is run again.
        if let (Some(seed), Some(_)) = (seed, value(line, "trace")) {
            done.insert(seed, line.to_owned());
        }
    }
    Ok(done)
}

fn write_done(path: &Path, end: &RunResult) -> Result<()> {
    let mut file = std::fs::OpenOptions::new()
        .create(true)
        .append(true)
        .open(path)
        .with_context(|| format!("cannot write {}", path.display()))?;
    writeln!(file, "{}", end.line).with_context(|| format!("cannot write {}", path.display()))
}
