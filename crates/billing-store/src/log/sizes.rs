//! Counts the bytes of the log's entries, so that the size of the entries after any index is known
//! without reading it.

use std::collections::VecDeque;

/// Every size is known to within this many bytes and one append.
const STEP_BYTES: u64 = 256 * 1024;

#[derive(Default)]
pub(crate) struct LogSizes {
    /// An index, and the bytes that were appended up to it. One for each [`STEP_BYTES`], the oldest
    /// first.
    steps: VecDeque<(u64, u64)>,
    appended: u64,
    /// The part of `appended` that was purged.
    purged: u64,
}

impl LogSizes {
    /// Counts appended bytes. Call it for each entry, or with the last of several entries and their
    /// total size.
    pub(crate) fn append(&mut self, index: u64, bytes: usize) {
        self.appended += bytes as u64;
        let before = self.steps.back().map_or(self.purged, |&(_, upto)| upto);
        if self.appended >= before + STEP_BYTES {
            self.steps.push_back((index, self.appended));
        }
    }

    fn upto(&self, index: u64) -> u64 {
        let behind = self.steps.partition_point(|&(step, _)| step <= index);
        match behind.checked_sub(1) {
            Some(last) => self.steps[last].1,
            None => self.purged,
        }
    }

    /// Stops counting the entries after `last_kept`, or all entries if it is `None`.
    pub(crate) fn truncate_after(&mut self, last_kept: Option<u64>) {
        self.appended = last_kept.map_or(self.purged, |last| self.upto(last));
        self.steps.retain(|&(index, _)| Some(index) <= last_kept);
    }

    /// Stops counting the entries up to `index`. `is_empty` says that no entry is left.
    pub(crate) fn purge_through(&mut self, index: u64, is_empty: bool) {
        self.purged = if is_empty {
            self.appended
        } else {
            self.upto(index)
        };
        self.steps.retain(|&(step, _)| step > index);
    }

    /// Returns the bytes of the entries after `index`. The result may be too high by about
    /// [`STEP_BYTES`].
    pub(crate) fn after(&self, index: u64) -> u64 {
        self.appended - self.upto(index)
    }

    /// Bytes of all entries in the log.
    pub(crate) fn all(&self) -> u64 {
        self.appended - self.purged
    }

    /// Returns the newest index in `steps` that has at least `bytes` of entries after it, or `None`
    /// if there is none.
    pub(crate) fn index_before_newest(&self, bytes: u64) -> Option<u64> {
        let enough = |&&(_, upto): &&(u64, u64)| self.appended - upto >= bytes;
        self.steps
            .iter()
            .rev()
            .find(enough)
            .map(|&(index, _)| index)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Entries 1 to 100, each as long as a step.
    fn hundred() -> LogSizes {
        let mut sizes = LogSizes::default();
        (1..=100).for_each(|index| sizes.append(index, STEP_BYTES as usize));
        sizes
    }

    #[test]
    fn the_size_of_each_end_of_the_log_is_known() {
        let mut sizes = hundred();
        assert_eq!(sizes.all(), 100 * STEP_BYTES);
        assert_eq!(sizes.after(60), 40 * STEP_BYTES);
        assert_eq!(sizes.index_before_newest(40 * STEP_BYTES), Some(60));
        assert_eq!(sizes.index_before_newest(101 * STEP_BYTES), None);
        sizes.purge_through(50, false);
        assert_eq!(sizes.all(), 50 * STEP_BYTES);
        assert_eq!(sizes.after(60), 40 * STEP_BYTES);
        assert_eq!(sizes.after(10), 50 * STEP_BYTES, "no more than there is");
        sizes.truncate_after(Some(70));
        assert_eq!(sizes.all(), 20 * STEP_BYTES);
        sizes.purge_through(900, true);
        assert_eq!((sizes.all(), sizes.after(950)), (0, 0));
    }

    #[test]
    fn small_entries_share_a_step() {
        let mut sizes = LogSizes::default();
        (1..=10_000).for_each(|index| sizes.append(index, 100));
        assert!(sizes.steps.len() <= 4, "{}", sizes.steps.len());
        assert_eq!(sizes.all(), 1_000_000);
        assert!(sizes.after(5_000).abs_diff(500_000) <= STEP_BYTES);
        sizes.truncate_after(None);
        assert_eq!(sizes.all(), 0);
    }
}
