//! Records payments, transfers and credit notes. Money that has moved is always recorded, and an id
//! that is known changes nothing.

use billing_account::{Account, Line, Question};
use billing_types::entry::Row;
use billing_types::{
    AmountMinor, AttemptNumber, AttemptState, AuditEvent, Charged, Doubt, EntryKind, FactKind,
    FencingToken, MarkInvoicePaid, Money, Origin, Owner, Posting, RecordEntry, Reference,
    Rejection, Reply, ReviewReason, Stated, VoidReason, invalid,
};

use super::additions::{holds_doubted_payments, takes_totals};
use super::change::change_money;
use super::early_entries::predates_open_amount;
use super::journal::{
    append_fact, audit_entry, check_entry_limit, check_room, new_fact, note_money_in, posting_of,
};
use super::returns::{count_again, record_return, verify_entry};
use super::second_ids::{
    asks_about_second_id, doubt_about_equal_payment, doubt_about_equal_transfer, has_own_payment,
    id_of_own_payment, record_second_id, with_recorded_ids,
};
use super::status::MoneyChangeCause;
use super::unchecked::note_unchecked_payment;
use super::waivers::{give_up_with_cancellation, least_open};
use crate::ledger::attempt::{
    ReportedAttempt, attempt_paid_by, check_key, check_not_charged, is_held_by, put_in_review,
};
use crate::ledger::lease::end_lease_by_command;
use crate::ledger::record::{Charge, Context, Invoice, InvoiceHandle, Phase};

/// Records an entry. Only a payment may name an unknown id.
pub(crate) fn record_entry(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    record: &RecordEntry,
) -> Result<Reply, Rejection> {
    check_entry(cx, Some(invoice), record)?;
    if record.kind != EntryKind::Payment {
        invoice.check_is_invoice()?;
    }
    record_kind(cx, invoice, record)
}

pub(super) fn record_kind(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    record: &RecordEntry,
) -> Result<Reply, Rejection> {
    let record = &*with_recorded_ids(invoice, record);
    match record.kind {
        EntryKind::Payment => record_payment(cx, invoice, record),
        EntryKind::Transfer => record_transfer(cx, invoice, record),
        EntryKind::CreditNote => record_credit_note(cx, invoice, record),
        EntryKind::Refund { .. } | EntryKind::Dispute { .. } => {
            record_return(cx, invoice, record, false)
        }
    }
}

/// Refuses a wrong key, and a test payment on a live ledger.
pub(crate) fn check_entry(
    cx: &Context,
    known: Option<&Invoice>,
    record: &RecordEntry,
) -> Result<(), Rejection> {
    let id = &record.invoice;
    let is_payment = record.kind == EntryKind::Payment;
    match &record.key {
        Some(_) if !is_payment => {
            return Err(invalid("idempotency_key", "empty, except for a payment"));
        }
        Some(key) => check_key(cx, id, key)?,
        None => {}
    }
    if record.test && is_payment && cx.extension.live.is_some() {
        // A rehearsal on a copy of this ledger has the same keys.
        let attempt = record
            .key
            .as_ref()
            .and_then(|key| known?.attempt(key.number));
        if attempt
            .and_then(|attempt| attempt.terms.as_ref())
            .is_none_or(|terms| terms.live)
        {
            return Err(invalid("test", "false: this ledger charges real money"));
        }
    }
    Ok(())
}

fn record_payment(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    record: &RecordEntry,
) -> Result<Reply, Rejection> {
    let keyed = record.key.as_ref().map(|key| ReportedAttempt {
        number: key.number,
        token: record.token,
        as_outcome: false,
    });
    record_money_in(cx, invoice, posting_of(cx, record), keyed)?;
    if let Some(lost) = &record.dispute {
        let payment = record.id.clone();
        let kind = EntryKind::Dispute { payment };
        let mut dispute = RecordEntry::new(&record.invoice, &lost.id, kind);
        dispute.amount = Some(lost.amount);
        dispute.at = lost.at;
        // The payment is recorded, so the command cannot be refused any more.
        let _ = record_return(cx, invoice, &dispute, true);
    }
    invoice.status_reply()
}

