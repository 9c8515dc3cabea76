//! Measures the disk alone: small appends, each followed by fdatasync, by one writer and by three
//! at once, as three nodes share the disk. Every report shows this rate beside its own figures.

use std::{
    fs::File,
    io::Write,
    path::Path,
    time::{Duration, Instant},
};

use anyhow::{Context, Result};

use crate::{report::Report, stats::median_of};

/// The size of a log entry with one command.
const APPEND_BYTES: usize = 200;
/// The number of nodes.
const AT_ONCE: usize = 3;

/// Durable appends a second.
#[derive(Clone, Copy, Debug)]
pub struct Syncs {
    /// By one writer on a growing file.
    pub alone: f64,
    /// By the slowest of three writers at once: the limit for an entry that must reach a majority.
    pub each_of_three: f64,
}

/// Measures each of the two rates for half of `length`.
pub fn measure(folder: &Path, length: Duration) -> Result<Syncs> {
    let alone = rate(folder, 0, length / 2)?;
    let each_of_three = std::thread::scope(|scope| {
        let start = |writer| scope.spawn(move || rate(folder, writer, length / 2));
        let mut slowest = f64::INFINITY;
        for writer in (0..AT_ONCE).map(start).collect::<Vec<_>>() {
            slowest = slowest.min(writer.join().ok().context("a writer panicked")??);
        }
        anyhow::Ok(slowest)
    })?;
    Ok(Syncs {
        alone,
        each_of_three,
    })
}

fn rate(folder: &Path, writer: usize, length: Duration) -> Result<f64> {
    let path = folder.join(format!("fdatasync-{writer}"));
    let created = File::create(&path);
    let mut file = created.with_context(|| format!("cannot write {}", path.display()))?;
    let append = [0x5a; APPEND_BYTES];
    let begun = Instant::now();
    let mut done = 0_u64;
    while begun.elapsed() < length {
        file.write_all(&append)?;
        file.sync_data()?;
        done += 1;
    }
    let rate = done as f64 / begun.elapsed().as_secs_f64();
    std::fs::remove_file(&path)?;
    Ok(rate)
}

/// Reports the medians over the rounds.
pub fn show(rounds: &[Syncs], report: &mut Report) {
    let alone = median_of(rounds, |syncs| syncs.alone);
    let each = median_of(rounds, |syncs| syncs.each_of_three);
    report.line(format!(
        "fdatasync after {APPEND_BYTES} B: {alone}/s alone, {each}/s each of {AT_ONCE} at once"
    ));
    let figures = serde_json::json!({"alone": alone, "each_of_three": each});
    report.fact("disk", figures);
}
