//! Asks an operator about the changes that a restore may have lost. See
//! docs/internals/debts.md#changes-that-a-restore-has-lost.
//!
//! The provider shows that something has happened to an invoice, and not what. So the invoice is in
//! REVIEW while anything is due, until an operator confirms that amount or the provider proves it.
//! A part payment or a correction ends nothing, because the ledger cannot tell a repeat from a new
//! one.

use billing_types::{
    AmountMinor, AuditEvent, Awaited, FactKind, InvoiceNextStep, NextStepKind, Rejection, Reply,
    ReportLostChange, invalid,
};

use crate::ledger::money::{MoneyChangeCause, append_facts, check_room};
use crate::ledger::record::{Context, InvoiceHandle, Phase};

/// Records the sign of a lost change, which replaces an earlier one. An id that the ledger
/// lacks then waits for its debt. Changes nothing for a PAID or CANCELLED invoice, or for a
/// sign that the journal has, even after an operator has answered it.
pub(crate) fn report_lost_change(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    report: &ReportLostChange,
) -> Result<Reply, Rejection> {
    let change = Box::new(report.change.clone());
    let found = FactKind::LostChangeFound(change.clone());
    if invoice.is_settled() || invoice.journal().iter().any(|fact| fact.kind == found) {
        return invoice.status_reply();
    }
    check_room(invoice)?;
    invoice.change().await_debt(&Awaited::default());
    let what = AuditEvent::LostChangeFound(change);
    cx.audit_invoice(&invoice.id, what);
    append_facts(cx, invoice, MoneyChangeCause::Other, [found])
}

/// Records an operator's word that the amount of the invoice's next step is still owed. That is
/// the amount due after a lost change, or the part of the debt that our payment has not
/// covered. Refuses another amount, and an invoice with another step. A repeat changes nothing.
///
/// For example, we charged 57, and the debt is stated again with 103. The operator knows that
/// the 46 are a late fee and no lost transfer, so they become due.
pub(crate) fn confirm_due(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    amount: AmountMinor,
    step: Option<InvoiceNextStep>,
) -> Result<Reply, Rejection> {
    let account = invoice.account();
    let ended = FactKind::LostChangeEnded { due: amount.get() };
    let owed = FactKind::ShortfallOwed { amount };

    let (answer, asked) = match step.map(|step| (step.kind, step.amount)) {
        Some((NextStepKind::CheckLostChange, asked)) => (ended, asked),
        Some((NextStepKind::RecordLostEntries, asked)) => (owed, asked),
        _ => {
            let journal = invoice.journal();
            if journal
                .iter()
                .any(|fact| fact.kind == ended || fact.kind == owed)
            {
                return invoice.status_reply();
            }
            let bound = "that of an invoice whose next step is about a restore";
            return Err(invalid("invoice_id", bound));
        }
    };
    if amount.get() != asked {
        let bound = format!("{asked}, which is open by the ledger: record what differs first");
        return Err(invalid("amount_minor", bound));
    }
    check_room(invoice)?;
    let what = AuditEvent::DueConfirmed { amount };
    cx.audit_invoice(&invoice.id, what);
    if invoice.phase != Phase::Paid {
        return append_facts(cx, invoice, MoneyChangeCause::WaitEnded, [answer]);
    }
    // The answer reopens a PAID invoice, so it gets the hour that follows a correction.
    let requeued = account.is_stopped_by_loss.then_some(FactKind::Requeued);
    let facts = requeued.into_iter().chain([answer]);
    append_facts(cx, invoice, MoneyChangeCause::Correction, facts)
}
