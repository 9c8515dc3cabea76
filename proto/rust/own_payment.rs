//! Translates the messages of `OwnPaymentService` to and from the types of the ledger. `look_up.rs`
//! has the answer of a look-up.

use billing_types::RefundPurpose;
use billing_types::limits::{DAY_MS, EVIDENCE_BYTES_MAX, OWN_FAILURE_WAIT_MS};
use billing_types::{
    Command, Currency, Evidence, GiveBack, InvoiceId, MoneyBack, OutOfBounds, OwnChargeState,
    OwnRetry, PaymentFailure, PaymentStatus, ReportNews, ReportPayment, ReportPaymentOfDay,
    RequestId, ResolveByExport, RetryInMs, TimeRange, WallTime, fit_line,
};

use crate::convert::{amount_from_wire, value_or_none};
use crate::own_charge::{decline_code, detail, expected_in_ms, id, key, or_default};
use crate::v1;
use crate::v1::report_payment_request::{Day, Status};

/// The first moment of the year 2000. A lower number is a time in seconds.
const UNIX_MS_MIN: i64 = 946_684_800_000;

/// Returns the command of a piece of news.
pub fn news_command(request: &v1::ReportPaymentRequest) -> Result<Command, OutOfBounds> {
    let news = ReportPayment::try_from(request)?;
    let day = request
        .day
        .as_ref()
        .zip(news.at)
        .map(day_around)
        .transpose()?;
    let is_refund = matches!(news.status, PaymentStatus::Refunded(_));
    let purpose = refund_purpose(request.purpose, is_refund)?;
    let pending_currency = pending_currency(request.status.as_ref())?;
    if purpose.is_some() || pending_currency.is_some() {
        return Ok(Command::ReportNews(Box::new(ReportNews {
            news,
            day,
            purpose,
            pending_currency,
        })));
    }
    Ok(match day {
        None => Command::ReportPayment(Box::new(news)),
        Some(day) => Command::ReportPaymentOfDay(Box::new(ReportPaymentOfDay { news, day })),
    })
}

pub(crate) fn pending_currency(status: Option<&Status>) -> Result<Option<Currency>, OutOfBounds> {
    match status {
        Some(Status::Pending(pending)) => value_or_none(&pending.currency, Currency::new),
        _ => Ok(None),
    }
}

fn day_around((day, at): (&Day, WallTime)) -> Result<TimeRange, OutOfBounds> {
    let day = TimeRange {
        first: wall_time(day.first_unix_ms, "first_unix_ms")?,
        last: wall_time(day.last_unix_ms, "last_unix_ms")?,
    };
    if !(day.first..=day.last).contains(&at) || day.first.ms_until(day.last) > 2 * DAY_MS {
        return Err(OutOfBounds::new("day", "the day of at_unix_ms"));
    }
    Ok(day)
}

/// Reads the purpose of a refund. Refuses an unknown one, and one for anything but a refund.
pub(crate) fn refund_purpose(
    wire: i32,
    is_refund: bool,
) -> Result<Option<RefundPurpose>, OutOfBounds> {
    match v1::RefundPurpose::try_from(wire) {
        Ok(v1::RefundPurpose::Unspecified) => Ok(None),
        Ok(v1::RefundPurpose::Goodwill) if is_refund => Ok(Some(RefundPurpose::Goodwill)),
        Ok(v1::RefundPurpose::Overpayment) if is_refund => Ok(Some(RefundPurpose::Overpayment)),
        Ok(_) | Err(_) => Err(OutOfBounds::new(
            "purpose",
            "goodwill or overpayment, and set only for a refund",
        )),
    }
}

impl TryFrom<&v1::ReportPaymentRequest> for ReportPayment {
    type Error = OutOfBounds;
    fn try_from(request: &v1::ReportPaymentRequest) -> Result<Self, OutOfBounds> {
        let payment = id(&request.payment_id, "payment_id")?;
        let status = status_of(request.status.as_ref())?;
        let at = date_of(request.at_unix_ms, &status)?;
        Ok(Self {
            invoice: InvoiceId::new(&request.invoice_id)?,
            payment,
            reference: detail(request.reference.trim()),
            at,
            is_checked: request.checked,
            evidence: Evidence::new(&fit_line(&request.evidence, EVIDENCE_BYTES_MAX)).ok(),
            status,
        })
    }
}

pub(crate) fn status_of(status: Option<&Status>) -> Result<PaymentStatus, OutOfBounds> {
    Ok(match status {
        Some(Status::Succeeded(succeeded)) => PaymentStatus::Succeeded {
            amount: succeeded.amount_minor.map(amount_from_wire).transpose()?,
            currency: value_or_none(&succeeded.currency, Currency::new)?,
        },
        Some(Status::Pending(pending)) => PaymentStatus::Pending {
            expected_in_ms: expected_in_ms(pending.expected_in_ms),
        },
        Some(Status::Failed(failed)) => {
            PaymentStatus::Failed(failure(&failed.code, failed.retry_in_ms, failed.never)?)
        }
        Some(Status::Returned(back)) => {
            PaymentStatus::Returned(money_back(&back.id, back.amount_minor)?)
        }
        Some(Status::Refunded(back)) => {
            PaymentStatus::Refunded(money_back(&back.id, back.amount_minor)?)
        }
        Some(Status::Reversed(reversed)) => PaymentStatus::Reversed(id(&reversed.id, "id")?),
        None => {
            let bound = "succeeded, pending, failed, returned, refunded or reversed";
            return Err(OutOfBounds::new("status", bound));
        }
    })
}

