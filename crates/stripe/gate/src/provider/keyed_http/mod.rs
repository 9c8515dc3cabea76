//! Any JSON API that charges with one POST and an idempotency header. The table `http` in the
//! provider's profile (its TOML settings) describes the API. A payment state or HTTP status that
//! the table does not list proves nothing. Neither does a payment that names another invoice or
//! key.

mod fields;
mod units;

use billing_types::{AmountMinor, Bill, Charged, Currency, ObjectId, Reference, UnpaidCause};
use bytes::Bytes;
use http::header::{AUTHORIZATION, CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue};
use http::{Method, StatusCode};
use serde_json::Value;

use self::fields::EchoedField;
use self::units::ProviderUnits;
use super::causes::cause_of_codes;
use super::interface::ProviderCall::{Money, Safe};
use super::interface::{
    CallContext, MoneyCall, Provider, ProviderAnswer, ProviderCall, Refusal, ResponseHints,
    RetryAdvice, SafeCall, bounded_detail,
};
use super::params::ChargeParams;
use crate::http::{HttpRequest, HttpResponse, path_segment};
use crate::payers::Payer;
use crate::profile::{KeyedHttpApi, Profile, ProfileError};
use crate::secret::SecretKey;

/// Marks the place of the idempotency key, because the parameters are built before the key exists.
/// No id contains it, because it is a control character.
const KEY_PLACEHOLDER: &str = "\u{1}";

/// The provider for `api = "keyed_http"`.
pub struct KeyedHttp {
    api: KeyedHttpApi,
    idempotency_header: HeaderName,
    units: ProviderUnits,
    amount: EchoedField,
    currency: EchoedField,
    invoice: EchoedField,
    key: EchoedField,
    hints: fn(&HttpResponse) -> ResponseHints,
}

impl KeyedHttp {
    /// Creates the provider from the profile's table `http`, and checks that table. `hints` reads
    /// the response headers, which the profile does not describe.
    pub fn new(
        name: &str,
        profile: &Profile,
        hints: fn(&HttpResponse) -> ResponseHints,
    ) -> Result<KeyedHttp, ProfileError> {
        let wrong = |what: &str| ProfileError::Contradiction {
            name: name.to_owned(),
            what: what.to_owned(),
        };
        let missing = || wrong("api keyed_http needs the table http, which describes the API");
        let api = profile.http.clone().ok_or_else(missing)?;
        if profile.look_up && api.look_up.is_none() {
            return Err(wrong("look_up is true, and http.look_up names no path"));
        }
        let header = HeaderName::try_from(api.idempotency_header.as_str());
        let idempotency_header =
            header.map_err(|_| wrong("http.idempotency_header is not a valid header name"))?;
        let field = |name: &str, named: &Option<String>, placeholder| match named.as_deref() {
            Some(pointer) if !pointer.is_empty() && !pointer.starts_with('/') => Err(wrong(
                &format!("http.{name} must be a JSON pointer, such as /{name}"),
            )),
            named => Ok(EchoedField::new(&api, named, placeholder)),
        };
        Ok(KeyedHttp {
            units: ProviderUnits::new(&api.decimals).map_err(|what| wrong(&what))?,
            amount: field("amount", &api.amount, "{amount}")?,
            currency: field("currency", &api.currency, "{currency}")?,
            invoice: field("invoice", &api.invoice, "{invoice}")?,
            key: field("key", &api.key, "{idempotency_key}")?,
            api,
            idempotency_header,
            hints,
        })
    }

