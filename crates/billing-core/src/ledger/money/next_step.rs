//! Says what a person must do next about an account. A refund comes last, because each open
//! question can change its sum. Changes nothing.

use std::cmp::Reverse;

use billing_account::{Account, Line, Question};
use billing_types::{EntryKind, InvoiceNextStep, NextStepKind, Reference};

pub(crate) fn step(kind: NextStepKind, entry: Option<&Reference>, amount: u64) -> InvoiceNextStep {
    InvoiceNextStep {
        kind,
        entry: entry.cloned(),
        amount,
        other_invoice: None,
    }
}

/// Returns the step about a gap, or about the sum of an own invoice whose attempt still runs.
/// That attempt keeps the invoice out of REVIEW, and a debit can run for days.
pub(crate) fn step_outside_review(account: &Account) -> Option<InvoiceNextStep> {
    let gap = account.balance.gap;
    if gap > 0 {
        Some(step(NextStepKind::RecordLostEntries, None, gap))
    } else if !account.book.has_one_sum {
        None
    } else if account.rule_change.is_some() {
        Some(step(NextStepKind::AcceptNewRules, None, 0))
    } else {
        step_about_entry(account).filter(|step| step.kind == NextStepKind::ExplainRefund)
    }
}

pub(crate) fn step_about_entry(account: &Account) -> Option<InvoiceNextStep> {
    // There is no sum to keep or refund before a dispute is decided, or a refund explained.
    let lacks_sum = account.awaits_dispute()
        || (account.balance.to_refund == 0 && account.asks(Question::RefundPurpose));
    let asked = account.questions.iter().filter_map(|(id, question)| {
        let is_moot = *question == Question::PaidBeforeCancellation && lacks_sum;
        Some((account.book.line(id).filter(|_| !is_moot)?, *question))
    });
    // No other answer is taken before those about a second id and about money that has gone back.
    // Then payments come first. The answer about a row's dispute is a requeue, so it comes last.
    let (line, question) = asked.min_by_key(|(line, question)| {
        let waits = !matches!(question, Question::SecondId | Question::MoneyBack);
        (waits, line.is_dispute(), line.is_refund())
    })?;
    let to_refund = account.balance.to_refund;
    let is_void = account
        .row()
        .is_some_and(|row| row.closed_by.is_some() && row.closing.is_some_and(|row| row.is_void));
    let (kind, amount) = match question {
        Question::Short => {
            let uncovered = account.balance.due + account.balance.gap;
            (NextStepKind::RecordLostEntries, uncovered)
        }
        Question::AboveDebt if account.is_given_up() || account.row.is_some() => {
            (NextStepKind::ConfirmOrStrike, line.amount)
        }
        Question::AboveDebt | Question::MaybeSubtracted => (NextStepKind::StateDebt, line.amount),
        Question::Uncounted if is_void && account.awaits_dispute() => return None,
        Question::Uncounted if is_void && to_refund > 0 => (NextStepKind::Refund, to_refund),
        Question::Uncounted if line.is_dispute() => (NextStepKind::CheckDispute, line.amount),
        Question::Uncounted => (NextStepKind::ListPayment, line.amount),
        Question::PaidBeforeCancellation => (NextStepKind::KeepOrRefund, to_refund),
        Question::RefundPurpose => {
            // The whole gift that a yes records. If 10 of 30 are surely a gift, a question about
            // the other 20 alone could mean 20 in all.
            let gift = line.amount - account.purposes.below_most.by(line);
            (NextStepKind::ExplainRefund, gift)
        }
        Question::NotSubmitted
        | Question::OtherSum
        | Question::Contradicted
        | Question::OtherCustomer
        | Question::SecondId
        | Question::MoneyBack
        | Question::OtherDebt => (NextStepKind::ConfirmOrStrike, line.amount),
    };
    Some(step(kind, Some(line.id()), amount))
}

pub(crate) fn step_about_lost_change(account: &Account) -> Option<InvoiceNextStep> {
    let reference = &account.lost_change()?.reference;
    let due = account.balance.due;
    Some(step(NextStepKind::CheckLostChange, Some(reference), due))
}

pub(crate) fn step_about_overpayment(account: &Account) -> InvoiceNextStep {
    let to_refund = account.balance.to_refund;
    if let Some(dispute) = account
        .book
        .open_disputes
        .first()
        .filter(|_| account.awaits_dispute())
    {
        let excess = account.sums.balance.to_refund;
        return step(NextStepKind::AwaitDispute, Some(&dispute.id), excess);
    }
    if to_refund > 0 {
        let payment = safest_to_refund(account, to_refund).map(Line::id);
        return step(NextStepKind::Refund, payment, to_refund);
    }
    match account.received().last() {
        Some(newest) => step(
            NextStepKind::ConfirmOrStrike,
            Some(newest.id()),
            account.sums.covered,
        ),
        None => step(NextStepKind::ResolveAttempt, None, 0),
    }
}

/// Returns the payment from which `amount` is best refunded.
///
/// A bank can return a debit even after its refund, so the merchant would lose it twice. Stripe
/// refunds no disputed payment. Of the others, one that is large enough comes first. Then a card
/// goes before a transfer, because its refund also rules out its dispute. That is not known of an
/// application's provider, so there a transfer comes first of all. Last, the newest wins.
fn safest_to_refund(account: &Account, amount: u64) -> Option<&Line> {
    let refundable = account.book.payments().filter(|payment| payment.left() > 0);
    refundable.min_by_key(|payment| {
        (
            account.book.has_one_sum && *payment.kind() == EntryKind::Payment,
            payment.is_debit,
            payment.lost > 0,
            payment.left() < amount,
            *payment.kind() == EntryKind::Transfer,
            Reverse(payment.position),
        )
    })
}
