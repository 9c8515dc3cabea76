//! What the caller of [`Client::charge_once`] passes and gets.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use billing_env::{BootTime, Clock};
use billing_proto::v1::ChargeReason;
use billing_proto::v1::finish_request::{
    Charged, Declined, NoAnswer, NotSent, Outcome, Pending, Unknown,
};
use billing_proto::{Failure, v1};
use billing_types::limits::{EVIDENCE_BYTES_MAX, RETRY_IN_MS_MIN};
use billing_types::{FencingToken, fit_line};

#[cfg(doc)]
use crate::Client;
use crate::leases::millis;

/// How long a report is repeated by default. It covers the restart of a whole cluster.
const REPORT_FOR: Duration = Duration::from_secs(300);
/// When to call again, if the state names no time. Zero would make the caller spin.
const CALL_AGAIN_IN: Duration = Duration::from_secs(10);

/// An invoice that the application charges with its own call to the provider.
#[derive(Clone, Debug)]
#[must_use]
pub struct OwnCharge {
    /// Without the holder and the request id.
    pub(super) request: v1::BeginRequest,
    pub(super) report_for: Duration,
}

impl OwnCharge {
    /// `total_minor` is the whole invoice in the currency's minor unit, such as cents. The cluster
    /// refuses another total, currency or customer than it has recorded for this id. An invoice
    /// of 0 is paid at once.
    pub fn new(invoice_id: &str, total_minor: i64, currency: &str, customer_id: &str) -> Self {
        let request = v1::BeginRequest {
            invoice_id: invoice_id.to_owned(),
            total_minor,
            zero_total: total_minor == 0,
            currency: currency.to_owned(),
            customer_id: customer_id.to_owned(),
            ..Default::default()
        };
        Self {
            request,
            report_for: REPORT_FOR,
        }
    }

    /// Names the amount to charge, if less than the total is due. It must equal the amount due.
    pub fn amount_minor(mut self, amount_minor: i64) -> Self {
        self.request.amount_minor = Some(amount_minor);
        self
    }

    /// Limits the charge, in place of [`OwnCharge::amount_minor`]: the total, less the transfers and
    /// credit notes that your own code has booked. It may be 0 or less. The permission is for the
    /// amount due if that is no more, so charge [`Permission::amount_minor`].
    pub fn at_most_minor(mut self, at_most_minor: i64) -> Self {
        self.request.at_most_minor = Some(at_most_minor);
        self
    }

    /// Sets a number that you raise with each change of the invoice. A higher one corrects the total,
    /// and also the customer and the currency while no money is recorded. A lower one gets no
    /// permission. Default: other values than the recorded ones are an error.
    pub fn version(mut self, version: u64) -> Self {
        self.request.version = Some(version);
        self
    }

    /// Names the payment provider, in up to 64 characters without spaces. Once a fifth of the recent
    /// outcomes there are unknown, calls get `Paused` until probes get answers. Default: the client's
    /// [`crate::ClientBuilder::provider`]. All calls without a name count as one provider.
    pub fn provider(mut self, name: &str) -> Self {
        name.clone_into(&mut self.request.provider);
        self
    }

    /// States that you give the provider [`Permission::reference`], and not [`Permission::key`]. Only
    /// a caller with the same setting continues the attempt or looks it up.
    pub fn sends_reference(mut self) -> Self {
        self.request.sends_reference = true;
        self
    }

    /// States that you send the key or the reference as an idempotency key, and how long the provider
    /// promises to honour it. The next caller then continues an attempt whose outcome is unknown.
    pub fn keys_honoured(mut self, honoured: Duration) -> Self {
        self.request.keys_honoured_ms = millis(honoured);
        self
    }

    /// Sets how long after this process's death the invoice needs a person. Default: 30 s.
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.request.ttl_ms = millis(ttl);
        self
    }

    /// Sets how long after the permission the request may be sent. Default: one minute.
    pub fn send_window(mut self, window: Duration) -> Self {
        self.request.send_window_ms = millis(window);
        self
    }

    /// Sets the longest time from sending until the provider's records show the charge. Default:
    /// five minutes. A look-up has no default, because a provider's search can lag by 36 hours.
    pub fn in_flight(mut self, in_flight: Duration) -> Self {
        self.request.in_flight_ms = millis(in_flight);
        self
    }

    /// Charges under a lease that you hold already. The report of the outcome ends that lease.
    pub fn under_lease(mut self, token: FencingToken) -> Self {
        self.request.token = token.0;
        self
    }

    /// Sets how long the report of the outcome is repeated while no node takes it. Default: five
    /// minutes.
    pub fn report_for(mut self, limit: Duration) -> Self {
        self.report_for = limit;
        self
    }
}

