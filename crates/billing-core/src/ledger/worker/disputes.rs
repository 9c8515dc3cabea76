//! Records what the provider shows about a payment: an open or won dispute, a refund that has
//! failed, a debit. Each of these is a fact in the journal.

use billing_account::Account;
use billing_types::{
    AmountMinor, AuditEvent, Detail, DisputeStage, EntryKind, FactKind, LowerDispute, Money,
    OpenDispute, PaymentNews, Rejection, Reply, ReportDisputeStage, ReportOnPayment, invalid,
};

use crate::ledger::money::{
    MoneyChangeCause, append_fact, audit_correction, change_money, check_entry_limit, check_room,
    dispute_stage, payment_of, reverse_entry,
};
use crate::ledger::record::{Context, InvoiceHandle};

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
            reverse_entry(cx, invoice, &account, report)?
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
    check_room(invoice)?;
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
    check_room(invoice)?;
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
    check_entry_limit(invoice, account)?;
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
        cx.audit_invoice(&invoice.id, what);
        append_fact(cx, invoice, FactKind::DisputeOpened(Box::new(dispute)));
    });
    Ok(())
}
