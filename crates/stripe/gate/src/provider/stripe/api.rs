//! Builds the requests and parses the responses that Stripe's PaymentIntents, charges, lists and
//! events have in common.

use billing_types::{
    AmountMinor, Charged, Currency, IdempotencyKey, ObjectId, Reference, UnpaidCause,
};
use bytes::Bytes;
use form_urlencoded::Serializer;
use http::header::{AUTHORIZATION, CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue};
use http::{Method, StatusCode};
use serde::Deserialize;

use super::amount;
use super::declines::RawEnvelope;
use crate::http::{HttpRequest, HttpResponse, path_segment};
use crate::provider::interface::{
    CUSTOMER_DELETED, Payment, PaymentsPage, PaymentsQuery, ProviderAnswer, ProviderRead,
    ReadQuery, Refusal, ResponseHints, RetryAdvice, bounded_detail,
};
use crate::secret::SecretKey;

/// The metadata field with the attempt's idempotency key, by which a look-up finds the charge.
pub(super) const KEY_IN_METADATA: &str = "idempotency_key";
const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");
const STRIPE_VERSION: HeaderName = HeaderName::from_static("stripe-version");

#[derive(Deserialize)]
pub(super) struct RawList<T> {
    pub data: Vec<T>,
    pub has_more: bool,
}

/// Returns the headers of every request to Stripe: the secret key, and the API version unless that
/// is empty.
pub(super) fn headers(key: &SecretKey, api_version: &str) -> Result<HeaderMap, http::Error> {
    let authorization = key.authorization("Bearer {key}")?;
    let mut headers = HeaderMap::new();
    headers.insert(AUTHORIZATION, authorization);
    if !api_version.is_empty() {
        headers.insert(STRIPE_VERSION, HeaderValue::from_str(api_version)?);
    }
    Ok(headers)
}

/// Reads the hints in a response's headers and in its error, such as whether Stripe has replayed a
/// stored response.
pub fn hints(response: &HttpResponse) -> ResponseHints {
    let body = if response.status.is_success() {
        serde_json::Value::Null
    } else {
        serde_json::from_slice(&response.body).unwrap_or_default()
    };
    let error = &body["error"];
    ResponseHints {
        replayed: response.header("idempotent-replayed") == Some("true"),
        should_not_retry: response.header("stripe-should-retry") == Some("false"),
        object_locked: response.status == StatusCode::TOO_MANY_REQUESTS
            && error["code"] == "lock_timeout",
        rate_limit: response
            .header("stripe-rate-limited-reason")
            .map(str::to_owned),
        request_id: request_id(response).map(str::to_owned),
        message: error["message"].as_str().and_then(bounded_detail),
    }
}

fn request_id(response: &HttpResponse) -> Option<&str> {
    response.header("request-id").filter(|id| id.len() <= 64)
}

/// Builds a POST of a form with the header `Idempotency-Key: KEY:SUFFIX`. None: the key cannot be a
/// header's value. The ledger issues no such key.
pub(super) fn post(
    path: &str,
    body: &str,
    key: &IdempotencyKey,
    suffix: &str,
) -> Option<HttpRequest> {
    let mut headers = HeaderMap::new();
    let key = HeaderValue::from_str(&format!("{key}:{suffix}")).ok()?;
    headers.insert(IDEMPOTENCY_KEY, key);
    Some(form(path, body, headers))
}

/// Builds a POST whose body is a URL-encoded form.
pub(super) fn form(path: &str, body: &str, mut headers: HeaderMap) -> HttpRequest {
    let kind = HeaderValue::from_static("application/x-www-form-urlencoded");
    headers.insert(CONTENT_TYPE, kind);
    HttpRequest {
        method: Method::POST,
        path: path.to_owned(),
        headers,
        body: Bytes::copy_from_slice(body.as_bytes()),
    }
}

