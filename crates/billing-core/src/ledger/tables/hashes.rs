//! Computes the state hash, by which replicas are compared, from the sum of the digests of all
//! records. A changed record is hashed only when the hash is read or when many records have
//! changed, so several changes cost one digest.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::digest::write_canonical;
use crate::ledger::Ledger;

/// Hashing this many records takes about a millisecond.
const STALE_MAX: usize = 4_096;

impl Ledger {
    /// Returns a hash of the replicated state. It is equal on every replica that has applied the
    /// same log, even after snapshots and restarts. Takes a millisecond at most.
    #[must_use]
    pub fn state_hash(&self) -> [u8; 32] {
        let mut scratch = Vec::new();
        let mut sum = self.digests;
        // A record that was removed and created again may be listed twice.
        for id in self.stale.iter().collect::<BTreeSet<_>>() {
            if let Some(invoice) = self.invoices.get_plain(id).filter(|invoice| invoice.stale) {
                let fresh = invoice.digest_of(&mut scratch);
                sum = sum.wrapping_sub(invoice.digest).wrapping_add(fresh);
            }
        }
        self.hash_over(sum)
    }

    /// Like [`Ledger::state_hash`], but keeps the new digests, so the next call does not hash the
    /// same changes again.
    pub fn state_hash_kept(&mut self) -> [u8; 32] {
        self.rehash_stale();
        self.hash_over(self.digests)
    }

    /// Returns the state hash for this sum of the invoices' digests. Adds the sessions, and the
    /// values that belong to no record.
    pub(super) fn hash_over(&self, invoices: u128) -> [u8; 32] {
        let digests = invoices.wrapping_add(self.cx.sessions.digest_sum());
        let mut bytes = Vec::with_capacity(512);
        let small = (&self.cx.config, &self.cx.scalars, &self.cx.paused);
        write_canonical(
            &(
                small,
                self.cx.audit.head(),
                self.cx.audit.first_index(),
                digests,
            ),
            &mut bytes,
        );
        // Only if it is set, so that the hash stays the same as in the first release.
        if let Some(paused) = &self.cx.charges_paused {
            write_canonical(paused, &mut bytes);
        }
        if self.cx.release > 1 {
            write_canonical(&(self.cx.release, &self.archive.totals), &mut bytes);
        }
        if self.cx.extension.min_release().is_some() {
            write_canonical(&self.cx.extension, &mut bytes);
        }
        *blake3::hash(&bytes).as_bytes()
    }

    /// Updates `Ledger::digests` if at least [`STALE_MAX`] records have changed.
    pub(crate) fn rehash_if_many(&mut self) {
        if self.stale.len() + self.cx.sessions.stale_count() >= STALE_MAX {
            self.rehash_stale();
        }
    }

    /// Hashes all changed records again, and updates `Ledger::digests`. Packs the settled records.
    pub(crate) fn rehash_stale(&mut self) {
        let mut scratch = std::mem::take(&mut self.cx.scratch);
        let stale = std::mem::take(&mut self.stale);
        let mut sum = self.digests;
        for id in &stale {
            if self
                .invoices
                .get_plain(id)
                .is_some_and(|invoice| invoice.stale)
                && let Some(shared) = self.invoices.get_mut(id)
            {
                let invoice = Arc::make_mut(shared);
                let fresh = invoice.digest_of(&mut scratch);
                sum = sum.wrapping_sub(invoice.digest).wrapping_add(fresh);
                invoice.digest = fresh;
                invoice.stale = false;
                self.invoices.pack(id);
            }
        }
        self.cx.sessions.rehash();
        self.digests = sum;
        self.cx.scratch = scratch;
    }
}
