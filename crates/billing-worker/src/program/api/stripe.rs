//! Answers Stripe's libraries: `POST /v1/payment_intents` is a charge call, and some reads go on to
//! Stripe. Refuses all else by name, because billingd could not keep its promise for it.

use std::time::Duration;

use axum::extract::Request;
use axum::http::{HeaderValue, Method, StatusCode};
use axum::response::Response;
use billing_core::{AmountMinor, Currency, CustomerId, InvoiceId, MethodId};
use billing_gate::{ReadQuery, amount_from_stripe};
use serde_json::{Value, json};
use tokio::time::timeout;

use super::bodies::{Invoice, Status, json};
use super::guard::body_of;
use super::problem::Problem;
use crate::api::{Api, ApiError, ChargeCall, Reason};

const FORWARDED: [&str; 4] = ["customers", "payment_methods", "payment_intents", "charges"];
/// These would make Stripe act for another account.
const REFUSED_HEADERS: [&str; 2] = ["stripe-account", "stripe-context"];
/// For each read after the charge. Two of them and the charge fit into the server's minute.
const READ_WITHIN: Duration = Duration::from_secs(10);
const INVOICE_ID: &str = "metadata[invoice_id]";

/// An error, and what Stripe's form of it has beyond a [`Problem`].
struct Refusal {
    problem: Problem,
    /// Such as `param` and `payment_intent`.
    more: Box<Value>,
}

impl<T: Into<Problem>> From<T> for Refusal {
    fn from(problem: T) -> Refusal {
        Refusal {
            problem: problem.into(),
            more: Box::new(json!({})),
        }
    }
}

fn bad_param(name: &str, why: impl Into<String>) -> Refusal {
    Refusal {
        problem: Problem::invalid(why),
        more: Box::new(json!({ "param": name })),
    }
}

/// `admitted`: what the guard has decided.
pub async fn answer(api: &Api, admitted: Result<(), Problem>, request: Request) -> Response {
    let answered = async {
        admitted?;
        let mut refused = REFUSED_HEADERS.iter();
        if let Some(name) = refused.find(|name| request.headers().contains_key(**name)) {
            return Err(
                Problem::invalid(format!("billingd does not support the header {name}")).into(),
            );
        }
        let version = request.headers().get("stripe-version").cloned();
        match (request.method(), request.uri().path()) {
            (&Method::POST, "/v1/payment_intents") if request.uri().query().is_none() => {
                charge(api, request, version).await
            }
            (&Method::GET, path) if is_forwarded(path) => {
                let path = request
                    .uri()
                    .path_and_query()
                    .map_or(path, |it| it.as_str());
                let mut query = ReadQuery::new(path.to_owned());
                query.version = version;
                let read = api.read_at_provider(query).await;
                let read = read.map_err(|error| Problem::of(error, api.now_ms()))?;
                Ok(json(read.status, &read.body))
            }
            (method, path) => Err(Refusal::from(Problem::invalid(format!(
                "billingd does not support {method} {path}: send it to Stripe with a second client. billingd charges with POST /v1/payment_intents, and reads {}",
                FORWARDED.join(", ")
            )))),
        }
    };

    answered.await.unwrap_or_else(error_response)
}

/// No segment may lead to another resource, as `..` would.
fn is_forwarded(path: &str) -> bool {
    let segments: Vec<_> = path.split('/').collect();
    let is_id = |id: &str| {
        !id.is_empty()
            && id
                .bytes()
                .all(|it| it.is_ascii_alphanumeric() || b"_-".contains(&it))
    };
    match segments[..] {
        ["", "v1", resource] => FORWARDED.contains(&resource),
        ["", "v1", resource, id] => FORWARDED.contains(&resource) && is_id(id),
        ["", "v1", "customers", id, "payment_methods"] => is_id(id),
        ["", "v1", "customers", id, "payment_methods", method] => is_id(id) && is_id(method),
        _ => false,
    }
}

