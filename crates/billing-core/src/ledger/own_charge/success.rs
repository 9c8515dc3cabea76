//! Records the money of news and look-ups: a payment that has succeeded, a return and a refund.

use billing_leases::Attempt;

use super::tracked::{Order, Report, Source, repeated_id, succeeded};
use crate::audit::AuditEvent;
use crate::command::{Charged, MoneyBack, OwnPayment, RecordEntry};
use crate::currency::Currency;
use crate::entry::EntryKind;
use crate::ids::{AmountMinor, AttemptNumber, FencingToken, Reference};
use crate::journal::Doubt;
use crate::ledger::Ledger;
use crate::ledger::attempt::payments::ReportedAttempt;
use crate::ledger::legacy::Addition;
use crate::ledger::money::status::MoneyChangeCause;
use crate::ledger::record::invoice_handle::InvoiceHandle;
use crate::ledger::record::state::{Invoice, Phase};
use crate::rejection::{Rejection, invalid};
use crate::rule;

impl Ledger {
    /// Records the first success of a payment. `is_doubted`: news has said that it has failed.
    pub(super) fn record_success(
        &mut self,
        invoice: &mut InvoiceHandle,
        report: Report<'_>,
        amount: Option<AmountMinor>,
        currency: Option<Currency>,
        is_doubted: bool,
    ) -> Result<(), Rejection> {
        let id = report.payment;
        let is_pending = invoice.is_pending(id);
        let is_doubted =
            is_doubted || report.is_foreign || invoice.has_former_payer(report.attempt);
        let doubt = is_doubted.then_some(Doubt::AttemptNotOpen);
        // A payment that was pending after the end of its attempt contradicts nothing.
        let has_outlived = is_pending && !invoice.is_unresolved(report.attempt);
        if let Some(number) = report.attempt.filter(|_| !has_outlived) {
            let payment = OwnPayment {
                id: Some(id.clone()),
                amount,
                currency,
            };
            let keyed = ReportedAttempt::resolved(number);
            self.record_attempts_payment(invoice, keyed, &payment, report.at, doubt)?;
        } else {
            let (implied, is_guess) = invoice.amount_asked(report.attempt);
            let mut record = RecordEntry::new(&invoice.id, id, EntryKind::Payment);
            record.amount = amount.or(implied);
            record.currency = currency;
            record.at = report.at;
            let guess = (amount.is_none() && is_guess).then_some(Doubt::OtherSum);
            let doubt = if self.has(Addition::GuessedAmounts) {
                guess.or(doubt)
            } else {
                // Release 7 relied on the question about the overpayment.
                let is_overpaid = implied.is_some() && invoice.balance().due == 0;
                doubt.or(guess.filter(|_| !is_overpaid))
            };
            self.record_doubted_money_in(invoice, self.posting(&record), None, doubt)?;
            // This payment may be the one that the attempt's holder has reported without an id, so
            // that 80 would count as 160.
            if self.has(Addition::UnnamedPayments)
                && let Some(unnamed) = invoice.unnamed_payment_of(report.attempt)
            {
                self.question_payment(invoice, unnamed);
            }
        }
        invoice.change().end_pending(id, report.at);
        Ok(())
    }

    /// Takes the success of a payment that counts already. It can bring the payment's attempt, or
    /// contradict its sum.
    pub(super) fn repeat_success(
        &mut self,
        invoice: &mut InvoiceHandle,
        report: Report<'_>,
        amount: Option<AmountMinor>,
        currency: Option<Currency>,
    ) -> Result<(), Rejection> {
        let id = report.payment;
        let charged = &Charged {
            reference: invoice.entry_of(id),
            amount,
            currency,
        };
        if !invoice.is_pending(id) {
            if report.at.is_some() {
                invoice.change().note_date(id, report.at);
            }
        } else if !invoice.has_ended_before(id) || invoice.order_of(&report) == Order::Later {
            // After a failure or a return, an older success is one more late copy of the first.
            invoice.change().end_pending(id, report.at);
        }
        let is_first_entry = charged.reference == *report.payment;
        if let Some(number) = report.attempt
            && invoice.is_unresolved(report.attempt)
        {
            if is_first_entry {
                self.record_outcome(invoice, ReportedAttempt::resolved(number), charged)?;
            } else {
                self.settle_by_entry(invoice, number, &charged.reference);
            }
        }
        if is_first_entry && invoice.has_other_sum(&charged.reference, charged) {
            self.question_payment(invoice, charged.reference.clone());
        }
        Ok(())
    }

