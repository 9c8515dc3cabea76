//! An operator's answers to the account's questions. Each is a fact, and changes no other fact.

use billing_account::{Account, Line, Question};
use billing_types::AmountMinor;
use billing_types::{
    AuditEvent, Charged, FactKind, FencingToken, Origin, Reference, Rejection, Reply,
    ResolveCharge, invalid,
};

use super::additions::keeps_each_late_payment;
use super::change::{append_facts, change_money};
use super::entries::record_outcome;
use super::journal::{append_fact, check_room, follow_journal, new_fact};
use super::payers::count_payment;
use super::status::{MoneyChangeCause, is_in_review_for_lost_change};
use crate::ledger::attempt::{ReportedAttempt, attempt_paid_by};
use crate::ledger::record::{Context, InvoiceHandle};

/// Takes the strike of a payment back, because the provider shows that payment as the result of
/// the unresolved attempt. Its refunds and disputes count again too. Without such an attempt,
/// the request may be a late copy of an earlier one, so it must be confirmed.
pub(crate) fn resolve_struck(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    resolve: &ResolveCharge,
    charged: &Charged,
    struck_at: usize,
) -> Result<(), Rejection> {
    let id = &charged.reference;
    let keyed = ReportedAttempt::resolved(resolve.key.number);
    let made_by = attempt_paid_by(invoice, id, Some(keyed));
    let account = invoice.account();
    let line = account.book.line(id);
    if line.is_some_and(|line| line.posting.share_of.is_some()) {
        return Err(invalid(
            "reference",
            "that of no share: split its payment again",
        ));
    }
    if made_by.is_none() && !cx.act.confirmed {
        return Err(invalid(
            "reference",
            "that of a payment which is not struck: undo its strike",
        ));
    }
    check_room(invoice)?;
    let undone = FactKind::Undone {
        position: struck_at as u32,
    };
    if line.is_none() {
        // Release 2 has kept only the id, so the payment is recorded anew.
        append_fact(cx, invoice, undone);
        follow_journal(cx, invoice);
        return record_outcome(cx, invoice, keyed, charged).map(drop);
    }
    change_money(cx, invoice, MoneyChangeCause::Payment, |cx, invoice| {
        append_fact(cx, invoice, undone);
        if let Some(number) = made_by {
            invoice.change().slot.settle(number, id);
        }
        let reference = id.clone();
        let what = AuditEvent::Charged { reference };
        cx.append_audit(what, Some(&invoice.id), FencingToken::NONE, made_by);
    });
    Ok(())
}

/// An operator has looked at the payments of an invoice in REVIEW, and they pay it. A second
/// payment too many must still be refunded or struck, and a part payment stays a part.
pub(crate) fn accept_payments(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    account: &Account,
    payment: &Reference,
) -> Result<Reply, Rejection> {
    let is_asked = |question| account.asks(question);
    if account.question_about(payment) == Some(Question::PaidBeforeCancellation) {
        let payment = payment.clone();
        return append_facts(
            cx,
            invoice,
            MoneyChangeCause::Other,
            [FactKind::Kept { payment }],
        );
    }
    // A confirmation answers none of these, and would give up the rest.
    if invoice.share_question().is_some()
        || account.asks_about_row()
        || account.is_money_unsure
        || is_in_review_for_lost_change(invoice)
        || invoice.extension.awaited_void_row.is_some()
        || is_asked(Question::OtherDebt)
        || is_asked(Question::MaybeSubtracted)
        || is_asked(Question::OtherCustomer)
        || is_asked(Question::RefundPurpose)
        || is_asked(Question::SecondId)
        || is_asked(Question::MoneyBack)
        || account.rule_change.is_some_and(|change| change.old_due > 0)
    {
        return invoice.status_reply();
    }
    // A paid row may list our 30 and 50 under other references. Only the operator can know.
    let is_about_closed_row = invoice.has_closed_row() && is_asked(Question::Uncounted);
    let has_rest =
        account.balance.due > 0 && (is_asked(Question::Uncounted) || is_asked(Question::Short));
    let is_late = account.is_cancelled_by_operator() && keeps_each_late_payment(cx);
    let was_owed = is_late && account.fits_cancelled_debt();
    let is_overpaid = (account.balance.to_refund > 0 && !was_owed) || account.awaits_dispute();
    if (has_rest || (invoice.charges.len() > 1 && is_overpaid)) && !is_about_closed_row {
        return invoice.status_reply();
    }
    if has_rest {
        let confirmed = account
            .questions
            .iter()
            .map(|(entry, _)| FactKind::Confirmed {
                entry: entry.clone(),
            });
        return append_facts(cx, invoice, MoneyChangeCause::Other, confirmed);
    }
    let confirmed = new_fact(cx, invoice, FactKind::Accepted { owed: None });
    let sums = invoice.account_after([confirmed]).sums;
    // A gift has lowered the overpayment already, so the merchant keeps only the money held.
    let held = sums.balance.paid.saturating_sub(sums.balance.refunded);
    let kept = sums.covered.min(held.max(sums.whole));
    // The rest stays cancelled, so a further payment raises the same question.
    if is_late && kept < sums.whole && !is_about_closed_row {
        return append_facts(
            cx,
            invoice,
            MoneyChangeCause::Other,
            [FactKind::PartWasOwed],
        );
    }
    // Without a sum, the invoice still follows its row. A closed row would ask again.
    let owed = (kept != sums.whole || is_about_closed_row).then_some(kept);
    append_facts(
        cx,
        invoice,
        MoneyChangeCause::Other,
        [FactKind::Accepted { owed }],
    )
}

