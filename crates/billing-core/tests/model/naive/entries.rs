//! The commands that record, confirm and strike money. From release 3 on.

use billing_core::*;

use super::balance::{Change, Decision, Entry, Question};
use super::journal::Step;
use super::refusals::*;
use super::{Expected, FinalStatus, Invoice, Model, Report};

/// The attempt under whose key a payment is reported.
#[derive(Clone, Copy)]
struct ReportedKey {
    number: AttemptNumber,
    token: FencingToken,
    /// The report says that the payment is the outcome of that attempt, as SettleCharge does.
    is_outcome: bool,
}

impl Model {
    fn new_entry(&self, id: &Reference, kind: EntryKind, amount: Option<AmountMinor>) -> Entry {
        Entry {
            id: id.clone(),
            kind: kind.clone(),
            amount: amount.map(AmountMinor::get),
            currency: None,
            at: self.wall_low,
            own: false,
            struck: false,
            question: None,
            doubt: None,
            is_kept: false,
            is_after_cancellation: false,
            is_typed: kind == EntryKind::Transfer,
            number: None,
        }
    }

    /// Records a payment, a transfer or a credit note. The last two must name their amount.
    pub fn record_entry(&mut self, record: &RecordEntry) -> Expected {
        let id = &record.invoice;
        let entry = Entry {
            currency: record.currency,
            at: record.at.map_or(self.wall_low, |at| at.0),
            ..self.new_entry(&record.id, record.kind.clone(), record.amount)
        };
        if record.kind == EntryKind::Payment {
            if let Some(key) = &record.key {
                refuse_for(self.key_reasons(id, key))?;
            }
            let key = record.key.as_ref().map(|key| ReportedKey {
                number: key.number,
                token: record.token,
                is_outcome: false,
            });
            return self.record_payment(id, entry, key);
        }
        let invoice = self.known(id)?;
        if invoice.bill.is_none() {
            return Err(vec![not_submitted(id)]);
        }
        let amount = entry.amount.expect("the deck names it");
        if let Some(known) = invoice.entry(&entry.id) {
            if known.struck || invoice.amount_of(known) != amount {
                return Err(vec![invalid_field()]);
            }
            return self.status_reply(id); // A repeat.
        }
        if record.kind == EntryKind::Transfer {
            return self.record_payment(id, entry, None);
        }
        if amount > invoice.due() {
            return Err(vec![invalid_field()]);
        }
        self.change_money(id, Change::Other, |invoice| {
            if let Some(Decision::Accepted { owed }) = &mut invoice.decision {
                *owed -= amount;
            }
            invoice.entries.push(entry);
        });
        self.changed(id)
    }

    /// Records the outcome "charged", with any token and in any status.
    pub fn record_outcome(
        &mut self,
        id: &InvoiceId,
        number: AttemptNumber,
        charged: &Charged,
        token: FencingToken,
    ) -> Expected {
        let entry = Entry {
            currency: charged.currency,
            ..self.new_entry(&charged.reference, EntryKind::Payment, charged.amount)
        };
        let key = ReportedKey {
            number,
            token,
            is_outcome: true,
        };
        self.record_payment(id, entry, Some(key))
    }

    /// Records a payment or a transfer. It settles the unresolved attempt if that has made it.
    fn record_payment(
        &mut self,
        id: &InvoiceId,
        mut entry: Entry,
        key: Option<ReportedKey>,
    ) -> Expected {
        let by_holder = key.is_some_and(|key| self.stands(id, key.token));
        let is_outcome = key.is_some_and(|key| key.is_outcome);
        let now = self.now;
        let release = self.release;
        let invoice = self.invoices.entry(id.clone()).or_default();
        let made_by = invoice.attempt_that_made(&entry.id, key);
        if invoice.entry(&entry.id).is_some() {
            self.verify(id, &entry);
            return self.repeat_payment(id, &entry.id, made_by, by_holder, is_outcome);
        }
        let live = invoice.live().map(|attempt| attempt.number);
        let of_key = key
            .map(|key| key.number)
            .filter(|number| Some(*number) != live);
        let number = match made_by.or(of_key) {
            Some(number) => number,
            None => {
                refuse_for(attempts_used_up(id, invoice).into_iter().collect())?;
                invoice.next_number()
            }
        };
        entry.own = key.is_some() || invoice.is_object(&entry.id);
        if entry.amount.is_none() {
            entry.amount = match invoice.attempt(number) {
                Some(attempt) => attempt.amount,
                None => Some(invoice.due()).filter(|due| *due > 0 && key.is_none()),
            };
        }
        let ends_lease = made_by.is_some() && by_holder;
        entry.question = invoice.question_about(&entry, key, made_by, ends_lease, release);
        entry.doubt = entry.question;
        let kind = match entry.question {
            Some(Question::Contradicts(_)) => Change::ContradictingPayment,
            _ => Change::Payment,
        };
        self.change_money(id, kind, |invoice| {
            invoice.add_payment(entry, number);
            if made_by.is_some() {
                invoice.end_waits(now);
            }
            // The holder has paid the object, and names that payment by another id.
            if ends_lease && is_outcome && invoice.payable_object().is_some() {
                invoice.object.as_mut().expect("payable").cancelled = true;
            }
        });
        if ends_lease {
            self.end_lease_if_held(id);
        }
        self.changed(id)
    }

