//! Records the returns and refunds of own payments. `reversals.rs` decides whether one still counts.

use billing_account::{Account, Line};

use super::dates::replace_assumed_date;
use super::life_cycle::record_status;
use super::payment::question_payment;
use super::reversals::{
    BackKind, Direction, doubt_unclear_reversal, follow_return_dates, note_date_of_return,
    reverse_money_back,
};
use super::success::settle_by_entry;
use super::tracked::{Order, Report, succeeded};
use crate::audit::AuditEvent;
use crate::command::{MoneyBack, RecordEntry};
use crate::entry::EntryKind;
use crate::ids::{AmountMinor, AttemptNumber, Reference, WallTime};
use crate::journal::{Doubt, FactKind, Origin};
use crate::ledger::attempt::invoices::close_invoice;
use crate::ledger::legacy::Addition;
use crate::ledger::money::returns::{record_return, verify};
use crate::ledger::money::status::append_from;
use crate::ledger::record::context::Context;
use crate::ledger::record::invoice_handle::InvoiceHandle;
use crate::ledger::record::state::{Invoice, Phase};
use crate::rejection::{Rejection, invalid};
use crate::rule;

/// Records a return or a refund. Refuses the id of any other entry, and a repeat with another
/// amount.
pub(super) fn record_money_back(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    report: Report<'_>,
    back: &MoneyBack,
    kind: BackKind,
) -> Result<(), Rejection> {
    if !cx.has(Addition::LaterNews) {
        if invoice.has_money_back(report.payment, back, kind)? {
            return Ok(());
        }
        return add_money_back(cx, invoice, report, back, kind);
    }
    let account = invoice.account();
    let known = account.book.line(&back.id);
    let is_same = |line| invoice.kind_of_money_back(line, report.payment) == Some(kind);
    if back.id == *report.payment || !known.is_none_or(is_same) {
        return Err(invalid("id", "new: it names another entry"));
    }
    let is_newer = note_date_of_return(cx, invoice, &back.id, Direction::Taken, &report)?;
    // The success has come without a reference, so only this report names the payment's attempt.
    if invoice.is_unresolved(report.attempt) && invoice.has_plain_success(report.payment) {
        record_implied_success(cx, invoice, Report { at: None, ..report })?;
    } else if let Some(number) = report.attempt {
        claim_returned_payment(cx, invoice, number, report.payment);
    }
    match known {
        Some(line) => verify(cx, invoice, &account, line, Some(back.amount)),
        None => add_money_back(cx, invoice, report, back, kind)?,
    }
    if is_newer || known.is_none() {
        follow_return_dates(cx, invoice, &back.id, Some(back.amount), report.at)?;
    }
    replace_assumed_date(cx, invoice, &back.id, &report);
    if invoice.has_money_back_of(report.payment, back, kind) {
        Ok(())
    } else {
        Err(invalid("amount_minor", "as it is recorded"))
    }
}

/// Ends the unresolved attempt `number` with a returned payment that news has reported without a
/// reference, and returns whether it has done so. After a retry it does not, because the attempt
/// may then have presented that payment again.
pub(super) fn claim_returned_payment(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    number: AttemptNumber,
    id: &Reference,
) -> bool {
    if !cx.has(Addition::LaterNews) || !invoice.is_unresolved(Some(number)) {
        return false;
    }
    let account = invoice.account();
    let entry = invoice.entry_of(id);
    let mut returns = account.book.returns_of(&entry);
    let is_claimed = invoice.awaits_retry()
        && returns.any(Line::is_dispute)
        && !invoice.is_pending(id)
        && invoice
            .attempt_of(id)
            .is_none_or(|made_by| made_by == number);
    if is_claimed {
        settle_by_entry(cx, invoice, number, &entry);
    }
    is_claimed
}

