//! Builds what readers see of a record whose money is in the fields of releases 1 to 4, by the
//! rules of release 4. Such a record keeps its sums until its money changes.

use billing_types::legacy_entry::{Decision, Question};
use billing_types::{InvoiceId, InvoiceNextStep, NextStepKind, Reference, StopReason};

use crate::ledger::Ledger;
use crate::ledger::record::{Invoice, Phase};

/// Returns what a person must do next about the invoice, or None if it needs no decision.
/// Outside REVIEW, that is only to state a missing debt, or to record the entries that explain
/// a gap. In REVIEW, the order is: state the debt, resolve the attempt, split a payment, decide
/// about an entry, refund.
pub(super) fn next_step_v4(ledger: &Ledger, invoice: &Invoice) -> Option<InvoiceNextStep> {
    let step = |kind, entry: Option<&Reference>, amount, other: Option<&InvoiceId>| {
        let entry = entry.cloned();
        let other_invoice = other.cloned();
        Some(InvoiceNextStep {
            kind,
            entry,
            amount,
            other_invoice,
        })
    };
    let is_in_review = matches!(invoice.phase, Phase::Review(_));
    let is_awaited = invoice.awaits_debt() && invoice.phase == Phase::Ready;
    if is_awaited || (is_in_review && invoice.submission.is_none()) {
        return step(NextStepKind::StateDebt, None, 0, None);
    }
    if !is_in_review {
        let gap = invoice.extension.gap.map(|_| invoice.balance_v4().gap);
        return step(
            NextStepKind::RecordLostEntries,
            None,
            gap.filter(|gap| *gap > 0)?,
            None,
        );
    }
    if invoice.unresolved_attempt().is_some() {
        return step(NextStepKind::ResolveAttempt, None, 0, None);
    }
    for offer in invoice.offers() {
        if let Some(other) = ledger.invoices_awaiting_split(invoice, &offer.id).next() {
            let lacking = other.sums_v4().lacking();
            return step(
                NextStepKind::SplitPayment,
                Some(&offer.id),
                lacking,
                Some(&other.id),
            );
        }
    }
    let sums = invoice.sums_v4();
    let entries = invoice.entries_v4();
    if let Some((holder, payment)) = invoice.share_question() {
        return step(
            NextStepKind::TakeShare,
            Some(payment),
            sums.lacking(),
            Some(holder),
        );
    }
    let is_void =
        invoice.has_closed_row() && invoice.closing_v4().is_some_and(|closing| closing.is_void);
    let to_refund = sums.balance.to_refund;
    let asked = entries
        .iter()
        .filter(|entry| !entry.struck)
        .filter_map(|entry| Some((entry, entry.question?)));
    // The answer about a dispute is a requeue, so it comes after all others.
    if let Some((entry, question)) = asked.min_by_key(|asked| asked.0.kind.payment().is_some()) {
        let amount = invoice.amount_of_v4(entry);
        let (kind, amount) = match question {
            Question::Short => (NextStepKind::RecordLostEntries, sums.balance.due),
            Question::AboveDebt if invoice.is_given_up_v4() || invoice.extension.row.is_some() => {
                (NextStepKind::ConfirmOrStrike, amount)
            }
            Question::Uncounted if is_void && to_refund > 0 => (NextStepKind::Refund, to_refund),
            Question::AboveDebt => (NextStepKind::StateDebt, amount),
            Question::Uncounted if entry.kind.is_money_in() => (NextStepKind::ListPayment, amount),
            Question::Uncounted => (NextStepKind::CheckDispute, amount),
            Question::NotSubmitted
            | Question::OtherSum
            | Question::AttemptNotOpen
            | Question::OtherDebt => (NextStepKind::ConfirmOrStrike, amount),
        };
        return step(kind, Some(&entry.id), amount, None);
    }
    let newest = invoice.charges.last().map(|charge| &charge.reference);
    match (to_refund, newest) {
        (0, None) => step(NextStepKind::ResolveAttempt, None, 0, None),
        (0, Some(_)) => step(NextStepKind::ConfirmOrStrike, newest, sums.kept, None),
        (amount, _) => step(NextStepKind::Refund, newest, amount, None),
    }
}

/// Why a worker has cancelled or postponed the invoice.
pub(super) fn stop_reason_v4(invoice: &Invoice) -> Option<StopReason> {
    match invoice.decision_v4() {
        Some(Decision::Cancelled { by_row: true, .. }) => Some(StopReason::RowClosed),
        _ => invoice.extension.stop_reason,
    }
}
