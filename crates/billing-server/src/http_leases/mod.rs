//! Leases and own charges over HTTP and JSON. Each route calls the node's gRPC services in the
//! caller's name, so their roles and limits apply. Decides nothing about a lease or a charge. See
//! docs/reference/http-leases.md.

mod batch;
mod bodies;
mod charge_bodies;
mod charge_routes;
mod charge_state;
mod description;
mod due_routes;
mod event_routes;
mod guard;
mod invoice_routes;
mod json;
mod numbers;
mod payment_bodies;
mod problem;
mod routes;
mod services;

use std::sync::Arc;

use axum::Router;
use axum::middleware::from_fn_with_state;
use axum::routing::{any, get};
use billing_page::Options;

use crate::server::Serving;
use problem::{Code, Problem};
pub(crate) use services::Limits;
use services::Services;

/// Serves `/v1/leases/`, `/v1/charges/`, `/v1/events`, `/v1/batch` and `/openapi.json`. `options` has
/// the host names under which the web UI answers.
pub(crate) fn router(serving: &Serving, options: Options, limits: Limits) -> Router {
    let services = Services::new(serving, limits);
    let short_calls = routes::all()
        .merge(charge_routes::all())
        .merge(invoice_routes::all());
    let batch = batch::route(Router::from(short_calls.clone()).with_state(services.clone()));
    let (routes, description) = short_calls
        .merge(batch)
        .merge(due_routes::all())
        .merge(event_routes::all())
        .split_for_parts();
    let description = description::with_common_parts(description);
    let describe = move || async move { json::response(&description) };
    let unknown_path = async || Problem::new(Code::NotFound, "/openapi.json lists the routes");
    let unknown_method = async || {
        let why = "the header Allow lists the methods of this route";
        Problem::new(Code::MethodNotAllowed, why)
    };
    let own = guard::ThisNode {
        node: serving.node().clone(),
        page: options,
        ledger: serving.ledger(),
    };
    routes
        .route("/openapi.json", get(describe))
        .method_not_allowed_fallback(unknown_method)
        .route("/v1/leases", any(unknown_path))
        .route("/v1/leases/{*rest}", any(unknown_path))
        .route("/v1/charges", any(unknown_path))
        .route("/v1/charges/{*rest}", any(unknown_path))
        .layer(from_fn_with_state(Arc::new(own), guard::check))
        .with_state(services)
}
