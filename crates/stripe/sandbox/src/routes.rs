//! The axum router: maps methods and paths to operations, and reads requests.

use std::convert::Infallible;
use std::sync::{Arc, LazyLock};

use axum::extract::{FromRequest, FromRequestParts, Path, Request, State};
use axum::handler::Handler;
use axum::response::Response;
use axum::routing::{MethodFilter, get, on, post};
use axum::{Extension, RequestPartsExt, Router};
use bytes::Bytes;
use futures::FutureExt;
use http::Method;
use http::request::Parts;
use serde_json::json;
use tower::ServiceExt;

use crate::error::ApiError;
use crate::form::Params;
use crate::json_front;
use crate::limits::BODY_BYTES_MAX;
use crate::operations::{self as op, Call, Operation};
use crate::request::ReceivedRequest;
use crate::service::{IDEMPOTENCY_KEY, Service, plain_response};

/// The response to GET /.
const API_SUMMARY: &[&str] = &[
    "POST /v1/customers                         payment_method or source, invoice_settings[default_payment_method], metadata[...]",
    "GET  /v1/customers/{id}                    expand[]=invoice_settings.default_payment_method",
    "POST /v1/customers/{id}                    as on creation, without payment_method and source",
    "DELETE /v1/customers/{id}",
    "POST /v1/payment_methods                   type=card&card[number]=..., or card[token]=tok_visa",
    "GET  /v1/payment_methods/{id}",
    "GET  /v1/payment_methods                   customer, type, limit, starting_after",
    "GET  /v1/customers/{id}/payment_methods    type, limit, starting_after",
    "POST /v1/payment_methods/{id}/attach       customer=cus_...",
    "POST /v1/payment_methods/{id}/detach",
    "POST /v1/payment_intents                   amount, currency, customer, payment_method, confirm, metadata[...], description,",
    "                                           receipt_email, statement_descriptor_suffix, payment_method_types[]",
    "GET  /v1/payment_intents/{id}",
    "POST /v1/payment_intents/{id}              description, metadata[...]: clears last_payment_error",
    "POST /v1/payment_intents/{id}/capture      after capture_method=manual",
    "POST /v1/payment_intents/{id}/confirm      payment_method, off_session, receipt_email, payment_method_types[]",
    "                                           as the customer's browser: the key pk_test_..., and client_secret",
    "POST /v1/payment_intents/{id}/cancel       cancellation_reason",
    "GET  /v1/payment_intents                   customer, created[gte], limit, starting_after, expand[]=data.latest_charge",
    "GET  /v1/payment_intents/search            query=metadata['invoice_id']:'inv-1' AND status:'succeeded'",
    "POST /v1/charges                           amount, currency, source, customer, metadata[...]: charged at once",
    "GET  /v1/charges                           customer, payment_intent, created[gte], limit, starting_after",
    "GET  /v1/charges/{id}",
    "GET  /v1/charges/search                    query=metadata['idempotency_key']:'main.1.inv-1'",
    "POST /v1/refunds                           payment_intent or charge, amount",
    "GET  /v1/refunds, GET /v1/disputes         payment_intent or charge, created[gte], limit, starting_after",
    "GET  /v1/refunds/{id}, GET /v1/disputes/{id}",
    "POST /json/payments                        the same charges as JSON: amount, currency, source, invoice",
    "GET  /json/payments                        key=main.1.inv-1: what was charged under that Idempotency-Key",
    "GET  /_config/books                        the books, per invoice and in total",
    "GET  /_config/requests                     how many requests the rate limits have admitted and refused",
    "POST /_config/customers                    id=cus_7 and what POST /v1/customers takes: an id of your choice",
    "POST /_config/payment_methods              id=pm_7: a card with an id of your choice",
    "POST /_config/payment_methods/{id}         like=pm_card_chargeDeclinedExpiredCard: it behaves like that test method from now on",
    "GET  /_config/faults, POST /_config/faults what goes wrong, while running: lose_reply_every=3&delay_ms=20..200",
    "                                           refuse_all=401|403|429|lock|0, refuse_search=400, retry_after_s=30, rate=25: nothing is executed",
    "POST /_config/forget_keys                  every idempotency key is forgotten, as after its retention",
    "POST /_config/forget_objects               PaymentIntents and charges are gone, as in another account; the books stay",
    "POST /_config/authenticate/{intent}        outcome=success|failure: the customer acts",
    "POST /_config/end_debit/{intent}           outcome=success|failure: the bank decides a debit of pm_usBankAccount_processing",
    "POST /_config/transfer/{intent}            amount: money arrives for a payment with pm_sandbox_bankTransfer",
    "POST /_config/return/{charge or intent}    the bank takes a payment back: a lost dispute. amount, reinstated (the part that comes back), reason=insufficient_funds, status=needs_response|under_review|won, or an inquiry's warning_needs_response|warning_under_review|warning_closed",
    "POST /_config/fail_refund/{refund}         the customer's bank does not accept a refund",
    "/_config/v1/...                            any request above, without a key or faults: the shop or the dashboard acts",
    "                                           at=UNIX_SECONDS dates what a POST under /_config/ creates",
    "GET  /_config/objects                      all PaymentIntents, charges, refunds and disputes",
    "POST /_config/events                       the webhook events since the last such request, unsigned",
];

