//! Errors as RFC 9457 describes them, with the status and the code of each reason.

use axum::http::header::{CONTENT_TYPE, RETRY_AFTER, WWW_AUTHENTICATE};
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use billing_core::OutOfBounds;
use billing_gate::BadDetail;
use serde::Serialize;
use utoipa::ToSchema;

use super::bodies::{Invoice, json};
use crate::api::{ApiError, NextStep, Reason, time};

/// Why a call has not succeeded. Programs decide by `status`, `code` and `next_step`.
#[derive(Serialize, ToSchema)]
pub struct Problem {
    /// The name of the status.
    title: &'static str,
    /// The HTTP status. 503 means: repeat this call.
    pub status: u16,
    /// Such as `declined` or `invoice_differs`. A later release may add codes.
    pub code: &'static str,
    /// For people.
    pub detail: String,
    pub next_step: NextStep,
    /// With `declined` and `payment_rejected`: Stripe's code.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub decline_code: Option<String>,
    /// With `declined`: true for the decline of an earlier or concurrent call, and else absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub replayed: Option<bool>,
    /// With `declined`: from then on, a call with this method asks the bank again. Absent: never.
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

impl Problem {
    /// For a request that is wrong in itself.
    pub fn new(status: StatusCode, code: &'static str, why: impl Into<String>) -> Problem {
        Problem::with_step(status, code, &why.into(), NextStep::FixRequest)
    }

    fn with_step(
        status: StatusCode,
        code: &'static str,
        why: &str,
        next_step: NextStep,
    ) -> Problem {
        Problem {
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

    pub fn invalid(detail: impl Into<String>) -> Problem {
        Problem::new(StatusCode::BAD_REQUEST, "invalid_request", detail)
    }

    pub fn with_param(self, param: Option<String>) -> Problem {
        Problem { param, ..self }
    }

    /// `now_ms`: the Unix time, for the dates of the invoice.
    pub fn of(error: ApiError, now_ms: u64) -> Problem {
        let conflict = |code| (StatusCode::CONFLICT, code);
        let (status, code) = match error.reason {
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
            Reason::OtherAccount => conflict("other_account"),
            Reason::TooManyAttempts => conflict("too_many_attempts"),
            Reason::EntryRefused => conflict("entry_refused"),
            Reason::CursorGone => (StatusCode::GONE, "cursor_gone"),
            Reason::Unresolved => (StatusCode::SERVICE_UNAVAILABLE, "unresolved"),
            Reason::Unavailable => (StatusCode::SERVICE_UNAVAILABLE, "unavailable"),
        };
        let (param, message, request_id) = match error.provider {
            Some(it) => (it.param, it.message, it.request_id),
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
                Some(at) => format!("asked again from {at} on"),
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
            ..Problem::with_step(status, code, &why, error.next_step)
        }
    }
}

impl From<OutOfBounds> for Problem {
    fn from(out: OutOfBounds) -> Problem {
        let field = out.field.replace("customer_id", "customer");
        Problem::invalid(format!("{field} must be {}", out.bound))
    }
}

impl From<BadDetail> for Problem {
    fn from(bad: BadDetail) -> Problem {
        Problem::invalid(bad.to_string()).with_param(Some(bad.name))
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let status = StatusCode::from_u16(self.status).unwrap_or(StatusCode::SERVICE_UNAVAILABLE);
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
