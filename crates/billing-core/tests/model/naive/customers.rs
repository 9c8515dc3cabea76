//! Attempts in which the customer confirms the payment, and no worker does. From release 3 on.

use billing_core::*;

use super::refusals::*;
use super::{BeforeCustomerAttempt, Expected, FinalStatus, Invoice, Model};

const DAY_MS: u64 = 86_400_000;

impl Model {
    /// Opens an attempt without a lease, or gives the open one more time.
    pub fn open_customer_attempt(&mut self, open: &OpenCustomerAttempt) -> Expected {
        let id = &open.invoice;
        refuse_for(self.customer_attempt_reasons(id, self.known(id)?, &open.terms))?;
        let now = self.now;
        if self.invoices[id].live().is_none() {
            self.open_new_attempt(id, FencingToken::NONE, &open.terms);
            let invoice = self.invoice_mut(id);
            invoice.live_mut().expect("just opened").by_customer = true;
            invoice.before_customer = Some(BeforeCustomerAttempt {
                was_failed: invoice.final_status == Some(FinalStatus::Failed),
                next_try: invoice.next_try,
            });
            invoice.final_status = None;
        }
        let invoice = self.invoice_mut(id);
        invoice.next_try = now;
        invoice.pending_until = invoice.pending_until.max(now + limits::CUSTOMER_ATTEMPT_MS);
        self.status_reply(id)
    }

    /// All reasons why the customer cannot pay now.
    fn customer_attempt_reasons(
        &self,
        id: &InvoiceId,
        invoice: &Invoice,
        terms: &Terms,
    ) -> Vec<Rejection> {
        let mut reasons = self.stopped_reasons(terms);
        if !is_for_customer(terms) {
            reasons.push(invalid_field());
        }
        if invoice.due() == 0 || !matches!(invoice.final_status, None | Some(FinalStatus::Failed)) {
            reasons.push(self.wrong_status(id, invoice));
        }
        if !self.allows_mode(&terms.provider, terms.live) {
            reasons.push(wrong_terms(id, "mode"));
        }
        if let Some(object) = invoice.standing_object() {
            reasons.extend(other_account(id, &object.terms, terms));
        }
        reasons.extend(self.held(id, invoice));
        if let Some(attempt) = invoice.live() {
            let recorded = attempt.terms.as_ref().expect("opened with terms");
            let goes_on = attempt.by_customer
                && attempt.state == AttemptState::Open
                && other_account(id, recorded, terms).is_empty();
            if !goes_on {
                reasons.push(Rejection::AttemptOpen {
                    invoice: id.clone(),
                    number: attempt.number,
                });
            }
            return reasons;
        }
        if invoice.has_object_to_close() {
            reasons.push(Rejection::NotDue {
                invoice: id.clone(),
                due_in_ms: CLOSING_OBJECT_MS,
            });
        }
        let cancelled_today = invoice.attempts.iter().filter(|attempt| {
            let valid_for = attempt.terms.as_ref().map_or(0, |own| own.valid_for.get());
            let is_of_today = attempt.not_after + DAY_MS > self.now + valid_for;
            attempt.by_customer && attempt.ended_with_object && is_of_today
        });
        if cancelled_today.count() >= limits::CUSTOMER_ATTEMPTS_A_DAY_MAX {
            let invoice = id.clone();
            reasons.push(Rejection::AttemptsUsedUp { invoice });
        }
        reasons.extend(attempts_used_up(id, invoice));
        reasons
    }

    /// Brings back the earlier status and wait once the customer's attempt has ended.
    pub fn after_customer_attempt(&mut self, id: &InvoiceId) {
        let invoice = self.invoice_mut(id);
        if invoice.live().is_some() {
            return;
        }
        let Some(before) = invoice.before_customer.take() else {
            return;
        };
        invoice.next_try = before.next_try;
        if before.was_failed && invoice.final_status.is_none() {
            self.count("FAILED returns after a customer attempt");
            self.close(id, FinalStatus::Failed);
        }
    }
}

impl Invoice {
    pub fn has_customer_attempt(&self) -> bool {
        self.live().is_some_and(|attempt| attempt.by_customer)
    }

    /// Whether the customer can still pay in the unresolved attempt. No decline, look-up or
    /// operator ends the attempt then.
    pub fn customer_can_pay(&self) -> bool {
        self.has_customer_attempt() && self.payable_object().is_some()
    }
}