const DELETE: MethodFilter = MethodFilter::DELETE;
const GET: MethodFilter = MethodFilter::GET;
const POST: MethodFilter = MethodFilter::POST;

const OPERATIONS: &[(MethodFilter, &str, Operation)] = &[
    (POST, "/v1/customers", op::create_customer),
    (GET, "/v1/customers/{id}", op::get_customer),
    (POST, "/v1/customers/{id}", op::update_customer),
    (DELETE, "/v1/customers/{id}", op::delete_customer),
    (
        GET,
        "/v1/customers/{id}/payment_methods",
        op::list_customer_methods,
    ),
    (POST, "/v1/payment_methods", op::create_method),
    (GET, "/v1/payment_methods", op::list_methods),
    (GET, "/v1/payment_methods/{id}", op::get_method),
    (POST, "/v1/payment_methods/{id}/attach", op::attach_method),
    (POST, "/v1/payment_methods/{id}/detach", op::detach_method),
    (POST, "/v1/payment_intents", op::create_intent),
    (GET, "/v1/payment_intents", op::list_intents),
    (GET, "/v1/payment_intents/search", op::search_intents),
    (GET, "/v1/payment_intents/{id}", op::get_intent),
    (POST, "/v1/payment_intents/{id}", op::update_intent),
    (POST, "/v1/payment_intents/{id}/capture", op::capture_intent),
    (POST, "/v1/payment_intents/{id}/confirm", op::confirm_intent),
    (POST, "/v1/payment_intents/{id}/cancel", op::cancel_intent),
    (POST, "/v1/charges", op::charge_directly),
    (GET, "/v1/charges", op::list_charges),
    (GET, "/v1/charges/search", op::search_charges),
    (GET, "/v1/charges/{id}", op::get_charge),
    (GET, "/v1/disputes", op::list_disputes),
    (GET, "/v1/disputes/{id}", op::get_dispute),
    (POST, "/v1/refunds", op::refund),
    (GET, "/v1/refunds", op::list_refunds),
    (GET, "/v1/refunds/{id}", op::get_refund),
    (GET, "/_config/objects", op::objects),
    (POST, "/_config/fail_refund/{id}", op::fail_refund),
    (GET, "/_config/books", op::books),
    (POST, "/_config/customers", op::import_customer),
    (POST, "/_config/payment_methods", op::import_method),
    (POST, "/_config/payment_methods/{id}", op::change_method),
    (POST, "/_config/forget_objects", op::forget_objects),
    (POST, "/_config/authenticate/{id}", op::authenticate),
    (POST, "/_config/end_debit/{id}", op::end_debit),
    (POST, "/_config/transfer/{id}", op::receive_transfer),
    (POST, "/_config/return/{id}", op::return_charge),
    (POST, "/_config/events", op::take_events),
];

type SharedService = State<Arc<Service>>;

/// All routes. The handlers under `/_config/` await nothing but the body, because
/// `SandboxHandle::configure` polls them only once.
pub fn router(service: Arc<Service>) -> Router {
    let summary = || async { plain_response(&Ok(json!({ "speaks": API_SUMMARY }))) };
    operation_routes(execute)
        .route("/", get(summary))
        .route("/json/payments", get(find_payments).post(create_payment))
        .route("/_config/faults", get(show_faults).post(change_faults))
        .route("/_config/requests", get(count_requests))
        .route("/_config/forget_keys", post(forget_keys))
        .fallback(execute)
        .method_not_allowed_fallback(execute)
        .with_state(service)
}

/// Routes every operation to `handler`, which extracts it as a `Call`. A path may end with a slash.
/// Each operation of the API also has a path under `/_config/`.
fn operation_routes<T: 'static, S: Clone + Send + Sync + 'static>(
    handler: impl Handler<T, S>,
) -> Router<S> {
    let mut router = Router::new();
    for &(method, path, operation) in OPERATIONS {
        let route = on(method, handler.clone()).route_layer(Extension(operation));
        if path.starts_with("/v1/") {
            router = router.route(&format!("/_config{path}"), route.clone());
        }
        router = router
            .route(&format!("{path}/"), route.clone())
            .route(path, route);
    }
    router
}

