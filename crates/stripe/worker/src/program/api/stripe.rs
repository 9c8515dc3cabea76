//! Answers Stripe's libraries. `POST /v1/payment_intents` becomes a charge call, and some reads are
//! forwarded to Stripe. Every other request is refused, because billingd could not make sure that
//! it charges only once.

use std::time::Duration;

use axum::extract::Request;
use axum::http::{HeaderValue, Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use billing_gate::{MetadataKey, ReadQuery};
use serde_json::{Value, json};
use tokio::time::timeout;

use super::bodies::json;
use super::guard::{Caller, RouteRole};
use super::payment_intent_form::{LEAVES_GUARANTEE, charge_call};
use super::problem::{Problem, ProblemKind};
use super::request_body::read_body;
use crate::api::{AnswerForm, Api, ApiError, CallerAdvice, Reason};

/// The role for all of these requests. It is needed for reads too, because Stripe's objects have
/// more personal data than the ledger.
const ROLE: RouteRole = RouteRole::Application;
/// The resources whose reads the worker forwards to Stripe.
const FORWARDED: [&str; 4] = ["customers", "payment_methods", "payment_intents", "charges"];
/// Headers that would make Stripe act for another account.
const REFUSED_HEADERS: [&str; 2] = ["stripe-account", "stripe-context"];
/// The time-out of the reads after a charge. With the charge, they fit into the minute that the
/// server allows a request.
const READ_WITHIN: Duration = Duration::from_secs(10);
const REPLAYED: &str = "idempotent-replayed";

/// Whether the request is one of Stripe's API, and not of the JSON API. Both have `/v1/invoices`
/// and `/v1/events`, so for those paths the header of Stripe's libraries decides. That header, or
/// any other path under `/v1/`, means Stripe's API.
pub fn is_for_stripe(request: &Request) -> bool {
    let resource = request
        .uri()
        .path()
        .strip_prefix("/v1/")
        .and_then(|rest| rest.split('/').next());
    request.headers().contains_key("x-stripe-client-user-agent")
        || resource.is_some_and(|resource| !matches!(resource, "invoices" | "events"))
}

/// Checks the caller's role, and answers a request of Stripe's API. Every error has Stripe's
/// format, also the one in `caller`. `invoice_key` is the value of `--invoice-metadata-key`.
///
/// It charges for `POST /v1/payment_intents`, and forwards reads of the resources in `FORWARDED`.
/// It refuses all other requests, and any that would act for another account.
pub async fn answer(
    api: &Api,
    invoice_key: Option<&MetadataKey>,
    caller: Result<Caller, Problem>,
    request: Request,
) -> Response {
    let answered = async {
        caller?.check_role(ROLE)?;
        let refused = REFUSED_HEADERS
            .into_iter()
            .find(|name| request.headers().contains_key(*name));
        if let Some(name) = refused {
            let why = format!("billingd does not support the header {name}. {LEAVES_GUARANTEE}");
            return Err(Problem::invalid(why));
        }
        let version = request.headers().get("stripe-version").cloned();
        match (request.method(), request.uri().path()) {
            (&Method::POST, "/v1/payment_intents") if request.uri().query().is_none() => {
                charge(api, invoice_key, request, version).await
            }
            (&Method::GET, path) if is_forwarded(path) => {
                let uri = request.uri().clone();
                check_is_narrow(&uri, invoice_key)?;
                forward(api, &uri, version).await
            }
            (method, path) => Err(unsupported(method, path)),
        }
    };
    answered
        .await
        .unwrap_or_else(|problem| error_response(problem, None))
}

/// Refuses a request, and says whether the caller can safely send it to Stripe instead.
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

/// Whether the worker forwards a read of this path. It accepts only plain ids, because a segment
/// such as `..` would lead to another resource.
fn is_forwarded(path: &str) -> bool {
    let segments: Vec<_> = path.split('/').collect();
    let is_id = |id: &str| {
        !id.is_empty()
            && id
                .bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte))
    };
    match segments[..] {
        ["", "v1", resource] => FORWARDED.contains(&resource),
        ["", "v1", resource, id] => FORWARDED.contains(&resource) && is_id(id),
        ["", "v1", "customers", id, "payment_methods"] => is_id(id),
        ["", "v1", "customers", id, "payment_methods", method] => is_id(id) && is_id(method),
        _ => false,
    }
}

