//! Records and strikes the entries of a balance. Money that has moved is always recorded, and an id
//! that is known changes nothing.

use billing_types::legacy_entry::{Decision, Entry, Question};
use billing_types::limits::ENTRIES_MAX;
use billing_types::{
    Addition, AmountMinor, AttemptNumber, AttemptState, AuditEvent, Bound, Charged, Detail,
    EntryKind, Evidence, FencingToken, Money, RecordEntry, Reference, Rejection, Reply,
    ReviewReason, StrikePayment, invalid, rule,
};

use super::follow_ups::{entries_mut_v4, is_above_debt_v4, note_money_in_v4};
use super::rebalance::{assign_refunds_v4, change_money_v4};
use crate::ledger::Ledger;
use crate::ledger::attempt::{
    ReportedAttempt, attempt_paid_by, check_not_charged, is_held_by, put_in_review, strike_charge,
};
use crate::ledger::lease::end_lease_by_command;
use crate::ledger::money::{MoneyChangeCauseV4, check_entry, owe_again_v4};
use crate::ledger::record::{BalanceSums, Charge, Context, Invoice, InvoiceHandle, Phase};

pub(super) fn entry_v4(invoice: &Invoice, id: &Reference) -> Option<Entry> {
    invoice
        .entries_v4()
        .iter()
        .find(|entry| entry.id == *id)
        .cloned()
}

/// A struck entry makes room for a new one.
pub(super) fn check_entry_limit_v4(invoice: &Invoice) -> Result<(), Rejection> {
    let standing = invoice
        .entries_v4()
        .iter()
        .filter(|entry| !entry.struck)
        .count();
    Bound::ChargesPerInvoice.check(standing, ENTRIES_MAX)
}

fn push_entry_v4(invoice: &mut Invoice, entry: Entry) {
    let entries = entries_mut_v4(invoice);
    if entries.len() >= ENTRIES_MAX
        && let Some(oldest) = entries.iter().position(|entry| entry.struck)
    {
        entries.remove(oldest);
    }
    entries.reserve_exact(1);
    entries.push(entry);
}

/// Whether the row's amount may count this payment of another program without saying so.
fn may_be_counted_v4(invoice: &Invoice, entry: &Entry) -> bool {
    let Some(row) = invoice.extension.row.as_deref() else {
        return false;
    };
    let is_remainder = row.remainder || row.open.is_some();
    let is_part = invoice.amount_of_v4(entry) < invoice.balance_v4().due;
    // A row of 20 may be what a deposit of 60 has left.
    let is_above = Some(invoice.amount_of_v4(entry)) > invoice.row_open().map(AmountMinor::get);
    !invoice.is_counted_v4(&entry.id)
        && (is_part || is_remainder || (is_above && !invoice.is_of_release_3()))
        && rule!(UncountedPaymentReviewed)
}

/// The amount of an entry that names none: the amount due, or else the gap.
fn rest_v4(invoice: &Invoice) -> u64 {
    let balance = invoice.balance_v4();
    if balance.due > 0 {
        balance.due
    } else {
        balance.gap
    }
}

fn end_entry_questions_v4(invoice: &mut Invoice) {
    for entry in entries_mut_v4(invoice) {
        entry.question = None;
    }
}

