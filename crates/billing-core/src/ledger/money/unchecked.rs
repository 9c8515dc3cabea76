//! Remembers which audit records have own payments whose ids the leader has not checked. `apply`
//! compares no ids itself, because it reads no archive.

use billing_types::{Addition, AuditEvent, Evidence, Reference, Reply};

use crate::ledger::record::{Context, Invoice};
use crate::payment_check::UncheckedPayments;

/// Notes that the newest audit record has a payment of this invoice, if that has own charges.
pub(crate) fn note_unchecked_payment(cx: &mut Context, invoice: &Invoice) {
    if invoice.has_own_charges() && cx.has(Addition::OwnPayments) {
        note_unchecked_from(cx, cx.audit.last_index());
    }
}

/// Notes that the audit records from the index `first` on have an own payment.
pub(crate) fn note_unchecked_from(cx: &mut Context, first: u64) {
    let last = cx.audit.last_index();
    let first = cx
        .extension
        .unchecked_payments
        .map_or(first, |known| known.first);
    cx.extension.unchecked_payments = Some(UncheckedPayments { first, last });
}

/// Audits that a report has named the provider's id of the payment with this `entry`, so that
/// the leader checks that id. Older workers cannot read a new kind of record, so it is a
/// correction to the same amount.
pub(super) fn audit_named_payment(cx: &mut Context, invoice: &Invoice, entry: &Reference) {
    let charge = invoice
        .charges
        .iter()
        .find(|charge| charge.reference == *entry);
    if let Some(charge) = charge.filter(|_| cx.has(Addition::OwnPayments))
        && let Some(amount) = charge.amount
    {
        let named = invoice.provider_id_of(entry);
        let what = AuditEvent::EntryCorrected {
            id: entry.clone(),
            amount,
            currency: charge.currency.or(invoice.currency()),
            reason: Evidence::new(&format!("the provider's id is {named}")).ok(),
        };
        cx.audit_invoice(&invoice.id, what);
        note_unchecked_payment(cx, invoice);
    }
}

/// Records that the leader has checked the payments up to the audit record with this index.
pub(crate) fn note_payments_checked(cx: &mut Context, index: u64) -> Reply {
    let left = cx
        .extension
        .unchecked_payments
        .filter(|known| known.last > index);
    cx.extension.unchecked_payments = left.map(|known| UncheckedPayments {
        first: known.first.max(index + 1),
        ..known
    });
    Reply::Done
}
