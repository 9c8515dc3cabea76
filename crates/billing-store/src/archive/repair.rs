//! Fills the new file that has replaced a damaged archive. The node calls these steps in the order
//! of [`ArchiveStage`], and fetches from other nodes what the damaged file has lost.

use std::path::Path;

use redb::{ReadTransaction, ReadableDatabase, ReadableTable};
use tokio::sync::watch;

use super::blocks::BLOCK_BYTES;
use super::files::{ARCHIVE_KEPT, ARCHIVES_DAMAGED};
use super::health::{ArchiveHealth, ArchiveStage, RepairObstacle};
use super::salvage;
use super::{
    AUDIT, Archive, ArchivePosition, ArchiveRow, ArchiveTable, DeriveIndexFields, FREE_BYTES_MIN,
    INVOICES, IndexFields, SealedRow, advance, commit, open, position_in, retry_after_damage,
};
use crate::codec::ENVELOPE_BYTES;
use crate::{DiskSpace, StoreError};

/// How much of a damaged file one step reads.
const SALVAGED_BYTES: u64 = 4 * 1024 * 1024;

/// How far the repair has come, and how far it must go.
#[derive(Default)]
pub(super) struct RepairProgress {
    /// The next damaged file and offset, in the repair with this [`ArchiveHealth::found`].
    salvaged: (u64, usize, u64),
    /// The newest rows that the ledger has archived during a repair.
    appended: ArchivePosition,
    /// What the newest installed snapshot needs.
    required: ArchivePosition,
}

impl RepairProgress {
    /// Records that the ledger has archived rows up to `position` during the repair.
    pub(super) fn note_appended(&mut self, position: ArchivePosition) {
        self.appended = self.appended.max(position);
    }
}

impl Archive {
    /// Subscribes to the archive's damage and to the stage of its repair.
    pub fn health(&self) -> watch::Receiver<ArchiveHealth> {
        self.database.health.subscribe()
    }

    /// Waits until a repair is under way. Only one task may call this.
    ///
    /// Waiting on [`Archive::health`] would draw one of tokio's random numbers, and so change every
    /// simulated run.
    pub async fn until_damaged(&self) {
        while self.stage() == ArchiveStage::Whole {
            self.database.damaged.notified().await;
        }
    }

    /// Fails with [`StoreError::ArchiveDamaged`] while a repair has not yet stored all rows.
    pub fn check_has_all_rows(&self) -> Result<(), StoreError> {
        if self.stage() < ArchiveStage::Indexing {
            Err(self.database.incomplete())
        } else {
            Ok(())
        }
    }

    /// Records why the repair cannot proceed, or with `None` that it can. Returns whether that has
    /// changed.
    pub fn set_obstacle(&self, obstacle: Option<RepairObstacle>) -> bool {
        self.database.health.send_if_modified(|health| {
            std::mem::replace(&mut health.obstacle, obstacle.clone()) != obstacle
        })
    }

    fn set_stage(&self, stage: ArchiveStage) {
        self.database.health.send_modify(|health| {
            health.stage = stage;
            health.obstacle = None;
        });
    }

    /// Records that the archive must be complete up to `position`, as an installed snapshot
    /// demands. If it is not, the file counts as damaged: an empty one replaces it and a repair
    /// begins, which is no error. No repair ends before it reaches `position`. An archive without
    /// any audit record needs only the invoices.
    pub fn require(&self, position: ArchivePosition) -> Result<(), StoreError> {
        {
            let mut repair = self.repair.lock();
            repair.required = repair.required.max(position);
        }
        let found = self.database.health.borrow().found;
        let lacks = self.read(ArchiveStage::Indexing, |transaction| {
            let has = position_in(transaction)?;
            // The first release dropped audit records without archiving them.
            Ok(has.invoices < position.invoices || (1..position.audit).contains(&has.audit))
        });
        let error = match lacks {
            Ok(false) => return Ok(()),
            Ok(true) => self
                .database
                .quarantine(found, "its newest records are missing"),
            Err(error) => error,
        };
        match error {
            StoreError::ArchiveDamaged { .. } => Ok(()),
            error => Err(error),
        }
    }