/// `made_by`: the attempt that has made the payment, if the ledger expected it.
fn question_about_v4(
    invoice: &Invoice,
    entry: &Entry,
    keyed: Option<ReportedAttempt>,
    made_by: Option<AttemptNumber>,
) -> Option<Question> {
    let Some(submission) = &invoice.submission else {
        return (!invoice.awaits_debt() || invoice.is_given_up_v4())
            .then_some(Question::NotSubmitted);
    };
    let as_outcome = keyed.is_some_and(|keyed| keyed.as_outcome);
    let is_outcome = as_outcome || (made_by.is_some() && is_held_by(invoice, keyed));
    let last = invoice.newest_begun_attempt();
    let by_object = last
        .filter(|_| invoice.is_object(&entry.id))
        .map(|attempt| attempt.number);
    let attempt = made_by.or(by_object).or(keyed.map(|keyed| keyed.number));
    let asked = attempt.and_then(|number| invoice.attempt(number)?.extension.amount);
    let is_as_asked = invoice.amount_of_v4(entry) == asked.unwrap_or(submission.amount).get();
    let awaits_operator =
        matches!(invoice.phase, Phase::Review(_)) && invoice.unresolved_attempt().is_none();
    let is_expected = made_by.is_some() || awaits_operator || invoice.is_object(&entry.id);
    if entry
        .currency
        .is_some_and(|currency| currency != submission.currency)
        || (is_outcome && !is_as_asked)
    {
        Some(Question::OtherSum)
    } else if as_outcome && !is_expected && invoice.charges.is_empty() && !invoice.is_given_up_v4()
    {
        Some(Question::AttemptNotOpen)
    } else if (!is_as_asked || !(is_expected || as_outcome)) && is_above_debt_v4(invoice, entry) {
        Some(Question::AboveDebt)
    } else if entry.own {
        (!is_as_asked).then_some(Question::Short)
    } else {
        may_be_counted_v4(invoice, entry).then_some(Question::Uncounted)
    }
}

pub(super) fn record_entry_v4(
    ledger: &mut Ledger,
    record: &RecordEntry,
) -> Result<Reply, Rejection> {
    check_entry(&ledger.cx, ledger.invoice(&record.invoice), record)?;
    match record.kind {
        EntryKind::Payment => ledger.on_invoice_or_new(&record.invoice, record, record_kind_v4),
        _ => ledger.on_invoice(&record.invoice, record, record_kind_v4),
    }
}

pub(super) fn record_kind_v4(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    record: &RecordEntry,
) -> Result<Reply, Rejection> {
    match record.kind {
        EntryKind::Payment => record_payment_v4(cx, invoice, record),
        EntryKind::Transfer => record_transfer_v4(cx, invoice, record),
        EntryKind::CreditNote => record_credit_note_v4(cx, invoice, record),
        EntryKind::Refund { .. } | EntryKind::Dispute { .. } => {
            record_loss_v4(cx, invoice, record, false)
        }
    }
}

fn new_entry_v4(cx: &Context, record: &RecordEntry, amount: Option<AmountMinor>) -> Entry {
    Entry {
        id: record.id.clone(),
        kind: record.kind.clone(),
        amount,
        currency: record.currency,
        at: Some(record.at.unwrap_or(cx.wall_earliest())),
        test: record.test,
        own: false,
        struck: false,
        question: None,
        excess: 0,
        loss_counted: false,
    }
}

fn record_payment_v4(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    record: &RecordEntry,
) -> Result<Reply, Rejection> {
    let keyed = record.key.as_ref().map(|key| ReportedAttempt {
        number: key.number,
        token: record.token,
        as_outcome: false,
    });
    let entry = new_entry_v4(cx, record, record.amount);
    record_money_in_v4(cx, invoice, entry, keyed)?;
    if let Some(lost) = &record.dispute {
        let payment = record.id.clone();
        let kind = EntryKind::Dispute { payment };
        let mut dispute = RecordEntry::new(&record.invoice, &lost.id, kind);
        dispute.amount = Some(lost.amount);
        dispute.at = lost.at;
        // The payment is recorded, so the command cannot be refused any more.
        let _ = record_loss_v4(cx, invoice, &dispute, true);
    }
    invoice.status_reply()
}

pub(super) fn record_outcome_v4(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    keyed: ReportedAttempt,
    charged: &Charged,
) -> Result<Reply, Rejection> {
    let mut record = RecordEntry::new(&invoice.id, &charged.reference, EntryKind::Payment);
    record.currency = charged.currency;
    let entry = new_entry_v4(cx, &record, charged.amount);
    record_money_in_v4(cx, invoice, entry, Some(keyed))
}