    /// Interprets one payment in a response.
    fn payment(&self, payment: &Value, context: CallContext<'_>) -> ProviderAnswer {
        let text = |pointer: &str| payment.pointer(pointer).map(plain_text);
        let Some(id) = text(&self.api.reference) else {
            return ProviderAnswer::Unclear(format!(
                "the response has no payment id at {}",
                self.api.reference
            ));
        };
        if let Some(other) = self.other_reference(payment, context) {
            return ProviderAnswer::Unclear(format!("payment {id} belongs to {other}"));
        }
        let state = text(&self.api.state).unwrap_or_default();
        let among = |known: &[String]| known.contains(&state);
        if among(&self.api.succeeded) {
            return match self.charged(&id, payment, context.charge) {
                Ok(charged) => ProviderAnswer::Charged(charged),
                Err(why) => ProviderAnswer::Unclear(format!("{id} succeeded, but {why}")),
            };
        }
        match ObjectId::new(&id) {
            Ok(id) if among(&self.api.working) => ProviderAnswer::Processing(id),
            Ok(_) if among(&self.api.declined) => ProviderAnswer::Refused(self.refusal(payment)),
            Ok(_) => ProviderAnswer::Unclear(format!("payment {id} has the unknown state {state}")),
            Err(error) => {
                ProviderAnswer::Unclear(format!("the provider's id is unusable: {error}"))
            }
        }
    }

    /// Returns the invoice or the key that the payment names, if it is not that of this attempt.
    fn other_reference(&self, payment: &Value, context: CallContext<'_>) -> Option<String> {
        let key = context.key?;
        let other = |field: &EchoedField, ours: &str| {
            field
                .find(payment, text_or_number)
                .filter(|named| named != ours)
        };
        other(&self.invoice, key.invoice.as_str()).or_else(|| other(&self.key, &key.to_string()))
    }

    /// Reports what the provider says that it took, which the ledger compares with the invoice. If
    /// the response does not say, reports the request's values.
    fn charged(&self, id: &str, payment: &Value, charge: &ChargeParams) -> Result<Charged, String> {
        self.invoice.require(payment, text_or_number)?;
        self.key.require(payment, text_or_number)?;
        let code = |value: &Value| Currency::new(value.as_str()?).ok();
        let currency = match self.currency.require(payment, code)? {
            Some(currency) => currency,
            None => Currency::new(&charge.currency).map_err(|error| error.to_string())?,
        };
        let whole_number = |value: &Value| text_or_number(value)?.parse::<u64>().ok();
        // Without an amount the ledger takes that of the attempt.
        let taken = self
            .amount
            .require(payment, whole_number)?
            .or((charge.amount > 0).then_some(charge.amount));
        let amount = taken.map(|taken| {
            let minor = self.units.to_minor(taken, currency);
            minor
                .and_then(|minor| AmountMinor::new(minor).ok())
                .ok_or_else(|| format!("{taken} is not a valid amount in {currency}"))
        });
        Ok(Charged {
            reference: Reference::new(id).map_err(|error| error.to_string())?,
            amount: amount.transpose()?,
            currency: Some(currency),
        })
    }

    fn refusal(&self, answer: &Value) -> Refusal {
        // The empty pointer would select the whole answer.
        let text = |pointer: &str| {
            answer
                .pointer(pointer)
                .filter(|_| !pointer.is_empty())
                .map(plain_text)
        };
        let code = text(&self.api.decline_code).unwrap_or_else(|| "declined".to_owned());
        let retry = if self.api.final_codes.contains(&code) {
            RetryAdvice::Stop
        } else {
            RetryAdvice::TryLater
        };
        Refusal {
            message: text(&self.api.decline_message)
                .as_deref()
                .and_then(bounded_detail),
            by_bank: true,
            cause: cause_of_codes(&[&code]).unwrap_or(UnpaidCause::Declined),
            ..Refusal::new(&code, retry)
        }
    }

    /// Whether the body is a JSON object, with the error's code or else its message where the
    /// profile expects it.
    fn is_own_error(&self, response: &HttpResponse) -> bool {
        let Ok(body @ Value::Object(_)) = response.json::<Value>() else {
            return false;
        };
        [&self.api.decline_code, &self.api.decline_message]
            .into_iter()
            .find(|pointer| !pointer.is_empty())
            .is_none_or(|pointer| body.pointer(pointer).and_then(text_or_number).is_some())
    }