async fn charge(
    api: &Api,
    request: Request,
    version: Option<HeaderValue>,
) -> Result<Response, Refusal> {
    let form = body_of(request, "application/x-www-form-urlencoded").await?;
    let (call, expand) = charge_call(&form)?;
    let read = async |id: &str, expand: &str| {
        let mut query = ReadQuery::payment_intent(id);
        query.path += expand;
        query.version.clone_from(&version);
        let read = timeout(READ_WITHIN, api.read_at_provider(query)).await;
        read.ok()?.ok()
    };
    let charged = match api.charge(call).await {
        Ok(charged) => charged,
        Err(error) => {
            let problem = Problem::of(error, api.now_ms());
            let object = problem
                .invoice
                .as_ref()
                .and_then(|it| it.payment_intent.as_ref());
            let intent = match object.filter(|_| problem.code == "declined") {
                Some(object) => {
                    let read = read(object, "").await;
                    read.filter(|it| it.status == StatusCode::OK)
                        .map(|it| it.body)
                }
                None => None,
            };
            return Err(with_decline(problem, intent));
        }
    };
    let invoice = Invoice::new(charged.invoice, api.now_ms());
    let (object, statuses) = match invoice.status {
        Status::Paid => (
            invoice
                .payment
                .filter(|id| is_intent(&invoice.balance.entries, id)),
            &["succeeded"][..],
        ),
        _ => (
            invoice.payment_intent,
            &["processing", "requires_action", "succeeded"][..],
        ),
    };
    let unresolved = || {
        let why = "Stripe does not show the payment as succeeded or processing now";
        Problem::of(ApiError::new(Reason::Unresolved, why), api.now_ms())
    };
    let Some(object) = object else {
        if invoice.status != Status::Paid {
            return Err(unresolved().into());
        }
        let why = "the invoice was paid another way, so there is no PaymentIntent to show";
        return Err(Problem::of(ApiError::new(Reason::AlreadyPaid, why), api.now_ms()).into());
    };
    // The money has moved, so a wrong `expand` must not look like a failed charge.
    let mut intent = read(&object, &expand).await;
    if intent
        .as_ref()
        .is_some_and(|it| it.status == StatusCode::BAD_REQUEST)
    {
        intent = read(&object, "").await;
    }
    // A job may take every 200 for a success, and a debit may have failed since the last look.
    let intent = intent.filter(|it| statuses.iter().any(|status| it.body["status"] == *status));
    let intent = intent.ok_or_else(unresolved)?;
    let mut response = json(StatusCode::OK, &intent.body);
    if charged.replayed {
        response
            .headers_mut()
            .insert("idempotent-replayed", HeaderValue::from_static("true"));
    }
    Ok(response)
}

fn is_intent(entries: &[super::bodies::Entry], id: &str) -> bool {
    id.starts_with("pi_") && entries.iter().any(|it| it.id == id && it.kind == "payment")
}

