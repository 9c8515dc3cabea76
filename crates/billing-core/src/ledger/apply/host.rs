//! Lends the ledger's sessions and slots to the rules of `billing-leases`.

use billing_leases::{Counters, Host, Now, SessionTable, Settings, Slot, SlotHost};
use billing_types::{AttemptNumber, AuditEvent, ChargeAttempt, FencingToken, InvoiceId, Rejection};

use crate::ledger::Ledger;
use crate::ledger::attempt::open_attempt_view;
use crate::ledger::lease::lease_refusal;
use crate::ledger::record::InvoiceHandle;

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