/// Records the outcome "charged" of an attempt.
pub(crate) fn record_outcome(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    keyed: ReportedAttempt,
    charged: &Charged,
) -> Result<Reply, Rejection> {
    let mut record = RecordEntry::new(&invoice.id, &charged.reference, EntryKind::Payment);
    record.amount = charged.amount;
    record.currency = charged.currency;
    record_money_in(cx, invoice, posting_of(cx, &record), Some(keyed))
}

/// Records a payment or a transfer. It settles the unresolved attempt if that has made it.
pub(crate) fn record_money_in(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    payment: Posting,
    keyed: Option<ReportedAttempt>,
) -> Result<Reply, Rejection> {
    record_doubted_money_in(cx, invoice, payment, keyed, None)
}

/// Like [`record_money_in`]. A new entry also gets the caller's `doubt`, which comes
/// before any that the journal shows.
pub(crate) fn record_doubted_money_in(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    mut payment: Posting,
    keyed: Option<ReportedAttempt>,
    doubt: Option<Doubt>,
) -> Result<Reply, Rejection> {
    if let Some(keyed) = keyed {
        payment.id = id_of_own_payment(cx, invoice, keyed.number, payment.id);
    }
    let account = invoice.account();
    let made_by = attempt_paid_by(invoice, &payment.id, keyed);
    if account.book.line(&payment.id).is_some() || account.book.is_void(&payment.id) {
        return repeat_money_in(cx, invoice, &account, &payment, keyed, made_by);
    }
    check_entry_limit(invoice, &account)?;
    if let Some(keyed) = keyed.filter(|keyed| asks_about_second_id(cx, invoice, keyed.number)) {
        return record_second_id(cx, invoice, payment, keyed.number);
    }
    let unresolved = invoice.unresolved_attempt().map(|attempt| attempt.number);
    let ended = keyed
        .map(|keyed| keyed.number)
        .filter(|number| Some(*number) != unresolved);
    let number = match made_by.or(ended) {
        Some(number) => number,
        None => invoice.next_number()?,
    };
    let attempt = invoice.attempt(number);
    let invoiced = invoice.stated_amount();
    let implied = match (attempt, keyed) {
        (Some(attempt), _) => attempt.extension.amount,
        (None, Some(_)) => None,
        (None, None) => AmountMinor::new(rest_of(&account)).ok(),
    };
    payment.number = Some(number);
    payment.amount = payment.amount.or(implied).or(invoiced);
    payment.own = keyed.is_some() || invoice.is_object(&payment.id);
    payment.test |=
        attempt.is_some_and(|attempt| attempt.terms.as_ref().is_some_and(|terms| !terms.live));
    let doubt = doubt
        .or_else(|| doubt_about(invoice, &account, &payment, keyed, made_by))
        .or_else(|| doubt_about_equal_payment(cx, invoice, &account, &payment))
        .or_else(|| doubt_about_equal_transfer(cx, &account, &payment))
        .filter(|_| !payment.pays_rest);
    let cause = match doubt {
        Some(Doubt::Unexpected | Doubt::UnexplainedAmount | Doubt::MaybeSubtracted) | None => {
            MoneyChangeCause::Payment
        }
        Some(_) => MoneyChangeCause::Contradiction,
    };
    let token = keyed.map_or(FencingToken::NONE, |keyed| keyed.token);
    let ends_lease = made_by.is_some() && is_held_by(invoice, keyed);
    change_money(cx, invoice, cause, |cx, invoice| {
        // A cancellation that may be a late repeat has given nothing up, so a payment of the open
        // sum would end its question in silence.
        let amount = payment.amount.map_or(0, AmountMinor::get);
        let is_foreign = holds_doubted_payments(cx)
            && payment
                .currency
                .is_some_and(|paid| Some(paid) != invoice.currency());
        if payment.kind == EntryKind::Payment
            && amount >= least_open(invoice, &account)
            && !is_foreign
        {
            give_up_with_cancellation(cx, invoice);
        }
        let reference = payment.id.clone();
        append_fact(cx, invoice, FactKind::Entry(Box::new(payment.clone())));
        if let Some(doubt) = doubt {
            let entry = reference.clone();
            append_fact(cx, invoice, FactKind::Doubted { entry, doubt });
        }
        let changed = invoice.change();
        changed.charges.reserve_exact(1);
        changed.charges.push(Charge {
            reference: reference.clone(),
            number,
            amount: payment.amount,
            currency: payment.currency,
        });
        changed.slot.settle(number, &reference);
        if made_by.is_some() {
            changed.end_waits(cx.scalars.now);
            // The holder may name the object's payment by another id.
            let is_outcome = ends_lease && keyed.is_some_and(|keyed| keyed.as_outcome);
            if is_outcome && changed.payable_object().is_some() {
                changed.cancel_object();
            }
        }
        if payment.own {
            changed.end_hold();
        } else {
            note_money_in(cx, invoice, &reference);
        }
        let what = match payment.kind {
            EntryKind::Transfer => AuditEvent::MarkedPaid { reference },
            _ => AuditEvent::Charged { reference },
        };
        cx.append_audit(what, Some(&invoice.id), token, Some(number));
        note_unchecked_payment(cx, invoice);
        let is_whole = invoiced.is_some() && payment.amount == invoiced;
        if !is_whole || !(payment.own || payment.kind == EntryKind::Transfer) {
            audit_entry(cx, invoice, &payment);
        }
    });
    if ends_lease {
        end_lease_by_command(cx, invoice);
    }
    invoice.status_reply()
}

