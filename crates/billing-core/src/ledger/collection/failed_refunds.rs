//! Tells a person that a refund has failed. Changes no money.
//!
//! An overpayment whose refund fails is to be refunded again, and its review says so. No sum shows
//! that a gift has failed.

use crate::ids::Reference;
use crate::ledger::legacy::Addition;
use crate::ledger::record::context::Context;
use crate::ledger::record::invoice_handle::InvoiceHandle;
use crate::rejection::Rejection;
use crate::reply::Reply;

/// Lets the invoice need a person, unless its overpayment covers the refund. `amount` is None if
/// the ledger has heard only of the failure. The journal's limit bounds the list.
pub(crate) fn note_failed_refund(
    cx: &Context,
    invoice: &mut InvoiceHandle,
    refund: &Reference,
    amount: Option<u64>,
) {
    // The review of a cancelled invoice would only ask again whether the money was owed.
    let account = invoice.account();
    let is_in_review =
        account.sums.excess() >= amount.unwrap_or(1) && !account.fits_cancelled_debt();
    if cx.has(Addition::FailedRefunds) && !is_in_review {
        let failed = &mut invoice.change().extension.failed_refunds;
        failed.get_or_insert_default().push(refund.clone());
    }
}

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
