//! The routes of the JSON API, and its OpenAPI file. The doc comments of the handlers are text of
//! that file.

use std::time::Duration;

use axum::Router;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, RawQuery, Request, State};
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::Response;
use axum::routing::get;
use billing_client::v1;
use billing_env::VERSION;
use billing_explain::{deferral, facts::InvoiceFacts};
use billing_types::{
    AmountMinor, AttemptNumber, Currency, CustomerId, Day, InvoiceId, MethodId, OutOfBounds,
    Reference,
};
use jiff::{Timestamp, tz::TimeZone};
use serde::de::DeserializeOwned;
use utoipa::openapi::security::{Http, HttpAuthScheme, SecurityRequirement, SecurityScheme};
use utoipa::openapi::{self, Content, InfoBuilder, OpenApi, Ref, ResponseBuilder};
use utoipa_axum::routes;

use super::bodies::{
    ChargeRequest, ChargeResponse, CreditKind, CreditRequest, DebtRequest, Deferral, Invoice,
    PayNowResponse, Retries, Status, json,
};
use super::guard::{GuardedRouter, RouteRole};
use super::json_body::parse_json;
use super::problem::{DAY, Problem};
use super::request_body::read_body;
use crate::api::{Api, ApiError, ChargeCall, Debt, Events, Mandate};

const EVENTS_DEFAULT: usize = 100;
const EVENTS_MAX: usize = 1_000;
/// A day begins up to 14 hours earlier in the caller's time zone than in UTC.
const ZONE_AHEAD_MS_MAX: u64 = 14 * 3_600_000;
const DAY_LENGTH: Duration = Duration::from_hours(24);

type Id<T = String> = Result<Path<T>, PathRejection>;

/// The invoice's id, which is the idempotency key for good.
#[derive(utoipa::IntoParams)]
#[into_params(parameter_in = Path)]
#[expect(dead_code, reason = "it only describes the path")]
struct InvoicePath {
    /// Your id of the invoice, percent-encoded: 1 to 128 bytes of text.
    #[param(example = "inv-7")]
    id: String,
}

/// Returns the routes of the JSON API, each with the role that it needs, and `/openapi.json`.
pub fn router(api: Api) -> serde_json::Result<Router> {
    let routes = GuardedRouter::new()
        .route(RouteRole::Application, routes!(charge))
        .route(RouteRole::Reader, routes!(invoice))
        .route(RouteRole::Application, routes!(state_debt))
        .route(RouteRole::Application, routes!(pay_now))
        .route(RouteRole::Application, routes!(cancel))
        .route(RouteRole::Application, routes!(defer))
        .route(RouteRole::Application, routes!(lift_deferral))
        .route(RouteRole::Accounting, routes!(credit))
        .route(RouteRole::Reader, routes!(events));
    let description = with_common_parts(routes.description().clone());
    let description = serde_json::to_string_pretty(&description)? + "\n";
    let description = ([(CONTENT_TYPE, "application/json")], description);
    Ok(routes
        .unlisted_route(RouteRole::Reader, "/openapi.json", get(description))
        .finish(api))
}

/// Adds the title, the bearer token and the error responses that all routes have in common.
fn with_common_parts(mut description: OpenApi) -> OpenApi {
    let about = "Charges an invoice once. Every call is safe to repeat, at any worker.";
    let info = InfoBuilder::new().title("billingd").version(VERSION);
    description.info = info.description(Some(about)).build();
    let components = description.components.get_or_insert_default();
    let bearer = SecurityScheme::Http(Http::new(HttpAuthScheme::Bearer));
    components.add_security_scheme("token", bearer);
    let no_scopes: [&str; 0] = [];
    description.security = Some(vec![SecurityRequirement::new("token", no_scopes)]);
    let common = [
        ("400", "The request is invalid."),
        ("401", "The token is missing or unknown."),
        ("403", "The token lacks the role."),
        (
            "503",
            "Repeat this call. It says nothing about whether money has moved.",
        ),
    ];
    let operations = description
        .paths
        .paths
        .values_mut()
        .flat_map(|path| {
            [
                &mut path.get,
                &mut path.post,
                &mut path.put,
                &mut path.delete,
            ]
        })
        .flatten();
    for operation in operations {
        for (status, text) in common {
            let content = Content::new(Some(Ref::from_schema_name("Problem")));
            let response = ResponseBuilder::new()
                .description(text)
                .content("application/problem+json", content)
                .build();
            let responses = &mut operation.responses.responses;
            responses
                .entry(status.to_owned())
                .or_insert(openapi::RefOr::T(response));
        }
    }
    description
}

