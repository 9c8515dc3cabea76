//! Says what a person must do next about an invoice. A refund comes last, because each open
//! question can change its sum.

use billing_account::{Account, Question};
use billing_types::{InvoiceNextStep, NextStepKind};

use super::older::next_step_v4;
use crate::ledger::Ledger;
use crate::ledger::collection::asks_for_total;
use crate::ledger::money::{
    step, step_about_entry, step_about_lost_change, step_about_overpayment, step_outside_review,
    takes_totals,
};
use crate::ledger::record::{Invoice, Phase};
use crate::ledger::worker::{hides_excess, needs_total};

/// Returns the next step of `money_view`.
pub(super) fn next_step_for_readers(ledger: &Ledger, invoice: &Invoice) -> Option<InvoiceNextStep> {
    if invoice.has_older_money() {
        return next_step_v4(ledger, invoice);
    }
    // A scan meets mostly such invoices, and builds no account for them.
    if !invoice.has_journal() && invoice.is_open() && !invoice.awaits_debt() {
        return None;
    }
    ledger.shown_step(invoice, &invoice.account())
}

impl Ledger {
    /// Returns what a person must do next about the invoice, or None if it needs no decision.
    /// Outside REVIEW, that is only to state a missing debt, or [`step_outside_review`].
    /// In REVIEW, the order is: state the debt, resolve the attempt, accept the sums
    /// of an upgrade, decide about another customer's payment, answer about a row, split a payment,
    /// state the total, decide about an entry, check a lost change, wait for a dispute, refund.
    pub(crate) fn next_step(
        &self,
        invoice: &Invoice,
        account: &Account,
    ) -> Option<InvoiceNextStep> {
        let is_in_review = matches!(invoice.phase, Phase::Review(_));
        let is_awaited = invoice.awaits_debt() && invoice.phase == Phase::Ready;
        if is_awaited || (is_in_review && invoice.submission.is_none()) {
            return Some(step(NextStepKind::StateDebt, None, 0));
        }
        if !is_in_review {
            return step_outside_review(account);
        }
        if invoice.unresolved_attempt().is_some() {
            return Some(step(NextStepKind::ResolveAttempt, None, 0));
        }
        if account.rule_change.is_some() {
            return Some(step(NextStepKind::AcceptNewRules, None, 0));
        }
        if let Some(payment) = account.book.asked_payments().next() {
            let kind = NextStepKind::ConfirmOrStrike;
            return Some(step(kind, Some(payment.id()), payment.amount));
        }
        self.step_about_row(invoice, account)
            .or_else(|| self.step_about_shares(invoice, account))
            .or_else(|| account.is_money_unsure.then(InvoiceNextStep::state_total))
            .or_else(|| step_about_entry(account))
            .or_else(|| step_about_lost_change(account))
            .or_else(|| Some(step_about_overpayment(account)))
    }

    fn step_about_row(&self, invoice: &Invoice, account: &Account) -> Option<InvoiceNextStep> {
        if let Some(open) = account.rise {
            return Some(step(NextStepKind::AcceptRise, None, open.get()));
        }
        if let Some(newest) = &account.copy {
            let waiting = self.copies_of(invoice).next();
            return Some(InvoiceNextStep {
                other_invoice: Some(waiting.map_or(newest, |copy| &copy.id).clone()),
                ..step(NextStepKind::DecideVoidRow, None, account.held())
            });
        }
        let void = invoice.extension.awaited_void_row.as_ref()?;
        Some(InvoiceNextStep {
            other_invoice: Some(void.invoice.clone()),
            ..step(NextStepKind::AwaitVoidRow, None, void.held)
        })
    }

    fn step_about_shares(&self, invoice: &Invoice, account: &Account) -> Option<InvoiceNextStep> {
        for offer in invoice.offers() {
            if let Some(other) = self.invoices_awaiting_split(invoice, &offer.id).next() {
                let lacking = other.account().sums.lacking();
                return Some(InvoiceNextStep {
                    other_invoice: Some(other.id.clone()),
                    ..step(NextStepKind::SplitPayment, Some(&offer.id), lacking)
                });
            }
        }
        let (holder, payment) = invoice.share_question()?;
        Some(InvoiceNextStep {
            other_invoice: Some(holder.clone()),
            ..step(
                NextStepKind::TakeShare,
                Some(payment),
                account.sums.lacking(),
            )
        })
    }

    /// Returns the step that readers see. The question for the total replaces each step that would
    /// rest on a guess about the row.
    pub(super) fn shown_step(
        &self,
        invoice: &Invoice,
        account: &Account,
    ) -> Option<InvoiceNextStep> {
        let mut step = self.next_step(invoice, account);
        if let Some(refund) = step
            .as_mut()
            .filter(|step| step.kind == NextStepKind::Refund)
            && takes_totals(&self.cx)
            && account.fits_cancelled_debt()
            && (!account.book.has_one_sum || account.is_cancelled_debt_paid())
        {
            let plain = refund.clone();
            refund.kind = NextStepKind::KeepOrRefund;
            // The question is whether this payment was owed. One from before the cancellation was,
            // so a true answer about it would keep the excess.
            let mut late = account.payments_after_cancellation();
            if !late.any(|line| refund.entry.as_ref() == Some(line.id()))
                && let Some(newest) = account.payments_after_cancellation().last()
            {
                refund.entry = Some(newest.id().clone());
            }
            // To keep one payment would not settle the excess of several.
            let kept = refund.entry.as_ref().and_then(|id| account.book.line(id));
            if invoice.has_plain_sum() && kept.is_some_and(|line| line.left() < refund.amount) {
                *refund = plain;
            }
        }
        let needs_total = needs_total(&self.cx, invoice, account);
        let asks = match step.as_ref().map(|step| step.kind) {
            None => needs_total || asks_for_total(invoice, account),
            Some(
                NextStepKind::Refund | NextStepKind::KeepOrRefund | NextStepKind::AwaitDispute,
            ) => hides_excess(&self.cx, account),
            // The answer about a closed row is a confirmation, which a refund in question prevents.
            Some(NextStepKind::ListPayment) => {
                let is_refund_unclear = account.asks(Question::RefundPurpose);
                // No table lists a payment that has gone back in full.
                let is_refunded = step
                    .iter()
                    .flat_map(|step| &step.entry)
                    .filter_map(|id| account.book.line(id))
                    .any(|payment| payment.refunded == payment.amount);
                let has_no_answer = is_refunded || (invoice.has_closed_row() && is_refund_unclear);
                needs_total || (takes_totals(&self.cx) && has_no_answer)
            }
            Some(NextStepKind::CheckDispute | NextStepKind::RecordLostEntries) => needs_total,
            // The sum in question would rest on a guess, and the answer would outlast it.
            Some(NextStepKind::ExplainRefund) => hides_excess(&self.cx, account),
            // A rise from the query `total` is no guess.
            Some(NextStepKind::AcceptRise) => needs_total && !invoice.has_read_sums(),
            Some(_) => false,
        };
        if asks {
            Some(InvoiceNextStep::state_total())
        } else {
            step
        }
    }
}
