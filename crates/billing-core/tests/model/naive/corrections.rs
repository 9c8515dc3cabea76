//! Corrections by workers and operators.

use billing_core::*;

use super::balance::Change;
use super::refusals::*;
use super::{Attempt, Expected, FinalStatus, Invoice, LeaseEnd, Model, owed_otherwise};

impl Model {
    /// The invoice, or NotFound. An id counts as an invoice once it was submitted or a payment was
    /// reported for it.
    pub fn known(&self, id: &InvoiceId) -> Result<&Invoice, Vec<Rejection>> {
        let known = self.invoices.get(id);
        known
            .filter(|invoice| invoice.bill.is_some() || invoice.final_status.is_some())
            .ok_or_else(|| vec![not_found(id)])
    }

    pub fn held(&self, id: &InvoiceId, invoice: &Invoice) -> Option<Rejection> {
        let lease = invoice.lease.as_ref()?;
        Some(Rejection::HeldByOther {
            invoice: id.clone(),
            holder: self.sessions[&lease.session].holder.clone(),
            expires_in_ms: self.expires_in(lease),
        })
    }

    /// Like a submission, but replaces the recorded bill until the first attempt or entry.
    pub fn submit_or_correct(&mut self, submit: &SubmitInvoice) -> Expected {
        let Some(invoice) = self.invoices.get(&submit.invoice) else {
            return self.submit(submit);
        };
        let Some(recorded) = &invoice.bill else {
            return self.submit(submit);
        };
        let bill = Bill {
            invoice: submit.invoice.clone(),
            customer: submit.customer.clone(),
            amount: submit.amount,
            currency: submit.currency,
            // A submission without a due date keeps the recorded one.
            due_at: submit.due_at.unwrap_or(recorded.due_at),
            priority: submit.priority,
        };
        if invoice.highest > 0 || !invoice.entries.is_empty() || recorded.customer != bill.customer
        {
            let mut reasons = owed_otherwise(recorded, &bill);
            if recorded.due_at != bill.due_at {
                reasons.push(Rejection::SubmittedOtherwise {
                    invoice: submit.invoice.clone(),
                    field: "due_at".into(),
                    recorded: recorded.due_at.0.to_string().into(),
                    presented: bill.due_at.0.to_string().into(),
                });
            }
            refuse_for(reasons)?;
            return Ok(Reply::Submitted { unchanged: true });
        }
        let ranked = Bill {
            priority: recorded.priority,
            ..bill.clone()
        };
        // While the invoice is leased, another priority changes nothing.
        if *recorded == bill || (*recorded == ranked && invoice.lease.is_some()) {
            return Ok(Reply::Submitted { unchanged: true });
        }
        if let Some(held) = self.held(&submit.invoice, invoice) {
            return Err(vec![held]);
        }
        let invoice = self.invoices.get_mut(&submit.invoice).expect("looked up");
        invoice.bill = Some(bill);
        invoice.revision += 1;
        invoice.has_due_date |= submit.due_at.is_some();
        Ok(Reply::Corrected)
    }

    /// All reasons why the customer was or may be charged. A part payment is none.
    pub fn charge_reasons(&self, id: &InvoiceId, invoice: &Invoice) -> Vec<Rejection> {
        let mut reasons = Vec::new();
        if let Some(attempt) = invoice.live() {
            reasons.push(Rejection::AttemptOpen {
                invoice: id.clone(),
                number: attempt.number,
            });
        }
        if let Some(payment) = invoice.charges.first()
            && (invoice.is_in_review() || invoice.final_status == Some(FinalStatus::Paid))
        {
            reasons.push(charge_recorded(id, payment));
        }
        if invoice.final_status == Some(FinalStatus::Paid) {
            reasons.push(already_paid(id, invoice));
        }
        reasons
    }

    /// Only for the holder, and only without an open attempt. Does not count as an attempt.
    pub fn postpone(&mut self, postpone: &PostponeInvoice) -> Expected {
        let id = &postpone.invoice;
        let mut reasons = self.token_reasons(id, postpone.token);
        match self.known(id) {
            Ok(invoice) => reasons.extend(self.charge_reasons(id, invoice)),
            Err(unknown) => reasons.extend(unknown),
        }
        refuse_for(reasons)?;
        let until = self.now + postpone.retry_in.get();
        let invoice = self.invoices.get_mut(id).expect("leased");
        invoice.next_try = until;
        invoice.reason = Some(postpone.reason.clone());
        self.end_lease(id, LeaseEnd::Ended);
        self.status_reply(id)
    }

    /// Ends the wait, and requeues a FAILED invoice. Changes nothing while the invoice is leased.
    pub fn retry(&mut self, retry: &RetryInvoice) -> Expected {
        let id = &retry.invoice;
        let invoice = self.known(id)?;
        match &invoice.final_status {
            Some(FinalStatus::Failed) if retry.only_waiting => return self.status_reply(id),
            Some(FinalStatus::Failed) => {
                return self.requeue(&RequeueInvoice {
                    invoice: id.clone(),
                    reason: retry.reason.clone(),
                });
            }
            Some(_) => {
                let mut reasons = self.charge_reasons(id, invoice);
                reasons.push(self.wrong_status(id, invoice));
                return Err(reasons);
            }
            None => {}
        }
        let invoice = self.invoices.get_mut(id).expect("looked up");
        if invoice.has_customer_attempt() && retry.only_waiting {
            return self.status_reply(id);
        }
        if let Some(before) = &mut invoice.before_customer {
            // The retry follows the customer's attempt.
            before.was_failed = false;
            before.next_try = 0;
        }
        if invoice.lease.is_none() {
            invoice.next_try = 0;
            invoice.pending_until = 0;
            self.freed.insert(id.clone());
        }
        self.status_reply(id)
    }