    fn interpret_look_up(
        &self,
        response: &HttpResponse,
        context: CallContext<'_>,
    ) -> ProviderAnswer {
        // A proxy's 404 page does not prove that a payment is missing.
        if response.status == StatusCode::NOT_FOUND
            && self.api.look_up_list.is_empty()
            && self.is_own_error(response)
        {
            return ProviderAnswer::NothingFound;
        }
        let body: Value = match serde_json::from_slice(&response.body) {
            Ok(body) if response.status == StatusCode::OK => body,
            Ok(_) | Err(_) => return ProviderAnswer::Unclear(response.describe_unreadable()),
        };
        if self.api.look_up_list.is_empty() {
            return self.payment(&body, context);
        }
        let Some(listed) = body
            .pointer(&self.api.look_up_list)
            .and_then(Value::as_array)
        else {
            return ProviderAnswer::Unclear(format!(
                "the response has no list at {}",
                self.api.look_up_list
            ));
        };
        let payments = listed.iter().map(|payment| self.payment(payment, context));
        ProviderAnswer::of_all_charges(payments)
    }
}

fn plain_text(value: &Value) -> String {
    value
        .as_str()
        .map_or_else(|| value.to_string(), str::to_owned)
}

fn text_or_number(value: &Value) -> Option<String> {
    (value.is_string() || value.is_number()).then(|| plain_text(value))
}

/// Replaces the placeholders in every string of the template. The values stay inside JSON strings,
/// so they cannot add fields.
fn fill(template: &Value, names: &[(&str, &str)], amount: u64) -> Value {
    match template {
        Value::String(text) if text == "{amount}" => amount.into(),
        Value::String(text) => Value::String(fill_text(text, names)),
        Value::Array(items) => items.iter().map(|item| fill(item, names, amount)).collect(),
        Value::Object(fields) => fields
            .iter()
            .map(|(name, value)| (name.clone(), fill(value, names, amount)))
            .collect(),
        other => other.clone(),
    }
}

/// Replaces all placeholders in one pass, so that a value which looks like a placeholder is kept.
fn fill_text(template: &str, names: &[(&str, &str)]) -> String {
    let mut text = String::with_capacity(template.len());
    let mut rest = template;
    while let Some(at) = rest.find('{') {
        text.push_str(&rest[..at]);
        rest = &rest[at..];
        let named = names.iter().find(|(name, _)| rest.starts_with(name));
        match named {
            Some((name, value)) => {
                text.push_str(value);
                rest = &rest[name.len()..];
            }
            None => {
                text.push('{');
                rest = &rest[1..];
            }
        }
    }
    text + rest
}

impl Provider for KeyedHttp {
    fn headers(&self, key: &SecretKey) -> Result<HeaderMap, http::Error> {
        let authorization = key.authorization(&self.api.authorization)?;
        let mut headers = HeaderMap::new();
        headers.insert(AUTHORIZATION, authorization);
        Ok(headers)
    }

    fn params(&self, bill: &Bill, payer: &Payer) -> Result<ChargeParams, Refusal> {
        let minor = bill.amount.get();
        let currency = bill.currency;
        let amount = self.units.to_provider(minor, currency).ok_or_else(|| {
            let decimals = self.units.decimals(currency);
            let amount = billing_types::Money::new(minor, currency);
            Refusal::not_chargeable(&format!(
                "{amount} cannot be written with the provider's {decimals} decimals"
            ))
        })?;
        let names = [
            ("{invoice}", bill.invoice.as_str()),
            ("{customer}", bill.customer.as_str()),
            (
                "{provider_customer}",
                payer.provider_customer.as_deref().unwrap_or_default(),
            ),
            ("{payment_method}", payer.method_and_mandate().0),
            ("{currency}", bill.currency.as_str()),
            ("{idempotency_key}", KEY_PLACEHOLDER),
        ];
        let body = fill(&self.api.body, &names, amount).to_string();
        Ok(ChargeParams::without_object(
            body,
            amount,
            bill.currency.as_str(),
        ))
    }

    fn missing_setting(&self, bill: &Bill) -> Option<String> {
        let currency = bill.currency;
        (!self.units.knows(currency)).then(|| {
            format!(
                "providers differ in the decimals of {currency}: add this provider's to http.decimals in its profile"
            )
        })
    }

