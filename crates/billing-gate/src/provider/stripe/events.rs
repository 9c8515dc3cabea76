//! Reads Stripe's webhook events, and the payments that they name. Uses few fields, because the
//! endpoint's API version decides the form of an event, not ours.

use std::collections::BTreeMap;

use billing_core::{IdempotencyKey, InvoiceId, ObjectId};
use http::StatusCode;
use serde::Deserialize;
use serde_json::Value;

use super::api::{KEY_IN_METADATA, charged, error_text, invoice_of, object_id};
use super::expandable::{ChargeFlags, Expandable};
use super::signature;
use crate::http::HttpResponse;
use crate::profile::Api;
use crate::provider::interface::ProviderAnswer;
use crate::webhooks::{
    BadSignature, Event, LostDispute, PaymentChange, ReportedPayment, WebhookFormat,
    WebhookSecrets, WebhookSender,
};

/// The events for a gate that charges through this API.
pub(super) struct Events(pub Api);

impl WebhookFormat for Events {
    fn sender(&self) -> WebhookSender {
        WebhookSender {
            name: "Stripe",
            signature_header: signature::HEADER,
        }
    }

    fn verify(
        &self,
        secrets: &WebhookSecrets,
        signature: &str,
        body: &[u8],
        now_s: u64,
    ) -> Result<(), BadSignature> {
        secrets.verify(signature, body, now_s)
    }

    fn read(&self, body: &[u8]) -> Result<Event, String> {
        let raw: RawEvent = serde_json::from_slice(body)
            .map_err(|error| format!("expected a snapshot event: {error}"))?;
        Ok(Event {
            change: raw.change(self.0),
            id: raw.id,
            kind: raw.kind,
            live: raw.livemode,
        })
    }
}

/// The envelope of an event.
#[derive(Deserialize)]
struct RawEvent {
    id: String,
    #[serde(rename = "type")]
    kind: String,
    livemode: bool,
    /// Set in the events of connected accounts.
    account: Option<String>,
    data: EventData,
}

#[derive(Deserialize)]
struct EventData {
    object: Value,
}

#[derive(Deserialize)]
struct RawPayment {
    id: String,
    amount: u64,
    /// Charges have no such field.
    amount_received: Option<u64>,
    currency: String,
    status: String,
    #[serde(default)]
    metadata: BTreeMap<String, String>,
}

#[derive(Deserialize)]
struct RawDispute {
    id: String,
    amount: u64,
    charge: String,
    payment_intent: Option<String>,
    reason: String,
}

impl RawEvent {
    /// None: the event does not concern a gate that charges through `api`.
    fn change(&self, api: Api) -> Result<Option<PaymentChange>, String> {
        let object = &self.data.object;
        // The ledger knows a PaymentIntent by its own id. It would take the id of the
        // PaymentIntent's charge for a second payment.
        let by_intent = object["object"] == "payment_intent" || !object["payment_intent"].is_null();
        // A connected account can write any metadata, and we do not receive its money.
        if by_intent != (api == Api::PaymentIntents) || self.account.is_some() {
            return Ok(None);
        }
        let change = match (self.kind.as_str(), by_intent) {
            ("payment_intent.succeeded", true) | ("charge.succeeded", false) => {
                PaymentChange::Succeeded
            }
            ("payment_intent.payment_failed", true) | ("charge.failed", false) => {
                PaymentChange::Failed
            }
            ("payment_intent.canceled", true) => PaymentChange::Cancelled,
            // A returned debit is a lost dispute too. The payment's status stays `succeeded`.
            (kind, _) if kind.starts_with("charge.dispute.") && object["status"] == "lost" => {
                return Ok(Some(PaymentChange::Returned(lost_dispute(object)?)));
            }
            _ => return Ok(None),
        };
        Ok(reported_payment(object)?.map(change))
    }
}

fn lost_dispute(object: &Value) -> Result<LostDispute, String> {
    let raw = RawDispute::deserialize(object).map_err(|error| error.to_string())?;
    Ok(LostDispute {
        payment: object_id(&raw.payment_intent.unwrap_or(raw.charge))?,
        amount: raw.amount,
        evidence: format!(
            "the bank took the payment back: {:.64} (dispute {:.64})",
            raw.reason, raw.id
        ),
    })
}

/// None: the payment names no invoice.
fn reported_payment(object: &Value) -> Result<Option<ReportedPayment>, String> {
    let raw = RawPayment::deserialize(object).map_err(|error| error.to_string())?;
    let Ok(invoice) = InvoiceId::new(&invoice_of(&raw.metadata).0) else {
        return Ok(None);
    };
    let key = raw.metadata.get(KEY_IN_METADATA);
    let key = key.and_then(|key| IdempotencyKey::parse(key).ok());
    let amount = raw.amount_received.unwrap_or(raw.amount);
    let charge = object.get("latest_charge").unwrap_or(object);
    let uncontested = Expandable::<ChargeFlags>::deserialize(charge)
        .is_ok_and(|charge| charge.refunded() == Some(false) && !charge.may_be_disputed());
    // An event has the id, a look-up has the object, and older API versions have a list.
    let charge_id = ["/latest_charge", "/latest_charge/id", "/charges/data/0/id"]
        .iter()
        .find_map(|path| object.pointer(path)?.as_str());
    Ok(Some(ReportedPayment {
        id: object_id(&raw.id)?,
        charge: charge_id.map(object_id).transpose()?,
        key: key.filter(|key| key.invoice == invoice),
        invoice,
        amount,
        charged: (raw.status == "succeeded")
            .then(|| charged(&raw.id, amount, &raw.currency.to_uppercase()))
            .transpose()?,
        uncontested,
    }))
}

/// Interprets the response to `SafeCall::Describe`.
pub(super) fn interpret_description(response: &HttpResponse, id: &ObjectId) -> ProviderAnswer {
    let body: Value = serde_json::from_slice(&response.body).unwrap_or_default();
    let payment = match response.status {
        StatusCode::OK if body["id"] == id.as_str() => reported_payment(&body),
        StatusCode::NOT_FOUND if body["error"]["code"] == "resource_missing" => Ok(None),
        _ => Err(error_text(response)),
    };
    match payment {
        Ok(Some(payment)) => ProviderAnswer::Described(Box::new(payment)),
        Ok(None) => ProviderAnswer::NothingFound,
        Err(why) => ProviderAnswer::Unclear(why),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_payment_is_uncontested_only_if_its_charge_says_so() {
        let whole = |refunded, disputed| json!({"refunded": refunded, "disputed": disputed});
        for (charge, uncontested) in [
            (whole(false, false), true),
            (whole(true, false), false),
            (whole(false, true), false),
            (json!({"refunded": false}), false),
            (json!("ch_1"), false),
            (Value::Null, false),
        ] {
            let intent = json!({
                "id": "pi_1", "amount": 1500, "currency": "eur", "status": "succeeded",
                "metadata": {"invoice_id": "inv-1"}, "latest_charge": charge,
            });
            let payment = reported_payment(&intent).expect("readable");
            let seen = payment.map(|payment| payment.uncontested);
            assert_eq!(seen, Some(uncontested), "{charge}");
        }
    }
}
