//! Stripe's PaymentIntents. The gate creates one, then confirms it, and at most one charge succeeds
//! on it. Only a PaymentIntent with the right id, amount and currency proves a charge, and only a
//! parsed error proves a decline.

use std::collections::BTreeMap;

use billing_core::{AmountMinor, Bill, Charged, Currency, IdempotencyKey, ObjectId, Reference};
use bytes::Bytes;
use form_urlencoded::Serializer;
use http::header::{AUTHORIZATION, CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue};
use http::{Method, StatusCode};
use serde::Deserialize;

use super::amount;
use super::declines::{RawEnvelope, RawError};
use super::interface::{
    CallContext, DisputedCharge, Payment, PaymentState, PaymentsPage, PaymentsQuery, Provider,
    ProviderAnswer, ProviderCall, Refusal, RetryAdvice, bounded_detail, decline_code,
};
use super::params::{ChargeParams, KEY_IN_METADATA};
use super::stripe_books;
use super::stripe_events::interpret_description;
use crate::http::{HttpRequest, HttpResponse, path_segment};
use crate::payers::Payer;
use crate::profile::Api;
use crate::secret::SecretKey;

const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");
const STRIPE_VERSION: HeaderName = HeaderName::from_static("stripe-version");

/// The provider for `api = "payment_intents"`.
pub struct PaymentIntents {
    pub api_version: String,
}

#[derive(Deserialize)]
struct RawIntent {
    id: String,
    object: String,
    amount: u64,
    currency: String,
    status: String,
    #[serde(default)]
    created: u64,
    #[serde(default)]
    amount_received: u64,
    #[serde(default)]
    last_payment_error: Option<RawError>,
    #[serde(default)]
    metadata: BTreeMap<String, String>,
    /// An id, or the whole charge if the request expanded it.
    #[serde(default)]
    latest_charge: serde_json::Value,
    #[serde(default)]
    next_action: serde_json::Value,
}

#[derive(Deserialize)]
pub(super) struct RawList<T> {
    pub data: Vec<T>,
    pub has_more: bool,
}

impl Provider for PaymentIntents {
    fn headers(&self, key: &SecretKey) -> Result<HeaderMap, http::Error> {
        headers(key, &self.api_version)
    }

    fn params(&self, bill: &Bill, payer: &Payer) -> Result<ChargeParams, Refusal> {
        Ok(ChargeParams::for_object(bill, payer, stripe_amount(bill)?))
    }

    fn request(&self, call: ProviderCall<'_>, context: CallContext<'_>) -> Option<HttpRequest> {
        let charge = context.charge;
        let intent =
            |object: &ObjectId| format!("/v1/payment_intents/{}", path_segment(object.as_str()));
        Some(match call {
            ProviderCall::Ping => HttpRequest::get("/v1/payment_intents?limit=1".to_owned()),
            ProviderCall::CreateObject => {
                let key = context.key?;
                let body = ChargeParams::with_key(&charge.create, key);
                post("/v1/payment_intents".to_owned(), &body, key, "create")?
            }
            ProviderCall::ConfirmObject(object) => {
                let path = format!("{}/confirm", intent(object));
                post(path, &charge.confirm, context.key?, "confirm")?
            }
            ProviderCall::CancelObject(object) => {
                // Needs no idempotency key: cancelling twice changes nothing.
                let path = format!("{}/cancel", intent(object));
                form(path, "cancellation_reason=duplicate", HeaderMap::new())
            }
            ProviderCall::Retrieve(object) => HttpRequest::get(intent(object)),
            ProviderCall::Describe(object) => {
                HttpRequest::get(format!("{}?expand[]=latest_charge", intent(object)))
            }
            ProviderCall::ListPayments(query) => {
                let expand = "&expand[]=data.latest_charge";
                HttpRequest::get(format!(
                    "{}{expand}",
                    payments_path("/v1/payment_intents", query)
                ))
            }
            ProviderCall::ReadBooks(query) => stripe_books::request(query)?,
            ProviderCall::DefaultMethod(customer) => {
                HttpRequest::get(format!("/v1/customers/{}", path_segment(customer)))
            }
            ProviderCall::ChargeByKey | ProviderCall::FindByKey => return None,
        })
    }

