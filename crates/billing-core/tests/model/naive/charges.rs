//! Charge attempts, their outcomes, and what each outcome proves.

use std::sync::Arc;

use billing_core::*;

use super::leases::backoff;
use super::refusals::*;
use super::{Attempt, End, Expected, Invoice, Model, Object, Report, Rest, Told};

impl Model {
    /// The status after the command, before the next waiter gets the lease.
    pub fn status_after(&mut self, id: &InvoiceId) -> InvoiceStatus {
        self.review_unanswered(id);
        let invoice = self.invoices.get(id);
        invoice.map_or(InvoiceStatus::Pending, |invoice| self.status(invoice))
    }

    pub fn status_reply(&mut self, id: &InvoiceId) -> Expected {
        let status = self.status_after(id);
        Ok(Reply::Status { status })
    }

    /// Answers a command after which the waiters of the invoice must be served.
    pub fn changed(&mut self, id: &InvoiceId) -> Expected {
        self.freed.insert(id.clone());
        self.status_reply(id)
    }

    /// Answers a command after which the invoice cannot be leased, so that its lease ends.
    pub fn closed(&mut self, id: &InvoiceId) -> Expected {
        if self.invoices[id].lease.is_some() {
            self.end_lease(id, End::Ended);
        }
        self.changed(id)
    }

    pub fn wrong_status(&self, id: &InvoiceId, invoice: &Invoice) -> Rejection {
        Rejection::WrongStatus {
            invoice: id.clone(),
            status: self.status(invoice),
            wanted: "".into(),
        }
    }

    /// The refusals that CancelInvoice and RequeueInvoice share in every status.
    fn closing_reasons(&self, id: &InvoiceId) -> Vec<Rejection> {
        let Some(invoice) = self.invoices.get(id) else {
            return vec![not_found(id)];
        };
        let mut reasons = self.charge_reasons(id, invoice);
        if invoice.bill.is_none() {
            reasons.extend([not_submitted(id), not_found(id)]);
        }
        reasons
    }

    pub fn cancel(&mut self, cancel: &CancelInvoice) -> Expected {
        let id = &cancel.invoice;
        let mut reasons = self.closing_reasons(id);
        if let Some(invoice) = self.invoices.get(id) {
            match &invoice.rest {
                Some(Rest::Cancelled) => return self.status_reply(id),
                Some(Rest::Review(_)) if !reasons.is_empty() => {
                    reasons.push(self.wrong_status(id, invoice))
                }
                Some(Rest::Paid | Rest::Failed | Rest::Review(_)) | None => {}
            }
        }
        refuse_for(reasons)?;
        self.invoices.get_mut(id).expect("looked up").cancelled();
        self.closed(id)
    }

    pub fn requeue(&mut self, requeue: &RequeueInvoice) -> Expected {
        let id = &requeue.invoice;
        let mut reasons = self.closing_reasons(id);
        if let Some(invoice) = self.invoices.get(id)
            && invoice.rest.is_none()
        {
            reasons.push(self.wrong_status(id, invoice));
        }
        refuse_for(reasons)?;
        let invoice = self.invoices.get_mut(id).expect("looked up");
        invoice.rest = None;
        invoice.was_cancelled = false;
        invoice.tries = 0;
        invoice.doubts = 0;
        invoice.next_try = 0;
        invoice.pending_until = 0;
        self.changed(id)
    }

