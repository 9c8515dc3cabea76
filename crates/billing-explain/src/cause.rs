//! Decides why an invoice waits for a person's answer. Pure, and without words: [`crate::question`]
//! has those, and [`crate::choices`] has the answers.

use billing_proto::convert::WireEnum;
use billing_proto::v1::EntryDoubt;
use billing_types::{InvoiceStatus, NextStepKind};

use crate::facts::{InvoiceFacts, StepFacts};

/// Why the ledger asks about an invoice. It is finer than the kind of the next step, which has one
/// value for several questions. The step has the entry, the amount and the other invoice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// A worker's attempt has no answer, and the provider cannot be asked.
    Unanswered,
    /// An application that charges by itself has not reported the outcome.
    Unreported,
    /// The review has neither an open attempt nor a payment any more.
    NothingLeft,
    /// The customer has paid too much.
    Overpaid,
    /// The payments that an application has reported are too much. Two of them may be one.
    ReportedTooMuch,
    /// The customer has paid too much, and a dispute may still take that money.
    OverpaidInDispute,
    /// The entry has another amount or currency, or has expected another debt.
    UnexpectedEntry,
    /// An application has reported a payment that contradicts its permission or another report.
    UnexpectedReport,
    /// As `UnexpectedReport`, and the payment is one too many. It may repeat another one.
    SurplusReport,
    /// The payment of an attempt that has paid already. It may be that payment under another id.
    SecondId,
    /// The provider's news does not tell whether the return or the refund is reversed.
    UnclearReversal,
    /// The return or the refund is of a payment that a person has struck.
    OfStruckPayment,
    /// A person has typed the return or the refund, and the provider may report the same.
    MayRepeatNews,
    /// News has the reference of an attempt that the ledger lacks, with its whole invoice.
    NewsOfLostAttempt,
    /// A paid or cancelled own invoice has an open sum. The ledger names no step.
    OpenSum,
    /// The highest version has another customer or currency than the invoice's money. The ledger
    /// names no step for that, and the answer comes before any refund.
    OtherVersion,
    /// Another customer has made the payment.
    OtherPayer,
    /// The open row may or may not count the payment.
    PaymentMayBeCounted,
    /// The row is closed, and does not list the payment.
    PaymentOnClosedRow,
    /// The row may or may not count the dispute.
    DisputeMayBeCounted,
    /// No entry covers a part of the debt that billingd's charge has left out.
    Gap,
    /// The provider shows that a restore has lost a change.
    LostChange,
    /// A restore has lost the whole invoice, which had no money.
    LostInvoice,
    /// Entries or a hold wait for the first statement of the debt.
    NoDebt,
    /// A job's lower amount or a file's open amount may have the entry subtracted already.
    MaybeSubtracted,
    /// billingd's payment took more than the debt, so a restore may have lost a correction.
    AboveDebt,
    /// The payment may also pay the other invoice.
    MayPayOther,
    /// A payment of the other invoice may also pay this one.
    MayBePaidByOther,
    /// The payment was reported after the cancellation, and may have been owed. With one sum, that
    /// is any money which was given up and has come after all.
    PaidAlthoughCancelled,
    /// The refund may have been a gift, or may have returned an overpayment.
    RefundUnexplained,
    /// An upgrade has changed the sums.
    SumsChanged,
    /// A job's calls with other metadata have got the payment of an earlier call.
    RepeatsDiffer,
    /// The row asks for more than before.
    RowRaised,
    /// The row is void and still has money, and the other invoice may be its copy.
    VoidRow,
    /// The invoice may be the copy of the other one, whose void row still has money.
    MayBeCopy,
    /// The row has no total, and its remainder does not say what is owed.
    TotalNeeded,
    /// The row has asked for another amount than is due, for an hour.
    BooksDiffer,
    /// The row's other money and the entries are too much, or may be the same money.
    MayCountTwice,
    /// The money may be too much, and a worker has yet to read the row's total again.
    TotalUnread,
    /// A newer node asks a question that this version does not know.
    Unknown,
}

impl Cause {
    /// Whether only `Act.answer_entry` or a strike answers it. The ledger takes no other answer
    /// before that.
    pub fn has_own_answer(self) -> bool {
        matches!(
            self,
            Cause::SecondId
                | Cause::UnclearReversal
                | Cause::OfStruckPayment
                | Cause::MayRepeatNews
        )
    }
}

impl InvoiceFacts {
    /// Returns why the invoice waits for an answer, with its next step. `None`: it asks nothing.
    pub fn question(&self) -> Option<(Cause, StepFacts)> {
        if self.asked_version().is_some() {
            return Some((Cause::OtherVersion, StepFacts::default()));
        }
        if self.asks_about_open_sum() {
            let step = StepFacts {
                amount: self.uncollected_minor(),
                ..StepFacts::default()
            };
            return Some((Cause::OpenSum, step));
        }
        let step = self.step()?;
        Some((cause(self, &step), step))
    }

