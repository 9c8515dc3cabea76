//! Measures the free space of a node's disk, and predicts when the disk will be full.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// The most space that is reserved for the log: it can write for a while, and start again.
const LOG_RESERVE_MAX: u64 = 12 * 1024 * 1024;
/// On a small disk, this part of it is reserved.
const LOG_RESERVE_PART: u64 = 10;

/// The rate is measured over the newest samples: about an hour.
const SAMPLE_EVERY: Duration = Duration::from_secs(60);
const SAMPLES_KEPT: usize = 60;
/// A shorter time says little about the rate.
const MEASURED_MIN: Duration = Duration::from_mins(5);

/// The space of the file system that holds a node's folder.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DiskSpace {
    /// Bytes that this process may still write.
    pub free: u64,
    pub size: u64,
    /// How much more space the log can take: the free space, and the unused part of sled's file.
    pub for_log: u64,
}

impl DiskSpace {
    /// Returns the bytes that are reserved for the log: 12 MiB, or a tenth of a smaller disk.
    pub fn log_reserve(&self) -> u64 {
        LOG_RESERVE_MAX.min(self.size / LOG_RESERVE_PART)
    }

    /// Returns the space that the log needs before the cluster accepts new work: twice its reserve.
    pub fn new_work_reserve(&self) -> u64 {
        2 * self.log_reserve()
    }

    /// Measures the file system that holds `path`. Returns `None` if it reports no size.
    pub(crate) fn of(path: &Path) -> Option<DiskSpace> {
        let found = rustix::fs::statvfs(path).ok()?;
        let free = found.f_bavail.saturating_mul(found.f_frsize);
        (found.f_blocks > 0).then(|| DiskSpace {
            free,
            size: found.f_blocks.saturating_mul(found.f_frsize),
            for_log: free,
        })
    }
}

/// Returns an upper estimate of the space that sled 0.34.7 needs for `entry_bytes` of log entries.
/// It was measured: 40 MB of entries made a file of 84 MB. sled needs some segments more while it
/// moves records.
fn sled_needs(entry_bytes: u64) -> u64 {
    const FOR_MOVES: u64 = 16 * 1024 * 1024;
    entry_bytes.saturating_mul(9) / 4 + FOR_MOVES
}

/// Watches the free space around one folder.
pub(crate) struct SpaceMeter {
    folder: PathBuf,
    /// sled never shortens it, and writes over the parts that it no longer needs.
    sled_file: PathBuf,
    samples: Mutex<FreeSpaceSamples>,
}

impl SpaceMeter {
    pub(crate) fn new(folder: &Path, sled_file: PathBuf) -> Self {
        Self {
            folder: folder.to_owned(),
            sled_file,
            samples: Mutex::default(),
        }
    }

    /// Measures the free space now, and keeps it as a sample for [`SpaceMeter::full_in`].
    /// `entry_bytes` is the size of all entries in the log. `for_log` in the result also counts the
    /// part of sled's file that these entries do not need.
    pub(crate) fn space(&self, entry_bytes: u64) -> Option<DiskSpace> {
        let space = DiskSpace::of(&self.folder)?;
        self.samples.lock().note(Instant::now(), space.free);
        let sled_has = std::fs::metadata(&self.sled_file).map_or(0, |file| file.len());
        let to_spare = sled_has.saturating_sub(sled_needs(entry_bytes));
        Some(DiskSpace {
            for_log: space.free.saturating_add(to_spare),
            ..space
        })
    }

    /// When the disk will be full at the rate of the last hour. `None` if it does not fill, or the
    /// rate is not known yet. Calls of [`SpaceMeter::space`] measure the rate.
    pub(crate) fn full_in(&self, space: DiskSpace) -> Option<Duration> {
        self.samples.lock().full_in(Instant::now(), space.free)
    }
}

/// The free space at some moments, oldest first.
#[derive(Default)]
struct FreeSpaceSamples(VecDeque<(Instant, u64)>);

impl FreeSpaceSamples {
    fn note(&mut self, now: Instant, free: u64) {
        let is_due = |&(at, _): &(Instant, u64)| now.duration_since(at) >= SAMPLE_EVERY;
        if self.0.back().is_none_or(is_due) {
            self.0.push_back((now, free));
            while self.0.len() > SAMPLES_KEPT {
                self.0.pop_front();
            }
        }
    }

    fn full_in(&self, now: Instant, free: u64) -> Option<Duration> {
        let &(since, free_then) = self.0.front()?;
        let measured = now.duration_since(since);
        let written = free_then.checked_sub(free).filter(|written| *written > 0)?;
        if measured < MEASURED_MIN {
            return None;
        }
        let seconds = measured.as_secs_f64() * free as f64 / written as f64;
        Duration::try_from_secs_f64(seconds).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: Duration = Duration::from_secs(60);

    /// The forecast after these minutes, each with its free bytes.
    fn forecast(minutes: impl IntoIterator<Item = (u32, u64)>) -> Option<Duration> {
        let mut samples = FreeSpaceSamples::default();
        let begin = Instant::now();
        let mut forecast = None;
        for (minute, free) in minutes {
            let now = begin + minute * MINUTE;
            samples.note(now, free);
            forecast = samples.full_in(now, free);
            assert!(samples.0.len() <= SAMPLES_KEPT);
        }
        forecast
    }

    #[test]
    fn the_forecast_follows_the_rate_of_the_last_hour() {
        assert_eq!(forecast([(0, 10_000), (1, 9_000)]), None, "too early");
        let thousand_in_ten_minutes = [(0, 10_000), (10, 9_000)];
        assert_eq!(forecast(thousand_in_ten_minutes), Some(90 * MINUTE));
        let then_idle = (11..=100).map(|minute| (minute, 9_000));
        assert_eq!(
            forecast(thousand_in_ten_minutes.into_iter().chain(then_idle)),
            None
        );
        assert_eq!(forecast([(0, 1_000), (10, 2_000)]), None, "it gets emptier");
    }

    #[test]
    fn a_folder_has_free_space() {
        let folder = tempfile::tempdir().expect("a folder");
        let space = DiskSpace::of(folder.path()).expect("it says its size");
        assert!(space.free <= space.size, "{space:?}");
        assert_eq!(DiskSpace::of(&folder.path().join("missing")), None);
    }
}
