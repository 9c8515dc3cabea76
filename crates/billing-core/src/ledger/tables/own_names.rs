//! Finds an application's invoice by what its provider shows: the reference of an attempt, or the
//! id of a payment that does not count. `SearchKey::Reference` has those that count. Also finds
//! any invoice by the id of a transfer, a refund or a return in small letters. Nothing here is part
//! of the replicated state.

use std::ops::RangeInclusive;

use billing_types::limits::REFERENCES_TRIED;
use billing_types::{AttemptNumber, IdempotencyKey, InvoiceId, LedgerId, Reference};

use crate::cow::CowMap;

/// The names of one invoice. It has the attempts' numbers, because a reference costs a hash.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct OwnNames {
    /// The highest number that is used up, also by an attempt that a restore has lost.
    pub attempt_last: u64,
    pub payments: Box<[Reference]>,
}

impl OwnNames {
    /// The numbers of the attempts whose references the ledger accepts in news.
    fn attempts(&self) -> RangeInclusive<u64> {
        self.attempt_last.saturating_sub(REFERENCES_TRIED).max(1)..=self.attempt_last
    }

    /// Returns the names that `other` lacks.
    pub fn without(&self, other: &Self, ledger: &LedgerId, id: &InvoiceId) -> Vec<String> {
        let references = self
            .attempts()
            .filter(|number| !other.attempts().contains(number))
            .filter_map(|number| AttemptNumber::new(number).ok())
            .map(|number| {
                let key = IdempotencyKey {
                    ledger: ledger.clone(),
                    number,
                    invoice: id.clone(),
                };
                key.reference()
            });
        let payments = self
            .payments
            .iter()
            .filter(|payment| !other.payments.contains(payment));
        references
            .chain(payments.map(ToString::to_string))
            .collect()
    }
}

/// The first 128 bits of a name's hash. They take less memory than the name.
type NameHash = [u8; 16];

fn hash(name: &str) -> NameHash {
    let mut first = NameHash::default();
    first.copy_from_slice(&blake3::hash(name.as_bytes()).as_bytes()[..size_of::<NameHash>()]);
    first
}

/// The names of all invoices in memory.
#[derive(Clone, Default)]
pub(crate) struct OwnNameIndex(CowMap<(NameHash, Option<InvoiceId>), ()>);

impl OwnNameIndex {
    /// Replaces the invoice's names `old` by `new`.
    pub fn update(&mut self, ledger: &LedgerId, id: &InvoiceId, old: &OwnNames, new: &OwnNames) {
        for name in old.without(new, ledger, id) {
            self.0.remove(&(hash(&name), Some(id.clone())));
        }
        for name in new.without(old, ledger, id) {
            self.0.insert((hash(&name), Some(id.clone())), ());
        }
    }

    /// Returns the invoices that have this name.
    pub fn invoices(&self, name: &Reference) -> impl Iterator<Item = &InvoiceId> {
        let wanted = hash(name.as_str());
        self.0
            .iter_after(Some(&(wanted, None)))
            .map_while(move |((hash, id), ())| id.as_ref().filter(|_| *hash == wanted))
    }

    pub fn is_equal(&self, other: &Self) -> bool {
        self.0.iter().eq(other.0.iter())
    }
}