/// Records an operator's word that the part of a refund in question was a gift, or has returned
/// an overpayment. After a gift, a further part may be in question. Refused unless the ledger
/// asks. The repeat of the last answer changes nothing.
///
/// The invoice goes on as after a correction, because the question often follows one.
pub(crate) fn explain_refund(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    refund: &Reference,
    was_gift: bool,
) -> Result<Reply, Rejection> {
    let account = invoice.account();
    let line = account.book.line(refund);
    let is_asked = account.question_about(refund) == Some(Question::RefundPurpose);
    let Some(line) = line.filter(|_| is_asked && invoice.has_journal()) else {
        let explained = line.and_then(|line| Some((line.explained?, line.amount)));
        return match explained {
            Some((returned, amount)) if was_gift && returned < amount => invoice.status_reply(),
            Some((1.., _)) if !was_gift => invoice.status_reply(),
            _ => Err(invalid(
                "entry_id",
                "that of a refund which the REVIEW asks about",
            )),
        };
    };
    check_room(invoice)?;
    let purposes = &account.purposes;
    let returned = if was_gift {
        purposes.below_most.by(line)
    } else {
        purposes.most.by(line)
    };
    let gift = line.amount - returned;
    let what = AuditEvent::RefundExplained {
        refund: refund.clone(),
        gift,
        returned,
    };
    cx.audit_invoice(&invoice.id, what);
    let refund = refund.clone();
    let answer = if was_gift && returned > purposes.least.by(line) {
        FactKind::GiftConfirmed { refund, gift }
    } else {
        FactKind::RefundExplained { refund, returned }
    };
    append_facts(cx, invoice, MoneyChangeCause::Correction, [answer])
}

/// Like [`explain_refund`], for a gift of another amount than the ledger has asked about.
pub(crate) fn state_gift(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    refund: &Reference,
    gift: AmountMinor,
) -> Result<Reply, Rejection> {
    let account = invoice.account();
    let gift = gift.get();
    let line = account.book.line(refund);
    let is_asked = account.question_about(refund) == Some(Question::RefundPurpose);
    let Some(line) = line.filter(|_| is_asked && invoice.has_own_charges()) else {
        if line.is_some_and(|line| line.goodwill() == gift) {
            return invoice.status_reply();
        }
        return Err(invalid(
            "entry_id",
            "that of a refund which the REVIEW asks about",
        ));
    };
    let Some(returned) = line.amount.checked_sub(gift) else {
        return Err(invalid(
            "amount_minor",
            format!("at most {}, which the refund has", line.amount),
        ));
    };
    if gift < line.sure_gift {
        return Err(invalid(
            "amount_minor",
            format!("at least {}, as a person has answered", line.sure_gift),
        ));
    }
    check_room(invoice)?;
    let refund = refund.clone();
    cx.audit_invoice(
        &invoice.id,
        AuditEvent::RefundExplained {
            refund: refund.clone(),
            gift,
            returned,
        },
    );
    append_facts(
        cx,
        invoice,
        MoneyChangeCause::Correction,
        [FactKind::RefundExplained { refund, returned }],
    )
}

/// Lets the invoice go on with the sums of today's rules. If something is due, an operator then
/// starts the charge. Changes nothing unless the ledger asks.
pub(crate) fn accept_new_rules(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
) -> Result<Reply, Rejection> {
    if !invoice.has_journal() || invoice.account().rule_change.is_none() {
        return invoice.status_reply();
    }
    check_room(invoice)?;
    cx.audit_invoice(&invoice.id, AuditEvent::NewRulesAccepted);
    append_facts(
        cx,
        invoice,
        MoneyChangeCause::Other,
        [FactKind::RulesAccepted],
    )
}

/// Records an operator's word that another customer's payment is for this invoice. It then
/// counts with its own amount, so 30 leave 50 of 80 due. Refused after its strike.
pub(crate) fn accept_other_customer(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    line: &Line,
) -> Result<(), Rejection> {
    if !line.is_payer_asked {
        let bound = "that of a payment which is not struck: undo its strike";
        return Err(invalid("reference", bound));
    }
    check_room(invoice)?;
    change_money(cx, invoice, MoneyChangeCause::Payment, |cx, invoice| {
        let payment = line.id().clone();
        let accepted = FactKind::OtherCustomerAccepted { payment };
        count_payment(cx, Origin::Operator, invoice, line, accepted);
    });
    Ok(())
}
