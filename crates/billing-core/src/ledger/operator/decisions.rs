//! Ends an invoice's lease, or its need of a person, on an operator's word. Ends no attempt.

use billing_leases::LeaseEnd;
use billing_types::{ForceRelease, Rejection, Reply};

use crate::ledger::attempt::review_if_unanswered;
use crate::ledger::collection::has_late_return;
use crate::ledger::lease::end_lease;
use crate::ledger::own_charge::give_up_open_sum;
use crate::ledger::record::{Context, InvoiceHandle};

/// Ends that need. Changes nothing without it.
pub(crate) fn check_failed_refunds(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
) -> Result<Reply, Rejection> {
    if invoice.extension.failed_refunds.is_some() {
        invoice.change().extension.failed_refunds = None;
        cx.audit_decision(&invoice.id, "a person has checked the failed refund");
    }
    invoice.status_reply()
}

/// Ends that need, or gives up the open sum of an own invoice. Changes nothing without either.
pub(crate) fn check_late_return(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
) -> Result<Reply, Rejection> {
    if invoice.has_one_sum() {
        give_up_open_sum(cx, invoice)?;
    } else if has_late_return(invoice) {
        invoice.change().extension.kept_before_return = None;
        cx.audit_decision(&invoice.id, "a person has given up the returned money");
    }
    invoice.status_reply()
}

/// Ends the invoice's lease, whichever client holds it. An unresolved attempt stays unresolved.
/// The invoice goes to REVIEW if only an operator can resolve it.
pub(crate) fn force_release(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    force: &ForceRelease,
) -> Result<Reply, Rejection> {
    let was_leased = invoice.is_leased();
    if was_leased {
        end_lease(cx, invoice, &LeaseEnd::Forced(force.reason.clone()));
    }
    review_if_unanswered(cx, invoice);
    let status = invoice.status();
    Ok(Reply::ForceReleased { was_leased, status })
}
