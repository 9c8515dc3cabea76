//! Reads the facts by which the gate tells which attempt a PaymentIntent's decline belongs to.

use std::collections::BTreeMap;

use billing_types::IdempotencyKey;
use serde_json::Value;

use super::api::id_of;
use super::metadata::attempt_key;
use crate::provider::interface::{FailedCharge, Refusal};
use crate::provider::params::ChargeParams;

/// Adds the PaymentIntent's `latest_charge` to its decline, if the request has expanded that
/// charge. `metadata` is the PaymentIntent's, and `params` are those of the attempt.
pub(super) fn with_charge(
    mut decline: Refusal,
    latest_charge: &Value,
    metadata: &BTreeMap<String, String>,
    params: &ChargeParams,
) -> Refusal {
    let (Some(id), Some(created)) = (id_of(latest_charge), latest_charge["created"].as_u64())
    else {
        return decline;
    };
    let used = id_of(&latest_charge["payment_method"]);
    let sent = form_urlencoded::parse(params.confirm.as_bytes())
        .find(|(name, _)| name == "payment_method");
    let key = attempt_key(metadata);
    decline.charge = Some(Box::new(FailedCharge {
        id,
        created,
        object_key: key.and_then(|key| IdempotencyKey::parse(key).ok()),
        has_other_method: used.zip(sent).is_some_and(|(used, (_, sent))| used != sent),
    }));
    decline
}
