//! Reads the body of an HTTP request, up to a limit.

use axum::extract::Request;
use futures::StreamExt;
use http::header::CONTENT_TYPE;

/// Why a body was not read. Each case has a sentence for the caller.
#[derive(Debug)]
pub enum BodyError {
    OtherMediaType(String),
    TooLarge(String),
    /// The connection has failed, or its framing is wrong.
    Unreadable(String),
}

/// Reads the whole body, which must have this media type and at most `bytes_max` bytes.
pub async fn read_body(
    request: Request,
    media_type: &str,
    bytes_max: usize,
) -> Result<Vec<u8>, BodyError> {
    let has_media_type = request
        .headers()
        .get(CONTENT_TYPE)
        .and_then(|value| value.to_str().ok()?.split(';').next())
        .is_some_and(|named| named.trim().eq_ignore_ascii_case(media_type));
    if !has_media_type {
        let why = format!("send the body with `Content-Type: {media_type}`");
        return Err(BodyError::OtherMediaType(why));
    }
    let mut chunks = request.into_body().into_data_stream();
    let mut body = Vec::new();
    while let Some(chunk) = chunks.next().await {
        let chunk = chunk.map_err(|error| BodyError::Unreadable(error.to_string()))?;
        if body.len() + chunk.len() > bytes_max {
            let why = format!("a body has at most {bytes_max} bytes");
            return Err(BodyError::TooLarge(why));
        }
        body.extend_from_slice(&chunk);
    }
    Ok(body)
}
