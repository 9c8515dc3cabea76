//! Answers Stripe's libraries: `POST /v1/payment_intents` is a charge call, and some reads go on to
//! Stripe. Refuses all else by name, because billingd could not keep its promise for it.

use std::time::Duration;

use axum::extract::Request;
use axum::http::{HeaderValue, Method, StatusCode};
use axum::response::{IntoResponse, Response};
use billing_gate::{MetadataKey, ReadQuery, amount_from_stripe};
use serde_json::{Value, json};
use tokio::time::timeout;

use super::bodies::{Invoice, Status, json};
use super::guard::body_of;
use super::job_form::{LEAVES_GUARANTEE, charge_call};
use super::problem::Problem;
use crate::api::{Api, ApiError, NextStep, Reason};

const FORWARDED: [&str; 4] = ["customers", "payment_methods", "payment_intents", "charges"];
/// These would make Stripe act for another account.
const REFUSED_HEADERS: [&str; 2] = ["stripe-account", "stripe-context"];
/// For the reads after the charge. They and the charge fit into the server's minute.
const READ_WITHIN: Duration = Duration::from_secs(10);
const REPLAYED: &str = "idempotent-replayed";

/// `admitted`: what the guard has decided.
pub async fn answer(
    api: &Api,
    invoice_key: Option<&MetadataKey>,
    admitted: Result<(), Problem>,
    request: Request,
) -> Response {
    let answered = async {
        admitted?;
        let mut refused = REFUSED_HEADERS.iter();
        if let Some(name) = refused.find(|name| request.headers().contains_key(**name)) {
            let why = format!("billingd does not support the header {name}. {LEAVES_GUARANTEE}");
            return Err(Problem::invalid(why));
        }
        let version = request.headers().get("stripe-version").cloned();
        match (request.method(), request.uri().path()) {
            (&Method::POST, "/v1/payment_intents") if request.uri().query().is_none() => {
                charge(api, invoice_key, request, version).await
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
            (method, path) => Err(unsupported(method, path)),
        }
    };
    answered
        .await
        .unwrap_or_else(|problem| error_response(problem, None))
}

fn unsupported(method: &Method, path: &str) -> Problem {
    let resource = path.split('/').nth(2).unwrap_or_default();
    let takes_no_money = ["customers", "payment_methods", "setup_intents"].contains(&resource);
    let advice = match resource {
        _ if method == Method::GET || takes_no_money => "Send it to Stripe with a second client",
        "charges" | "payment_intents" | "invoices" => LEAVES_GUARANTEE,
        _ => {
            "Send it to Stripe with a second client. Money that it moves is outside billingd's guarantee"
        }
    };
    Problem::invalid(format!(
        "billingd does not support {method} {path}: it charges with POST /v1/payment_intents and confirm=true, and reads {}. {advice}",
        FORWARDED.join(", ")
    ))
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
    invoice_key: Option<&MetadataKey>,
    request: Request,
    version: Option<HeaderValue>,
) -> Result<Response, Problem> {
    let form = body_of(request, "application/x-www-form-urlencoded").await?;
    let (call, expand) = charge_call(&form, invoice_key)?;
    let (asked, currency) = (call.debt.amount.get(), call.debt.currency);
    let charged = match api.charge(call).await {
        Ok(charged) => charged,
        Err(error) => {
            let problem = Problem::of(error, api.now_ms());
            let declined = problem.invoice.as_ref().filter(|_| problem.status == 402);
            let object = declined.and_then(|it| it.payment_intent.clone());
            let intent = read_intent(api, object, "", version).await;
            return Ok(error_response(problem, intent));
        }
    };
    let invoice = Invoice::new(charged.invoice, api.now_ms());
    let (object, statuses) = match invoice.status {
        Status::Paid => (charged.payment, &["succeeded"][..]),
        _ => (
            invoice.payment_intent,
            &["processing", "requires_action", "succeeded"][..],
        ),
    };
    let refuse = |reason, why: &str| Err(Problem::of(ApiError::new(reason, why), api.now_ms()));
    // A job may take every 200 for a success, and a debit may have failed since the last look.
    let intent = read_intent(api, object, &expand, version).await;
    let Some(intent) = intent.filter(|it| statuses.iter().any(|status| it["status"] == *status))
    else {
        let why = "Stripe does not show the payment as succeeded or processing now";
        return refuse(Reason::Unresolved, why);
    };
    // A debit of the remaining 50 is running, and this call asks for all 80.
    let (id, amount) = (&intent["id"], intent["amount"].as_u64().unwrap_or(0));
    if amount_from_stripe(amount, currency.as_str()) != Some(asked) {
        let why = format!("the invoice's payment {id} has the amount {amount}");
        return refuse(Reason::PaymentProcessing, &why);
    }
    let replayed = charged.replayed.then_some([(REPLAYED, "true")]);
    Ok((replayed, json(StatusCode::OK, &intent)).into_response())
}

/// Reads the PaymentIntent in the caller's version of Stripe's API.
async fn read_intent(
    api: &Api,
    id: Option<String>,
    expand: &str,
    version: Option<HeaderValue>,
) -> Option<Value> {
    let id = id?;
    let read = |expand: &str| {
        let mut query = ReadQuery::payment_intent(&id);
        query.path += expand;
        query.version.clone_from(&version);
        api.read_at_provider(query)
    };
    let reads = async {
        match read(expand).await {
            // The money has moved, so a wrong `expand` must not look like a failed charge.
            Ok(refused) if refused.status == StatusCode::BAD_REQUEST => read("").await,
            other => other,
        }
    };
    let found = timeout(READ_WITHIN, reads).await.ok()?.ok()?;
    (found.status == StatusCode::OK).then_some(found.body)
}

/// `intent`: the PaymentIntent of a decline.
fn error_response(problem: Problem, intent: Option<Value>) -> Response {
    let decline = problem.decline_code.as_deref();
    let (status, kind, code) = match (problem.status, problem.code) {
        (402, _) => (StatusCode::PAYMENT_REQUIRED, "card_error", "card_declined"),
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
    error["param"] = json!(problem.param);
    if status == StatusCode::PAYMENT_REQUIRED {
        error["decline_code"] = json!(decline);
        error["retry_at"] = json!(problem.retry_at);
    }
    if let Some(intent) = intent {
        // Stripe's own account of the decline, if the PaymentIntent still shows this one.
        let last = &intent["last_payment_error"];
        if [&last["decline_code"], &last["code"]].contains(&&json!(decline)) {
            for (name, value) in last.as_object().into_iter().flatten() {
                error[name] = value.clone();
            }
        }
        error["payment_intent"] = intent;
    }
    let replayed = problem.replayed == Some(true);
    if replayed || problem.next_step == NextStep::PayNow {
        error["message"] = json!(problem.detail);
    }
    let should_retry = status == StatusCode::SERVICE_UNAVAILABLE;
    let headers = (
        [("stripe-should-retry", should_retry.to_string())],
        replayed.then_some([(REPLAYED, "true")]),
        problem.request_id.map(|id| [("request-id", id)]),
    );
    (headers, json(status, &json!({ "error": error }))).into_response()
}