    /// Cancels the invoice. If an attempt is open, its key is not sent again, and the invoice is
    /// cancelled when the attempt has ended.
    pub fn withdraw_invoice(&mut self, withdraw: &CancelInvoice) -> Expected {
        let id = &withdraw.invoice;
        let Some(attempt) = self
            .invoices
            .get(id)
            .filter(|invoice| invoice.final_status.is_none())
            .and_then(Invoice::live)
        else {
            return self.withdraw_unattempted(withdraw);
        };
        match attempt.state {
            AttemptState::Closing => return Err(vec![self.closing(id, attempt)]),
            AttemptState::Withdrawn if self.invoices[id].is_cancelled() => {
                return self.status_reply(id);
            }
            _ => {}
        }
        let now = self.now;
        let invoice = self.invoices.get_mut(id).expect("looked up");
        invoice.live_mut().expect("it is open").state = AttemptState::Withdrawn;
        invoice.give_up_rest(self.release, self.wall_low);
        invoice.end_waits(now);
        self.changed(id)
    }

    /// The customer can still pay through the object of a declined attempt, so a worker must cancel
    /// it at the provider.
    fn withdraw_unattempted(&mut self, withdraw: &CancelInvoice) -> Expected {
        let id = &withdraw.invoice;
        let now = self.now;
        let now_wall = self.wall_low;
        let Some(invoice) = self.invoices.get_mut(id) else {
            return self.cancel(withdraw);
        };
        let unpaid = matches!(invoice.final_status, None | Some(FinalStatus::Failed))
            && invoice.live().is_none()
            && invoice.charges.is_empty()
            && invoice.bill.is_some();
        let Some(last) = invoice
            .last_begun()
            .cloned()
            .filter(|_| unpaid && invoice.standing_object().is_some())
        else {
            return self.cancel(withdraw);
        };
        refuse_for(attempts_used_up(id, invoice).into_iter().collect())?;
        let number = invoice.next_number();
        // It stands for the payment that the last attempt has prepared.
        invoice.add_attempt(Attempt {
            state: AttemptState::Withdrawn,
            not_after: now,
            not_after_wall: now_wall,
            taken_over: true,
            terms: last.terms,
            amount: last.amount,
            by_customer: last.by_customer,
            late_decline: last.late_decline,
            ..Attempt::reported(number)
        });
        invoice.final_status = None;
        invoice.give_up_rest(self.release, now_wall);
        invoice.end_waits(now);
        self.changed(id)
    }

    /// Refused while a request through the object may still succeed.
    pub fn forget_object(&mut self, forget: &ForgetObject) -> Expected {
        let id = &forget.invoice;
        let invoice = self.known(id)?;
        let mut reasons: Vec<_> = other_object(id, invoice, &forget.object)
            .into_iter()
            .collect();
        if reasons.is_empty() && invoice.standing_object().is_none() {
            return self.status_reply(id); // A repeat.
        }
        reasons.extend(self.held(id, invoice));
        // From release 3 on, a part payment does not keep the object that was to pay the rest.
        if let Some(payment) = invoice.charges.first()
            && (self.release < 3 || invoice.payable_object().is_none())
        {
            reasons.push(charge_recorded(id, payment));
        }
        reasons.extend(self.too_early(id, invoice));
        refuse_for(reasons)?;
        let now = self.now;
        let invoice = self.invoices.get_mut(id).expect("looked up");
        let withdrawn = invoice.is_withdrawn();
        invoice.object.as_mut().expect("recorded").cancelled = true;
        if let Some(attempt) = invoice.live_mut() {
            attempt.state = AttemptState::Cancelled;
            invoice.end_waits(now);
        }
        if invoice.has_balance {
            self.follow_balance(id, Change::Other);
        } else if withdrawn {
            invoice.cancelled();
        }
        self.after_customer_attempt(id);
        self.changed(id)
    }
}

impl Invoice {
    pub fn is_withdrawn(&self) -> bool {
        let live = self.live();
        live.is_some_and(|attempt| attempt.state == AttemptState::Withdrawn)
    }

    /// Removes a payment, and ends the attempt and the object that made it.
    pub fn strike_payment(&mut self, reference: &Reference) {
        self.struck.push(reference.clone());
        self.charges.retain(|known| *known != *reference);
        let report = self.reports.remove(reference);
        let number = report.expect("it was reported").number;
        let others = self.reports.values().any(|other| other.number == number);
        let mut attempts = self.attempts.iter_mut();
        if let Some(attempt) = attempts.find(|attempt| attempt.number == number && !others) {
            attempt.state = AttemptState::Cancelled;
        }
        if let Some(object) = &mut self.object {
            object.cancelled |= object.id.as_str() == reference.as_str();
        }
    }

    /// Forgets a struck payment, so that it can be recorded again.
    pub fn unstrike(&mut self, reference: &Reference) {
        self.entries
            .retain(|entry| entry.id != *reference || !entry.struck);
        self.struck.retain(|struck| struck != reference);
    }

    /// Marks the invoice as paid, and clears the reason why it was not.
    pub fn paid(&mut self) {
        self.final_status = Some(FinalStatus::Paid);
        self.reason = None;
    }

    pub fn cancelled(&mut self) {
        self.final_status = Some(FinalStatus::Cancelled);
        self.was_cancelled = true;
    }
}
