//! Lends the ledger's sessions and slots to the rules of `billing-leases`.

use billing_leases::{Counters, Host, Now, SessionTable, Settings, Slot};

use crate::audit::AuditEvent;
use crate::ids::{AttemptNumber, FencingToken, InvoiceId};
use crate::ledger::Ledger;
use crate::ledger::legacy::Addition;
use crate::ledger::record::invoice_handle::InvoiceHandle;
use crate::ledger::record::state::{Phase, backoff_ms};
use crate::rejection::Rejection;
use crate::reply::ChargeAttempt;

impl Host for Ledger {
    type Invoice = InvoiceHandle;

    fn time(&self) -> Now {
        self.lease_time()
    }

    fn settings(&self) -> Settings {
        self.lease_settings()
    }

    fn counters(&mut self) -> Counters<'_> {
        Counters {
            token_last: &mut self.scalars.token_last,
            ticket_last: &mut self.scalars.ticket_last,
        }
    }

    fn sessions(&self) -> &SessionTable {
        &self.sessions
    }

    fn sessions_mut(&mut self) -> &mut SessionTable {
        &mut self.sessions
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
        let refusal = self
            .invoice(id)
            .and_then(|invoice| self.lease_refusal(invoice));
        refusal.map_or(Ok(()), Err)
    }

    fn unresolved_view(&self, id: &InvoiceId) -> Option<ChargeAttempt> {
        self.open_attempt_view(self.invoice(id)?)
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
        self.context.freed.push(invoice.id.clone());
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

impl Ledger {
    /// Returns the limits and switches of the lease table.
    pub(crate) fn lease_settings(&self) -> Settings {
        let config = &self.config;
        Settings {
            ttl_max: config.ttl_max,
            answers_kept_max: config.answers_kept_max,
            leases_per_session_max: config.leases_per_session_max,
            waiters_per_invoice_max: config.waiters_per_invoice_max,
            waiters_per_session_max: config.waiters_per_session_max,
            sessions_open_max: config.sessions_open_max,
            sessions_ended_max: config.sessions_ended_max,
            grants_from: self.scalars.grants_from,
            has_absent_waiters: self.has(Addition::AbsentWaiters),
            has_aged_refusals: self.has(Addition::AgedRefusals),
        }
    }

    /// Returns both clocks, as the lease table reads them.
    pub(crate) fn lease_time(&self) -> Now {
        Now {
            cluster: self.scalars.now,
            wall: self.wall_earliest(),
        }
    }
}
