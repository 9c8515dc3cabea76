//! Lends the context to `billing-leases`, so that a rule can end the lease of its own invoice.

use billing_leases::{Now, SessionTable, SlotHost};
use billing_types::{AttemptNumber, AuditEvent, FencingToken, InvoiceId};

use crate::ledger::record::{Context, InvoiceHandle, Phase, backoff_ms};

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
