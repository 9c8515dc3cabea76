//! What a customer's browser may do with a publishable key, as Stripe.js does it: create a payment
//! method, and read or confirm the PaymentIntent whose client secret it has.

use serde_json::Value;

use crate::error::ApiError;
use crate::form::Params;
use crate::request::{CONFIRM_INTENT, CREATE_METHOD, GET_INTENT, ReceivedRequest};

/// The fields of a PaymentIntent that only a secret key can read.
const MERCHANT_FIELDS: [&str; 6] = [
    "amount_capturable",
    "amount_received",
    "customer",
    "latest_charge",
    "metadata",
    "statement_descriptor_suffix",
];

/// Checks a request that has a publishable key. Allows only creating a payment method, and reading
/// or confirming a PaymentIntent with a `client_secret`. The operation compares that secret.
pub fn admit(request: &ReceivedRequest, params: &Params) -> Result<(), ApiError> {
    match request.endpoint().as_str() {
        CREATE_METHOD => Ok(()),
        GET_INTENT | CONFIRM_INTENT => params.clone().require("client_secret").map(drop),
        _ => Err(ApiError::secret_key_required()),
    }
}

/// Removes the fields that only a secret key can read from a PaymentIntent's JSON. Leaves other
/// values as they are.
pub fn hide_merchant_fields(value: &mut Value) {
    if let Value::Object(fields) = value
        && fields.contains_key("client_secret")
    {
        fields.retain(|name, _| !MERCHANT_FIELDS.contains(&name.as_str()));
    }
}