/// Also returns the query for the `expand` parameters.
fn charge_call(form: &[u8]) -> Result<(ChargeCall, String), Refusal> {
    let mut pairs: Vec<_> = form_urlencoded::parse(form).into_owned().collect();
    let mut take = |name: &str| {
        let at = pairs.iter().position(|(other, _)| other == name)?;
        Some(pairs.remove(at).1).filter(|value| !value.is_empty())
    };
    let mut need = |name: &str| {
        let why = format!(
            "billingd needs {name}: it charges a saved payment method once for each {INVOICE_ID}, with confirm=true and off_session=true"
        );
        take(name).ok_or_else(|| bad_param(name, why))
    };
    // Python's library used to send `True`.
    for (name, allowed) in [
        ("confirm", &["true"][..]),
        ("off_session", &["true", "recurring", "one_off"]),
    ] {
        if !allowed.contains(&&*need(name)?.to_ascii_lowercase()) {
            return Err(bad_param(name, format!("billingd needs {name}=true")));
        }
    }
    let currency = Currency::new(&need("currency")?.to_ascii_uppercase())?;
    let amount = need("amount")?.parse().ok();
    let amount = amount.and_then(|amount| amount_from_stripe(amount, currency.as_str()));
    let amount = amount.and_then(|minor| AmountMinor::new(minor).ok());
    let amount =
        amount.ok_or_else(|| bad_param("amount", format!("amount is no amount in {currency}")))?;
    let (invoice, customer) = (need(INVOICE_ID)?, need("customer")?);
    let mut call = ChargeCall::new(
        InvoiceId::new(&invoice)?,
        CustomerId::new(&customer)?,
        amount,
        currency,
    );
    call.method = take("payment_method")
        .as_deref()
        .map(MethodId::new)
        .transpose()?;
    call.caller_retries = true;
    let mut expand = form_urlencoded::Serializer::new(String::new());
    for (name, value) in &pairs {
        let key = name
            .strip_prefix("metadata[")
            .and_then(|key| key.strip_suffix(']'));
        let set = match (name.as_str(), key) {
            (_, Some(key)) => call.set_metadata(key, value),
            // The gate sets these itself, and a payment without the customer has no redirect.
            (
                "automatic_payment_methods[enabled]" | "automatic_payment_methods[allow_redirects]",
                _,
            ) => Ok(()),
            _ if name.starts_with("expand[") => {
                expand.append_pair("expand[]", value);
                Ok(())
            }
            _ => call.details.set(name, value),
        };
        set.map_err(|bad| bad_param(name, bad.to_string()))?;
    }
    let expand = Some(expand.finish()).filter(|query| !query.is_empty());
    Ok((
        call,
        expand.map(|query| format!("?{query}")).unwrap_or_default(),
    ))
}

/// Adds Stripe's own account of a decline, if the PaymentIntent still shows this one.
fn with_decline(problem: Problem, intent: Option<Value>) -> Refusal {
    let mut more = json!({});
    if let Some(intent) = intent {
        let last = &intent["last_payment_error"];
        let is_same = |field| {
            last[field]
                .as_str()
                .is_some_and(|it| Some(it) == problem.decline_code.as_deref())
        };
        if is_same("decline_code") || is_same("code") {
            more = last.clone();
        }
        more["payment_intent"] = intent;
    }
    let more = Box::new(more);
    Refusal { problem, more }
}

fn error_response(Refusal { problem, more }: Refusal) -> Response {
    let decline = problem.decline_code.as_deref();
    // An amount that Stripe cannot charge counts as a decline in the ledger, but is no card error.
    let is_by_bank =
        more.get("type").is_some() || !decline.is_some_and(|code| code.contains("amount"));
    let (status, kind, code) = match (problem.status, problem.code) {
        (402, _) if is_by_bank => (StatusCode::PAYMENT_REQUIRED, "card_error", "card_declined"),
        (503, code) => (StatusCode::SERVICE_UNAVAILABLE, "api_error", code),
        (401, code) => (StatusCode::UNAUTHORIZED, "invalid_request_error", code),
        (403, code) => (StatusCode::FORBIDDEN, "invalid_request_error", code),
        // Stripe's libraries would repeat a 409.
        (_, code @ "invoice_differs") => (StatusCode::BAD_REQUEST, "idempotency_error", code),
        (_, code) => (
            StatusCode::BAD_REQUEST,
            "invalid_request_error",
            decline.unwrap_or(code),
        ),
    };
    let mut error = json!({ "type": kind, "code": code, "message": problem.detail });
    error["next_step"] = json!(problem.next_step);
    if status == StatusCode::PAYMENT_REQUIRED {
        error["decline_code"] = json!(decline);
    }
    for (name, value) in more.as_object().into_iter().flatten() {
        error[name] = value.clone();
    }
    let mut response = json(status, &json!({ "error": error }));
    let retry = if status == StatusCode::SERVICE_UNAVAILABLE {
        "true"
    } else {
        "false"
    };
    response
        .headers_mut()
        .insert("stripe-should-retry", HeaderValue::from_static(retry));
    response
}
