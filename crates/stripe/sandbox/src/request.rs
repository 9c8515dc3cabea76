//! A request as the service gets it. `routes.rs` reads it from the connection.

use bytes::Bytes;
use http::{HeaderMap, Method};

use crate::operations::Call;

// Values of `ReceivedRequest::endpoint`.
pub const LIST_INTENTS: &str = "GET /v1/payment_intents";
pub const GET_INTENT: &str = "GET /v1/payment_intents/";
pub const CONFIRM_INTENT: &str = "POST /v1/payment_intents//confirm";
pub const CANCEL_INTENT: &str = "POST /v1/payment_intents//cancel";
pub const CREATE_METHOD: &str = "POST /v1/payment_methods";

/// A completely received request.
pub struct ReceivedRequest {
    pub call: Call,
    pub method: Method,
    pub path: String,
    pub query: String,
    pub headers: HeaderMap,
    pub body: Bytes,
}

impl ReceivedRequest {
    /// The method and the path without its id. Each endpoint has a rate limit of its own.
    pub fn endpoint(&self) -> String {
        let segments = self
            .path
            .trim_end_matches('/')
            .split('/')
            .map(|segment| if segment == self.call.id { "" } else { segment });
        format!("{} {}", self.method, segments.collect::<Vec<_>>().join("/"))
    }
}