/// The right to send one request to the provider.
pub struct Permission {
    pub(super) granted: v1::Permission,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) send_until: BootTime,
    /// The end of the lease without a renewal.
    pub(super) lease_until: BootTime,
    pub(super) usage: Arc<Usage>,
}

/// What the caller's function has done with its permission.
#[derive(Default)]
pub(super) struct Usage {
    has_read_key: AtomicBool,
    has_read_reference: AtomicBool,
}

impl Usage {
    /// Whether the function has read only the name that its setting says it does not send.
    pub fn has_read_only_other_name(&self, sends_reference: bool) -> bool {
        let key = self.has_read_key.load(Ordering::SeqCst);
        let reference = self.has_read_reference.load(Ordering::SeqCst);
        if sends_reference {
            key && !reference
        } else {
            reference && !key
        }
    }
}

impl Permission {
    /// Names the attempt. Give it to the provider, so that you can find the payment by it.
    #[must_use]
    pub fn key(&self) -> &str {
        self.usage.has_read_key.store(true, Ordering::SeqCst);
        &self.granted.key
    }

    /// Names the attempt in 20 capital letters and digits, for a provider that would cut the key.
    /// Send it only with [`OwnCharge::sends_reference`].
    #[must_use]
    pub fn reference(&self) -> &str {
        self.usage.has_read_reference.store(true, Ordering::SeqCst);
        &self.granted.reference
    }

    /// The invoice. Give its id to the provider too, so that your look-up finds all its payments.
    #[must_use]
    pub fn invoice_id(&self) -> &str {
        &self.granted.invoice_id
    }

    /// The customer to charge.
    #[must_use]
    pub fn customer_id(&self) -> &str {
        &self.granted.customer_id
    }

    /// The ISO 4217 code of the amount.
    #[must_use]
    pub fn currency(&self) -> &str {
        &self.granted.currency
    }

    /// The amount to charge, in the currency's minor unit.
    #[must_use]
    pub fn amount_minor(&self) -> i64 {
        self.granted.amount_minor
    }

    /// The fencing token of the lease.
    #[must_use]
    pub fn token(&self) -> FencingToken {
        FencingToken(self.granted.token)
    }

    /// Whether an earlier holder may have sent the same key: see [`OwnCharge::keys_honoured`].
    #[must_use]
    pub fn is_continued(&self) -> bool {
        self.granted.continued
    }

    /// The time left to send the request. It counts while the machine is suspended.
    #[must_use]
    pub fn time_left(&self) -> Duration {
        self.send_until.since(self.clock.boottime())
    }

    /// Whether the request may still be sent. It is true when your function starts. Check it again
    /// after slow preparations, and return [`ChargeOutcome::not_sent`] if it is false.
    #[must_use]
    pub fn may_send(&self) -> bool {
        !self.time_left().is_zero()
    }

    /// Whether the caller's function may start: the window is open, and the new lease still stands.
    pub(super) fn is_fresh(&self) -> bool {
        self.may_send() && self.clock.boottime() < self.lease_until
    }
}

impl std::fmt::Debug for Permission {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.granted.fmt(f)
    }
}

/// What became of the request to the provider.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ChargeOutcome {
    /// The customer was charged.
    Charged {
        /// The provider's id of the payment. Empty: the cluster derives one from the key.
        payment_id: String,
        /// The amount that the provider took. None: the amount of the permission.
        amount_minor: Option<i64>,
    },
    /// The provider has answered that it has not charged the customer.
    Declined {
        /// The provider's code, such as `insufficient_funds`.
        code: String,
        /// The wait before the next attempt. None: 1, 1, 2, 2, 2, 3 and 3 days.
        retry_in: Option<Duration>,
    },
    /// Like `Declined`, and no further attempt follows. The invoice needs a person.
    DeclinedForGood {
        /// The provider's code, such as `stolen_card`.
        code: String,
    },
    /// No request has left this process, or the provider has refused it with a rate limit that it
    /// documents as not charging.
    NotSent {
        /// Why. The audit log keeps it.
        detail: String,
        /// The wait before the next attempt. None: ten seconds.
        retry_in: Option<Duration>,
    },
    /// The request may have charged the customer, or may still leave. So a look-up that finds no
    /// payment asks a person. The audit log keeps the text.
    Unknown(String),
    /// The function has returned this error, so the outcome is unknown. The text stays in this
    /// process, because an error can contain a secret.
    Failed(String),
    /// The provider has accepted the payment and decides later, as with a bank debit. No attempt
    /// follows until news or a look-up brings its outcome.
    Pending {
        /// The provider's id of the payment. Empty: the outcome is unknown.
        payment_id: String,
        /// The time until its expected end. A person is asked three days after that, and after 21
        /// days at the latest.
        expected_in: Option<Duration>,
    },
    /// A decline that names its payment: what [`PaymentStatus::Failed`](crate::PaymentStatus)
    /// becomes. A result or an error shows it as `Declined` or `DeclinedForGood`.
    PaymentFailed {
        /// The provider's id of the payment.
        payment_id: String,
        /// Why, and when the next attempt may follow.
        failure: PaymentFailure,
    },
    /// Your HTTP library has made this very request, and it is over without a result: a time-out, a
    /// broken connection, a status 5xx. A look-up that finds no payment can end the attempt. The
    /// audit log keeps the text.
    ///
    /// Never return it after a time-out around a task, a thread or a queue, which may still send.
    NoAnswer(String),
    /// What [`ChargeOutcome::currency`] returns. A result or an error shows only `outcome`.
    InCurrency {
        /// `Charged` or `Pending`. Any other outcome has no currency.
        outcome: Box<ChargeOutcome>,
        /// The ISO 4217 code.
        currency: String,
    },
}