    /// Ends the unresolved attempt with an entry that was recorded without it, such as `pay_7#2`.
    /// A question about the entry stays.
    pub(super) fn settle_by_entry(
        &mut self,
        invoice: &mut InvoiceHandle,
        number: AttemptNumber,
        entry: &Reference,
    ) {
        self.change_money(invoice, MoneyChangeCause::Other, |ledger, invoice| {
            let changed = invoice.change();
            changed.slot.settle(number, entry);
            changed.end_waits(ledger.scalars.now);
            let reference = entry.clone();
            let what = AuditEvent::Charged { reference };
            ledger.append_audit(what, Some(&invoice.id), FencingToken::NONE, Some(number));
        });
    }

    /// Records a payment again that was returned or struck, by default for what it has lost. A late
    /// webhook and a second presentation look alike, so an operator must confirm it. Only a success
    /// that is dated after a new "pending" needs no question.
    ///
    /// For example, the bank returns `pay_7` of 80, and news says that it has succeeded. The invoice
    /// gets the entry `pay_7#2` of 80, and goes to REVIEW.
    pub(super) fn record_success_after_loss(
        &mut self,
        invoice: &mut InvoiceHandle,
        report: Report<'_>,
        lost: AmountMinor,
        amount: Option<AmountMinor>,
        currency: Option<Currency>,
    ) -> Result<(), Rejection> {
        let id = report.payment;
        let order = invoice.order_of(&report);
        if !rule!(SuccessAfterReturnIsQuestion) {
            return Ok(());
        }
        // A provider's search may show a returned payment as paid.
        let is_sure = match report.source {
            Source::Person => true,
            Source::News => order == Order::Later && invoice.is_pending(id),
            Source::Holder | Source::LookUp(_) => false,
        };
        // The request of a newer attempt may have presented the payment again, for its own amount.
        let keyed = report
            .attempt
            .filter(|_| invoice.is_unresolved(report.attempt))
            .map(ReportedAttempt::resolved);
        let has_part = invoice.entries_of(id).any(|entry| invoice.holds(&entry));
        let amount = match amount {
            // News names the whole payment, also if the bank has taken only a part.
            Some(stated) if has_part => Some(stated.min(lost)),
            None if keyed.is_none() => Some(lost),
            _ => amount,
        };
        let repeats = invoice.change().track(id)?.repeats + 1;
        let mut record =
            RecordEntry::new(&invoice.id, &repeated_id(id, repeats), EntryKind::Payment);
        record.amount = amount;
        record.currency = currency;
        record.at = report.at;
        let doubt = (!is_sure).then_some(Doubt::AttemptNotOpen);
        self.record_doubted_money_in(invoice, self.posting(&record), keyed, doubt)?;
        let changed = invoice.change();
        changed.track(id)?.repeats = repeats;
        if is_sure {
            changed.end_pending(id, report.at);
        }
        Ok(())
    }

