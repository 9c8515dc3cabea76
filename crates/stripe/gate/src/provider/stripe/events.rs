//! Reads Stripe's webhook events. Uses few fields, because the endpoint's API version decides the
//! form of an event, not ours. A snapshot event contains its object. A thin event has the same type
//! after `v1.`, and only names the object.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::Value;

use super::api::object_id;
use super::metadata::InvoiceKeys;
use super::signature;
use crate::id_list::as_one_id;
use crate::webhooks::{
    BadSignature, Event, EventContent, PaymentChange, RelatedObject, ReportedPayment,
    WebhookFormat, WebhookSecrets, WebhookSender,
};

/// The field `object` of a thin event.
const THIN_EVENT: &str = "v2.core.event";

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
            .map_err(|error| format!("expected a snapshot event or a thin event: {error}"))?;
        Ok(Event {
            content: raw.content(self),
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
    #[serde(default)]
    object: String,
    data: Option<EventData>,
    #[serde(default)]
    related_object: Value,
}

#[derive(Deserialize)]
struct EventData {
    #[serde(default)]
    object: Value,
}

#[derive(Deserialize)]
struct RawPayment {
    id: String,
    #[serde(default)]
    metadata: BTreeMap<String, String>,
}

impl RawEvent {
    /// Returns what the event has about a payment. None: the event changes no invoice.
    fn content(&self, keys: &InvoiceKeys) -> Result<Option<EventContent>, String> {
        // A connected account can write any metadata, and we do not receive its money.
        if self.account.is_some() {
            return Ok(None);
        }
        match &self.data {
            _ if self.object == THIN_EVENT => Ok(self.related()?.map(EventContent::Thin)),
            Some(data) => Ok(change(&self.kind, &data.object, keys)?.map(EventContent::Snapshot)),
            None => Err("expected a snapshot event or a thin event".to_owned()),
        }
    }

    /// Returns the object that the gate reads for a thin event. None: the event changes no invoice,
    /// as a ping does.
    ///
    /// The event's `url` and `context` are not used. The gate builds the path itself, and reads
    /// with its own key, so it never finds the object of a connected or another account.
    fn related(&self) -> Result<Option<RelatedObject>, String> {
        let Some(event) = self.kind.strip_prefix("v1.") else {
            return Ok(None);
        };
        let kind = match event {
            "payment_intent.succeeded"
            | "payment_intent.payment_failed"
            | "payment_intent.canceled" => "payment_intent",
            "charge.succeeded" | "charge.captured" | "charge.failed" | "charge.refunded"
            | "charge.disputed" => "charge",
            _ if is_of_refund(event) => "refund",
            _ if is_of_dispute(event) => "dispute",
            _ => return Ok(None),
        };
        let is_plain = |id: &&str| {
            id.bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
        };
        let id = self.related_object["id"].as_str().filter(is_plain);
        Ok(Some(RelatedObject {
            id: object_id(id.ok_or("related_object.id is no id of Stripe")?)?,
            kind,
            event: event.to_owned(),
            is_success: matches!(event, "payment_intent.succeeded" | "charge.succeeded"),
        }))
    }
}

/// Returns what a thin event says about a payment, given its object as Stripe shows it now. Fails
/// for another object than the event's.
pub(super) fn change_of_related(
    related: &RelatedObject,
    object: &Value,
    keys: &InvoiceKeys,
) -> Result<Option<PaymentChange>, String> {
    if object["id"] != related.id.as_str() || object["object"] != related.kind {
        let RelatedObject { kind, id, .. } = related;
        return Err(format!("the response does not describe the {kind} {id}"));
    }
    // The gate reports a cancellation without another look-up.
    let is_proven = |change: &PaymentChange| {
        !matches!(change, PaymentChange::Cancelled(_)) || object["status"] == "canceled"
    };
    Ok(change(&related.event, object, keys)?.filter(is_proven))
}

/// Returns what a snapshot event of this type and with this object says about a payment. None: it
/// changes no invoice.
fn change(kind: &str, object: &Value, keys: &InvoiceKeys) -> Result<Option<PaymentChange>, String> {
    // The PaymentIntent of a charge has events of its own.
    let direct = object["payment_intent"].is_null();
    let change = match kind {
        "payment_intent.succeeded" => PaymentChange::Succeeded,
        "charge.succeeded" | "charge.captured" if direct => PaymentChange::Succeeded,
        "payment_intent.payment_failed" => PaymentChange::Failed,
        "charge.failed" if direct => PaymentChange::Failed,
        "payment_intent.canceled" => PaymentChange::Cancelled,
        "charge.refunded" | "charge.disputed" => return returned(&object["id"]),
        _ if is_of_refund(kind) || is_of_dispute(kind) => return returned(&object["charge"]),
        _ => return Ok(None),
    };
    Ok(reported_payment(object, keys)?.map(change))
}

fn is_of_refund(kind: &str) -> bool {
    kind.starts_with("refund.") || kind == "charge.refund.updated"
}

/// A returned debit is a lost dispute too. The payment's status stays `succeeded`.
fn is_of_dispute(kind: &str) -> bool {
    kind.starts_with("charge.dispute.")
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
        is_instalment: names.instalment.is_some(),
        invoice,
    }))
}
