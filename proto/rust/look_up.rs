//! Translates the answer of a look-up to a command of the ledger.

use billing_types::limits::FOUND_MAX;
use billing_types::{
    AnswerLookUp, AnswerSearch, Command, Currency, CustomerId, Found, LookUpAnswer, OutOfBounds,
    PaymentStatus, ReportPayment, SearchAnswer,
};

use crate::convert::value_or_none;
use crate::own_charge::{detail, id, key, payment, pending};
use crate::own_payment::{
    date_of, failure, money_back, pending_currency, refund_purpose, status_of,
};
use crate::v1;
use crate::v1::answer_look_up_request::{self, Answer, found};
use crate::v1::report_payment_request::Status;

/// Returns the command of a look-up's answer. With a ticket of release 8, a return or a refund is
/// news with the attempt's key.
pub fn look_up_command(request: &v1::AnswerLookUpRequest) -> Result<Command, OutOfBounds> {
    if let Ok(ticket) = request.ticket.parse() {
        return Ok(Command::AnswerSearch(Box::new(AnswerSearch {
            key: key(&request.key)?,
            ticket,
            answer: search_answer(request.answer.as_ref())?,
        })));
    }
    let (back, status): (_, fn(_) -> _) = match &request.answer {
        Some(Answer::Returned(back)) => (back, PaymentStatus::Returned),
        Some(Answer::Refunded(back)) => (back, PaymentStatus::Refunded),
        _ => return Ok(Command::AnswerLookUp(Box::new(request.try_into()?))),
    };
    Ok(Command::ReportPayment(Box::new(ReportPayment {
        invoice: key(&request.key)?.invoice,
        payment: id(&back.payment_id, "payment_id")?,
        reference: detail(&request.key),
        at: None,
        is_checked: false,
        evidence: None,
        status: status(money_back(&back.id, back.amount_minor)?),
    })))
}

fn search_answer(answer: Option<&Answer>) -> Result<SearchAnswer, OutOfBounds> {
    let found = match answer {
        Some(Answer::NoPayment(_)) => return Ok(SearchAnswer::NoPayment),
        Some(Answer::All(all)) if all.found.len() > FOUND_MAX => {
            return Err(OutOfBounds::new("found", "at most 200 items"));
        }
        Some(Answer::All(all)) => {
            let all: Result<_, _> = all.found.iter().map(found_from_wire).collect();
            return all.map(SearchAnswer::All);
        }
        Some(Answer::Charged(charged)) => {
            let paid = payment(charged)?;
            let amount = paid.amount;
            let currency = paid.currency;
            let Some(id) = paid.id else {
                return Ok(SearchAnswer::ChargedWithoutId { amount, currency });
            };
            Found::new(id, PaymentStatus::Succeeded { amount, currency })
        }
        Some(Answer::Pending(accepted)) => {
            let running = pending(accepted)?;
            let expected_in_ms = running.expected_in_ms;
            Found {
                pending_currency: value_or_none(&accepted.currency, Currency::new)?,
                ..Found::new(running.id, PaymentStatus::Pending { expected_in_ms })
            }
        }
        Some(Answer::Failed(failed)) => {
            // Without an id, it does not name the pending payment.
            let Ok(id) = id(&failed.payment_id, "payment_id") else {
                return Ok(SearchAnswer::NoPayment);
            };
            let failure = failure(&failed.code, failed.retry_in_ms, failed.never)?;
            Found::new(id, PaymentStatus::Failed(failure))
        }
        Some(Answer::Returned(back)) => Found::new(
            id(&back.payment_id, "payment_id")?,
            PaymentStatus::Returned(money_back(&back.id, back.amount_minor)?),
        ),
        Some(Answer::Refunded(back)) => Found::new(
            id(&back.payment_id, "payment_id")?,
            PaymentStatus::Refunded(money_back(&back.id, back.amount_minor)?),
        ),
        None => {
            let bound = "charged, pending, failed, returned, refunded, no_payment or all";
            return Err(OutOfBounds::new("answer", bound));
        }
    };
    Ok(SearchAnswer::One(Box::new(found)))
}

/// A customer's id that no invoice can have counts as not stated.
fn found_from_wire(found: &answer_look_up_request::Found) -> Result<Found, OutOfBounds> {
    let news = found.status.clone().map(Status::from);
    let status = status_of(news.as_ref())?;
    let is_refund = matches!(status, PaymentStatus::Refunded(_));
    Ok(Found {
        payment: id(&found.payment_id, "payment_id")?,
        reference: detail(found.reference.trim()),
        at: date_of(found.at_unix_ms, &status)?,
        customer: CustomerId::new(&found.customer_id).ok(),
        purpose: refund_purpose(found.purpose, is_refund)?,
        pending_currency: pending_currency(news.as_ref())?,
        status,
    })
}

impl From<found::Status> for Status {
    fn from(status: found::Status) -> Self {
        match status {
            found::Status::Succeeded(succeeded) => Self::Succeeded(succeeded),
            found::Status::Pending(pending) => Self::Pending(pending),
            found::Status::Failed(failed) => Self::Failed(failed),
            found::Status::Returned(back) => Self::Returned(back),
            found::Status::Refunded(back) => Self::Refunded(back),
            found::Status::Reversed(reversed) => Self::Reversed(reversed),
        }
    }
}

impl From<Status> for found::Status {
    fn from(status: Status) -> Self {
        match status {
            Status::Succeeded(succeeded) => Self::Succeeded(succeeded),
            Status::Pending(pending) => Self::Pending(pending),
            Status::Failed(failed) => Self::Failed(failed),
            Status::Returned(back) => Self::Returned(back),
            Status::Refunded(back) => Self::Refunded(back),
            Status::Reversed(reversed) => Self::Reversed(reversed),
        }
    }
}

impl TryFrom<&v1::AnswerLookUpRequest> for AnswerLookUp {
    type Error = OutOfBounds;
    fn try_from(request: &v1::AnswerLookUpRequest) -> Result<Self, OutOfBounds> {
        let answer = match &request.answer {
            Some(Answer::Charged(charged)) => LookUpAnswer::Charged(payment(charged)?),
            Some(Answer::Pending(found)) => LookUpAnswer::Pending(pending(found)?),
            Some(Answer::Failed(failed)) => match id(&failed.payment_id, "payment_id") {
                Ok(payment) => LookUpAnswer::Failed {
                    payment,
                    failure: failure(&failed.code, failed.retry_in_ms, failed.never)?,
                },
                // It does not name the pending payment.
                Err(_) => LookUpAnswer::NoPayment,
            },
            Some(Answer::NoPayment(_)) => LookUpAnswer::NoPayment,
            Some(Answer::All(_)) => {
                let bound =
                    "one status, until the upgrade of the cluster to version 0.9 is finished";
                return Err(OutOfBounds::new("answer", bound));
            }
            // `look_up_command` takes these two.
            Some(Answer::Returned(_) | Answer::Refunded(_)) | None => {
                let bound = "charged, pending, failed, returned, refunded or no_payment";
                return Err(OutOfBounds::new("answer", bound));
            }
        };
        Ok(Self {
            key: key(&request.key)?,
            ticket: request.ticket.parse()?,
            answer,
        })
    }
}