    fn error_text(&self, response: &HttpResponse) -> String {
        error_text(response)
    }

    fn interpret(
        &self,
        call: ProviderCall<'_>,
        context: CallContext<'_>,
        response: &HttpResponse,
    ) -> ProviderAnswer {
        match call {
            ProviderCall::Ping => interpret_ping(response),
            ProviderCall::Describe(object) => interpret_description(response, object),
            ProviderCall::ReadBooks(query) => stripe_books::interpret(query, response),
            ProviderCall::DefaultMethod(customer) => {
                default_method(response, customer, Api::PaymentIntents)
            }
            ProviderCall::ListPayments(_) => {
                interpret_payments(response, |raw: &RawIntent| raw.payment())
            }
            ProviderCall::CreateObject if key_has_other_parameters(response) => {
                ProviderAnswer::OtherParameters
            }
            ProviderCall::CreateObject | ProviderCall::ChargeByKey | ProviderCall::FindByKey => {
                interpret_intent(response, None, context.charge)
            }
            ProviderCall::ConfirmObject(object)
            | ProviderCall::CancelObject(object)
            | ProviderCall::Retrieve(object) => {
                interpret_intent(response, Some(object), context.charge)
            }
        }
    }
}

/// The headers of every request to Stripe.
pub(super) fn headers(key: &SecretKey, api_version: &str) -> Result<HeaderMap, http::Error> {
    let authorization = key.authorization("Bearer {key}")?;
    let mut headers = HeaderMap::from_iter([(AUTHORIZATION, authorization)]);
    if !api_version.is_empty() {
        headers.insert(STRIPE_VERSION, HeaderValue::from_str(api_version)?);
    }
    Ok(headers)
}

/// The amount in Stripe's unit, or why Stripe cannot charge it.
pub(super) fn stripe_amount(bill: &Bill) -> Result<u64, Refusal> {
    amount::to_stripe(bill.amount.get(), bill.currency.as_str())
        .map_err(|why| Refusal::not_chargeable(&why))
}

/// None: the key cannot be a header's value. The ledger issues no such key.
pub(super) fn post(
    path: String,
    body: &str,
    key: &IdempotencyKey,
    suffix: &str,
) -> Option<HttpRequest> {
    let mut headers = HeaderMap::new();
    let key = HeaderValue::from_str(&format!("{key}:{suffix}")).ok()?;
    headers.insert(IDEMPOTENCY_KEY, key);
    Some(form(path, body, headers))
}

fn form(path: String, body: &str, mut headers: HeaderMap) -> HttpRequest {
    let kind = HeaderValue::from_static("application/x-www-form-urlencoded");
    headers.insert(CONTENT_TYPE, kind);
    HttpRequest {
        method: Method::POST,
        path,
        headers,
        body: Bytes::copy_from_slice(body.as_bytes()),
    }
}

/// The path and query of one page of a customer's payments.
pub(super) fn payments_path(path: &str, payments: &PaymentsQuery) -> String {
    let mut query = Serializer::new(String::new());
    query
        .append_pair("customer", &payments.customer)
        .append_pair("created[gte]", &payments.created_from.to_string())
        .append_pair("limit", &payments.size.to_string());
    if let Some(after) = &payments.after {
        query.append_pair("starting_after", after);
    }
    format!("{path}?{}", query.finish())
}

/// Any JSON object proves that Stripe answered.
pub(super) fn interpret_ping(response: &HttpResponse) -> ProviderAnswer {
    match serde_json::from_slice::<serde_json::Map<_, _>>(&response.body) {
        Ok(_) => ProviderAnswer::Ready,
        Err(_) => ProviderAnswer::Unclear(response.describe_unreadable()),
    }
}

