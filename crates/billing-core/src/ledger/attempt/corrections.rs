//! The commands with which workers and operators intervene: postpone an invoice, retry it now, and
//! forget a lost provider object. Also what a withdrawal or a strike does to the attempts.
//! None opens an attempt that can charge, or ends one without evidence.

use crate::audit::AuditEvent;
use crate::command::{ForgetObject, PostponeInvoice, RequeueInvoice, RetryInvoice};
use crate::ids::{AttemptNumber, Evidence, FencingToken, Reference};
use crate::ledger::Ledger;
use crate::ledger::record::invoice_handle::InvoiceHandle;
use crate::ledger::record::state::{Attempt, Invoice, Phase, Proof};
use crate::limits::STRUCK_KEPT_MAX;
use crate::order::BeforeCustomer;
use crate::rejection::Rejection;
use crate::reply::{AttemptState, Reply};

impl Ledger {
    /// Ends the holder's lease without an attempt, stores the reason, and makes the invoice wait
    /// for `retry_in`. Refuses a stale token, and an invoice with an unresolved attempt.
    ///
    /// A charge request that waits for its attempt ends too. If only the application retries, the
    /// invoice then becomes FAILED.
    pub(crate) fn postpone(
        &mut self,
        invoice: &mut InvoiceHandle,
        postpone: &PostponeInvoice,
    ) -> Result<Reply, Rejection> {
        let id = &postpone.invoice;
        let now = self.scalars.now;
        self.check_token(invoice, postpone.token)?;
        Self::check_not_charged(invoice)?;
        let changed = invoice.change();
        changed.next_try = now.plus(postpone.retry_in.get());
        changed.end_hold();
        changed.notes_mut().reason = Some(postpone.reason.clone());
        let what = AuditEvent::Postponed {
            reason: postpone.reason.clone(),
        };
        self.append_audit(what, Some(id), postpone.token, None);
        self.end_lease_by_command(invoice);
        self.end_request(invoice);
        invoice.status_reply()
    }

    /// Ends the wait before the invoice's next attempt, unless the invoice is leased. Requeues a
    /// FAILED invoice, unless `only_waiting` is set. Refuses a PAID, CANCELLED or REVIEW invoice,
    /// and one with a pending own payment.
    ///
    /// The wait for the provider or for a customer attempt ends too, but `only_waiting` leaves a
    /// customer attempt alone. The invoice goes to REVIEW if only an operator can then resolve its
    /// attempt.
    pub(crate) fn retry(
        &mut self,
        invoice: &mut InvoiceHandle,
        retry: &RetryInvoice,
    ) -> Result<Reply, Rejection> {
        let id = &retry.invoice;
        let now = self.scalars.now;
        if !retry.only_waiting {
            invoice.check_nothing_pending()?;
        }
        match invoice.phase {
            Phase::Ready => {}
            Phase::Failed if retry.only_waiting => return invoice.status_reply(),
            Phase::Failed => {
                return self.requeue(
                    invoice,
                    &RequeueInvoice {
                        invoice: id.clone(),
                        reason: retry.reason.clone(),
                    },
                );
            }
            Phase::Paid | Phase::Review(_) | Phase::Cancelled => {
                Self::check_not_charged(invoice)?;
                return Err(Rejection::WrongStatus {
                    invoice: id.clone(),
                    status: invoice.status(),
                    wanted: "PENDING, IN_DOUBT, WAITING or FAILED".into(),
                });
            }
        }
        if invoice.has_customer_attempt() && retry.only_waiting {
            return invoice.status_reply(); // A new payer must not end the customer's payment.
        }
        if invoice.extension.before_customer.is_some() {
            // The retry follows once a worker has cancelled the customer's payment.
            invoice.change().extension.before_customer = Some(BeforeCustomer {
                was_failed: false,
                next_try: now,
            });
        }
        // Only an operator ends the hour after an undo.
        let ends_grace = !retry.only_waiting && invoice.extension.grace_until > Some(now);
        if ends_grace {
            invoice.change().extension.grace_until = None;
        }
        let waits = invoice.next_try > now || invoice.waiting_until.is_some() || ends_grace;
        if waits && invoice.lease.is_none() {
            let changed = invoice.change();
            changed.next_try = now;
            changed.waiting_until = None;
            changed.end_hold();
            let what = AuditEvent::RetriedNow {
                reason: retry.reason.clone(),
            };
            self.append_audit(what, Some(id), FencingToken::NONE, None);
            self.review_if_unanswered(invoice);
        }
        invoice.status_reply()
    }

