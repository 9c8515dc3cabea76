//! Moves old PAID and CANCELLED invoices and old audit records out of memory. Each node keeps them
//! on disk. The ledger keeps only a short key for each invoice, so that it never takes a paid
//! invoice for a new one.
//!
//! The ledger reads no disk. It answers a command on an archived invoice with
//! [`Reply::RecordNeeded`], and the leader repeats the command together with the record, as
//! [`Command::WithRecords`]. So every replica runs the rule on the same record at the same log
//! entry. Only a change puts the invoice back into memory.

use std::sync::{Arc, OnceLock};

use billing_types::limits::{CHECK_AWAITED_MS, DAY_MS, IN_FLIGHT_MS_MAX};
use billing_types::{
    Addition, ArchivedRecord, ClusterTime, Command, InvoiceId, InvoiceStatus, Rejection, Reply,
    WallTime, WithRecords, invalid, rule,
};
use serde::{Deserialize, Serialize};

use super::invoice_table::EvictedInvoice;
use super::listing::{CustomerKeys, Listing, Sums};
use super::packed::unpack;
use crate::key_set::KeySet;
use crate::ledger::Ledger;
use crate::ledger::record::{Context, IndexEntries, Invoice};
use crate::reply::ArchivedInvoice;

/// How many invoices one log entry archives. More would delay it, so the next log entry continues.
pub const ARCHIVED_PER_ENTRY_MAX: usize = 256;

/// The pace at which audit records above a lowered bound leave the memory: one chunk in this time.
/// A million records take a minute on a busy cluster, and a thousand log entries on a quiet one.
/// All at once would fill each node's queue for its archive, and hold up the log.
const EXCESS_AUDIT_CHUNK_EVERY_MS: u64 = 50;

/// This long after a day has begun, no invoice that was archived on that day needs a check.
const CHECKS_END_MS: u64 = DAY_MS + IN_FLIGHT_MS_MAX + CHECK_AWAITED_MS;

/// A key has the first 88 bits of the id's hash and then the record's number. Among 100 million
/// invoices, two have the same 88 bits with a probability of 1 in 10^10.
const NUMBER_BITS: u32 = 40;
const NUMBER_MASK: u128 = (1 << NUMBER_BITS) - 1;

/// The keys and totals of the archived invoices.
#[derive(Clone, Default)]
pub(crate) struct Archive {
    keys: KeySet,
    pub totals: Totals,
    /// Derived: the sums of the invoices that were archived in the snapshot from which this ledger
    /// was read. Only the node's disk has them. None: there were no such invoices.
    sums_at_load: Option<Arc<OnceLock<Sums>>>,
    /// Derived: how the sums have changed since.
    sums_since: Sums,
}

/// An archived invoice as a command has brought it. The table has it until the log entry ends, but no
/// index and no hash does.
#[derive(Clone)]
pub(crate) struct CarriedRecord {
    number: u64,
    invoice: Arc<Invoice>,
}

/// Values of the archive as a whole. Part of the state hash.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Totals {
    /// How many PAID and CANCELLED invoices stay in memory.
    pub kept: u32,
    /// The number of the newest record.
    pub last: u64,
    pub counts: [u64; InvoiceStatus::ALL.len()],
    /// A checksum over the keys.
    sum: u128,
}

// `Totals::counts` is stored and hashed with this length. A new status needs its count elsewhere.
const _: () = assert!(InvoiceStatus::ALL.len() == 9);

impl Archive {
    /// Returns the number of archived invoices.
    pub fn len(&self) -> usize {
        self.keys.len()
    }

    /// Returns the number of the invoice's archived record, or None if it is not archived.
    pub fn number(&self, id: &InvoiceId) -> Option<u64> {
        if self.keys.is_empty() {
            return None;
        }
        let bits = id_bits(id);
        let key = self.keys.iter_from(bits).next()?;
        (key & !NUMBER_MASK == bits).then_some((key & NUMBER_MASK) as u64)
    }

    /// Whether the invoice is archived, and its current record has this number.
    pub fn contains(&self, id: &InvoiceId, number: u64) -> bool {
        self.keys.contains(id_bits(id) | u128::from(number))
    }

    fn insert(&mut self, id: &InvoiceId, number: u64, status: InvoiceStatus) {
        let key = id_bits(id) | u128::from(number);
        if self.keys.insert(key) {
            self.totals.sum = self.totals.sum.wrapping_add(mixed(key));
            self.totals.counts[status as usize] += 1;
        }
    }

