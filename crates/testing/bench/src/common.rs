//! The options that every measurement takes.

use std::{ops::RangeInclusive, path::PathBuf, time::Duration};

use billing_testkit::harness::{RELEASES, Release};

/// Options of every measurement.
#[derive(Debug, clap::Args)]
pub struct CommonArgs {
    /// Where the nodes' folders are made, on the disk to measure
    #[arg(long, global = true, default_value = "target", value_name = "FOLDER")]
    pub folder: PathBuf,
    /// Write the figures there too, as JSON
    #[arg(long, global = true, value_name = "FILE")]
    pub json: Option<PathBuf>,
    /// How often everything is measured; medians are printed
    #[arg(long, global = true, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=100))]
    pub rounds: u8,
    /// Seconds of each measurement
    #[arg(long, global = true, default_value_t = 2, value_parser = clap::value_parser!(u8).range(1..=60))]
    pub seconds: u8,
}

impl CommonArgs {
    /// How long each measurement runs.
    pub fn length(&self) -> Duration {
        Duration::from_secs(u64::from(self.seconds))
    }

    /// The numbers of the rounds, from 1.
    pub fn each_round(&self) -> RangeInclusive<u8> {
        1..=self.rounds
    }
}

/// Parses a value of `--against`. `last` is the newest release.
pub fn release(name: &str) -> Result<&'static Release, String> {
    let found = RELEASES
        .iter()
        .rfind(|release| name == "last" || release.is_named(name));
    found.ok_or_else(|| {
        let versions: Vec<_> = RELEASES.iter().map(|release| release.version).collect();
        format!("the releases are {}", versions.join(", "))
    })
}
