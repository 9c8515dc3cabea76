//! The error responses, as RFC 9457 describes them. The doc comments of `Problem` and its fields
//! are text of the OpenAPI file.
//!
//! The status tells a client its next step. After 429 or 503 it repeats the request. The ledger
//! keeps its refusal of an acquire for each repeat, so such a refusal is never one of these two,
//! even if its cause passes. Only a node that is full adds `Retry-After`: its clients back off, while
//! they ask again at once during an election.

use axum::response::{IntoResponse, Response};
use billing_core::Rejection;
use billing_proto::Failure;
use http::header::{CACHE_CONTROL, CONTENT_TYPE, RETRY_AFTER, WWW_AUTHENTICATE};
use http::{HeaderValue, StatusCode};
use serde::Serialize;
use utoipa::ToSchema;

use super::charge_state::ChargeState;
use crate::node::MEMORY_FULL;

pub const MEDIA_TYPE: &str = "application/problem+json";

/// Why a request has not succeeded. Programs decide by `status` and `code`.
#[derive(Debug, Serialize, ToSchema)]
pub struct Problem {
    /// The name of the status.
    title: &'static str,
    /// The HTTP status.
    status: u16,
    /// Such as `held_by_other` or `lease_ended`. A later release may add codes.
    #[schema(value_type = String)]
    code: Code,
    /// For people.
    detail: String,
    /// With `held_by_other`: the name of the holder.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    holder: Option<String>,
    /// With `held_by_other`: the time until the lease expires, unless its holder renews it. With
    /// `grants_not_yet`: the time until the cluster grants leases. With `too_early`: the time until
    /// a new look-up can count.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    retry_in_ms: Option<u64>,
    /// With `no_permission`: why the invoice may not be charged now. Also with the `invalid_request`
    /// for another total, currency or customer than the recorded one.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    state: Option<Box<ChargeState>>,
    /// The node is full, so the response has `Retry-After`.
    #[serde(skip)]
    is_full: bool,
}

/// What went wrong. Programs depend on the names, and docs/reference/http-leases.md explains them.
#[derive(Clone, Copy, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Code {
    InvalidRequest,
    Unauthorized,
    Forbidden,
    NotFound,
    MethodNotAllowed,
    HeldByOther,
    GrantsNotYet,
    NotLeasable,
    NoPermission,
    TooEarly,
    RequestIdReused,
    Refused,
    LeaseEnded,
    TooLarge,
    UnsupportedMediaType,
    TooManyWaits,
    Unavailable,
    OutcomeUnknown,
    OtherLedger,
    CursorGone,
}

impl Code {
    fn status(self) -> StatusCode {
        match self {
            Self::InvalidRequest => StatusCode::BAD_REQUEST,
            Self::Unauthorized => StatusCode::UNAUTHORIZED,
            Self::Forbidden => StatusCode::FORBIDDEN,
            Self::NotFound => StatusCode::NOT_FOUND,
            Self::MethodNotAllowed => StatusCode::METHOD_NOT_ALLOWED,
            Self::HeldByOther
            | Self::GrantsNotYet
            | Self::NotLeasable
            | Self::NoPermission
            | Self::TooEarly
            | Self::RequestIdReused
            | Self::Refused => StatusCode::CONFLICT,
            Self::LeaseEnded | Self::CursorGone => StatusCode::GONE,
            Self::TooLarge => StatusCode::PAYLOAD_TOO_LARGE,
            Self::UnsupportedMediaType => StatusCode::UNSUPPORTED_MEDIA_TYPE,
            Self::OtherLedger => StatusCode::MISDIRECTED_REQUEST,
            Self::TooManyWaits => StatusCode::TOO_MANY_REQUESTS,
            Self::Unavailable | Self::OutcomeUnknown => StatusCode::SERVICE_UNAVAILABLE,
        }
    }
}

impl Problem {
    /// Returns the problem with this code, and with the status that belongs to it.
    pub fn new(code: Code, detail: impl Into<String>) -> Problem {
        let status = code.status();
        Problem {
            title: status.canonical_reason().unwrap_or_default(),
            status: status.as_u16(),
            code,
            detail: detail.into(),
            holder: None,
            retry_in_ms: None,
            state: None,
            is_full: false,
        }
    }

    /// Returns the problem of a node that is full, and has changed nothing.
    pub fn full(code: Code, detail: impl Into<String>) -> Problem {
        Problem {
            is_full: true,
            ..Problem::new(code, detail)
        }
    }