    fn remove(&mut self, id: &InvoiceId, number: u64, status: InvoiceStatus) {
        let key = id_bits(id) | u128::from(number);
        if self.keys.remove(key) {
            self.totals.sum = self.totals.sum.wrapping_sub(mixed(key));
            self.totals.counts[status as usize] -= 1;
        }
    }

    /// Returns the sums of the archived invoices. After a snapshot with archived invoices was read,
    /// returns None until [`Archive::learn_sums`] is called.
    pub fn sums(&self) -> Option<Sums> {
        let mut sums = match &self.sums_at_load {
            Some(at_load) => at_load.get()?.clone(),
            None => Sums::default(),
        };
        sums.add(self.sums_since.totals());
        Some(sums)
    }

    /// Stores the sums of the invoices that are archived now, which the node has read from its
    /// disk. Only the first call has an effect. Every clone of this ledger then knows its own sums.
    pub fn learn_sums(&self, now: &Sums) {
        if let Some(at_load) = &self.sums_at_load {
            let mut sums = now.clone();
            sums.subtract(self.sums_since.totals());
            at_load.get_or_init(|| sums);
        }
    }

    /// Returns all keys in order, for a snapshot.
    pub fn keys(&self) -> impl Iterator<Item = u128> {
        self.keys.iter_from(0)
    }

    /// Builds the archive from [`Archive::keys`]. None: the keys do not match the totals.
    pub fn load(totals: Totals, keys: &[u128]) -> Option<Self> {
        let sum = keys
            .iter()
            .map(|key| mixed(*key))
            .fold(0, u128::wrapping_add);
        let numbered = keys.iter().all(|key| {
            let number = (key & NUMBER_MASK) as u64;
            number > 0 && number <= totals.last
        });
        let sorted = keys.is_sorted_by(|one, next| one & !NUMBER_MASK < next & !NUMBER_MASK);
        let counted = totals.counts.iter().sum::<u64>() == keys.len() as u64;
        let whole = sum == totals.sum && numbered && sorted && counted;
        whole.then(|| Self {
            sums_at_load: (!keys.is_empty()).then(Arc::default),
            sums_since: Sums::default(),
            keys: KeySet::from_sorted(keys),
            totals,
        })
    }
}

/// Notes the first record that is archived on a day, so that a new leader need not read the whole
/// archive for the checks that are due.
fn note_archive_day(cx: &mut Context, number: u64) {
    if !cx.has(Addition::DueInvoices) || cx.extension.last_begin_at.is_none() {
        return;
    }
    let wall = cx.wall_earliest();
    let days = cx.extension.archive_days.get_or_insert_default();
    let is_today = |(day, _): &(WallTime, u64)| (*day..day.plus(DAY_MS)).contains(&wall);
    if !days.iter().any(is_today) {
        days.retain(|(day, _)| day.0.abs_diff(wall.0) < CHECKS_END_MS);
        days.push((WallTime(wall.0 - wall.0 % DAY_MS), number));
    }
}

impl ArchivedInvoice {
    /// Reads a record that was stored. None: these bytes are no archived record.
    #[must_use]
    pub fn read(number: u64, record: Vec<u8>) -> Option<Self> {
        let invoice = unpack(&record)?;
        Some(Self {
            number,
            status: invoice.status(),
            invoice: invoice.id,
            record,
            listing: None,
        })
    }

    /// Returns the id, status, search keys and sums of an archived record, for the node's index.
    /// Returns None if the bytes are no archived record.
    #[must_use]
    pub fn listing(record: &[u8]) -> Option<(InvoiceId, InvoiceStatus, Listing)> {
        let invoice = unpack(record)?;
        Some((invoice.id.clone(), invoice.status(), Listing::of(&invoice)))
    }
}

impl Ledger {
    /// Whether the command reads an invoice that is archived, and so cannot run without its record.
    pub(crate) fn needs_record(&self, command: &Command) -> bool {
        !self.archive.keys.is_empty()
            && rule!(ArchivedInvoicesKnown)
            && self.records_needed(command).next().is_some()
    }

