//! Reads the body of a request, up to a limit.

use axum::body::Bytes;
use axum::extract::Request;
use axum::http::header::CONTENT_TYPE;
use futures::StreamExt;

use super::problem::{Problem, ProblemKind};

const BODY_BYTES_MAX: usize = 16 * 1024;

/// Reads the whole body. Fails with status 415 if it has another media type, and with 413 if it is
/// longer than `BODY_BYTES_MAX`.
pub async fn read_body(request: Request, media_type: &str) -> Result<Bytes, Problem> {
    let has_media_type = request
        .headers()
        .get(CONTENT_TYPE)
        .and_then(|value| value.to_str().ok()?.split(';').next())
        .is_some_and(|named| named.trim().eq_ignore_ascii_case(media_type));
    if !has_media_type {
        let why = format!("send the body with `Content-Type: {media_type}`");
        return Err(Problem::new(ProblemKind::UnsupportedMediaType, why));
    }
    let mut chunks = request.into_body().into_data_stream();
    let mut body = Vec::new();
    while let Some(chunk) = chunks.next().await {
        let chunk = chunk.map_err(|error| Problem::invalid(error.to_string()))?;
        if body.len() + chunk.len() > BODY_BYTES_MAX {
            let why = format!("a body has at most {BODY_BYTES_MAX} bytes");
            return Err(Problem::new(ProblemKind::TooLarge, why));
        }
        body.extend_from_slice(&chunk);
    }
    Ok(body.into())
}
