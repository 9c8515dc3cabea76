//! The facts about this machine that are printed with every report. The host name is not among
//! them.

use std::{fmt, fs};

use anyhow::{Context, Result};
use serde::Serialize;

/// Hardware and kernel.
#[derive(Debug, Serialize)]
pub struct Machine {
    cores: usize,
    kernel: String,
    memory_mb: u64,
    processor: String,
}

impl Machine {
    /// Reads the facts about this machine.
    pub fn now() -> Result<Machine> {
        Ok(Machine {
            cores: cores()?,
            kernel: read("/proc/sys/kernel/osrelease")?.trim().to_owned(),
            memory_mb: bytes("/proc/meminfo", "MemTotal:")? >> 20,
            // Not every architecture has this field.
            processor: field("/proc/cpuinfo", "model name")
                .map(|name| name.trim_start_matches([' ', '\t', ':']).to_owned())
                .unwrap_or_default(),
        })
    }
}

impl fmt::Display for Machine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} cores ({}), {} MB, Linux {}",
            self.cores, self.processor, self.memory_mb, self.kernel
        )
    }
}

/// Cores that this process may run on.
pub fn cores() -> Result<usize> {
    Ok(std::thread::available_parallelism()?.get())
}

/// The load averages over 1, 5 and 15 minutes.
pub fn load_averages() -> Result<Vec<f64>> {
    let text = read("/proc/loadavg")?;
    text.split_whitespace()
        .take(3)
        .map(|word| Ok(word.parse()?))
        .collect()
}

/// Formats the result of [`load_averages`] as `/proc/loadavg` does.
pub fn show_load(averages: &[f64]) -> String {
    let words: Vec<_> = averages.iter().map(|one| format!("{one:.2}")).collect();
    words.join(" ")
}

/// Returns the value, in bytes, of the line `name` in a file, such as `MemTotal: 1024 kB`.
pub fn bytes(path: &str, name: &str) -> Result<u64> {
    let kilobytes: u64 = field(path, name)?.trim_end_matches(" kB").parse()?;
    Ok(kilobytes * 1024)
}

/// Returns how many bytes process `pid` has made the kernel write to disks, in whole pages.
pub fn bytes_written(pid: u32) -> Result<u64> {
    Ok(field(&format!("/proc/{pid}/io"), "write_bytes:")?.parse()?)
}

pub fn read(path: &str) -> Result<String> {
    fs::read_to_string(path).with_context(|| format!("cannot read {path}"))
}

/// Returns the rest of the first line that begins with `name`.
fn field(path: &str, name: &str) -> Result<String> {
    read(path)?
        .lines()
        .find_map(|line| line.strip_prefix(name))
        .map(|rest| rest.trim().to_owned())
        .with_context(|| format!("{path} names no {name}"))
}