    pub fn begin(&mut self, begin: &BeginCharge) -> Expected {
        let id = &begin.invoice;
        let terms = &begin.terms;
        let mut reasons = self.token_reasons(id, begin.token);
        if !self.charges_allowed {
            reasons.push(Rejection::ChargesNotAllowed);
        }
        if let Some((provider, reason)) = self.charges_paused.clone() {
            reasons.push(Rejection::ProviderPaused { provider, reason });
        }
        if let Some(reason) = self.paused.get(&terms.provider).cloned() {
            let provider = terms.provider.clone();
            reasons.push(Rejection::ProviderPaused { provider, reason });
        }
        let Some(invoice) = self.invoices.get(id) else {
            reasons.push(not_found(id));
            return Err(reasons);
        };
        if invoice.bill.is_none() {
            reasons.push(not_submitted(id));
        }
        match &invoice.rest {
            Some(Rest::Paid) => reasons.push(already_paid(id, invoice)),
            Some(_) => reasons.push(self.wrong_status(id, invoice)),
            None => {}
        }
        let mut due_in_ms = invoice.next_try.saturating_sub(self.now);
        if let Some(bill) = invoice.bill.as_ref().filter(|_| invoice.live().is_none()) {
            due_in_ms = due_in_ms.max(bill.due_at.0.saturating_sub(self.wall_low));
        }
        let apart_ms = self.wall_high - self.wall_low;
        if invoice.live().is_none() && apart_ms >= terms.valid_for.get() {
            reasons.push(Rejection::ClocksDisagree { apart_ms });
        }
        if due_in_ms > 0 {
            reasons.push(Rejection::NotDue {
                invoice: id.clone(),
                due_in_ms,
            });
        }
        match invoice.live() {
            Some(attempt) if attempt.state != AttemptState::Open => {
                reasons.push(self.closing(id, attempt))
            }
            Some(attempt) => {
                let recorded = attempt.terms.as_ref().expect("opened with terms");
                if recorded.fingerprint != terms.fingerprint {
                    reasons.push(wrong_terms(id, "fingerprint"));
                }
                reasons.extend(other_account(id, recorded, terms));
            }
            None => {
                if let Some(object) = invoice.standing_object() {
                    reasons.extend(other_account(id, &object.terms, terms));
                }
                reasons.extend(attempts_used_up(id, invoice));
            }
        }
        refuse_for(reasons)?;

        let (now, wall) = (self.now, self.wall_low);
        let invoice = self.invoices.get_mut(id).expect("looked up");
        match invoice.live_mut() {
            Some(attempt) => {
                attempt.taken_over = true;
                attempt.token = begin.token;
            }
            None => {
                invoice.doubts = 0;
                invoice.pending_until = 0;
                let number = invoice.next_number();
                invoice.attempts.push(Attempt {
                    token: begin.token,
                    opened_by: begin.token,
                    state: AttemptState::Open,
                    not_after: now + terms.valid_for.get(),
                    not_after_wall: wall + terms.valid_for.get(),
                    terms: Some(Arc::new(Terms {
                        sticky: terms.sticky && now >= self.old_keys_until,
                        ..Terms::clone(terms)
                    })),
                    ..Attempt::reported(number)
                });
            }
        }
        let attempt = self.open_attempt(id, &self.invoices[id]).expect("open");
        Ok(Reply::Begun(Box::new(attempt)))
    }

    pub fn closing(&self, id: &InvoiceId, attempt: &Attempt) -> Rejection {
        Rejection::Closing {
            invoice: id.clone(),
            number: attempt.number,
            look_up_in_ms: self.look_up_in(attempt),
        }
    }

    pub fn attach(&mut self, attach: &AttachProviderObject) -> Expected {
        let id = &attach.invoice;
        let mut reasons = self.token_reasons(id, attach.token);
        if let Some(attempt) = self.invoices.get(id).and_then(|invoice| invoice.live())
            && attempt.state != AttemptState::Open
            && self.invoices[id].standing_object().is_none()
        {
            reasons.push(self.closing(id, attempt)); // Its key is not sent any more.
        }
        let Some(invoice) = self.invoices.get_mut(id) else {
            reasons.push(not_found(id));
            return Err(reasons);
        };
        if invoice.live().is_none() {
            reasons.push(no_open_attempt(id));
        }
        if invoice.rest == Some(Rest::Paid) {
            reasons.push(already_paid(id, invoice));
        }
        let known = invoice.object.as_ref();
        if known.is_some_and(|known| known.cancelled && known.id == attach.object) {
            reasons.push(invalid()); // A cancelled object cannot be attached again.
        }
        refuse_for(reasons)?;
        if invoice.standing_object().is_none() {
            let terms = invoice.live().and_then(|attempt| attempt.terms.clone());
            invoice.object = Some(Object {
                id: attach.object.clone(),
                cancelled: false,
                terms: terms.expect("opened with terms"),
            });
        }
        let object = invoice.standing_object().expect("attached").id.clone();
        Ok(Reply::Attached { object })
    }