    /// Returns the numbers of the archived records that this command needs.
    pub fn records_needed<'a>(&'a self, command: &'a Command) -> impl Iterator<Item = u64> + 'a {
        let archived = |id: &InvoiceId| {
            if self.invoices.contains(id) {
                None
            } else {
                self.archive.number(id)
            }
        };
        command.invoices_read().filter_map(archived)
    }

    /// Runs a command on the archived records that it carries. Refuses one that cannot be decoded.
    pub(crate) fn with_records(&mut self, with: &WithRecords) -> Result<Reply, Rejection> {
        for record in &with.records {
            self.carry(record)?;
        }
        self.run(&with.command)
    }

    /// Lets the rules of this log entry read an archived record. Does nothing if the invoice is in
    /// the table already, or was archived again since the record was read.
    fn carry(&mut self, archived: &ArchivedRecord) -> Result<(), Rejection> {
        let refused = || invalid("record", "an archived invoice");
        let mut invoice = Arc::new(unpack(&archived.record).ok_or_else(refused)?);
        let number = archived.number;
        if self.invoices.contains(&invoice.id) || !self.archive.contains(&invoice.id, number) {
            return Ok(());
        }
        let carried = CarriedRecord {
            number,
            invoice: Arc::clone(&invoice),
        };
        if self.cx.has(Addition::CarriedRecords) {
            self.work.carried.insert(invoice.id.clone(), carried);
        } else {
            let digest = self.put_back(&carried);
            drop(carried);
            Arc::make_mut(&mut invoice).digest = digest;
        }
        self.invoices.insert(invoice);
        Ok(())
    }

    /// Takes a carried record out of the archive, and adds it to the indexes and the state hash.
    /// Returns its digest.
    pub(super) fn put_back(&mut self, carried: &CarriedRecord) -> u128 {
        let CarriedRecord { number, invoice } = carried;
        let id = &invoice.id;
        self.archive.remove(id, *number, invoice.status());
        self.work.put_back.push((id.clone(), *number));
        self.index
            .update(id, IndexEntries::default(), invoice.indexed);
        let listing = Listing::of(invoice);
        let nobody = CustomerKeys::default();
        self.index.customers.update(id, &nobody, &listing.customer);
        self.index.search.note_change(id, None);
        self.archive.sums_since.subtract(listing.totals());
        let digest = invoice.digest_of(&mut self.cx.scratch);
        self.digests = self.digests.wrapping_add(digest);
        digest
    }

    /// Moves the oldest PAID and CANCELLED invoices out of memory while more than `Totals::kept`
    /// are in it. Does nothing before release 2 is in use. Moves at most
    /// [`ARCHIVED_PER_ENTRY_MAX`], and adds their new records to the result of this `apply`, for
    /// the node to store.
    pub(crate) fn archive_settled(&mut self) {
        for id in std::mem::take(&mut self.work.carried).keys() {
            self.invoices.remove(id);
        }
        let put_back = std::mem::take(&mut self.work.put_back);
        if !self.cx.has(Addition::Archive) {
            return;
        }
        for _ in 0..ARCHIVED_PER_ENTRY_MAX {
            if self.index.settled.len() <= self.archive.totals.kept as usize {
                return;
            }
            let oldest = self.index.settled.first();
            let Some(id) = oldest.map(|((_, id), ())| id.clone()) else {
                return;
            };
            let Some(EvictedInvoice {
                packed,
                indexed,
                new_digest,
            }) = self.invoices.evict(&id, &mut self.cx.scratch)
            else {
                return;
            };
            self.index.update(&id, indexed, IndexEntries::default());
            let nobody = CustomerKeys::default();
            self.index
                .customers
                .update(&id, &packed.listing.customer, &nobody);
            self.index
                .search
                .note_removal(&id, || Arc::clone(&packed.listing));
            self.archive.sums_since.add(packed.listing.totals());
            self.digests = self.digests.wrapping_sub(packed.digest);
            // Replicas might otherwise never compare an invoice that is in memory for a moment.
            if self.cx.has(Addition::CarriedRecords) {
                let sum = self.cx.extension.archived_digests.get_or_insert_default();
                *sum = sum.wrapping_add(new_digest.unwrap_or(packed.digest));
            }
            let before = put_back.iter().find(|(before, _)| *before == id);
            let number = match before {
                // Nothing has changed it since it was put back, so its record is still right.
                Some((_, number)) if new_digest.is_none() => *number,
                Some(_) | None => {
                    self.archive.totals.last += 1;
                    note_archive_day(&mut self.cx, self.archive.totals.last);
                    self.work.archived.push(ArchivedInvoice {
                        number: self.archive.totals.last,
                        invoice: id.clone(),
                        status: packed.status,
                        record: packed.fields.into_bytes(),
                        listing: Some(packed.listing),
                    });
                    self.archive.totals.last
                }
            };
            self.archive.insert(&id, number, packed.status);
        }
    }

