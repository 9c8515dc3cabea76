//! Merges many small packs (records of consecutive log entries) into fewer and larger ones for
//! sled, where a record with one entry costs nearly as much as one with a hundred.

use crate::codec::{self, FolderSeed, PackBuilder, PackRef};
use crate::log::medium::RecordBatch;

pub(crate) struct PackMerger {
    seed: FolderSeed,
    open: Option<PackBuilder>,
    /// Merged packs that readers do not have yet.
    finished: RecordBatch,
}

impl PackMerger {
    pub(crate) fn new(seed: FolderSeed) -> Self {
        Self {
            seed,
            open: None,
            finished: RecordBatch::new(),
        }
    }

    /// Adds the next pack to the merged pack that is being filled. If it does not fit, finishes
    /// that one first and returns its description.
    pub(crate) fn add(&mut self, pack: &PackRef, record: &[u8]) -> Option<PackRef> {
        let is_full = |open: &PackBuilder| !open.fits_pack(record);
        let finished = match &self.open {
            Some(open) if is_full(open) => self.finish_open_pack(),
            Some(_) | None => None,
        };
        self.open
            .get_or_insert_with(|| PackBuilder::new(pack.first, pack.before))
            .push_pack(pack, record);
        finished
    }

    /// Finishes the merged pack that is being filled, if there is one, and returns its description.
    /// Its record waits for [`PackMerger::take_finished`].
    pub(crate) fn finish_open_pack(&mut self) -> Option<PackRef> {
        let (pack, record) = self.open.take()?.finish(self.seed);
        self.finished
            .insert(codec::log_key(pack.first, 0), Some(record));
        Some(pack)
    }

    /// Removes and returns the records of the finished merged packs.
    pub(crate) fn take_finished(&mut self) -> RecordBatch {
        std::mem::take(&mut self.finished)
    }

    /// The first entry that is in no finished pack.
    pub(crate) fn first_unfinished(&self) -> Option<u64> {
        self.open.as_ref().map(PackBuilder::first)
    }
}