    /// A known payment changes no sum. It can still be news about the unresolved attempt.
    fn repeat_payment(
        &mut self,
        id: &InvoiceId,
        reference: &Reference,
        made_by: Option<AttemptNumber>,
        by_holder: bool,
        is_outcome: bool,
    ) -> Expected {
        let now = self.now;
        let invoice = &self.invoices[id];
        let known = invoice.entry(reference).expect("a repeat");
        let is_open = invoice
            .live()
            .is_some_and(|attempt| attempt.state == AttemptState::Open);
        if known.struck {
            // The provider shows a struck payment as the result of the attempt.
            if by_holder && (made_by.is_some() || is_outcome) {
                self.close(id, FinalStatus::Review(vec![ReviewReason::AttemptNotOpen]));
            }
        } else if let Some(number) = made_by.filter(|_| !is_open && !known.own) {
            // The payment came without its key first, and has withdrawn its own attempt.
            self.count("a payment gets its key later");
            self.change_money(id, Change::Other, |invoice| {
                invoice.settle_attempt(number);
                invoice.end_waits(now);
                invoice.entry_mut(reference).own = true;
            });
            if by_holder {
                self.end_lease_if_held(id);
            }
        }
        self.changed(id)
    }

    /// From release 5 on, the provider's report gives its amount to a payment that an operator has
    /// resolved. A transfer with another amount is in question instead.
    fn verify(&mut self, id: &InvoiceId, shown: &Entry) {
        let invoice = self.invoice_mut(id);
        let at = invoice.index_of(&shown.id);
        let known = &invoice.entries[at];
        if invoice.steps.is_none() || known.struck || !known.is_typed {
            return;
        }
        let currency = invoice.bill.as_ref().map(|bill| bill.currency);
        let has_currency = shown.currency.is_none() || shown.currency == currency;
        let amount = shown.amount.filter(|_| has_currency);
        let recorded = known
            .amount
            .or(Some(invoice.amount()).filter(|sum| *sum > 0));
        let other_sum = Some(Question::Contradicts(ReviewReason::OtherSum));
        if amount.is_none() || amount == recorded {
            invoice.entries[at].is_typed = false;
        } else if known.kind == EntryKind::Payment {
            self.change_money(id, Change::Other, |invoice| {
                invoice.entries[at].is_typed = false;
                invoice.entries[at].amount = amount;
                invoice.take_step(Step::Amend(at));
            });
        } else if known.doubt != other_sum {
            self.change_money(id, Change::ContradictingPayment, |invoice| {
                invoice.entries[at].doubt = other_sum;
            });
        }
    }