/// A known payment changes no sum, but it can be news about the unresolved attempt. The provider's
/// report lets two void ones count again: a debit that had failed and has succeeded since, and a
/// transfer that an operator has typed under the payment's id and undone.
fn repeat_money_in(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    account: &Account,
    payment: &Posting,
    keyed: Option<ReportedAttempt>,
    made_by: Option<AttemptNumber>,
) -> Result<Reply, Rejection> {
    let id = &payment.id;
    let by_holder = is_held_by(invoice, keyed);
    let line = account
        .book
        .line(id)
        .filter(|line| line.kind().is_money_in());
    let is_same_currency = payment
        .currency
        .is_none_or(|paid| Some(paid) == invoice.currency());
    if let Some(line) = line.filter(|line| line.counts && payment.kind == EntryKind::Payment) {
        verify_entry(
            cx,
            invoice,
            account,
            line,
            payment.amount.filter(|_| is_same_currency),
        );
    }
    let is_proven = |line: &&Line| match line.void.map(|void| void.reason) {
        Some(VoidReason::Reversed) => true,
        Some(VoidReason::Undone) => line.is_typed_transfer() && cx.origin == Origin::Program,
        Some(
            VoidReason::Struck
            | VoidReason::OtherCustomer
            | VoidReason::SecondId
            | VoidReason::SamePayment,
        )
        | None => false,
    };
    if let Some(void) = line.filter(is_proven).filter(|_| is_same_currency) {
        let proven = Posting {
            amount: payment.amount.or(void.posting.amount),
            date: payment.date,
            ..void.posting.clone()
        };
        change_money(cx, invoice, MoneyChangeCause::Payment, |cx, invoice| {
            count_again(cx, invoice, &proven);
            if let Some(number) = made_by {
                invoice.change().slot.settle(number, id);
            }
        });
    } else if invoice.struck(id) {
        // The provider shows as the attempt's result what an operator has struck.
        if by_holder && (made_by.is_some() || keyed.is_some_and(|keyed| keyed.as_outcome)) {
            put_in_review(cx, invoice, ReviewReason::AttemptNotOpen);
        }
    } else if let Some(number) = made_by
        && invoice
            .attempt(number)
            .is_some_and(|attempt| attempt.state != AttemptState::Open)
        && line.is_some_and(Line::is_from_outside)
    {
        // It was recorded without its key, and that has withdrawn its own attempt.
        change_money(cx, invoice, MoneyChangeCause::Other, |cx, invoice| {
            let payment = id.clone();
            append_fact(cx, invoice, FactKind::Claimed { payment });
            let changed = invoice.change();
            changed.slot.settle(number, id);
            changed.end_waits(cx.scalars.now);
            let reference = id.clone();
            let what = AuditEvent::Charged { reference };
            let none = FencingToken::NONE;
            cx.append_audit(what, Some(&invoice.id), none, Some(number));
        });
        if by_holder {
            end_lease_by_command(cx, invoice);
        }
    }
    invoice.status_reply()
}