pub(super) fn default_method(response: &HttpResponse, customer: &str, api: Api) -> ProviderAnswer {
    #[derive(Deserialize)]
    struct RawCustomer {
        #[serde(default)]
        deleted: bool,
        #[serde(default)]
        invoice_settings: RawSettings,
        /// A card or bank account that was saved through the older APIs.
        #[serde(default)]
        default_source: serde_json::Value,
    }
    #[derive(Default, Deserialize)]
    struct RawSettings {
        #[serde(default)]
        default_payment_method: serde_json::Value,
    }
    if response.status == StatusCode::NOT_FOUND {
        return ProviderAnswer::Refused(Refusal {
            code: decline_code("customer_unknown"),
            message: bounded_detail(&format!("the provider knows no customer {customer}")),
            by_bank: false,
            retry: RetryAdvice::CorrectPayer,
        });
    }
    match serde_json::from_slice::<RawCustomer>(&response.body) {
        Ok(raw) if response.status == StatusCode::OK => {
            let method = id_of(&raw.invoice_settings.default_payment_method);
            let source = id_of(&raw.default_source);
            // Stripe's own invoices prefer the payment method. The Charges API needs a source.
            let method = match api == Api::Charges {
                true => source.or(method),
                false => method.or(source),
            };
            ProviderAnswer::DefaultMethod(method.filter(|_| !raw.deleted))
        }
        Ok(_) | Err(_) => ProviderAnswer::Unclear(response.describe_unreadable()),
    }
}

/// Stripe shows a related object by its id, or whole if the request expanded it.
fn id_of(value: &serde_json::Value) -> Option<String> {
    let id = value.as_str().or_else(|| value.get("id")?.as_str())?;
    Some(id.to_owned())
}

/// Reads a page of payments. One unreadable payment makes the whole page unclear, because it could
/// be the wanted one.
pub(super) fn interpret_payments<T: serde::de::DeserializeOwned>(
    response: &HttpResponse,
    payment: impl Fn(&T) -> Result<Payment, String>,
) -> ProviderAnswer {
    if response.status != StatusCode::OK {
        return match interpret_refusal(response) {
            Ok(refusal)
                if matches!(
                    refusal.retry,
                    RetryAdvice::CorrectPayer | RetryAdvice::CorrectAccount
                ) =>
            {
                ProviderAnswer::Refused(refusal)
            }
            Ok(_) | Err(_) => ProviderAnswer::Unclear(error_text(response)),
        };
    }
    let list: RawList<T> = match serde_json::from_slice(&response.body) {
        Ok(list) => list,
        Err(_) => return ProviderAnswer::Unclear(response.describe_unreadable()),
    };
    let payments: Result<Vec<Payment>, String> = list.data.iter().map(payment).collect();
    match payments {
        Ok(payments) => ProviderAnswer::Payments(PaymentsPage {
            more_after: payments
                .last()
                .filter(|_| list.has_more)
                .map(|last| last.id.as_str().to_owned()),
            payments,
        }),
        Err(why) => ProviderAnswer::Unclear(why),
    }
}

/// The invoice in a payment's metadata, and whether a billingd cluster made the payment.
pub(super) fn invoice_of(metadata: &BTreeMap<String, String>) -> (String, bool) {
    let invoice = metadata.get("invoice_id").cloned().unwrap_or_default();
    // Other programs use the same field names, so the key must be a ledger's key of this invoice.
    let key = metadata.get(KEY_IN_METADATA);
    let key = key.and_then(|key| IdempotencyKey::parse(key).ok());
    let by_billingd = metadata.contains_key("customer_id")
        && key.is_some_and(|key| key.invoice.as_str() == invoice);
    (invoice, by_billingd)
}

impl RawIntent {
    /// Whether the customer's next step takes days: a voucher, a transfer or micro-deposits.
    fn awaits_bank(&self) -> bool {
        let action = self.next_action["type"].as_str().unwrap_or_default();
        action.ends_with("_display_details")
            || matches!(
                action,
                "display_bank_transfer_instructions" | "verify_with_microdeposits"
            )
    }

