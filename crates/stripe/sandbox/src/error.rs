//! Error responses in Stripe's format.
//!
//! Most constructors are named after the cause of the error.

use http::StatusCode;
use serde_json::{Map, Value, json};

/// The result of a request.
pub type ApiResult = Result<Value, ApiError>;

/// An error of Stripe's API.
#[derive(Clone, Debug)]
pub struct ApiError {
    pub status: StatusCode,
    /// Whether the request began to execute. If so, the idempotency key stores this response.
    pub executed: bool,
    /// The value of the header `Stripe-Rate-Limited-Reason`, if a rate limiter refused the request.
    pub rate_limited: Option<&'static str>,
    /// The fields of the `error` object.
    fields: Map<String, Value>,
}

impl ApiError {
    fn new(status: StatusCode, kind: &str, message: impl Into<String>) -> Self {
        let mut error = ApiError {
            status,
            executed: false,
            rate_limited: None,
            fields: Map::new(),
        };
        error.set("type", json!(kind));
        error.set("message", json!(message.into()));
        error
    }

    fn refused(status: StatusCode, message: impl Into<String>) -> Self {
        Self::new(status, "invalid_request_error", message)
    }

    fn set(&mut self, name: &str, value: Value) {
        self.fields.insert(name.to_owned(), value);
    }

    /// A 400 for an invalid request. It was not executed, and its idempotency key is not stored.
    pub fn invalid(code: &str, param: &str, message: impl Into<String>) -> Self {
        Self::malformed(message)
            .with("code", Some(code))
            .with("param", Some(param))
    }

    /// An invalid value of a parameter.
    pub fn invalid_value(param: &str, message: impl Into<String>) -> Self {
        Self::invalid("parameter_invalid", param, message)
    }

    pub fn invalid_integer(param: &str, message: impl Into<String>) -> Self {
        Self::invalid("parameter_invalid_integer", param, message)
    }

    /// An amount below the minimum. Stripe checks that after the request began to execute, so the
    /// idempotency key stores this response.
    pub fn amount_too_small(message: String) -> Self {
        Self::invalid("amount_too_small", "amount", message).after_execution()
    }

    /// A 400 with only a message, and no code or parameter.
    pub fn malformed(message: impl Into<String>) -> Self {
        Self::refused(StatusCode::BAD_REQUEST, message)
    }

    /// A payment method that was detached from its customer. Stripe's refusal has neither a code
    /// nor a parameter. Only its message names the cause.
    pub fn detached_method() -> Self {
        let message = "The provided PaymentMethod was previously used with a PaymentIntent without Customer attachment, shared with a connected account without Customer attachment, or was detached from a Customer. It may not be used again.";
        Self::malformed(message).after_execution()
    }

    /// The state of the object does not allow the request. The idempotency key stores this
    /// response.
    pub fn not_allowed(code: &str, message: impl Into<String>) -> Self {
        Self::malformed(message)
            .after_execution()
            .with("code", Some(code))
    }

    /// A 429: another request is changing the object.
    pub fn lock_timeout() -> Self {
        let message = "Another request holds the lock on this object.";
        Self::refused(StatusCode::TOO_MANY_REQUESTS, message).with("code", Some("lock_timeout"))
    }

    /// The injected refusal of a search. Any `status` but 400 and 403 stands for an internal error.
    pub fn search_refused(status: u64, masked_key: &str) -> Self {
        match status {
            400 => Self::malformed("This account cannot search."),
            403 => Self::not_permitted(masked_key),
            _ => Self::internal(),
        }
    }

    pub fn too_large() -> Self {
        Self::refused(
            StatusCode::PAYLOAD_TOO_LARGE,
            "The request body is too large.",
        )
    }

    /// A required parameter is missing.
    pub fn missing(param: &str) -> Self {
        let message = format!("Missing required param: {param}.");
        Self::invalid("parameter_missing", param, message)
    }

    pub fn unknown_parameter(param: &str) -> Self {
        let message = format!("Received unknown parameter: {param}");
        Self::invalid("parameter_unknown", param, message)
    }

    /// `resource_missing`: no object of the kind `what` has this id.
    pub fn no_such(what: &str, id: &str, param: &str, status: StatusCode) -> Self {
        let mut error = Self::invalid("resource_missing", param, format!("No such {what}: '{id}'"));
        error.status = status;
        error
    }

    pub fn unauthorized(message: &str) -> Self {
        Self::refused(StatusCode::UNAUTHORIZED, message)
    }

    pub fn no_route(method: &str, path: &str) -> Self {
        Self::refused(
            StatusCode::NOT_FOUND,
            format!(
                "Unrecognized request URL ({method}: {path}). The sandbox speaks only what a charge needs; GET / lists it."
            ),
        )
    }

