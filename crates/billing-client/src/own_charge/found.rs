//! What a look-up answers: a list of all that the provider has for the invoice, or one status.

use std::time::{Duration, SystemTime};

use billing_proto::v1;
use billing_proto::v1::answer_look_up_request::{
    self as wire, All, Answer, Failed, MoneyBack, NoPayment, found::Status,
};
use billing_proto::v1::finish_request::{Charged, Pending};

use super::news::{PaymentNews, unix_ms};
use super::status::PaymentStatus;
use super::types::{PaymentFailure, charged_to_wire, pending_to_wire, wait_ms};

/// A payment, a return, a refund or a reversal in the list that a look-up returns.
///
/// Each has the `reference` or the key that the provider shows with the payment, or None. A payment
/// without one of the invoice's references needs a person, unless it states the invoice's
/// [customer](Found::customer_id), its [currency](Found::currency) and the amount due.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub struct Found(wire::Found);

impl Found {
    /// A payment with this status.
    pub fn new(status: PaymentStatus, reference: Option<&str>) -> Self {
        Self::of(PaymentNews::of("", status), reference)
    }

    /// The bank has taken money of a payment back. See [`PaymentNews::returned`].
    pub fn returned(
        payment_id: &str,
        return_id: &str,
        amount_minor: i64,
        reference: Option<&str>,
    ) -> Self {
        let news = PaymentNews::returned("", payment_id, return_id, amount_minor);
        Self::of(news, reference)
    }

    /// You have given money of a payment back. See [`PaymentNews::refunded`].
    pub fn refunded(
        payment_id: &str,
        refund_id: &str,
        amount_minor: i64,
        reference: Option<&str>,
    ) -> Self {
        let news = PaymentNews::refunded("", payment_id, refund_id, amount_minor);
        Self::of(news, reference)
    }

    /// A return or a refund is undone. See [`PaymentNews::reversed`].
    pub fn reversed(payment_id: &str, reversed_id: &str, reference: Option<&str>) -> Self {
        Self::of(
            PaymentNews::reversed("", payment_id, reversed_id),
            reference,
        )
    }

    /// Takes the payment and its status from the news. The look-up's ticket names the invoice.
    fn of(PaymentNews(news): PaymentNews, reference: Option<&str>) -> Self {
        Self(wire::Found {
            payment_id: news.payment_id,
            reference: reference.unwrap_or_default().to_owned(),
            status: news.status.map(Into::into),
            ..Default::default()
        })
    }

    /// Says when it got this status, by the provider's clock.
    pub fn at(mut self, at: SystemTime) -> Self {
        self.0.at_unix_ms = unix_ms(at);
        self
    }

    /// States your id of the customer who has paid.
    pub fn customer_id(mut self, customer_id: &str) -> Self {
        customer_id.clone_into(&mut self.0.customer_id);
        self
    }

    /// States the ISO 4217 code of a successful or pending payment, as the provider shows it.
    pub fn currency(mut self, code: &str) -> Self {
        match &mut self.0.status {
            Some(Status::Succeeded(succeeded)) => code.clone_into(&mut succeeded.currency),
            Some(Status::Pending(pending)) => code.clone_into(&mut pending.currency),
            _ => {}
        }
        self
    }

    /// Says what a refund was for, so that the cluster need not ask a person.
    pub fn purpose(mut self, purpose: v1::RefundPurpose) -> Self {
        self.0.set_purpose(purpose);
        self
    }

    /// Whether it shows that money has reached you or has gone back.
    #[must_use]
    pub fn has_moved_money(&self) -> bool {
        !matches!(self.0.status, Some(Status::Pending(_) | Status::Failed(_)))
    }
}

