//! Records the money that goes back from a payment, and what else the provider shows about it: an
//! open or won dispute, a refund that has failed, a debit. Each of these is a fact of its own, and
//! they may come in any order.

use billing_account::{Account, Line};

use super::entries::{audit_entry, posting_of};
use super::status::{MoneyChangeCause, append_fact, change_money, new_fact};
use super::undo::audit_correction;
use crate::audit::AuditEvent;
use crate::command::{LowerDispute, PaymentNews, RecordEntry, ReportDisputeStage, ReportOnPayment};
use crate::entry::{EntryKind, VoidReason};
use crate::ids::{AmountMinor, Detail, Evidence, FencingToken, Reference};
use crate::journal::{DisputeStage, Doubt, Fact, FactKind, OpenDispute, Origin, Posting};
use crate::ledger::collection::failed_refunds::note_failed_refund;
use crate::ledger::own_charge::money_back::doubt_money_back;
use crate::ledger::record::context::Context;
use crate::ledger::record::invoice_handle::InvoiceHandle;
use crate::money::Money;
use crate::rejection::{Rejection, invalid};
use crate::reply::{InvoiceStatus, Reply};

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
            verify(cx, invoice, &account, known, record.amount);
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
        Some(amount) => amount.get().min(payment.amount),
        None => left,
    };
    let Ok(amount) = AmountMinor::new(amount) else {
        return invoice.status_reply();
    };
    invoice.check_entry_limit(&account)?;
    if cx.origin == Origin::Operator {
        invoice.check_room()?;
    }
    let mut entry = posting_of(cx, record);
    entry.amount = Some(amount);
    entry.currency = payment.posting.currency;
    entry.test = payment.posting.test;
    let counts = payment.counts && !account.book.is_void(&record.id);
    change_money(cx, invoice, MoneyChangeCause::Other, |cx, invoice| {
        audit_entry(cx, invoice, &entry);
        let mut fact = new_fact(cx, invoice, FactKind::Entry(Box::new(entry)));
        if is_old && fact.status == InvoiceStatus::Paid {
            // The invoice was PAID only within this command.
            fact.status = InvoiceStatus::Review;
        }
        invoice.change().open_journal().push(fact);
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
pub(crate) fn verify(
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

/// Records what the provider shows about a payment. Refuses a payment that is not recorded.
pub(crate) fn report_on_payment(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    report: &ReportOnPayment,
) -> Result<Reply, Rejection> {
    let account = invoice.account();
    let Some(payment) = payment_of(&account, Some(&report.payment))? else {
        return invoice.status_reply();
    };
    match &report.news {
        // This changes no money, so a settled record of an earlier release stays as it is.
        PaymentNews::IsDebit if payment.is_debit || !invoice.has_journal() => {}
        PaymentNews::IsDebit => {
            let payment = report.payment.clone();
            append_fact(cx, invoice, FactKind::Debit { payment });
        }
        PaymentNews::DisputeOpened { id, amount } => {
            let dispute = OpenDispute {
                id: id.clone(),
                payment: report.payment.clone(),
                amount: *amount,
                opened_at: report.at.unwrap_or(cx.wall_earliest()),
            };
            open_dispute(cx, invoice, &account, dispute)?;
        }
        PaymentNews::Failed if payment.is_verified || *payment.kind() != EntryKind::Payment => {
            return Err(invalid(
                "payment_id",
                "that of a payment that an operator has resolved",
            ));
        }
        PaymentNews::DisputeWon { .. } | PaymentNews::RefundFailed { .. } | PaymentNews::Failed => {
            reverse(cx, invoice, &account, report)?
        }
    }
    invoice.status_reply()
}

/// Gives a lost dispute a lower amount. For example, a bank takes all of a payment of 80, and
/// later returns the 20 that were refunded before. A void dispute stays void.
pub(crate) fn lower_dispute(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    lower: &LowerDispute,
) -> Result<Reply, Rejection> {
    let account = invoice.account();
    let line = account
        .book
        .line(&lower.dispute)
        .filter(|line| line.is_dispute() && line.kind().payment() == Some(&lower.payment))
        .filter(|line| !account.book.is_copied_dispute(line))
        .ok_or_else(|| invalid("entry_id", "that of a lost dispute of this payment"))?;
    if line.void.is_some() || line.posting.amount <= Some(lower.amount) {
        return invoice.status_reply();
    }
    invoice.check_room()?;
    change_money(cx, invoice, MoneyChangeCause::Other, |cx, invoice| {
        let corrected = FactKind::Corrected {
            entry: lower.dispute.clone(),
            amount: lower.amount,
            date: line.posting.date,
        };
        append_fact(cx, invoice, corrected);
        audit_correction(cx, invoice, &lower.dispute, lower.amount, None);
        if let Some(currency) = invoice.currency().filter(|_| line.counts) {
            let kept = Money::new(lower.amount.get(), currency);
            let why = format!(
                "the bank took back {kept} of {} in {}",
                lower.payment, lower.dispute
            );
            invoice.change().notes_mut().reason = Detail::new(&why).ok();
        }
    });
    invoice.status_reply()
}

/// Records that a dispute is an inquiry, or has taken the money. Changes nothing once the ledger
/// knows the bank's decision, because that is in a month's list already.
pub(crate) fn report_dispute_stage(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    report: &ReportDisputeStage,
) -> Result<Reply, Rejection> {
    let account = invoice.account();
    let Some(payment) = payment_of(&account, Some(&report.payment))? else {
        return invoice.status_reply();
    };
    let id = &report.dispute;
    let journal = invoice.journal();
    let is_decided = account.book.line(id).is_some() || account.book.is_void(id);
    if is_decided || dispute_stage(&journal, id) >= Some(report.stage) {
        return invoice.status_reply();
    }
    invoice.check_room()?;
    // The months before the upgrade were exported without this movement.
    let is_from_before_upgrade = journal.iter().any(|fact| {
        matches!(&fact.kind, FactKind::DisputeOpened(known) if known.id == *id)
            && fact.recorded_at < cx.extension.totals_since
    });
    let taken_at = report.at.filter(|_| !is_from_before_upgrade);
    let fact = match report.stage {
        DisputeStage::Inquiry => FactKind::Inquiry {
            dispute: id.clone(),
        },
        DisputeStage::Chargeback => FactKind::Chargeback(Box::new(OpenDispute {
            id: id.clone(),
            payment: report.payment.clone(),
            amount: AmountMinor::new(report.amount.get().min(payment.amount))?,
            opened_at: taken_at.unwrap_or(cx.wall_earliest()),
        })),
        _ => return Err(invalid("stage", "one that the ledger knows")),
    };
    change_money(cx, invoice, MoneyChangeCause::Other, |cx, invoice| {
        append_fact(cx, invoice, fact);
    });
    invoice.status_reply()
}

/// Changes nothing if the ledger knows the dispute, open or decided.
fn open_dispute(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    account: &Account,
    dispute: OpenDispute,
) -> Result<(), Rejection> {
    let is_opening =
        |kind: &FactKind| matches!(kind, FactKind::DisputeOpened(known) if known.id == dispute.id);
    let is_known = account.book.line(&dispute.id).is_some()
        || account.book.is_void(&dispute.id)
        || invoice.journal().iter().any(|fact| is_opening(&fact.kind));
    if is_known {
        return Ok(());
    }
    invoice.check_entry_limit(account)?;
    let payment = account.book.line(&dispute.payment);
    let what = AuditEvent::DisputeOpened {
        id: dispute.id.clone(),
        payment: dispute.payment.clone(),
        amount: dispute.amount,
        currency: payment
            .and_then(|line| line.posting.currency)
            .or(invoice.currency()),
    };
    change_money(cx, invoice, MoneyChangeCause::Other, |cx, invoice| {
        cx.append_audit(what, Some(&invoice.id), FencingToken::NONE, None);
        append_fact(cx, invoice, FactKind::DisputeOpened(Box::new(dispute)));
    });
    Ok(())
}

/// Records that the provider has taken an entry back, even if the ledger has not heard of that
/// entry yet.
pub(crate) fn reverse(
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
        invoice.check_entry_limit(account)?;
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
            cx.append_audit(what, Some(&invoice.id), FencingToken::NONE, None);
        }
    });
    if matches!(report.news, PaymentNews::RefundFailed { .. }) && void.is_none() {
        note_failed_refund(cx, invoice, id, line.map(|refund| refund.amount));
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
        cx.append_audit(what, Some(&invoice.id), FencingToken::NONE, None);
    }
}

/// Returns the newest stage of a dispute. None: no gate has reported one.
pub(super) fn dispute_stage(journal: &[Fact], id: &Reference) -> Option<DisputeStage> {
    journal.iter().rev().find_map(|fact| match &fact.kind {
        FactKind::Inquiry { dispute } if dispute == id => Some(DisputeStage::Inquiry),
        FactKind::Chargeback(taken) if taken.id == *id => Some(DisputeStage::Chargeback),
        _ => None,
    })
}

/// Returns the recorded payment with this id, also a struck one. None: release 2 has struck it, and
/// kept only its id.
fn payment_of<'a>(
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