/// Returns the parameters of the path, or fails with status 400.
fn path<T>(id: Id<T>) -> Result<T, Problem> {
    Ok(id.map_err(|error| Problem::invalid(error.body_text()))?.0)
}

async fn read_json<T: DeserializeOwned>(request: Request) -> Result<T, Problem> {
    parse_json(&read_body(request, "application/json").await?)
}

/// Returns 200 for a paid or cancelled invoice, and 202 while a payment may still succeed or fail.
fn status_of(invoice: &Invoice) -> StatusCode {
    match invoice.status {
        Status::Paid | Status::Cancelled => StatusCode::OK,
        _ => StatusCode::ACCEPTED,
    }
}

/// Returns the conversion of a failed call into its response.
fn problem(api: &Api) -> impl Fn(ApiError) -> Problem {
    |error| Problem::of(error, api.now_ms())
}

/// Charges the invoice once.
///
/// Repeated and concurrent calls share one result. The charge goes on if you hang up.
#[utoipa::path(post, path = "/v1/invoices/{id}/charge", params(InvoicePath), request_body = ChargeRequest, responses(
    (status = 200, description = "The invoice is paid, now or before.", body = ChargeResponse),
    (status = 202, description = "A bank debit is running.", body = ChargeResponse),
    (status = 402, description = "The customer's bank has declined.", body = Problem, content_type = "application/problem+json"),
    (status = 409, description = "The invoice differs, or cannot be charged.", body = Problem, content_type = "application/problem+json"),
    (status = 413, description = "The body has more than 16 KiB.", body = Problem, content_type = "application/problem+json"),
    (status = 415, description = "The body is not JSON.", body = Problem, content_type = "application/problem+json"),
))]
async fn charge(State(api): State<Api>, id: Id, request: Request) -> Result<Response, Problem> {
    let call = charge_call(&path(id)?, &read_json(request).await?)?;
    let charged = api.charge(call).await.map_err(problem(&api))?;
    let answer = ChargeResponse {
        invoice: Invoice::new(charged.invoice, api.now_ms()),
        replayed: charged.replayed,
    };
    Ok(json(status_of(&answer.invoice), &answer))
}

/// Validates the body of a charge request for the invoice `id`.
fn charge_call(id: &str, asked: &ChargeRequest) -> Result<ChargeCall, Problem> {
    let mut call = ChargeCall::new(
        InvoiceId::new(id)?,
        CustomerId::new(&asked.customer)?,
        AmountMinor::new(asked.amount_minor)?,
        Currency::new(&asked.currency.to_ascii_uppercase())?,
    );
    call.method = asked
        .payment_method
        .as_deref()
        .map(MethodId::new)
        .transpose()?;
    call.mandate = asked.mandate.as_deref().map(Mandate::new).transpose()?;
    call.caller_retries = asked.retries == Retries::Caller;
    call.after_attempt = asked
        .after_attempt
        .map(|number| AttemptNumber::new(number.into()))
        .transpose()
        .map_err(|out| OutOfBounds {
            field: "after_attempt".into(),
            ..out
        })?;
    for (name, value) in [
        ("description", &asked.description),
        ("receipt_email", &asked.receipt_email),
        (
            "statement_descriptor_suffix",
            &asked.statement_descriptor_suffix,
        ),
    ] {
        call.details
            .set(name, value.as_deref().unwrap_or_default())?;
    }
    for (key, value) in &asked.metadata {
        call.set_metadata(key, value)?;
    }
    Ok(call)
}