    /// As [`InvoiceFacts::question`], without the step.
    pub fn cause(&self) -> Option<Cause> {
        self.question().map(|(cause, _)| cause)
    }
}

fn cause(state: &InvoiceFacts, step: &StepFacts) -> Cause {
    // The ledger's enum is exhaustive, unlike the wire's, so a new kind does not compile here.
    let Some(kind) = NextStepKind::from_number(step.kind.into()) else {
        return Cause::Unknown;
    };
    match kind {
        NextStepKind::ResolveAttempt if state.open_attempt.is_none() => Cause::NothingLeft,
        NextStepKind::ResolveAttempt if state.has_own_charges() => Cause::Unreported,
        NextStepKind::ResolveAttempt => Cause::Unanswered,
        NextStepKind::Refund if state.has_own_charges() => Cause::ReportedTooMuch,
        NextStepKind::Refund => Cause::Overpaid,
        NextStepKind::AwaitDispute => Cause::OverpaidInDispute,
        NextStepKind::ConfirmOrStrike => cause_of_entry(state, step),
        NextStepKind::ListPayment if state.row_closed => Cause::PaymentOnClosedRow,
        NextStepKind::ListPayment => Cause::PaymentMayBeCounted,
        NextStepKind::CheckDispute => Cause::DisputeMayBeCounted,
        NextStepKind::RecordLostEntries => Cause::Gap,
        NextStepKind::CheckLostChange => Cause::LostChange,
        NextStepKind::StateDebt => cause_of_debt(state, step),
        NextStepKind::SplitPayment => Cause::MayPayOther,
        NextStepKind::TakeShare => Cause::MayBePaidByOther,
        NextStepKind::KeepOrRefund => Cause::PaidAlthoughCancelled,
        NextStepKind::ExplainRefund => Cause::RefundUnexplained,
        NextStepKind::AcceptNewRules => Cause::SumsChanged,
        NextStepKind::CheckRepeats => Cause::RepeatsDiffer,
        NextStepKind::AcceptRise => Cause::RowRaised,
        NextStepKind::DecideVoidRow => Cause::VoidRow,
        NextStepKind::AwaitVoidRow => Cause::MayBeCopy,
        NextStepKind::StateTotal => cause_of_total(state),
    }
}

fn cause_of_total(state: &InvoiceFacts) -> Cause {
    let Some(books) = state.books().filter(|books| books.total.is_some()) else {
        return Cause::TotalNeeded;
    };
    let has_sums = books.reading.iter().any(|reading| reading.sums.is_some());
    if state.status != Some(InvoiceStatus::Review) {
        Cause::BooksDiffer
    } else if books.awaits_reading && has_sums {
        Cause::TotalUnread
    } else {
        Cause::MayCountTwice
    }
}

fn cause_of_entry(state: &InvoiceFacts, step: &StepFacts) -> Cause {
    let Some(entry) = state.entry(step.entry_id()) else {
        return Cause::UnexpectedEntry;
    };
    match state.doubt_about(step.entry_id()) {
        EntryDoubt::SecondId => return Cause::SecondId,
        EntryDoubt::UnclearReversal => return Cause::UnclearReversal,
        EntryDoubt::OfStruckPayment => return Cause::OfStruckPayment,
        EntryDoubt::MayRepeatNews => return Cause::MayRepeatNews,
        _ => {}
    }
    if entry.is_of_other_customer() && entry.provider_customer.is_some() {
        return Cause::OtherPayer;
    }
    // During a dispute nothing may be refunded, so a report is treated like any other entry.
    if !(state.has_own_charges() && entry.own && state.open_disputes().is_empty()) {
        return Cause::UnexpectedEntry;
    }
    // With one sum, the confirmation keeps nothing, and the ledger then names the safest refund.
    let is_surplus = state.own_sum().is_none()
        && state.kept_minor(entry) > 0
        && state.sums().to_refund > 0
        && state.payments.len() > 1
        && entry.currency == state.currency;
    if is_surplus {
        Cause::SurplusReport
    } else {
        Cause::UnexpectedReport
    }
}

fn cause_of_debt(state: &InvoiceFacts, step: &StepFacts) -> Cause {
    if state.lost_change().is_some() && state.entries.is_empty() {
        Cause::LostInvoice
    } else if state.has_own_charges() && state.attempts > 0 && state.entries.is_empty() {
        Cause::NewsOfLostAttempt
    } else if step.entry.is_none() {
        Cause::NoDebt
    } else if state.is_from_outside(step.entry_id()) {
        Cause::MaybeSubtracted
    } else {
        Cause::AboveDebt
    }
}
