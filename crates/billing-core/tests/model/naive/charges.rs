//! Charge attempts, their outcomes, and what each outcome proves.

use std::sync::Arc;

use billing_core::*;

use super::balance::Change;
use super::leases::backoff;
use super::refusals::*;
use super::{
    Attempt, Expected, FinalStatus, Invoice, LeaseEnd, LedgerResult, Model, NextAttempt, Object,
};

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
        self.end_lease_if_held(id);
        self.changed(id)
    }

    /// Sets a status in which the invoice cannot be leased, and ends its lease. The object stays
    /// payable only for a FAILED invoice and for an attempt without an answer.
    pub fn close(&mut self, id: &InvoiceId, status: FinalStatus) {
        if status != FinalStatus::Failed
            && status != FinalStatus::Review(vec![ReviewReason::Unanswered])
        {
            self.close_object(id);
        }
        let invoice = self.invoice_mut(id);
        invoice.pending_until = 0;
        match status {
            FinalStatus::Paid => invoice.paid(),
            FinalStatus::Cancelled => invoice.cancelled(),
            FinalStatus::Failed | FinalStatus::Review(_) => invoice.final_status = Some(status),
        }
        self.end_lease_if_held(id);
        self.freed.insert(id.clone());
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
        // An id with a reported payment is an invoice, even without a bill.
        if invoice.bill.is_none() && invoice.final_status.is_none() {
            reasons.extend([not_submitted(id), not_found(id)]);
        }
        reasons
    }

    pub fn cancel(&mut self, cancel: &CancelInvoice) -> Expected {
        let id = &cancel.invoice;
        let mut reasons = self.closing_reasons(id);
        if let Some(invoice) = self.invoices.get(id) {
            match &invoice.final_status {
                Some(FinalStatus::Cancelled) => return self.status_reply(id),
                Some(FinalStatus::Review(_)) if !reasons.is_empty() => {
                    reasons.push(self.wrong_status(id, invoice))
                }
                Some(FinalStatus::Paid | FinalStatus::Failed | FinalStatus::Review(_)) | None => {}
            }
        }
        refuse_for(reasons)?;
        let release = self.release;
        let wall = self.wall_low;
        self.invoice_mut(id).give_up_rest(release, wall);
        self.close(id, FinalStatus::Cancelled);
        self.status_reply(id)
    }

    pub fn requeue(&mut self, requeue: &RequeueInvoice) -> Expected {
        let id = &requeue.invoice;
        let mut reasons = self.closing_reasons(id);
        if let Some(invoice) = self.invoices.get(id)
            && invoice.final_status.is_none()
        {
            reasons.push(self.wrong_status(id, invoice));
        }
        if self
            .invoices
            .get(id)
            .is_some_and(|invoice| invoice.bill.is_none())
        {
            reasons.push(not_submitted(id));
        }
        refuse_for(reasons)?;
        let invoice = self.invoices.get_mut(id).expect("looked up");
        if invoice.due_if_reopened() == 0 {
            return Err(vec![invalid_field()]);
        }
        invoice.reopen();
        // From release 5 on, a question that the cancellation had made needless comes back.
        if invoice.steps.is_some() && invoice.review_reason().is_some() {
            self.change_money(id, Change::Other, |_| {});
            return self.changed(id);
        }
        invoice.final_status = None;
        invoice.was_cancelled = false;
        invoice.tries = 0;
        invoice.doubts = 0;
        invoice.next_try = 0;
        invoice.pending_until = 0;
        self.changed(id)
    }

    /// All reasons why no attempt with these terms may begin or continue, on any invoice.
    pub fn stopped_reasons(&self, terms: &Terms) -> Vec<Rejection> {
        let mut reasons = Vec::new();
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
        reasons
    }

    /// Whether a new attempt may have this mode: no test follows a live attempt, except by hand.
    pub fn allows_mode(&self, provider: &ProviderId, live: bool) -> bool {
        live || !self.is_live || provider.as_str() == "manual"
    }

    /// The refusals of a begin that release 3 has added, each with its name in the tally.
    fn newer_begin_reasons(
        &self,
        invoice: &Invoice,
        begin: &BeginCharge,
        amount: u64,
    ) -> Vec<(&'static str, Rejection)> {
        let id = &begin.invoice;
        let mut reasons = Vec::new();
        if amount != invoice.due() {
            reasons.push((
                "a begin for another amount",
                wrong_terms(id, "amount_minor"),
            ));
        }
        if invoice.live().is_some() {
            return reasons;
        }
        if is_for_customer(&begin.terms) {
            reasons.push(("a begin after the customer's attempt", no_open_attempt(id)));
        }
        if !self.allows_mode(&begin.terms.provider, begin.terms.live) {
            reasons.push(("a begin in test mode", wrong_terms(id, "mode")));
        }
        if invoice.has_object_to_close() {
            let not_due = Rejection::NotDue {
                invoice: id.clone(),
                due_in_ms: CLOSING_OBJECT_MS.max(invoice.next_try.saturating_sub(self.now)),
            };
            reasons.push(("a begin with an object to close", not_due));
        }
        reasons
    }

    /// Opens an attempt, or continues the open one. `amount`: None for the submitted amount.
    pub fn begin(&mut self, begin: &BeginCharge, amount: Option<AmountMinor>) -> Expected {
        let id = &begin.invoice;
        let terms = &begin.terms;
        let mut reasons = self.token_reasons(id, begin.token);
        reasons.extend(self.stopped_reasons(terms));
        let Some(invoice) = self.invoices.get(id) else {
            reasons.push(not_found(id));
            return Err(reasons);
        };
        if invoice.bill.is_none() {
            reasons.push(not_submitted(id));
        }
        match &invoice.final_status {
            Some(FinalStatus::Paid) => reasons.push(already_paid(id, invoice)),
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
        if self.release >= 3 {
            let amount = amount.map_or(invoice.amount(), AmountMinor::get);
            let newer = self.newer_begin_reasons(invoice, begin, amount);
            if let ([], [(rule, _)]) = (reasons.as_slice(), newer.as_slice()) {
                self.count(rule);
            }
            reasons.extend(newer.into_iter().map(|(_, reason)| reason));
        }
        refuse_for(reasons)?;

        match self.invoice_mut(id).live_mut() {
            Some(attempt) => {
                attempt.taken_over = true;
                attempt.token = begin.token;
            }
            None => self.open_new_attempt(id, begin.token, terms),
        }
        let attempt = self.open_attempt(id, &self.invoices[id]).expect("open");
        Ok(Reply::Begun(Box::new(attempt)))
    }

    /// Opens the next attempt, for the amount due.
    pub fn open_new_attempt(&mut self, id: &InvoiceId, token: FencingToken, terms: &Terms) {
        if self.release >= 3 && terms.live && terms.provider.as_str() != "manual" {
            self.is_live = true;
        }
        if self.invoices[id].due() < self.invoices[id].amount() {
            self.count("an attempt for a part");
        }
        let invoice = self.invoices.get_mut(id).expect("looked up");
        // A paid object cannot pay the rest.
        if invoice.payable_object().is_none()
            && let Some(object) = &mut invoice.object
        {
            object.cancelled = true;
        }
        invoice.doubts = 0;
        invoice.pending_until = 0;
        let number = invoice.next_number();
        invoice.add_attempt(Attempt {
            token,
            opened_by: token,
            state: AttemptState::Open,
            not_after: self.now + terms.valid_for.get(),
            not_after_wall: self.wall_low + terms.valid_for.get(),
            terms: Some(Arc::new(Terms {
                sticky: terms.sticky && self.now >= self.old_keys_until,
                ..terms.clone()
            })),
            amount: Some(invoice.due()),
            ..Attempt::reported(number)
        });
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
        if invoice.final_status == Some(FinalStatus::Paid) {
            reasons.push(already_paid(id, invoice));
        }
        let known = invoice.object.as_ref();
        if known.is_some_and(|known| known.cancelled && known.id == attach.object) {
            reasons.push(invalid_field()); // A cancelled object cannot be attached again.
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

    pub fn settle(&mut self, settle: &SettleCharge, told: &LedgerResult) -> Expected {
        let expected = self.settle_once(settle);
        let Some(invoice) = self.invoices.get_mut(&settle.invoice) else {
            return expected;
        };
        if expected.is_ok() && settle.token != FencingToken::NONE {
            invoice.settled.push(settle.clone());
        } else if expected.is_err() && told.is_ok() && invoice.settled.contains(settle) {
            return self.status_reply(&settle.invoice);
        }
        expected
    }

    /// Why this key was not issued for this invoice.
    pub fn key_reasons(&self, id: &InvoiceId, key: &IdempotencyKey) -> Vec<Rejection> {
        let mut reasons = Vec::new();
        let ledger_id = self.ledger_id.clone().expect("bootstrapped");
        if key.ledger != ledger_id {
            reasons.push(Rejection::ForeignKey {
                presented: key.clone(),
                ledger_id,
            });
        }
        if key.invoice != *id {
            reasons.extend([wrong_key(id, key), invalid_field()]);
        }
        reasons
    }

    fn settle_once(&mut self, settle: &SettleCharge) -> Expected {
        let id = &settle.invoice;
        let mut reasons = self.key_reasons(id, &settle.key);
        match &settle.outcome {
            AttemptOutcome::Charged(charged) | AttemptOutcome::LookedUp(Some(charged)) => {
                refuse_for(reasons)?;
                if self.release < 3 {
                    return self.charged(id, settle.key.number, charged, settle.token);
                }
                return self.record_outcome(id, settle.key.number, charged, settle.token);
            }
            AttemptOutcome::NotCharged(ended)
                if settle.token == FencingToken::NONE && self.keeps_late_decline(id) =>
            {
                reasons.extend(attempt_reasons(id, &self.invoices[id], &settle.key));
                refuse_for(reasons)?;
                let attempt = self.invoices[id].live().expect("checked");
                if attempt.late_decline.is_none() {
                    self.count("a decline without a lease");
                    self.not_charged(settle, ended, Finality::None);
                }
                return self.status_reply(id);
            }
            AttemptOutcome::Cancelled { object } => return self.cancelled(settle, object, reasons),
            _ => reasons.extend(self.not_about_the_live_attempt(settle)),
        }
        refuse_for(reasons)?;
        match &settle.outcome {
            AttemptOutcome::Declined {
                code,
                retryable,
                finality,
            } => self.declined(settle, code, *retryable, *finality),
            AttemptOutcome::NotCharged(ended) => self.not_charged(settle, ended, ended.finality),
            AttemptOutcome::LookedUp(_) => {
                if self.look_up_counts(id) && !self.invoices[id].customer_can_pay() {
                    self.end_without_charge(id, AttemptState::Cancelled, None);
                }
            }
            AttemptOutcome::Undecided { .. } => {
                if self.look_up_counts(id) {
                    let invoice = self.invoices.get_mut(id).expect("leased");
                    invoice.final_status =
                        Some(FinalStatus::Review(vec![ReviewReason::Unanswered]));
                    invoice.pending_until = 0;
                }
            }
            AttemptOutcome::Pending { expected_by } => {
                let wait = expected_by.0.saturating_sub(self.wall_high);
                if wait > limits::PENDING_MS_MAX {
                    return Err(vec![invalid_field()]);
                }
                let until = self.now + wait;
                let invoice = self.invoice_mut(id);
                invoice.pending_until = until;
                invoice.live_mut().expect("checked").was_pending = true;
            }
            AttemptOutcome::Charged(_)
            | AttemptOutcome::Cancelled { .. }
            | AttemptOutcome::Unknown { .. } => {}
        }
        self.end_lease_if_held(id);
        self.status_reply(id)
    }

    /// Whether a decline counts although it does not end the attempt, and needs no lease. From
    /// release 4 on, that holds for a worker's attempt that was withdrawn or reported as running.
    fn keeps_late_decline(&self, id: &InvoiceId) -> bool {
        let attempt = self.invoices.get(id).and_then(Invoice::live);
        self.release >= 4
            && attempt.is_some_and(|attempt| {
                !attempt.by_customer
                    && (attempt.state == AttemptState::Withdrawn || attempt.was_pending)
            })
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
        if invoice.final_status == Some(FinalStatus::Paid) {
            reasons.push(already_paid(id, invoice));
        }
        reasons.extend(attempt_reasons(id, invoice, &settle.key));
        reasons
    }

    /// Ends the attempt with evidence that it did not charge the customer, and schedules the next
    /// one. `asked`: the gate's schedule.
    fn end_without_charge(
        &mut self,
        id: &InvoiceId,
        state: AttemptState,
        asked: Option<NextAttempt>,
    ) {
        let invoice = &self.invoices[id];
        let attempt = invoice.live().expect("it ends now");
        let has_balance = invoice.has_balance;
        let was_withdrawn = attempt.state == AttemptState::Withdrawn;
        let at_once = NextAttempt {
            wait: Some(0),
            counted: false,
        };
        let next = if attempt.by_customer {
            at_once
        } else if let Some(late) = attempt.late_decline {
            self.count("a late decline sets the schedule");
            late
        } else if was_withdrawn && has_balance {
            self.count("an outdated attempt uses up no retry");
            at_once
        } else if let Some(asked) = asked {
            asked
        } else {
            let config = &self.config;
            let tries = invoice.tries + 1;
            let wait = backoff(
                config.retry_backoff_ms_min,
                config.retry_backoff_ms_max,
                tries,
            );
            NextAttempt {
                wait: (!attempt.decline_ends_retries && tries < config.retries_max).then_some(wait),
                counted: true,
            }
        };

        let now = self.now;
        let invoice = self.invoice_mut(id);
        let attempt = invoice.live_mut().expect("it ends now");
        attempt.late_decline = None;
        attempt.state = state;
        invoice.end_waits(now + next.wait.unwrap_or(0));
        if next.counted {
            invoice.tries += 1;
        }
        if has_balance {
            self.follow_balance(id, Change::Other);
        }
        if self.invoices[id].final_status.is_none() {
            if was_withdrawn && !has_balance {
                self.close(id, FinalStatus::Cancelled);
            } else if next.wait.is_none() {
                self.close(id, FinalStatus::Failed);
            }
        }
        self.after_customer_attempt(id);
    }

    fn declined(
        &mut self,
        settle: &SettleCharge,
        code: &DeclineCode,
        retryable: bool,
        finality: Finality,
    ) {
        let id = &settle.invoice;
        if self.invoices[id].customer_can_pay() {
            self.count("a decline leaves the customer's attempt open");
            return;
        }
        let invoice = self.invoice_mut(id);
        let proven = invoice.decline_is_final(finality, settle.token);
        invoice.declined = Some(code.clone());
        let attempt = invoice.live_mut().expect("checked");
        attempt.decline_ends_retries = !retryable;
        if proven {
            self.end_without_charge(id, AttemptState::Declined, None);
        } else if attempt.state == AttemptState::Open {
            attempt.state = AttemptState::Closing;
        }
    }

    /// A decline with the gate's schedule. It does not count as a decline if the provider did not
    /// process the request.
    fn not_charged(&mut self, settle: &SettleCharge, ended: &NotCharged, finality: Finality) {
        let id = &settle.invoice;
        let is_late = self.keeps_late_decline(id);
        let invoice = self.invoice_mut(id);
        invoice.reason = ended.reason.clone();
        if invoice.customer_can_pay() {
            self.count("a decline leaves the customer's attempt open");
            return;
        }
        let proven = invoice.decline_is_final(finality, settle.token);
        let next = NextAttempt {
            wait: wait_asked(&ended.retry, invoice.tries + 1),
            counted: !matches!(ended.retry, Retry::Uncounted(_)),
        };
        if next.counted {
            invoice.declined = Some(ended.code.clone());
            let attempt = invoice.live_mut().expect("checked");
            attempt.decline_ends_retries = next.wait.is_none();
            if is_late {
                attempt.late_decline = Some(next);
            }
            if !proven && attempt.state == AttemptState::Open {
                attempt.state = AttemptState::Closing;
            }
        }
        if proven {
            self.end_without_charge(id, AttemptState::Declined, Some(next));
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
        if let Some(attempt) = invoice.live_mut() {
            attempt.ended_with_object = true;
            self.end_without_charge(id, AttemptState::Cancelled, None);
        }
        if self.stands(id, settle.token) {
            self.end_lease(id, LeaseEnd::Ended);
        }
        self.changed(id)
    }

    /// An operator's decision. "Not charged" is refused while a request may be in flight, by
    /// cluster time alone.
    pub fn resolve(&mut self, resolve: &ResolveCharge) -> Expected {
        let id = &resolve.invoice;
        let mut reasons = self.key_reasons(id, &resolve.key);
        if let Resolution::Charged(charged) = &resolve.verdict {
            refuse_for(reasons)?;
            if self.release < 3 {
                return self.confirmed(resolve, charged);
            }
            return self.confirm_payment(resolve, charged);
        }
        let Some(invoice) = self.invoices.get(id) else {
            reasons.push(not_found(id));
            return Err(reasons);
        };
        reasons.extend(self.held(id, invoice));
        reasons.extend(attempt_reasons(id, invoice, &resolve.key));
        reasons.extend(self.too_early(id, invoice));
        if invoice.customer_can_pay() {
            reasons.push(invalid_field());
        }
        refuse_for(reasons)?;
        let invoice = self.invoice_mut(id);
        let withdrawn = invoice.is_withdrawn();
        invoice.live_mut().expect("checked").state = AttemptState::Cancelled;
        invoice.pending_until = 0;
        if invoice.has_balance {
            self.follow_balance(id, Change::Other);
            self.invoice_mut(id)
                .final_status
                .get_or_insert(FinalStatus::Failed);
        } else if !invoice.charges.is_empty() {
            // Before release 3: the payment of another attempt keeps the invoice in REVIEW.
        } else if withdrawn {
            self.close(id, FinalStatus::Cancelled);
        } else {
            self.close(id, FinalStatus::Failed);
        }
        self.after_customer_attempt(id);
        self.changed(id)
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
        let due = invoice.final_status.is_none()
            && invoice.lease.is_none()
            && !attempt.can_look_up()
            && invoice.pending_until <= self.now
            && self.nothing_in_flight_at(attempt) <= self.now;
        if due {
            self.invoices.get_mut(id).expect("looked up").final_status =
                Some(FinalStatus::Review(vec![ReviewReason::Unanswered]));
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
    fn decline_is_final(&self, finality: Finality, token: FencingToken) -> bool {
        let object = self.standing_object().is_some();
        let attempt = self.live().expect("a no is about an attempt");
        let sticky = attempt.terms.as_ref().is_some_and(|terms| terms.sticky);
        match finality {
            Finality::None => false,
            Finality::Sticky => sticky,
            Finality::SoleSend => {
                attempt.opened_by == token
                    && !attempt.taken_over
                    && attempt.state != AttemptState::Closing
            }
            Finality::Object => object && attempt.state != AttemptState::Withdrawn,
            // No request is sent for a closing attempt, so none can have been refused.
            Finality::NoObject => !object && attempt.state != AttemptState::Closing,
        }
    }
}
