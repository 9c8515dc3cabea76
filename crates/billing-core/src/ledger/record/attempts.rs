//! Reads and updates an invoice's attempts, its provider object and its recorded payments.

use billing_leases::Attempt;
use billing_types::limits::LOST_ATTEMPTS_MAX;
use billing_types::{
    AmountMinor, AttemptNumber, AttemptState, FencingToken, Reference, Rejection, StopReason, rule,
};

use super::state::{Invoice, ProviderObject};

impl Invoice {
    /// Returns the attempts, the oldest first.
    pub(crate) fn attempts(&self) -> std::slice::Iter<'_, Attempt> {
        self.slot.attempts().iter()
    }

    /// Returns the newest attempt that a client has begun. An outside payment has a number, and no
    /// terms.
    pub(crate) fn newest_begun_attempt(&self) -> Option<&Attempt> {
        self.attempts().rfind(|attempt| attempt.terms.is_some())
    }

    /// Builds the refusal of a command that this recorded payment rules out.
    pub(crate) fn charge_recorded(&self, payment: &Reference) -> Rejection {
        Rejection::ChargeRecorded {
            invoice: self.id.clone(),
            reference: payment.clone(),
        }
    }

    /// Returns the number of the invoice's next attempt. Refuses if the numbers are used up.
    pub(crate) fn next_number(&self) -> Result<AttemptNumber, Rejection> {
        self.slot.next_number(&self.id)
    }

    pub(crate) fn has_withdrawn_attempt(&self) -> bool {
        let attempt = self.unresolved_attempt();
        attempt.is_some_and(|attempt| attempt.state == AttemptState::Withdrawn)
    }

    pub(crate) fn amount_of_attempt(&self, attempt: &Attempt) -> Option<AmountMinor> {
        let invoiced = self.stated_amount();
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

    /// Marks the recorded provider object as one that can never succeed.
    ///
    /// # Panics
    /// If no object is recorded. The rule must have checked that.
    pub(crate) fn cancel_object(&mut self) {
        let object = self.object.as_mut();
        object.expect("the rule has found the object").cancelled = true;
    }

    /// Whether this payment was recorded before, even if it was struck since.
    pub(crate) fn has_charge(&self, reference: &Reference) -> bool {
        self.charges
            .iter()
            .any(|charge| charge.reference == *reference)
            || self.struck(reference)
    }

    /// Whether this payment was struck, which means voided.
    pub(crate) fn struck(&self, reference: &Reference) -> bool {
        let notes = self.notes.as_ref();
        notes.is_some_and(|notes| notes.struck.contains(reference))
    }

    /// Refuses every fencing token but that of the current lease.
    pub(crate) fn check_token(&self, token: FencingToken) -> Result<(), Rejection> {
        self.slot.check_token(&self.id, token)
    }

    /// Whether look-ups have ended so many attempts in a row that a person must search the
    /// provider. The customer may have paid each of them, so no attempt begins before that person's
    /// answer.
    pub(crate) fn asks_about_look_up(&self) -> bool {
        self.extension.lost_attempts >= Some(LOST_ATTEMPTS_MAX) && rule!(LostAttemptsAreLimited)
    }

    /// Restarts the count of lost attempts, unless the ledger already asks about them.
    pub(crate) fn forget_lost_attempts(&mut self) {
        if !self.asks_about_look_up() {
            self.extension.lost_attempts = None;
        }
    }
}
