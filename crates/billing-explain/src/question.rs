//! Puts the [`Cause`] of an invoice's question into words. [`crate::advice`] has the answers.

use billing_proto::note::{NEWS_OF_LOST_ATTEMPT, review_reason};
use billing_proto::v1::{ActionKind, EntryKind};
use billing_types::ReviewReason;
use billing_types::order::HIGHER_AMOUNT_KEY;

use crate::audience::Audience;
use crate::books::both_books;
use crate::cause::Cause;
use crate::facts::{InvoiceFacts, StepFacts};
use crate::journal::rule_change_clause;
use crate::later_news::unrecorded_clause;
use crate::own_payment;
use crate::text::{customer_name, in_quotes, money};

/// Says why an invoice is in REVIEW or needs its total, beginning in lower case and with a full stop.
pub fn question(state: &InvoiceFacts) -> String {
    if let Some(news) = state.asked_news() {
        return format!("{}.", unrecorded_clause(state, news));
    }
    let Some((cause, step)) = state.question() else {
        return format!("{}.", review_clause(state));
    };
    if let Some(doubt) = own_payment::doubt(state, step.entry_id()) {
        return format!("{doubt}.");
    }
    let entry = step.entry_id();
    let quoted_entry = in_quotes(entry);
    let other = step.other_invoice_id();
    let is_counted = "it is not known whether the open amount in your database counts";
    let sum = state.amount_text(step.amount.cast_signed());
    let clause = match cause {
        Cause::ReportedTooMuch => format!("the recorded payments are {sum} too much"),
        Cause::Overpaid => format!("the customer has paid {sum} too much"),
        Cause::PaymentMayBeCounted | Cause::PaymentOnClosedRow => {
            format!("{is_counted} payment {entry}")
        }
        Cause::DisputeMayBeCounted => format!("{is_counted} chargeback {entry}"),
        Cause::MayPayOther => format!("{quoted_entry} may also pay invoice {other}"),
        Cause::MayBePaidByOther => format!("{quoted_entry} of invoice {other} may pay it too"),
        Cause::PaidAlthoughCancelled => {
            let failed = if state.failed_refunds().is_empty() {
                ""
            } else {
                ", whose refund has failed,"
            };
            let closed = match state.own_sum() {
                Some(_) => "money was given up that has come after all",
                None => "it was cancelled",
            };
            format!("{closed}, and it is not known whether {quoted_entry}{failed} was owed")
        }
        Cause::RefundUnexplained => format!(
            "it is not known whether at least {sum} of refund {quoted_entry} were a gift, or it \
             has returned an overpayment"
        ),
        Cause::OverpaidInDispute => {
            format!("the customer has paid {sum} too much, but the dispute {entry} is still open")
        }
        Cause::RowRaised if state.row_total().is_some() => format!(
            "your database now asks for {sum}, because its total has risen or it counts less as paid"
        ),
        Cause::RowRaised => {
            format!("its amount in your database has risen to {sum}, perhaps by a late fee")
        }
        Cause::LostChange | Cause::LostInvoice => match state.lost_change() {
            Some(change) => format!("a restore may have lost a change: {change}"),
            None => "a restore may have lost a change".to_owned(),
        },
        Cause::TotalNeeded => {
            "your database gives only the open amount, which does not say what is owed here"
                .to_owned()
        }
        Cause::BooksDiffer if state.open_in_row() == state.sums().due => {
            "your database may have counted other money than the payment that is recorded here"
                .to_owned()
        }
        Cause::BooksDiffer => "your database asks for another amount than is due here".to_owned(),
        Cause::MayCountTwice if state.payments.is_empty() => {
            "your database counts more as paid than is owed".to_owned()
        }
        Cause::MayCountTwice => "it is not known whether its money really came twice".to_owned(),
        Cause::TotalUnread => {
            "it may be overpaid, and billingd has yet to read its total again".to_owned()
        }
        Cause::VoidRow => format!(
            "it is void in your database but still has {sum}, and invoice {other} may replace it"
        ),
        Cause::MayBeCopy => {
            format!("it may replace invoice {other}, which is paid and now void in your database")
        }
        Cause::SumsChanged => match state.rule_change() {
            Some(change) => format!(
                "an upgrade has changed its sums: {}",
                rule_change_clause(state.currency_code(), change)
            ),
            None => "an upgrade has changed its sums".to_owned(),
        },
        Cause::Unreported => "the outcome of its application's charge is unknown".to_owned(),
        // The review's reason says "charged a second time", which is the very question.
        Cause::SurplusReport => {
            format!("{quoted_entry} may be too much, or another name of a recorded payment")
        }
        Cause::OtherPayer => format!(
            "{entry} is a payment by customer {}, who is not known as customer {}",
            state.payer_of(entry),
            customer_name(state.customer_id())
        ),
        Cause::UnexpectedReport if state.review_reason == Some(ReviewReason::AttemptNotOpen) => {
            format!("another report contradicts payment {quoted_entry}, so it may not be money")
        }
        Cause::RepeatsDiffer => repeats_clause(&step),
        Cause::OpenSum => open_sum_clause(state),
        Cause::OtherVersion => version_clause(state).unwrap_or_default(),
        Cause::NewsOfLostAttempt => NEWS_OF_LOST_ATTEMPT.to_owned(),
        // `own_payment::doubt` has the words for the first four.
        Cause::SecondId
        | Cause::UnclearReversal
        | Cause::OfStruckPayment
        | Cause::MayRepeatNews
        | Cause::Unanswered
        | Cause::NothingLeft
        | Cause::UnexpectedEntry
        | Cause::UnexpectedReport
        | Cause::Gap
        | Cause::NoDebt
        | Cause::MaybeSubtracted
        | Cause::AboveDebt
        | Cause::Unknown => review_clause(state),
    };
    format!("{clause}.")
}