    fn request(&self, call: ProviderCall<'_>, context: CallContext<'_>) -> Option<HttpRequest> {
        match call {
            Money(MoneyCall::ChargeByKey) => {
                let key = context.key?.to_string();
                let in_json = Value::from(key.as_str()).to_string();
                let unquoted = in_json.strip_prefix('"')?.strip_suffix('"')?;
                // In JSON the placeholder is an escape. After an escaped backslash it is users'
                // text.
                let body = context
                    .charge
                    .confirm
                    .split(r"\\")
                    .map(|part| part.replace(r"\u0001", unquoted))
                    .collect::<Vec<_>>()
                    .join(r"\\");
                let mut headers = HeaderMap::new();
                let value = HeaderValue::from_str(&key).ok()?;
                headers.insert(self.idempotency_header.clone(), value);
                headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
                Some(HttpRequest {
                    method: Method::POST,
                    path: self.api.charge.clone(),
                    headers,
                    body: Bytes::from(body),
                })
            }
            Safe(SafeCall::FindByKey) => {
                let key = path_segment(&context.key?.to_string());
                let path = self.api.look_up.as_ref()?;
                Some(HttpRequest::get(fill_text(
                    path,
                    &[("{idempotency_key}", &key)],
                )))
            }
            Safe(SafeCall::Ping)
            | Money(MoneyCall::CreateObject | MoneyCall::ConfirmObject(_))
            | Safe(
                SafeCall::CancelObject(_)
                | SafeCall::FindPayments(..)
                | SafeCall::FindDirectCharges(..)
                | SafeCall::ListDirectCharges(_)
                | SafeCall::Retrieve(_)
                | SafeCall::ListPayments(_)
                | SafeCall::ReadTransactions(_)
                | SafeCall::Read(_)
                | SafeCall::DefaultMethod(_),
            ) => None,
        }
    }

    fn hints(&self, response: &HttpResponse) -> ResponseHints {
        (self.hints)(response)
    }