    /// Returns the problem `invalid_request`, with status 400.
    pub fn invalid(detail: impl Into<String>) -> Problem {
        Problem::new(Code::InvalidRequest, detail)
    }

    /// Returns the refusal of Begin, with status 409. The state is an object of its own, so that
    /// no caller takes its `key` for that of a permission.
    pub fn no_permission(state: ChargeState) -> Problem {
        let mut problem = Problem::new(Code::NoPermission, &state.message);
        problem.state = Some(Box::new(state));
        problem
    }

    /// Adds the state of the invoice, if the error has named one.
    pub fn in_state(self, state: Option<ChargeState>) -> Problem {
        let state = state.map(Box::new);
        Problem { state, ..self }
    }

    /// Like `From<Failure>`, for the routes of a charge, whose fields have the names of gRPC.
    pub fn of_charge(failure: Failure) -> Problem {
        match failure {
            Failure::Rejected(rejection @ Rejection::InvalidArgument { .. }) => {
                Problem::invalid(rejection.to_string().replace("..=", " to "))
            }
            other => other.into(),
        }
    }
}

impl From<Failure> for Problem {
    fn from(failure: Failure) -> Problem {
        match failure {
            Failure::Rejected(rejection) => rejection.into(),
            Failure::NotApplied(status) => {
                let detail = status.message();
                match status.code() {
                    tonic::Code::Unauthenticated => Problem::new(Code::Unauthorized, detail),
                    tonic::Code::PermissionDenied => Problem::new(Code::Forbidden, detail),
                    // No repeat within a client's time-out would find more memory.
                    tonic::Code::ResourceExhausted if detail.ends_with(MEMORY_FULL) => {
                        Problem::new(Code::Refused, detail)
                    }
                    tonic::Code::ResourceExhausted => Problem::full(Code::Unavailable, detail),
                    _ => Problem::new(Code::Unavailable, detail),
                }
            }
            Failure::Unknown(status) => Problem::new(Code::OutcomeUnknown, status.message()),
        }
    }
}

impl From<Rejection> for Problem {
    fn from(rejection: Rejection) -> Problem {
        let detail = rejection.to_string();
        match rejection {
            Rejection::InvalidArgument { .. } => {
                Problem::invalid(detail.replace("invoice_id", "id").replace("..=", " to "))
            }
            Rejection::HeldByOther {
                invoice,
                holder,
                expires_in_ms,
            } => Problem {
                holder: Some(holder.to_string()),
                retry_in_ms: Some(expires_in_ms),
                ..Problem::new(Code::HeldByOther, format!("{invoice} is held by {holder}"))
            },
            Rejection::GrantsNotYet { in_ms } => Problem {
                retry_in_ms: Some(in_ms),
                ..Problem::new(Code::GrantsNotYet, detail)
            },
            Rejection::TooEarly { in_ms, .. } => Problem {
                retry_in_ms: Some(in_ms),
                ..Problem::new(Code::TooEarly, detail)
            },
            Rejection::NotLeasable { .. } | Rejection::AlreadyPaid { .. } => {
                Problem::new(Code::NotLeasable, detail)
            }
            Rejection::SeqReused { .. } => Problem::new(
                Code::RequestIdReused,
                "this request_id was used with another ttl_ms or wait_ms",
            ),
            Rejection::StaleToken { presented, .. } => Problem::new(
                Code::LeaseEnded,
                format!("token {presented} does not hold this lease"),
            ),
            Rejection::LeaseExpired { .. } | Rejection::LeaseEnded { .. } => {
                Problem::new(Code::LeaseEnded, detail)
            }
            // A ledger without a bootstrap keeps no refusal.
            Rejection::NotBootstrapped => Problem::new(Code::Unavailable, detail),
            _ => Problem::new(Code::Refused, detail),
        }
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let status = self.code.status();
        let headers = [(CONTENT_TYPE, MEDIA_TYPE), (CACHE_CONTROL, "no-store")];
        let body = serde_json::to_string(&self).unwrap_or_default() + "\n";
        let mut response = (status, headers, body).into_response();
        let (name, value) = match status {
            StatusCode::UNAUTHORIZED => (WWW_AUTHENTICATE, "Bearer"),
            _ if self.is_full => (RETRY_AFTER, "1"),
            _ => return response,
        };
        let value = HeaderValue::from_static(value);
        response.headers_mut().insert(name, value);
        response
    }
}
