//! Ties a reported payment to the attempt and the provider object that have made it, and marks the
//! objects that workers must cancel. Decides nothing about the balance.

use billing_leases::Attempt;

use super::settle::check_key;
use crate::command::RecordEntry;
use crate::debt::StopReason;
use crate::entry::EntryKind;
use crate::ids::{AmountMinor, AttemptNumber, FencingToken, Reference};
use crate::ledger::legacy::Addition;
use crate::ledger::record::context::Context;
use crate::ledger::record::invoice_handle::InvoiceHandle;
use crate::ledger::record::state::{Invoice, ProviderObject};
use crate::rejection::{Rejection, invalid};
use crate::reply::AttemptState;
use crate::rule;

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

/// Refuses a wrong key, and a test payment on a live ledger.
pub(crate) fn check_entry(
    cx: &Context,
    known: Option<&Invoice>,
    record: &RecordEntry,
) -> Result<(), Rejection> {
    let id = &record.invoice;
    let is_payment = record.kind == EntryKind::Payment;
    match &record.key {
        Some(_) if !is_payment => {
            return Err(invalid("idempotency_key", "empty, except for a payment"));
        }
        Some(key) => check_key(cx, id, key)?,
        None => {}
    }
    if record.test && is_payment && cx.extension.live.is_some() {
        // A rehearsal on a copy of this ledger has the same keys.
        let attempt = record
            .key
            .as_ref()
            .and_then(|key| known?.attempt(key.number));
        if attempt
            .and_then(|attempt| attempt.terms.as_ref())
            .is_none_or(|terms| terms.live)
        {
            return Err(invalid("test", "false: this ledger charges real money"));
        }
    }
    Ok(())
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

impl Invoice {
    /// The unresolved attempt that has made this payment. After a restore, a payment through another
    /// object can have the same key.
    pub(crate) fn attempt_paid_by(
        &self,
        id: &Reference,
        keyed: Option<ReportedAttempt>,
    ) -> Option<AttemptNumber> {
        let unresolved = self.unresolved_attempt()?.number;
        let object = self.uncancelled_object();
        let by_key = |keyed: ReportedAttempt| {
            keyed.number == unresolved && (keyed.as_outcome || object.is_none())
        };
        ((object.is_some() && self.is_object(id)) || keyed.is_some_and(by_key))
            .then_some(unresolved)
    }

    pub(crate) fn is_held_by(&self, keyed: Option<ReportedAttempt>) -> bool {
        keyed.is_some_and(|keyed| {
            keyed.token != FencingToken::NONE && keyed.token == self.lease_token()
        })
    }

    pub(crate) fn has_withdrawn_attempt(&self) -> bool {
        let attempt = self.unresolved_attempt();
        attempt.is_some_and(|attempt| attempt.state == AttemptState::Withdrawn)
    }

    pub(crate) fn amount_of_attempt(&self, attempt: &Attempt) -> Option<AmountMinor> {
        let invoiced = self.submission.as_ref().map(|submission| submission.amount);
        attempt.extension.amount.or(invoiced)
    }

    /// Whether this payment was made through the recorded object.
    pub(crate) fn is_object(&self, payment: &Reference) -> bool {
        let object = self.object.as_ref();
        object.is_some_and(|object| object.id.as_str() == payment.as_str())
    }

    /// The recorded object, if it can still be paid.
    pub(crate) fn payable_object(&self) -> Option<&ProviderObject> {
        let is_paid = self
            .charges
            .iter()
            .any(|charge| self.is_object(&charge.reference));
        self.uncancelled_object().filter(|_| !is_paid)
    }

    /// The object that a worker must cancel before the invoice is charged again or archived.
    pub(crate) fn object_to_close(&self) -> Option<&ProviderObject> {
        let marked = self.extension.object_to_close.as_ref()?;
        self.payable_object().filter(|object| object.id == *marked)
    }

    /// Forgets that a payment from before a restore was running.
    pub(crate) fn end_hold(&mut self) {
        self.extension
            .stop_reason
            .take_if(|reason| *reason == StopReason::PaymentRunning);
    }
}
