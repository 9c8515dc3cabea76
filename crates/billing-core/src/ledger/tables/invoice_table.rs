//! The invoices in memory, by id. Most of them are paid and never read again, so the table keeps
//! those *packed*: as the bytes of their archived record, and their listing. That takes a fraction
//! of the memory, a snapshot copies the bytes, and the archive takes both as they are. A rule sees
//! no difference, and the state hash is the same.

use std::borrow::Cow;
use std::sync::{Arc, OnceLock};

use billing_types::{FencingToken, InvoiceId, InvoiceStatus, Reference};

use super::derive_listing::payment_ids;
use super::listing::Listing;
use super::packed::{PackedFields, unpack};
use crate::ledger::record::{IndexEntries, Invoice};
use crate::table::{Keyed, Table};

#[derive(Clone, Default)]
pub(crate) struct InvoiceTable(Table<Record>);

/// One invoice, in either form.
#[derive(Clone)]
pub(crate) enum Record {
    Plain(Arc<Invoice>),
    Packed(Arc<PackedInvoice>),
}

#[derive(Clone)]
pub(crate) struct PackedInvoice {
    pub id: InvoiceId,
    pub fields: PackedFields,
    pub listing: Arc<Listing>,
    pub status: InvoiceStatus,
    pub digest: u128,
    is_hidden: bool,
    token_last: FencingToken,
    /// Set once a rule has read the invoice.
    unpacked: OnceLock<Arc<Invoice>>,
}

/// A settled invoice that has left the table for the archive.
pub(crate) struct EvictedInvoice {
    pub packed: PackedInvoice,
    pub indexed: IndexEntries,
    /// Its new digest, if it has changed since that of `packed`.
    pub new_digest: Option<u128>,
}

impl Keyed for Record {
    type Key = InvoiceId;

    fn key(&self) -> &InvoiceId {
        match self {
            Self::Plain(invoice) => &invoice.id,
            Self::Packed(packed) => &packed.id,
        }
    }

    fn hash(key: &InvoiceId) -> u64 {
        <InvoiceId as Keyed>::hash(key)
    }
}

impl PackedInvoice {
    fn of(invoice: &Invoice) -> Self {
        Self {
            id: invoice.id.clone(),
            fields: PackedFields::of(invoice),
            listing: invoice.listing(),
            status: invoice.status(),
            digest: invoice.digest,
            is_hidden: invoice.is_hidden(),
            token_last: invoice.slot.token_last(),
            unpacked: OnceLock::new(),
        }
    }

    /// Returns the index entries of the invoice, which [`may_be_packed`] limits to these.
    fn index_entries(&self) -> IndexEntries {
        IndexEntries {
            status: (!self.is_hidden).then_some(self.status),
            lasting: true,
            settled: Some(self.token_last),
            ..IndexEntries::default()
        }
    }

    fn unpack(&self) -> Invoice {
        let mut invoice = unpack(self.fields.bytes()).expect("this table has packed it");
        // The indexes share this text.
        invoice.id = self.id.clone();
        invoice.digest = self.digest;
        invoice.listing = Some(Arc::clone(&self.listing));
        debug_assert_eq!(invoice.indexed, self.index_entries());
        invoice
    }

    fn unpacked(&self) -> &Arc<Invoice> {
        self.unpacked.get_or_init(|| Arc::new(self.unpack()))
    }
}

impl Record {
    fn peek(&self) -> Cow<'_, Invoice> {
        match self {
            Self::Plain(invoice) => Cow::Borrowed(invoice),
            Self::Packed(packed) => Cow::Owned(packed.unpack()),
        }
    }

    fn plain(&self) -> Option<&Invoice> {
        match self {
            Self::Plain(invoice) => Some(invoice),
            Self::Packed(_) => None,
        }
    }

    fn into_invoice(self) -> Arc<Invoice> {
        match self {
            Self::Plain(invoice) => invoice,
            Self::Packed(packed) => packed.unpacked().clone(),
        }
    }
}

/// Whether the table may pack the invoice. Searches for leases, for changed records and for needs
/// of a person skip packed invoices, so it must have none of these.
fn may_be_packed(invoice: &Invoice) -> bool {
    invoice.indexed.settled.is_some()
        && !invoice.indexed.closing
        && !invoice.stale
        && invoice.slot.lease().is_none()
        && invoice.slot.waiter_count() == 0
        && invoice.extension.announced.is_none()
}

impl InvoiceTable {
    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn contains(&self, id: &InvoiceId) -> bool {
        self.0.contains(id)
    }

    /// Keeps an unpacked copy of a packed invoice, until the next [`InvoiceTable::pack`]. So a read
    /// of many invoices uses [`InvoiceTable::peek`].
    pub fn get(&self, id: &InvoiceId) -> Option<&Invoice> {
        Some(match self.0.get(id)? {
            Record::Plain(invoice) => invoice,
            Record::Packed(packed) => packed.unpacked(),
        })
    }

