//! Records the money that goes back from a payment, and what reverses that, as facts.

use billing_account::{Account, Line};
use billing_types::{
    AmountMinor, AuditEvent, Detail, DisputeStage, Doubt, EntryKind, Evidence, Fact, FactKind,
    InvoiceStatus, Money, Origin, PaymentNews, Posting, RecordEntry, Reference, Rejection, Reply,
    ReportOnPayment, VoidReason, invalid,
};

use super::additions::{await_retry_after_typed, note_failed_refund};
use super::change::change_money;
use super::doubts::doubt_money_back;
use super::goodwill::{append_purpose, purpose_of};
use super::journal::{
    append_fact, audit_entry, check_entry_limit, check_room, new_fact, open_journal, posting_of,
};
use super::status::MoneyChangeCause;
use crate::ledger::record::{Context, InvoiceHandle};

/// Records a refund or a lost dispute. It counts for at most what such entries have left of the
/// payment, and an operator cannot type more.
/// `is_old`: the ledger has only just heard of the payment, so a row may know more.
pub(crate) fn record_return(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    record: &RecordEntry,
    is_old: bool,
) -> Result<Reply, Rejection> {
    let account = invoice.account();
    let Some(payment) = payment_of(&account, record.kind.payment())? else {
        return invoice.status_reply();
    };
    match account.book.line(&record.id) {
        Some(known) if *known.kind() == record.kind => {
            verify_entry(cx, invoice, &account, known, record.amount);
            return invoice.status_reply();
        }
        Some(known) => {
            let bound = format!("new: it names a {}", known.kind().word());
            return Err(invalid("entry_id", bound));
        }
        None => {}
    }
    let currency = payment.posting.currency.or(invoice.currency());
    if record
        .currency
        .zip(currency)
        .is_some_and(|(presented, paid)| presented != paid)
    {
        return Err(invalid("currency", "that of the payment"));
    }
    if payment.amount == 0 {
        let invoice = invoice.id.clone();
        return Err(Rejection::NotSubmitted { invoice });
    }
    let is_dispute = matches!(record.kind, EntryKind::Dispute { .. });
    let left = payment.amount
        - if is_dispute {
            payment.lost
        } else {
            payment.refunded
        };
    // The provider's amount stays whole, because an earlier entry may be reversed later.
    let amount = match record.amount {
        Some(amount) if cx.origin == Origin::Operator && amount.get() > left => {
            let bound = format!("at most {left}, which is left of the payment");
            return Err(invalid("amount_minor", bound));
        }
        // The payment may yet be joined with another entry.
        Some(amount) if invoice.has_plain_sum() => amount.get(),
        Some(amount) => amount.get().min(payment.amount),
        None => left,
    };
    let Ok(amount) = AmountMinor::new(amount) else {
        return invoice.status_reply();
    };
    check_entry_limit(invoice, &account)?;
    if cx.origin == Origin::Operator {
        check_room(invoice)?;
    }
    let mut entry = posting_of(cx, record);
    entry.amount = Some(amount);
    entry.currency = payment.posting.currency;
    entry.test = payment.posting.test;
    let counts = payment.counts && !account.book.is_void(&record.id);
    if counts {
        await_retry_after_typed(cx, invoice, &record.kind);
    }
    change_money(cx, invoice, MoneyChangeCause::Other, |cx, invoice| {
        audit_entry(cx, invoice, &entry);
        let mut fact = new_fact(cx, invoice, FactKind::Entry(Box::new(entry)));
        if is_old && fact.status == InvoiceStatus::Paid {
            // The invoice was PAID only within this command.
            fact.status = InvoiceStatus::Review;
        }
        let purpose = purpose_of(invoice, &record.id).filter(|_| !is_dispute);
        open_journal(invoice.change()).push(fact);
        if let Some(purpose) = purpose {
            append_purpose(cx, invoice, &record.id, purpose);
        }
        doubt_money_back(cx, invoice, &record.id);
        if is_dispute && counts {
            let taken = currency.map_or(amount.to_string(), |currency| {
                Money::new(amount.get(), currency).to_string()
            });
            let why = format!(
                "the bank took back {taken} of {} in {}",
                payment.id(),
                record.id
            );
            invoice.change().notes_mut().reason = Detail::new(&why).ok();
            cx.evidence = Evidence::new(&why).ok();
        }
    });
    invoice.status_reply()
}

