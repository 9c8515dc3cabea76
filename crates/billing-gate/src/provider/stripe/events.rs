//! Reads Stripe's webhook events. Uses few fields, because the endpoint's API version decides the
//! form of an event, not ours.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::Value;

use super::api::object_id;
use super::metadata::InvoiceKeys;
use super::signature;
use crate::id_list::as_one_id;
use crate::webhooks::{
    BadSignature, Event, PaymentChange, ReportedPayment, WebhookFormat, WebhookSecrets,
    WebhookSender,
};

/// Reads the events of both APIs, because other programs on the account may use either.
impl WebhookFormat for InvoiceKeys {
    fn sender(&self) -> WebhookSender {
        WebhookSender {
            name: "Stripe",
            signature_header: signature::HEADER,
        }
    }

    fn updated_customer(&self, body: &[u8]) -> Option<String> {
        super::customer_events::updated_customer(body)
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
            change: raw.change(self),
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
    #[serde(default)]
    metadata: BTreeMap<String, String>,
}

impl RawEvent {
    /// Returns what the event says about a payment. None: the event changes no invoice.
    fn change(&self, keys: &InvoiceKeys) -> Result<Option<PaymentChange>, String> {
        // A connected account can write any metadata, and we do not receive its money.
        if self.account.is_some() {
            return Ok(None);
        }
        let object = &self.data.object;
        // The PaymentIntent of a charge has events of its own.
        let direct = object["payment_intent"].is_null();
        let change = match self.kind.as_str() {
            "payment_intent.succeeded" => PaymentChange::Succeeded,
            "charge.succeeded" | "charge.captured" if direct => PaymentChange::Succeeded,
            "payment_intent.payment_failed" => PaymentChange::Failed,
            "charge.failed" if direct => PaymentChange::Failed,
            "payment_intent.canceled" => PaymentChange::Cancelled,
            "charge.refunded" => return returned(&object["id"]),
            "charge.refund.updated" | "refund.created" | "refund.updated" | "refund.failed" => {
                return returned(&object["charge"]);
            }
            // A returned debit is a lost dispute too. The payment's status stays `succeeded`.
            kind if kind.starts_with("charge.dispute.") => return returned(&object["charge"]),
            _ => return Ok(None),
        };
        Ok(reported_payment(object, keys)?.map(change))
    }
}

/// Returns the change for a refund or a dispute of this charge. None: the money belongs to no
/// charge, as with the refund of a customer's balance.
fn returned(charge: &Value) -> Result<Option<PaymentChange>, String> {
    let charge = charge.as_str().map(object_id).transpose()?;
    Ok(charge.map(PaymentChange::Returned))
}

/// Reads the payment in an event. None: the payment names no invoice.
fn reported_payment(object: &Value, keys: &InvoiceKeys) -> Result<Option<ReportedPayment>, String> {
    let raw = RawPayment::deserialize(object).map_err(|error| error.to_string())?;
    let names = keys.names(&raw.metadata, None);
    let Some(invoice) = as_one_id(&names.invoice) else {
        return Ok(None);
    };
    Ok(Some(ReportedPayment {
        id: object_id(&raw.id)?,
        key: names.key,
        second_invoice: names.second_invoice,
        invoice,
    }))
}