    pub fn settle(&mut self, settle: &SettleCharge, told: &Told) -> Expected {
        let expected = self.settle_once(settle);
        let Some(invoice) = self.invoices.get_mut(&settle.invoice) else {
            return expected;
        };
        if expected.is_ok() {
            invoice.settled.push(settle.clone());
        } else if told.is_ok() && invoice.settled.contains(settle) {
            return self.status_reply(&settle.invoice);
        }
        expected
    }

    /// Why this key was not issued for this invoice.
    fn key_reasons(&self, id: &InvoiceId, key: &IdempotencyKey) -> Vec<Rejection> {
        let mut reasons = Vec::new();
        let ledger_id = self.ledger_id.clone().expect("bootstrapped");
        if key.ledger != ledger_id {
            reasons.push(Rejection::ForeignKey {
                presented: key.clone(),
                ledger_id,
            });
        }
        if key.invoice != *id {
            reasons.extend([wrong_key(id, key), invalid()]);
        }
        reasons
    }

    fn settle_once(&mut self, settle: &SettleCharge) -> Expected {
        let id = &settle.invoice;
        let mut reasons = self.key_reasons(id, &settle.key);
        match &settle.outcome {
            Outcome::Charged(charged) | Outcome::LookedUp(Some(charged)) => {
                refuse_for(reasons)?;
                return self.charged(id, settle.key.number, charged, settle.token);
            }
            Outcome::Cancelled { object } => return self.cancelled(settle, object, reasons),
            _ => reasons.extend(self.not_about_the_live_attempt(settle)),
        }
        refuse_for(reasons)?;
        match &settle.outcome {
            Outcome::Declined {
                code,
                retryable,
                finality,
            } => self.declined(settle, code, *retryable, *finality),
            Outcome::NotCharged(ended) => self.not_charged(settle, ended),
            Outcome::LookedUp(_) => {
                if self.look_up_counts(id) {
                    self.after_death(id, AttemptState::Cancelled, None);
                }
            }
            Outcome::Undecided { .. } => {
                if self.look_up_counts(id) {
                    let invoice = self.invoices.get_mut(id).expect("leased");
                    invoice.rest = Some(Rest::Review(vec![ReviewReason::Unanswered]));
                    invoice.pending_until = 0;
                }
            }
            Outcome::Pending { expected_by } => {
                let wait = expected_by.0.saturating_sub(self.wall_high);
                if wait > limits::PENDING_MS_MAX {
                    return Err(vec![invalid()]);
                }
                let until = self.now + wait;
                self.invoices.get_mut(id).expect("leased").pending_until = until;
            }
            Outcome::Charged(_) | Outcome::Cancelled { .. } | Outcome::Unknown { .. } => {}
        }
        self.end_lease(id, End::Ended);
        self.status_reply(id)
    }

    /// Why this outcome is refused. All outcomes except payments and cancelled objects need the
    /// current token and the key of the unresolved attempt.
    fn not_about_the_live_attempt(&self, settle: &SettleCharge) -> Vec<Rejection> {
        let id = &settle.invoice;
        let mut reasons = self.token_reasons(id, settle.token);
        let Some(invoice) = self.invoices.get(id) else {
            reasons.push(not_found(id));
            return reasons;
        };
        if invoice.rest == Some(Rest::Paid) {
            reasons.push(already_paid(id, invoice));
        }
        reasons.extend(attempt_reasons(id, invoice, &settle.key));
        reasons
    }

