//! What the log's writer needs from a storage medium: atomic batches, a sync, and the `high` file
//! with the high-water mark. The real disk is `sled_disk/`, the simulated one `sim.rs`.

use std::collections::BTreeMap;
use std::future::Future;
use std::time::Duration;

use crate::StoreError;

/// New values by key. `None` removes the key. A batch becomes durable as a whole.
pub(crate) type RecordBatch = BTreeMap<Vec<u8>, Option<Vec<u8>>>;

/// The storage that the log's writer owns.
///
/// Small appends are written twice, in two forms. The journal, a write-ahead log, gets one pack (a
/// record of consecutive entries) for each sync, as a *journal pack*, and a start after a crash
/// replays these. Readers get the same entries later, in fewer and larger *merged packs*, because
/// each record in sled costs about 0.1 ms of CPU time.
pub(crate) trait LogMedium: Send + 'static {
    /// Writes a batch that readers will find in the same form. May empty the journal: if
    /// [`LogMedium::journal_has_space`] returned false, the writer must merge all journal packs
    /// first.
    fn write_batch(&mut self, batch: RecordBatch) -> Result<(), StoreError>;

    /// Whether the journal has space for both parts of a batch.
    fn journal_has_space(&self, batch: &RecordBatch, journal_packs: &RecordBatch) -> bool;

    /// Writes a batch like [`LogMedium::write_batch`], and with it packs that only a start after a
    /// crash reads. The journal must have space for both.
    fn write_batch_with_journal_packs(
        &mut self,
        batch: RecordBatch,
        journal_packs: RecordBatch,
    ) -> Result<(), StoreError>;

    /// Gives readers merged packs, whose entries are all durable as journal packs.
    fn put_merged(&mut self, batch: RecordBatch) -> Result<(), StoreError>;

    /// Makes all merged packs durable, and removes all journal packs.
    fn drop_journal_packs(&mut self) -> impl Future<Output = Result<(), StoreError>> + Send;

    /// Makes all written batches durable.
    fn sync(&mut self) -> impl Future<Output = Result<(), StoreError>> + Send;

    /// Lets readers find all synced batches.
    fn make_readable(&mut self) -> Result<(), StoreError>;

    /// Writes one slot of the `high` file, without a sync.
    fn write_high(&mut self, slot: usize, record: &[u8]) -> Result<(), StoreError>;

    /// Makes the `high` file durable.
    fn sync_high(&mut self) -> impl Future<Output = Result<(), StoreError>> + Send;

    /// Empties the journal, so that the next start has little to replay. This is the last call, and
    /// comes when everything is synced.
    fn close(&mut self) -> Result<(), StoreError>;

    /// Monotonic time since any fixed moment.
    fn now(&self) -> Duration;
}