/// Returns the path and query of one page of a customer's payments, or of the whole account's if
/// the customer is empty.
pub(super) fn payments_path(path: &str, payments: &PaymentsQuery) -> String {
    let mut query = Serializer::new(String::new());
    if !payments.customer.is_empty() {
        query.append_pair("customer", &payments.customer);
    }
    query
        .append_pair("created[gte]", &payments.created_from.to_string())
        .append_pair("limit", &payments.size.to_string());
    if let Some(created_to) = payments.created_to {
        query.append_pair("created[lte]", &created_to.to_string());
    }
    if let Some(after) = &payments.after {
        query.append_pair("starting_after", after);
    }
    format!("{path}?{}", query.finish())
}

/// Returns the path and query of a search for objects with one of these values in one of these
/// metadata fields.
pub(super) fn search_path(
    path: &str,
    fields: &[&str],
    values: &[impl ToString],
    limit: u32,
) -> String {
    let query = values
        .iter()
        .flat_map(|value| {
            // Stripe's query language escapes quotes and backslashes with a backslash.
            let quoted = value.to_string().replace('\\', "\\\\").replace('"', "\\\"");
            fields
                .iter()
                .map(move |field| format!("metadata[\"{field}\"]:\"{quoted}\""))
        })
        .collect::<Vec<_>>()
        .join(" OR ");
    format!("{path}/search?limit={limit}&query={}", path_segment(&query))
}

/// Returns the refusal `search_refused`, with a description of Stripe's error.
pub(super) fn search_refused(response: &HttpResponse) -> ProviderAnswer {
    let refusal = Refusal::new("search_refused", RetryAdvice::Unexplained);
    ProviderAnswer::Refused(refusal.with_message(&error_text(response)))
}

/// Builds the GET request of an application's read, with its API version if it names one.
pub(super) fn read(query: &ReadQuery) -> HttpRequest {
    let mut request = HttpRequest::get(query.path.clone());
    let version = query.version.clone();
    request
        .headers
        .extend(version.map(|version| (STRIPE_VERSION, version)));
    request
}

/// Returns the status and the body of an application's read. Fails unless the body is a JSON
/// object.
pub(super) fn interpret_read(response: &HttpResponse) -> Result<ProviderAnswer, String> {
    let status = response.status;
    let body = response.json::<serde_json::Value>()?;
    if body.is_object() {
        Ok(ProviderAnswer::Read(ProviderRead { status, body }))
    } else {
        Err(response.describe_unreadable())
    }
}

/// Returns `Ready` for any JSON object, which proves that Stripe has answered.
pub(super) fn interpret_ping(response: &HttpResponse) -> Result<ProviderAnswer, String> {
    response.json::<serde_json::Map<String, serde_json::Value>>()?;
    Ok(ProviderAnswer::Ready)
}

/// Reads the default payment method from the response with a customer. A deleted or unknown
/// customer is a refusal. With `has_intents`, prefers the payment method of the invoice
/// settings to the older default source. Without it, prefers the source.
pub(super) fn default_method(
    response: &HttpResponse,
    customer: &str,
    has_intents: bool,
) -> Result<ProviderAnswer, String> {
    #[derive(Default, Deserialize)]
    #[serde(default)]
    struct RawCustomer {
        deleted: bool,
        invoice_settings: RawSettings,
        /// A card or bank account that was saved through the older APIs.
        default_source: serde_json::Value,
    }
    #[derive(Default, Deserialize)]
    struct RawSettings {
        #[serde(default)]
        default_payment_method: serde_json::Value,
    }
    let refused = |code, message: String| {
        let refusal = Refusal::new(code, RetryAdvice::CorrectPayer)
            .with_cause(UnpaidCause::UnknownCustomer)
            .with_message(&message);
        Ok(ProviderAnswer::Refused(refusal))
    };
    let raw: RawCustomer = match response.status {
        StatusCode::OK => response.json()?,
        StatusCode::NOT_FOUND => {
            let message = format!("the provider knows no customer {customer}");
            return refused("customer_unknown", message);
        }
        _ => return Err(response.describe_unreadable()),
    };
    if raw.deleted {
        let message = format!("customer {customer} was deleted at the provider");
        return refused(CUSTOMER_DELETED, message);
    }
    let method = id_of(&raw.invoice_settings.default_payment_method);
    let source = id_of(&raw.default_source);
    // Stripe's own invoices prefer the payment method. The Charges API needs a source.
    let method = if has_intents {
        method.or(source)
    } else {
        source.or(method)
    };
    Ok(ProviderAnswer::DefaultMethod(method))
}