/// Records the entry of a new return or refund. It proves that its payment has succeeded, so it
/// may come first.
fn add_money_back(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    report: Report<'_>,
    back: &MoneyBack,
    kind: BackKind,
) -> Result<(), Rejection> {
    let id = report.payment;
    // After an earlier return, the payment's date is that return's, and says nothing about this one.
    let is_overtaken = invoice.order_of(&report) == Order::Earlier
        && (invoice.is_pending(id) || invoice.loss_of(id).is_none());
    let is_reversed = invoice.direction_of(&back.id) == Some(Direction::Reversed);
    let is_return = kind == BackKind::Return;
    let account = invoice.account();
    let mut entry = invoice.entry_to_take_from(id, back.amount, is_return);
    let line = account.book.line(&entry);
    let is_void = line.is_some_and(|line| line.void.is_some());
    let is_all_lost = !is_void && line.is_some_and(|line| line.is_all_lost());
    // A further return of a payment that is all lost belongs to a second presentation, unless it
    // is the one that a person has typed.
    let may_be_typed = cx.has(Addition::LaterNews)
        && twins(&account, kind, back.amount).any(|twin| twin.is_typed(&account));
    let is_presented_again = is_return && is_all_lost && !may_be_typed && !is_reversed;
    let brings_success = line.is_none() || is_presented_again;
    if brings_success {
        record_implied_success(cx, invoice, report)?;
        entry = invoice.entry_of(id);
    }
    if is_reversed {
        reverse_money_back(cx, invoice, &back.id, &kind.of(&entry))?;
    } else if is_return && !is_void && !invoice.is_second_id_in_question(id) {
        let ends_pending = brings_success && invoice.holds(&entry);
        let payment = invoice.change().track(id)?;
        payment.attempt = report.attempt;
        payment.date_new_status(report.at);
        if is_overtaken {
            payment.assume_pending(cx.scalars.now, cx.wall_earliest());
        } else if ends_pending {
            payment.pending = None;
        }
        invoice.await_retry();
    }
    let mut record = RecordEntry::new(&invoice.id, &back.id, kind.of(&entry));
    record.amount = Some(back.amount);
    record.at = report.at;
    // The journal takes the very millisecond of the report for a missing date.
    if !is_return && cx.has(Addition::OneSum) && report.at == Some(cx.wall_earliest()) {
        record.at = report.at.map(|at| WallTime(at.0.saturating_sub(1)));
    }
    record_return(cx, invoice, &record, false)?;
    // The provider may have two ids for one payment, whose money is then gone.
    let other = match line {
        None if cx.has(Addition::LaterNews) => invoice
            .own_payment_beside(&entry)
            .or_else(|| payment_beside(&account)),
        None => invoice.own_payment_beside(&entry),
        Some(line) if is_return && line.counts && cx.has(Addition::LaterNews) => {
            invoice.payment_that_may_be(&account, line)
        }
        Some(_) => None,
    };
    if let Some(other) = other.filter(|_| !invoice.is_second_id_in_question(id)) {
        question_payment(cx, invoice, other, Doubt::MayHaveOtherId);
    }
    Ok(())
}

/// Records the payment that news about its return or its refund has named first.
pub(super) fn record_implied_success(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    report: Report<'_>,
) -> Result<(), Rejection> {
    let implied = Report {
        is_implied: true,
        ..report
    };
    record_status(cx, invoice, implied, &succeeded(None, None))
}

/// Raises the questions that follow when this entry of an own invoice is recorded or struck. The
/// caller must be inside of `change_money`.
///
/// - Money that has gone back under a struck id would otherwise be dropped. That id may be a
///   second one of a payment that counts.
/// - A typed return or refund and the provider's news may be one: see [`typed_twin`].
/// - A reversal whose id has no entry may be about this one.
pub(crate) fn doubt_money_back(cx: &mut Context, invoice: &mut InvoiceHandle, id: &Reference) {
    if !cx.has(Addition::LaterNews) || !invoice.has_own_charges() {
        return;
    }
    let account = invoice.account();
    let book = &account.book;
    let of_struck = book
        .lines
        .iter()
        .filter(|line| line.id() == id || line.kind().payment() == Some(id))
        .filter(|line| line.void.is_none() && book.is_of_struck_payment(line))
        .filter(|_| rule!(ReturnOfStruckPaymentIsQuestion))
        .map(|line| (line, Doubt::OfStruckPayment));
    let typed = book
        .line(id)
        .and_then(|line| typed_twin(&account, line))
        .filter(|_| rule!(TypedTwinIsQuestion))
        .map(|line| (line, Doubt::MayRepeatNews));
    for (line, doubt) in of_struck.chain(typed) {
        let entry = line.id().clone();
        append_from(
            cx,
            Origin::Ledger,
            invoice,
            FactKind::Doubted { entry, doubt },
        );
    }
    if let Some(line) = book
        .line(id)
        .filter(|line| line.void.is_none() && BackKind::of_line(line).is_some())
    {
        for reversed in invoice.reversals_without_entry(book) {
            invoice.suspect_reversal(line.id(), reversed);
        }
        doubt_unclear_reversal(cx, invoice, id);
    }
}