    /// An idempotency key was used before for a different request.
    pub fn key_reused(message: &str) -> Self {
        Self::new(StatusCode::BAD_REQUEST, "idempotency_error", message)
    }

    /// The first request with this idempotency key is still running.
    pub fn key_in_use(key: &str) -> Self {
        let message = format!(
            "There is currently another in-progress request using this Idempotency-Key: {key}"
        );
        Self::new(StatusCode::CONFLICT, "idempotency_error", message)
            .with("code", Some("idempotency_key_in_use"))
    }

    /// The account sent too many requests in one second.
    pub fn rate_exceeded() -> Self {
        Self::limited("Request rate limit exceeded.", "global-rate")
    }

    /// The account sent too many requests to one endpoint in one second.
    pub fn endpoint_rate_exceeded() -> Self {
        Self::limited("Request rate limit exceeded.", "endpoint-rate")
    }

    /// Too many requests are executed at the same time.
    pub fn concurrency_exceeded() -> Self {
        Self::limited("Too many requests are at work.", "global-concurrency")
    }

    fn limited(message: &str, reason: &'static str) -> Self {
        let status = StatusCode::TOO_MANY_REQUESTS;
        let mut error = Self::refused(status, message);
        error.rate_limited = Some(reason);
        error.with("code", Some("rate_limit"))
    }

    /// The API key has expired.
    pub fn key_expired(masked_key: &str) -> Self {
        let message = format!("Expired API Key provided: {masked_key}");
        Self::unauthorized(&message).with("code", Some("api_key_expired"))
    }

    /// The restricted key lacks the permission.
    pub fn not_permitted(masked_key: &str) -> Self {
        let message = format!(
            "The provided key '{masked_key}' does not have the required permissions for this endpoint on account 'acct_sandbox'."
        );
        Self::refused(StatusCode::FORBIDDEN, message)
    }

    pub fn secret_key_required() -> Self {
        let message = "This request needs a secret key, and the key is a publishable one.";
        Self::refused(StatusCode::FORBIDDEN, message).with("code", Some("secret_key_required"))
    }

    /// A 500. As with Stripe, the request may or may not have been executed. The idempotency key
    /// stores this response.
    pub fn internal() -> Self {
        let status = StatusCode::INTERNAL_SERVER_ERROR;
        Self::new(status, "api_error", "An unknown error occurred.").after_execution()
    }

    /// The PaymentIntent's status does not allow the request.
    pub fn unexpected_state(message: impl Into<String>, intent: Value) -> Self {
        let mut error = Self::not_allowed("payment_intent_unexpected_state", message);
        error.set("payment_intent", intent);
        error
    }

    /// The PaymentIntent excludes this type of payment method.
    pub fn incompatible_method(kind: &str, intent: Value) -> Self {
        let message = format!("This PaymentIntent does not allow the type {kind}.");
        let code = "payment_intent_incompatible_payment_method";
        let mut error = Self::invalid(code, "payment_method", message);
        error.set("payment_intent", intent);
        error
    }

    /// A declined card. The idempotency key stores this response.
    pub fn card(code: &str, decline_code: Option<&str>, message: &str) -> Self {
        Self::new(StatusCode::PAYMENT_REQUIRED, "card_error", message)
            .after_execution()
            .with("code", Some(code))
            .with("decline_code", decline_code)
    }

    fn after_execution(mut self) -> Self {
        self.executed = true;
        self
    }

    /// Adds a field if it has a value: Stripe omits empty fields.
    pub fn with(mut self, name: &str, value: Option<&str>) -> Self {
        if let Some(value) = value {
            self.set(name, json!(value));
        }
        self
    }

    /// Removes every field whose name ends in `code`, such as `decline_code`.
    pub fn remove_codes(&mut self) {
        self.fields.retain(|name, _| !name.ends_with("code"));
    }

    /// Adds the id of the failed charge.
    pub fn of_charge(mut self, charge: &str) -> Self {
        self.set("charge", json!(charge));
        self
    }

    /// Adds the declined PaymentIntent, and the payment method of its last error.
    pub fn of_intent(mut self, intent: Value) -> Self {
        self.set(
            "payment_method",
            intent["last_payment_error"]["payment_method"].clone(),
        );
        self.set("payment_intent", intent);
        self
    }

    /// Applies `change` to the value of every field, such as the PaymentIntent of a decline.
    pub fn with_fields(mut self, change: impl Fn(&mut Value)) -> Self {
        self.fields.iter_mut().for_each(|(_, field)| change(field));
        self
    }

    pub fn to_json(&self) -> Value {
        json!({ "error": self.fields })
    }
}