/// Returns the operation and the id for a method and a path, without executing anything. `None`: no
/// operation has this route.
pub fn route(method: Method, path: &[u8]) -> Option<Call> {
    static ROUTER: LazyLock<Router> =
        LazyLock::new(|| operation_routes(|call: Call| async { Extension(call) }).with_state(()));
    let request = Request::builder()
        .method(method)
        .uri(path)
        .body(axum::body::Body::empty())
        .ok()?;
    // Routing awaits nothing.
    let Ok(mut response) = ROUTER.clone().oneshot(request).now_or_never()?;
    response.extensions_mut().remove()
}

async fn execute(State(service): SharedService, request: ReceivedRequest) -> Response {
    if request.path.starts_with("/v1/") {
        service.serve_detached(request).await
    } else {
        plain_response(&service.execute_for_operator(&request))
    }
}

async fn create_payment(State(service): SharedService, mut request: ReceivedRequest) -> Response {
    let key = request
        .headers
        .get(IDEMPOTENCY_KEY)
        .and_then(|value| value.to_str().ok());
    let form = json_front::charge_form(key, &request.body);
    request.headers.remove(http::header::CONTENT_TYPE);
    // Both APIs share their idempotency keys, and a key is bound to its first path.
    request.path = "/v1/charges".to_owned();
    request.call.operation = Ok(op::charge_directly);
    request.call.request = "POST /v1/charges".to_owned();
    let body = form.map(Bytes::from);
    serve_json(
        service,
        body.map(|body| ReceivedRequest { body, ..request }),
    )
    .await
}

async fn find_payments(State(service): SharedService, mut request: ReceivedRequest) -> Response {
    request.call.operation = Ok(op::search_charges);
    let query = json_front::search_query(&request.query);
    serve_json(
        service,
        query.map(|query| ReceivedRequest { query, ..request }),
    )
    .await
}

/// Serves a translated request of the JSON API, and translates the response back.
async fn serve_json(service: Arc<Service>, request: Result<ReceivedRequest, ApiError>) -> Response {
    let response = match request {
        Ok(request) => service.serve_detached(request).await,
        Err(error) => plain_response(&Err(error)),
    };
    let (parts, body) = response.into_parts();
    // The body is in memory, so reading it cannot fail.
    let body = axum::body::to_bytes(body, usize::MAX).await;
    let body = json_front::translate_response(body.unwrap_or_default());
    Response::from_parts(parts, body.into())
}

async fn show_faults(State(service): SharedService) -> Response {
    plain_response(&Ok(op::faults_json(&service.state().faults)))
}

async fn change_faults(State(service): SharedService, request: ReceivedRequest) -> Response {
    let faults = &mut service.state().faults;
    let changed = Params::parse(&request.body).and_then(|params| op::change_faults(faults, params));
    plain_response(&changed.map(|()| op::faults_json(faults)))
}

async fn count_requests(State(service): SharedService) -> Response {
    plain_response(&Ok(service.state().rate.counts()))
}

async fn forget_keys(State(service): SharedService) -> Response {
    let forgotten = service.state().keys.forget_all();
    plain_response(&Ok(json!({ "forgotten": forgotten })))
}

impl<S: Sync> FromRequestParts<S> for Call {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Call, Infallible> {
        let id = parts.extract::<Path<String>>().await;
        let no_route = || ApiError::no_route(parts.method.as_str(), parts.uri.path());
        Ok(Call {
            operation: parts.extensions.get().copied().ok_or_else(no_route),
            id: id.map(|Path(id)| id).unwrap_or_default(),
            request: format!("{} {}", parts.method, parts.uri.path()),
        })
    }
}

impl<S: Sync> FromRequest<S> for ReceivedRequest {
    type Rejection = Response;

    async fn from_request(request: Request, _: &S) -> Result<ReceivedRequest, Response> {
        let (mut parts, body) = request.into_parts();
        let Ok(call) = parts.extract::<Call>().await;
        let body = axum::body::to_bytes(body, BODY_BYTES_MAX).await;
        Ok(ReceivedRequest {
            call,
            method: parts.method,
            path: parts.uri.path().to_owned(),
            query: parts.uri.query().unwrap_or_default().to_owned(),
            headers: parts.headers,
            body: body.map_err(|_| plain_response(&Err(ApiError::too_large())))?,
        })
    }
}
