//! Decides whether a request may go on: by its token's role, or without tokens by where it comes from.

use axum::body::Bytes;
use axum::extract::Request;
use axum::http::header::{AUTHORIZATION, HOST, ORIGIN};
use axum::http::uri::Authority;
use axum::http::{HeaderMap, Method, StatusCode};
use base64::prelude::{BASE64_STANDARD_NO_PAD, Engine};
use billing_access::{Access, Role};
use billing_env::loopback_or_insecure;
use futures::StreamExt;

use super::problem::Problem;

/// A longer body gets status 413.
const BODY_BYTES_MAX: usize = 16 * 1024;

/// Without `access`, the API accepts every program on this machine.
pub fn admit(access: Option<&Access>, request: &Request) -> Result<(), Problem> {
    let headers = request.headers();
    let Some(access) = access else {
        return admit_local(headers);
    };
    let token = headers.get(AUTHORIZATION).map(|header| header.as_bytes());
    let caller = token.and_then(|token| access.identify(None, Some(token)).ok());
    let caller = caller.ok_or_else(|| {
        let why = "send a token of this worker as `Authorization: Bearer TOKEN`";
        Problem::new(StatusCode::UNAUTHORIZED, "unauthorized", why)
    })?;
    // `/v1/invoices/{id}`. A slash within an id is still encoded here.
    let is_debt = request.uri().path().matches('/').count() == 3;
    let needed: &[Role] = match *request.method() {
        // Stripe's objects have more personal data than the ledger.
        _ if is_for_stripe(request) => &[Role::Application],
        Method::GET | Method::HEAD => &[Role::Application, Role::Accounting, Role::Reader],
        Method::PUT if !is_debt => &[Role::Accounting],
        _ => &[Role::Application],
    };
    match needed.iter().any(|role| caller.roles().contains(role)) {
        true => Ok(()),
        false => Err(forbidden(&format!(
            "this call needs the role {}",
            needed[0]
        ))),
    }
}

/// Whether the request is one of Stripe's API. Stripe has invoices and events too, so its libraries
/// are known by their header.
pub fn is_for_stripe(request: &Request) -> bool {
    let resource = request.uri().path().strip_prefix("/v1/");
    let resource = resource.and_then(|rest| rest.split('/').next());
    request.headers().contains_key("x-stripe-client-user-agent")
        || resource.is_some_and(|resource| !matches!(resource, "invoices" | "events"))
}

/// A web page in a browser on this machine can reach a loopback port, also under its own host name.
fn admit_local(headers: &HeaderMap) -> Result<(), Problem> {
    let text = |name| headers.get(name).and_then(|value| value.to_str().ok());
    let host = text(HOST.as_str()).and_then(|host| host.parse::<Authority>().ok());
    let is_local =
        |host: Authority| loopback_or_insecure(&format!("{}:0", host.host()), false).is_ok();
    if !host.is_some_and(is_local)
        || headers.contains_key(ORIGIN)
        || text("sec-fetch-site").is_some_and(|site| site != "none")
    {
        return Err(forbidden(
            "without tokens, the API serves only programs that call it as localhost, and no web page",
        ));
    }
    // Such a caller would take a test payment for real money.
    match text(AUTHORIZATION.as_str()).is_some_and(has_live_key) {
        true => Err(forbidden(
            "this worker is in test mode, and the request has a live key",
        )),
        false => Ok(()),
    }
}

/// Stripe takes its key as a bearer token, or as the user of basic authentication.
fn has_live_key(authorization: &str) -> bool {
    let credential = authorization.split_whitespace().last().unwrap_or_default();
    let basic = BASE64_STANDARD_NO_PAD.decode(credential.trim_end_matches('='));
    let is_live = |key: &str| key.contains("k_live_");
    is_live(authorization) || basic.is_ok_and(|it| is_live(&String::from_utf8_lossy(&it)))
}

fn forbidden(why: &str) -> Problem {
    Problem::new(StatusCode::FORBIDDEN, "forbidden", why)
}

/// Reads the body, which must have this media type.
pub async fn body_of(request: Request, media_type: &str) -> Result<Bytes, Problem> {
    let named = request.headers().get(axum::http::header::CONTENT_TYPE);
    let named = named.and_then(|value| value.to_str().ok()?.split(';').next());
    if !named.is_some_and(|named| named.trim().eq_ignore_ascii_case(media_type)) {
        let why = format!("send the body with `Content-Type: {media_type}`");
        return Err(Problem::new(
            StatusCode::UNSUPPORTED_MEDIA_TYPE,
            "unsupported_media_type",
            why,
        ));
    }
    let (mut chunks, mut body) = (request.into_body().into_data_stream(), Vec::new());
    while let Some(chunk) = chunks.next().await {
        let chunk = chunk.map_err(|error| Problem::invalid(error.to_string()))?;
        if body.len() + chunk.len() > BODY_BYTES_MAX {
            let why = format!("a body has at most {BODY_BYTES_MAX} bytes");
            return Err(Problem::new(
                StatusCode::PAYLOAD_TOO_LARGE,
                "too_large",
                why,
            ));
        }
        body.extend_from_slice(&chunk);
    }
    Ok(body.into())
}