    /// Returns how many records must stay in memory for now: the leased ids, and the invoices that
    /// are unfinished or cannot be archived.
    #[must_use]
    pub fn unarchivable_count(&self) -> u64 {
        (self.invoices.len() - self.index.settled.len()) as u64
    }

    /// Returns the number of the newest archived record, or 0 if there is none.
    #[must_use]
    pub fn archive_last(&self) -> u64 {
        self.archive.totals.last
    }

    /// Returns the numbers of the archived records that are new enough to need a check, in order.
    /// Reads all keys if there are any.
    #[must_use]
    pub fn records_to_check(&self) -> Vec<u64> {
        let wall = self.cx.wall_earliest();
        let mut days = self.cx.extension.archive_days.iter().flatten();
        let Some((_, first)) = days.find(|(day, _)| day.ms_until(wall) < CHECKS_END_MS) else {
            return Vec::new();
        };
        let all = self.archive.keys().map(|key| (key & NUMBER_MASK) as u64);
        let mut numbers: Vec<u64> = all.filter(|number| number >= first).collect();
        numbers.sort_unstable();
        numbers
    }

    /// Returns the record numbers from 1 to `last` that belong to no archived invoice. The invoice
    /// was put back into memory or has a newer record, or this ledger has not archived it yet.
    /// Reads all keys.
    pub fn records_not_in_use(&self, last: u64) -> impl Iterator<Item = u64> + use<> {
        // One bit for each number.
        let mut in_use = vec![0_u64; (last / 64 + 1) as usize];
        for key in self.archive.keys() {
            let number = (key & NUMBER_MASK) as u64;
            if let Some(word) = in_use.get_mut((number / 64) as usize) {
                *word |= 1 << (number % 64);
            }
        }
        (1..=last).filter(move |number| in_use[(number / 64) as usize] >> (number % 64) & 1 == 0)
    }

    /// Returns how many records are in memory, also those with only a lease or early news.
    #[must_use]
    pub fn in_memory_count(&self) -> u64 {
        self.invoices.len() as u64
    }

    /// Returns how many records are archived, also those with only early news.
    #[must_use]
    pub fn archived_count(&self) -> u64 {
        self.archive.len() as u64
    }

    /// Returns the number of the invoice's archived record, or None if the invoice is in memory or
    /// unknown.
    #[must_use]
    pub fn archived_number(&self, id: &InvoiceId) -> Option<u64> {
        self.archive.number(id)
    }
}

/// Moves one chunk of audit records out of memory if the log is above its configured bound, at
/// the pace of [`EXCESS_AUDIT_CHUNK_EVERY_MS`]. `time_before` is the previous log entry's time.
pub(crate) fn archive_excess_audit(cx: &mut Context, time_before: ClusterTime) {
    let period = |time: ClusterTime| time.0 / EXCESS_AUDIT_CHUNK_EVERY_MS;
    if period(cx.scalars.now) > period(time_before) && cx.has(Addition::GradualAuditArchiving) {
        let dropped = cx.audit.drop_oldest(cx.config.audit_records_max);
        cx.effects.archived_audit.extend(dropped);
    }
}

/// Whether the command reads the invoice of this record.
#[must_use]
pub fn reads_record(command: &Command, archived: &ArchivedRecord) -> bool {
    unpack(&archived.record)
        .map(|invoice| invoice.id)
        .is_some_and(|id| command.invoices_read().any(|read| *read == id))
}

fn id_bits(id: &InvoiceId) -> u128 {
    let hash = blake3::hash(id.as_str().as_bytes());
    let mut first = [0; 16];
    first.copy_from_slice(&hash.as_bytes()[..16]);
    u128::from_le_bytes(first) & !NUMBER_MASK
}

/// Mixes both halves, so that two keys with exchanged numbers have another sum.
fn mixed(key: u128) -> u128 {
    let high = (key >> 64) as u64;
    let low = key as u64;
    (u128::from(high | 1) * u128::from(low | 1)) ^ key
}
