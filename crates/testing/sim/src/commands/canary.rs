//! Switches off each safety rule in turn and checks that the recorded property fails in the
//! recorded scenario. Searches for a seed where none is recorded. A choice that the shop's operator
//! needs counts as a rule.

use std::fmt;
use std::path::PathBuf;

use anyhow::{Context, Result, bail};
use billing_core::rules::Rule;

use super::CHOICE_PREFIX;
use super::sweep::{Job, RunResult, cores, run_all};
use crate::scenarios::{self, CHOICES};

/// A change of the code can give a seed another meaning. If the recorded seed no longer breaks its
/// property, this many seeds after it are tried.
const FURTHER_SEEDS: u64 = 20;

#[derive(clap::Args)]
pub struct Canary {
    /// Where the recorded seeds are, line by line: RULE SCENARIO SEED PROPERTY, and `alone` where
    /// no other property is asked.
    #[arg(long, default_value = "tests/canaries.txt", value_name = "FILE")]
    file: PathBuf,
    /// For a rule without a line, search this many seeds of each scenario and print its line.
    #[arg(long, default_value_t = 0)]
    search: u64,
    /// Only this rule.
    #[arg(long, value_name = "RULE", value_parser = rule_named)]
    rule: Option<String>,
    /// Search in this scenario only.
    #[arg(long, value_name = "SCENARIO")]
    scenario: Option<String>,
    /// Search with no other property asked.
    #[arg(long, value_name = "PROPERTY")]
    only: Option<String>,
}

impl Canary {
    /// Runs the canaries: simulations with one safety rule switched off, which must fail. Prints a
    /// line for each, and returns true if none was missed.
    ///
    /// A recorded seed must pass with the rule and break its property without it. If it no longer
    /// breaks it, the next seeds are tried. For a rule without a recorded seed, this searches for
    /// one.
    pub fn run(&self) -> Result<bool> {
        let is_chosen = |rule: &String| self.rule.as_ref().is_none_or(|only| only == rule);
        let mut lines = self.read()?;
        lines.retain(|line| is_chosen(&line.rule));
        let mut missed = count_missed(&lines)?;
        for rule in all_rules().filter(is_chosen) {
            if lines.iter().all(|line| line.rule != rule) {
                missed += usize::from(!self.search(rule)?);
            }
        }
        if missed > 0 {
            println!("{missed} MISSED");
        }
        Ok(missed == 0)
    }

    fn read(&self) -> Result<Vec<Line>> {
        let file = self.file.display();
        let text =
            std::fs::read_to_string(&self.file).with_context(|| format!("cannot read {file}"))?;
        let mut lines = Vec::new();
        for (number, line) in (1..).zip(text.lines()) {
            lines.extend(Line::parse(line).with_context(|| format!("{file} line {number}"))?);
        }
        Ok(lines)
    }

    /// Tries seeds from 1 on in every scenario until a property reports the broken rule.
    fn search(&self, rule: String) -> Result<bool> {
        let scenarios: Vec<&str> = scenarios::ALL
            .iter()
            .map(|scenario| scenario.name)
            .filter(|name| self.scenario.as_deref().is_none_or(|only| only == *name))
            .collect();
        let jobs = (1..=self.search).flat_map(|seed| {
            let rule = &rule;
            scenarios.iter().map(move |scenario| Job {
                without: Some(rule.clone()),
                only: self.only.clone(),
                ..Job::new(scenario, seed)
            })
        });
        let Some(end) = first_of(jobs, |end| end.broken().is_some())? else {
            let file = self.file.display();
            let seeds = self.search;
            println!("MISSED {rule}: no line in {file}, and none found in {seeds} seeds");
            return Ok(false);
        };
        let found = Line {
            rule,
            property: end.broken().unwrap_or_default().to_owned(),
            scenario: end.job.scenario,
            seed: end.job.seed,
            alone: self.only.is_some(),
        };
        println!("{found}");
        Ok(true)
    }
}

fn all_rules() -> impl Iterator<Item = String> {
    let rules = Rule::ALL.iter().map(|rule| rule.name().to_owned());
    rules.chain(
        CHOICES
            .iter()
            .map(|choice| format!("{CHOICE_PREFIX}{choice}")),
    )
}

fn rule_named(name: &str) -> Result<String> {
    all_rules()
        .find(|rule| rule == name)
        .with_context(|| format!("there is no rule {name}"))
}

/// One line of the file: without the rule, this run breaks the property.
#[derive(Clone)]
struct Line {
    rule: String,
    scenario: String,
    seed: u64,
    property: String,
    /// No other property is checked.
    alone: bool,
}