/// What the provider shows. Prefer `All`, which a `Vec<Found>` becomes with `.into()`.
///
/// Any other variant answers only for the asked key or reference. Read all payments with that name,
/// on all pages. If one of them has succeeded or is pending, answer with that one.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum LookUpOutcome {
    /// The customer was charged.
    Charged {
        /// The provider's id of the payment.
        payment_id: String,
        /// The amount that the provider took. None: the amount of the permission.
        amount_minor: Option<i64>,
    },
    /// The provider has not decided yet.
    Pending {
        /// The provider's id of the payment.
        payment_id: String,
        /// The time until its expected end.
        expected_in: Option<Duration>,
    },
    /// The payment has failed for good. Unless it is the pending one, that counts as `NoPayment`,
    /// but [`PaymentFailure::never`] holds.
    Failed {
        /// The provider's id of the payment.
        payment_id: String,
        /// Why, and when the next attempt may follow.
        failure: PaymentFailure,
    },
    /// The provider has answered, and shows no payment.
    NoPayment,
    /// The payment has succeeded, and the bank has taken money back. The invoice needs a person.
    Returned {
        /// The provider's id of the payment.
        payment_id: String,
        /// The provider's id of the return, as in [`PaymentNews::returned`].
        return_id: String,
        /// What has gone back.
        amount_minor: i64,
    },
    /// The payment has succeeded, and you have given money back. See [`PaymentNews::refunded`].
    ///
    /// [`PaymentNews::refunded`]: crate::PaymentNews::refunded
    Refunded {
        /// The provider's id of the payment.
        payment_id: String,
        /// The provider's id of the refund, as in [`PaymentNews::refunded`].
        refund_id: String,
        /// What has gone back.
        amount_minor: i64,
    },
    /// All that the provider has for the invoice, in any order: at most 200 entries, or none.
    All(Vec<Found>),
    /// What [`LookUpOutcome::currency`] returns.
    InCurrency {
        /// `Charged` or `Pending`. Any other answer has no currency.
        outcome: Box<LookUpOutcome>,
        /// The ISO 4217 code.
        currency: String,
    },
}

impl From<Vec<Found>> for LookUpOutcome {
    fn from(all: Vec<Found>) -> Self {
        Self::All(all)
    }
}

impl From<PaymentStatus> for LookUpOutcome {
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
            } => Self::Failed {
                payment_id,
                failure,
            },
        }
    }
}

impl LookUpOutcome {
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

    /// The payment has failed with this code, and the next attempt may follow after a day.
    #[must_use]
    pub fn failed(payment_id: &str, code: &str) -> Self {
        Self::Failed {
            payment_id: payment_id.to_owned(),
            failure: PaymentFailure::new(code),
        }
    }

    /// The payment has succeeded, and the bank has taken this amount back.
    #[must_use]
    pub fn returned(payment_id: &str, return_id: &str, amount_minor: i64) -> Self {
        Self::Returned {
            payment_id: payment_id.to_owned(),
            return_id: return_id.to_owned(),
            amount_minor,
        }
    }

    /// The payment has succeeded, and you have given this amount back.
    #[must_use]
    pub fn refunded(payment_id: &str, refund_id: &str, amount_minor: i64) -> Self {
        Self::Refunded {
            payment_id: payment_id.to_owned(),
            refund_id: refund_id.to_owned(),
            amount_minor,
        }
    }

    /// States the ISO 4217 code of a charged or pending payment. For a list, use
    /// [`Found::currency`].
    #[must_use]
    pub fn currency(self, code: &str) -> Self {
        Self::InCurrency {
            outcome: Box::new(self),
            currency: code.to_owned(),
        }
    }

    pub(super) fn into_wire(self) -> Answer {
        match self {
            Self::Charged {
                payment_id,
                amount_minor,
            } => Answer::Charged(charged_to_wire(&payment_id, amount_minor)),
            Self::Pending {
                payment_id,
                expected_in,
            } => Answer::Pending(pending_to_wire(&payment_id, expected_in)),
            Self::Failed {
                payment_id,
                failure,
            } => Answer::Failed(Failed {
                payment_id,
                code: failure.code,
                retry_in_ms: wait_ms(failure.retry_in),
                never: failure.never,
            }),
            Self::NoPayment => Answer::NoPayment(NoPayment::default()),
            Self::Returned {
                payment_id,
                return_id,
                amount_minor,
            } => Answer::Returned(MoneyBack {
                payment_id,
                id: return_id,
                amount_minor,
            }),
            Self::Refunded {
                payment_id,
                refund_id,
                amount_minor,
            } => Answer::Refunded(MoneyBack {
                payment_id,
                id: refund_id,
                amount_minor,
            }),
            Self::All(all) => Answer::All(All {
                found: all.into_iter().map(|found| found.0).collect(),
            }),
            Self::InCurrency { outcome, currency } => {
                let mut answer = outcome.into_wire();
                if let Answer::Charged(Charged { currency: code, .. })
                | Answer::Pending(Pending { currency: code, .. }) = &mut answer
                {
                    *code = currency;
                }
                answer
            }
        }
    }
}
