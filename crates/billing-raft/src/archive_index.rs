//! Says under which keys and sums the archive indexes a record. These bytes are stored on the disk.
//!
//! The archive is the file for old settled invoices and old audit records, which have left the
//! ledger's memory. A *chunk* is a run of audit records that is stored as one record.

use std::cmp::Reverse;
use std::ops::ControlFlow;

use billing_core::{
    ArchivedAudit, ArchivedInvoice, CustomerId, InvoiceId, InvoiceStatus, Ledger, LedgerId,
    ListPlace, Listing, Reference, SearchKey, Sums, Total,
};
use billing_store::{Archive, ArchiveTable, IndexEntry, IndexFields, KnownFields, StoreError};

/// The index of this node's archive lacks records that an answer needs.
#[derive(Debug, thiserror::Error)]
#[error("this node is still indexing its archive: {indexed} of {needed} records are done")]
pub struct IndexLags {
    pub indexed: u64,
    pub needed: u64,
}

const CUSTOMER: &str = "c";
const NEWEST: &str = "n";
/// The entries that one call of [`newest`] reads.
const NEWEST_READ_MAX: usize = 1_000_000;
/// The name of the sum that counts all invoice records.
const RECORDS: &[u8] = b"";

/// Returns the bytes under which the index stores `key`. No key has a zero byte, because ids and
/// references have no control characters.
pub fn invoice_key(key: &SearchKey) -> Vec<u8> {
    match key {
        SearchKey::Customer(customer) => [CUSTOMER, customer.as_str()].concat(),
        SearchKey::Reference(reference) => ["r", reference.as_str()].concat(),
        SearchKey::Group(currency, group) => format!("g{currency}{}", *group as u8),
        SearchKey::Month(month) => format!("m{month}"),
        SearchKey::Undated => "u".to_owned(),
    }
    .into_bytes()
}

/// Returns a key that sorts as `place` does. It has the customer, so a search by name reads no record.
fn newest_key(place: &ListPlace, customer: Option<&CustomerId>) -> Vec<u8> {
    let customer = customer.map_or("", CustomerId::as_str);
    format!("{NEWEST}{:016x}{customer}", !place.sequence.0).into_bytes()
}

/// What the index has of an archived record, which may be outdated.
#[derive(Clone, Copy, Debug)]
pub struct IndexedInvoice<'a> {
    pub id: &'a str,
    /// Empty: the invoice was never submitted.
    pub customer: &'a str,
    /// An `InvoiceStatus` as a number.
    pub status: u8,
    sequence: &'a str,
}

impl<'a> IndexedInvoice<'a> {
    /// None: the entry has another kind of key than [`newest_key`].
    fn parse(entry: IndexEntry<'a>) -> Option<Self> {
        let key = std::str::from_utf8(entry.key).ok()?;
        let (sequence, customer) = key.strip_prefix(NEWEST)?.split_at_checked(16)?;
        let id = std::str::from_utf8(entry.name).ok()?;
        Some(Self {
            id,
            customer,
            status: entry.tag,
            sequence,
        })
    }

    fn place(self) -> Option<ListPlace> {
        Some(ListPlace {
            sequence: Reverse(!u64::from_str_radix(self.sequence, 16).ok()?),
            invoice: InvoiceId::new(self.id).ok()?,
        })
    }
}

/// A part of a list that begins with the newest invoice.
#[derive(Debug, Default)]
pub struct NewestPage {
    pub found: Vec<ListPlace>,
    /// The search has ended behind this place. None: it has reached the end of the list.
    pub read_to: Option<ListPlace>,
}