    /// An operator has found a payment. A new or struck one is recorded. For a recorded one, the
    /// operator accepts the amount paid as the amount owed, unless a part or a second payment is
    /// left.
    pub fn confirm_payment(&mut self, resolve: &ResolveCharge, charged: &Charged) -> Expected {
        let id = &resolve.invoice;
        let invoice = self.invoices.entry(id.clone()).or_default();
        let known = invoice.entry(&charged.reference);
        if invoice.steps.is_some() && known.is_some_and(|entry| entry.struck) {
            return self.restore_payment(resolve, &charged.reference);
        }
        let is_early =
            known.is_some_and(|entry| entry.question == Some(Question::BeforeCancellation));
        if !invoice.charges.contains(&charged.reference) {
            invoice.unstrike(&charged.reference);
            let reply = self.record_outcome(id, resolve.key.number, charged, FencingToken::NONE)?;
            self.invoice_mut(id).entry_mut(&charged.reference).is_typed = true;
            return Ok(reply);
        }
        let mut questions = invoice.entries.iter().map(|entry| entry.question);
        let is_part =
            invoice.due() > 0 && questions.any(|question| question == Some(Question::TooLittle));
        let was_owed = self.release >= 6 && invoice.fits_cancelled_debt();
        let is_second = invoice.charges.len() > 1 && invoice.to_refund() > 0 && !was_owed;
        let keeps_part =
            self.release >= 6 && invoice.is_cancelled() && invoice.paid_sum() < invoice.debt();
        let wall = self.wall_low;
        let awaits_operator =
            invoice.is_in_review() && invoice.live().is_none() && invoice.bill.is_some();
        if awaits_operator && is_early {
            self.change_money(id, Change::Other, |invoice| {
                invoice.entry_mut(&charged.reference).is_kept = true;
            });
        } else if awaits_operator && keeps_part && !is_second {
            self.change_money(id, Change::Other, |invoice| {
                invoice.take_step(Step::KeepPart(invoice.entries.len(), wall));
            });
        } else if awaits_operator && !is_part && !is_second {
            self.change_money(id, Change::Other, |invoice| {
                invoice.end_questions();
                let owed = Some(invoice.paid_sum()).filter(|paid| *paid != invoice.debt());
                invoice.decision = owed.map(|owed| Decision::Accepted { owed });
                invoice.take_step(Step::Accept(invoice.entries.len(), owed));
            });
        }
        self.changed(id)
    }

    /// From release 5 on, a struck payment counts again only as the result of the unresolved
    /// attempt. Any other such request may be a late copy.
    fn restore_payment(&mut self, resolve: &ResolveCharge, reference: &Reference) -> Expected {
        let id = &resolve.invoice;
        let key = ReportedKey {
            number: resolve.key.number,
            token: FencingToken::NONE,
            is_outcome: true,
        };
        let made_by = self.invoices[id].attempt_that_made(reference, Some(key));
        let made_by = made_by.ok_or_else(|| vec![invalid_field()])?;
        self.change_money(id, Change::Payment, |invoice| {
            let at = invoice.index_of(reference);
            let steps = invoice.steps.as_mut().expect("checked");
            steps.retain(|step| !matches!(step, Step::Strike(struck) if *struck == at));
            invoice.entries[at].struck = false;
            invoice.struck.retain(|struck| struck != reference);
            invoice.charges.push(reference.clone());
            let number = invoice.entries[at].number.expect("a payment");
            invoice
                .reports
                .insert(reference.clone(), Report::of(number));
            invoice.settle_attempt(number);
            invoice.settle_attempt(made_by);
        });
        self.changed(id)
    }

    /// Records a transfer of the rest, also for a cancelled invoice.
    pub fn pay_rest(&mut self, mark: &MarkInvoicePaid) -> Expected {
        let id = &mark.invoice;
        let invoice = self.known(id)?;
        if invoice.final_status == Some(FinalStatus::Paid)
            && invoice.charges.contains(&mark.reference)
        {
            return self.status_reply(id);
        }
        let mut reasons = self.charge_reasons(id, invoice);
        if invoice.bill.is_none() {
            reasons.push(not_submitted(id));
        }
        refuse_for(reasons)?;
        if invoice.charges.contains(&mark.reference) {
            if invoice.due() > 0 {
                return Err(vec![invalid_field()]);
            }
            return self.status_reply(id);
        }
        let rest = invoice.due_if_reopened();
        let is_struck = invoice.steps.is_some() && invoice.entry(&mark.reference).is_some();
        if rest == 0 || is_struck {
            return Err(vec![invalid_field()]);
        }
        refuse_for(attempts_used_up(id, invoice).into_iter().collect())?;
        let entry = Entry {
            amount: Some(rest),
            own: invoice.is_object(&mark.reference),
            ..self.new_entry(&mark.reference, EntryKind::Transfer, None)
        };
        self.change_money(id, Change::Payment, |invoice| {
            invoice.unstrike(&mark.reference);
            invoice.end_questions();
            let number = invoice.next_number();
            invoice.add_payment(entry, number);
            if !invoice.take_step(Step::MarkPaid(invoice.entries.len() - 1)) {
                invoice.reopen();
            }
        });
        self.close_object(id);
        self.changed(id)
    }