    /// Records a return or a refund. It proves that its payment has succeeded, so it may come first.
    /// `kind` builds its kind from the id of the payment's entry.
    pub(super) fn record_money_back(
        &mut self,
        invoice: &mut InvoiceHandle,
        report: Report<'_>,
        back: &MoneyBack,
        kind: fn(Reference) -> EntryKind,
    ) -> Result<(), Rejection> {
        let id = report.payment;
        if invoice.has_money_back(id, back, kind)? {
            return Ok(());
        }
        // The date of a payment that has lost money already is that of its other return.
        let is_overtaken = invoice.order_of(&report) == Order::Earlier
            && (invoice.is_pending(id) || invoice.loss_of(id).is_none());
        let is_return = matches!(kind(id.clone()), EntryKind::Dispute { .. });
        let account = invoice.account();
        let mut entry = invoice.entry_to_take_from(id, back.amount, is_return);
        let line = account.book.line(&entry);
        let is_struck = line.is_some_and(|line| line.void.is_some());
        let is_all_lost = !is_struck && line.is_some_and(|line| line.is_all_lost());
        // A further return of a payment that is all lost belongs to a second presentation.
        let brings_success = line.is_none() || (is_return && is_all_lost);
        if brings_success {
            self.record_status(invoice, report, &succeeded(None, None))?;
            entry = invoice.entry_of(id);
        }
        if is_return && !is_struck {
            let ends_pending = brings_success && invoice.holds(&entry);
            let changed = invoice.change();
            let payment = changed.track(id)?;
            payment.attempt = report.attempt;
            payment.date_new_status(report.at);
            if is_overtaken {
                payment.assume_pending(self.scalars.now, self.wall_earliest());
            } else if ends_pending {
                payment.pending = None;
            }
            if rule!(ReturnWaitsForRetry) {
                changed.extension.awaits_retry = Some(());
            }
        }
        let mut record = RecordEntry::new(&invoice.id, &back.id, kind(entry.clone()));
        record.amount = Some(back.amount);
        record.at = report.at;
        self.record_return(invoice, &record, false)?;
        // The provider may have two ids for one payment, whose money is then gone.
        if line.is_none()
            && let Some(other) = invoice.own_payment_beside(&entry)
        {
            self.question_payment(invoice, other);
        }
        Ok(())
    }

    /// Whether readers see no sum to refund, because an own payment may count twice or too high.
    pub(crate) fn hides_own_excess(&self, invoice: &Invoice) -> bool {
        self.has(Addition::OwnPayments)
            && invoice.has_own_charges()
            && invoice.is_own_excess_unsure()
            && rule!(NoRefundOfPaymentInQuestion)
    }

    /// Makes an open invoice FAILED if a bank has returned money since its last retry. The balance
    /// does that only for an invoice that was closed at the time of the return.
    pub(crate) fn stop_after_return(&mut self, invoice: &mut InvoiceHandle) {
        if invoice.extension.awaits_retry.is_some() && invoice.phase == Phase::Ready {
            self.close_invoice(invoice, Phase::Failed, AuditEvent::Failed);
        }
    }

    /// Applies an operator's "charged" to what only own charges have: a payment that is pending,
    /// was returned, or was recorded without its attempt. Returns whether that has settled the matter.
    pub(crate) fn resolve_own_charged(
        &mut self,
        invoice: &mut InvoiceHandle,
        number: AttemptNumber,
        charged: &Charged,
    ) -> Result<bool, Rejection> {
        if !self.has(Addition::OwnPayments) {
            return Ok(false);
        }
        let entry = &charged.reference;
        if invoice.holds(entry) {
            invoice.accept_version();
        }
        let id = invoice.provider_id_of(entry).clone();
        let is_own = invoice.attempt(number).and_then(Attempt::own).is_some();
        if is_own && self.claim_doubted_payment(invoice, number, entry) {
            return Ok(true);
        }
        let is_open = is_own && invoice.is_unresolved(Some(number));
        let is_recorded_again = is_open && id == *entry && invoice.holds(&invoice.entry_of(&id));
        let is_news = if invoice.holds(entry) || is_recorded_again {
            // It was recorded without its key, or the operator confirms it.
            is_open
                && invoice
                    .attempt_of(entry)
                    .is_none_or(|made_by| made_by == number)
        } else {
            let is_returned = invoice.has_own_charges()
                && invoice.loss_of(&id).is_some()
                && !invoice.account().book.is_void(&invoice.entry_of(&id));
            id == *entry && (invoice.is_pending(&id) || is_returned)
        };
        if !is_news {
            if invoice.holds(entry) && invoice.is_pending(&id) {
                invoice.change().end_pending(&id, None);
                self.review_if_unanswered(invoice);
            }
            return Ok(false);
        }
        let attempt = invoice.attempt_of(&id).or(Some(number).filter(|_| is_own));
        let report = Report::new(&id, attempt, Source::Person);
        self.record_status(
            invoice,
            report,
            &succeeded(charged.amount, charged.currency),
        )?;
        self.review_if_unanswered(invoice);
        Ok(true)
    }
}