    /// Records a payment, with any token and in any status.
    fn charged(
        &mut self,
        id: &InvoiceId,
        number: AttemptNumber,
        charged: &Charged,
        token: FencingToken,
    ) -> Expected {
        let invoice = self.invoices.entry(id.clone()).or_default();
        let known = invoice.charges.contains(&charged.reference);
        let struck = invoice.struck.contains(&charged.reference);
        if known || struck {
            let held = invoice.lease.as_ref();
            if struck && held.is_some_and(|lease| lease.token == token) {
                invoice.rest = Some(Rest::Review(vec![ReviewReason::AttemptNotOpen]));
                invoice.pending_until = 0;
                self.end_lease(id, End::Ended);
                self.freed.insert(id.clone());
            }
            return self.status_reply(id);
        }
        if invoice.charges.len() >= limits::CHARGES_PER_INVOICE_MAX {
            return Err(vec![self.overloaded(Bound::ChargesPerInvoice)]);
        }
        let live = invoice.live().map(|attempt| attempt.number);
        // The object belongs to the invoice, so its payment settles the unresolved attempt,
        // whichever attempt has confirmed it.
        let of_object = invoice
            .standing_object()
            .is_some_and(|object| object.id.as_str() == charged.reference.as_str());
        let number = live.filter(|_| of_object).unwrap_or(number);
        let mut wrong = Vec::new();
        match &invoice.bill {
            None => wrong.push(ReviewReason::NotSubmitted),
            Some(bill) => {
                let other_amount = charged.amount.is_some_and(|amount| amount != bill.amount);
                let other_currency = charged
                    .currency
                    .is_some_and(|currency| currency != bill.currency);
                if other_amount || other_currency {
                    wrong.push(ReviewReason::OtherSum);
                }
            }
        }
        if !invoice.charges.is_empty() {
            wrong.push(ReviewReason::SecondCharge);
        }
        if invoice.was_cancelled {
            wrong.push(ReviewReason::WasCancelled);
        }
        let in_review = matches!(invoice.rest, Some(Rest::Review(_)));
        let excused = in_review && live.is_none();
        if live != Some(number) && !excused {
            wrong.push(ReviewReason::AttemptNotOpen);
        }

        invoice.charges.push(charged.reference.clone());
        let report = Report {
            number,
            amount: charged.amount,
            currency: charged.currency,
        };
        invoice.reports.insert(charged.reference.clone(), report);
        invoice.highest = invoice.highest.max(number.get());
        match invoice
            .attempts
            .iter_mut()
            .find(|attempt| attempt.number == number)
        {
            Some(attempt) => attempt.state = AttemptState::Settled,
            None => invoice.attempts.push(Attempt::reported(number)),
        }
        if wrong.is_empty() {
            invoice.paid();
        } else {
            let mut reasons = wrong.clone();
            if let Some(Rest::Review(before)) = &invoice.rest {
                reasons.extend(before);
            }
            invoice.rest = Some(Rest::Review(reasons));
            invoice.pending_until = 0; // An operator decides now.
            self.alarms
                .push((id.clone(), charged.reference.clone(), wrong));
        }
        self.closed(id)
    }

    /// Ends the attempt with evidence that it did not charge the customer, and schedules the next
    /// one. `retry`: the gate's schedule.
    fn after_death(&mut self, id: &InvoiceId, state: AttemptState, retry: Option<&Retry>) {
        let now = self.now;
        let (least, most) = (
            self.config.retry_backoff_ms_min,
            self.config.retry_backoff_ms_max,
        );
        let invoice = self.invoices.get_mut(id).expect("has a live attempt");
        let attempt = invoice.live_mut().expect("dies now");
        let withdrawn = attempt.state == AttemptState::Withdrawn;
        attempt.state = state;
        let final_no = attempt.final_no;
        invoice.pending_until = 0;
        invoice.next_try = 0;
        invoice.tries += u32::from(!matches!(retry, Some(Retry::Uncounted(_))));
        let wait = match retry {
            None if final_no || invoice.tries >= self.config.retries_max => None,
            None => Some(backoff(least, most, invoice.tries)),
            Some(retry) => wait_asked(retry, invoice.tries),
        };
        match wait {
            _ if invoice.rest.is_some() => {}
            _ if withdrawn => invoice.cancelled(),
            None => invoice.rest = Some(Rest::Failed),
            Some(wait) => invoice.next_try = now + wait,
        }
    }