    fn interpret(
        &self,
        call: ProviderCall<'_>,
        context: CallContext<'_>,
        response: &HttpResponse,
    ) -> ProviderAnswer {
        if matches!(call, Safe(SafeCall::FindByKey)) {
            return self.interpret_look_up(response, context);
        }
        let Ok(body) = serde_json::from_slice::<Value>(&response.body) else {
            return ProviderAnswer::Unclear(response.describe_unreadable());
        };
        let status = response.status.as_u16();
        if response.status.is_success() {
            self.payment(&body, context)
        } else if self.api.declined_status.contains(&status) {
            ProviderAnswer::Refused(self.refusal(&body))
        } else {
            let refusal = self.refusal(&body);
            let message = refusal
                .message
                .map_or(String::new(), |message| format!(": {message}"));
            ProviderAnswer::Unclear(format!("{status} {}{message}", refusal.code))
        }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::fuzz::charge;
    use billing_types::IdempotencyKey;

    /// An example profile for a JSON API.
    pub const ACME: &str = r#"
        [acme]
        api = "keyed_http"
        as_of = "2026-12-18"
        sources = ["https://acme.example/docs"]
        api_version = ""
        key_retention = "24h"
        sticky_declines = false
        stored_errors = false
        single_use_object = false
        look_up = true
        look_up_lag = "0s"
        in_flight_max = "5m"
        valid_for = "30m"
        cancel = false
        request_timeout = "30s"
        pending_every = "1h"

        [acme.http]
        charge = "/payments"
        body = { amount = "{amount}", currency = "{currency}", source = "{payment_method}", order = "{invoice}", memo = "invoice {invoice}" }
        decimals = { IDR = 0, ISK = 2 }
        test_url = "https://test.acme.example"
        reference = "/id"
        amount = "/amount"
        currency = "/currency"
        invoice = "/order"
        state = "/status"
        succeeded = ["paid"]
        working = ["processing"]
        declined = ["declined"]
        declined_status = [402]
        decline_code = "/error/code"
        decline_message = "/error/message"
        final_codes = ["stolen"]
        look_up = "/payments?key={idempotency_key}"
        look_up_list = "/data"
    "#;

    const PAID: &str =
        r#"{"id":"p-1","status":"paid","amount":1500,"currency":"eur","order":"inv-1"}"#;

    fn described_by(table: &str) -> KeyedHttp {
        let profile = Profile::named("acme", table).expect("a profile");
        KeyedHttp::new("acme", &profile, |_| ResponseHints::default()).expect("a provider")
    }

    /// The request that charges 15.00 EUR, and its body.
    fn sent(table: &str, invoice: &str, key: &str) -> (HttpRequest, Value) {
        let provider = described_by(table);
        let key = IdempotencyKey::parse(key).expect("a key");
        let context = CallContext {
            charge: &charge(&provider, invoice, "EUR"),
            key: Some(&key),
        };
        let request = provider
            .request(Money(MoneyCall::ChargeByKey), context)
            .expect("it charges");
        let body = serde_json::from_slice(&request.body).expect("JSON");
        (request, body)
    }

    /// What a response proves about the charge of 15.00 EUR for `inv-1`.
    fn read(table: &str, call: ProviderCall<'_>, status: u16, body: &str) -> ProviderAnswer {
        let provider = described_by(table);
        let key = IdempotencyKey::parse("main.1.inv-1").expect("a key");
        let context = CallContext {
            charge: &charge(&provider, "inv-1", "EUR"),
            key: Some(&key),
        };
        provider.interpret(call, context, &HttpResponse::with(status, body))
    }

    fn summary(answer: ProviderAnswer) -> String {
        match answer {
            ProviderAnswer::Charged(charged) => {
                let (amount, currency) = charged.amount.zip(charged.currency).expect("a sum");
                format!("{} {currency}", amount.get())
            }
            ProviderAnswer::ChargedTwice { .. } => "charged twice".to_owned(),
            ProviderAnswer::Processing(_) => "processing".to_owned(),
            ProviderAnswer::Refused(refusal) => format!("{:?}", refusal.retry),
            ProviderAnswer::NothingFound => "not charged".to_owned(),
            ProviderAnswer::Unclear(_) => "nothing".to_owned(),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn the_manual_shows_the_example_profile() {
        let page = include_str!("../../../../../../docs/stripe/internals/providers.md");
        for line in ACME.lines().map(str::trim) {
            assert!(page.contains(line), "{line}");
        }
    }

    #[test]
    fn an_invoice_id_cannot_add_fields_to_the_body() {
        let invoice = r#"a","amount":1,"x":"{idempotency_key}{amount}"#;
        let (request, body) = sent(ACME, invoice, "main.1.inv-1");
        assert_eq!(body["amount"], 1500);
        assert_eq!(body["memo"], format!("invoice {invoice}"));
        assert_eq!(request.headers["idempotency-key"], "main.1.inv-1");
    }

    #[test]
    fn an_idempotency_key_cannot_add_fields_to_the_body() {
        let table = ACME.replace(
            "memo = \"invoice {invoice}\"",
            "key = \"{idempotency_key}\"",
        );
        let key = r#"main.1.a","amount":"1\""#;
        let (_, body) = sent(&table, r"Nº \u0001", key);
        assert_eq!(body["key"], key);
        assert_eq!(body["order"], r"Nº \u0001");
        assert_eq!(body["amount"], 1500);
    }

    #[test]
    fn only_states_and_statuses_of_the_profile_prove_an_outcome() {
        let stolen = r#"{"error":{"code":"stolen","message":"no"}}"#;
        let no_funds = r#"{"error":{"code":"funds","message":"no"}}"#;
        for (status, body, expected) in [
            (201, PAID, "1500 EUR"),
            (201, r#"{"id":"p-1","status":"processing"}"#, "processing"),
            (402, stolen, "Stop"),
            (402, no_funds, "TryLater"),
            (200, r#"{"id":"p-1","status":"new"}"#, "nothing"),
            (200, r#"{"status":"paid"}"#, "nothing"),
            (200, "<html>", "nothing"),
            (400, stolen, "nothing"),
            (500, "{}", "nothing"),
        ] {
            let proven = read(ACME, Money(MoneyCall::ChargeByKey), status, body);
            assert_eq!(summary(proven), expected, "{status} {body}");
        }
    }

    /// What the payment proves as the response to the charge. A look-up that lists it must prove
    /// the same.
    fn proven(table: &str, payment: &str) -> String {
        let proven = read(table, Money(MoneyCall::ChargeByKey), 200, payment);
        let list = format!(r#"{{"data":[{payment}]}}"#);
        assert_eq!(read(table, Safe(SafeCall::FindByKey), 200, &list), proven);
        summary(proven)
    }

    /// The example without the fields that the first release did not have.
    fn released_profile() -> String {
        let added = ["decimals", "test_url", "amount", "currency", "invoice"];
        let is_added = |line: &str| added.iter().any(|name| line.trim().starts_with(name));
        let lines: Vec<_> = ACME.lines().filter(|line| !is_added(line)).collect();
        lines.join("\n")
    }

    #[test]
    fn a_payment_counts_with_its_own_amount_and_only_for_its_own_invoice() {
        for (from, to, with_pointers, without) in [
            ("", "", "1500 EUR", "1500 EUR"),
            ("1500", "700", "700 EUR", "700 EUR"),
            ("1500", "\"700\"", "700 EUR", "700 EUR"),
            ("1500", "0", "nothing", "nothing"),
            ("eur", "USD", "1500 USD", "1500 USD"),
            ("eur", "IDR", "150000 IDR", "1500 IDR"),
            ("inv-1", "inv-2", "nothing", "nothing"),
            ("1500", "\"15.00\"", "nothing", "1500 EUR"),
            ("amount", "sum", "nothing", "1500 EUR"),
            ("order", "note", "nothing", "1500 EUR"),
        ] {
            let payment = PAID.replace(from, to);
            assert_eq!(proven(ACME, &payment), with_pointers, "{payment}");
            assert_eq!(proven(&released_profile(), &payment), without, "{payment}");
        }
    }

    #[test]
    fn a_field_that_the_provider_changes_can_be_left_out() {
        let table = ACME.replace("\"/order\"", "\"\"");
        assert_eq!(proven(&table, &PAID.replace("inv-1", "INV-1")), "1500 EUR");
    }

    #[test]
    fn a_wrapped_payment_with_another_key_proves_nothing() {
        let table = released_profile()
            .replace("order = \"{invoice}\"", "order = \"{idempotency_key}\"")
            .replace("\"/id\"", "\"/payment/id\"")
            .replace("\"/status\"", "\"/payment/status\"");
        for (key, expected) in [("main.1.inv-1", "1500 EUR"), ("main.2.inv-1", "nothing")] {
            let payment = format!(r#"{{"payment":{}}}"#, PAID.replace("inv-1", key));
            assert_eq!(proven(&table, &payment), expected, "{key}");
        }
    }

    #[test]
    fn only_a_readable_look_up_proves_that_nothing_was_charged() {
        let twice = format!(r#"{{"data":[{PAID},{PAID}]}}"#);
        for (status, body, expected) in [
            (200, r#"{"data":[]}"#, "not charged"),
            (200, twice.as_str(), "charged twice"),
            (200, "{}", "nothing"),
            (404, "{}", "nothing"),
            (500, r#"{"data":[]}"#, "nothing"),
        ] {
            let proven = read(ACME, Safe(SafeCall::FindByKey), status, body);
            assert_eq!(summary(proven), expected, "{status} {body}");
        }
    }

    #[test]
    fn only_the_providers_own_404_proves_that_nothing_was_charged() {
        let single = ACME.replace("look_up_list", "# look_up_list");
        let without_errors = single.replace("decline_", "# decline_");
        for (table, body, expected) in [
            (&single, r#"{"error":{"code":"missing"}}"#, "not charged"),
            (&single, r#"{"message":"no route"}"#, "nothing"),
            (&single, "<html>", "nothing"),
            (&single, "", "nothing"),
            (&without_errors, "{}", "not charged"),
            (&without_errors, "<html>", "nothing"),
        ] {
            let proven = read(table, Safe(SafeCall::FindByKey), 404, body);
            assert_eq!(summary(proven), expected, "{body}");
        }
    }
}