/// States or corrects the debt, and charges nothing.
///
/// A correction names the revision that it replaces, so a late request cannot undo a newer one.
#[utoipa::path(put, path = "/v1/invoices/{id}", params(InvoicePath), request_body = DebtRequest, responses(
    (status = 200, description = "The invoice has this debt, now or before.", body = Invoice),
    (status = 409, description = "The invoice has another revision, or cannot be changed.", body = Problem, content_type = "application/problem+json"),
    (status = 413, description = "The body has more than 16 KiB.", body = Problem, content_type = "application/problem+json"),
    (status = 415, description = "The body is not JSON.", body = Problem, content_type = "application/problem+json"),
))]
async fn state_debt(State(api): State<Api>, id: Id, request: Request) -> Result<Response, Problem> {
    let id = path(id)?;
    let asked: DebtRequest = read_json(request).await?;
    let debt = Debt::new(
        InvoiceId::new(&id)?,
        CustomerId::new(&asked.customer)?,
        AmountMinor::new(asked.amount_minor)?,
        Currency::new(&asked.currency.to_ascii_uppercase())?,
    );
    let state = api
        .state_debt(debt, asked.replaces_revision.unwrap_or(0))
        .await
        .map_err(problem(&api))?;
    Ok(json(StatusCode::OK, &Invoice::new(state, api.now_ms())))
}

/// Reads the invoice with its balance.
#[utoipa::path(get, path = "/v1/invoices/{id}", params(InvoicePath), responses(
    (status = 200, description = "The invoice.", body = Invoice),
    (status = 409, description = "This worker is live, and the invoice was charged in test mode.", body = Problem, content_type = "application/problem+json"),
    (status = 404, description = "No invoice has this id.", body = Problem, content_type = "application/problem+json"),
))]
async fn invoice(State(api): State<Api>, id: Id) -> Result<Response, Problem> {
    let state = api.invoice(InvoiceId::new(&path(id)?)?).await;
    let invoice = Invoice::new(state.map_err(problem(&api))?, api.now_ms());
    Ok(json(StatusCode::OK, &invoice))
}

/// Lets the customer pay in your own payment form.
///
/// Returns the client secret of the invoice's own PaymentIntent. Retries wait for 30 minutes after the
/// last call. Then a worker cancels the PaymentIntent, unless it is paid or its debit is running.
#[utoipa::path(post, path = "/v1/invoices/{id}/pay-now", params(InvoicePath), responses(
    (status = 200, description = "The customer can pay.", body = PayNowResponse),
    (status = 404, description = "No invoice has this id.", body = Problem, content_type = "application/problem+json"),
    (status = 409, description = "The invoice cannot be paid.", body = Problem, content_type = "application/problem+json"),
))]
async fn pay_now(State(api): State<Api>, id: Id) -> Result<Response, Problem> {
    let offered = api.pay_now(InvoiceId::new(&path(id)?)?).await;
    let (form, state) = offered.map_err(problem(&api))?;
    let mut invoice = Invoice::new(state, api.now_ms());
    invoice.payment_intent = Some(form.object.to_string());
    let client_secret = form.client_secret;
    Ok(json(
        StatusCode::OK,
        &PayNowResponse {
            invoice,
            client_secret,
        },
    ))
}

