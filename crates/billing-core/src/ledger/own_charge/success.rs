//! Records that an own payment has succeeded, as news, a look-up or a person reports it.

use billing_account::Question;
use billing_leases::Attempt;

use super::life_cycle::record_status;
use super::money_back::claim_returned_payment;
use super::payment::{claim_doubted_payment, question_payment, record_attempts_payment};
use super::second_ids::{asks_about_second_id, doubt_twin_of_returned};
use super::tracked::{Order, Report, Source, repeated_id, succeeded};
use crate::audit::AuditEvent;
use crate::command::{Charged, OwnPayment, RecordEntry};
use crate::currency::Currency;
use crate::entry::EntryKind;
use crate::ids::{AmountMinor, AttemptNumber, Evidence, FencingToken, Reference};
use crate::journal::{Doubt, FactKind};
use crate::ledger::attempt::payments::ReportedAttempt;
use crate::ledger::lease::holders::review_if_unanswered;
use crate::ledger::legacy::Addition;
use crate::ledger::legacy::own_branches::{doubt_with_guess, stored_doubt};
use crate::ledger::money::entries::{posting_of, record_doubted_money_in, record_outcome};
use crate::ledger::money::status::{MoneyChangeCause, append_fact, change_money};
use crate::ledger::record::context::Context;
use crate::ledger::record::invoice_handle::InvoiceHandle;
use crate::ledger::record::state::Invoice;
use crate::rejection::{Rejection, invalid};
use crate::rule;

/// Records the first success of a payment. `doubt`: what its earlier news contradicts.
pub(super) fn record_success(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    report: Report<'_>,
    amount: Option<AmountMinor>,
    currency: Option<Currency>,
    doubt: Option<Doubt>,
) -> Result<(), Rejection> {
    let id = report.payment;
    let was_pending = invoice.is_pending(id);
    let payment = OwnPayment {
        id: Some(id.clone()),
        amount,
        currency,
    };
    let doubt = doubt
        .or_else(|| invoice.doubt_about_origin(&report))
        .map(|doubt| stored_doubt(cx, doubt));
    match attempt_with_this_outcome(cx, invoice, &report) {
        Some(number) => {
            let keyed = ReportedAttempt::resolved(number);
            record_attempts_payment(cx, invoice, keyed, &payment, report.at, doubt)?;
        }
        None => record_unclaimed_payment(cx, invoice, report, &payment, doubt)?,
    }
    // A payment that has taken days is most likely a debit, which its bank can return.
    if was_pending && invoice.has_one_sum() {
        let payment = invoice.entry_of(id);
        append_fact(cx, invoice, FactKind::Debit { payment });
    }
    invoice.change().end_pending(id, report.at);
    Ok(())
}

/// Returns the attempt whose outcome this success is. A payment that has stayed pending after the
/// end of its attempt is no outcome of it, and so contradicts nothing. Such a payment may still be
/// a second id of that attempt's named payment.
fn attempt_with_this_outcome(
    cx: &Context,
    invoice: &Invoice,
    report: &Report<'_>,
) -> Option<AttemptNumber> {
    let number = report.attempt?;
    if !invoice.is_pending(report.payment) || invoice.is_unresolved(Some(number)) {
        return Some(number);
    }
    if invoice.unnamed_payment_of(Some(number)).is_some() {
        return None;
    }
    asks_about_second_id(cx, invoice, number).then_some(number)
}

/// Records a payment that is the outcome of no attempt, and asks whether it is a known one.
fn record_unclaimed_payment(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    report: Report<'_>,
    payment: &OwnPayment,
    doubt: Option<Doubt>,
) -> Result<(), Rejection> {
    let (implied, is_guess) = invoice.amount_asked(report.attempt);
    let guess = (payment.amount.is_none() && is_guess).then_some(Doubt::OtherSum);
    let doubt = doubt_with_guess(cx, invoice, implied, guess, doubt);
    let mut record = RecordEntry::new(&invoice.id, report.payment, EntryKind::Payment);
    record.amount = payment.amount.or(implied);
    record.currency = payment.currency;
    record.at = report.at;
    let mut posting = posting_of(cx, &record);
    // A payment from before billingd must not count in the month of its refund.
    if report.is_implied && !invoice.has_had_own_attempt() && cx.has(Addition::LaterNews) {
        posting.date = None;
    }
    record_doubted_money_in(cx, invoice, posting, None, doubt)?;
    // This payment may be the one that the attempt's holder has reported without an id, so that
    // 80 would count as 160.
    if cx.has(Addition::UnnamedPayments)
        && let Some(unnamed) = invoice.unnamed_payment_of(report.attempt)
    {
        question_payment(cx, invoice, unnamed, Doubt::MayHaveOtherId);
    }
    if !report.is_implied {
        doubt_twin_of_returned(cx, invoice, report.payment, report.at);
    }
    Ok(())
}

