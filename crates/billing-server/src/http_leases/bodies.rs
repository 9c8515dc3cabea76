//! The JSON of the lease routes, and its translation to and from gRPC messages. The doc comments
//! of the types and their fields are text of the OpenAPI file.

use std::ops::RangeInclusive;

use billing_core::limits::{TEXT_BYTES_MAX, TTL_MS_MAX, TTL_MS_MIN, WAIT_MS_MAX};
use billing_proto::v1;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::problem::Problem;

/// Two processes with the same `request_id` and `holder` would share one lease. The minimum keeps
/// counters, process ids and times in seconds out.
const REQUEST_ID_BYTES: RangeInclusive<usize> = 16..=TEXT_BYTES_MAX;

/// Asks for a lease.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AcquireRequest {
    /// Any name, or the id of an invoice: 1 to 128 bytes of visible text in Unicode's composed
    /// form, without a space at either end.
    #[schema(min_length = 1, max_length = 128, example = "reports/daily")]
    id: String,
    /// Your name, for operators: 1 to 128 bytes of text without control characters.
    #[schema(min_length = 1, max_length = 128, example = "ana")]
    holder: String,
    /// How long the lease lasts without a renewal. The cluster may have a lower maximum.
    #[schema(minimum = 1_000, maximum = 300_000, example = 30_000)]
    ttl_ms: u64,
    /// How long to wait in the queue while another client holds the lease. Default: 0.
    #[schema(maximum = 300_000, example = 0)]
    wait_ms: Option<u64>,
    /// Random text, such as a UUID, that is new for each new request. A repeat gets the lease or
    /// the refusal of the first request, or its place in the queue.
    #[schema(
        min_length = 16,
        max_length = 128,
        example = "0b5ad2c6-41f7-4d0e-9c55-8f3a7e1d6b24"
    )]
    request_id: Option<String>,
}

/// Names your lease, and how long it lasts from now.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RenewRequest {
    #[schema(min_length = 1, max_length = 128, example = "reports/daily")]
    id: String,
    /// The lease's token.
    #[schema(pattern = "^[1-9][0-9]{0,19}$", example = "1")]
    token: String,
    /// The new TTL. Default: the present one.
    #[schema(minimum = 1_000, maximum = 300_000, example = 30_000)]
    ttl_ms: Option<u64>,
}

/// Names your lease.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ReleaseRequest {
    #[schema(min_length = 1, max_length = 128, example = "reports/daily")]
    id: String,
    /// The lease's token.
    #[schema(pattern = "^[1-9][0-9]{0,19}$", example = "1")]
    token: String,
}

/// Names the id whose lease you want to read.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct GetRequest {
    #[schema(min_length = 1, max_length = 128, example = "reports/daily")]
    id: String,
}

/// The exclusive right to work on an id, for a limited time.
#[derive(Serialize, ToSchema)]
pub struct Lease {
    id: String,
    holder: String,
    /// The fencing token: a number of 64 bits that is higher for each lease. It is a string because
    /// JavaScript and many JSON tools would round it.
    #[schema(pattern = "^[1-9][0-9]{0,19}$")]
    token: String,
    /// The time left. Count it from before you sent the request.
    expires_in_ms: u64,
    /// Only from `acquire`, and only if the id is an invoice with a charge attempt that has no
    /// outcome. The customer may have paid.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub open_attempt: Option<OpenAttempt>,
}

/// A charge attempt without an outcome. A lease gives no right to send it again.
#[derive(Serialize, ToSchema)]
pub struct OpenAttempt {
    /// Counts the attempts of the invoice from 1.
    number: u32,
    /// Names the attempt, here and at the provider.
    key: String,
}

/// The lease has ended.
#[derive(Serialize, ToSchema)]
pub struct ReleaseResponse {
    /// True: it had expired, or an operator had released it, so another holder may have worked at
    /// the same time as you. A repeated release gets the same value.
    pub lost: bool,
}

/// The lease on an id, as it is now.
#[derive(Serialize, ToSchema)]
pub struct GetResponse {
    /// Null: no client holds the lease.
    #[schema(required)]
    pub lease: Option<Lease>,
}