    /// Returns a new, withdrawn attempt under which a worker cancels the invoice's provider object,
    /// or None if there is no such object. The customer could otherwise still complete the payment
    /// of an earlier attempt in the browser.
    pub(crate) fn new_withdrawal(&self, invoice: &Invoice) -> Result<Option<Attempt>, Rejection> {
        let last = invoice
            .attempts
            .iter()
            .rfind(|attempt| attempt.terms.is_some());
        let terms = invoice.last_terms();
        let unpaid =
            matches!(invoice.phase, Phase::Ready | Phase::Failed) && invoice.charges.is_empty();
        if terms.is_none() || !unpaid || invoice.uncancelled_object().is_none() {
            return Ok(None);
        }
        let mut extension = last
            .map(|attempt| attempt.extension.clone())
            .unwrap_or_default();
        extension.was_pending = None;
        Ok(Some(Attempt {
            number: invoice.next_number()?,
            state: AttemptState::Withdrawn,
            opened_by: FencingToken::NONE,
            token: FencingToken::NONE,
            taken_over: true,
            terms,
            not_after: self.scalars.now,
            not_after_wall: self.wall_earliest(),
            decline: None,
            proof: None,
            extension,
        }))
    }

    /// Marks the recorded provider object as cancelled, because an operator has found that it does
    /// not exist. Ends the unresolved attempt, if any. The next attempt creates a new object.
    ///
    /// Refused while a request may still succeed, because a wrong API key could hide an existing
    /// object. Also refused for another object than the recorded one, for one that was paid, and
    /// while the invoice is leased. If the invoice's cancellation has waited for this attempt, the
    /// invoice becomes CANCELLED.
    pub(crate) fn forget_object(
        &mut self,
        invoice: &mut InvoiceHandle,
        forget: &ForgetObject,
    ) -> Result<Reply, Rejection> {
        let id = &forget.invoice;
        let now = self.scalars.now;
        let recorded = invoice.object.as_ref();
        let Some(object) = recorded.filter(|recorded| recorded.id == forget.object) else {
            return Err(Rejection::OtherObject {
                invoice: id.clone(),
                presented: forget.object.clone(),
                recorded: recorded.map(|recorded| recorded.id.clone()),
            });
        };
        if object.cancelled {
            return invoice.status_reply();
        }
        if invoice.lease.is_some() {
            return Err(self.held_by_other(invoice));
        }
        let is_payable = invoice.has_balance() && invoice.payable_object().is_some();
        if let Some(charge) = invoice.charges.first().filter(|_| !is_payable) {
            return Err(Rejection::ChargeRecorded {
                invoice: id.clone(),
                reference: charge.reference.clone(),
            });
        }
        let unresolved = invoice.unresolved_attempt();
        let in_ms = invoice.may_charge_until().map_or(0, |at| now.ms_until(at));
        if in_ms > 0 {
            return Err(Rejection::TooEarly {
                invoice: id.clone(),
                in_ms,
            });
        }
        let number = unresolved.map(|attempt| attempt.number);
        let withdrawn = unresolved.is_some_and(|attempt| attempt.state == AttemptState::Withdrawn);
        let changed = invoice.change();
        changed.cancel_object();
        if let Some(attempt) = changed.unresolved_attempt_mut() {
            attempt.state = AttemptState::Cancelled;
            attempt.proof = Some(Proof::Person {
                at: now,
                evidence: forget.evidence.clone(),
            });
            changed.end_waits(now);
        }
        let what = AuditEvent::ObjectForgotten {
            object: forget.object.clone(),
            evidence: forget.evidence.clone(),
        };
        self.append_audit(what, Some(id), FencingToken::NONE, number);
        if invoice.has_balance() {
            self.decide_by_balance(invoice);
        } else if withdrawn {
            // The payment that was to be cancelled does not exist any more.
            let what = AuditEvent::InvoiceCancelled { reason: None };
            self.close_invoice(invoice, Phase::Cancelled, what);
        }
        self.after_attempt(invoice);
        invoice.status_reply()
    }
}

impl Invoice {
    /// Returns the number of the invoice's next attempt. Refuses if the numbers are used up.
    pub fn next_number(&self) -> Result<AttemptNumber, Rejection> {
        AttemptNumber::new(u64::from(self.number_last) + 1).map_err(|_| Rejection::AttemptsUsedUp {
            invoice: self.id.clone(),
        })
    }

    /// Voids a recorded payment, and marks the attempt and the provider object that made it as
    /// cancelled. Returns the attempt's number, or None if there is no such payment. Remembers the
    /// reference as struck. The caller updates the entries of the balance and the status.
    pub fn strike(&mut self, reference: &Reference, evidence: &Evidence) -> Option<AttemptNumber> {
        let number = self
            .charges
            .iter()
            .find(|charge| charge.reference == *reference)?
            .number;
        self.strike_from_own_attempt(reference, evidence);
        self.charges.retain(|charge| charge.reference != *reference);
        let made_another = self.charges.iter().any(|charge| charge.number == number);
        let attempt = self
            .attempts
            .iter_mut()
            .find(|attempt| attempt.number == number && !made_another);
        if let Some(attempt) = attempt {
            attempt.state = AttemptState::Cancelled;
            attempt.proof = Some(Proof::Struck {
                reference: reference.clone(),
                evidence: evidence.clone(),
            });
        }
        if let Some(object) = &mut self.object
            && object.id.as_str() == reference.as_str()
        {
            object.cancelled = true;
        }
        let struck = &mut self.notes_mut().struck;
        struck.push(reference.clone());
        if struck.len() > STRUCK_KEPT_MAX {
            struck.remove(0);
        }
        Some(number)
    }
}
