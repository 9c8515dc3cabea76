//! Reads the whole archive in small steps, so that damage is found before a client needs the data.

use redb::{ReadTransaction, ReadableTable, TableDefinition};

use super::health::ArchiveStage;
use super::index::SUMS;
use super::names::{NAMES, NAMES_BY_KEY};
use super::progress::IndexProgress;
use super::{Archive, ArchiveTable, open, position_in};
use crate::StoreError;

/// One step reads about this much. Each entry counts as [`ENTRY_COST_BYTES`] more than it has.
const STEP_BYTES: usize = 256 * 1024;
const ENTRY_COST_BYTES: usize = 32;

/// Where a check continues. The default is its beginning.
#[derive(Debug, Clone, Default)]
pub struct ArchiveCheckCursor {
    table: usize,
    /// The next key.
    from: Vec<u8>,
}

impl Archive {
    /// Closes and reopens the archive to empty its caches, so that the next check reads from the
    /// disk. Begins a repair if that meets damage. Does nothing while the disk is nearly full. Call
    /// it before a check, unless the archive was just opened. The node must exit after an error.
    pub fn drop_caches(&self) -> Result<(), StoreError> {
        // Closing the file writes to it.
        if self.has_space_to_index() {
            self.database.reopen()
        } else {
            Ok(())
        }
    }

    /// Reads about 256 KiB of rows or index entries from `cursor` on. Returns where to continue, or
    /// `None` when the check is complete. On damage it begins a repair, and fails with
    /// [`StoreError::ArchiveDamaged`].
    pub fn check(
        &self,
        cursor: &ArchiveCheckCursor,
    ) -> Result<Option<ArchiveCheckCursor>, StoreError> {
        let ArchiveCheckCursor { table, from } = cursor;
        self.read(ArchiveStage::Salvaging, |transaction| {
            let next = match table {
                0..3 => self.check_rows(transaction, ArchiveTable::ALL[*table], from)?,
                3 => check_keys(transaction, NAMES.tree, from)?,
                4 => check_keys(transaction, NAMES_BY_KEY.tree, from)?,
                5 => check_keys(transaction, SUMS, from)?,
                6 => check_keys(transaction, NAMES.runs, from)?,
                7 => check_keys(transaction, NAMES_BY_KEY.runs, from)?,
                _ => {
                    position_in(transaction)?;
                    IndexProgress::stored_in(transaction)?;
                    return Ok(None);
                }
            };
            Ok(Some(ArchiveCheckCursor {
                table: table + usize::from(next.is_none()),
                from: next.unwrap_or_default(),
            }))
        })
    }

    /// Verifies one step's rows, beginning at the key `from`. Returns the next key if rows remain.
    fn check_rows(
        &self,
        transaction: &ReadTransaction,
        table: ArchiveTable,
        from: &[u8],
    ) -> Result<Option<Vec<u8>>, redb::Error> {
        let Some(stored) = open(transaction, table.rows())? else {
            return Ok(None);
        };
        let mut bytes = 0;
        for row in stored.range(from.try_into().map_or(0, u64::from_be_bytes)..)? {
            let (number, record) = row?;
            if bytes >= STEP_BYTES {
                return Ok(Some(number.value().to_be_bytes().into()));
            }
            bytes += self.unseal(table, number.value(), record.value())?.len() + ENTRY_COST_BYTES;
        }
        Ok(None)
    }
}

/// Like [`Archive::check_rows`]. Reading an entry compares the checksums of its blocks.
fn check_keys<V: redb::Value>(
    transaction: &ReadTransaction,
    table: TableDefinition<'static, &'static [u8], V>,
    from: &[u8],
) -> Result<Option<Vec<u8>>, redb::Error> {
    let Some(stored) = open(transaction, table)? else {
        return Ok(None);
    };
    let mut bytes = 0;
    for entry in stored.range(from..)? {
        let (key, value) = entry?;
        if bytes >= STEP_BYTES {
            return Ok(Some(key.value().to_vec()));
        }
        bytes += key.value().len() + V::as_bytes(&value.value()).as_ref().len() + ENTRY_COST_BYTES;
    }
    Ok(None)
}