fn record_money_in_v4(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    mut entry: Entry,
    keyed: Option<ReportedAttempt>,
) -> Result<Reply, Rejection> {
    let made_by = attempt_paid_by(invoice, &entry.id, keyed);
    if invoice.has_charge(&entry.id) || entry_v4(invoice, &entry.id).is_some() {
        return repeat_money_in_v4(cx, invoice, &entry.id, keyed, made_by);
    }
    check_entry_limit_v4(invoice)?;
    let unresolved = invoice.unresolved_attempt().map(|attempt| attempt.number);
    let ended = keyed
        .map(|keyed| keyed.number)
        .filter(|number| Some(*number) != unresolved);
    let number = match made_by.or(ended) {
        Some(number) => number,
        None => invoice.next_number()?,
    };
    let is_the_rest = entry.kind == EntryKind::Transfer && entry.amount.is_none();
    entry.own = keyed.is_some() || invoice.is_object(&entry.id);
    let attempt = invoice.attempt(number);
    entry.test |=
        attempt.is_some_and(|attempt| attempt.terms.as_ref().is_some_and(|terms| !terms.live));
    entry.amount = entry.amount.or_else(|| match (attempt, keyed) {
        (Some(attempt), _) => attempt.extension.amount,
        (None, Some(_)) => None,
        (None, None) => AmountMinor::new(rest_v4(invoice)).ok(),
    });
    if cx.has(Addition::StoredOwners)
        && let Some(owner) = invoice.owner()
    {
        // Today's rules apply to a record of an earlier release too.
        invoice.adopt(owner);
    }
    entry.question = question_about_v4(invoice, &entry, keyed, made_by).filter(|_| !is_the_rest);
    let cause = match entry.question {
        Some(Question::Uncounted | Question::Short | Question::AboveDebt) | None => {
            MoneyChangeCauseV4::Payment
        }
        Some(_) => MoneyChangeCauseV4::Contradiction,
    };
    let token = keyed.map_or(FencingToken::NONE, |keyed| keyed.token);
    let ends_lease = made_by.is_some() && is_held_by(invoice, keyed);
    change_money_v4(cx, invoice, cause, |cx, invoice| {
        let reference = entry.id.clone();
        let changed = invoice.change();
        changed.charges.push(Charge {
            reference: reference.clone(),
            number,
            amount: entry.amount,
            currency: entry.currency,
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
        let what = match entry.kind {
            EntryKind::Transfer => AuditEvent::MarkedPaid { reference },
            _ => AuditEvent::Charged { reference },
        };
        cx.append_audit(what, Some(&invoice.id), token, Some(number));
        let invoiced = invoice.stated_amount().map(AmountMinor::get);
        let is_whole = Some(invoice.amount_of_v4(&entry)) == invoiced;
        if !is_whole || !(entry.own || entry.kind == EntryKind::Transfer) {
            audit_entry_v4(cx, invoice, &entry);
        }
        note_money_in_v4(cx, invoice, &entry);
        if entry.own {
            invoice.change().end_hold();
        }
        push_entry_v4(invoice.change(), entry);
    });
    if ends_lease {
        end_lease_by_command(cx, invoice);
    }
    invoice.status_reply()
}

fn repeat_money_in_v4(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    id: &Reference,
    keyed: Option<ReportedAttempt>,
    made_by: Option<AttemptNumber>,
) -> Result<Reply, Rejection> {
    let by_holder = is_held_by(invoice, keyed);
    if invoice.struck(id) {
        // The provider shows as the attempt's result what an operator has struck.
        if by_holder && (made_by.is_some() || keyed.is_some_and(|keyed| keyed.as_outcome)) {
            put_in_review(cx, invoice, ReviewReason::AttemptNotOpen);
        }
    } else if let Some(number) = made_by
        && invoice
            .attempt(number)
            .is_some_and(|attempt| attempt.state != AttemptState::Open)
        && entry_v4(invoice, id).is_some_and(|entry| entry.kind.is_money_in() && !entry.own)
    {
        // It was recorded without its key, and that has withdrawn its own attempt.
        change_money_v4(cx, invoice, MoneyChangeCauseV4::Other, |cx, invoice| {
            let changed = invoice.change();
            changed.slot.settle(number, id);
            changed.end_waits(cx.scalars.now);
            for entry in entries_mut_v4(changed)
                .iter_mut()
                .filter(|entry| entry.id == *id)
            {
                entry.own = true;
                entry
                    .question
                    .take_if(|question| *question == Question::Uncounted);
            }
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

fn audit_entry_v4(cx: &mut Context, invoice: &Invoice, entry: &Entry) {
    let invoiced = invoice.submission.as_ref();
    let what = AuditEvent::EntryRecorded {
        id: entry.id.clone(),
        kind: entry.kind.clone(),
        amount: invoice.amount_of_v4(entry),
        currency: entry
            .currency
            .or(invoiced.map(|submission| submission.currency)),
    };
    cx.audit_invoice(&invoice.id, what);
}

/// For entries that a person types. True: this one is recorded already, and counts.
fn check_by_hand_v4(invoice: &Invoice, record: &RecordEntry) -> Result<bool, Rejection> {
    let currency = invoice.currency();
    match currency {
        None if !invoice.awaits_debt() => {
            let invoice = invoice.id.clone();
            return Err(Rejection::NotSubmitted { invoice });
        }
        Some(currency) if record.currency.is_some_and(|named| named != currency) => {
            return Err(invalid(
                "currency",
                format!("{currency}, that of the invoice"),
            ));
        }
        Some(_) | None => {}
    }
    let known = entry_v4(invoice, &record.id);
    if invoice.struck(&record.id) || known.as_ref().is_some_and(|known| known.struck) {
        // Only the word that the invoice is paid brings a struck payment back.
        let is_paid = record.kind == EntryKind::Transfer && record.amount.is_none();
        let is_share = invoice.split_from_v4(&record.id).is_some();
        return if is_paid && !is_share && invoice.struck(&record.id) {
            Ok(false)
        } else {
            Err(invalid("entry_id", "new: an entry with this id was struck"))
        };
    }
    let Some(known) = known else {
        return Ok(false);
    };
    let amount = invoice.amount_of_v4(&known);
    let same_kind =
        known.kind == record.kind || (known.kind.is_money_in() && record.kind.is_money_in());
    let same_amount = match record.amount {
        Some(presented) => presented.get() == amount,
        None => invoice.balance_v4().due == 0,
    };
    if same_kind && same_amount {
        return Ok(true);
    }
    let amount = currency.map_or(amount.to_string(), |currency| {
        Money::new(amount, currency).to_string()
    });
    let kind = known.kind.word();
    Err(invalid(
        "entry_id",
        format!("new: it names a {kind} of {amount}"),
    ))
}

pub(super) fn record_transfer_v4(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    record: &RecordEntry,
) -> Result<Reply, Rejection> {
    if check_by_hand_v4(invoice, record)? {
        return invoice.status_reply();
    }
    let entry = new_entry_v4(cx, record, record.amount);
    if record.amount.is_some() {
        return record_money_in_v4(cx, invoice, entry, None);
    }
    let mut paid = Invoice::clone(invoice);
    entries_mut_v4(&mut paid);
    owe_again_v4(&mut paid);
    unstrike_v4(&mut paid, &record.id);
    end_entry_questions_v4(&mut paid);
    if rest_v4(&paid) == 0 && !paid.awaits_debt() {
        check_not_charged(invoice)?;
        return Err(invalid(
            "amount_minor",
            "set: nothing is due on this invoice",
        ));
    }
    check_entry_limit_v4(&paid)?;
    paid.next_number()?;
    *invoice.change() = paid;
    record_money_in_v4(cx, invoice, entry, None)
}

fn record_credit_note_v4(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    record: &RecordEntry,
) -> Result<Reply, Rejection> {
    if check_by_hand_v4(invoice, record)? {
        return invoice.status_reply();
    }
    if invoice.extension.row.is_some() {
        let bound = "an invoice that comes from no table: lower the amount of its row instead";
        return Err(invalid("invoice_id", bound));
    }
    let balance = invoice.balance_v4();
    let due = balance.due + balance.gap;
    let amount = record.amount.or(AmountMinor::new(rest_v4(invoice)).ok());
    if amount.is_none_or(|amount| amount.get() > due) && !invoice.awaits_debt() {
        return Err(invalid(
            "amount_minor",
            format!("at most {due}, which is due"),
        ));
    }
    check_entry_limit_v4(invoice)?;
    let entry = new_entry_v4(cx, record, amount);
    change_money_v4(cx, invoice, MoneyChangeCauseV4::Other, |cx, invoice| {
        audit_entry_v4(cx, invoice, &entry);
        let changed = invoice.change();
        if let Some(Decision::Accepted { owed }) = &mut changed.extension.decision {
            *owed -= amount.map_or(0, AmountMinor::get);
        }
        push_entry_v4(changed, entry);
    });
    invoice.status_reply()
}

/// Records a refund or a dispute.
/// `is_old`: the ledger has only just heard of the payment, so a row may know more.
fn record_loss_v4(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    record: &RecordEntry,
    is_old: bool,
) -> Result<Reply, Rejection> {
    let id = record.kind.payment();
    let payment = id.and_then(|id| entry_v4(invoice, id));
    let Some(payment) = payment.filter(|payment| payment.kind.is_money_in()) else {
        return if id.is_some_and(|id| invoice.struck(id)) {
            invoice.status_reply()
        } else {
            Err(invalid("payment_id", "that of a recorded payment"))
        };
    };
    match entry_v4(invoice, &record.id) {
        Some(known) if known.kind == record.kind => return invoice.status_reply(),
        Some(known) => {
            return Err(invalid(
                "entry_id",
                format!("new: it names a {}", known.kind.word()),
            ));
        }
        None => {}
    }
    let currency = payment.currency.or(invoice.currency());
    if record
        .currency
        .zip(currency)
        .is_some_and(|(presented, paid)| presented != paid)
    {
        return Err(invalid("currency", "that of the payment"));
    }
    let is_dispute = matches!(record.kind, EntryKind::Dispute { .. });
    let (refunded, disputed) = invoice.taken_from_v4(&invoice.entries_v4(), &payment);
    let taken = if is_dispute { disputed } else { refunded };
    if invoice.amount_of_v4(&payment) == 0 {
        let invoice = invoice.id.clone();
        return Err(Rejection::NotSubmitted { invoice });
    }
    let left = invoice.amount_of_v4(&payment) - taken;
    let amount = record.amount.map_or(left, |amount| amount.get().min(left));
    let Ok(amount) = AmountMinor::new(amount) else {
        return invoice.status_reply();
    };
    check_entry_limit_v4(invoice)?;
    let mut entry = new_entry_v4(cx, record, Some(amount));
    entry.currency = payment.currency;
    entry.test = payment.test;
    // A PAID invoice becomes FAILED, so an operator looks at it anyway.
    let is_open = (is_old || invoice.phase != Phase::Paid)
        && !invoice.is_given_up_v4()
        && !invoice.has_closed_row();
    let has_fallen = invoice.extension.row.iter().any(|row| row.open.is_some());
    let may_be_counted = invoice.is_counted_v4(&payment.id)
        || (has_fallen && payment.question == Some(Question::Uncounted));
    // A worker books the disputes of our own payments.
    if is_dispute && is_open && !payment.own && may_be_counted && rule!(UncountedPaymentReviewed) {
        entry.question = Some(Question::Uncounted);
    }
    change_money_v4(cx, invoice, MoneyChangeCauseV4::Other, |cx, invoice| {
        audit_entry_v4(cx, invoice, &entry);
        push_entry_v4(invoice.change(), entry);
        if !is_dispute || payment.struck {
            return;
        }

        let taken = currency
            .map(|currency| Money::new(amount.get(), currency).to_string())
            .unwrap_or_else(|| amount.to_string());
        let why = format!(
            "the bank took back {taken} of {} in {}",
            payment.id, record.id
        );
        invoice.change().notes_mut().reason = Detail::new(&why).ok();
        if amount.get() == left
            && rule!(DisputeIsOwedAgain)
            && let Ok(evidence) = Evidence::new(&why)
        {
            remove_entry_v4(cx, invoice, &payment.id, &evidence);
        }
    });
    invoice.status_reply()
}

/// The entry no longer counts, and the others decide the status.
pub(super) fn strike_entry_v4(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    strike: &StrikePayment,
) -> Result<Reply, Rejection> {
    match entry_v4(invoice, &strike.reference) {
        Some(entry) if entry.struck => {}
        // The payment would stay struck, and a retry would charge its amount again.
        Some(Entry {
            kind: EntryKind::Dispute { payment },
            ..
        }) if invoice.struck(&payment) => {
            let bound = format!(
                "no dispute of a struck payment: if {payment} stands, mark the invoice as paid with it"
            );
            return Err(invalid("reference", bound));
        }
        Some(_) => change_money_v4(cx, invoice, MoneyChangeCauseV4::Other, |cx, invoice| {
            remove_entry_v4(cx, invoice, &strike.reference, &strike.evidence);
            // Its disputes no longer count, so they must not lower a cancellation's sum.
            if let Some(kept) = &mut invoice.change().extension.kept_payments {
                kept.retain(|payment| payment.id != strike.reference);
            }
        }),
        None if invoice.struck(&strike.reference) => {}
        None => {
            let bound = "that of a payment which is recorded for the invoice";
            return Err(invalid("reference", bound));
        }
    }
    invoice.status_reply()
}

pub(super) fn remove_entry_v4(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    id: &Reference,
    evidence: &Evidence,
) {
    let changed = invoice.change();
    // No worker reports the row of a PAID invoice, and an open one is charged what its row says.
    let waits_for_row = changed.phase != Phase::Paid;
    for entry in entries_mut_v4(changed)
        .iter_mut()
        .filter(|entry| entry.id == *id)
    {
        entry.struck = true;
        entry.loss_counted = waits_for_row;
    }
    let number = strike_charge(changed, id, evidence);
    if let (Some(Decision::Accepted { owed }), Some(_)) = (changed.decision_v4(), number)
        && (changed.charges.is_empty() || changed.sums_v4().kept < owed)
    {
        changed.extension.decision = None;
    }
    let what = AuditEvent::PaymentStruck {
        reference: id.clone(),
        evidence: evidence.clone(),
    };
    cx.append_audit(what, Some(&invoice.id), FencingToken::NONE, number);
}

pub(super) fn accept_payments_v4(cx: &mut Context, invoice: &mut InvoiceHandle) {
    let balance = invoice.balance_v4();
    let is_part =
        |entry: &Entry| matches!(entry.question, Some(Question::Uncounted | Question::Short));
    let is_early = |entry: &Entry| entry.question == Some(Question::OtherDebt) && !entry.struck;
    // A confirmation answers neither question, and would give up the rest.
    if invoice.share_question().is_some() || invoice.entries_v4().iter().any(is_early) {
        return;
    }
    // A paid row may list our 30 and 50 under other references. Only the operator can know.
    let is_asked = !invoice.is_of_release_3()
        && invoice.has_closed_row()
        && invoice
            .entries_v4()
            .iter()
            .any(|entry| entry.question == Some(Question::Uncounted));
    let has_rest = balance.due > 0 && invoice.entries_v4().iter().any(is_part);
    if (has_rest || (invoice.charges.len() > 1 && balance.to_refund > 0)) && !is_asked {
        return;
    }
    change_money_v4(cx, invoice, MoneyChangeCauseV4::Other, |_, invoice| {
        let changed = invoice.change();
        end_entry_questions_v4(changed);
        if has_rest {
            return;
        }
        owe_again_v4(changed);
        if !changed.is_of_release_3() {
            // We charged 80 for a row of 10, and 70 are refunded. The row gets the 10.
            assign_refunds_v4(changed);
        }
        let BalanceSums { kept, whole, .. } = changed.sums_v4();
        // Without a decision, the invoice still follows its row. A closed row would ask again.
        changed.extension.decision =
            (kept != whole || is_asked).then_some(Decision::Accepted { owed: kept });
    });
}

/// Forgets that the payment was struck (voided), so that it can be recorded again. Removes its
/// struck entry, with its refunds and disputes. Does nothing for a share of another invoice's
/// payment.
pub(crate) fn unstrike_v4(invoice: &mut Invoice, reference: &Reference) {
    // The money of a struck share has gone back to the bank, or to the invoice of its payment.
    if invoice.split_from_v4(reference).is_some() {
        return;
    }
    if invoice.struck(reference)
        && let Some(entries) = &mut invoice.extension.entries
    {
        entries.retain(|entry| entry.id != *reference && entry.kind.payment() != Some(reference));
    }
    if let Some(notes) = &mut invoice.notes {
        notes.struck.retain(|struck| struck != reference);
    }
}