    fn payment(&self) -> Result<Payment, String> {
        let (invoice, by_billingd) = invoice_of(&self.metadata);
        let refunded = self.latest_charge["refunded"] == serde_json::Value::Bool(true);
        let state = match self.status.as_str() {
            "succeeded" if refunded => PaymentState::Ended,
            // The gate only records payments that name an invoice, so the amount of others need not
            // be readable.
            "succeeded" if invoice.is_empty() => PaymentState::Ended,
            "succeeded" => {
                let currency = self.currency.to_uppercase();
                PaymentState::Charged(charged(&self.id, self.amount_received, &currency)?)
            }
            "requires_action" if !self.awaits_bank() => PaymentState::AwaitsCustomer,
            "processing" | "requires_action" | "requires_capture" => PaymentState::Processing,
            "requires_payment_method" | "requires_confirmation" => PaymentState::Confirmable,
            "canceled" => PaymentState::Ended,
            other => return Err(format!("{} has the unknown status {other}", self.id)),
        };
        Ok(Payment {
            id: object_id(&self.id)?,
            created: self.created,
            invoice,
            by_billingd,
            disputed: match self.latest_charge["disputed"] == true {
                true => Some(DisputedCharge {
                    id: object_id(self.latest_charge["id"].as_str().unwrap_or_default())?,
                    amount: self.amount_received,
                }),
                false => None,
            },
            state,
        })
    }
}

pub(super) fn object_id(id: &str) -> Result<ObjectId, String> {
    ObjectId::new(id).map_err(|error| format!("the provider's id is unusable: {error}"))
}

/// `object`: the PaymentIntent that the response must describe.
fn interpret_intent(
    response: &HttpResponse,
    object: Option<&ObjectId>,
    charge: &ChargeParams,
) -> ProviderAnswer {
    if response.status == StatusCode::OK {
        return match serde_json::from_slice::<RawIntent>(&response.body) {
            Err(_) => ProviderAnswer::Unclear(response.describe_unreadable()),
            Ok(raw) => intent(&raw, object, charge).unwrap_or_else(ProviderAnswer::Unclear),
        };
    }
    interpret_refusal(response).map_or_else(ProviderAnswer::Unclear, ProviderAnswer::Refused)
}

/// `Err` says why the response does not prove that nothing was charged.
pub(super) fn interpret_refusal(response: &HttpResponse) -> Result<Refusal, String> {
    let Ok(RawEnvelope { error }) = serde_json::from_slice(&response.body) else {
        return Err(response.describe_unreadable());
    };
    let refusal = match response.status {
        StatusCode::PAYMENT_REQUIRED if error.concerns_account() => error.declined(),
        StatusCode::PAYMENT_REQUIRED => error.declined().filter(|_| error.kind == "card_error"),
        StatusCode::BAD_REQUEST | StatusCode::NOT_FOUND => error.refused_request(),
        _ => None,
    };
    refusal.ok_or_else(|| error.to_text(response.status.as_u16()))
}

fn key_has_other_parameters(response: &HttpResponse) -> bool {
    response.status == StatusCode::BAD_REQUEST
        && serde_json::from_slice(&response.body)
            .is_ok_and(|RawEnvelope { error }| error.kind == "idempotency_error")
}

pub(super) fn error_text(response: &HttpResponse) -> String {
    match serde_json::from_slice(&response.body) {
        Ok(RawEnvelope { error }) => error.to_text(response.status.as_u16()),
        Err(_) => response.describe_unreadable(),
    }
}