/// Returns the refusal of a field's value, which states the field's rule.
pub fn invalid_field(field: &str) -> Problem {
    let rule = match field {
        "ttl_ms" => format!("a whole number from {TTL_MS_MIN} to {TTL_MS_MAX}"),
        "wait_ms" => format!("a whole number from 0 to {WAIT_MS_MAX}"),
        "token" => "a string with the digits that you were given, in quotes".to_owned(),
        "request_id" => {
            let (min, max) = REQUEST_ID_BYTES.into_inner();
            format!("a random string of {min} to {max} bytes, such as a UUID")
        }
        "total_minor" | "amount_minor" => {
            "a whole number above 0, in the currency's minor unit, such as cents".to_owned()
        }
        "send_window_ms" | "in_flight_ms" => "a whole number above 0".to_owned(),
        "keys_honoured_ms" | "version" | "retry_in_ms" | "expected_in_ms" => {
            "a whole number that is not negative".to_owned()
        }
        "at_unix_ms" => "a whole number: a Unix time in milliseconds".to_owned(),
        "repeat" | "never" | "sends_reference" | "has_look_up" | "function_ended" => {
            "true or false".to_owned()
        }
        calls if calls.starts_with("calls") && !calls.contains('.') => {
            return Problem::invalid("calls must be a list of objects with route and body");
        }
        _ => "a string".to_owned(),
    };
    Problem::invalid(format!("{field} must be {rule}"))
}

/// Refuses a TTL that no cluster grants.
pub fn check_ttl(ttl_ms: u64) -> Result<u64, Problem> {
    if (TTL_MS_MIN..=TTL_MS_MAX).contains(&ttl_ms) {
        Ok(ttl_ms)
    } else {
        Err(invalid_field("ttl_ms"))
    }
}

/// Reads a fencing token, which is never zero.
pub fn parse_token(text: &str) -> Result<u64, Problem> {
    // `parse` would also accept a plus sign and leading zeros.
    text.parse()
        .ok()
        .filter(|_| !text.starts_with(['+', '0']))
        .ok_or_else(|| invalid_field("token"))
}

impl AcquireRequest {
    /// Derives the ledger's 16 bytes from `request_id`, or returns none without it. They depend on
    /// `id` and `holder` too, so a copied `request_id` never gets the lease of another holder.
    ///
    /// A repeat may go to any node, so nodes of all releases must compute the same result.
    fn ledger_request_id(&self) -> Result<Vec<u8>, Problem> {
        let Some(request_id) = &self.request_id else {
            return Ok(Vec::new());
        };
        if !REQUEST_ID_BYTES.contains(&request_id.len()) {
            return Err(invalid_field("request_id"));
        }
        // The ledger refuses an id or a holder with a line break.
        let text = format!("{}\n{}\n{request_id}", self.id, self.holder);
        Ok(blake3::hash(text.as_bytes()).as_bytes()[..16].to_vec())
    }
}

impl TryFrom<AcquireRequest> for v1::AcquireLeaseRequest {
    type Error = Problem;

    fn try_from(request: AcquireRequest) -> Result<Self, Problem> {
        let wait_ms = request.wait_ms.unwrap_or(0);
        if wait_ms > WAIT_MS_MAX {
            return Err(invalid_field("wait_ms"));
        }
        Ok(v1::AcquireLeaseRequest {
            request_id: request.ledger_request_id()?,
            invoice_id: request.id,
            holder: request.holder,
            ttl_ms: check_ttl(request.ttl_ms)?,
            wait_ms,
            ..Default::default()
        })
    }
}

impl TryFrom<RenewRequest> for v1::RenewLeaseRequest {
    type Error = Problem;

    fn try_from(request: RenewRequest) -> Result<Self, Problem> {
        Ok(v1::RenewLeaseRequest {
            invoice_id: request.id,
            token: parse_token(&request.token)?,
            ttl_ms: request.ttl_ms.map_or(Ok(0), check_ttl)?,
        })
    }
}

impl TryFrom<ReleaseRequest> for v1::ReleaseLeaseRequest {
    type Error = Problem;

    fn try_from(request: ReleaseRequest) -> Result<Self, Problem> {
        Ok(v1::ReleaseLeaseRequest {
            invoice_id: request.id,
            token: parse_token(&request.token)?,
            ..Default::default()
        })
    }
}

impl From<GetRequest> for v1::GetLeaseRequest {
    fn from(request: GetRequest) -> Self {
        v1::GetLeaseRequest {
            invoice_id: request.id,
            stale_ok: false,
        }
    }
}

impl From<v1::Lease> for Lease {
    fn from(lease: v1::Lease) -> Lease {
        Lease {
            id: lease.invoice_id,
            holder: lease.holder,
            token: lease.token.to_string(),
            expires_in_ms: lease.expires_in_ms,
            open_attempt: None,
        }
    }
}

impl From<v1::ChargeAttempt> for OpenAttempt {
    fn from(attempt: v1::ChargeAttempt) -> OpenAttempt {
        OpenAttempt {
            number: attempt.number,
            key: attempt.idempotency_key,
        }
    }
}