impl ChargeOutcome {
    /// The customer has paid the amount of the permission. `payment_id` may be empty.
    #[must_use]
    pub fn charged(payment_id: &str) -> Self {
        Self::Charged {
            payment_id: payment_id.to_owned(),
            amount_minor: None,
        }
    }

    /// The provider has declined, and the cluster chooses the wait before the next attempt.
    #[must_use]
    pub fn declined(code: &str) -> Self {
        Self::Declined {
            code: code.to_owned(),
            retry_in: None,
        }
    }

    /// The provider decides about this payment later, in about `expected_in`.
    #[must_use]
    pub fn pending(payment_id: &str, expected_in: Duration) -> Self {
        Self::Pending {
            payment_id: payment_id.to_owned(),
            expected_in: Some(expected_in),
        }
    }

    /// No request has left this process. A time-out or a lost connection does not prove that.
    #[must_use]
    pub fn not_sent(detail: &str) -> Self {
        Self::NotSent {
            detail: detail.to_owned(),
            retry_in: None,
        }
    }

    /// The request is over without a result: see [`ChargeOutcome::NoAnswer`].
    #[must_use]
    pub fn no_answer(detail: &str) -> Self {
        Self::NoAnswer(detail.to_owned())
    }

    /// States the ISO 4217 code of a charged or pending payment, as the provider shows it. Another
    /// currency than the invoice's needs a person.
    #[must_use]
    pub fn currency(self, code: &str) -> Self {
        Self::InCurrency {
            outcome: Box::new(self),
            currency: code.to_owned(),
        }
    }

    /// The client has not started the function, so the next attempt need not wait.
    pub(super) fn not_started(detail: &str) -> Self {
        Self::NotSent {
            detail: detail.to_owned(),
            retry_in: Some(Duration::from_millis(RETRY_IN_MS_MIN)),
        }
    }

    /// Returns the outcome as a result shows it.
    pub(super) fn shown(self) -> Self {
        match self {
            Self::PaymentFailed { failure, .. } if failure.never => {
                Self::DeclinedForGood { code: failure.code }
            }
            Self::PaymentFailed { failure, .. } => Self::Declined {
                code: failure.code,
                retry_in: failure.retry_in,
            },
            Self::InCurrency { outcome, .. } => outcome.shown(),
            outcome => outcome,
        }
    }

    pub(super) fn to_wire(&self) -> Outcome {
        let unknown = |detail: &str| {
            let unknown = Unknown {
                detail: shortened(detail),
            };
            Outcome::Unknown(unknown)
        };
        match self {
            // The cluster would refuse this report.
            Self::Charged {
                payment_id,
                amount_minor: Some(amount @ ..=0),
            } => unknown(&format!(
                "the payment {payment_id} was reported with the amount {amount}"
            )),
            Self::Charged {
                payment_id,
                amount_minor,
            } => Outcome::Charged(charged_to_wire(payment_id, *amount_minor)),
            Self::Pending {
                payment_id,
                expected_in,
            } => Outcome::Pending(pending_to_wire(payment_id, *expected_in)),
            Self::Declined { code, retry_in } => {
                let declined = Declined {
                    code: shortened(code),
                    retry_in_ms: wait_ms(*retry_in),
                    ..Default::default()
                };
                Outcome::Declined(declined)
            }
            Self::DeclinedForGood { code } => {
                let declined = Declined {
                    code: shortened(code),
                    never: true,
                    ..Default::default()
                };
                Outcome::Declined(declined)
            }
            Self::PaymentFailed {
                payment_id,
                failure,
            } => {
                let mut declined = Declined {
                    payment_id: payment_id.clone(),
                    code: shortened(&failure.code),
                    never: failure.never,
                    ..Default::default()
                };
                if !failure.never {
                    declined.retry_in_ms = wait_ms(failure.retry_in);
                }
                Outcome::Declined(declined)
            }
            Self::NotSent { detail, retry_in } => {
                let not_sent = NotSent {
                    detail: shortened(detail),
                    retry_in_ms: wait_ms(*retry_in),
                };
                Outcome::NotSent(not_sent)
            }
            Self::NoAnswer(detail) => Outcome::NoAnswer(NoAnswer {
                detail: shortened(detail),
            }),
            Self::InCurrency { outcome, currency } => {
                let mut stated = outcome.to_wire();
                if let Outcome::Charged(Charged { currency: code, .. })
                | Outcome::Pending(Pending { currency: code, .. }) = &mut stated
                {
                    code.clone_from(currency);
                }
                stated
            }
            Self::Unknown(detail) => unknown(detail),
            Self::Failed(_) => unknown("the application's function has returned an error"),
        }
    }
}

