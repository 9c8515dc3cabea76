//! The API's error responses, as RFC 9457 describes them. The doc comments of `Problem` and its
//! fields are text of the OpenAPI file.

use axum::http::header::{CONTENT_TYPE, RETRY_AFTER, WWW_AUTHENTICATE};
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use billing_explain::text::moment;
use billing_gate::BadDetail;
use billing_types::OutOfBounds;
use serde::Serialize;
use utoipa::ToSchema;

use super::bodies::{Invoice, json};
use crate::api::{ApiError, CallerAdvice, Reason, time};

/// What an amount must be, in every body.
pub const MINOR_UNITS: &str = "a whole number of minor units, such as 4900 for 49.00 EUR";
/// What a date must be.
pub const DAY: &str = r#"a string with a day, such as "2026-12-01""#;

/// Why a call has not succeeded. Programs decide by `status`, `code` and `next_step`.
#[derive(Serialize, ToSchema)]
pub struct Problem {
    #[serde(skip)]
    pub kind: ProblemKind,
    /// The name of the status.
    title: &'static str,
    /// The HTTP status. 503 means: repeat this call.
    status: u16,
    /// Such as `declined` or `invoice_differs`. A later release may add codes.
    pub code: &'static str,
    /// For people.
    pub detail: String,
    pub next_step: CallerAdvice,
    /// With `declined` and `payment_rejected`: Stripe's code.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub decline_code: Option<String>,
    /// With `declined`: true for the decline of an earlier or concurrent call, and else absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub replayed: Option<bool>,
    /// With `declined`: from then on, a call with this method asks the bank again. Absent: never.
    /// With `invoice_not_due` after an operator's undo or correction: from then on, a call charges.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, format = DateTime)]
    pub retry_at: Option<String>,
    /// The parameter that was refused, by Stripe's name for it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub param: Option<String>,
    /// Stripe's id of the request that it has refused.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub request_id: Option<String>,
    /// The invoice, as the call has last seen it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub invoice: Option<Box<Invoice>>,
}

/// What went wrong. It decides the status and the code of a [`Problem`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProblemKind {
    Unauthorized,
    Forbidden,
    UnknownPath,
    MethodNotAllowed,
    TooLarge,
    UnsupportedMediaType,
    /// The call is invalid, or has not succeeded.
    Call(Reason),
}

impl ProblemKind {
    fn status_and_code(self) -> (StatusCode, &'static str) {
        match self {
            Self::Unauthorized => (StatusCode::UNAUTHORIZED, "unauthorized"),
            Self::Forbidden => (StatusCode::FORBIDDEN, "forbidden"),
            Self::UnknownPath => (StatusCode::NOT_FOUND, "not_found"),
            Self::MethodNotAllowed => (StatusCode::METHOD_NOT_ALLOWED, "method_not_allowed"),
            Self::TooLarge => (StatusCode::PAYLOAD_TOO_LARGE, "too_large"),
            Self::UnsupportedMediaType => {
                (StatusCode::UNSUPPORTED_MEDIA_TYPE, "unsupported_media_type")
            }
            Self::Call(reason) => status_and_code_of(reason),
        }
    }
}

fn status_and_code_of(reason: Reason) -> (StatusCode, &'static str) {
    let conflict = |code| (StatusCode::CONFLICT, code);
    match reason {
        Reason::InvalidRequest => (StatusCode::BAD_REQUEST, "invalid_request"),
        Reason::NoPaymentMethod => (StatusCode::BAD_REQUEST, "no_payment_method"),
        Reason::PaymentRejected => (StatusCode::BAD_REQUEST, "payment_rejected"),
        Reason::Declined => (StatusCode::PAYMENT_REQUIRED, "declined"),
        Reason::NotFound => (StatusCode::NOT_FOUND, "not_found"),
        Reason::InvoiceDiffers => conflict("invoice_differs"),
        Reason::AmountNotDue => conflict("amount_not_due"),
        Reason::AlreadyPaid => conflict("invoice_already_paid"),
        Reason::Cancelled => conflict("invoice_cancelled"),
        Reason::InReview => conflict("invoice_in_review"),
        Reason::NotDue => conflict("invoice_not_due"),
        Reason::PaymentReturned => conflict("payment_returned"),
        Reason::PaymentProcessing => conflict("payment_processing"),
        Reason::InvoiceFromTable => conflict("invoice_from_table"),
        Reason::OwnCharge => conflict("own_charge"),
        Reason::OtherAccount => conflict("other_account"),
        Reason::TooManyAttempts => conflict("too_many_attempts"),
        Reason::EntryRefused => conflict("entry_refused"),
        Reason::CursorGone => (StatusCode::GONE, "cursor_gone"),
        Reason::Unresolved => (StatusCode::SERVICE_UNAVAILABLE, "unresolved"),
        Reason::Unavailable => (StatusCode::SERVICE_UNAVAILABLE, "unavailable"),
    }
}

