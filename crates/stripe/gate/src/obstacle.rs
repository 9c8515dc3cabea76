//! Obstacles: the reasons for which a charge is held up, although no bank has declined it.

use std::time::Duration;

use billing_types::{RefusalKind, UnpaidCause, refusal_kind, unnamed};

/// The code of an attempt in which the gate has not sent the payment method, because of a lost
/// dispute or an earlier decline that condemns it.
pub const METHOD_BLOCKED: &str = "method_blocked";

/// Why a request was not sent or not carried out, and when to try again.
#[derive(Debug)]
pub(crate) struct Obstacle {
    pub kind: ObstacleKind,
    pub why: String,
    pub retry_in: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ObstacleKind {
    NotConnected,
    RateLimited,
    /// The provider refuses the secret key.
    KeyRefused,
    /// Another payment of the invoice may still succeed.
    OtherPaymentRunning,
    /// The gate could not read other payments, the default payment method or the amount due.
    CheckFailed,
    /// Another payment of the invoice has succeeded, and only an operator can record it.
    OtherPaymentUnrecorded,
    /// A payment under another id may have paid the invoice: its whole invoice, or an instalment.
    PaymentUnassigned,
    /// A payment may have paid the invoice, and a retry answers that it has not.
    PaymentInQuestion,
    /// The charge would bring more money than the debt's total, or that total is in question.
    AboveTotal,
    /// A lost dispute has given money back, or exceeds its payment.
    DisputeUnclear,
    AmountChanged,
    /// The customer has not completed 3-D Secure yet.
    AwaitsCustomer,
    /// The creation of the attempt's payment object has got no usable answer.
    NotCreated,
    /// The attempt's confirmation has got no usable answer, and its object is cancelled.
    Unanswered,
    /// The provider knows the attempt's idempotency key with other parameters.
    KeyUsed,
    /// A customer attempt has ended before its payment object was recorded.
    NotPrepared,
    /// The payment method has a lost dispute, or a decline that condemns it.
    MethodBlocked,
}

impl ObstacleKind {
    /// Returns the code that the ledger stores with the attempt. `refusal_kind` must know it, also
    /// that of earlier releases: their workers take an unknown code for a rejection.
    pub fn code(self) -> &'static str {
        match self {
            Self::NotConnected => "not_connected",
            Self::RateLimited => "rate_limited",
            Self::KeyRefused => "key_refused",
            Self::OtherPaymentRunning
            | Self::CheckFailed
            | Self::OtherPaymentUnrecorded
            | Self::AboveTotal => "earlier_payments",
            Self::NotCreated => Self::NotPrepared.code(),
            Self::Unanswered => Self::KeyUsed.code(),
            Self::PaymentUnassigned => "payment_unassigned",
            Self::PaymentInQuestion => unnamed::CODE,
            Self::DisputeUnclear => "dispute_unclear",
            Self::AmountChanged => "amount_changed",
            Self::AwaitsCustomer => "awaits_customer",
            Self::KeyUsed => "key_used",
            Self::NotPrepared => "not_prepared",
            Self::MethodBlocked => METHOD_BLOCKED,
        }
    }

    /// Returns the cause that the ledger stores with the invoice.
    pub fn cause(self) -> UnpaidCause {
        match self {
            Self::KeyRefused => UnpaidCause::AccountRefused,
            Self::OtherPaymentRunning => UnpaidCause::OtherPaymentRunning,
            Self::OtherPaymentUnrecorded
            | Self::PaymentUnassigned
            | Self::PaymentInQuestion
            | Self::AboveTotal
            | Self::DisputeUnclear => UnpaidCause::Held,
            Self::MethodBlocked => UnpaidCause::MethodBlocked,
            Self::AwaitsCustomer => UnpaidCause::AuthenticationNeeded,
            Self::NotConnected
            | Self::RateLimited
            | Self::CheckFailed
            | Self::AmountChanged
            | Self::NotCreated
            | Self::Unanswered
            | Self::KeyUsed
            | Self::NotPrepared => UnpaidCause::Temporary,
        }
    }

    /// Whether the obstacle may be a single failed request, or an outage of hours.
    pub fn may_be_outage(self) -> bool {
        matches!(
            self,
            Self::CheckFailed | Self::NotCreated | Self::Unanswered
        )
    }
}

/// Whether an attempt with this code was held up, so that the same charge may succeed later. Any
/// other code is a refusal.
pub fn is_obstacle(code: &str) -> bool {
    refusal_kind(code, false) == RefusalKind::Obstacle || code == ObstacleKind::KeyRefused.code()
}

impl Obstacle {
    pub fn new(kind: ObstacleKind, why: String, retry_in: Duration) -> Obstacle {
        Obstacle {
            kind,
            why,
            retry_in,
        }
    }

    /// Creates an obstacle without a wait. It concerns only this attempt, so the next one may begin
    /// at once.
    pub fn brief(kind: ObstacleKind, why: &str) -> Obstacle {
        Obstacle::new(kind, why.to_owned(), Duration::ZERO)
    }

    /// Whether the provider has refused the secret key.
    pub fn key_refused(&self) -> bool {
        self.kind == ObstacleKind::KeyRefused
    }
}
