//! Reads the CPU time and the resident memory of a process from `/proc`.

use std::time::Duration;

use anyhow::{Context, Result};
use rustix::time::{ClockId, clock_gettime};

use crate::machine;

/// The unit of utime and stime: USER_HZ is 100 on Linux.
const TICK: Duration = Duration::from_millis(10);

/// CPU time of process `pid`, user and system, in steps of 10 ms.
pub fn used(pid: u32) -> Result<Duration> {
    let path = format!("/proc/{pid}/stat");
    ticks(&machine::read(&path)?)
        .map(|ticks| TICK * ticks)
        .with_context(|| format!("{path} has no CPU times"))
}

/// Adds utime and stime, the 14th and 15th field. The 2nd field is the name in parentheses, and may
/// contain spaces and parentheses.
fn ticks(stat: &str) -> Option<u32> {
    let (_, behind_name) = stat.rsplit_once(')')?;
    let mut fields = behind_name.split_whitespace().skip(11);
    let utime: u32 = fields.next()?.parse().ok()?;
    let stime: u32 = fields.next()?.parse().ok()?;
    utime.checked_add(stime)
}

/// CPU time of this process, with all its threads.
pub fn used_by_us() -> Result<Duration> {
    Ok(clock_gettime(ClockId::ProcessCPUTime).try_into()?)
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
        let stat = "77 (a) b (c) S 1 77 77 0 -1 4194560 10 0 0 0 123 45 0 0 20 0 1 0 99";
        assert_eq!(ticks(stat), Some(168));
        assert_eq!(ticks("77 (short) S 1"), None);
    }

    #[test]
    fn our_own_books_can_be_read() -> Result<()> {
        assert!(used_by_us()? > Duration::ZERO);
        assert!(resident(std::process::id())? > 0);
        used(std::process::id())?;
        Ok(())
    }
}
