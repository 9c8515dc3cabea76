//! How an application uses the client, and how it translates what its provider says.

use std::error::Error;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use billing_client::{
    ChargeOutcome, Found, LookUp, LookUpOutcome, OwnCharge, OwnSubmission, PaymentFailure,
    PaymentNews, PaymentStatus, Permission,
};

use super::books::{Books, Payment, Request, Status};
use crate::clock::true_wall_ms;

pub const CURRENCY: &str = "USD";
pub const CUSTOMER: &str = "ana";
pub const PROVIDER: &str = "psp";
/// The provider whose look-up searches in the wrong place.
pub const UNSEARCHED_PROVIDER: &str = "other-psp";
pub const TTL: Duration = Duration::from_secs(3);
pub const SEND_WINDOW: Duration = Duration::from_secs(3);
/// The shortest time in flight that an application states.
pub const IN_FLIGHT_MIN: Duration = Duration::from_secs(3);
/// The ledger's default waits would make a run last for days.
pub const RETRY_IN: Duration = Duration::from_secs(1);
const DECLINE_CODE: &str = "insufficient_funds";

/// The result of a function that the application gives to the client.
pub type Fallible<T> = Result<T, Box<dyn Error + Send + Sync>>;

/// How a look-up finds a payment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Search {
    /// By the key or the reference. It shows a returned payment as paid.
    ByAttempt,
    /// It also shows the declines of earlier attempts, and a returned payment as failed.
    ByInvoice,
    /// Like `ByAttempt`, and it shows returns and refunds as such.
    WithMoneyBack,
    /// It returns a list of all that the provider has for the invoice, with dates that are rounded
    /// down to this step.
    List { date_step_ms: u64 },
    /// It searches in the wrong place, and finds nothing.
    Blind,
}

/// The settings with which one instance charges one invoice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Setup {
    pub provider: Option<&'static str>,
    pub look_up: Option<Search>,
    pub keys_honoured: Option<Duration>,
    pub sends_reference: bool,
    pub in_flight: Duration,
}

impl Setup {
    pub fn charge(&self, invoice: &str, amount: u64) -> OwnCharge {
        let mut charge = OwnCharge::new(invoice, amount.cast_signed(), CURRENCY, CUSTOMER)
            .ttl(TTL)
            .send_window(SEND_WINDOW)
            .in_flight(self.in_flight);
        if let Some(honoured) = self.keys_honoured {
            charge = charge.keys_honoured(honoured);
        }
        if self.sends_reference {
            charge = charge.sends_reference();
        }
        if let Some(provider) = self.provider {
            charge = charge.provider(provider);
        }
        charge
    }

    pub fn submission(&self, invoice: &str, amount: u64) -> OwnSubmission {
        OwnSubmission::new(invoice, amount.cast_signed(), CURRENCY, CUSTOMER)
            .provider(self.provider.unwrap_or_default())
    }

    /// Whether its look-up returns a list.
    pub fn lists(&self) -> bool {
        matches!(self.look_up, Some(Search::List { .. }))
    }

    /// Whether its look-up has found this payment without regard to the asked key.
    pub fn ignores_key(&self, found: &LookUpOutcome) -> bool {
        self.look_up == Some(Search::ByInvoice) && *found != LookUpOutcome::NoPayment
    }

    pub fn request(&self, permission: &Permission) -> Request {
        let text = if self.sends_reference {
            permission.reference()
        } else {
            permission.key()
        };
        Request {
            key: permission.key().to_owned(),
            text: text.to_owned(),
            is_idempotent: self.keys_honoured.is_some(),
            amount: permission.amount_minor().cast_unsigned(),
        }
    }

    /// Looks the attempt up in books whose search lags by `lag`.
    pub fn search(&self, books: &Books, asked: &LookUp, lag: Duration) -> LookUpOutcome {
        match self.look_up {
            Some(Search::Blind) => LookUpOutcome::NoPayment,
            Some(Search::List { date_step_ms }) => {
                let stages = books
                    .payments_ago(lag)
                    .flat_map(|payment| payment.listed_stages());
                LookUpOutcome::All(stages.map(|stage| found_of(&stage, date_step_ms)).collect())
            }
            _ => self.search_one(books, asked, lag),
        }
    }

    /// Returns one status, as the look-ups of version 0.8 do.
    fn search_one(&self, books: &Books, asked: &LookUp, lag: Duration) -> LookUpOutcome {
        let is_by_attempt = self.look_up != Some(Search::ByInvoice);
        let shows_money_back = self.look_up == Some(Search::WithMoneyBack);
        let text = asked.key().or(asked.reference()).filter(|_| is_by_attempt);
        let Some(payment) = books.search(text, asked.payment_id(), lag) else {
            return LookUpOutcome::NoPayment;
        };
        match payment.status() {
            Status::Pending | Status::WillRetry => LookUpOutcome::pending(&payment.id),
            Status::Returned if shows_money_back => {
                let amount = payment.request.amount.cast_signed();
                LookUpOutcome::returned(&payment.id, &payment.return_id(), amount)
            }
            Status::Refunded(part) if shows_money_back => {
                LookUpOutcome::refunded(&payment.id, &payment.refund_id(), part.cast_signed())
            }
            Status::Succeeded | Status::Refunded(_) | Status::Won | Status::RefundFailed => {
                LookUpOutcome::charged(&payment.id)
            }
            Status::Returned if is_by_attempt => LookUpOutcome::charged(&payment.id),
            Status::Failed | Status::Returned => LookUpOutcome::Failed {
                payment_id: payment.id,
                failure: failure(),
            },
            Status::FailedForGood => LookUpOutcome::Failed {
                payment_id: payment.id,
                failure: failure().never(),
            },
        }
    }
}

