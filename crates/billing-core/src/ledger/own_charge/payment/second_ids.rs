//! Asks whether two ids name one payment, and joins them once a person has said so. Stripe, for
//! example, has a `pi_` and a `ch_` id for each.
//!
//! The ledger never joins two ids by itself, because a library may have sent the request twice.

use billing_account::{Account, Line};
use billing_types::{
    Addition, Doubt, EntryKind, Evidence, FactKind, Reference, Rejection, WallTime, invalid,
};

use super::questions::question_payment;
use super::tracked::{Report, Source, attempt_of, entry_of, note_date, track_payment};
use crate::ledger::money::{
    MoneyChangeCause, append_fact, await_retry, change_money, check_room, doubt_money_back,
};
use crate::ledger::record::{Context, Invoice, InvoiceHandle};

/// Asks about a new payment that may be a returned one under a second id. It would otherwise pay
/// the invoice with money that is gone. It is surely another payment if an attempt has made it
/// after a retry, or if its date `at` is after the return.
pub(super) fn doubt_twin_of_returned(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    id: &Reference,
    at: Option<WallTime>,
) {
    if !cx.has(Addition::LaterNews) || !invoice.has_journal() {
        return;
    }
    if attempt_of(invoice, id).is_some() && !invoice.awaits_retry() {
        return;
    }
    let account = invoice.account();
    let book = &account.book;
    let Some(new) = book
        .line(&entry_of(invoice, id))
        .filter(|line| line.is_received())
    else {
        return;
    };
    let may_be_of_new = |returned: &Line| {
        let payment = returned.kind().payment().and_then(|id| book.line(id));
        at <= returned.at()
            && payment.is_some_and(|payment| may_be_one_payment(invoice, new, payment))
    };
    if book
        .counted()
        .filter(|line| line.is_dispute())
        .any(may_be_of_new)
    {
        question_payment(cx, invoice, new.id().clone(), Doubt::MayHaveOtherId);
    }
}

/// Returns the doubt about a payment that a look-up has found for an attempt, after a later attempt
/// has paid. A search by the invoice's id may show that later payment under a second id.
pub(super) fn doubt_about_search(
    cx: &Context,
    invoice: &Invoice,
    report: &Report<'_>,
) -> Option<Doubt> {
    let asked = report.attempt?;
    let has_later_payment = invoice.attempts().any(|attempt| {
        attempt.number > asked && invoice.payment_of_attempt(attempt.number).is_some()
    });
    let is_searched = matches!(report.source, Source::LookUp(_));
    (cx.has(Addition::EqualPaymentsAsk) && is_searched && has_later_payment)
        .then_some(Doubt::MayHaveOtherId)
}

/// Makes one payment of two entries, with the returns and refunds of both. Later news under
/// either id is about that payment. A repeat changes nothing.
///
/// Refuses unless one of the two counts, and the other is a payment without shares.
pub(super) fn join_payments(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    one: &Reference,
    other: &Reference,
) -> Result<(), Rejection> {
    let account = invoice.account();
    let line_of = |id, field| {
        let line = account.book.line(invoice.recorded_id_of(id).unwrap_or(id));
        line.filter(|line| line.kind().is_money_in())
            .ok_or_else(|| invalid(field, "that of a payment of this invoice"))
    };
    let mut lines = [
        line_of(one, "entry_id")?,
        line_of(other, "same_as_entry_id")?,
    ];
    if lines[0].id() == lines[1].id() {
        return if one == other {
            Err(invalid("same_as_entry_id", "that of another entry"))
        } else {
            Ok(())
        };
    }
    // The entry that an attempt has made stays, so that the attempt keeps its proof.
    lines.sort_by_key(|line| (line.void.is_none(), line.posting.own, line.moved > 0));
    let [second, kept] = lines;
    let currency = |line: &Line| line.posting.currency.or(invoice.currency());
    let has_shares = second.moved > 0 || second.posting.share_of.is_some();
    if kept.void.is_some() || has_shares || currency(second) != currency(kept) {
        let bound = "that of a payment which counts, has the same currency, and is not split";
        return Err(invalid("same_as_entry_id", bound));
    }
    check_room(invoice)?;
    let words = format!("{} is the same payment as {}", second.id(), kept.id());
    cx.audit_decision(&invoice.id, &words);
    cx.evidence = Evidence::new(&words).ok();
    let is_return = |line: &&Line| {
        line.void.is_none()
            && *line.kind()
                == EntryKind::Dispute {
                    payment: second.id().clone(),
                }
    };
    for returned in account.book.lines.iter().filter(is_return) {
        // A late copy of the payment's success must look older than this return.
        let payment = invoice.provider_id_of(kept.id()).clone();
        note_date(invoice.change(), &payment, returned.at());
        await_retry(invoice);
    }
    if cx.has(Addition::EqualPaymentsAsk) {
        move_pending(invoice, second.id(), kept.id())?;
    }
    change_money(cx, invoice, MoneyChangeCause::Other, |cx, invoice| {
        let entry = second.id().clone();
        let same_as = kept.id().clone();
        append_fact(cx, invoice, FactKind::SamePayment { entry, same_as });
        // The ledger has asked whether the other entry is this payment.
        if matches!(kept.doubt, Some((Doubt::MayHaveOtherId, _))) {
            let entry = kept.id().clone();
            append_fact(cx, invoice, FactKind::Confirmed { entry });
        }
        for back in account.book.lines.iter() {
            if back.kind().payment() == Some(second.id()) {
                doubt_money_back(cx, invoice, back.id());
            }
        }
    });
    Ok(())
}

/// Lets the kept payment wait for the outcome of its second id, because all later news goes to it.
fn move_pending(
    invoice: &mut InvoiceHandle,
    second: &Reference,
    kept: &Reference,
) -> Result<(), Rejection> {
    if let Some(pending) = invoice.tracked(second).and_then(|payment| payment.pending) {
        let kept = invoice.provider_id_of(kept).clone();
        let changed = invoice.change();
        track_payment(changed, &kept)?
            .pending
            .get_or_insert(pending);
        track_payment(changed, second)?.pending = None;
    }
    Ok(())
}

/// Returns another payment that still has money, and may be this one under a second id.
pub(super) fn payment_that_may_be(
    invoice: &Invoice,
    account: &Account,
    line: &Line,
) -> Option<Reference> {
    let mut payments = account.received();
    let other = payments.find(|other| may_be_one_payment(invoice, line, other))?;
    Some(other.id().clone())
}

/// Returns a payment that an own attempt has made, other than this entry.
pub(super) fn own_payment_beside(invoice: &Invoice, entry: &Reference) -> Option<Reference> {
    invoice
        .attempts()
        .filter(|attempt| attempt.own().is_some())
        .filter_map(|attempt| invoice.payment_of_attempt(attempt.number))
        .find(|payment| *payment != entry)
        .cloned()
}

/// Whether two entries may be one payment under two ids: the amounts are equal, and they are not
/// known to be of different attempts.
fn may_be_one_payment(invoice: &Invoice, one: &Line, other: &Line) -> bool {
    let ids = [one, other].map(|line| invoice.provider_id_of(line.id()));
    let attempts = ids.map(|id| attempt_of(invoice, id));
    [one, other]
        .iter()
        .all(|line| *line.kind() == EntryKind::Payment)
        && ids[0] != ids[1]
        && one.amount == other.amount
        && (attempts.contains(&None) || attempts[0] == attempts[1])
}
