//! Reads and ends an invoice's lease.

use billing_leases::LeaseEnd;
use billing_types::{LeaseView, Rejection};

use crate::ledger::record::{Context, Invoice, InvoiceHandle, Phase};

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

/// Ends the invoice's lease, if any.
pub(crate) fn end_lease(cx: &mut Context, invoice: &mut InvoiceHandle, how: &LeaseEnd) {
    let id = invoice.id.clone();
    billing_leases::end_lease(cx, &id, invoice, how);
}

/// Ends the invoice's lease, if any, as a side effect of the current command.
/// `serve_freed_invoices` answers the waiters after the command.
pub(crate) fn end_lease_by_command(cx: &mut Context, invoice: &mut InvoiceHandle) {
    end_lease(cx, invoice, &LeaseEnd::ByCommand);
}
