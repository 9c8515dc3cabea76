//! Reads the body of a request, up to a limit.

use axum::body::Bytes;
use axum::extract::Request;
use billing_observe::BodyError;

use super::problem::{Problem, ProblemKind};

const BODY_BYTES_MAX: usize = 16 * 1024;

/// Reads the whole body. Fails with status 415 if it has another media type, and with 413 if it is
/// longer than `BODY_BYTES_MAX`.
pub async fn read_body(request: Request, media_type: &str) -> Result<Bytes, Problem> {
    let body = billing_observe::read_body(request, media_type, BODY_BYTES_MAX).await;
    body.map(Bytes::from).map_err(|error| match error {
        BodyError::OtherMediaType(why) => Problem::new(ProblemKind::UnsupportedMediaType, why),
        BodyError::TooLarge(why) => Problem::new(ProblemKind::TooLarge, why),
        BodyError::Unreadable(why) => Problem::invalid(why),
    })
}
