//! What the ledger keeps of an application's charge request, which the code calls an *order*, and
//! of a payment by the customer. The rules are in `ledger/money/orders.rs`.

use serde::{Deserialize, Serialize};

use crate::command::{PaymentDetails, ProviderAccount};
use crate::ids::*;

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
    /// The details of the first request that got a provider object. Removed when the invoice is
    /// PAID or CANCELLED.
    pub details: Option<PaymentDetails>,
    pub stage: OrderStage,
    /// The methods whose last attempt did not charge, the newest last.
    pub declines: Vec<MethodDecline>,
}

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
}

/// How an invoice was being collected when money or a cancellation closed it. An undo returns to
/// this.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SuspendedSchedule {
    pub(crate) was_failed: bool,
    pub(crate) next_try: ClusterTime,
    /// Why the last attempt failed.
    pub(crate) reason: Option<Detail>,
    /// The declined payment methods of the invoice's charge request.
    pub(crate) declines: Vec<MethodDecline>,
}