/// Returns the id of a related object. Stripe shows only that id, or the whole object if the
/// request expanded it.
pub(super) fn id_of(value: &serde_json::Value) -> Option<String> {
    let id = value.as_str().or_else(|| value.get("id")?.as_str())?;
    Some(id.to_owned())
}

/// Reads a page of payments. One unreadable payment makes the whole page unclear, because it could
/// be the wanted one. An error about the customer or the account is `Refused`. Any other error
/// status fails.
pub(super) fn interpret_payments<T: serde::de::DeserializeOwned>(
    response: &HttpResponse,
    payment: impl Fn(&T) -> Result<Payment, String>,
) -> Result<ProviderAnswer, String> {
    if response.status != StatusCode::OK {
        let refusal = interpret_refusal(response)?;
        return match refusal.retry {
            RetryAdvice::CorrectPayer | RetryAdvice::CorrectAccount => {
                Ok(ProviderAnswer::Refused(refusal))
            }
            _ => Err(error_text(response)),
        };
    }
    let list: RawList<T> = response.json()?;
    let payments: Vec<Payment> = list.data.iter().map(payment).collect::<Result<_, _>>()?;
    let last = payments.last().filter(|_| list.has_more);
    Ok(ProviderAnswer::Payments(PaymentsPage {
        more_after: last.map(|last| last.id.as_str().to_owned()),
        payments,
    }))
}

/// Checks an id from Stripe against the ledger's bounds.
pub(super) fn object_id(id: &str) -> Result<ObjectId, String> {
    ObjectId::new(id).map_err(|error| format!("the provider's id is unusable: {error}"))
}

/// Reads an error response as a decline or a rejection. `Err` says why the response does not prove
/// that nothing was charged.
pub(super) fn interpret_refusal(response: &HttpResponse) -> Result<Refusal, String> {
    let RawEnvelope { error } = response.json()?;
    let refusal = match response.status {
        StatusCode::PAYMENT_REQUIRED if error.merchant_advice().is_some() => error.declined(),
        StatusCode::PAYMENT_REQUIRED => error.declined().filter(|_| error.kind == "card_error"),
        StatusCode::BAD_REQUEST | StatusCode::NOT_FOUND => error.refused_request(),
        _ => None,
    };
    refusal.ok_or_else(|| error_text(response))
}

/// Describes an error response in one line, without Stripe's message.
pub(super) fn error_text(response: &HttpResponse) -> String {
    match serde_json::from_slice(&response.body) {
        Ok(RawEnvelope { error }) => error.to_text(response.status.as_u16(), request_id(response)),
        Err(_) => response.describe_unreadable(),
    }
}

/// Builds the report of a successful payment, with the amount that Stripe received, even if that
/// differs from the requested one. `currency` is in upper case. Converts `received` from Stripe's
/// unit into minor units, and fails if that gives no valid amount.
pub(super) fn charged(id: &str, received: u64, currency: &str) -> Result<Charged, String> {
    let unusable = |what: String| format!("{id} succeeded, but {what}");
    let reference = Reference::new(id).map_err(|error| unusable(error.to_string()))?;
    let currency = Currency::new(currency).map_err(|error| unusable(error.to_string()))?;
    let amount = amount::from_stripe(received, currency.as_str())
        .and_then(|minor| AmountMinor::new(minor).ok())
        .ok_or_else(|| {
            unusable(format!(
                "received {received}, which is not a valid amount in {currency}"
            ))
        })?;
    Ok(Charged {
        reference,
        amount: Some(amount),
        currency: Some(currency),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_web_page_instead_of_a_response_is_named() {
        let page = "<html><body>Please log in to the guest network</body></html>";
        for status in [200, 302, 404] {
            let why = interpret_ping(&HttpResponse::with(status, page)).expect_err(page);
            assert!(why.contains("web page"), "{why}");
        }
        let ready = interpret_ping(&HttpResponse::with(200, r#"{"data":[]}"#));
        assert_eq!(ready, Ok(ProviderAnswer::Ready));
    }
}
