//! Says under which keys and sums the archive indexes a record. These bytes are stored on the disk.
//!
//! The archive is the file for old settled invoices and old audit records, which have left the
//! ledger's memory. A *chunk* is a run of audit records that is stored as one record.

use billing_core::{
    ArchivedAudit, ArchivedInvoice, CustomerId, InvoiceId, Ledger, SearchKey, Sums, Total,
};
use billing_store::{Archive, ArchiveTable, IndexFields, StoreError};

/// The index of this node's archive lacks records that an answer needs.
#[derive(Debug, thiserror::Error)]
#[error("this node is still indexing its archive: {indexed} of {needed} records are done")]
pub struct IndexLags {
    pub indexed: u64,
    pub needed: u64,
}

const CUSTOMER: &str = "c";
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
            let amounts = listing.totals().map(|(kind, total)| {
                let name = postcard::to_allocvec(&kind).ok()?;
                Some((name, total.amount.try_into().ok()?))
            });
            Some(IndexFields {
                name: id.as_str().into(),
                tag: status as u8,
                keys: listing.keys().map(|key| invoice_key(&key)).collect(),
                amounts: amounts
                    .chain([Some((RECORDS.into(), 0))])
                    .collect::<Option<_>>()?,
            })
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