/// Why a payment has failed, and when the next attempt may follow.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub struct PaymentFailure {
    pub(super) code: String,
    pub(super) retry_in: Option<Duration>,
    pub(super) never: bool,
}

impl PaymentFailure {
    /// `code` is the provider's, such as `insufficient_funds`. The next attempt may follow after a
    /// day. If `send` returns the failure, it has the wait of a decline.
    pub fn new(code: &str) -> Self {
        Self {
            code: code.to_owned(),
            retry_in: None,
            never: false,
        }
    }

    /// Sets the wait before the next attempt.
    pub fn retry_in(mut self, wait: Duration) -> Self {
        self.retry_in = Some(wait);
        self
    }

    /// Lets no further attempt follow. The invoice needs a person.
    pub fn never(mut self) -> Self {
        self.never = true;
        self
    }
}

/// The ledger keeps no more of a text. A provider's whole error page could make the report too large.
fn shortened(text: &str) -> String {
    fit_line(text, EVIDENCE_BYTES_MAX)
}

/// On the wire, zero stands for the default.
pub(super) fn wait_ms(wait: Option<Duration>) -> u64 {
    wait.map_or(0, |wait| millis(wait).max(1))
}

pub(super) fn charged_to_wire(payment_id: &str, amount_minor: Option<i64>) -> Charged {
    Charged {
        payment_id: payment_id.to_owned(),
        amount_minor,
        ..Default::default()
    }
}

pub(super) fn pending_to_wire(payment_id: &str, expected_in: Option<Duration>) -> Pending {
    Pending {
        payment_id: payment_id.to_owned(),
        expected_in_ms: wait_ms(expected_in),
        ..Default::default()
    }
}

/// How a call of [`Client::charge_once`] has ended.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ChargeResult {
    /// The recorded outcome of this call's attempt. None: the call has got no permission.
    pub outcome: Option<ChargeOutcome>,
    /// Why the invoice may not be charged now. Its reason and its message are for logs.
    pub state: v1::ChargeState,
}

impl ChargeResult {
    /// Whether the invoice is paid or overpaid, by this call or earlier.
    #[must_use]
    pub fn is_paid(&self) -> bool {
        self.state.reason() == ChargeReason::Paid
    }

    /// When to read your invoice and call again, at most in an hour, unless you use [`Client::run`].
    /// None: the invoice is paid or cancelled.
    #[must_use]
    pub fn call_again_in(&self) -> Option<Duration> {
        match (self.state.reason(), self.state.call_again_in_ms) {
            (ChargeReason::Paid | ChargeReason::Cancelled, _) => None,
            (_, 0) => Some(CALL_AGAIN_IN),
            (_, ms) => Some(Duration::from_millis(ms)),
        }
    }

    /// Whether the invoice is listed for a person. A paid one can be too.
    #[must_use]
    pub fn needs_person(&self) -> bool {
        self.state.needs_person || self.state.reason() == ChargeReason::NeedsPerson
    }

    /// The result of a call that has got no permission.
    pub(super) fn refused(state: v1::ChargeState) -> Self {
        Self {
            outcome: None,
            state,
        }
    }
}

/// Why [`Client::charge_once`] has failed. It is safe to call again after each.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ChargeError {
    /// The function has not run. The cluster has refused the invoice, or could not be reached.
    #[error("nothing was charged: {0}")]
    NotBegun(Failure),
    /// The cluster has not confirmed the report, so the invoice needs a person. Keep the key and
    /// the outcome: [`Client::report_charged`] takes a payment at any time.
    #[error("the outcome {outcome:?} of attempt {key} is not recorded: {failure}")]
    NotReported {
        /// The key of the attempt.
        key: String,
        /// What the function has returned.
        outcome: Box<ChargeOutcome>,
        /// Why the last report has failed.
        failure: Failure,
    },
    /// The look-up has returned this error. Nothing was charged.
    #[error("the look-up has failed: {0}")]
    LookUpFailed(String),
    /// The function has not run, because of [`Client::stop`].
    #[error("nothing was charged: the client is stopped")]
    Stopped,
}
