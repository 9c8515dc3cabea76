//! Reads the CPU time and the resident memory of a process from `/proc`.

use std::{fs, time::Duration};

use anyhow::{Context, Result};
use rustix::time::{ClockId, clock_gettime};

use crate::machine;

/// The unit of utime and stime: USER_HZ is 100 on Linux.
pub const TICK: Duration = Duration::from_millis(10);

/// Fields of `/proc/PID/stat`, counted from 1: the parent's id, and the user time of the process
/// and of its ended children. The system time follows each user time.
const PARENT: usize = 4;
const OWN_TIME: usize = 14;
const ENDED_CHILDREN_TIME: usize = 16;

/// CPU time of process `pid`, user and system, in steps of 10 ms.
pub fn used(pid: u32) -> Result<Duration> {
    time_in_stat(pid, OWN_TIME)
}

/// CPU time of process `pid` and of its children, running or ended. Each child must have one thread.
pub fn used_with_children(pid: u32) -> Result<Duration> {
    let mut sum = used(pid)? + time_in_stat(pid, ENDED_CHILDREN_TIME)?;
    for entry in fs::read_dir("/proc")? {
        let folder = entry?.path();
        // Not every entry is a process, and a process may end at any moment.
        let stat = fs::read_to_string(folder.join("stat")).unwrap_or_default();
        if stat_field(&stat, PARENT) != Some(pid) {
            continue;
        }
        // Steps of 10 ms are too coarse for hundreds of children that each run a little.
        match fs::read_to_string(folder.join("schedstat")) {
            Ok(times) => {
                let nanos = times.split(' ').next().unwrap_or_default();
                sum += Duration::from_nanos(nanos.parse()?);
            }
            Err(_) if !folder.exists() => {}
            Err(error) => return Err(error).context("cannot read /proc/PID/schedstat"),
        }
    }
    Ok(sum)
}

fn time_in_stat(pid: u32, field: usize) -> Result<Duration> {
    let path = format!("/proc/{pid}/stat");
    ticks(&machine::read(&path)?, field)
        .map(|ticks| TICK * ticks)
        .with_context(|| format!("{path} has no CPU times"))
}

/// Adds the user time in `field` and the system time after it.
fn ticks(stat: &str, field: usize) -> Option<u32> {
    stat_field(stat, field)?.checked_add(stat_field(stat, field + 1)?)
}

/// The 2nd field is the name in parentheses, and may contain spaces and parentheses.
fn stat_field(stat: &str, field: usize) -> Option<u32> {
    let (_, behind_name) = stat.rsplit_once(')')?;
    behind_name.split_whitespace().nth(field - 3)?.parse().ok()
}

/// CPU time of this process, with all its threads.
pub fn used_by_us() -> Result<Duration> {
    Ok(clock_gettime(ClockId::ProcessCPUTime).try_into()?)
}

/// CPU time of the children of this process that have ended, in steps of 10 ms.
pub fn used_by_our_ended_children() -> Result<Duration> {
    time_in_stat(std::process::id(), ENDED_CHILDREN_TIME)
}

/// Resident memory of process `pid`, in bytes.
pub fn resident(pid: u32) -> Result<u64> {
    machine::bytes(&format!("/proc/{pid}/status"), "VmRSS:")
}

/// The most resident memory that process `pid` has had, in bytes.
pub fn resident_peak(pid: u32) -> Result<u64> {
    machine::bytes(&format!("/proc/{pid}/status"), "VmHWM:")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_with_a_strange_name_is_read() {
        let stat = "77 (a) b (c) S 1 77 77 0 -1 4194560 10 0 0 0 123 45 6 7 20 0 1 0 99";
        assert_eq!(ticks(stat, OWN_TIME), Some(168));
        assert_eq!(ticks(stat, ENDED_CHILDREN_TIME), Some(13));
        assert_eq!(stat_field(stat, PARENT), Some(1));
        assert_eq!(ticks("77 (short) S 1", OWN_TIME), None);
    }

    #[test]
    fn our_own_books_can_be_read() -> Result<()> {
        assert!(used_by_us()? > Duration::ZERO);
        assert!(resident(std::process::id())? > 0);
        used(std::process::id())?;
        Ok(())
    }
}
