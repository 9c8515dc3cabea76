//! Lends the ledger's sessions and slots to the rules of `billing-leases`.

use billing_leases::{Counters, Host, Now, SessionTable, Settings, Slot};

use super::holders::lease_refusal;
use crate::audit::AuditEvent;
use crate::ids::{AttemptNumber, FencingToken, InvoiceId};
use crate::ledger::Ledger;
use crate::ledger::attempt::attempts::open_attempt_view;
use crate::ledger::record::context::Context;
use crate::ledger::record::invoice_handle::InvoiceHandle;
use crate::ledger::record::state::{Phase, backoff_ms};
use crate::rejection::Rejection;
use crate::reply::ChargeAttempt;
use billing_leases::SlotHost;

impl SlotHost for Context {
    type Invoice = InvoiceHandle;

    fn time(&self) -> Now {
        self.lease_time()
    }

    fn sessions_mut(&mut self) -> &mut SessionTable {
        &mut self.sessions
    }

    /// An invoice with an unresolved attempt is now IN_DOUBT and gets a back-off, unless it waits
    /// for the provider. `serve_freed_invoices` passes it to its next waiter after the command.
    fn lease_ended(&mut self, invoice: &mut InvoiceHandle) {
        let now = self.scalars.now;
        let invoice = invoice.change();
        // If the wait for the provider ended during the lease, the attempt is in doubt.
        invoice.waiting_until = invoice.waiting_until.filter(|until| *until > now);
        if invoice.unresolved_attempt().is_some()
            && invoice.phase == Phase::Ready
            && invoice.waiting_until.is_none()
        {
            let wait = backoff_ms(
                self.config.doubt_backoff_ms_min,
                self.config.doubt_backoff_ms_max,
                invoice.doubts,
            );
            invoice.next_try = now.plus(wait);
            invoice.doubts = invoice.doubts.saturating_add(1);
        }
        self.effects.freed.push(invoice.id.clone());
    }

    fn audit(
        &mut self,
        event: AuditEvent,
        invoice: Option<&InvoiceId>,
        token: FencingToken,
        attempt: Option<AttemptNumber>,
    ) {
        self.append_audit(event, invoice, token, attempt);
    }
}

impl SlotHost for Ledger {
    type Invoice = InvoiceHandle;

    fn time(&self) -> Now {
        self.cx.time()
    }

    fn sessions_mut(&mut self) -> &mut SessionTable {
        &mut self.cx.sessions
    }

    fn lease_ended(&mut self, invoice: &mut InvoiceHandle) {
        self.cx.lease_ended(invoice);
    }

    fn audit(
        &mut self,
        event: AuditEvent,
        invoice: Option<&InvoiceId>,
        token: FencingToken,
        attempt: Option<AttemptNumber>,
    ) {
        self.cx.append_audit(event, invoice, token, attempt);
    }
}

impl Host for Ledger {
    fn settings(&self) -> Settings {
        self.cx.lease_settings()
    }

    fn counters(&mut self) -> Counters<'_> {
        Counters {
            token_last: &mut self.cx.scalars.token_last,
            ticket_last: &mut self.cx.scalars.ticket_last,
        }
    }

    fn sessions(&self) -> &SessionTable {
        &self.cx.sessions
    }

    fn slot(&self, id: &InvoiceId) -> Option<&Slot> {
        Some(&self.invoice(id)?.slot)
    }

    fn lend<T>(
        &mut self,
        id: &InvoiceId,
        rule: impl FnOnce(&mut Self, &mut InvoiceHandle) -> T,
    ) -> T {
        let mut invoice = self.take_or_blank(id);
        let result = rule(self, &mut invoice);
        self.give_back(invoice);
        result
    }

    fn check_leasable(&self, id: &InvoiceId) -> Result<(), Rejection> {
        let refusal = self.invoice(id).and_then(lease_refusal);
        refusal.map_or(Ok(()), Err)
    }

    fn unresolved_view(&self, id: &InvoiceId) -> Option<ChargeAttempt> {
        open_attempt_view(&self.cx, self.invoice(id)?)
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
