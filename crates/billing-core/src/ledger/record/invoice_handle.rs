//! Lends one invoice to a rule, as an [`InvoiceHandle`]. The invoice is looked up once, and its
//! indexes are updated when the rule returns, so a rule can neither miss the record nor forget an
//! index. Only the search keys and sums that no rule reads wait for the end of the log entry.
//!
//! A *record* is an [`Invoice`] in memory. It may also stand for an id that is only leased, and was
//! never submitted as an invoice.

use std::ops::Deref;
use std::sync::Arc;

use billing_leases::HostFields;

use super::state::{Invoice, Phase};
use crate::ids::InvoiceId;
use crate::ledger::Ledger;
use crate::ledger::legacy::Addition;

use super::context::Context;
use crate::ledger::query::listing::{CustomerKeys, Listing};
use crate::rejection::Rejection;
use crate::reply::Reply;

/// After this many changed records, the ledger updates their listings before the log entry ends, to
/// free their cached accounts.
const CHANGING_MAX: usize = 1_024;

/// A rule's access to one invoice. The record is out of the ledger's table while the rule runs, so
/// the rule must not look it up by its id. It is public only because `Host` names it.
pub struct InvoiceHandle {
    invoice: Arc<Invoice>,
    /// Set at the first change.
    changed: Option<KeysBefore>,
    /// The id has no record, and the rule has not changed the empty one that stands in for it.
    is_blank: bool,
}

/// What the indexes have of an invoice that a rule changes. The handle keeps it, because a rule may
/// replace the whole record by a copy.
#[derive(Default)]
struct KeysBefore {
    customer: CustomerKeys,
    listing: Arc<Listing>,
}

impl Deref for InvoiceHandle {
    type Target = Invoice;

    fn deref(&self) -> &Invoice {
        &self.invoice
    }
}

impl InvoiceHandle {
    /// Returns the record for a change, and marks it as changed. The call itself affects the
    /// replicated state: an archived invoice gets a new record number after it, even if no field
    /// changed.
    pub(crate) fn change(&mut self) -> &mut Invoice {
        let invoice = Arc::make_mut(&mut self.invoice);
        self.changed.get_or_insert_with(|| KeysBefore {
            customer: CustomerKeys::of(invoice),
            listing: invoice.indexed_listing(),
        });
        invoice.is_changing = true;
        self.is_blank = false;
        invoice
    }

    /// Whether the id has no record, unless the rule goes on to change this empty one.
    pub(crate) fn is_blank(&self) -> bool {
        self.is_blank
    }

    /// Refuses an unknown id with `NotFound`.
    pub(crate) fn check_exists(&self) -> Result<(), Rejection> {
        if self.is_blank {
            return Err(not_found(&self.id));
        }
        Ok(())
    }

    /// Refuses an unknown id, and one that is only leased, with `NotFound`. An id with a reported
    /// charge, or one that waits for its debt, counts as an invoice.
    pub(crate) fn check_is_invoice(&self) -> Result<(), Rejection> {
        if self.submission.is_none() && self.phase == Phase::Ready && !self.awaits_debt() {
            return Err(not_found(&self.id));
        }
        Ok(())
    }

    /// Returns the ledger's fields of the unresolved attempt for a change.
    ///
    /// # Panics
    /// If there is none. The rule must have checked that.
    pub(crate) fn attempt_extension(&mut self) -> HostFields<'_> {
        let slot = &mut self.change().slot;
        let number = slot.unresolved_attempt().map(|attempt| attempt.number);
        number
            .and_then(|number| slot.extension_mut(number))
            .expect("the rule has found an unresolved attempt")
    }

    /// Returns the successful reply with the invoice's current status.
    pub(crate) fn status_reply(&self) -> Result<Reply, Rejection> {
        let status = self.status();
        Ok(Reply::Status { status })
    }
}

pub(crate) fn not_found(id: &InvoiceId) -> Rejection {
    let invoice = id.clone();
    Rejection::NotFound { invoice }
}

impl Ledger {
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
        Some(InvoiceHandle {
            invoice,
            changed: None,
            is_blank: false,
        })
    }

    /// Like [`Ledger::take`], with an empty record for an unknown id.
    pub(crate) fn take_or_blank(&mut self, id: &InvoiceId) -> InvoiceHandle {
        self.take(id).unwrap_or_else(|| InvoiceHandle {
            invoice: Arc::new(Invoice::new(id.clone())),
            changed: Some(KeysBefore::default()),
            is_blank: true,
        })
    }

    /// Puts the record back into the table, updates its indexes, and marks it for the state hash if
    /// it has changed.
    pub(crate) fn give_back(&mut self, mut taken: InvoiceHandle) {
        if taken.is_blank {
            return;
        }
        self.note_if_newly_own(&taken);
        // Time alone can change the index entries.
        let wanted = taken.index_entries(self.cx.scalars.now);
        if taken.changed.is_some() || wanted != taken.indexed {
            let invoice = Arc::make_mut(&mut taken.invoice);
            invoice.shrink_to_fit();
            let listed = std::mem::replace(&mut invoice.indexed, wanted);
            self.index.update(&invoice.id, listed, wanted);
            if let Some(before) = &taken.changed {
                let now = CustomerKeys::of(invoice);
                self.index
                    .listings
                    .update_customer(&invoice.id, &before.customer, &now);
                invoice.listing = Some(Arc::clone(&before.listing));
                invoice.is_changing = true;
            }
            if self.cx.has(Addition::Collection) && !invoice.is_lease_only() {
                self.work.changed_debts.push(invoice.id.clone());
            }
            if taken.changed.is_some() && !invoice.stale {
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
        let twin = self.invoices.insert(taken.invoice);
        assert!(twin.is_none(), "a rule has created its own invoice again");
        if self.work.changing.len() >= CHANGING_MAX {
            self.list_changed();
        }
    }

    /// Updates the search keys and sums of the changed records. Skips a record that a rule has at
    /// the moment, because `give_back` notes it again.
    pub(crate) fn list_changed(&mut self) {
        let ledger = self.cx.scalars.ledger_id.as_ref();
        for id in self.work.changing.drain(..) {
            let Some(shared) = self.invoices.get_mut(&id).filter(|known| known.is_changing) else {
                continue;
            };
            let invoice = Arc::make_mut(shared);
            let old = invoice.indexed_listing();
            let new = Listing::of(invoice);
            if *old != new {
                self.index.listings.update_rest(ledger, &id, &old, &new);
                invoice.listing = Some(Arc::new(new));
            }
            invoice.is_changing = false;
            invoice.account_cache.clear();
        }
    }
}