/// Makes an open invoice FAILED if a bank has returned money since its last retry. The balance
/// does that only for an invoice that was closed at the time of the return.
pub(crate) fn stop_after_return(cx: &mut Context, invoice: &mut InvoiceHandle) {
    if invoice.awaits_retry() && invoice.phase == Phase::Ready {
        close_invoice(cx, invoice, Phase::Failed, AuditEvent::Failed);
    }
}

/// Returns the first payment that still has money, such as one from the checkout.
fn payment_beside(account: &Account) -> Option<Reference> {
    let mut payments = account.received();
    let payment = payments.find(|line| *line.kind() == EntryKind::Payment)?;
    Some(payment.id().clone())
}

/// Returns the entries of this kind and amount that count.
fn twins(account: &Account, kind: BackKind, amount: AmountMinor) -> impl Iterator<Item = &Line> {
    account.book.lines.iter().filter(move |line| {
        line.counts && BackKind::of_line(line) == Some(kind) && line.posting.amount == Some(amount)
    })
}

/// Returns the typed one of this entry and its twin, if the other is the provider's. A twin has the
/// same amount, or is another return of the same payment.
///
/// For example, a clerk types a return of 30, and the provider reports it as 35. Without a question,
/// a retry would charge both.
fn typed_twin<'a>(account: &'a Account, line: &'a Line) -> Option<&'a Line> {
    let kind = BackKind::of_line(line).filter(|_| line.counts)?;
    let is_typed = line.is_typed(account);
    let returns = account
        .book
        .counted()
        .filter(|other| line.is_dispute() && other.kind() == line.kind());
    let twin = twins(account, kind, line.posting.amount?)
        .chain(returns)
        .filter(|twin| twin.is_typed(account) != is_typed)
        // Each of two typed refunds may have its own news.
        .min_by_key(|twin| account.question_about(twin.id()).is_some())?;
    Some(if is_typed { line } else { twin })
}

impl InvoiceHandle {
    /// Lets no attempt begin before a retry, because a bank has returned money.
    pub(super) fn await_retry(&mut self) {
        if rule!(ReturnWaitsForRetry) {
            self.change().extension.awaits_retry = Some(());
        }
    }
}

impl Invoice {
    /// Whether a bank has returned money since the last retry. No attempt has begun since then.
    pub(super) fn awaits_retry(&self) -> bool {
        self.extension.awaits_retry.is_some()
    }

    /// Whether the payment is recorded, is not pending again, and has lost no money to a bank.
    fn has_plain_success(&self, id: &Reference) -> bool {
        self.has_charge(&self.entry_of(id)) && !self.is_pending(id) && self.loss_of(id).is_none()
    }

    /// Returns the kind of this entry, if it is a return or a refund of that payment.
    pub(super) fn kind_of_money_back(&self, line: &Line, payment: &Reference) -> Option<BackKind> {
        let from = line.kind().payment()?;
        let is_of_payment = self.entries_of(payment).any(|entry| entry == *from);
        BackKind::of_line(line).filter(|_| is_of_payment)
    }

    /// Whether the journal has this return or refund of the payment. One that counts must have this
    /// amount.
    pub(super) fn has_money_back_of(
        &self,
        payment: &Reference,
        back: &MoneyBack,
        kind: BackKind,
    ) -> bool {
        let account = self.account();
        let book = &account.book;
        book.line(&back.id).is_some_and(|line| {
            let from = line.kind().payment().and_then(|entry| book.line(entry));
            let amount = back.amount.get().min(from.map_or(0, |from| from.amount));
            let recorded = line.posting.amount.map_or(0, AmountMinor::get);
            self.kind_of_money_back(line, payment) == Some(kind)
                && (line.void.is_some() || recorded == amount || recorded == back.amount.get())
        })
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
        // An entry in question may be no money, and would take this return or refund with it.
        let is_sure = |entry: &Reference| account.book.has_one_sum && !account.doubts(entry);
        // Of equal entries, this returns the last.
        let best = self
            .entries_of(id)
            .max_by_key(|entry| (taken(entry), is_sure(entry)));
        best.unwrap_or_else(|| id.clone())
    }
}