/// Finds up to `max` wanted invoices behind `after`. Reads only what `ledger` has archived.
pub fn newest(
    archive: &Archive,
    ledger: &Ledger,
    after: Option<&ListPlace>,
    max: usize,
    is_wanted: impl Fn(IndexedInvoice<'_>) -> bool,
) -> Result<NewestPage, StoreError> {
    let first = after.map_or(NEWEST.into(), |place| newest_key(place, None));
    let mut page = NewestPage::default();
    let mut read = 0;
    archive.scan_index(&first, |entry| {
        let Some(invoice) = IndexedInvoice::parse(entry) else {
            return ControlFlow::Break(());
        };
        let current_place = || {
            invoice.place().filter(|place| {
                Some(place) > after && ledger.archived_number(&place.invoice) == Some(entry.number)
            })
        };
        if is_wanted(invoice) {
            page.found.extend(current_place());
        }
        read += 1;
        if page.found.len() == max || read >= NEWEST_READ_MAX {
            page.read_to = current_place();
        }
        match page.read_to {
            Some(_) => ControlFlow::Break(()),
            None => ControlFlow::Continue(()),
        }
    })?;
    Ok(page)
}

/// The key of the audit chunks that have a record of this invoice.
pub fn audit_key(invoice: &InvoiceId) -> Vec<u8> {
    ["a", invoice.as_str()].concat().into_bytes()
}

/// Computes the keys and sums under which the archive indexes a record of `table`. `None`: the
/// record cannot be decoded.
pub fn derive(table: ArchiveTable, value: &[u8]) -> Option<IndexFields> {
    match table {
        ArchiveTable::Invoices => {
            let (id, status, listing) = ArchivedInvoice::listing(value)?;
            invoice_fields(&id, status, &listing)
        }
        ArchiveTable::Audit => Some(IndexFields {
            keys: ArchivedAudit::invoices(value)?
                .iter()
                .map(audit_key)
                .collect(),
            ..IndexFields::default()
        }),
        ArchiveTable::AuditFilters => Some(IndexFields::default()),
    }
}

/// Returns the fields of an invoice in both indexes from its listing, and decodes nothing. `None`:
/// the record has not just left the memory.
pub fn known_fields(archived: &ArchivedInvoice, ledger: &LedgerId) -> Option<KnownFields> {
    let listing = archived.listing.as_deref()?;
    Some(KnownFields {
        first: invoice_fields(&archived.invoice, archived.status, listing)?,
        second: own_name_fields(&archived.invoice, listing, ledger),
    })
}

fn invoice_fields(id: &InvoiceId, status: InvoiceStatus, listing: &Listing) -> Option<IndexFields> {
    let amounts = listing.totals().map(|(kind, total)| {
        let name = postcard::to_vec(&kind).ok()?;
        Some((name, total.amount.try_into().ok()?))
    });
    let newest = listing
        .place(id)
        .map(|place| newest_key(&place, listing.customer()));
    Some(IndexFields {
        name: id.as_str().into(),
        tag: status as u8,
        keys: listing
            .keys()
            .map(|key| invoice_key(&key))
            .chain(newest)
            .collect(),
        amounts: amounts
            .chain([Some((RECORDS.into(), 0))])
            .collect::<Option<_>>()?,
    })
}

/// The key of an own attempt's reference, or of the id of an own payment that does not count.
fn own_name_key(name: &str) -> Vec<u8> {
    ["o", name].concat().into_bytes()
}

/// Computes the keys of an invoice record in the second index, which needs the ledger's id.
pub fn derive_own_names(value: &[u8], ledger: &LedgerId) -> Option<IndexFields> {
    let (id, _, listing) = ArchivedInvoice::listing(value)?;
    Some(own_name_fields(&id, &listing, ledger))
}

fn own_name_fields(id: &InvoiceId, listing: &Listing, ledger: &LedgerId) -> IndexFields {
    let names = listing.own_names(ledger, id);
    IndexFields {
        name: id.as_str().into(),
        keys: names.iter().map(|name| own_name_key(name)).collect(),
        ..IndexFields::default()
    }
}

/// Like [`Ledger::invoices_with_name`] for each name, from the indexed records. A record may be
/// outdated.
pub fn invoices_with_names(
    archive: &Archive,
    names: &[Reference],
    max: usize,
) -> Result<Vec<Vec<InvoiceId>>, StoreError> {
    let search = |key: fn(&Reference) -> Vec<u8>| {
        let keys: Vec<_> = names.iter().map(key).collect();
        archive.names_of_each(&keys, max)
    };
    let own = search(|name| own_name_key(name.as_str()))?;
    let counted = search(|name| invoice_key(&SearchKey::Reference(name.clone())))?;
    let id = |(name, _): &(Vec<u8>, u64)| InvoiceId::new(std::str::from_utf8(name).ok()?).ok();
    let pages = own.iter().zip(&counted);
    Ok(pages
        .map(|(own, counted)| {
            own.found
                .iter()
                .chain(&counted.found)
                .filter_map(id)
                .collect()
        })
        .collect())
}

/// Returns up to `max` customer ids that begin with `prefix`, in order, from the indexed invoices.
pub fn customers(
    archive: &Archive,
    prefix: CustomerId,
    max: usize,
) -> Result<Vec<CustomerId>, StoreError> {
    let keys = archive.keys(&invoice_key(&SearchKey::Customer(prefix)), max)?;
    let customer = |key: &Vec<u8>| {
        let id = std::str::from_utf8(key).ok()?.strip_prefix(CUSTOMER)?;
        CustomerId::new(id).ok()
    };
    Ok(keys.iter().filter_map(customer).collect())
}

/// The sums of the invoices that are archived in this ledger. The index must reach its last record.
///
/// The stored sums have every record. Those that the ledger has replaced, or has not reached yet,
/// are read and subtracted. Fails if the number of records does not match the ledger's.
pub fn sums(archive: &Archive, ledger: &Ledger) -> Result<Sums, StoreError> {
    let stored = archive.sums()?;
    let mut sums = Sums::default();
    let mut records = 0;
    for (name, sum) in stored.by_name {
        let count = sum.count;
        let amount = sum.amount;
        if name == RECORDS {
            records = count;
            continue;
        }
        let kind = postcard::from_bytes(&name)
            .map_err(|_| archive.damaged("a sum has an unknown name"))?;
        sums.add([(kind, Total { count, amount })]);
    }
    let mut not_in_use = 0;
    for number in ledger.records_not_in_use(stored.last) {
        // A backup leaves such records out.
        let Some(record) = archive.get(ArchiveTable::Invoices, number)? else {
            continue;
        };
        let found = ArchivedInvoice::listing(&record);
        let (_, _, listing) = found.ok_or_else(|| archive.lacks(number))?;
        sums.subtract(listing.totals());
        not_in_use += 1;
    }
    if records == ledger.archived_count() + not_in_use {
        Ok(sums)
    } else {
        Err(archive.damaged("its sums do not have every archived invoice once"))
    }
}
