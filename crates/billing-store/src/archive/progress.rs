//! Stores how far the index reaches. Each release continues it from there.

use redb::{ReadTransaction, ReadableTable, Table, TableDefinition};

use super::{PositionTable, open};

/// The last row of each table that the stored keys and sums include.
pub(super) const INDEXED: PositionTable = TableDefinition::new("indexed");
/// The key of the invoices in [`INDEXED`]. A release that derives more keys or other amounts takes
/// a new key here and a new name for `SUMS`, and so indexes all invoices again. Versions 0.3 and
/// 0.4 have the key 0 and the table `sums`, and 0.5 has 3 and `sums 2`. They stay, so those versions
/// can continue their index.
const INDEXED_INVOICES: u8 = 4;
/// The key of the invoices in [`INDEXED`] for the second index. Version 0.8 has the
/// key 5, and derives fewer names.
const INDEXED_SECOND: u8 = 6;

/// The key of the audit rows in [`INDEXED`].
const INDEXED_AUDIT: u8 = 1;

/// The numbers of the last rows that the index has.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct IndexProgress {
    pub invoices: u64,
    /// The invoices again, for the second index.
    pub second: u64,
    pub audit: u64,
}

impl IndexProgress {
    pub fn read(stored: &impl ReadableTable<u8, u64>) -> Result<IndexProgress, redb::Error> {
        let last = |key| {
            stored
                .get(key)
                .map(|last| last.map_or(0, |last| last.value()))
        };
        Ok(IndexProgress {
            invoices: last(INDEXED_INVOICES)?,
            second: last(INDEXED_SECOND)?,
            audit: last(INDEXED_AUDIT)?,
        })
    }

    pub fn store(self, stored: &mut Table<'_, u8, u64>) -> Result<(), redb::Error> {
        stored.insert(INDEXED_INVOICES, self.invoices)?;
        stored.insert(INDEXED_SECOND, self.second)?;
        stored.insert(INDEXED_AUDIT, self.audit)?;
        Ok(())
    }

    pub fn stored_in(transaction: &ReadTransaction) -> Result<IndexProgress, redb::Error> {
        match open(transaction, INDEXED)? {
            Some(stored) => IndexProgress::read(&stored),
            None => Ok(IndexProgress::default()),
        }
    }
}