pub(crate) fn date_of(
    unix_ms: i64,
    status: &PaymentStatus,
) -> Result<Option<WallTime>, OutOfBounds> {
    Ok(match (wall_time(unix_ms, "at_unix_ms"), status) {
        (Ok(at), _) => Some(at),
        _ if unix_ms == 0 => None,
        // No look-up would bring this news again, so a wrong date must not lose it.
        (
            Err(_),
            PaymentStatus::Returned(_) | PaymentStatus::Refunded(_) | PaymentStatus::Reversed(_),
        ) => None,
        (Err(refused), _) => return Err(refused),
    })
}

pub(crate) fn wall_time(unix_ms: i64, field: &'static str) -> Result<WallTime, OutOfBounds> {
    if unix_ms < UNIX_MS_MIN {
        let bound = "a Unix time in milliseconds, from the year 2000 on";
        return Err(OutOfBounds::new(field, bound));
    }
    Ok(WallTime(unix_ms.unsigned_abs()))
}

pub(crate) fn failure(
    code: &str,
    retry_in_ms: u64,
    never: bool,
) -> Result<PaymentFailure, OutOfBounds> {
    let retry = if never {
        OwnRetry::Never
    } else {
        OwnRetry::After(RetryInMs::nearest(or_default(
            retry_in_ms,
            OWN_FAILURE_WAIT_MS,
        )))
    };
    Ok(PaymentFailure {
        code: decline_code(code)?,
        retry,
    })
}

pub(crate) fn money_back(back_id: &str, amount_minor: i64) -> Result<MoneyBack, OutOfBounds> {
    Ok(MoneyBack {
        id: id(back_id, "id")?,
        amount: amount_from_wire(amount_minor)?,
    })
}

impl TryFrom<&v1::GiveBackRequest> for GiveBack {
    type Error = OutOfBounds;
    fn try_from(request: &v1::GiveBackRequest) -> Result<Self, OutOfBounds> {
        Ok(Self {
            invoice: InvoiceId::new(&request.invoice_id)?,
            request: RequestId::from_slice(&request.request_id)?,
        })
    }
}

impl TryFrom<&v1::ResolveByExportRequest> for ResolveByExport {
    type Error = OutOfBounds;
    fn try_from(request: &v1::ResolveByExportRequest) -> Result<Self, OutOfBounds> {
        Ok(Self {
            key: key(&request.key)?,
            from: wall_time(request.from_unix_ms, "from_unix_ms")?,
            to: wall_time(request.to_unix_ms, "to_unix_ms")?,
            holders_stopped: request.holders_stopped,
            evidence: Evidence::new(&fit_line(&request.evidence, EVIDENCE_BYTES_MAX))?,
        })
    }
}

impl From<OwnChargeState> for v1::ChargeStateResponse {
    fn from(state: OwnChargeState) -> Self {
        Self {
            state: Some(state.into()),
        }
    }
}

impl From<OwnChargeState> for v1::GiveBackResponse {
    fn from(state: OwnChargeState) -> Self {
        Self {
            state: Some(state.into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::v1::report_payment_request;

    fn news(at_unix_ms: i64, status: Status) -> Result<ReportPayment, OutOfBounds> {
        ReportPayment::try_from(&v1::ReportPaymentRequest {
            invoice_id: "inv".into(),
            payment_id: " PM1 ".into(),
            at_unix_ms,
            status: Some(status),
            ..v1::ReportPaymentRequest::default()
        })
    }

    #[test]
    fn a_failure_waits_a_day_unless_it_names_a_wait() {
        let failed = news(0, Status::Failed(Default::default())).unwrap();
        let PaymentStatus::Failed(failure) = failed.status else {
            panic!("{failed:?}");
        };
        let day = RetryInMs::nearest(86_400_000);
        assert_eq!(failure.retry, OwnRetry::After(day));
        assert_eq!(failed.payment.as_str(), "PM1");
    }

    #[test]
    fn a_time_in_seconds_is_refused() {
        let succeeded = || Status::Succeeded(Default::default());
        let refused = news(1_798_000_000, succeeded()).unwrap_err();
        assert_eq!(refused.field, "at_unix_ms");
        let at = news(1_798_000_000_000, succeeded()).unwrap().at;
        assert_eq!(at, Some(WallTime(1_798_000_000_000)));
    }

    #[test]
    fn a_return_with_a_time_in_seconds_has_no_date() {
        let id = "RT1".to_owned();
        let back = report_payment_request::MoneyBack {
            id,
            amount_minor: 80,
        };
        let returned = news(1_798_000_000, Status::Returned(back));
        assert_eq!(returned.unwrap().at, None);
    }

    #[test]
    fn a_return_needs_an_id_and_an_amount() {
        let returned = |id: &str, amount_minor| {
            let id = id.to_owned();
            let back = report_payment_request::MoneyBack { id, amount_minor };
            news(0, Status::Returned(back)).map_err(|refused| refused.field)
        };
        assert_eq!(returned("", 80), Err("id".into()));
        assert!(returned("PM1", 80).is_ok());
        assert_eq!(returned("RT1", 0), Err("amount_minor".into()));
        assert!(returned("RT1", 80).is_ok());
    }
}
