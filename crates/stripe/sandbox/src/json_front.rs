//! A JSON API for the same charges and books: `POST /json/payments` charges at once, and `GET
//! /json/payments?key=...` lists the charges of an idempotency key. It translates requests to
//! `/v1/charges`, and the responses back.

use bytes::Bytes;
use form_urlencoded::Serializer;
use serde_json::{Value, json};

use crate::error::ApiError;

/// The most payments in one list.
const FOUND_MAX: &str = "100";

/// Translates `key=...` to a query of `/v1/charges/search` for the charges with that idempotency
/// key in their metadata.
pub fn search_query(query: &str) -> Result<String, ApiError> {
    let mut parameters = form_urlencoded::parse(query.as_bytes());
    let (_, key) = parameters
        .find(|(name, _)| name == "key")
        .ok_or_else(|| ApiError::missing("key"))?;
    let quoted = key.replace('\\', "\\\\").replace('"', "\\\"");
    let search = format!("metadata[\"idempotency_key\"]:\"{quoted}\"");
    let mut query = Serializer::new(String::new());
    query
        .append_pair("limit", FOUND_MAX)
        .append_pair("query", &search);
    Ok(query.finish())
}

/// Translates a JSON payment to the form of `/v1/charges`. Puts its invoice and `key`, the
/// request's idempotency key, into the metadata.
pub fn charge_form(key: Option<&str>, body: &[u8]) -> Result<String, ApiError> {
    let payment_request: Value = serde_json::from_slice(body)
        .map_err(|error| ApiError::malformed(format!("The body is not JSON: {error}")))?;
    let mut form = Serializer::new(String::new());
    for (name, parameter) in [
        ("amount", "amount"),
        ("currency", "currency"),
        ("source", "source"),
        ("invoice", "metadata[invoice_id]"),
    ] {
        let value = &payment_request[name];
        if !value.is_null() {
            let text = value
                .as_str()
                .map_or_else(|| value.to_string(), str::to_owned);
            form.append_pair(parameter, &text);
        }
    }
    if let Some(key) = key {
        form.append_pair("metadata[idempotency_key]", key);
    }
    Ok(form.finish())
}

/// Translates a charge, a list of charges or an error from Stripe's format to that of the JSON API.
/// Returns a body that is not JSON unchanged.
pub fn translate_response(body: Bytes) -> Bytes {
    let Ok(response) = serde_json::from_slice::<Value>(&body) else {
        return body;
    };
    let translated = match (&response["error"], &response["data"]) {
        (Value::Object(error), _) => {
            let code = ["decline_code", "code", "type"]
                .iter()
                .find_map(|name| error.get(*name).filter(|code| code.is_string()));
            json!({ "error": { "code": code, "message": error.get("message") } })
        }
        (_, Value::Array(charges)) => {
            json!({ "payments": charges.iter().map(payment).collect::<Vec<_>>() })
        }
        _ => payment(&response),
    };
    Bytes::from(translated.to_string())
}

fn payment(charge: &Value) -> Value {
    let status = match charge["status"].as_str() {
        Some("pending") => "processing",
        status => status.unwrap_or_default(),
    };
    json!({
        "id": charge["id"], "status": status, "amount": charge["amount"], "currency": charge["currency"],
        "error": { "code": charge["failure_code"], "message": charge["failure_message"] },
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_payment_becomes_a_charge_with_its_key_in_the_metadata() {
        let body = br#"{"amount":1500,"currency":"EUR","source":"pm_card_visa","invoice":"inv-1"}"#;
        let charge = charge_form(Some("main.1.inv-1"), body).expect("it is translated");
        assert_eq!(
            charge,
            "amount=1500&currency=EUR&source=pm_card_visa&metadata%5Binvoice_id%5D=inv-1&metadata%5Bidempotency_key%5D=main.1.inv-1"
        );
        assert!(charge_form(None, b"amount=1500").is_err());
        assert!(search_query("id=1").is_err());
    }

    #[test]
    fn responses_contain_the_payment_the_list_or_the_decline() {
        let translate_response = |body: &'static str| {
            let shown = translate_response(Bytes::from_static(body.as_bytes()));
            serde_json::from_slice::<Value>(&shown).expect("JSON")
        };
        let paid = translate_response(r#"{"id":"ch_1","object":"charge","status":"pending"}"#);
        assert_eq!(
            (&paid["id"], &paid["status"]),
            (&json!("ch_1"), &json!("processing"))
        );
        let listed = translate_response(r#"{"data":[{"id":"ch_2","status":"succeeded"}]}"#);
        assert_eq!(listed["payments"][0]["status"], "succeeded");
        let declined =
            translate_response(r#"{"error":{"code":"card_declined","decline_code":"lost_card"}}"#);
        assert_eq!(declined["error"]["code"], "lost_card");
    }
}
