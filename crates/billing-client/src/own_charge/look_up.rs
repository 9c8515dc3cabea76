//! Lets the application look up an attempt whose outcome is unknown or pending, and reports what it
//! finds. The cluster decides when to ask, and what the answer proves.

use std::error::Error;
use std::future::Future;
use std::time::Duration;

use billing_proto::Failure;
use billing_proto::v1::answer_look_up_request::{Answer as Found, Failed, NoPayment};
use billing_proto::v1::{self, ChargeReason};

use super::begin::Answer;
use super::news::PaymentNews;
use super::status::PaymentStatus;
use super::types::{
    ChargeError, ChargeOutcome, ChargeResult, OwnCharge, PaymentFailure, Permission,
    charged_to_wire, pending_to_wire, wait_ms,
};
use crate::client::Client;

/// The attempt that the application is to find at its provider.
///
/// It has only the name that [`OwnCharge`] says you send. A search for the other one would find no
/// payment, and the customer would pay again.
#[derive(Clone, Debug)]
pub struct LookUp {
    state: v1::ChargeState,
    sends_reference: bool,
}

impl LookUp {
    /// The key of the attempt's permission. None: you have set [`OwnCharge::sends_reference`].
    #[must_use]
    pub fn key(&self) -> Option<&str> {
        (!self.sends_reference).then_some(&self.state.key)
    }

    /// The reference of the attempt's permission. None: you have not set
    /// [`OwnCharge::sends_reference`].
    #[must_use]
    pub fn reference(&self) -> Option<&str> {
        self.sends_reference.then_some(&self.state.reference)
    }

    /// The provider's id of the pending payment. None: the outcome is unknown.
    #[must_use]
    pub fn payment_id(&self) -> Option<&str> {
        Some(self.state.payment_id.as_str()).filter(|id| !id.is_empty())
    }
}

/// What the provider shows of an attempt. Read all payments with its name, on all pages. If one of
/// them has succeeded or is pending, answer with that one.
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
}

impl Client {
    /// Like [`Client::charge_once`], and calls `look_up` first if an earlier attempt is pending or
    /// its outcome is unknown. If that shows that nothing was charged, the same call goes on to
    /// `send`. Needs [`OwnCharge::in_flight`].
    ///
    /// `look_up` must ask the provider, and send no payment. If it returns an error or panics,
    /// nothing changes. "No payment" counts only if each holder's `send` has returned, and the time
    /// in flight has passed since. After a crash, a panic or a cancellation of `send`, a look-up
    /// can find the payment, but only a person can say that there is none.
    pub async fn charge_once_with_look_up<Sent, Looked>(
        &self,
        charge: &OwnCharge,
        holder: &str,
        send: impl FnOnce(Permission) -> Sent,
        look_up: impl FnOnce(LookUp) -> Looked,
    ) -> Result<ChargeResult, ChargeError>
    where
        Sent: Future<Output = Result<ChargeOutcome, Box<dyn Error + Send + Sync>>>,
        Looked: Future<Output = Result<LookUpOutcome, Box<dyn Error + Send + Sync>>>,
    {
        let mut charge = charge.clone();
        charge.request.has_look_up = true;
        let begin = || async {
            let answer = self.begin_own_charge(&charge, holder).await;
            answer.map_err(ChargeError::NotBegun)
        };
        let answer = match begin().await? {
            Answer::Refused(asked) if !asked.look_up_ticket.is_empty() => {
                let attempt = LookUp {
                    state: asked.clone(),
                    sends_reference: charge.request.sends_reference,
                };
                let found = look_up(attempt).await;
                let found = found.map_err(|error| ChargeError::LookUpFailed(error.to_string()))?;
                let invoice_id = &charge.request.invoice_id;
                let state = self.report_look_up(invoice_id, &asked, found).await;
                let state = state.map_err(ChargeError::NotBegun)?;
                let is_free = state.reason() == ChargeReason::NotBefore && state.wait_ms == 0;
                // The answer does not know that the lease is this caller's.
                let is_own_lease =
                    state.reason() == ChargeReason::Held && charge.request.token != 0;
                if is_free || is_own_lease {
                    begin().await?
                } else {
                    Answer::Refused(state)
                }
            }
            answer => answer,
        };
        self.send_if_permitted(&charge, answer, send).await
    }

    /// Reports the answer to the look-up that `asked` has asked for, and returns the new state.
    async fn report_look_up(
        &self,
        invoice_id: &str,
        asked: &v1::ChargeState,
        found: LookUpOutcome,
    ) -> Result<v1::ChargeState, Failure> {
        let answer = match found {
            LookUpOutcome::Charged {
                payment_id,
                amount_minor,
            } => Found::Charged(charged_to_wire(&payment_id, amount_minor)),
            LookUpOutcome::Pending {
                payment_id,
                expected_in,
            } => Found::Pending(pending_to_wire(&payment_id, expected_in)),
            LookUpOutcome::Failed {
                payment_id,
                failure,
            } => {
                let failed = Failed {
                    payment_id,
                    code: failure.code,
                    retry_in_ms: wait_ms(failure.retry_in),
                    never: failure.never,
                };
                Found::Failed(failed)
            }
            LookUpOutcome::NoPayment => Found::NoPayment(NoPayment::default()),
            // Money that has gone back needs no ticket, so it is news.
            LookUpOutcome::Returned {
                payment_id,
                return_id,
                amount_minor,
            } => {
                let news = PaymentNews::returned(invoice_id, &payment_id, &return_id, amount_minor);
                return self.report_payment(news.reference(&asked.key)).await;
            }
            LookUpOutcome::Refunded {
                payment_id,
                refund_id,
                amount_minor,
            } => {
                let news = PaymentNews::refunded(invoice_id, &payment_id, &refund_id, amount_minor);
                return self.report_payment(news.reference(&asked.key)).await;
            }
        };
        let request = v1::AnswerLookUpRequest {
            key: asked.key.clone(),
            ticket: asked.look_up_ticket.clone(),
            answer: Some(answer),
        };
        self.state_after(request).await
    }
}
