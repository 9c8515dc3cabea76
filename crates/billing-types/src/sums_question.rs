//! Decides whether an invoice's sums are in question. People are then shown that question, and no
//! amount to collect. No rule about money depends on it.

use crate::debt::NextStepKind;

/// What billingd must learn before it knows how much an invoice still owes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SumsQuestion {
    /// The answer to the invoice's next step can change its sums.
    NextStep,
    /// The provider or the database differs from the ledger, or no worker can read the row.
    Finding,
    /// The application has stated another debt, which the ledger could not take.
    InvoiceChanged,
    /// The application's look-ups may have missed payments.
    NoPaymentFound,
    /// A payment that the ledger lacks may have paid the invoice.
    PaymentInQuestion,
    /// The row differs from the ledger. That becomes a next step if it lasts for an hour.
    BooksDiffer,
}

/// The facts about an invoice from which its [`SumsQuestion`] follows. The ledger knows them, and so
/// does each reader of the invoice, so a total agrees with the invoices behind it.
#[derive(Clone, Copy, Debug)]
pub struct OpenMatters {
    pub step: Option<NextStepKind>,
    pub has_finding: bool,
    /// The invoice needs a person because its application has changed it.
    pub is_changed: bool,
    /// The invoice needs a person because its look-ups may have missed payments.
    pub may_lack_payments: bool,
    /// A gate has asked a question of [`crate::unnamed`].
    pub has_payment_in_question: bool,
    pub books_differ: bool,
}

impl OpenMatters {
    /// Returns the first question about the sums, or None if they are known.
    #[must_use]
    pub fn sums_question(self) -> Option<SumsQuestion> {
        if self.step.is_some_and(questions_sums) {
            Some(SumsQuestion::NextStep)
        } else if self.has_finding {
            Some(SumsQuestion::Finding)
        } else if self.is_changed {
            Some(SumsQuestion::InvoiceChanged)
        } else if self.may_lack_payments {
            Some(SumsQuestion::NoPaymentFound)
        } else if self.has_payment_in_question {
            Some(SumsQuestion::PaymentInQuestion)
        } else if self.books_differ {
            Some(SumsQuestion::BooksDiffer)
        } else {
            None
        }
    }
}

fn questions_sums(step: NextStepKind) -> bool {
    match step {
        // The sums are known. A person needs the amount to find an attempt at the provider.
        NextStepKind::ResolveAttempt
        | NextStepKind::Refund
        | NextStepKind::AwaitDispute
        | NextStepKind::CheckRepeats => false,
        NextStepKind::ConfirmOrStrike
        | NextStepKind::ListPayment
        | NextStepKind::CheckDispute
        | NextStepKind::RecordLostEntries
        | NextStepKind::StateDebt
        | NextStepKind::SplitPayment
        | NextStepKind::TakeShare
        | NextStepKind::KeepOrRefund
        | NextStepKind::ExplainRefund
        | NextStepKind::AcceptRise
        | NextStepKind::DecideVoidRow
        | NextStepKind::AwaitVoidRow
        | NextStepKind::AcceptNewRules
        | NextStepKind::CheckLostChange
        | NextStepKind::StateTotal => true,
    }
}
