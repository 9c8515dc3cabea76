//! Ties a reported or struck payment to the attempt and the provider object that have made it, and
//! marks the objects that workers must cancel. Decides nothing about the balance.

use billing_leases::{Attempt, Proof};
use billing_types::limits::STRUCK_KEPT_MAX;
use billing_types::{
    Addition, AmountMinor, AttemptNumber, Evidence, FencingToken, Reference, rule,
};

use crate::ledger::record::{Charge, Context, Invoice, InvoiceHandle};

/// The attempt under whose key a payment is reported.
#[derive(Clone, Copy)]
pub(crate) struct ReportedAttempt {
    pub number: AttemptNumber,
    pub token: FencingToken,
    /// The report claims to be the outcome of that attempt, as SettleCharge does. A payment that
    /// does not fit the attempt is then in question.
    pub as_outcome: bool,
}

impl ReportedAttempt {
    /// The attempt that an operator has resolved as charged.
    pub fn resolved(number: AttemptNumber) -> Self {
        Self {
            number,
            token: FencingToken::NONE,
            as_outcome: true,
        }
    }
}

/// The unresolved attempt that has made this payment. After a restore, a payment through another
/// object can have the same key.
pub(crate) fn attempt_paid_by(
    invoice: &Invoice,
    id: &Reference,
    keyed: Option<ReportedAttempt>,
) -> Option<AttemptNumber> {
    let unresolved = invoice.unresolved_attempt()?.number;
    let object = invoice.uncancelled_object();
    let by_key = |keyed: ReportedAttempt| {
        keyed.number == unresolved && (keyed.as_outcome || object.is_none())
    };
    ((object.is_some() && invoice.is_object(id)) || keyed.is_some_and(by_key)).then_some(unresolved)
}

pub(crate) fn is_held_by(invoice: &Invoice, keyed: Option<ReportedAttempt>) -> bool {
    keyed.is_some_and(|keyed| {
        keyed.token != FencingToken::NONE && keyed.token == invoice.lease_token()
    })
}

/// Asks the workers to cancel the invoice's provider object, if it can still be paid.
pub(crate) fn close_object(cx: &Context, invoice: &mut InvoiceHandle) {
    if cx.has(Addition::ClosingObjects)
        && rule!(ClosedInvoiceClosesObject)
        && let Some(object) = invoice.payable_object()
    {
        invoice.change().extension.object_to_close = Some(object.id.clone());
    }
}

/// Voids a recorded payment, and marks the attempt and the provider object that made it as
/// cancelled. Returns the attempt's number, or None if there is no such payment. Remembers the
/// reference as struck. The caller updates the entries of the balance and the status.
pub(crate) fn strike_charge(
    invoice: &mut Invoice,
    reference: &Reference,
    evidence: &Evidence,
) -> Option<AttemptNumber> {
    let number = invoice
        .charges
        .iter()
        .find(|charge| charge.reference == *reference)?
        .number;
    strike_from_own_attempt(invoice, reference, evidence);
    invoice
        .charges
        .retain(|charge| charge.reference != *reference);
    let made_another = invoice.charges.iter().any(|charge| charge.number == number);
    if !made_another {
        invoice.slot.strike(number, reference, evidence);
    }
    if let Some(object) = &mut invoice.object
        && object.id.as_str() == reference.as_str()
    {
        object.cancelled = true;
    }
    let struck = &mut invoice.notes_mut().struck;
    struck.push(reference.clone());
    if struck.len() > STRUCK_KEPT_MAX {
        struck.remove(0);
    }
    Some(number)
}

/// Ends the own attempt whose only payment is about to be struck, also if that payment has
/// another number.
fn strike_from_own_attempt(invoice: &mut Invoice, reference: &Reference, evidence: &Evidence) {
    let Some(attempt) = invoice.attempts().find(|attempt| {
        attempt.own().is_some() && invoice.payment_of_attempt(attempt.number) == Some(reference)
    }) else {
        return;
    };
    let is_another =
        |charge: &Charge| charge.number == attempt.number && charge.reference != *reference;
    if !invoice.charges.iter().any(is_another) {
        invoice.slot.strike(attempt.number, reference, evidence);
    }
}

/// Reverses [`strike_from_own_attempt`] for a payment that counts again.
pub(crate) fn return_to_own_attempt(invoice: &mut Invoice, payment: &Reference) {
    let has_lost_it = |attempt: &&Attempt| {
        attempt.own().is_some()
            && matches!(&attempt.proof, Some(Proof::Struck { reference, .. }) if reference == payment)
    };
    if let Some(attempt) = invoice.attempts().find(has_lost_it) {
        invoice.slot.settle(attempt.number, payment);
    }
}

/// Writes `amount` into the attempts that have none, and so stand for the invoice's amount. An
/// attempt for 80 must stay at 80 when the debt becomes 85.
pub(crate) fn pin_amounts(invoice: &mut Invoice, amount: AmountMinor) {
    for extension in invoice
        .slot
        .extensions_mut(|attempt| attempt.terms.is_some())
    {
        extension.amount.get_or_insert(amount);
    }
}