impl Problem {
    /// Returns a problem that advises the caller to correct the request.
    pub fn new(kind: ProblemKind, why: impl Into<String>) -> Problem {
        Problem::with_advice(kind, &why.into(), CallerAdvice::FixRequest)
    }

    fn with_advice(kind: ProblemKind, why: &str, next_step: CallerAdvice) -> Problem {
        let (status, code) = kind.status_and_code();
        Problem {
            kind,
            title: status.canonical_reason().unwrap_or_default(),
            status: status.as_u16(),
            code,
            detail: format!("{}. {next_step}", why.trim_end_matches('.')),
            next_step,
            decline_code: None,
            replayed: None,
            retry_at: None,
            param: None,
            request_id: None,
            invoice: None,
        }
    }

    /// Returns the problem `invalid_request`, with status 400.
    pub fn invalid(detail: impl Into<String>) -> Problem {
        Problem::new(ProblemKind::Call(Reason::InvalidRequest), detail)
    }

    /// Names the parameter that was refused.
    pub fn with_param(self, param: Option<String>) -> Problem {
        Problem { param, ..self }
    }

    /// Describes a call that has not succeeded. The provider's own message replaces ours, if the
    /// error has one. `now_ms` is the Unix time, which turns waits into dates.
    pub fn of(error: ApiError, now_ms: u64) -> Problem {
        let (param, message, request_id) = match error.provider {
            Some(provider) => (provider.param, provider.message, provider.request_id),
            None => (None, None, None),
        };
        let mut why = message
            .unwrap_or(error.detail)
            .trim_end_matches('.')
            .to_owned();
        if let Some(param) = &param {
            why += &format!(" (parameter {param})");
        }
        // Rounds up to a whole second.
        let retry_at = error.retry_in_ms.map(|wait| time(now_ms + wait + 999));
        if error.replayed {
            why += ". This repeats an earlier decline. For this payment method, the bank is ";
            why += &match &retry_at {
                Some(at) => format!("asked again from {} on", moment(at)),
                None => "not asked again".to_owned(),
            };
        }
        Problem {
            replayed: error.replayed.then_some(true),
            retry_at,
            param,
            request_id,
            decline_code: error.decline_code,
            invoice: error
                .invoice
                .map(|state| Box::new(Invoice::new(*state, now_ms))),
            ..Problem::with_advice(ProblemKind::Call(error.reason), &why, error.next_step)
        }
    }
}

impl From<OutOfBounds> for Problem {
    fn from(out: OutOfBounds) -> Problem {
        let field = out.field.replace("customer_id", "customer");
        let mut why = format!("{field} must be {}", out.bound);
        if field == "amount_minor" {
            why += &format!(": {MINOR_UNITS}");
        }
        Problem::invalid(why)
    }
}

impl From<BadDetail> for Problem {
    fn from(bad: BadDetail) -> Problem {
        Problem::invalid(bad.to_string()).with_param(Some(bad.name))
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let (status, _) = self.kind.status_and_code();
        let mut response = json(status, &self);
        let mut set = |name, value| {
            response
                .headers_mut()
                .insert(name, HeaderValue::from_static(value))
        };
        set(CONTENT_TYPE, "application/problem+json");
        match status {
            StatusCode::SERVICE_UNAVAILABLE => drop(set(RETRY_AFTER, "1")),
            StatusCode::UNAUTHORIZED => drop(set(WWW_AUTHENTICATE, "Bearer")),
            _ => {}
        }
        response
    }
}