/// Translates one line of the provider's list.
pub fn found_of(payment: &Payment, date_step_ms: u64) -> Found {
    let id = &payment.id;
    let amount = payment.request.amount.cast_signed();
    let reference = Some(payment.request.text.as_str()).filter(|text| !text.is_empty());
    let failed = |failure| PaymentStatus::Failed {
        payment_id: id.clone(),
        failure,
    };
    let found = match payment.status() {
        Status::Pending | Status::WillRetry => Found::new(PaymentStatus::pending(id), reference),
        Status::Succeeded => {
            let charged = PaymentStatus::Charged {
                payment_id: id.clone(),
                amount_minor: Some(amount),
            };
            Found::new(charged, reference)
        }
        Status::Failed => Found::new(failed(failure()), reference),
        Status::FailedForGood => Found::new(failed(failure().never()), reference),
        Status::Returned => Found::returned(id, &payment.return_id(), amount, reference),
        Status::Refunded(part) => {
            Found::refunded(id, &payment.refund_id(), part.cast_signed(), reference)
        }
        Status::Won => Found::reversed(id, &payment.return_id(), reference),
        Status::RefundFailed => Found::reversed(id, &payment.refund_id(), reference),
    };
    found
        .at(date_of(payment, date_step_ms))
        .customer_id(CUSTOMER)
        .currency(CURRENCY)
}

/// The outcome of a request that the HTTP library has made, and has given up.
pub fn no_answer() -> ChargeOutcome {
    ChargeOutcome::no_answer("no response")
}

pub fn failure() -> PaymentFailure {
    PaymentFailure::new(DECLINE_CODE).retry_in(RETRY_IN)
}

pub fn not_sent(detail: &str) -> ChargeOutcome {
    ChargeOutcome::NotSent {
        detail: detail.to_owned(),
        retry_in: Some(RETRY_IN),
    }
}

/// Translates the response to a request.
pub fn outcome_of(payment: &Payment) -> ChargeOutcome {
    match payment.status() {
        Status::Pending | Status::WillRetry => {
            ChargeOutcome::pending(&payment.id, Duration::from_secs(5))
        }
        Status::Succeeded | Status::Refunded(_) | Status::Won | Status::RefundFailed => {
            ChargeOutcome::charged(&payment.id)
        }
        Status::Failed | Status::Returned => ChargeOutcome::Declined {
            code: DECLINE_CODE.to_owned(),
            retry_in: Some(RETRY_IN),
        },
        Status::FailedForGood => ChargeOutcome::DeclinedForGood {
            code: DECLINE_CODE.to_owned(),
        },
    }
}

/// Like [`outcome_of`], for an application whose declines name their payment.
pub fn named_outcome_of(payment: &Payment) -> ChargeOutcome {
    let failure = match payment.status() {
        Status::Failed => failure(),
        Status::FailedForGood => failure().never(),
        _ => return outcome_of(payment),
    };
    let payment_id = payment.id.clone();
    PaymentStatus::Failed {
        payment_id,
        failure,
    }
    .into()
}

/// Translates a webhook about the payment's status, without its date and its reference.
pub fn news_of(payment: &Payment) -> PaymentNews {
    news_under(&payment.id, payment)
}

/// Like [`news_of`], for a webhook that has this id for the payment.
pub fn news_under(id: &str, payment: &Payment) -> PaymentNews {
    let invoice = &payment.invoice;
    let amount = payment.request.amount.cast_signed();
    match payment.status() {
        Status::Pending | Status::WillRetry => PaymentNews::pending(invoice, id, None),
        Status::Succeeded => PaymentNews::succeeded(invoice, id, Some(amount)),
        Status::Failed => PaymentNews::failed(invoice, id, failure()),
        Status::FailedForGood => PaymentNews::failed(invoice, id, failure().never()),
        Status::Returned => PaymentNews::returned(invoice, id, &payment.return_id(), amount),
        Status::Refunded(part) => {
            PaymentNews::refunded(invoice, id, &payment.refund_id(), part.cast_signed())
        }
        Status::Won => PaymentNews::reversed(invoice, id, &payment.return_id()),
        Status::RefundFailed => PaymentNews::reversed(invoice, id, &payment.refund_id()),
    }
}

/// Like [`news_of`], with the provider's date.
pub fn dated_news_of(payment: &Payment) -> PaymentNews {
    news_of(payment).at(date_of(payment, 1))
}

/// The date of the payment's status at a provider that rounds its dates down to `step_ms`.
pub fn date_of(payment: &Payment, step_ms: u64) -> SystemTime {
    let unix_ms = true_wall_ms(payment.changed_at());
    UNIX_EPOCH + Duration::from_millis(unix_ms - unix_ms % step_ms)
}