/// Takes the success of a payment that counts already. It can bring the payment's attempt, or
/// contradict its sum.
pub(super) fn repeat_success(
    cx: &mut Context,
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
            record_outcome(cx, invoice, ReportedAttempt::resolved(number), charged)?;
        } else {
            settle_by_entry(cx, invoice, number, &charged.reference);
        }
    }
    if is_first_entry && invoice.has_other_sum(&charged.reference, charged) {
        question_payment(
            cx,
            invoice,
            charged.reference.clone(),
            Doubt::OtherReportedSum,
        );
    }
    Ok(())
}

/// Ends the unresolved attempt with an entry that was recorded without it, such as `pay_7#2`.
/// A question about the entry stays.
pub(super) fn settle_by_entry(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    number: AttemptNumber,
    entry: &Reference,
) {
    let returned = Evidence::new("the bank has returned the payment")
        .ok()
        .filter(|_| cx.has(Addition::LaterNews) && invoice.is_returned(entry));
    change_money(cx, invoice, MoneyChangeCause::Other, |cx, invoice| {
        let changed = invoice.change();
        changed.slot.settle(number, entry);
        if let Some(evidence) = &returned {
            changed.slot.strike(number, entry, evidence);
        }
        changed.end_waits(cx.scalars.now);
        let reference = entry.clone();
        let what = AuditEvent::Charged { reference };
        cx.append_audit(what, Some(&invoice.id), FencingToken::NONE, Some(number));
    });
}

/// Records a payment again that was returned or struck, by default for what it has lost. A late
/// webhook and a second presentation look alike, so an operator must confirm it. Only a success
/// that is dated after a new "pending" needs no question.
///
/// For example, the bank returns `pay_7` of 80, and news says that it has succeeded. The invoice
/// gets the entry `pay_7#2` of 80, and goes to REVIEW.
pub(super) fn record_success_after_loss(
    cx: &mut Context,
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
    let mut record = RecordEntry::new(&invoice.id, &repeated_id(id, repeats), EntryKind::Payment);
    record.amount = amount;
    record.currency = currency;
    record.at = report.at;
    let doubt = (!is_sure).then_some(stored_doubt(cx, Doubt::SucceededAgain));
    record_doubted_money_in(cx, invoice, posting_of(cx, &record), keyed, doubt)?;
    let changed = invoice.change();
    changed.track(id)?.repeats = repeats;
    if is_sure {
        changed.end_pending(id, report.at);
    }
    Ok(())
}

/// Whether readers see no sum to refund, because an own payment may count twice or too high.
pub(crate) fn hides_own_excess(cx: &Context, invoice: &Invoice) -> bool {
    cx.has(Addition::OwnPayments)
        && invoice.has_own_charges()
        && invoice.is_own_excess_unsure()
        && rule!(NoRefundOfPaymentInQuestion)
}

/// Applies an operator's "charged" to what only own charges have: a payment that is pending,
/// was returned, or was recorded without its attempt. Returns whether that has settled the matter.
pub(crate) fn resolve_own_charged(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    number: AttemptNumber,
    charged: &Charged,
) -> Result<bool, Rejection> {
    if !cx.has(Addition::OwnPayments) {
        return Ok(false);
    }
    let entry = &charged.reference;
    let is_second_id = invoice.is_second_id_in_question(entry);
    if !is_second_id
        && invoice.has_charge(entry)
        && invoice
            .account()
            .asked(Question::MoneyBack)
            .next()
            .is_some()
    {
        // After a won dispute, this word would record the payment a second time.
        let bound =
            "that of an invoice without a question about a return or a refund: answer that first";
        return Err(invalid("invoice_id", bound));
    }
    if invoice.holds(entry) {
        invoice.accept_version();
    }
    let id = invoice.provider_id_of(entry).clone();
    let is_own = invoice.attempt(number).and_then(Attempt::own).is_some();
    if is_own
        && (claim_doubted_payment(cx, invoice, number, entry)
            || claim_returned_payment(cx, invoice, number, &id))
    {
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
            review_if_unanswered(cx, invoice);
        }
        return Ok(false);
    }
    let attempt = invoice.attempt_of(&id).or(is_own.then_some(number));
    let report = Report::new(&id, attempt, Source::Person);
    record_status(
        cx,
        invoice,
        report,
        &succeeded(charged.amount, charged.currency),
    )?;
    review_if_unanswered(cx, invoice);
    Ok(true)
}

impl Invoice {
    /// Returns why the reported payment may not belong to this debt.
    fn doubt_about_origin(&self, report: &Report<'_>) -> Option<Doubt> {
        if report.is_foreign {
            return Some(Doubt::ForeignReference);
        }
        self.has_former_payer(report.attempt)
            .then_some(Doubt::FormerPayer)
    }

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

    /// Whether a Begin has ever got a permission for the invoice.
    fn has_had_own_attempt(&self) -> bool {
        let mut attempts = self.slot.attempts().iter();
        attempts.any(|attempt| attempt.own().is_some())
    }
}