    /// Like [`InvoiceTable::get`], and keeps no copy.
    pub fn peek(&self, id: &InvoiceId) -> Option<Cow<'_, Invoice>> {
        self.0.get(id).map(Record::peek)
    }

    /// Like [`InvoiceTable::peek`], and None for a packed invoice whose status is not wanted.
    pub fn peek_if(
        &self,
        id: &InvoiceId,
        is_wanted: impl FnOnce(InvoiceStatus) -> bool,
    ) -> Option<Cow<'_, Invoice>> {
        match self.0.get(id)? {
            Record::Packed(packed) if !is_wanted(packed.status) => None,
            record => Some(record.peek()),
        }
    }

    /// Returns None for a packed invoice. It is PAID or CANCELLED, has no lease or waiter, and
    /// needs no person.
    pub fn get_plain(&self, id: &InvoiceId) -> Option<&Invoice> {
        self.0.get(id)?.plain()
    }

    /// Returns the invoice's listing, and unpacks nothing.
    pub fn listing(&self, id: &InvoiceId) -> Option<Arc<Listing>> {
        Some(match self.0.get(id)? {
            Record::Plain(invoice) => invoice.listing(),
            Record::Packed(packed) => Arc::clone(&packed.listing),
        })
    }

    /// Returns the ids of the invoice's money, as its listing has them. Derives no listing.
    pub fn payment_ids(&self, id: &InvoiceId) -> impl Iterator<Item = &Reference> + use<'_> {
        let (plain, packed) = match self.0.get(id) {
            Some(Record::Plain(invoice)) => (Some(payment_ids(invoice)), None),
            Some(Record::Packed(packed)) => (None, Some(&packed.listing.references)),
            None => (None, None),
        };
        plain
            .into_iter()
            .flatten()
            .chain(packed.into_iter().flatten())
    }

    pub(super) fn record(&self, id: &InvoiceId) -> Option<&Record> {
        self.0.get(id)
    }

    pub fn get_mut(&mut self, id: &InvoiceId) -> Option<&mut Arc<Invoice>> {
        let record = self.0.get_mut(id)?;
        if let Record::Packed(packed) = record {
            *record = Record::Plain(packed.unpacked().clone());
        }
        match record {
            Record::Plain(invoice) => Some(invoice),
            Record::Packed(_) => None,
        }
    }

    /// Stores an invoice, and returns the previous one with its id.
    pub fn insert(&mut self, invoice: Arc<Invoice>) -> Option<Arc<Invoice>> {
        let previous = self.0.insert(Record::Plain(invoice));
        previous.map(Record::into_invoice)
    }

    pub fn remove(&mut self, id: &InvoiceId) -> Option<Arc<Invoice>> {
        self.0.remove(id).map(Record::into_invoice)
    }

    /// Removes a settled invoice, and unpacks nothing.
    pub(super) fn evict(
        &mut self,
        id: &InvoiceId,
        scratch: &mut Vec<u8>,
    ) -> Option<EvictedInvoice> {
        Some(match self.0.remove(id)? {
            Record::Plain(invoice) => EvictedInvoice {
                packed: PackedInvoice::of(&invoice),
                indexed: invoice.indexed,
                new_digest: invoice.stale.then(|| invoice.digest_of(scratch)),
            },
            Record::Packed(packed) => EvictedInvoice {
                indexed: packed.index_entries(),
                packed: Arc::unwrap_or_clone(packed),
                new_digest: None,
            },
        })
    }

    /// Returns all invoices, in an order that must not affect the replicated state.
    pub fn values(&self) -> impl Iterator<Item = Cow<'_, Invoice>> {
        self.0.values().map(Record::peek)
    }

    /// Like [`InvoiceTable::values`], with None for each packed invoice.
    pub fn plain_values(&self) -> impl Iterator<Item = Option<&Invoice>> {
        self.0.values().map(Record::plain)
    }

    /// Packs the invoice if it may be packed, or drops its unpacked copy.
    pub fn pack(&mut self, id: &InvoiceId) {
        let invoice = match self.0.get(id) {
            Some(Record::Plain(invoice)) => Some(invoice),
            Some(Record::Packed(packed)) => packed.unpacked.get(),
            None => None,
        };
        if let Some(invoice) = invoice.filter(|invoice| may_be_packed(invoice)) {
            let packed = PackedInvoice::of(invoice);
            self.0.insert(Record::Packed(Arc::new(packed)));
        }
    }

    /// Counts the invoices that are in memory only as bytes.
    #[cfg(test)]
    pub fn packed_count(&self) -> usize {
        let is_packed = |record: &&Record| match record {
            Record::Plain(_) => false,
            Record::Packed(packed) => packed.unpacked.get().is_none(),
        };
        self.0.values().filter(is_packed).count()
    }
}
