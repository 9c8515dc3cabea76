//! Lends one invoice to a rule. The invoice is looked up once, and its indexes are updated when the
//! rule returns, so a rule can neither miss the record nor forget an index.

use std::ops::Deref;
use std::sync::Arc;

use super::state::{Attempt, Invoice, Phase};
use crate::ids::InvoiceId;
use crate::ledger::Ledger;
use crate::ledger::query::listing::Listing;
use crate::rejection::Rejection;
use crate::reply::Reply;

/// An invoice that is out of the ledger's table while a rule runs. The rule must not look it up by
/// its id.
pub(crate) struct InvoiceHandle {
    invoice: Arc<Invoice>,
    /// Set at the first change, with the listing until then.
    changed: Option<Listing>,
}

impl Deref for InvoiceHandle {
    type Target = Invoice;

    fn deref(&self) -> &Invoice {
        &self.invoice
    }
}

impl InvoiceHandle {
    /// The record, for a change. The call itself is part of the replicated state: an archived
    /// invoice gets a new number after it, even if no field changed.
    pub fn change(&mut self) -> &mut Invoice {
        let invoice = &self.invoice;
        self.changed.get_or_insert_with(|| Listing::of(invoice));
        Arc::make_mut(&mut self.invoice)
    }

    /// The unresolved attempt, for a change.
    ///
    /// # Panics
    /// If there is none. The rule must have checked that.
    pub fn change_attempt(&mut self) -> &mut Attempt {
        let attempt = self.change().unresolved_attempt_mut();
        attempt.expect("the rule has found an unresolved attempt")
    }

    pub fn status_reply(&self) -> Result<Reply, Rejection> {
        let status = self.status();
        Ok(Reply::Status { status })
    }
}

fn not_found(id: &InvoiceId) -> Result<Reply, Rejection> {
    let invoice = id.clone();
    Err(Rejection::NotFound { invoice })
}

impl Ledger {
    /// Runs a command on an invoice, or on an id that is only leased.
    pub(crate) fn on_record<C>(
        &mut self,
        id: &InvoiceId,
        command: &C,
        rule: impl FnOnce(&mut Self, &mut InvoiceHandle, &C) -> Result<Reply, Rejection>,
    ) -> Result<Reply, Rejection> {
        self.with_invoice(id, |ledger, invoice| rule(ledger, invoice, command))
            .unwrap_or_else(|| not_found(id))
    }

    /// Runs a command on an invoice. An id with a reported charge counts as an invoice, and an id
    /// that is only leased does not.
    pub(crate) fn on_invoice<C>(
        &mut self,
        id: &InvoiceId,
        command: &C,
        rule: impl FnOnce(&mut Self, &mut InvoiceHandle, &C) -> Result<Reply, Rejection>,
    ) -> Result<Reply, Rejection> {
        let result = self.with_invoice(id, |ledger, invoice| {
            let is_invoice = invoice.submission.is_some()
                || invoice.phase != Phase::Ready
                || invoice.awaits_debt();
            is_invoice.then(|| rule(ledger, invoice, command))
        });
        result.flatten().unwrap_or_else(|| not_found(id))
    }

    /// Runs a command that creates the invoice if it is missing, and is then never refused.
    pub(crate) fn on_invoice_or_new<C>(
        &mut self,
        id: &InvoiceId,
        command: &C,
        rule: impl FnOnce(&mut Self, &mut InvoiceHandle, &C) -> Result<Reply, Rejection>,
    ) -> Result<Reply, Rejection> {
        self.with_invoice_or_new(id, |ledger, invoice| rule(ledger, invoice, command))
    }

    /// None: the ledger has no record with this id in memory.
    #[must_use]
    pub(crate) fn with_invoice<T>(
        &mut self,
        id: &InvoiceId,
        rule: impl FnOnce(&mut Self, &mut InvoiceHandle) -> T,
    ) -> Option<T> {
        let invoice = self.invoices.remove(id)?;
        let changed = None;
        Some(self.lend(InvoiceHandle { invoice, changed }, rule))
    }

    /// For an id from a session, a queue or an index.
    ///
    /// # Panics
    /// If the record is missing. That is a bug in this crate, and the node must stop.
    pub(crate) fn with_existing_invoice<T>(
        &mut self,
        id: &InvoiceId,
        rule: impl FnOnce(&mut Self, &mut InvoiceHandle) -> T,
    ) -> T {
        self.with_invoice(id, rule)
            .unwrap_or_else(|| panic!("the ledger lists {id}, and has no record of it"))
    }

    /// Creates the record if it is missing. The rule must then put something into it.
    pub(crate) fn with_invoice_or_new<T>(
        &mut self,
        id: &InvoiceId,
        rule: impl FnOnce(&mut Self, &mut InvoiceHandle) -> T,
    ) -> T {
        let known = self.invoices.remove(id);
        let changed = known.is_none().then(Listing::default);
        let invoice = known.unwrap_or_else(|| Arc::new(Invoice::new(id.clone())));
        self.lend(InvoiceHandle { invoice, changed }, rule)
    }

    fn lend<T>(
        &mut self,
        mut taken: InvoiceHandle,
        rule: impl FnOnce(&mut Self, &mut InvoiceHandle) -> T,
    ) -> T {
        let result = rule(self, &mut taken);
        self.give_back(taken);
        result
    }

    fn give_back(&mut self, mut taken: InvoiceHandle) {
        // Time alone can change the index entries.
        let wanted = taken.index_entries(self.scalars.now);
        if taken.changed.is_some() || wanted != taken.indexed {
            let invoice = Arc::make_mut(&mut taken.invoice);
            let listed = std::mem::replace(&mut invoice.indexed, wanted);
            self.index.update(&invoice.id, listed, wanted);
            if let Some(before) = &taken.changed {
                let listings = &mut self.index.listings;
                listings.update(&invoice.id, before, &Listing::of(invoice));
            }
            if taken.changed.is_some() && !invoice.stale {
                invoice.stale = true;
                self.stale.invoices.push(invoice.id.clone());
            }
            if cfg!(debug_assertions) && invoice.touched != self.scalars.applies {
                invoice.touched = self.scalars.applies;
                self.context.invoices.push(invoice.id.clone());
            }
        }
        let twin = self.invoices.insert(taken.invoice);
        assert!(twin.is_none(), "a rule has created its own invoice again");
    }
}