impl Invoice {
    /// Returns the amount of a payment whose news names none, and whether that is a guess. It is the
    /// amount of the payment's attempt, or else that of all attempts. None: the amount due, which is
    /// a guess if other money or a credit note has lowered it. With versions, an attempt that a
    /// restore has lost may have asked for another total.
    fn amount_asked(&self, attempt: Option<AttemptNumber>) -> (Option<AmountMinor>, bool) {
        let mut amounts = self
            .slot
            .attempts()
            .iter()
            .rev()
            .filter(|own| own.own().is_some() && attempt.is_none_or(|number| own.number == number))
            .filter_map(|own| self.amount_of_attempt(own));
        let newest = amounts.next();
        let total = self.submission.as_ref().map(|debt| debt.amount.get());
        let due = self.balance().due;
        let is_lowered = total.is_some_and(|total| total != due);
        let has_versions = self.extension.version.is_some();
        let is_guess = match newest {
            Some(newest) if has_versions && attempt.is_none() && due > 0 && newest.get() != due => {
                true
            }
            Some(newest) => amounts.any(|amount| amount != newest),
            None => is_lowered || has_versions,
        };
        (newest, is_guess)
    }

    /// Returns the entry of the payment from which a return or a refund takes `amount`: the newest one
    /// that has so much left, or else the one with the most. A payment that was recorded again has
    /// several, and an operator may have struck the newest.
    fn entry_to_take_from(
        &self,
        id: &Reference,
        amount: AmountMinor,
        is_return: bool,
    ) -> Reference {
        let account = self.account();
        let taken = |entry: &Reference| {
            let line = account.book.line(entry).filter(|line| line.counts);
            let left = line.map_or(0, |line| {
                let gone = if is_return { line.lost } else { line.refunded };
                line.amount.saturating_sub(gone)
            });
            left.min(amount.get())
        };
        // Of equal entries, this returns the last.
        let best = self.entries_of(id).max_by_key(taken);
        best.unwrap_or_else(|| id.clone())
    }

    /// Returns a payment that an own attempt has made, other than this entry.
    fn own_payment_beside(&self, entry: &Reference) -> Option<Reference> {
        self.slot
            .attempts()
            .iter()
            .filter(|attempt| attempt.own().is_some())
            .filter_map(|attempt| self.payment_of_attempt(attempt.number))
            .find(|payment| *payment != entry)
            .cloned()
    }

    /// Whether the journal has this return or refund of the payment. Refuses the id of any other
    /// entry, and another amount than the recorded one.
    fn has_money_back(
        &self,
        payment: &Reference,
        back: &MoneyBack,
        kind: fn(Reference) -> EntryKind,
    ) -> Result<bool, Rejection> {
        let account = self.account();
        let Some(known) = account.book.line(&back.id) else {
            return Ok(false);
        };
        let of = known
            .kind()
            .payment()
            .and_then(|entry| account.book.line(entry));
        let is_same = |entry: &Reference| {
            *known.kind() == kind(entry.clone())
                && (entry == payment || self.provider_id_of(entry) == payment)
        };
        let Some(of) = of.filter(|of| is_same(of.id())) else {
            let bound = format!("new: it names another {}", known.kind().word());
            return Err(invalid("id", bound));
        };
        let recorded = known.posting.amount.map_or(0, AmountMinor::get);
        if back.amount.get().min(of.amount) != recorded {
            let bound = format!("{recorded}, as recorded for {}", back.id);
            return Err(invalid("amount_minor", bound));
        }
        Ok(true)
    }
}
