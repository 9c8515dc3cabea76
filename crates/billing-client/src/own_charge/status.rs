//! The state of a payment at the provider, in the one form that `send`, a look-up and news accept.

use std::time::Duration;

use super::types::{ChargeOutcome, PaymentFailure};

/// What the provider says about one payment. Write one function that maps your provider's payment to
/// this, and returns an error for anything unexpected.
///
/// `send` returns it with `.into()`. The look-up passes it to [`Found::new`](crate::Found::new), and
/// a webhook handler to [`PaymentNews::of`](crate::PaymentNews::of).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum PaymentStatus {
    /// The customer was charged.
    Charged {
        /// The provider's id of the payment.
        payment_id: String,
        /// The amount that the provider took. None: the amount of the permission.
        amount_minor: Option<i64>,
    },
    /// The provider has not decided yet, or will try the payment again.
    Pending {
        /// The provider's id of the payment.
        payment_id: String,
        /// The time until its expected end.
        expected_in: Option<Duration>,
    },
    /// The payment has failed for good. From `send`, this is a decline that names its payment.
    Failed {
        /// The provider's id of the payment.
        payment_id: String,
        /// Why, and when the next attempt may follow.
        failure: PaymentFailure,
    },
}

impl PaymentStatus {
    /// The customer has paid the amount of the permission.
    #[must_use]
    pub fn charged(payment_id: &str) -> Self {
        Self::Charged {
            payment_id: payment_id.to_owned(),
            amount_minor: None,
        }
    }

    /// The provider has not decided about this payment yet.
    #[must_use]
    pub fn pending(payment_id: &str) -> Self {
        Self::Pending {
            payment_id: payment_id.to_owned(),
            expected_in: None,
        }
    }

    /// The payment has failed with this code, and the cluster chooses the wait before the next
    /// attempt.
    #[must_use]
    pub fn failed(payment_id: &str, code: &str) -> Self {
        Self::Failed {
            payment_id: payment_id.to_owned(),
            failure: PaymentFailure::new(code),
        }
    }
}

impl From<PaymentStatus> for ChargeOutcome {
    fn from(status: PaymentStatus) -> Self {
        match status {
            PaymentStatus::Charged {
                payment_id,
                amount_minor,
            } => Self::Charged {
                payment_id,
                amount_minor,
            },
            PaymentStatus::Pending {
                payment_id,
                expected_in,
            } => Self::Pending {
                payment_id,
                expected_in,
            },
            PaymentStatus::Failed {
                payment_id,
                failure,
            } => Self::PaymentFailed {
                payment_id,
                failure,
            },
        }
    }
}