    /// Whether the next step of a repair leaves enough free space for the log.
    pub fn has_space_to_repair(&self) -> bool {
        let space = DiskSpace::of(Path::new(&*self.location));
        self.has_space_to_index()
            && space.is_none_or(|space| space.free >= space.new_work_reserve() + FREE_BYTES_MIN)
    }

    /// Copies the intact rows in the next 4 MiB of the damaged files into the new archive. When no
    /// file is left to read, moves the repair to the stage [`ArchiveStage::Fetching`].
    pub fn salvage(&self, derive: DeriveIndexFields) -> Result<(), StoreError> {
        let files = &self.database.files;
        self.database.shared("salvaging", |database| {
            let found = self.database.health.borrow().found;
            let (nth, from) = match self.repair.lock().salvaged {
                (repair, nth, from) if repair == found => (nth, from),
                _ => (0, 0),
            };
            let file = match ARCHIVES_DAMAGED.get(nth) {
                Some(name) if files.exists(name)? => files.open(name)?,
                Some(_) | None => {
                    self.set_stage(ArchiveStage::Fetching);
                    return Ok(());
                }
            };
            let length = file.len()?;
            let end = from + SALVAGED_BYTES;
            let mut rows = Vec::new();
            for offset in (from..end.min(length)).step_by(BLOCK_BYTES) {
                for (number, record) in salvage::rows_at(&*file, offset)? {
                    rows.extend(self.salvaged_row(number, record, derive));
                }
            }
            if !rows.is_empty() {
                commit(database, |transaction| {
                    self.insert_sealed(transaction, &rows)
                })?;
            }
            self.repair.lock().salvaged = if end < length {
                (found, nth, end)
            } else {
                (found, nth + 1, 0)
            };
            Ok(())
        })
    }

    /// Returns the row if the record is an intact one of any table. The record keeps its stored
    /// form, so a step needs little more memory than it has read.
    fn salvaged_row(
        &self,
        number: u64,
        record: Vec<u8>,
        derive: DeriveIndexFields,
    ) -> Option<SealedRow> {
        let (table, IndexFields { name, tag, .. }) =
            ArchiveTable::ALL.into_iter().find_map(|table| {
                let value = self.unseal(table, number, &record).ok()?;
                Some((table, name_and_tag(table, &value, derive)?))
            })?;
        Some(SealedRow {
            table,
            number,
            name,
            tag,
            record,
        })
    }

    /// Returns those of the rows `numbers` that the archive has, also during a repair. Stops after
    /// the row with which the values exceed `bytes_max`.
    pub fn get_each(
        &self,
        table: ArchiveTable,
        numbers: &[u64],
        bytes_max: usize,
    ) -> Result<Vec<(u64, Vec<u8>)>, StoreError> {
        let read = |transaction: &ReadTransaction| {
            let mut rows = Vec::new();
            let mut bytes = 0;
            let Some(stored) = open(transaction, table.rows())? else {
                return Ok(rows);
            };
            for &number in numbers {
                if bytes > bytes_max {
                    break;
                } else if let Some(record) = stored.get(number)? {
                    let value = self.unseal(table, number, record.value())?;
                    bytes += ENVELOPE_BYTES + value.len();
                    rows.push((number, value.into_owned()));
                }
            }
            Ok(rows)
        };
        retry_after_damage(|| self.read(ArchiveStage::Salvaging, read))
    }

    /// Returns those of `numbers` for which the table has no row.
    pub fn absent(&self, table: ArchiveTable, numbers: &[u64]) -> Result<Vec<u64>, StoreError> {
        self.read(ArchiveStage::Salvaging, |transaction| {
            let Some(stored) = open(transaction, table.rows())? else {
                return Ok(numbers.to_vec());
            };
            let mut absent = Vec::new();
            for &number in numbers {
                absent.extend(stored.get(number)?.is_none().then_some(number));
            }
            Ok(absent)
        })
    }