/// Returns the review's reason in words, or the whole note if this version does not know it.
fn review_clause(state: &InvoiceFacts) -> String {
    let has_transfer = state
        .receipts()
        .any(|receipt| receipt.kind == EntryKind::Transfer);
    match state.review_reason {
        None => state.note_for_people(),
        Some(reason) if has_transfer || reason == ReviewReason::AttemptNotOpen => {
            plain_reason(reason)
        }
        Some(reason) => reason.to_string(),
    }
}

/// Describes the reason of a review without the ledger's own terms, for a charge or a transfer.
pub(crate) fn plain_reason(reason: ReviewReason) -> String {
    if reason == ReviewReason::AttemptNotOpen {
        "a payment arrived that billingd did not expect".to_owned()
    } else {
        review_reason(reason)
    }
}

/// Says what a person must know before the choices, in lower case and without a full stop. `None`:
/// their conditions say it all.
pub(crate) fn background(audience: Audience, state: &InvoiceFacts) -> Option<String> {
    if let Some(news) = state.asked_news() {
        return Some(unrecorded_clause(state, news));
    }
    if state.asks_about_pending() {
        return Some(own_payment::why_listed(audience, state));
    }
    let (cause, step) = state.question()?;
    let entry = audience.reference(step.entry_id());
    Some(match cause {
        Cause::Unreported => own_payment::unreported(state)?,
        Cause::PaymentOnClosedRow => "your database has closed the invoice".to_owned(),
        Cause::Gap => format!(
            "no entry covers {}, which billingd does not charge",
            state.amount_text(step.amount.cast_signed())
        ),
        Cause::LostInvoice => {
            "a restore has lost this invoice, which billingd has not collected".to_owned()
        }
        Cause::MaybeSubtracted if state.owner == Some(billing_types::Owner::Operator) => {
            format!("its file gave an open amount, which may have {entry} deducted already")
        }
        Cause::MaybeSubtracted => {
            format!("a job has lowered the debt, and may have subtracted {entry} already")
        }
        Cause::AboveDebt => {
            format!("{entry} took more than the debt, so a restore may have lost a correction")
        }
        Cause::RepeatsDiffer => repeats_clause(&step),
        Cause::OpenSum => open_sum_clause(state),
        Cause::OtherVersion => version_clause(state)?,
        Cause::ReportedTooMuch => goodwill_clause(state)?,
        Cause::TotalNeeded | Cause::BooksDiffer | Cause::MayCountTwice => both_books(state)?,
        Cause::Unanswered
        | Cause::TotalUnread
        | Cause::NothingLeft
        | Cause::Overpaid
        | Cause::OverpaidInDispute
        | Cause::UnexpectedEntry
        | Cause::UnexpectedReport
        | Cause::SurplusReport
        | Cause::SecondId
        | Cause::UnclearReversal
        | Cause::OfStruckPayment
        | Cause::MayRepeatNews
        | Cause::NewsOfLostAttempt
        | Cause::OtherPayer
        | Cause::PaymentMayBeCounted
        | Cause::DisputeMayBeCounted
        | Cause::LostChange
        | Cause::NoDebt
        | Cause::MayPayOther
        | Cause::MayBePaidByOther
        | Cause::PaidAlthoughCancelled
        | Cause::RefundUnexplained
        | Cause::SumsChanged
        | Cause::RowRaised
        | Cause::VoidRow
        | Cause::MayBeCopy
        | Cause::Unknown => return None,
    })
}

