//! Lends one invoice to a rule, as an [`InvoiceHandle`]. The invoice is looked up once, and its
//! indexes are updated when the rule returns, so a rule can neither miss the record nor forget an
//! index. Only the search keys and sums, which no rule reads, wait for a read.

use std::sync::Arc;

use billing_types::{Actor, Addition, Command, InvoiceId, Rejection, Reply};

use super::index::index_entries;
use super::listing::{CustomerKeys, Listing};
use crate::ledger::Ledger;
use crate::ledger::record::{Context, IndexEntries, Invoice, InvoiceHandle, not_found};

/// After this many changed records, the ledger frees their cached accounts before the log entry ends.
const CHANGING_MAX: usize = 1_024;

impl Ledger {
    /// Packs the settled invoices that these commands have only read.
    pub(crate) fn pack_again(&mut self, batch: &[(Actor, Command)]) {
        if self.index.settled.is_empty() {
            return;
        }
        for id in batch
            .iter()
            .flat_map(|(_, command)| command.invoices_read())
        {
            self.invoices.pack(id);
        }
    }

    pub(crate) fn invoice(&self, id: &InvoiceId) -> Option<&Invoice> {
        self.invoices.get(id)
    }

    /// Removes the record of an id that was only leased, once it has no lease and no waiter.
    /// Returns whether it removed the record.
    pub(crate) fn remove_if_unneeded(&mut self, id: &InvoiceId) -> bool {
        if self.invoice(id).is_some_and(Invoice::is_unneeded)
            && let Some(spent) = self.invoices.remove(id)
        {
            self.index
                .update(id, spent.indexed, IndexEntries::default());
            self.index.search.note_removal(id, || spent.listing());
            self.digests = self.digests.wrapping_sub(spent.digest);
            return true;
        }
        false
    }

    /// Runs `rule` on an invoice, or on an id that is only leased. Refuses an unknown id with
    /// `NotFound`.
    pub(crate) fn on_record<C>(
        &mut self,
        id: &InvoiceId,
        command: &C,
        rule: impl FnOnce(&mut Context, &mut InvoiceHandle, &C) -> Result<Reply, Rejection>,
    ) -> Result<Reply, Rejection> {
        self.with_invoice(id, |cx, invoice| rule(cx, invoice, command))
            .unwrap_or_else(|| Err(not_found(id)))
    }

    /// Runs `rule` on an invoice. Refuses what [`InvoiceHandle::check_is_invoice`] refuses.
    pub(crate) fn on_invoice<C>(
        &mut self,
        id: &InvoiceId,
        command: &C,
        rule: impl FnOnce(&mut Context, &mut InvoiceHandle, &C) -> Result<Reply, Rejection>,
    ) -> Result<Reply, Rejection> {
        self.on_record(id, command, |cx, invoice, command| {
            invoice.check_is_invoice()?;
            rule(cx, invoice, command)
        })
    }

    /// Runs `rule` on an invoice, or on an empty record for an unknown id. The ledger keeps that
    /// record only if the rule changes it.
    pub(crate) fn on_invoice_or_new<C>(
        &mut self,
        id: &InvoiceId,
        command: &C,
        rule: impl FnOnce(&mut Context, &mut InvoiceHandle, &C) -> Result<Reply, Rejection>,
    ) -> Result<Reply, Rejection> {
        self.with_invoice_or_new(id, |cx, invoice| rule(cx, invoice, command))
    }

    /// Runs `rule` on a record and returns its result, or None if the id has no record in memory.
    #[must_use]
    pub(crate) fn with_invoice<T>(
        &mut self,
        id: &InvoiceId,
        rule: impl FnOnce(&mut Context, &mut InvoiceHandle) -> T,
    ) -> Option<T> {
        let mut invoice = self.take(id)?;
        let result = rule(&mut self.cx, &mut invoice);
        self.give_back(invoice);
        Some(result)
    }

    /// Runs `rule` on a record that must exist, because its id comes from a session, a queue or an
    /// index.
    ///
    /// # Panics
    /// If the record is missing. That is a bug in this crate, and the node must stop.
    pub(crate) fn with_existing_invoice<T>(
        &mut self,
        id: &InvoiceId,
        rule: impl FnOnce(&mut Context, &mut InvoiceHandle) -> T,
    ) -> T {
        self.with_invoice(id, rule)
            .unwrap_or_else(|| panic!("the ledger lists {id}, and has no record of it"))
    }