    /// The entry stops counting, and the others decide the status.
    pub fn strike_entry(&mut self, strike: &StrikePayment) -> Expected {
        let id = &strike.invoice;
        let Some(entry) = self.known(id)?.entry(&strike.reference) else {
            return Err(vec![invalid_field()]);
        };
        if entry.struck {
            return self.status_reply(id);
        }
        let is_payment = entry.kind != EntryKind::CreditNote;
        self.change_money(id, Change::Other, |invoice| {
            invoice.entry_mut(&strike.reference).struck = true;
            if is_payment {
                invoice.strike_payment(&strike.reference);
            }
            if invoice.take_step(Step::Strike(invoice.index_of(&strike.reference))) || !is_payment {
                return;
            }
            // The operator has accepted a sum that is not there any more.
            if let Some(Decision::Accepted { owed }) = invoice.decision
                && (invoice.charges.is_empty() || invoice.paid_sum() < owed)
            {
                invoice.decision = None;
            }
        });
        self.changed(id)
    }
}

impl Invoice {
    fn entry_mut(&mut self, id: &Reference) -> &mut Entry {
        let found = self.entries.iter_mut().find(|entry| entry.id == *id);
        found.expect("it is recorded")
    }

    fn end_questions(&mut self) {
        for entry in &mut self.entries {
            entry.question = None;
        }
    }

    fn index_of(&self, id: &Reference) -> usize {
        let found = self.entries.iter().position(|entry| entry.id == *id);
        found.expect("it is recorded")
    }

    fn add_payment(&mut self, mut entry: Entry, number: AttemptNumber) {
        entry.number = Some(number);
        self.charges.push(entry.id.clone());
        self.reports.insert(entry.id.clone(), Report::of(number));
        self.settle_attempt(number);
        self.entries.push(entry);
    }

    /// The unresolved attempt, if it has made this payment: through its object, or under its key.
    /// With an object, the key alone counts only in an outcome.
    fn attempt_that_made(
        &self,
        payment: &Reference,
        key: Option<ReportedKey>,
    ) -> Option<AttemptNumber> {
        let live = self.live()?.number;
        let has_object = self.standing_object().is_some();
        let by_object = has_object && self.is_object(payment);
        let by_key = key.is_some_and(|key| key.number == live && (key.is_outcome || !has_object));
        (by_object || by_key).then_some(live)
    }

    /// Why an operator must check this new payment. None: no need. `made_by_holder`: the lease
    /// holder reports it as the result of the unresolved attempt.
    fn question_about(
        &self,
        payment: &Entry,
        key: Option<ReportedKey>,
        made_by: Option<AttemptNumber>,
        made_by_holder: bool,
        release: u32,
    ) -> Option<Question> {
        let Some(bill) = &self.bill else {
            return Some(Question::Contradicts(ReviewReason::NotSubmitted));
        };
        let is_outcome = key.is_some_and(|key| key.is_outcome);
        let by_object = self.is_object(&payment.id);
        let attempt = match made_by {
            Some(number) => self.attempt(number),
            None if by_object && self.last_begun().is_some() => self.last_begun(),
            None => key.and_then(|key| self.attempt(key.number)),
        };
        let asked = attempt.and_then(|attempt| attempt.amount);
        let is_as_asked = self.amount_of(payment) == asked.unwrap_or(self.amount());
        let has_currency = payment.currency.is_none_or(|paid| paid == bill.currency);
        if !has_currency || (!is_as_asked && (is_outcome || made_by_holder)) {
            return Some(Question::Contradicts(ReviewReason::OtherSum));
        }
        let awaits_operator = self.is_in_review() && self.live().is_none();
        let is_expected = made_by.is_some() || by_object || awaits_operator;
        if is_outcome {
            // A second payment, or one for a cancelled invoice, shows in the balance instead.
            let is_unexplained = !is_expected && self.charges.is_empty() && !self.is_given_up();
            return is_unexplained.then_some(Question::Contradicts(ReviewReason::AttemptNotOpen));
        }
        // From release 5 on, the balance decides later whether the payment was too much.
        let may_be_too_much = match release {
            ..=3 => false,
            4 => self.is_too_much(payment),
            _ => payment.own && is_as_asked,
        };
        if may_be_too_much && !(is_as_asked && is_expected) {
            return Some(Question::TooMuch);
        }
        (payment.own && !is_as_asked).then_some(Question::TooLittle)
    }
}
