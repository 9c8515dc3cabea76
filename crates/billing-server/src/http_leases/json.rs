//! Reads the JSON body of a request, and writes that of a response.

use axum::extract::{FromRequest, Request};
use axum::response::{IntoResponse, Response};
use billing_observe::{BodyError, read_body};
use http::StatusCode;
use http::header::{CACHE_CONTROL, CONTENT_TYPE};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::bodies::invalid_field;
use super::problem::{Code, Problem};

const MEDIA_TYPE: &str = "application/json";
/// The largest request fits even if each of its characters is written as an escape.
const BODY_BYTES_MAX: usize = 4 * 1024;
/// A report may contain a stack trace, or a provider's error page.
const REPORT_BYTES_MAX: usize = 256 * 1024;
/// A batch may cost a node no more memory than a report.
const BATCH_BYTES_MAX: usize = REPORT_BYTES_MAX;
/// The lengths of the escapes in a JSON string: `\n`, `\u00e9`, and a surrogate pair.
const ESCAPE_BYTES: [usize; 3] = [2, 6, 12];

/// Returns a response with status 200 that no cache may keep.
pub fn response(body: &impl Serialize) -> Response {
    match serde_json::to_string(body) {
        Ok(text) => response_of_text(text),
        Err(_) => StatusCode::INTERNAL_SERVER_ERROR.into_response(),
    }
}

/// Like [`response`], for a body that is JSON already.
pub fn response_of_text(json: String) -> Response {
    let headers = [(CONTENT_TYPE, MEDIA_TYPE), (CACHE_CONTROL, "no-store")];
    (headers, json + "\n").into_response()
}

/// The body of a request: one JSON object with the fields of `T`.
pub struct JsonBody<T>(pub T);

impl<T: DeserializeOwned, S: Sync> FromRequest<S> for JsonBody<T> {
    type Rejection = Problem;

    async fn from_request(request: Request, _: &S) -> Result<JsonBody<T>, Problem> {
        parse(&read(request, BODY_BYTES_MAX).await?).map(JsonBody)
    }
}

/// Like [`JsonBody`], for several calls.
pub struct BatchBody<T>(pub T);

impl<T: DeserializeOwned, S: Sync> FromRequest<S> for BatchBody<T> {
    type Rejection = Problem;

    async fn from_request(request: Request, _: &S) -> Result<BatchBody<T>, Problem> {
        parse(&read(request, BATCH_BYTES_MAX).await?).map(BatchBody)
    }
}

/// Like [`JsonBody`], for a report that comes after money may have moved. Its strings may be long
/// or damaged.
pub struct ReportBody<T>(pub T);

impl<T: DeserializeOwned, S: Sync> FromRequest<S> for ReportBody<T> {
    type Rejection = Problem;

    async fn from_request(request: Request, _: &S) -> Result<ReportBody<T>, Problem> {
        let body = read(request, REPORT_BYTES_MAX).await?;
        parse(with_valid_strings(&body).as_bytes()).map(ReportBody)
    }
}

/// Replaces what serde refuses in a string. A control character becomes a space. A byte that is not
/// UTF-8, and the backslash of an invalid escape, become U+FFFD. For example, JavaScript writes half
/// a surrogate pair if a program has cut a text inside an emoji.
///
/// serde's byte strings are not enough. They refuse an invalid escape, such as the `C:\dir` that a
/// script has pasted into a report, and the payment would then not be recorded.
fn with_valid_strings(body: &[u8]) -> String {
    let text = String::from_utf8_lossy(body).replace(|c: char| c.is_ascii_control(), " ");
    let is_valid = |escape: &&str| serde_json::from_str::<char>(&format!("\"{escape}\"")).is_ok();
    let mut valid = String::with_capacity(text.len());
    let mut rest = text.as_str();
    while let Some(backslash) = rest.find('\\') {
        valid.push_str(&rest[..backslash]);
        rest = &rest[backslash..];
        let escape = ESCAPE_BYTES
            .into_iter()
            .filter_map(|length| rest.get(..length))
            .find(is_valid);
        valid.push_str(escape.unwrap_or("\u{fffd}"));
        rest = &rest[escape.map_or(1, str::len)..];
    }
    valid + rest
}

async fn read(request: Request, bytes_max: usize) -> Result<Vec<u8>, Problem> {
    // A caller that sends `?wait=10s` would otherwise not learn that it has no effect.
    if request.uri().query().is_some() {
        return Err(Problem::invalid("send the fields in the body, not a query"));
    }
    let body = read_body(request, MEDIA_TYPE, bytes_max).await;
    body.map_err(|error| match error {
        BodyError::OtherMediaType(why) => Problem::new(Code::UnsupportedMediaType, why),
        BodyError::TooLarge(why) => Problem::new(Code::TooLarge, why),
        BodyError::Unreadable(why) => Problem::invalid(why),
    })
}

fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, Problem> {
    // serde would also read a struct from a list.
    if !body.trim_ascii_start().starts_with(b"{") {
        return Err(Problem::invalid("the body must be a JSON object"));
    }
    let not_json = |error| Problem::invalid(format!("the body is not valid JSON: {error}"));
    let mut reader = serde_json::Deserializer::from_slice(body);
    let fields = serde_path_to_error::deserialize(&mut reader).map_err(|error| {
        // Only serde's message tells a wrong value from a missing, unknown or duplicate field.
        let message = error.inner().to_string();
        if !error.inner().is_data() {
            not_json(error.into_inner())
        } else if message.starts_with("invalid ") {
            invalid_field(&error.path().to_string())
        } else {
            Problem::invalid(message)
        }
    })?;
    reader.end().map_err(not_json)?;
    Ok(fields)
}