/// Fails for a list or a search that names no customer, payment or invoice. It would show the
/// application every customer of the Stripe account, with their addresses.
fn check_is_narrow(uri: &Uri, invoice_key: Option<&MetadataKey>) -> Result<(), Problem> {
    let query = uri.query().unwrap_or_default();
    // Stripe may take any value of a repeated parameter.
    let has = |wanted: &str, is_narrow: &dyn Fn(&str) -> bool| {
        let values: Vec<_> = form_urlencoded::parse(query.as_bytes())
            .filter_map(|(name, value)| (name == wanted).then_some(value))
            .collect();
        !values.is_empty() && values.iter().all(|value| is_narrow(value))
    };
    let names = |name| has(name, &|value| !value.trim().is_empty());
    let segments: Vec<_> = uri.path().split('/').skip(2).collect();
    let is_narrow = match segments[..] {
        ["customers"] => names("email"),
        ["charges"] => names("customer") || names("payment_intent"),
        [_] => names("customer"),
        [_, "search"] => has("query", &|search| is_narrow_search(search, invoice_key)),
        _ => true,
    };
    if is_narrow {
        return Ok(());
    }
    Err(Problem::invalid(
        "billingd forwards a list only with `customer`, `payment_intent` or `email`, and a search \
         only if it begins with a customer, an email address or the invoice's id, and has no OR. \
         Send this read to Stripe with a second client",
    ))
}

/// Whether the first clause of the search selects one customer or invoice, and no other clause can
/// add results.
fn is_narrow_search(search: &str, invoice_key: Option<&MetadataKey>) -> bool {
    let search = search.trim_start().replace('"', "'");
    let Some((field, value)) = search.split_once(":'") else {
        return false;
    };
    let key = field
        .strip_prefix("metadata['")
        .and_then(|rest| rest.strip_suffix("']"));
    let names_invoice = key.is_some_and(|key| {
        key == "invoice_id" || invoice_key.is_some_and(|own| own.as_str() == key)
    });
    let has_or = search
        .split(|letter: char| letter.is_whitespace() || letter == '\'')
        .any(|word| word.eq_ignore_ascii_case("or"));
    (names_invoice || matches!(field, "customer" | "email")) && !value.starts_with('\'') && !has_or
}

/// Forwards a read to Stripe, and answers in the caller's version of Stripe's API.
async fn forward(api: &Api, uri: &Uri, version: Option<HeaderValue>) -> Result<Response, Problem> {
    let mut form = AnswerForm {
        version,
        expand: Vec::new(),
    };
    let mut others = Vec::new();
    for pair in uri.query().unwrap_or_default().split('&') {
        match form_urlencoded::parse(pair.as_bytes()).next() {
            Some((name, path)) if name.starts_with("expand[") => form.expand.push(path.into()),
            Some(_) => others.push(pair),
            None => {}
        }
    }
    let mut path = uri.path().to_owned();
    if !others.is_empty() {
        path += &format!("?{}", others.join("&"));
    }
    let read = api
        .read_for_job(ReadQuery::new(path), form)
        .await
        .map_err(|error| Problem::of(error, api.now_ms()))?;
    Ok(json(read.status, &read.body))
}

/// Makes the charge call of a `POST /v1/payment_intents`, and answers with the PaymentIntent as
/// Stripe shows it now.
async fn charge(
    api: &Api,
    invoice_key: Option<&MetadataKey>,
    request: Request,
    version: Option<HeaderValue>,
) -> Result<Response, Problem> {
    let form = read_body(request, "application/x-www-form-urlencoded").await?;
    let (call, expand) = charge_call(&form, invoice_key)?;
    let charged = match api.charge(call.clone()).await {
        Ok(charged) => charged,
        Err(error) => {
            let problem = Problem::of(error, api.now_ms());
            let intent = declined_intent(api, &problem, version).await;
            return Ok(error_response(problem, intent));
        }
    };
    let replayed = charged.replayed.then_some([(REPLAYED, "true")]);
    let payment = api.payment_for_job(call, charged, AnswerForm { version, expand });
    let too_late = |_| {
        ApiError::new(
            Reason::Unresolved,
            "Stripe has not shown the payment in time",
        )
    };
    let intent = timeout(READ_WITHIN, payment)
        .await
        .map_err(too_late)
        .flatten()
        .map_err(|error| Problem::of(error, api.now_ms()))?;
    Ok((replayed, json(StatusCode::OK, &intent)).into_response())
}