/// Returns what a new payment contradicts, if anything. `made_by`: the attempt that has made
/// it, if the ledger expected it.
fn doubt_about(
    invoice: &Invoice,
    account: &Account,
    payment: &Posting,
    keyed: Option<ReportedAttempt>,
    made_by: Option<AttemptNumber>,
) -> Option<Doubt> {
    let Some(submission) = &invoice.submission else {
        return (!invoice.awaits_debt() || account.is_given_up()).then_some(Doubt::NotSubmitted);
    };
    let as_outcome = keyed.is_some_and(|keyed| keyed.as_outcome);
    let is_outcome = as_outcome || (made_by.is_some() && is_held_by(invoice, keyed));
    let by_object = invoice
        .newest_begun_attempt()
        .filter(|_| invoice.is_object(&payment.id))
        .map(|attempt| attempt.number);
    let attempt = made_by.or(by_object).or(keyed.map(|keyed| keyed.number));
    let asked = attempt.and_then(|number| invoice.attempt(number)?.extension.amount);
    let is_as_asked = payment.amount == Some(asked.unwrap_or(submission.amount));
    let has_currency = payment
        .currency
        .is_none_or(|paid| paid == submission.currency);
    let awaits_operator =
        matches!(invoice.phase, Phase::Review(_)) && invoice.unresolved_attempt().is_none();
    let is_expected = made_by.is_some() || awaits_operator || invoice.is_object(&payment.id);
    let is_unasked =
        as_outcome && !is_expected && invoice.charges.is_empty() && !account.is_given_up();
    let has_second_id = keyed.is_some_and(|keyed| has_own_payment(invoice, keyed.number));
    if !has_currency || (is_outcome && !is_as_asked) {
        Some(Doubt::OtherSum)
    } else if is_unasked || has_second_id {
        Some(Doubt::AttemptNotOpen)
    } else if !payment.own {
        doubt_after_lowering(invoice, account, payment)
    } else if !is_as_asked {
        Some(Doubt::UnexplainedAmount)
    } else {
        (!is_expected && !as_outcome).then_some(Doubt::Unexpected)
    }
}

/// Returns the doubt about a new entry from outside, if a job or a file may have subtracted that
/// entry from the debt already.
pub(crate) fn doubt_after_lowering(
    invoice: &Invoice,
    account: &Account,
    entry: &Posting,
) -> Option<Doubt> {
    let may_be_subtracted = is_lowered_by_job(invoice) || predates_open_amount(invoice, entry);
    (may_be_subtracted && !account.is_given_up()).then_some(Doubt::MaybeSubtracted)
}

/// Whether a job's lower amount is the newest version of the debt. That amount may be only the
/// rest after a deposit or a credit note that the ledger does not know yet.
///
/// For example, a job lowers 80 to 50, and a transfer of 30 is recorded later. Only the owner
/// knows whether the customer owes 80 or 50 in all.
fn is_lowered_by_job(invoice: &Invoice) -> bool {
    let is_corrected = |stated: Stated| stated.owner == Owner::Api && stated.revision > 1;
    invoice.extension.stated_by_request.is_some() && invoice.stated().is_some_and(is_corrected)
}