    fn declined(
        &mut self,
        settle: &SettleCharge,
        code: &DeclineCode,
        retryable: bool,
        finality: Finality,
    ) {
        let id = &settle.invoice;
        let invoice = self.invoices.get_mut(id).expect("leased");
        let proven = invoice.no_is_final(finality, settle.token);
        let attempt = invoice.live_mut().expect("checked");
        attempt.final_no = !retryable;
        if proven {
            self.after_death(id, AttemptState::Declined, None);
        } else if attempt.state == AttemptState::Open {
            attempt.state = AttemptState::Closing;
        }
        let invoice = self.invoices.get_mut(id).expect("leased");
        invoice.declined = Some(code.clone());
    }

    /// A decline with the gate's schedule. It does not count as a decline if the provider did not
    /// process the request.
    fn not_charged(&mut self, settle: &SettleCharge, ended: &NotCharged) {
        let id = &settle.invoice;
        let invoice = self.invoices.get_mut(id).expect("leased");
        let proven = invoice.no_is_final(ended.finality, settle.token);
        let judged = !matches!(ended.retry, Retry::Uncounted(_));
        let last = wait_asked(&ended.retry, invoice.tries + 1).is_none();
        invoice.reason = ended.reason.clone();
        if judged {
            invoice.declined = Some(ended.code.clone());
            let attempt = invoice.live_mut().expect("checked");
            attempt.final_no = last;
            if !proven && attempt.state == AttemptState::Open {
                attempt.state = AttemptState::Closing;
            }
        }
        if proven {
            self.after_death(id, AttemptState::Declined, Some(&ended.retry));
        }
    }

    /// Whether a look-up that found no payment ends the attempt.
    fn look_up_counts(&self, id: &InvoiceId) -> bool {
        let invoice = &self.invoices[id];
        let lease = invoice.lease.as_ref().expect("current");
        let attempt = invoice.live().expect("checked");
        // The lease must be granted after the last request has expired, by both clocks.
        attempt.can_look_up()
            && lease.granted_at > attempt.not_after + attempt.in_flight_max()
            && lease.granted_wall > attempt.not_after_wall + attempt.in_flight_max()
    }

    /// The provider has cancelled the recorded object, so it can never succeed. Accepted with any
    /// token.
    fn cancelled(
        &mut self,
        settle: &SettleCharge,
        object: &ObjectId,
        mut reasons: Vec<Rejection>,
    ) -> Expected {
        let id = &settle.invoice;
        let Some(invoice) = self.invoices.get_mut(id) else {
            reasons.push(not_found(id));
            return Err(reasons);
        };
        reasons.extend(other_object(id, invoice, object));
        refuse_for(reasons)?;
        let known = invoice.object.as_mut().expect("recorded");
        if known.cancelled {
            // A repeat. An attempt that began since does not use this object.
            return self.status_reply(id);
        }
        let mut charges = invoice.charges.iter();
        if let Some(reference) = charges.find(|paid| paid.as_str() == object.as_str()) {
            // The payment has succeeded, so the report of its cancellation is wrong.
            return Err(vec![charge_recorded(id, reference)]);
        }
        known.cancelled = true;
        if invoice.live().is_some() {
            self.after_death(id, AttemptState::Cancelled, None);
        }
        let rests = self.invoices[id].rest.is_some() && self.invoices[id].lease.is_some();
        if rests || self.stands(id, settle.token) {
            self.end_lease(id, End::Ended);
        }
        self.changed(id)
    }