/// Notes that the provider shows an entry which an operator has typed. It cannot be undone any
/// more, counts again if it was, and has the provider's amount.
///
/// A transfer with another amount raises a question instead, once. It may be a slip, or the
/// operator has typed one payment in parts on several invoices.
pub(crate) fn verify_entry(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    account: &Account,
    line: &Line,
    amount: Option<AmountMinor>,
) {
    // A provider knows nothing of the refund of a transfer.
    let payment = line.kind().payment().and_then(|id| account.book.line(id));
    let is_at_provider = payment.is_none_or(|payment| !payment.is_typed_transfer());
    let is_by_provider = cx.origin == Origin::Program && is_at_provider;
    if !is_by_provider || !line.is_typed(account) || !invoice.has_journal() {
        return;
    }
    let shown = Posting {
        amount: amount.or(line.posting.amount),
        ..line.posting.clone()
    };
    let is_news = match line.void {
        Some(void) => void.reason == VoidReason::Undone,
        None => shown != line.posting,
    };
    if is_news && line.counts && line.is_typed_transfer() {
        let doubted = FactKind::Doubted {
            entry: shown.id,
            doubt: Doubt::OtherSum,
        };
        if invoice.journal().iter().all(|fact| fact.kind != doubted) {
            change_money(
                cx,
                invoice,
                MoneyChangeCause::Contradiction,
                |cx, invoice| {
                    append_fact(cx, invoice, doubted);
                },
            );
        }
    } else if is_news {
        change_money(cx, invoice, MoneyChangeCause::Other, |cx, invoice| {
            count_again(cx, invoice, &shown);
        });
    } else {
        let entry = shown.id;
        append_fact(cx, invoice, FactKind::Verified { entry });
    }
}

/// Lets an entry count as the provider shows it, even if it was void.
pub(crate) fn count_again(cx: &mut Context, invoice: &mut InvoiceHandle, shown: &Posting) {
    let entry = shown.id.clone();
    if let Some(amount) = shown.amount {
        let corrected = FactKind::Corrected {
            entry: entry.clone(),
            amount,
            date: shown.date,
        };
        append_fact(cx, invoice, corrected);
        audit_entry(cx, invoice, shown);
    }
    append_fact(cx, invoice, FactKind::Verified { entry });
}

/// Records that the provider has taken an entry back, even if the ledger has not heard of that
/// entry yet.
pub(crate) fn reverse_entry(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    account: &Account,
    report: &ReportOnPayment,
) -> Result<(), Rejection> {
    let Some((id, evidence)) = report.news.reversal(&report.payment) else {
        return Ok(());
    };
    let line = account.book.line(id);
    let is_won = matches!(report.news, PaymentNews::DisputeWon { .. });
    let fits = |line: &Line| match line.kind().payment() {
        Some(payment) => *payment == report.payment && line.is_dispute() == is_won,
        None => report.news == PaymentNews::Failed,
    };
    if !line.is_none_or(fits) {
        return Err(invalid(
            "entry_id",
            "that of a refund or dispute of this payment",
        ));
    }
    let void = account.book.void_of(id);
    // A settled record of an earlier release has the reversal as a strike.
    if void.is_some_and(|void| void.reason == VoidReason::Reversed || !invoice.has_journal()) {
        return Ok(());
    }
    if line.is_none() {
        check_entry_limit(invoice, account)?;
    }
    let at = report.at.unwrap_or(cx.wall_earliest());
    change_money(cx, invoice, MoneyChangeCause::Other, |cx, invoice| {
        let entry = id.clone();
        append_fact(cx, invoice, FactKind::Reversed { entry, at });
        if let Some(line) = line.filter(|line| line.void.is_none()) {
            audit_void(cx, invoice, line, evidence);
        }
        if is_won {
            let what = AuditEvent::DisputeWon { id: id.clone() };
            cx.audit_invoice(&invoice.id, what);
        }
    });
    if matches!(report.news, PaymentNews::RefundFailed { .. }) && void.is_none() {
        note_failed_refund(cx, invoice, id, line);
    }
    Ok(())
}

/// Audits that an entry no longer counts. For a payment, `follow_journal` does that with the
/// number of its attempt.
pub(super) fn audit_void(
    cx: &mut Context,
    invoice: &InvoiceHandle,
    line: &Line,
    evidence: Evidence,
) {
    if line.is_received() {
        cx.evidence = Some(evidence);
    } else {
        let reference = line.id().clone();
        let what = AuditEvent::PaymentStruck {
            reference,
            evidence,
        };
        cx.audit_invoice(&invoice.id, what);
    }
}

/// Returns the newest stage of a dispute. None: no gate has reported one.
pub(crate) fn dispute_stage(journal: &[Fact], id: &Reference) -> Option<DisputeStage> {
    journal.iter().rev().find_map(|fact| match &fact.kind {
        FactKind::Inquiry { dispute } if dispute == id => Some(DisputeStage::Inquiry),
        FactKind::Chargeback(taken) if taken.id == *id => Some(DisputeStage::Chargeback),
        _ => None,
    })
}

/// Returns the recorded payment with this id, also a struck one. None: release 2 has struck it, and
/// kept only its id.
pub(crate) fn payment_of<'a>(
    account: &'a Account,
    id: Option<&Reference>,
) -> Result<Option<&'a Line>, Rejection> {
    let line = id.and_then(|id| account.book.line(id));
    match line.filter(|line| line.kind().is_money_in()) {
        None if line.is_some() || !id.is_some_and(|id| account.book.is_void(id)) => {
            Err(invalid("payment_id", "that of a recorded payment"))
        }
        payment => Ok(payment),
    }
}