/// Records that the customer has paid the rest in another way. The payment is a transfer, and
/// takes the next attempt number. A repeat with the same reference changes nothing. Refused
/// while an attempt is unresolved or payments are in REVIEW, and for a PAID invoice without a
/// gap.
pub(crate) fn mark_paid(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    mark: &MarkInvoicePaid,
) -> Result<Reply, Rejection> {
    let reference = &mark.reference;
    let mut paid_by = invoice.charges.iter().map(|charge| &charge.reference);
    if invoice.phase == Phase::Paid && paid_by.any(|recorded| recorded == reference) {
        return invoice.status_reply();
    }
    if invoice.balance().gap == 0 || invoice.phase != Phase::Paid {
        check_not_charged(invoice)?;
    }
    let record = RecordEntry::new(&mark.invoice, reference, EntryKind::Transfer);
    record_transfer(cx, invoice, &record)
}

/// Without an amount, the operator says that the invoice is paid. The transfer then pays all
/// that is missing of the whole debt, also of a cancelled invoice.
fn record_transfer(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    record: &RecordEntry,
) -> Result<Reply, Rejection> {
    if is_typed_again(invoice, &invoice.account(), record)? {
        return invoice.status_reply();
    }
    // That would settle the attempt, although its debit may still fail.
    if attempt_paid_by(invoice, &record.id, None).is_some() {
        return Err(invalid(
            "entry_id",
            "new: it names the payment of the open attempt",
        ));
    }
    if invoice.is_pending(&record.id) {
        let bound = "new: it names a pending payment, which may still fail";
        return Err(invalid("entry_id", bound));
    }
    let mut transfer = posting_of(cx, record);
    if record.amount.is_none() {
        let owed = invoice.account_after([new_fact(cx, invoice, FactKind::Requeued)]);
        let is_amount_unknown = owed.rule_change.is_some()
            || owed.rise.is_some()
            || invoice.lacks_total(&owed)
            || owed.asks(Question::RefundPurpose);
        if (rest_of(&owed) == 0 && !invoice.awaits_debt()) || is_amount_unknown {
            check_not_charged(invoice)?;
            let bound = if is_amount_unknown {
                "set: it is not clear how much is due"
            } else {
                "set: nothing is due on this invoice"
            };
            return Err(invalid("amount_minor", bound));
        }
        transfer.amount = AmountMinor::new(rest_of(&owed)).ok();
        transfer.pays_rest = true;
    } else if takes_totals(cx) && is_rest_of_row(invoice, record.amount) {
        transfer.pays_rest = true;
    }
    record_money_in(cx, invoice, transfer, None)
}

/// The amount of an entry that names none: the amount due, or else the gap.
fn rest_of(account: &Account) -> u64 {
    if account.balance.due > 0 {
        account.balance.due
    } else {
        account.balance.gap
    }
}

/// Whether a transfer of this amount pays all that is due on a row. It then has the result of
/// one without an amount. A row without a total must show no sign of money, because its
/// remainder may have that transfer subtracted already.
fn is_rest_of_row(invoice: &Invoice, amount: Option<AmountMinor>) -> bool {
    let account = invoice.account();
    let is_unchanged = |row: &Row| row.open.is_none() && row.counted.is_empty();
    (account.book.total.is_some() || account.row().is_some_and(is_unchanged))
        && invoice.is_open()
        && amount.map(AmountMinor::get) == Some(account.balance.due)
}

