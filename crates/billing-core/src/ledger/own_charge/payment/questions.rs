//! Asks a person about an own payment, and ends an attempt with a payment that is in question.

use billing_account::{Line, Question};
use billing_types::{
    Addition, AttemptNumber, AuditEvent, Charged, Doubt, Evidence, FactKind, FencingToken,
    Reference, VoidReason,
};

use super::tracked::{attempt_of, entry_of, is_unresolved, unnamed_payment_of};
use crate::ledger::collection::{asks_about_version, awaits_payment_for_version};
use crate::ledger::money::{MoneyChangeCause, append_fact, change_money, has_open_news};
use crate::ledger::own_charge::additions::stored_doubt;
use crate::ledger::record::{Context, Invoice, InvoiceHandle};

/// Puts the invoice into REVIEW until an operator has answered about this entry, unless the
/// ledger asks about it already.
pub(crate) fn question_payment(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    entry: Reference,
    doubt: Doubt,
) {
    if !invoice.account().doubts(&entry) {
        let doubt = stored_doubt(cx, doubt);
        change_money(
            cx,
            invoice,
            MoneyChangeCause::Contradiction,
            |cx, invoice| {
                append_fact(cx, invoice, FactKind::Doubted { entry, doubt });
            },
        );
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
    if !cx.has(Addition::LaterNews) || !is_unresolved(invoice, Some(number)) {
        return false;
    }
    let account = invoice.account();
    let entry = entry_of(invoice, id);
    let mut returns = account.book.returns_of(&entry);
    let is_claimed = invoice.awaits_retry()
        && returns.any(Line::is_dispute)
        && !invoice.is_pending(id)
        && attempt_of(invoice, id).is_none_or(|made_by| made_by == number);
    if is_claimed {
        settle_by_entry(cx, invoice, number, &entry);
    }
    is_claimed
}

/// Ends the unresolved attempt `number` with a payment that is in question as that of another
/// attempt, and returns whether it has done so. The question stays.
///
/// For example, a look-up of attempt 1 searches by the invoice's id, answers late, and names
/// the payment of attempt 2. Only attempt 2's holder or a person can put that right. Another
/// such look-up might find attempt 1's payment while attempt 2 makes a second one.
pub(crate) fn claim_doubted_payment(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    number: AttemptNumber,
    id: &Reference,
) -> bool {
    let is_claimed = cx.has(Addition::UnnamedPayments)
        && is_unresolved(invoice, Some(number))
        && attempt_of(invoice, id).is_some_and(|other| other != number)
        && invoice.account().question_about(id).is_some();
    if is_claimed {
        settle_by_entry(cx, invoice, number, id);
    }
    is_claimed
}

/// Whether the report names another amount or currency than this entry has.
pub(super) fn has_other_sum(invoice: &Invoice, entry: &Reference, report: &Charged) -> bool {
    let recorded = invoice
        .charges
        .iter()
        .find(|charge| charge.reference == *entry);
    recorded.is_some_and(|recorded| {
        let currency = recorded.currency.or(invoice.currency());
        (report.amount.is_some() && report.amount != recorded.amount)
            || (report.currency.is_some() && report.currency != currency)
    })
}

pub(crate) fn is_second_id_in_question(invoice: &Invoice, id: &Reference) -> bool {
    // `struck` is cheap, and is true of every payment that does not count.
    invoice.struck(id)
        && invoice
            .account()
            .book
            .void_of(id)
            .is_some_and(|void| void.reason == VoidReason::SecondId)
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

/// Whether an excess of own payments may not exist, so an operator must not refund it yet.
pub(crate) fn is_own_excess_unsure(invoice: &Invoice) -> bool {
    may_count_payment_twice(invoice)
        || doubts_payment_from_outside(invoice)
        || has_open_news(invoice)
        || (invoice.has_one_sum() && asks_about_version(invoice))
        || (invoice.may_be_charged() && awaits_payment_for_version(invoice))
}

/// Whether an operator must still confirm a payment that belongs to no attempt, or its amount.
/// For example, attempts have asked for 49 and then for 54, and a return of 49 without a
/// reference is the first news of its payment. The ledger guesses that the payment was 54.
fn doubts_payment_from_outside(invoice: &Invoice) -> bool {
    let account = invoice.account();
    let is_doubted = |line: &Line| match account.question_about(line.id()) {
        Some(Question::OtherSum) => true,
        Some(Question::Contradicted) => account.book.is_plain(line.position),
        Some(_) | None => false,
    };
    let mut lines = account.book.lines.iter();
    invoice.has_own_charges() && lines.any(|line| line.is_from_outside() && is_doubted(line))
}

/// Whether two entries may be one own payment, and no operator has answered yet. For example, a
/// holder reports a payment without its id, and a webhook names the id without the reference.
pub(crate) fn may_count_payment_twice(invoice: &Invoice) -> bool {
    let has_unnamed = invoice.attempts().any(|attempt| {
        attempt.own().is_some() && unnamed_payment_of(invoice, Some(attempt.number)).is_some()
    });
    let account = invoice.account();
    account.questions.iter().any(|(entry, _)| {
        has_unnamed || may_have_other_id(invoice, entry) || invoice.repeated_payment(entry) != entry
    })
}

/// Whether the ledger asks if this payment and another one are the same.
pub(super) fn may_have_other_id(invoice: &Invoice, entry: &Reference) -> bool {
    let account = invoice.account();
    let doubt = account.book.line(entry).and_then(|line| line.doubt);
    account.question_about(entry).is_some() && matches!(doubt, Some((Doubt::MayHaveOtherId, _)))
}
