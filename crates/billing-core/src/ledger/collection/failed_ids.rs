//! Keeps the id of an own payment that has failed at once, so that a person can search for it. No
//! rule about money reads these ids.

use billing_types::limits::TRACKED_PAYMENTS_MAX;
use billing_types::{Addition, Command, InvoiceId, OwnOutcome, Reference};

use crate::ledger::record::{Context, InvoiceHandle};

/// Returns the invoice and the payment, if the command is a holder's report of a failed payment.
pub(crate) fn failed_payment_in(command: &Command) -> Option<(&InvoiceId, &Reference)> {
    let (Command::FinishOwnCharge(finish) | Command::EndOwnFunction(finish)) = command else {
        return None;
    };
    let OwnOutcome::Failed { payment, .. } = &finish.outcome else {
        return None;
    };
    Some((&finish.key.invoice, payment))
}

/// Adds the id to the invoice's failed ones. A full list forgets its oldest id.
pub(crate) fn keep_failed_id(cx: &Context, invoice: &mut InvoiceHandle, payment: &Reference) {
    let mut known = invoice.extension.failed_ids.iter().flatten();
    if !cx.has(Addition::FailedIds) || known.any(|id| id == payment) {
        return;
    }
    let ids = invoice
        .change()
        .extension
        .failed_ids
        .get_or_insert_default();
    if ids.len() >= TRACKED_PAYMENTS_MAX {
        ids.remove(0);
    }
    ids.push(payment.clone());
}