/// A credit note is at most the amount due. If the request says that it is meant, it may also
/// lower the paid part of the debt, and so make a sum to refund.
///
/// After a job has lowered the debt, the note is a question. A job that asks for 50 instead of
/// 80 may have subtracted this credit of 30.
fn record_credit_note(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    record: &RecordEntry,
) -> Result<Reply, Rejection> {
    let account = invoice.account();
    if is_typed_again(invoice, &account, record)? {
        return invoice.status_reply();
    }
    let mut note = posting_of(cx, record);
    note.amount = note.amount.or(AmountMinor::new(rest_of(&account)).ok());
    check_credit(cx, invoice, &account, note.amount.map(AmountMinor::get))?;
    check_entry_limit(invoice, &account)?;
    let doubt = doubt_after_lowering(invoice, &account, &note);
    change_money(cx, invoice, MoneyChangeCause::Other, |cx, invoice| {
        audit_entry(cx, invoice, &note);
        append_fact(cx, invoice, FactKind::Entry(Box::new(note)));
        if let Some(doubt) = doubt {
            let entry = record.id.clone();
            append_fact(cx, invoice, FactKind::Doubted { entry, doubt });
        }
    });
    invoice.status_reply()
}

/// Refuses to lower the debt by `amount` more, unless the invoice and the request allow that.
pub(super) fn check_credit(
    cx: &Context,
    invoice: &Invoice,
    account: &Account,
    amount: Option<u64>,
) -> Result<(), Rejection> {
    if invoice.extension.row.is_some() {
        let bound = "an invoice that comes from no table: lower the amount of its row instead";
        return Err(invalid("invoice_id", bound));
    }
    let (most, what) = if cx.act.even_if_paid {
        (account.sums.whole, "is left of the debt")
    } else if let Some(own) = account.sums.own {
        // A note may also explain a refund, or stand for money that the merchant gave up.
        let unpaid = own.open + own.given_up.max(0) + own.goodwill.cast_signed();
        let most = unpaid.max(0).unsigned_abs().min(account.sums.whole);
        let is_due = most == account.balance.due;
        (
            most,
            if is_due {
                "is due"
            } else {
                "is unpaid or given up"
            },
        )
    } else {
        (account.balance.due + account.balance.gap, "is due")
    };
    if amount.is_none_or(|amount| amount > most) && !invoice.awaits_debt() {
        return Err(invalid(
            "amount_minor",
            format!("at most {most}, which {what}"),
        ));
    }
    Ok(())
}

/// Checks a transfer or credit note. Returns true if it is a repeat, also of an amount that was
/// corrected since. Refuses the id of another entry, and of one that was struck or undone.
fn is_typed_again(
    invoice: &Invoice,
    account: &Account,
    record: &RecordEntry,
) -> Result<bool, Rejection> {
    let currency = invoice.currency();
    match currency {
        None if !invoice.awaits_debt() => {
            let invoice = invoice.id.clone();
            return Err(Rejection::NotSubmitted { invoice });
        }
        Some(currency) if record.currency.is_some_and(|named| named != currency) => {
            let bound = format!("{currency}, that of the invoice");
            return Err(invalid("currency", bound));
        }
        Some(_) | None => {}
    }
    if account.book.is_void(&record.id) || invoice.struck(&record.id) {
        return Err(invalid("entry_id", "new: an entry with this id was struck"));
    }
    let Some(known) = account.book.line(&record.id) else {
        return check_room(invoice).map(|()| false);
    };
    let is_same_kind =
        *known.kind() == record.kind || (known.kind().is_money_in() && record.kind.is_money_in());
    let is_same_amount = match record.amount {
        Some(amount) => amount.get() == known.amount || had_amount(invoice, &record.id, amount),
        None => account.balance.due == 0,
    };
    if is_same_kind && is_same_amount {
        return Ok(true);
    }
    let amount = currency.map_or(known.amount.to_string(), |currency| {
        Money::new(known.amount, currency).to_string()
    });
    let bound = format!("new: it names a {} of {amount}", known.kind().word());
    Err(invalid("entry_id", bound))
}

/// Whether the entry has had this amount at any time.
fn had_amount(invoice: &Invoice, id: &Reference, wanted: AmountMinor) -> bool {
    invoice.journal().iter().any(|fact| match &fact.kind {
        FactKind::Entry(posting) => posting.id == *id && posting.amount == Some(wanted),
        FactKind::Corrected { entry, amount, .. } => entry == id && *amount == wanted,
        _ => false,
    })
}