fn intent(
    raw: &RawIntent,
    object: Option<&ObjectId>,
    charge: &ChargeParams,
) -> Result<ProviderAnswer, String> {
    if raw.object != "payment_intent" {
        return Err(format!(
            "{} is a {}, not a payment_intent",
            raw.id, raw.object
        ));
    }
    let id = object_id(&raw.id)?;
    if object.is_some_and(|object| *object != id) {
        return Err(format!("the response describes another object, {id}"));
    }
    // A PaymentIntent with another amount belongs to another invoice.
    if raw.amount != charge.amount || !raw.currency.eq_ignore_ascii_case(&charge.currency) {
        return Err(format!(
            "{id} is for {} {}, not {} {}",
            raw.amount, raw.currency, charge.amount, charge.currency
        ));
    }
    Ok(match raw.status.as_str() {
        "succeeded" => {
            ProviderAnswer::Charged(charged(&raw.id, raw.amount_received, &charge.currency)?)
        }
        "processing" | "requires_action" | "requires_capture" => ProviderAnswer::Processing(id),
        "requires_payment_method" | "requires_confirmation" => ProviderAnswer::Confirmable {
            object: id,
            refused: raw.last_payment_error.as_ref().and_then(RawError::declined),
        },
        "canceled" => ProviderAnswer::Cancelled(id),
        other => return Err(format!("{id} has the unknown status {other}")),
    })
}

