//! A rule's access to its invoice, which notes whether the rule has changed it.
//!
//! A *record* is an [`Invoice`] in memory. It may also stand for an id that is only leased, and was
//! never submitted as an invoice.

use std::ops::Deref;
use std::sync::Arc;

use billing_leases::{HostFields, Slot};
use billing_types::{Addition, InvoiceId, Rejection, Reply};

use super::context::Context;
use super::state::{Invoice, Phase};
use crate::ledger::tables::{CustomerKeys, Listing};

/// The reply to a submission or charge request that changes nothing.
pub(crate) const UNCHANGED: Reply = Reply::Submitted { unchanged: true };

/// A rule's access to one invoice. The record is out of the ledger's table while the rule runs, so
/// the rule must not look it up by its id. It is public only because `Host` names it.
pub struct InvoiceHandle {
    invoice: Arc<Invoice>,
    /// Set at the first change.
    changed: Option<KeysBefore>,
    /// The id has no record, and the rule has not changed the empty one that stands in for it.
    is_blank: bool,
    /// The search index has the record as it is now, and so needs its listing from before a change.
    is_listed: bool,
}

/// What the indexes have of an invoice that a rule changes. The handle keeps it, because a rule may
/// replace the whole record by a copy.
#[derive(Default)]
pub(crate) struct KeysBefore {
    pub customer: CustomerKeys,
    pub listing: Option<Arc<Listing>>,
}

impl Deref for InvoiceHandle {
    type Target = Invoice;

    fn deref(&self) -> &Invoice {
        &self.invoice
    }
}

impl InvoiceHandle {
    pub(crate) fn new(invoice: Arc<Invoice>, is_listed: bool) -> Self {
        Self {
            invoice,
            changed: None,
            is_blank: false,
            is_listed,
        }
    }

    pub(crate) fn blank(cx: &Context, id: &InvoiceId) -> Self {
        let mut invoice = Invoice::new(id.clone());
        invoice.is_new = cx.has(Addition::OneSum);
        Self {
            invoice: Arc::new(invoice),
            changed: Some(KeysBefore::default()),
            is_blank: true,
            is_listed: false,
        }
    }

    /// Returns the record, with its earlier keys if the rule has changed it.
    pub(crate) fn into_parts(self) -> (Arc<Invoice>, Option<KeysBefore>) {
        (self.invoice, self.changed)
    }

    /// Returns the record for a change, and marks it as changed. The call itself affects the
    /// replicated state: an archived invoice gets a new record number after it, even if no field
    /// changed.
    pub(crate) fn change(&mut self) -> &mut Invoice {
        let invoice = Arc::make_mut(&mut self.invoice);
        self.changed.get_or_insert_with(|| KeysBefore {
            customer: CustomerKeys::of(invoice),
            listing: self.is_listed.then(|| invoice.listing()),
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

    pub(crate) fn status_reply(&self) -> Result<Reply, Rejection> {
        let status = self.status();
        Ok(Reply::Status { status })
    }
}

impl AsRef<Slot> for InvoiceHandle {
    fn as_ref(&self) -> &Slot {
        &self.slot
    }
}

impl AsMut<Slot> for InvoiceHandle {
    fn as_mut(&mut self) -> &mut Slot {
        &mut self.change().slot
    }
}

pub(crate) fn not_found(id: &InvoiceId) -> Rejection {
    let invoice = id.clone();
    Rejection::NotFound { invoice }
}
