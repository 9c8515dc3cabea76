//! What the ledger keeps of an application's charge request, which the code calls an *order*, and
//! of a payment by the customer. The rules are in `ledger/worker/orders/`.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::command::{PaymentDetails, ProviderAccount};
use crate::ids::*;
use crate::limits::{DECLINE_WINDOW_MS, DECLINED_METHODS_MAX, METHOD_DECLINE_LIMITS};

/// An application's charge request: the account and the payment method with which workers charge
/// the invoice.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Order {
    /// The customer's id and the payment methods belong to this account.
    pub account: ProviderAccount,
    /// The payment method of the newest request that got an attempt.
    pub method: MethodId,
    /// Retries charge the customer's default of their day instead of `method`.
    pub is_default: bool,
    /// No worker retries by itself: an attempt that ends unpaid leaves the invoice FAILED.
    pub caller_retries: bool,
    /// The details of the newest request that got an attempt, or until release 5 of the request
    /// whose provider object is recorded. Removed when the invoice is PAID or CANCELLED.
    pub details: Option<PaymentDetails>,
    pub stage: OrderStage,
    /// The methods whose last attempt did not charge, the newest last.
    pub declines: Vec<MethodDecline>,
}

impl Order {
    /// Whether the attempt uses `method`. A retry with the customer's default may not, because the
    /// default may have changed since the request.
    pub fn charges_its_method(&self) -> bool {
        !(self.is_default && self.stage == OrderStage::Retrying)
    }
}

/// Stands for a call's higher amount among the keys of a repeat. No key of Stripe's metadata has
/// brackets.
pub const HIGHER_AMOUNT_KEY: &str = "[amount]";

/// How far the newest charge request has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OrderStage {
    /// A request waits for its attempt.
    Requested,
    /// That attempt is unresolved.
    Charging,
    /// An attempt of the schedule, or after an operator's retry, is unresolved.
    Retrying,
    /// The last attempt has ended.
    Answered,
    /// The invoice was PAID, CANCELLED or in REVIEW. Only an operator starts another charge.
    Closed,
}

/// Why the last attempt with a payment method did not charge.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MethodDecline {
    pub method: MethodId,
    pub attempt: AttemptNumber,
    pub code: DeclineCode,
    pub reason: Option<Detail>,
    /// False: no bank was asked, so a request may try again at once.
    pub counted: bool,
    /// When a request may try this method again. None: never.
    pub retry_at: Option<ClusterTime>,
}

/// When the requested payment methods of an invoice were declined, the oldest decline first. It
/// keeps an application's requests within the card networks' limits.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecentDeclines(Vec<(MethodId, ClusterTime)>);

impl RecentDeclines {
    /// Adds a decline, and forgets the declines that no limit counts any more.
    pub fn add(&mut self, method: &MethodId, now: ClusterTime) {
        self.0.retain(|(_, at)| at.plus(DECLINE_WINDOW_MS) > now);
        self.0.push((method.clone(), now));
    }

    /// Returns the time from which the limits allow another attempt with this method.
    pub fn allowed_from(&self, method: &MethodId) -> ClusterTime {
        let end_of_limit = |&(declines, window_ms): &(usize, u64)| {
            let (_, oldest) = self
                .0
                .iter()
                .filter(|(declined, _)| declined == method)
                .nth_back(declines - 1)?;
            Some(oldest.plus(window_ms))
        };
        METHOD_DECLINE_LIMITS
            .iter()
            .filter_map(end_of_limit)
            .max()
            .unwrap_or_default()
    }

    /// Whether a request may try this method now: it is within its own limits, and is not one
    /// method too many.
    pub fn allow(&self, method: &MethodId, now: ClusterTime) -> bool {
        let others: BTreeSet<_> = self
            .0
            .iter()
            .filter(|(other, at)| other != method && at.plus(DECLINE_WINDOW_MS) > now)
            .map(|(other, _)| other)
            .collect();
        others.len() < DECLINED_METHODS_MAX && self.allowed_from(method) <= now
    }
}

/// The calls of a job that have got a payment with other metadata than their own.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Repeats {
    /// How many different ones there were.
    pub count: u32,
    /// The [`crate::ReportRepeat::digest`] of each, the newest last.
    pub digests: Vec<u64>,
    /// Set until an operator has checked them.
    pub unchecked: Option<UncheckedRepeats>,
}

/// The [`Repeats`] that an operator must still compare with the application's books.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UncheckedRepeats {
    /// The payment that the newest of them has got.
    pub payment: Reference,
    /// The metadata keys in which any of them differs from its payment.
    pub keys: Vec<MetadataName>,
}

/// The attempts that an application has asked for before the schedule's wait was over.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EarlyAttempts {
    /// How many of them were declined.
    pub declined: u32,
    /// Whether the newest request is one of them, and is not counted in `declined`.
    pub is_pending: bool,
}

/// The invoice's state before a customer attempt. The ledger restores it if that attempt ends
/// unpaid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BeforeCustomer {
    pub was_failed: bool,
    pub next_try: ClusterTime,
}

/// An [`Order`] as a reader sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct OrderView {
    pub account: ProviderAccount,
    /// For the unresolved attempt, or else the next one. None: the customer's default.
    pub method: Option<MethodId>,
    /// The request has named no method, or an operator has chosen the customer's default since.
    pub is_default: bool,
    pub caller_retries: bool,
    pub details: Option<PaymentDetails>,
    /// A request waits for its attempt to begin or to end.
    pub requested: bool,
    /// The declined payment methods, each with the milliseconds until a request may try it again.
    /// None: never.
    pub declines: Vec<(MethodDecline, Option<u64>)>,
    /// [`crate::Command::RequestLowerAmount`] would lower the debt now.
    pub may_lower_debt: bool,
    /// A charge request has created or lowered the debt, and no statement has followed.
    pub stated_by_request: bool,
}

impl OrderView {
    /// For the ledger, which then sets the other fields.
    #[doc(hidden)]
    #[must_use]
    pub fn new(account: ProviderAccount) -> Self {
        Self {
            account,
            method: None,
            is_default: false,
            caller_retries: false,
            details: None,
            requested: false,
            declines: Vec::new(),
            may_lower_debt: false,
            stated_by_request: false,
        }
    }
}

/// How an invoice was being collected when money or a cancellation closed it. An undo returns to
/// this.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SuspendedSchedule {
    pub was_failed: bool,
    pub next_try: ClusterTime,
    /// Why the last attempt failed.
    pub reason: Option<Detail>,
    /// The declined payment methods of the invoice's charge request.
    pub declines: Vec<MethodDecline>,
}
