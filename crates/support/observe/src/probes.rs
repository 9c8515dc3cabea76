//! Answers the probes of supervisors and load balancers. A probe needs no identity.

use axum::Router;
use axum::routing::get;
use http::StatusCode;

/// Serves `/livez`, which always succeeds, and `/readyz`. When `ready` returns a reason, `/readyz`
/// answers with status 503 and that reason.
pub fn probes<F>(ready: impl Fn() -> F + Clone + Send + Sync + 'static) -> Router
where
    F: Future<Output = Result<(), &'static str>> + Send,
{
    let readyz = move || async move {
        let not_ready = |why| {
            (
                StatusCode::SERVICE_UNAVAILABLE,
                format!("not ready: {why}\n"),
            )
        };
        ready().await.map(|()| "ok\n").map_err(not_ready)
    };
    Router::new()
        .route("/livez", get("ok\n"))
        .route("/readyz", get(readyz))
}
