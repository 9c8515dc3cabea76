//! What the ledger stores and shows of an own payment beside its journal entry. The rules are in
//! `ledger/own_charge/`. See docs/internals/own-payments.md.

use serde::{Deserialize, Serialize};

use crate::command::{PaymentFailure, PaymentStatus, ReportPayment};
use crate::ids::{AttemptNumber, ClusterTime, InvoiceId, Reference, WallTime};
use crate::time_range::TimeRange;

/// A payment of which the ledger knows more than its journal entry, if it has one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrackedPayment {
    /// The provider's id.
    pub id: Reference,
    /// None: no known attempt has made it.
    pub attempt: Option<AttemptNumber>,
    /// The provider's date of its present status.
    pub dated: Option<WallTime>,
    pub pending: Option<Pending>,
    /// Its newest failure. It stays if the payment is presented again.
    pub failure: Option<PaymentFailure>,
    /// How often it was recorded again after a return or a strike.
    pub repeats: u32,
    /// Set once the ledger has asked about it because that invoice has the same id.
    pub other_invoice: Option<InvoiceId>,
}

/// The wait for a payment's outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pending {
    pub since: WallTime,
    /// When news last said that it is pending. That may have been a second presentation, which a
    /// look-up shows only a time in flight later.
    pub heard_at: Option<ClusterTime>,
    /// The longest time in flight that a caller has stated since the end of its attempt.
    pub in_flight_ms: u64,
    pub expected_at: Option<WallTime>,
    /// The payment had failed or was returned before.
    pub is_again: bool,
    /// Its news may be late, or belong elsewhere.
    pub is_unclear: bool,
}

impl TrackedPayment {
    pub fn new(id: Reference) -> Self {
        Self {
            id,
            attempt: None,
            dated: None,
            pending: None,
            failure: None,
            repeats: 0,
            other_invoice: None,
        }
    }

    /// Takes the payment for pending, because news with a later date has overtaken its failure or its
    /// return. The provider may have presented it again.
    pub fn assume_pending(&mut self, now: ClusterTime, wall: WallTime) {
        self.pending.get_or_insert(Pending {
            since: wall,
            heard_at: Some(now),
            in_flight_ms: 0,
            expected_at: None,
            is_again: true,
            is_unclear: true,
        });
    }

    /// Whether it has failed, or has lost money and was recorded again.
    pub fn has_ended_before(&self) -> bool {
        self.failure.is_some() || self.repeats > 0
    }

    /// Notes the provider's date of a new status. The date of an older status must not stand for it.
    pub fn date_new_status(&mut self, at: Option<WallTime>) {
        self.dated = at.and(at.max(self.dated));
    }
}

/// When a return or a refund has last taken money, and when it was last reversed. The newer of the
/// two decides whether it counts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReturnDates {
    pub id: Reference,
    pub taken: Option<TimeRange>,
    pub reversed: Option<TimeRange>,
}

/// News that waits for its invoice's first Begin.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EarlyNews {
    pub news: ReportPayment,
    /// Set if the provider has shown only a day.
    pub day: Option<TimeRange>,
}

/// A return, a refund, a reversal or a look-up's payment that the ledger could not record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnrecordedNews {
    pub payment: Reference,
    pub status: PaymentStatus,
    /// The provider's date. The same news with a later date is no repeat.
    pub dated: Option<TimeRange>,
    /// A person has dealt with it, so its repeat asks no more.
    pub is_checked: bool,
}

impl UnrecordedNews {
    /// Returns the id of the return or the refund, or else that of the payment.
    #[must_use]
    pub fn id(&self) -> &Reference {
        match &self.status {
            PaymentStatus::Returned(back) | PaymentStatus::Refunded(back) => &back.id,
            PaymentStatus::Reversed(id) => id,
            PaymentStatus::Succeeded { .. }
            | PaymentStatus::Pending { .. }
            | PaymentStatus::Failed(_) => &self.payment,
        }
    }
}

/// The indexes of the audit records that a new leader must search for own payments, both included.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UncheckedPayments {
    pub first: u64,
    pub last: u64,
}

/// News that has named this invoice and another one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CrossedNews {
    pub payment: Reference,
    pub other_invoice: InvoiceId,
    /// A person has dealt with it, so its repeat asks no more.
    pub is_checked: bool,
}