/// Keeps the invoice from being charged before a day, as when the customer will transfer the money.
///
/// The debt stays open. `pay-now` still works, and no charge call or retry ends the wait.
#[utoipa::path(put, path = "/v1/invoices/{id}/deferral", params(InvoicePath), request_body = Deferral, responses(
    (status = 200, description = "No charge begins before that day.", body = Invoice),
    (status = 202, description = "The deferral is recorded, but a payment is open and goes on. Do not ask the customer to pay again before it ends.", body = Invoice),
    (status = 404, description = "No invoice has this id.", body = Problem, content_type = "application/problem+json"),
    (status = 409, description = "The invoice is paid or cancelled.", body = Problem, content_type = "application/problem+json"),
    (status = 413, description = "The body has more than 16 KiB.", body = Problem, content_type = "application/problem+json"),
    (status = 415, description = "The body is not JSON.", body = Problem, content_type = "application/problem+json"),
))]
async fn defer(State(api): State<Api>, id: Id, request: Request) -> Result<Response, Problem> {
    let id = InvoiceId::new(&path(id)?)?;
    let asked: Deferral = read_json(request).await?;
    let deferral = deferral::parse(&asked.until, &TimeZone::UTC, &asked.note)
        .map_err(|why| Problem::invalid(why).with_param(Some("until".into())))?;
    let state = api.defer(id, Some(deferral)).await.map_err(problem(&api))?;
    let is_open = InvoiceFacts::from(state.clone()).has_open_payment();
    let status = if is_open {
        StatusCode::ACCEPTED
    } else {
        StatusCode::OK
    };
    Ok(json(status, &Invoice::new(state, api.now_ms())))
}

/// Lifts the deferral. A charge call that it has ended or refused must be made again.
#[utoipa::path(delete, path = "/v1/invoices/{id}/deferral", params(InvoicePath), responses(
    (status = 200, description = "The invoice has no deferral.", body = Invoice),
    (status = 404, description = "No invoice has this id.", body = Problem, content_type = "application/problem+json"),
))]
async fn lift_deferral(State(api): State<Api>, id: Id) -> Result<Response, Problem> {
    let id = InvoiceId::new(&path(id)?)?;
    let state = api.defer(id, None).await.map_err(problem(&api))?;
    Ok(json(StatusCode::OK, &Invoice::new(state, api.now_ms())))
}

/// Cancels what is not paid, also at Stripe.
#[utoipa::path(post, path = "/v1/invoices/{id}/cancel", params(
    InvoicePath,
    ("even_if_unknown" = Option<bool>, Query, description = "Also cancels an id that no invoice has, so that no later call charges it."),
), responses(
    (status = 200, description = "The invoice is cancelled.", body = Invoice),
    (status = 202, description = "The cancellation is recorded, but a bank debit is running or Stripe has not answered. If the payment succeeds, the invoice goes to review.", body = Invoice),
    (status = 404, description = "No invoice has this id.", body = Problem, content_type = "application/problem+json"),
    (status = 409, description = "The invoice is paid, or in review.", body = Problem, content_type = "application/problem+json"),
))]
async fn cancel(
    State(api): State<Api>,
    id: Id,
    RawQuery(query): RawQuery,
) -> Result<Response, Problem> {
    let id = InvoiceId::new(&path(id)?)?;
    let query = query.unwrap_or_default();
    let flags: Vec<Result<bool, _>> = form_urlencoded::parse(query.as_bytes())
        .filter(|(name, _)| name == "even_if_unknown")
        .map(|(_, value)| value.parse())
        .collect();
    let state = match flags[..] {
        [] | [Ok(false)] => api.cancel(id, false).await,
        [Ok(true)] => api.cancel(id, true).await,
        _ => return Err(Problem::invalid("even_if_unknown must be true or false")),
    };
    let invoice = Invoice::new(state.map_err(problem(&api))?, api.now_ms());
    Ok(json(status_of(&invoice), &invoice))
}

/// Returns the time for an entry of a day such as `2026-12-01`: its start in UTC, or the present
/// time if it has not ended there. Midnight would put today's entry before today's charges. Refuses
/// a day that has begun nowhere yet.
fn entry_time(day: &str, now_ms: u64) -> Result<Timestamp, Problem> {
    let invalid =
        |what| Problem::invalid(format!("date must be {what}")).with_param(Some("date".into()));
    let start: Timestamp = Day::new(day)
        .ok()
        .and_then(|day| format!("{day}T00:00:00Z").parse().ok())
        .ok_or_else(|| invalid(DAY))?;
    if start.as_millisecond().unsigned_abs() > now_ms + ZONE_AHEAD_MS_MAX {
        return Err(invalid("today or an earlier day"));
    }
    let now = Timestamp::from_millisecond(now_ms.cast_signed()).unwrap_or(Timestamp::MAX);
    Ok(if start + DAY_LENGTH > now { now } else { start })
}

