//! Answers the questions of the queue of due invoices. See docs/internals/due-invoices.md.

use std::borrow::Cow;

use billing_types::{ArchivedRecord, InvoiceId, ProviderId, Stamp};

use crate::due_call::DueCall;
use crate::ledger::Ledger;
use crate::ledger::attempt::{check_not_paused, check_own_charges_allowed};
use crate::ledger::own_charge::due_call;
use crate::ledger::tables::unpack;

impl Ledger {
    /// Returns the invoice's next call. `archived` is its record, if it has left the memory.
    #[must_use]
    pub fn due_call(&self, id: &InvoiceId, archived: Option<&[u8]>) -> Option<DueCall> {
        let archived = archived.and_then(unpack).map(Cow::Owned);
        let invoice = archived.or_else(|| self.invoices.peek(id))?;
        due_call(&self.cx, &invoice)
    }

    /// Returns a copy for [`Ledger::due_calls`] whose clocks are those of `stamp`. The ledger's own
    /// stand still between log entries.
    #[must_use]
    pub fn copy_at(&self, stamp: Stamp) -> Self {
        let mut copy = self.clone();
        copy.cx.scalars.now = stamp.proposed().max(self.cx.scalars.now);
        copy.cx.scalars.wall = stamp.wall;
        copy.cx.scalars.wall_jumped_ms = stamp.wall_jumped_ms;
        copy
    }

    /// Returns one item for each record in memory, so that a caller can pause after a fixed amount
    /// of work: the invoice with its next call, if it has one.
    pub fn due_calls(&self) -> impl Iterator<Item = Option<(InvoiceId, DueCall)>> {
        let invoices = self.invoices.values();
        invoices.map(|invoice| Some((invoice.id.clone(), due_call(&self.cx, &invoice)?)))
    }

    /// Returns the invoice of an archived record with its next call.
    #[must_use]
    pub fn due_call_of_record(&self, archived: &ArchivedRecord) -> Option<(InvoiceId, DueCall)> {
        let invoice = unpack(&archived.record)?;
        let call = due_call(&self.cx, &invoice)?;
        Some((invoice.id, call))
    }

    /// Whether an operator or a restore keeps applications from opening an attempt at this provider.
    #[must_use]
    pub fn are_own_charges_paused(&self, provider: Option<&ProviderId>) -> bool {
        check_own_charges_allowed(&self.cx).is_err()
            || provider.is_some_and(|name| check_not_paused(&self.cx, name).is_err())
    }
}
