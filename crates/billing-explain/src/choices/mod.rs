//! Decides the answers to an invoice's question. Pure, and without words. `billingctl`, the web UI
//! and the simulated shop's operator all follow [`choices`], and decide nothing themselves.
//!
//! A person takes the first choice whose condition is true, and then reads the invoice again. So a
//! check that prevents a loss comes before the answer that it guards. For example, "the entry is
//! not for this invoice" comes before its refund, and the refund before the confirmation that would
//! keep the money.

mod attempts;
pub(crate) mod common;
mod debts;
mod entries;
mod later_news;
mod own_payments;
mod own_sum;
mod refunds;
mod rows;
#[cfg(test)]
mod tests;
mod vocabulary;

pub(crate) use refunds::risk_of_refund;
pub use rows::void_row;
pub use vocabulary::{
    Action, Amount, Choice, Condition, ConfirmCall, Confirmation, Event, Receipt, ReceiptName,
    RefundRoute, Standing, Statement, Warning,
};

use crate::cause::Cause;
use crate::facts::{InvoiceFacts, StepFacts};

/// Returns the answers to the invoice's question, in the order in which a person checks them. The
/// last one has [`Condition::Always`]. Empty: the invoice asks no question, and needs no person for
/// a pending payment or for unrecorded news.
pub fn choices(state: &InvoiceFacts) -> Vec<Choice> {
    if let Some(news) = state.asked_news() {
        return later_news::unrecorded(state, news);
    }
    if state.asks_about_pending() {
        return own_payments::pending(state);
    }
    let Some((cause, step)) = state.question() else {
        return Vec::new();
    };
    let mut choices = own_payments::strike_unpaid(state, cause, &step);
    choices.extend(answers(state, cause, step));
    choices
}

fn answers(state: &InvoiceFacts, cause: Cause, step: StepFacts) -> Vec<Choice> {
    let invoice = state.invoice_id();
    let other = step.other_invoice_id();
    match cause {
        Cause::Unanswered => attempts::unanswered(state),
        Cause::Unreported => attempts::unreported(state),
        Cause::NothingLeft => attempts::nothing_left(state),
        Cause::Overpaid | Cause::ReportedTooMuch => refunds::overpaid(state, &step),
        Cause::SurplusReport => refunds::surplus_report(state, &step),
        Cause::OverpaidInDispute => vec![Choice::otherwise(refunds::await_dispute(state, &step))],
        Cause::PaidAlthoughCancelled => refunds::paid_although_cancelled(state, &step),
        Cause::RefundUnexplained => refunds::unexplained(state, &step),
        Cause::UnexpectedEntry => entries::unexpected(state, &step),
        Cause::UnexpectedReport => entries::unexpected_report(state, &step),
        Cause::SecondId => later_news::second_id(state, &step),
        Cause::UnclearReversal => later_news::unclear_reversal(state, &step),
        Cause::OfStruckPayment => later_news::of_struck_payment(state, &step),
        Cause::MayRepeatNews => later_news::may_repeat_news(state, &step),
        Cause::OpenSum => own_sum::open_sum(state),
        Cause::OtherVersion => own_sum::other_version(state),
        Cause::OtherPayer => entries::other_payer(state, &step),
        Cause::MayPayOther => entries::may_pay_other(state, &step),
        Cause::MayBePaidByOther => entries::may_be_paid_by_other(state, &step),
        Cause::NoDebt | Cause::LostInvoice | Cause::NewsOfLostAttempt => debts::unstated(state),
        Cause::MaybeSubtracted => debts::maybe_subtracted(state, &step),
        Cause::AboveDebt => debts::above_debt(state, &step),
        Cause::Gap => debts::gap(state, &step),
        Cause::LostChange => debts::lost_change(state, &step),
        Cause::SumsChanged => debts::sums_changed(state),
        Cause::RepeatsDiffer => debts::repeats_differ(state, &step),
        Cause::PaymentMayBeCounted => rows::payment_may_be_counted(state, &step),
        Cause::PaymentOnClosedRow => rows::payment_on_closed_row(state, &step),
        Cause::DisputeMayBeCounted => rows::dispute_may_be_counted(state, &step),
        Cause::RowRaised => rows::raised(state, &step),
        Cause::TotalNeeded | Cause::BooksDiffer | Cause::MayCountTwice => rows::total(state),
        Cause::TotalUnread => vec![Choice::otherwise(Action::Wait(Event::RowRead))],
        Cause::VoidRow => rows::void_row(invoice, other),
        Cause::MayBeCopy => rows::void_row(other, invoice),
        Cause::Unknown => {
            let invoice = invoice.to_owned();
            vec![Choice::otherwise(Action::UseNewerVersion { invoice })]
        }
    }
}