    /// Stores rows that another node has sent for a repair. Skips an invoice that `derive` cannot
    /// read. Does not raise the archive's position.
    pub fn put(
        &self,
        table: ArchiveTable,
        rows: Vec<(u64, Vec<u8>)>,
        derive: DeriveIndexFields,
    ) -> Result<(), StoreError> {
        let rows = rows
            .into_iter()
            .filter_map(|(number, value)| row_of(table, number, value, derive));
        self.write(|transaction| self.insert(transaction, &rows.collect::<Vec<_>>()))
    }

    /// Moves the repair from [`ArchiveStage::Fetching`] to [`ArchiveStage::Indexing`], raises the
    /// archive's position to at least `checked`, and removes the damaged files. With
    /// `keep_damaged`, each file gets the first free name `archive.kept.N` instead.
    ///
    /// The caller has verified that all rows up to `checked` exist, during the repair with the
    /// number `found` ([`ArchiveHealth::found`]). The call does nothing if another repair has begun
    /// since. It also does nothing if the archive has or needs rows after `checked` that the ledger
    /// has not archived during the repair, because rows before those may be missing.
    pub fn finish_fetching(
        &self,
        found: u64,
        checked: ArchivePosition,
        keep_damaged: bool,
    ) -> Result<(), StoreError> {
        let files = &self.database.files;
        self.database.exclusive("writing", |database| {
            // Locked to the end, so that `require` sees either the stage before or the new position.
            let repair = self.repair.lock();
            let complete = checked.max(repair.appended);
            let transaction = database.begin_read()?;
            let last = |rows| -> Result<u64, redb::Error> {
                let Some(stored) = open(&transaction, rows)? else {
                    return Ok(0);
                };
                Ok(stored.last()?.map_or(0, |(number, _)| number.value()))
            };
            let newest = ArchivePosition {
                invoices: last(INVOICES)?,
                audit: last(AUDIT)?,
            };
            let is_same_repair = self.database.health.borrow().found == found;
            if !(is_same_repair && checked.reaches(repair.required) && complete.reaches(newest)) {
                return Ok(());
            }
            commit(database, |transaction| advance(transaction, complete))?;
            // The first name marks the repair, so it goes last.
            for name in ARCHIVES_DAMAGED.into_iter().rev() {
                if !files.exists(name)? {
                    continue;
                }
                if keep_damaged {
                    let mut nth = 1_u64;
                    while files.exists(&format!("{ARCHIVE_KEPT}.{nth}"))? {
                        nth += 1;
                    }
                    files.rename(name, &format!("{ARCHIVE_KEPT}.{nth}"))?;
                } else {
                    files.remove(name)?;
                }
            }
            self.set_stage(ArchiveStage::Indexing);
            Ok(())
        })
    }

    /// Ends the repair if it is in the stage [`ArchiveStage::Indexing`] and the index has all rows.
    /// Otherwise does nothing. It must not end earlier: a client that began to page through a list
    /// before the damage would miss rows.
    pub fn finish_indexing(&self) -> Result<(), StoreError> {
        let found = self.database.health.borrow().found;
        if self.stage() == ArchiveStage::Indexing && !self.index_lags()? {
            self.database.health.send_modify(|health| {
                if (health.found, health.stage) == (found, ArchiveStage::Indexing) {
                    health.stage = ArchiveStage::Whole;
                    health.obstacle = None;
                }
            });
        }
        Ok(())
    }
}

/// Returns the fields with a row's name and tag, which only invoices have. `None`: an invoice's
/// value is unreadable.
fn name_and_tag(
    table: ArchiveTable,
    value: &[u8],
    derive: DeriveIndexFields,
) -> Option<IndexFields> {
    match table {
        ArchiveTable::Invoices => derive(table, value),
        ArchiveTable::Audit | ArchiveTable::AuditFilters => Some(IndexFields::default()),
    }
}

/// Builds the row for a stored value. Returns `None` if an invoice's value is unreadable.
fn row_of(
    table: ArchiveTable,
    number: u64,
    value: Vec<u8>,
    derive: DeriveIndexFields,
) -> Option<ArchiveRow> {
    let IndexFields { name, tag, .. } = name_and_tag(table, &value, derive)?;
    Some(ArchiveRow {
        table,
        number,
        name,
        tag,
        value,
        known_fields: None,
    })
}