/// Reports the amount that Stripe received, even if it differs from the requested one. `currency`
/// is in upper case.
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
    use billing_core::{CustomerId, InvoiceId, Priority, WallTime};

    fn charge() -> ChargeParams {
        let bill = Bill {
            invoice: InvoiceId::new("inv-1").expect("an id"),
            customer: CustomerId::new("ana").expect("an id"),
            amount: AmountMinor::new(1500).expect("an amount"),
            currency: Currency::new("USD").expect("a currency"),
            due_at: WallTime(0),
            priority: Priority::default(),
        };
        let payer = Payer {
            provider_customer: None,
            payment_method: "pm_card_visa".to_owned(),
        };
        ChargeParams::for_object(&bill, &payer, 1500)
    }

    fn answer(status: u16, body: &str) -> ProviderAnswer {
        let response = HttpResponse::with(status, body);
        let object = ObjectId::new("pi_1").expect("an id");
        interpret_intent(&response, Some(&object), &charge())
    }

    fn intent_json(id: &str, amount: u64, status: &str) -> String {
        format!(
            r#"{{"id":"{id}","object":"payment_intent","amount":{amount},"amount_received":{amount},"currency":"usd","status":"{status}"}}"#
        )
    }

    #[test]
    fn only_the_requested_payment_intent_proves_a_charge() {
        let answered = answer(200, &intent_json("pi_1", 1500, "succeeded"));
        let ProviderAnswer::Charged(charged) = answered else {
            panic!("{answered:?}");
        };
        assert_eq!(charged.amount.map(AmountMinor::get), Some(1500));
        for wrong in [
            intent_json("pi_2", 1500, "succeeded"),
            intent_json("pi_1", 1501, "succeeded"),
            intent_json("pi_1", 1500, "succeeded").replace("usd", "eur"),
            intent_json("pi_1", 1500, "succeeded").replace("payment_intent", "setup_intent"),
            intent_json("pi_1", 1500, "on_holiday"),
            "{\"id\": \"pi_".to_owned(),
            String::new(),
        ] {
            assert!(
                matches!(answer(200, &wrong), ProviderAnswer::Unclear(_)),
                "{wrong}"
            );
        }
    }

    #[test]
    fn only_a_parsed_error_proves_a_decline() {
        let decline = r#"{"error":{"type":"card_error","code":"card_declined","decline_code":"insufficient_funds","message":"no"}}"#;
        let ProviderAnswer::Refused(refusal) = answer(402, decline) else {
            panic!("{decline}")
        };
        assert_eq!(
            (refusal.code.as_str(), refusal.retry),
            ("insufficient_funds", RetryAdvice::TryLater)
        );
        for (status, body) in [
            (402, "<html>payment required</html>".to_owned()),
            (402, decline.replace("card_error", "api_error")),
            (402, r#"{"error":{"type":"card_error"}}"#.to_owned()),
            (400, decline.to_owned()),
            (
                409,
                r#"{"error":{"type":"idempotency_error","code":"idempotency_key_in_use"}}"#
                    .to_owned(),
            ),
            (
                400,
                r#"{"error":{"type":"idempotency_error","message":"other parameters"}}"#.to_owned(),
            ),
            (500, r#"{"error":{"type":"api_error"}}"#.to_owned()),
            (503, String::new()),
        ] {
            assert!(
                matches!(answer(status, &body), ProviderAnswer::Unclear(_)),
                "{status} {body}"
            );
        }
    }

    #[test]
    fn a_web_page_instead_of_a_response_is_named() {
        let page = "<html><body>Please log in to the guest network</body></html>";
        for status in [200, 302, 404] {
            let ProviderAnswer::Unclear(why) = interpret_ping(&HttpResponse::with(status, page))
            else {
                panic!("{status}")
            };
            assert!(why.contains("web page"), "{why}");
        }
        assert_eq!(
            interpret_ping(&HttpResponse::with(200, r#"{"data":[]}"#)),
            ProviderAnswer::Ready
        );
    }

    #[test]
    fn each_status_of_a_payment_intent_has_its_meaning() {
        let object = ObjectId::new("pi_1").expect("an id");
        let confirmable = || ProviderAnswer::Confirmable {
            object: object.clone(),
            refused: None,
        };
        for (status, expected) in [
            ("processing", ProviderAnswer::Processing(object.clone())),
            (
                "requires_action",
                ProviderAnswer::Processing(object.clone()),
            ),
            (
                "requires_capture",
                ProviderAnswer::Processing(object.clone()),
            ),
            ("requires_payment_method", confirmable()),
            ("requires_confirmation", confirmable()),
            ("canceled", ProviderAnswer::Cancelled(object.clone())),
        ] {
            let answered = answer(200, &intent_json("pi_1", 1500, status));
            assert_eq!(answered, expected, "{status}");
        }
    }

    #[test]
    fn a_returned_bank_debit_has_the_banks_reason() {
        let returned = intent_json("pi_1", 1500, "requires_payment_method").replace(
            "\"amount\"",
            r#""last_payment_error":{"type":"invalid_request_error","code":"payment_intent_payment_attempt_failed","decline_code":"account_closed","message":"The bank account has been closed."},"amount""#,
        );
        let ProviderAnswer::Confirmable { refused, .. } = answer(200, &returned) else {
            panic!("{returned}")
        };
        let refused = refused.expect("a reason");
        assert_eq!(
            (refused.code.as_str(), refused.retry),
            ("account_closed", RetryAdvice::Stop)
        );
    }

    #[test]
    fn a_list_of_payments_is_read_completely_or_not_at_all() {
        let row = |id: &str, status: &str, more: &str| {
            intent_json(id, 1500, status).replace("\"object\"", &format!("{more}\"object\""))
        };
        let named = r#""metadata":{"invoice_id":"inv-1","customer_id":"ana","idempotency_key":"main.1.inv-1"},"created":7,"#;
        let refunded = format!(r#"{named}"latest_charge":{{"refunded":true}},"#);
        let page = format!(
            r#"{{"object":"list","has_more":true,"data":[{},{},{}]}}"#,
            row("pi_3", "succeeded", named),
            row("pi_2", "succeeded", &refunded),
            row("pi_1", "requires_confirmation", "")
        );
        let read = |page: &str| {
            interpret_payments(&HttpResponse::with(200, page), |raw: &RawIntent| {
                raw.payment()
            })
        };
        let ProviderAnswer::Payments(listed) = read(&page) else {
            panic!("{page}")
        };
        let states: Vec<_> = listed
            .payments
            .iter()
            .map(|payment| &payment.state)
            .collect();
        assert!(
            matches!(
                states[..],
                [
                    PaymentState::Charged(_),
                    PaymentState::Ended,
                    PaymentState::Confirmable
                ]
            ),
            "{states:?}"
        );
        assert_eq!(listed.more_after.as_deref(), Some("pi_1"));
        assert!(listed.payments[0].by_billingd && !listed.payments[2].by_billingd);
        assert!(matches!(
            read(&page.replace("requires_confirmation", "on_holiday")),
            ProviderAnswer::Unclear(_)
        ));
    }
}