/// Records a transfer or a credit note.
///
/// Needs the role `accounting`. A repeat with the same id and contents changes nothing, even after
/// an operator has corrected the entry.
#[utoipa::path(put, path = "/v1/invoices/{id}/credits/{credit}", request_body = CreditRequest, params(
    InvoicePath,
    ("credit" = String, Path, description = "Your id of the transfer or credit note.", min_length = 1, max_length = 128, example = "tr-1"),
), responses(
    (status = 200, description = "It is recorded. For an unknown id it waits, with the status `awaiting_debt`.", body = Invoice),
    (status = 409, description = "The id has other contents or was struck or undone, or the credit note exceeds what is due.", body = Problem, content_type = "application/problem+json"),
    (status = 413, description = "The body has more than 16 KiB.", body = Problem, content_type = "application/problem+json"),
    (status = 415, description = "The body is not JSON.", body = Problem, content_type = "application/problem+json"),
))]
async fn credit(
    State(api): State<Api>,
    ids: Id<(String, String)>,
    request: Request,
) -> Result<Response, Problem> {
    let (id, credit) = path(ids)?;
    let asked: CreditRequest = read_json(request).await?;
    let kind = match asked.kind {
        CreditKind::Transfer => v1::EntryKind::Transfer,
        CreditKind::CreditNote => v1::EntryKind::CreditNote,
    };
    InvoiceId::new(&id)?;
    Reference::new(&credit).map_err(|out| OutOfBounds {
        field: "credit".into(),
        ..out
    })?;
    let mut entry = v1::RecordEntryRequest::new(&id, &credit, kind);
    entry.amount_minor = AmountMinor::new(asked.amount_minor)?.get().cast_signed();
    entry.currency = Currency::new(&asked.currency.to_ascii_uppercase())?.to_string();
    if asked.even_if_paid && kind != v1::EntryKind::CreditNote {
        let why = "even_if_paid is only for a credit note";
        return Err(Problem::invalid(why).with_param(Some("even_if_paid".into())));
    }
    if let Some(day) = &asked.date {
        let time = entry_time(day, api.now_ms())?;
        let at = entry.at.get_or_insert_default();
        at.seconds = time.as_second();
        at.nanos = time.subsec_nanosecond();
    }
    let mut action = v1::RecordAction::new(entry);
    action.day = asked.date.unwrap_or_default();
    action.even_if_paid = asked.even_if_paid;
    let state = api.record_action(action).await.map_err(problem(&api))?;
    Ok(json(StatusCode::OK, &Invoice::new(state, api.now_ms())))
}

/// Follows the changes of all invoices.
#[utoipa::path(get, path = "/v1/events", params(
    ("after" = Option<String>, Query, description = "The `cursor` of your last page or event. Without it: from the oldest event."),
    ("limit" = Option<u32>, Query, description = "The most events on the page. Without it: 100.", minimum = 1, maximum = 1000),
), responses(
    (status = 200, description = "A page, which can be empty although more follows.", body = Events),
    (status = 410, description = "A restore has lost the cursor's record.", body = Problem, content_type = "application/problem+json"),
))]
async fn events(State(api): State<Api>, RawQuery(query): RawQuery) -> Result<Response, Problem> {
    let mut after = String::new();
    let mut limit = EVENTS_DEFAULT;
    for (name, value) in form_urlencoded::parse(query.unwrap_or_default().as_bytes()) {
        match (&*name, value.parse()) {
            ("after", _) => after = value.into_owned(),
            ("limit", Ok(number @ 1..=EVENTS_MAX)) => limit = number,
            ("limit", _) => return Err(Problem::invalid("limit must be 1..=1000")),
            (other, _) => return Err(Problem::invalid(format!("{other} is no parameter"))),
        }
    }
    let page = api.events(after, limit).await.map_err(problem(&api))?;
    Ok(json(StatusCode::OK, &page))
}
