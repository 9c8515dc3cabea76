//! Reads the webhook events with which Stripe tells that a customer's default payment method may
//! have changed.

use serde_json::Value;

use super::api::id_of;

/// Returns the id of the customer that a snapshot event or a thin event reports as updated.
pub(super) fn updated_customer(body: &[u8]) -> Option<String> {
    let event: Value = serde_json::from_slice(body).ok()?;
    match event["type"].as_str()? {
        "customer.updated" => id_of(&event["data"]["object"]),
        "v1.customer.updated" => id_of(&event["related_object"]),
        _ => None,
    }
}
