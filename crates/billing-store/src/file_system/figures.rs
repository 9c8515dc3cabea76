//! Measures a node's disk for operators: how long syncs take, and how much space it uses.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};

use crate::DiskSpace;

/// Durations that are kept.
const SYNCS_KEPT: usize = 512;
/// The folder's size is measured at most this often.
const FOLDER_SIZE_MAX_AGE: Duration = Duration::from_secs(5);

/// Figures about a node's disk, for operators.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct DiskFigures {
    /// The median duration of the newest syncs. `None` before the first.
    pub sync_p50: Option<Duration>,
    /// The 99th percentile of the same syncs, or `sync_running` if that is longer.
    pub sync_p99: Option<Duration>,
    /// For how long a write or sync of the log has been running. Zero on a simulated disk.
    pub sync_running: Duration,
    /// The oldest entry in the log.
    pub first_index: Option<u64>,
    /// Disk space of the whole folder; up to five seconds old.
    pub bytes: u64,
    /// `None` if the file system does not say, and on a simulated disk.
    pub space: Option<DiskSpace>,
    /// When the disk will be full at the rate of the last hour. `None` if it does not fill, or the
    /// rate is not known yet.
    pub full_in: Option<Duration>,
}

/// The durations of the log's syncs.
pub(crate) struct SyncTimes {
    /// All syncs since the start.
    pub(crate) seconds: Histogram,
    /// A ring of the newest syncs. A reader may see a mixture of old and new values.
    micros: [AtomicU32; SYNCS_KEPT],
    recorded: AtomicU64,
    running_since: Mutex<Option<Instant>>,
}

impl SyncTimes {
    pub(crate) fn new() -> Self {
        Self {
            seconds: Histogram::new(exponential_buckets(0.000_125, 2.0, 17)),
            micros: [const { AtomicU32::new(0) }; SYNCS_KEPT],
            recorded: AtomicU64::new(0),
            running_since: Mutex::new(None),
        }
    }

    /// Records the duration of one sync. Only one thread may call this.
    pub(crate) fn record(&self, took: Duration) {
        self.seconds.observe(took.as_secs_f64());
        let nth = self.recorded.load(Ordering::Relaxed);
        let micros = u32::try_from(took.as_micros()).unwrap_or(u32::MAX);
        self.micros[(nth % SYNCS_KEPT as u64) as usize].store(micros, Ordering::Relaxed);
        self.recorded.store(nth + 1, Ordering::Release);
    }

    /// Calls `write`, which counts for [`SyncTimes::running`] meanwhile.
    pub(crate) fn while_running<T>(&self, write: impl FnOnce() -> T) -> T {
        *self.running_since.lock() = Some(Instant::now());
        let result = write();
        *self.running_since.lock() = None;
        result
    }

    /// For how long the current write has been running. A disk that hangs finishes no sync, so the
    /// percentiles do not show it.
    pub(crate) fn running(&self) -> Duration {
        self.running_since
            .lock()
            .map_or(Duration::ZERO, |since| since.elapsed())
    }

    /// Median and 99th percentile, by nearest rank.
    pub(crate) fn percentiles(&self) -> Option<(Duration, Duration)> {
        let recorded = self.recorded.load(Ordering::Acquire).min(SYNCS_KEPT as u64) as usize;
        let mut micros: Vec<u32> = self.micros[..recorded]
            .iter()
            .map(|micros| micros.load(Ordering::Relaxed))
            .collect();
        micros.sort_unstable();
        let rank = |percent: usize| {
            let rank = (recorded * percent).div_ceil(100).checked_sub(1)?;
            micros
                .get(rank)
                .map(|&micros| Duration::from_micros(micros.into()))
        };
        Some((rank(50)?, rank(99)?))
    }
}

/// A folder's size, measured at most every [`FOLDER_SIZE_MAX_AGE`].
pub(crate) struct FolderSize {
    folder: PathBuf,
    seen: Mutex<Option<(Instant, u64)>>,
}

impl FolderSize {
    pub(crate) fn new(folder: &Path) -> Self {
        Self {
            folder: folder.to_owned(),
            seen: Mutex::new(None),
        }
    }

    /// Returns the bytes that the folder takes on the disk. Measures again if the last result is
    /// too old.
    pub(crate) fn get(&self) -> u64 {
        let mut seen = self.seen.lock();
        match *seen {
            Some((at, bytes)) if at.elapsed() < FOLDER_SIZE_MAX_AGE => bytes,
            Some(_) | None => {
                let bytes = bytes_on_disk(&self.folder);
                *seen = Some((Instant::now(), bytes));
                bytes
            }
        }
    }
}

/// Counts allocated blocks instead of file lengths, because some files have holes. Skips files that
/// vanish or cannot be read.
fn bytes_on_disk(path: &Path) -> u64 {
    use std::os::unix::fs::MetadataExt;
    let Ok(about) = path.symlink_metadata() else {
        return 0;
    };
    let own = about.blocks() * 512;
    if !about.is_dir() {
        return own;
    }
    let entries = std::fs::read_dir(path).into_iter().flatten().flatten();
    own + entries
        .map(|entry| bytes_on_disk(&entry.path()))
        .sum::<u64>()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(syncs: impl IntoIterator<Item = u64>) -> Option<(u64, u64)> {
        let times = SyncTimes::new();
        for micros in syncs {
            times.record(Duration::from_micros(micros));
        }
        let (p50, p99) = times.percentiles()?;
        Some((p50.as_micros() as u64, p99.as_micros() as u64))
    }

    #[test]
    fn percentiles_are_those_of_the_newest_syncs() {
        assert_eq!(after([]), None);
        assert_eq!(after([7]), Some((7, 7)));
        assert_eq!(after((1..=100).rev()), Some((50, 99)));
        let slow_before = (0..1_000).map(|_| 90_000);
        assert_eq!(
            after(slow_before.chain(1..=SYNCS_KEPT as u64)),
            Some((256, 507)),
            "what is older than the ring is forgotten"
        );
    }

    #[test]
    fn a_folders_size_is_the_size_of_its_files() -> std::io::Result<()> {
        let folder = tempfile::tempdir()?;
        let empty = bytes_on_disk(folder.path());
        std::fs::create_dir(folder.path().join("inner"))?;
        std::fs::write(folder.path().join("inner/file"), vec![1; 64 * 1024])?;
        assert!(bytes_on_disk(folder.path()) >= empty + 64 * 1024);
        let cached = FolderSize::new(folder.path());
        let first = cached.get();
        std::fs::remove_dir_all(folder.path().join("inner"))?;
        assert_eq!(cached.get(), first, "looked up seldom");
        Ok(())
    }
}
