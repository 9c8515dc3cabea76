//! Lets a rule read and end its invoice's lease. The crate `billing-leases` has the rules.

use billing_leases::{LeaseEnd, Now, SessionTable, SlotHost};
use billing_types::{AttemptNumber, AuditEvent, FencingToken, InvoiceId, LeaseView, Rejection};

use crate::ledger::record::{Context, Invoice, InvoiceHandle, Phase, backoff_ms};

/// Returns the invoice's lease as clients see it, or None if the invoice is free.
pub(crate) fn lease_view(cx: &Context, invoice: &Invoice) -> Option<LeaseView> {
    cx.sessions
        .lease_view(&invoice.id, &invoice.slot, cx.scalars.now)
}

/// Returns the rejection that names the invoice's holder, or `LeaseEnded` if it has none.
pub(crate) fn held_by_other(cx: &Context, invoice: &Invoice) -> Rejection {
    cx.sessions
        .held_by_other(&invoice.id, &invoice.slot, cx.scalars.now)
}

/// Returns the rejection for an invoice whose status allows no lease, or None if it can be
/// leased. Ignores whether it is leased now.
pub(crate) fn lease_refusal(invoice: &Invoice) -> Option<Rejection> {
    match (invoice.phase, invoice.charges.first()) {
        (Phase::Ready, _) => None,
        (Phase::Paid, Some(charge)) => Some(Rejection::AlreadyPaid {
            invoice: invoice.id.clone(),
            reference: charge.reference.clone(),
        }),
        (Phase::Paid, None) | (Phase::Failed | Phase::Review(_) | Phase::Cancelled, _) => {
            Some(Rejection::NotLeasable {
                invoice: invoice.id.clone(),
                status: invoice.status(),
            })
        }
    }
}

pub(crate) fn end_lease(cx: &mut Context, invoice: &mut InvoiceHandle, how: &LeaseEnd) {
    let id = invoice.id.clone();
    billing_leases::end_lease(cx, &id, invoice, how);
}

/// Ends the invoice's lease, if any, as a side effect of the current command.
/// `serve_freed_invoices` answers the waiters after the command.
pub(crate) fn end_lease_by_command(cx: &mut Context, invoice: &mut InvoiceHandle) {
    end_lease(cx, invoice, &LeaseEnd::ByCommand);
}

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