    /// An operator's decision. "Not charged" is refused while a request may be in flight, by
    /// cluster time alone.
    pub fn resolve(&mut self, resolve: &ResolveCharge) -> Expected {
        let id = &resolve.invoice;
        let mut reasons = self.key_reasons(id, &resolve.key);
        if let Verdict::Charged(charged) = &resolve.verdict {
            refuse_for(reasons)?;
            return self.confirmed(resolve, charged);
        }
        let Some(invoice) = self.invoices.get(id) else {
            reasons.push(not_found(id));
            return Err(reasons);
        };
        reasons.extend(self.held(id, invoice));
        reasons.extend(attempt_reasons(id, invoice, &resolve.key));
        reasons.extend(self.too_early(id, invoice));
        refuse_for(reasons)?;
        let charged_before = !invoice.charges.is_empty();
        let review = invoice.rest.clone();
        let withdrawn = invoice.is_withdrawn();
        self.after_death(id, AttemptState::Cancelled, None);
        let invoice = self.invoices.get_mut(id).expect("looked up");
        if charged_before {
            invoice.rest = review;
        } else if withdrawn {
            invoice.cancelled();
        } else {
            invoice.rest = Some(Rest::Failed);
        }
        self.changed(id)
    }

    /// If the operator names the only recorded payment of an invoice in review, it pays the
    /// invoice. Any other payment is recorded like a report.
    fn confirmed(&mut self, resolve: &ResolveCharge, charged: &Charged) -> Expected {
        let id = &resolve.invoice;
        if let Some(invoice) = self.invoices.get_mut(id) {
            invoice.unstrike(&charged.reference);
        }
        if let Some(invoice) = self.invoices.get_mut(id)
            && matches!(invoice.rest, Some(Rest::Review(_)))
            && invoice.charges == [charged.reference.clone()]
            && invoice.live().is_none()
            && invoice.bill.is_some()
        {
            invoice.paid();
            return self.status_reply(id);
        }
        self.charged(id, resolve.key.number, charged, FencingToken::NONE)
    }

    /// The refusal while a request may be in flight, and until the provider's expected date.
    pub fn too_early(&self, id: &InvoiceId, invoice: &Invoice) -> Option<Rejection> {
        let quiet = self.nothing_in_flight_at(invoice.live()?);
        let in_ms = quiet.max(invoice.pending_until).saturating_sub(self.now);
        let invoice = id.clone();
        (in_ms > 0).then_some(Rejection::TooEarly { invoice, in_ms })
    }

    pub fn nothing_in_flight_at(&self, attempt: &Attempt) -> u64 {
        attempt.not_after + attempt.in_flight_max()
    }

    /// An attempt without an answer goes to REVIEW when no request can be in flight any more and
    /// the provider cannot be asked.
    pub fn review_unanswered(&mut self, id: &InvoiceId) {
        let Some(invoice) = self.invoices.get(id) else {
            return;
        };
        let Some(attempt) = invoice.live() else {
            return;
        };
        let due = invoice.rest.is_none()
            && invoice.lease.is_none()
            && !attempt.can_look_up()
            && invoice.pending_until <= self.now
            && self.nothing_in_flight_at(attempt) <= self.now;
        if due {
            self.invoices.get_mut(id).expect("looked up").rest =
                Some(Rest::Review(vec![ReviewReason::Unanswered]));
        }
    }
}

/// The gate's wait after this number of failed attempts. None: no further attempt.
fn wait_asked(retry: &Retry, failed: u32) -> Option<u64> {
    match retry {
        Retry::Never => None,
        Retry::After(waits) => waits.after(failed - 1).map(RetryInMs::get),
        Retry::Uncounted(wait) => Some(wait.get()),
    }
}

impl Invoice {
    /// Whether the decline is final: no other request with the same key has succeeded or still can.
    fn no_is_final(&self, finality: Finality, token: FencingToken) -> bool {
        let object = self.standing_object().is_some();
        let attempt = self.live().expect("a no is about an attempt");
        let sticky = attempt.terms.as_ref().is_some_and(|terms| terms.sticky);
        match finality {
            Finality::None => false,
            Finality::Sticky => sticky,
            Finality::SoleSend => attempt.opened_by == token && !attempt.taken_over,
            Finality::Object => object && attempt.state != AttemptState::Withdrawn,
            // No request is sent for a closing attempt, so none can have been refused.
            Finality::NoObject => !object && attempt.state != AttemptState::Closing,
        }
    }
}