/// Reads the PaymentIntent of a decline in the caller's version of Stripe's API. Returns `None` for
/// any other problem, or if Stripe does not return it in time.
async fn declined_intent(
    api: &Api,
    problem: &Problem,
    version: Option<HeaderValue>,
) -> Option<Value> {
    if problem.kind != ProblemKind::Call(Reason::Declined) {
        return None;
    }
    let id = problem.invoice.as_ref()?.payment_intent.as_ref()?;
    let read = api.read_at_provider(ReadQuery::payment_intent(id).in_version(version));
    let found = timeout(READ_WITHIN, read).await.ok()?.ok()?;
    (found.status == StatusCode::OK).then_some(found.body)
}

/// Returns the problem as an error of Stripe's API. `intent` is the PaymentIntent of a decline.
fn error_response(problem: Problem, intent: Option<Value>) -> Response {
    let decline = problem.decline_code.as_deref();
    let code = problem.code;
    let (status, kind, code) = match problem.kind {
        ProblemKind::Call(Reason::Declined) => {
            (StatusCode::PAYMENT_REQUIRED, "card_error", "card_declined")
        }
        ProblemKind::Call(Reason::Unresolved | Reason::Unavailable) => {
            (StatusCode::SERVICE_UNAVAILABLE, "api_error", code)
        }
        ProblemKind::Unauthorized => (StatusCode::UNAUTHORIZED, "invalid_request_error", code),
        ProblemKind::Forbidden => (StatusCode::FORBIDDEN, "invalid_request_error", code),
        // The rest gets status 400, also a conflict: Stripe's libraries would retry after a 409.
        ProblemKind::Call(Reason::InvoiceDiffers) => {
            (StatusCode::BAD_REQUEST, "idempotency_error", code)
        }
        _ => (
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
        // Copies Stripe's own description of the decline, if the PaymentIntent still shows this
        // one.
        let last = &intent["last_payment_error"];
        if [&last["decline_code"], &last["code"]].contains(&&json!(decline)) {
            for (name, value) in last.as_object().into_iter().flatten() {
                error[name] = value.clone();
            }
        }
        error["payment_intent"] = intent;
    }
    let replayed = problem.replayed == Some(true);
    if replayed || problem.next_step == CallerAdvice::PayNow {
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

#[test]
fn only_a_read_about_one_customer_payment_or_invoice_is_forwarded() -> anyhow::Result<()> {
    let key: MetadataKey = "order_id".parse().map_err(anyhow::Error::msg)?;
    for (read, is_forwarded) in [
        ("payment_intents/pi_1", true),
        ("customers/cus_1/payment_methods", true),
        ("payment_intents?limit=1&customer=cus_1", true),
        ("charges?payment_intent=pi_1", true),
        ("customers?email=ana@example.com", true),
        ("charges/search?query=customer:'cus_1'+AND+amount:80", true),
        (
            "payment_intents/search?query=metadata[%22order_id%22]:%2217%22",
            true,
        ),
        ("payment_intents", false),
        ("payment_methods?type=card", false),
        ("customers?customer=cus_1", false),
        ("charges?customer=", false),
        ("charges?customer=cus_1&customer=", false),
        ("charges/search?query=amount:80", false),
        ("charges/search?query=-customer:'cus_1'", false),
        ("charges/search?query=customer:'cus_1'+OR+amount:80", false),
        ("payment_intents/search?query=metadata['shop']:'tea'", false),
    ] {
        let checked = check_is_narrow(&format!("/v1/{read}").parse()?, Some(&key));
        assert_eq!(checked.is_ok(), is_forwarded, "{read}");
    }
    Ok(())
}