    /// Like [`Ledger::on_invoice_or_new`], for a rule with any result.
    pub(crate) fn with_invoice_or_new<T>(
        &mut self,
        id: &InvoiceId,
        rule: impl FnOnce(&mut Context, &mut InvoiceHandle) -> T,
    ) -> T {
        let mut invoice = self.take_or_blank(id);
        let result = rule(&mut self.cx, &mut invoice);
        self.give_back(invoice);
        result
    }

    /// Takes a record out of the table. The caller must give it back.
    fn take(&mut self, id: &InvoiceId) -> Option<InvoiceHandle> {
        let invoice = self.invoices.remove(id)?;
        self.keep_invoice_before(&invoice);
        Some(InvoiceHandle::new(invoice, self.index.search.is_listed(id)))
    }

    /// Like [`Ledger::take`], with an empty record for an unknown id.
    pub(crate) fn take_or_blank(&mut self, id: &InvoiceId) -> InvoiceHandle {
        self.take(id)
            .unwrap_or_else(|| InvoiceHandle::blank(&self.cx, id))
    }

    /// Puts the record back into the table, updates its indexes, and marks it for the state hash if
    /// it has changed.
    pub(crate) fn give_back(&mut self, handle: InvoiceHandle) {
        if handle.is_blank() {
            return;
        }
        let (mut taken, changed) = handle.into_parts();
        self.note_if_newly_own(&taken);
        // Time alone can change the index entries.
        let wanted = index_entries(&taken, self.cx.scalars.now);
        if changed.is_some() || wanted != taken.indexed {
            let invoice = Arc::make_mut(&mut taken);
            if let Some(carried) = self.work.carried.remove(&invoice.id) {
                invoice.digest = self.put_back(&carried);
            }
            invoice.shrink_to_fit();
            let listed = std::mem::replace(&mut invoice.indexed, wanted);
            self.index.update(&invoice.id, listed, wanted);
            if let Some(before) = &changed {
                let now = CustomerKeys::of(invoice);
                self.index
                    .customers
                    .update(&invoice.id, &before.customer, &now);
                self.index
                    .search
                    .note_change(&invoice.id, before.listing.clone());
                invoice.listing = None;
                invoice.is_changing = true;
            }
            if self.cx.has(Addition::Collection) && !invoice.is_lease_only() {
                self.work.changed_debts.push(invoice.id.clone());
            }
            let is_noted = self.work.changed_own.last() == Some(&invoice.id);
            if changed.is_some() && invoice.has_own_charges() && !is_noted {
                self.work.changed_own.push(invoice.id.clone());
            }
            if changed.is_some() && !invoice.stale {
                invoice.stale = true;
                self.stale.push(invoice.id.clone());
            }
            if cfg!(debug_assertions) && invoice.touched != self.cx.scalars.applies {
                invoice.touched = self.cx.scalars.applies;
                self.work.invoices.push(invoice.id.clone());
            }
        }
        if taken.is_changing && self.work.changing.last() != Some(&taken.id) {
            self.work.changing.push(taken.id.clone());
        }
        let twin = self.invoices.insert(taken);
        assert!(twin.is_none(), "a rule has created its own invoice again");
        if self.work.changing.len() >= CHANGING_MAX {
            self.end_changes();
        }
    }

    /// Frees the cached accounts of the changed records. A settled one first derives its listing from
    /// that account, because the archive needs it. Skips a record that a rule has at the moment,
    /// because `give_back` notes it again.
    pub(crate) fn end_changes(&mut self) {
        for id in self.work.changing.drain(..) {
            let Some(shared) = self.invoices.get_mut(&id).filter(|known| known.is_changing) else {
                continue;
            };
            let invoice = Arc::make_mut(shared);
            if invoice.indexed.settled.is_some() {
                invoice.listing = Some(Arc::new(Listing::of(invoice)));
            }
            invoice.is_changing = false;
            invoice.account_cache.clear();
        }
    }

    pub(crate) fn known_invoice(&self, id: &InvoiceId) -> Result<&Invoice, Rejection> {
        self.invoice(id).ok_or_else(|| not_found(id))
    }
}
