//! Brings the search keys and sums up to date when a read needs them, and not with each change. Most
//! invoices are paid and archived before anybody searches, and so never get a key. Nothing here is
//! part of the replicated state, and no rule may read it.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

use billing_types::limits::SETTLED_KEPT_MAX;
use billing_types::{InvoiceId, LedgerId, Reference};

use super::listing::{Listing, SearchKey};
use super::listings::Listings;
use crate::ledger::Ledger;
use crate::table::{Keyed, Table};

/// With this many outdated invoices, the log entry lists them itself. That bounds the work of a
/// read. A steady flow of charges does not reach it: that outdates the paid invoices in memory, and
/// those that were there at the last read.
const OUTDATED_MAX: usize = 3 * SETTLED_KEPT_MAX as usize;

#[derive(Clone, Default)]
pub(crate) struct SearchIndex {
    listed: Listings,
    /// The invoices that have changed, come or gone since `listed`.
    outdated: Table<Outdated>,
    /// `listed` with those changes, once a read has needed it. Clones of the ledger share it until
    /// they change.
    current: Arc<OnceLock<Listings>>,
}

#[derive(Clone)]
struct Outdated {
    id: InvoiceId,
    /// What `SearchIndex::listed` has for the invoice.
    listed: Option<Arc<Listing>>,
}

impl Keyed for Outdated {
    type Key = InvoiceId;

    fn key(&self) -> &InvoiceId {
        &self.id
    }

    fn hash(key: &InvoiceId) -> u64 {
        <InvoiceId as Keyed>::hash(key)
    }
}

impl SearchIndex {
    /// Adds an invoice of a snapshot.
    pub fn load(&mut self, ledger: Option<&LedgerId>, id: &InvoiceId, listing: &Listing) {
        self.listed.update(ledger, id, &Listing::default(), listing);
    }

    /// Whether the index has this invoice in memory as it is now.
    pub fn is_listed(&mut self, id: &InvoiceId) -> bool {
        self.keep_current();
        !self.outdated.contains(id)
    }

    /// Notes that an invoice has changed, or has come into memory. `before` is its earlier listing,
    /// and is needed only if [`SearchIndex::is_listed`] was true.
    pub fn note_change(&mut self, id: &InvoiceId, before: Option<Arc<Listing>>) {
        if self.is_listed(id) {
            self.outdated.insert(Outdated {
                id: id.clone(),
                listed: before,
            });
        }
    }

    /// Notes that an invoice with this listing has left the memory.
    pub fn note_removal(&mut self, id: &InvoiceId, listing: impl FnOnce() -> Arc<Listing>) {
        self.keep_current();
        let listed = match self.outdated.remove(id) {
            Some(outdated) => outdated.listed,
            None => Some(listing()),
        };
        if listed.is_some() {
            let id = id.clone();
            self.outdated.insert(Outdated { id, listed });
        }
    }

    /// Prepares a change, after which `current` would be wrong. Keeps the work of the last read.
    fn keep_current(&mut self) {
        if Arc::get_mut(&mut self.current).is_some_and(|current| current.get().is_none()) {
            return;
        }
        if let Some(current) = std::mem::take(&mut self.current).get() {
            self.listed = current.clone();
            self.outdated = Table::default();
        }
    }
}

impl Ledger {
    /// Returns the search keys and sums of the invoices in memory. Call it only between two log
    /// entries.
    pub(crate) fn listings(&self) -> &Listings {
        let search = &self.index.search;
        if search.outdated.is_empty() {
            return &search.listed;
        }
        search.current.get_or_init(|| {
            let mut listings = search.listed.clone();
            let nothing = Listing::default();
            for Outdated { id, listed } in search.outdated.values() {
                let old = listed.as_deref().unwrap_or(&nothing);
                let new = self.invoices.listing(id);
                listings.update(
                    self.ledger_id(),
                    id,
                    old,
                    new.as_deref().unwrap_or(&nothing),
                );
            }
            listings
        })
    }

    /// Updates the search keys and sums if [`OUTDATED_MAX`] invoices are outdated.
    pub(crate) fn list_if_many(&mut self) {
        if self.index.search.outdated.len() >= OUTDATED_MAX {
            self.listings();
            self.index.search.keep_current();
        }
    }

    /// Returns invoices that have money under one of these ids, each with that id. Of the invoices
    /// in memory with one id, it returns all or at least two. It may also return one that no longer
    /// has the id. Updates no search key, so it suits a steady flow of payments.
    #[must_use]
    pub fn invoices_with_payments(&self, ids: &BTreeSet<Reference>) -> Vec<(Reference, InvoiceId)> {
        let search = &self.index.search;
        let mut found = Vec::new();
        for id in ids {
            let key = SearchKey::Reference(id.clone());
            let invoices = search.listed.ids_with(&key, None);
            found.extend(
                invoices
                    .take(2)
                    .map(|invoice| (id.clone(), invoice.clone())),
            );
        }
        for Outdated { id: invoice, .. } in search.outdated.values() {
            let wanted = self
                .invoices
                .payment_ids(invoice)
                .filter(|id| ids.contains(id));
            found.extend(wanted.map(|id| (id.clone(), invoice.clone())));
        }
        found
    }
}