impl Line {
    /// `None` for a line that is empty or a comment.
    fn parse(line: &str) -> Result<Option<Line>> {
        let without_comment = line.split('#').next().unwrap_or_default();
        let words: Vec<&str> = without_comment.split_whitespace().collect();
        match words[..] {
            [] => Ok(None),
            [rule, scenario, seed, property] | [rule, scenario, seed, property, "alone"] => {
                Ok(Some(Line {
                    rule: rule_named(rule)?,
                    scenario: scenario.to_owned(),
                    seed: seed.parse()?,
                    property: property.to_owned(),
                    alone: words.len() == 5,
                }))
            }
            _ => bail!("not RULE SCENARIO SEED PROPERTY [alone]"),
        }
    }

    fn job(&self, seed: u64, without: Option<&String>) -> Job {
        Job {
            without: without.cloned(),
            only: self.alone.then(|| self.property.clone()),
            ..Job::new(&self.scenario, seed)
        }
    }

    /// The recorded seed with the rule in force, and without it.
    fn jobs(&self) -> [Job; 2] {
        [None, Some(&self.rule)].map(|without| self.job(self.seed, without))
    }

    fn is_caught_by(&self, end: &RunResult) -> bool {
        end.broken() == Some(&self.property)
    }

    /// Prints the verdict. True if the recorded seed or one of the next breaks the property without
    /// the rule, and both pass with the rule in force.
    fn check(&self, in_force: &RunResult, without: &RunResult) -> Result<bool> {
        if !in_force.held {
            return Ok(self.fails_anyway(in_force));
        }
        if self.is_caught_by(without) {
            println!("caught {self}");
            return Ok(true);
        }
        let jobs = (1..=FURTHER_SEEDS)
            .map(|n| self.seed.wrapping_add(n))
            .map(|seed| self.job(seed, Some(&self.rule)));
        let Some(caught) = first_of(jobs, |end| self.is_caught_by(end))? else {
            let broken = without.broken().unwrap_or("nothing");
            println!(
                "MISSED {self}: this seed breaks {broken}, and none of the next {FURTHER_SEEDS} breaks {}",
                self.property
            );
            return Ok(false);
        };
        let seed = caught.job.seed;
        if let Some(end) = first_of([self.job(seed, None)], |end| !end.held)? {
            return Ok(self.fails_anyway(&end));
        }
        let new = Line {
            seed,
            ..self.clone()
        };
        println!(
            "caught {new} # record this line: seed {} is outdated",
            self.seed
        );
        Ok(true)
    }

    /// Reports a run that failed with every rule in force. Returns false.
    fn fails_anyway(&self, end: &RunResult) -> bool {
        eprintln!("{}", end.stderr.trim_end());
        let seed = end.job.seed;
        println!("MISSED {self}: seed {seed} fails with the rule in force");
        false
    }
}

impl fmt::Display for Line {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Line {
            rule,
            scenario,
            seed,
            property,
            alone,
        } = self;
        let alone = if *alone { " alone" } else { "" };
        write!(f, "{rule} {scenario} {seed} {property}{alone}")
    }
}

/// Checks the lines in their order. Lines with the same seed share its run with every rule in
/// force.
fn count_missed(lines: &[Line]) -> Result<usize> {
    let mut jobs = Vec::new();
    for job in lines.iter().flat_map(Line::jobs) {
        if !jobs.contains(&job) {
            jobs.push(job);
        }
    }
    let mut ends = Vec::<RunResult>::new();
    let mut unchecked = lines;
    let mut missed = 0;
    run_all(jobs, cores(), |end| {
        ends.push(end);
        let end_of = |job: Job| ends.iter().find(|end| end.job == job);
        while let [line, rest @ ..] = unchecked
            && let [Some(in_force), Some(without)] = line.jobs().map(end_of)
        {
            missed += usize::from(!line.check(in_force, without)?);
            unchecked = rest;
        }
        Ok(true)
    })?;
    Ok(missed)
}

/// Runs jobs until one ends as wanted, and returns that run.
fn first_of(
    jobs: impl IntoIterator<Item = Job>,
    wanted: impl Fn(&RunResult) -> bool,
) -> Result<Option<RunResult>> {
    let mut found = None;
    run_all(jobs, cores(), |end| {
        if found.is_none() && wanted(&end) {
            found = Some(end);
        }
        Ok(found.is_none())
    })?;
    Ok(found)
}
