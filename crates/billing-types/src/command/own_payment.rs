//! The commands about an own payment that takes time, comes back, or gets lost. See
//! docs/internals/own-payments.md.

use serde::{Deserialize, Serialize};

use super::own_charge::{OwnPayment, OwnPending, OwnRetry};
use crate::currency::Currency;
use crate::ids::{
    AmountMinor, CustomerId, DeclineCode, Detail, Evidence, IdempotencyKey, InvoiceId, Reference,
    RequestId, WallTime,
};
use crate::journal::EntryDate;
use crate::look_up_ticket::{LookUpTicket, SearchTicket};
use crate::release::{LATER_NEWS, OWN_PAYMENTS};
use crate::time_range::TimeRange;

/// News about a payment. Safe to repeat, in any order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportPayment {
    pub invoice: InvoiceId,
    pub payment: Reference,
    /// The reference or the key that the provider shows with the payment.
    pub reference: Option<Detail>,
    /// When the payment got this status, by the provider's clock.
    pub at: Option<WallTime>,
    /// A person has just seen this status at the provider.
    pub is_checked: bool,
    /// Where that person has looked.
    pub evidence: Option<Evidence>,
    pub status: PaymentStatus,
}

/// What has become of a payment. The log stores a variant by its position.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PaymentStatus {
    Succeeded {
        /// None: the amount of the attempt.
        amount: Option<AmountMinor>,
        /// None: the currency of the invoice.
        currency: Option<Currency>,
    },
    Pending {
        expected_in_ms: Option<u64>,
    },
    Failed(PaymentFailure),
    /// The bank has taken money back.
    Returned(MoneyBack),
    /// The merchant has given money back.
    Refunded(MoneyBack),
    /// The return or the refund with this id is undone: the dispute is won, or the refund has failed.
    Reversed(Reference),
}

impl ReportPayment {
    /// Returns the first release that takes this news.
    #[must_use]
    pub fn min_release(&self) -> u32 {
        match &self.status {
            PaymentStatus::Reversed(_) => LATER_NEWS,
            // Release 7 could refuse it only after it had recorded the payment.
            PaymentStatus::Returned(back) | PaymentStatus::Refunded(back)
                if back.id == self.payment =>
            {
                LATER_NEWS
            }
            _ => OWN_PAYMENTS,
        }
    }
}

/// News for which the provider shows only a day.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportPaymentOfDay {
    pub news: ReportPayment,
    pub day: TimeRange,
}

/// News with the purpose of a refund, or the currency of a pending payment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportNews {
    pub news: ReportPayment,
    /// Set if the provider shows only a day.
    pub day: Option<TimeRange>,
    pub purpose: Option<RefundPurpose>,
    pub pending_currency: Option<Currency>,
}

/// What a refund was for, as the merchant states it. The log stores a variant by its position.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RefundPurpose {
    /// The merchant gives all of it up.
    Goodwill,
    /// All of it returns money that was too much, or will be once the invoice is lowered.
    Overpayment,
}

/// Tells an invoice that news has named it together with another one: one by its id, and the other
/// by a payment's id or reference. Safe to repeat.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteCrossedNews {
    pub invoice: InvoiceId,
    pub payment: Reference,
    pub other_invoice: InvoiceId,
}

/// A person's answer about an entry of an own invoice. The log stores a variant by its position.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum EntryAnswer {
    /// The payment is the one with this other entry.
    SameAs(Reference),
    /// The provider shows the entry as money of its own, and has not reversed it.
    Stands,
    /// The provider has reversed the return or the refund.
    Reversed,
    /// The person has dealt with the news under this id, which the ledger could not record.
    NewsChecked,
    /// As `Reversed`, on this date.
    ReversedOn(EntryDate),
}

/// Why a payment has failed, and when the next attempt may follow.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PaymentFailure {
    pub code: DeclineCode,
    pub retry: OwnRetry,
}

/// A return or a refund.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoneyBack {
    pub id: Reference,
    pub amount: AmountMinor,
}

/// Tells what a look-up has found for a ticket of release 7 or 8. Safe to repeat.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AnswerLookUp {
    pub key: IdempotencyKey,
    pub ticket: LookUpTicket,
    pub answer: LookUpAnswer,
}

/// What a look-up has found. The log stores a variant by its position.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LookUpAnswer {
    Charged(OwnPayment),
    Pending(OwnPending),
    Failed {
        payment: Reference,
        failure: PaymentFailure,
    },
    NoPayment,
}

/// Tells what a look-up has found. Safe to repeat.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AnswerSearch {
    pub key: IdempotencyKey,
    pub ticket: SearchTicket,
    pub answer: SearchAnswer,
}

/// The log stores a variant by its position.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SearchAnswer {
    /// The provider has no payment with the key.
    NoPayment,
    /// The key has a successful payment, whose id the look-up does not know.
    ChargedWithoutId {
        amount: Option<AmountMinor>,
        currency: Option<Currency>,
    },
    /// One status for the key.
    One(Box<Found>),
    /// All that the provider has for the invoice.
    All(Vec<Found>),
}

/// A status that a look-up has found.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Found {
    pub payment: Reference,
    pub status: PaymentStatus,
    /// The reference or the key that the provider shows with the payment.
    pub reference: Option<Detail>,
    /// When the payment got this status, by the provider's clock.
    pub at: Option<WallTime>,
    pub customer: Option<CustomerId>,
    /// Set only for a refund.
    pub purpose: Option<RefundPurpose>,
    pub pending_currency: Option<Currency>,
}

impl Found {
    /// Builds a status of which nothing else is known.
    #[must_use]
    pub fn new(payment: Reference, status: PaymentStatus) -> Self {
        Self {
            payment,
            status,
            reference: None,
            at: None,
            customer: None,
            purpose: None,
            pending_currency: None,
        }
    }
}

/// Gives back the permission of a Begin whose answer has not reached its caller, and uses up its
/// request id. Safe to repeat.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GiveBack {
    pub invoice: InvoiceId,
    pub request: RequestId,
}

/// An operator's word that an export has all payments of a period, and none of this attempt. Safe
/// to repeat.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResolveByExport {
    pub key: IdempotencyKey,
    pub from: WallTime,
    pub to: WallTime,
    /// The operator confirms the stop of the holders that have not reported their end.
    pub holders_stopped: bool,
    pub evidence: Evidence,
}

/// Asks about a payment whose id is also recorded on another invoice. Safe to repeat: the ledger
/// asks once.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuestionPayment {
    pub invoice: InvoiceId,
    pub payment: Reference,
    pub other_invoice: InvoiceId,
}