/// Says that a PAID or CANCELLED invoice has an open sum, in lower case and without a full stop.
fn open_sum_clause(state: &InvoiceFacts) -> String {
    let open = state.amount_text(state.uncollected_minor().cast_signed());
    let clause = format!("{open} are neither paid nor given up, and no charge follows by itself");
    // The ledger does not say whether a person has reopened the invoice.
    let mut actions = state.undoable().iter();
    let may_be_repeat = actions.any(|action| action.kind == ActionKind::Cancellation)
        && state.own_sum().is_some_and(|sum| sum.given_up_minor == 0);
    if may_be_repeat {
        format!(
            "{clause} (if a person has reopened the invoice, its cancellation may be a late repeat)"
        )
    } else {
        clause
    }
}

/// Says why the highest version does not count, in lower case and without a full stop.
fn version_clause(state: &InvoiceFacts) -> Option<String> {
    let version = state.asked_version()?;
    Some(format!(
        "its application now says that customer {} owes {}, but its money is recorded or running \
         for customer {} in {}",
        customer_name(&version.customer_id),
        money(version.total_minor.unsigned_abs().into(), &version.currency),
        customer_name(state.customer_id()),
        state.currency_code()
    ))
}

/// Says that a refund has lowered the debt, in lower case and without a full stop. `None`: no
/// refund has.
fn goodwill_clause(state: &InvoiceFacts) -> Option<String> {
    let goodwill = state.own_sum()?.goodwill_minor;
    (goodwill > 0).then(|| {
        format!(
            "{} were refunded as goodwill, and are owed again only under a higher total",
            state.amount_text(goodwill)
        )
    })
}

fn repeats_clause(step: &StepFacts) -> String {
    if has_higher_amount(&step.metadata_keys) {
        return HIGHER_CALL.to_owned();
    }
    format!(
        "a job's calls with other values of {} got payment {} as their answer, and collected nothing",
        key_list(&step.metadata_keys),
        step.entry_id()
    )
}

/// What has happened if a repeat [`has_higher_amount`].
const HIGHER_CALL: &str =
    "a job has asked for more, after another call had lowered the debt and begun its payment";

/// Whether one of the calls with these differing keys has asked for more than the debt.
pub(crate) fn has_higher_amount(keys: &[impl std::fmt::Display]) -> bool {
    keys.iter().any(|key| key.to_string() == HIGHER_AMOUNT_KEY)
}

/// Lists metadata keys in quotes. They are an application's text, and must not read as advice.
pub(crate) fn key_list(keys: &[impl std::fmt::Display]) -> String {
    let keys: Vec<_> = keys.iter().map(|key| in_quotes(&key.to_string())).collect();
    keys.join(", ")
}
