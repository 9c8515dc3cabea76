//! Indexes the listings of the invoices in memory, and adds up their amounts. Nothing here is part
//! of the replicated state. `search.rs` decides when that happens, and `customers.rs` has the keys
//! that rules read.

use std::cmp::Reverse;
use std::sync::Arc;

use billing_types::{Currency, CustomerId, InvoiceId, LedgerId, Reference};

use super::listing::{ListPlace, Listing, SearchKey, Sums};
use super::own_names::OwnNameIndex;
use crate::cow::CowMap;
use crate::ledger::Ledger;
use crate::table::{Keyed, Table, hash_bytes};

/// The listings of all invoices in memory.
#[derive(Clone, Default)]
pub(crate) struct Listings {
    by_key: Table<IdsOfKey>,
    /// The invoices of [`super::listing::Group::Declined`], by currency. The largest amount due
    /// comes first.
    pub declined: CowMap<(Currency, Reverse<u64>, Option<InvoiceId>), ()>,
    /// Each invoice with its customer, the newest first.
    pub newest: CowMap<ListPlace, Option<CustomerId>>,
    pub sums: Sums,
    own_names: OwnNameIndex,
}

/// The invoices with one key, in order.
#[derive(Clone)]
struct IdsOfKey {
    key: SearchKey,
    ids: CowMap<InvoiceId, ()>,
}

impl Keyed for IdsOfKey {
    type Key = SearchKey;

    fn key(&self) -> &SearchKey {
        &self.key
    }

    fn hash(key: &SearchKey) -> u64 {
        match key {
            SearchKey::Customer(id) => hash_bytes(id.as_str().as_bytes()),
            SearchKey::Reference(id) => hash_bytes(id.as_str().as_bytes()),
            SearchKey::Group(currency, group) => {
                hash_bytes(currency.as_str().as_bytes()) ^ *group as u64
            }
            SearchKey::Month(month) => month.number().into(),
            SearchKey::Undated => 0,
        }
    }
}

impl Listings {
    /// Returns the invoices with this key in order, from the first one above `after`. Has none
    /// for [`SearchKey::Customer`].
    pub fn ids_with<'a>(
        &'a self,
        key: &SearchKey,
        after: Option<&'a InvoiceId>,
    ) -> impl Iterator<Item = &'a InvoiceId> + use<'a> {
        let found = self.by_key.get(key).into_iter();
        found.flat_map(move |found| found.ids.iter_after(after).map(|(id, ())| id))
    }

    /// Whether any invoice has this key.
    pub fn has(&self, key: &SearchKey) -> bool {
        self.by_key.contains(key)
    }

    /// Replaces the invoice's listing `old` by `new`. The references depend on the ledger's id.
    pub fn update(
        &mut self,
        ledger: Option<&LedgerId>,
        id: &InvoiceId,
        old: &Listing,
        new: &Listing,
    ) {
        if old == new {
            return;
        }
        if let Some(ledger) = ledger.filter(|_| old.own_names != new.own_names) {
            self.own_names
                .update(ledger, id, &old.own_names, &new.own_names);
        }
        for key in old.keys_without_customer().filter(|key| !new.has(key)) {
            self.remove_id(&key, id);
        }
        for key in new.keys_without_customer().filter(|key| !old.has(key)) {
            self.insert_id(key, id);
        }
        if let Some((currency, due)) = old.declined() {
            self.declined.remove(&(currency, due, Some(id.clone())));
        }
        if let Some((currency, due)) = new.declined() {
            self.declined.insert((currency, due, Some(id.clone())), ());
        }
        let old_place = old.place(id);
        let new_place = new.place(id);
        if old_place != new_place || old.customer() != new.customer() {
            if let Some(place) = old_place {
                self.newest.remove(&place);
            }
            if let Some(place) = new_place {
                self.newest.insert(place, new.customer().cloned());
            }
        }
        self.sums.add(new.totals());
        self.sums.subtract(old.totals());
    }

    fn insert_id(&mut self, key: SearchKey, id: &InvoiceId) {
        if let Some(known) = self.by_key.get_mut(&key) {
            known.ids.insert(id.clone(), ());
        } else {
            let ids = CowMap::Few(vec![(id.clone(), ())]);
            self.by_key.insert(IdsOfKey { key, ids });
        }
    }

    fn remove_id(&mut self, key: &SearchKey, id: &InvoiceId) {
        let was_last = self.by_key.get_mut(key).is_some_and(|known| {
            known.ids.remove(id);
            known.ids.is_empty()
        });
        if was_last {
            self.by_key.remove(key);
        }
    }

    /// Whether both have the same keys, sums and lists. For the check of the invariants.
    pub fn is_equal(&self, other: &Self) -> bool {
        let is_in_other = |own: &IdsOfKey| {
            let ids = own.ids.iter().map(|(id, ())| id);
            other.has(&own.key) && ids.eq(other.ids_with(&own.key, None))
        };
        self.sums == other.sums
            && self.by_key.len() == other.by_key.len()
            && self.by_key.values().all(is_in_other)
            && self.own_names.is_equal(&other.own_names)
            && self.declined.iter().eq(other.declined.iter())
            && self.newest.iter().eq(other.newest.iter())
    }
}

impl Ledger {
    /// Returns the listing of an invoice, or None if it is not in memory.
    #[must_use]
    pub fn listing(&self, id: &InvoiceId) -> Option<Arc<Listing>> {
        self.invoices.listing(id)
    }

    /// Returns up to `max` invoices in memory that have a payment with this id, in any state, or an
    /// own attempt with this reference. A name in small letters also finds a transfer, a refund or a
    /// return. An invoice may be one that only has early news.
    #[must_use]
    pub fn invoices_with_name(&self, name: &Reference, max: usize) -> Vec<InvoiceId> {
        let listings = self.listings();
        let key = SearchKey::Reference(name.clone());
        let counted = listings.by_key.get(&key);
        let is_counted = |id: &InvoiceId| counted.is_some_and(|found| found.ids.contains(id));
        let others = listings.own_names.invoices(name);
        others
            .filter(|id| !is_counted(id))
            .chain(listings.ids_with(&key, None))
            .take(max)
            .cloned()
            .collect()
    }
}
