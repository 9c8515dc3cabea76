//! Identifies the caller of a request, and checks the caller's role. With a token file, a request
//! needs a token. Without one, it must come from a program of the worker's Unix user, or of root.

use std::sync::Arc;

use axum::extract::Request;
use axum::http::header::{AUTHORIZATION, HOST, ORIGIN};
use axum::http::uri::Authority;
use axum::http::{HeaderMap, Method};
use axum::middleware::{Next, from_fn};
use axum::response::Response;
use axum::routing::MethodRouter;
use axum::{Extension, Router};
use base64::prelude::{BASE64_STANDARD_NO_PAD, Engine};
use billing_access::{Access, Origin, Principal, Role};
use billing_env::loopback_or_insecure;
use utoipa::openapi::OpenApi;
use utoipa_axum::router::{OpenApiRouter, UtoipaMethodRouter};

use super::problem::{Problem, ProblemKind};
use crate::api::Api;

/// The role that a caller's token needs for a route.
#[derive(Clone, Copy, Debug)]
pub enum RouteRole {
    Application,
    Accounting,
    /// For reads, which `application` and `accounting` may make too.
    Reader,
}

impl RouteRole {
    /// The roles that pass. A refusal names the first.
    fn accepted(self) -> &'static [Role] {
        match self {
            RouteRole::Application => &[Role::Application],
            RouteRole::Accounting => &[Role::Accounting],
            RouteRole::Reader => &[Role::Application, Role::Accounting, Role::Reader],
        }
    }
}

/// The sender of a request.
#[derive(Clone)]
pub enum Caller {
    /// A program on this machine, at a worker without a token file. It may use every route.
    Local,
    Token(Arc<Principal>),
}

impl Caller {
    /// Identifies the caller by its token, or fails with status 401. Without `access`, it accepts
    /// only a program that calls the worker as localhost. Another Unix user, a web page or a live
    /// Stripe key then gets 403.
    pub fn identify(access: Option<&Access>, request: &Request) -> Result<Caller, Problem> {
        let origin = request.extensions().get::<Origin>();
        if origin.is_some_and(|origin| origin.is_stranger) {
            let why = "this worker serves only the Unix user who runs it, and root. To serve others, \
                start it with --api-token-hashes, or trust everybody with --insecure";
            return Err(Problem::new(ProblemKind::Forbidden, why));
        }
        let headers = request.headers();
        let Some(access) = access else {
            check_local_program(headers)?;
            return Ok(Caller::Local);
        };
        headers
            .get(AUTHORIZATION)
            .and_then(|token| access.identify(None, Some(token.as_bytes())).ok())
            .map(Caller::Token)
            .ok_or_else(|| {
                let why = "send a token of this worker as `Authorization: Bearer TOKEN`";
                Problem::new(ProblemKind::Unauthorized, why)
            })
    }

    /// Fails with status 403 if the caller's token lacks the role. A local caller has every role.
    pub fn check_role(&self, needed: RouteRole) -> Result<(), Problem> {
        let Caller::Token(principal) = self else {
            return Ok(());
        };
        let accepted = needed.accepted();
        if accepted.iter().any(|role| principal.roles().contains(role)) {
            Ok(())
        } else {
            let why = format!("this call needs the role {}", accepted[0]);
            Err(Problem::new(ProblemKind::Forbidden, why))
        }
    }
}

/// A router that takes a route only together with its role.
///
/// An outer layer must put the [`Caller`] into the request's extensions. A request without one gets
/// status 500, and reaches no handler.
pub struct GuardedRouter(OpenApiRouter<Api>);

impl GuardedRouter {
    pub fn new() -> GuardedRouter {
        GuardedRouter(OpenApiRouter::new())
    }

    /// Adds a route that needs `role`, and adds its description to the OpenAPI file.
    pub fn route(self, role: RouteRole, route: UtoipaMethodRouter<Api>) -> GuardedRouter {
        let (schemas, paths, handler) = route;
        GuardedRouter(self.0.routes((schemas, paths, guarded(role, handler))))
    }

    /// Adds a route that needs `role`, and that the OpenAPI file does not list.
    pub fn unlisted_route(
        self,
        role: RouteRole,
        path: &str,
        handler: MethodRouter<Api>,
    ) -> GuardedRouter {
        GuardedRouter(self.0.route(path, guarded(role, handler)))
    }

    /// The OpenAPI description of the routes so far.
    pub fn description(&self) -> &OpenApi {
        self.0.get_openapi()
    }

    /// Returns the router, which answers an unknown path with 404 and an unknown method with 405. A
    /// caller who lacks the role of similar routes gets 403 instead.
    pub fn finish(self, api: Api) -> Router {
        let unknown_path = async |Extension(caller): Extension<Caller>, request: Request| {
            let why = "/openapi.json lists the routes. A slash within an id is %2F";
            refuse_unrouted(&caller, &request, ProblemKind::UnknownPath, why)
        };
        let unknown_method = async |Extension(caller): Extension<Caller>, request: Request| {
            let why = "the header Allow lists the methods of this route";
            refuse_unrouted(&caller, &request, ProblemKind::MethodNotAllowed, why)
        };
        Router::from(self.0)
            .fallback(unknown_path)
            .method_not_allowed_fallback(unknown_method)
            .with_state(api)
    }
}

/// Checks the caller's role before `handler` runs.
fn guarded(role: RouteRole, handler: MethodRouter<Api>) -> MethodRouter<Api> {
    let check = move |caller: Extension<Caller>, request: Request, next: Next| async move {
        caller.check_role(role)?;
        Ok::<Response, Problem>(next.run(request).await)
    };
    handler.route_layer(from_fn(check))
}

/// Refuses a request that matches no route: with 403 if the caller lacks the role of the routes
/// that it resembles, and otherwise as `kind`. This chooses between refusals, and admits nothing.
fn refuse_unrouted(caller: &Caller, request: &Request, kind: ProblemKind, why: &str) -> Problem {
    // As in `/v1/invoices/{id}`. A slash within an id is still encoded here.
    let has_three_segments = request.uri().path().matches('/').count() == 3;
    let role = match *request.method() {
        Method::GET | Method::HEAD => RouteRole::Reader,
        Method::PUT if !has_three_segments => RouteRole::Accounting,
        _ => RouteRole::Application,
    };
    match caller.check_role(role) {
        Ok(()) => Problem::new(kind, why),
        Err(forbidden) => forbidden,
    }
}

/// Fails unless the request comes from a program that calls this worker as localhost, without a
/// live key. A loopback port is not enough: a web page in a browser on this machine can reach it,
/// also under the page's own host name.
fn check_local_program(headers: &HeaderMap) -> Result<(), Problem> {
    let text = |name| headers.get(name).and_then(|value| value.to_str().ok());
    let host = text(HOST.as_str()).and_then(|host| host.parse::<Authority>().ok());
    let is_local =
        |host: Authority| loopback_or_insecure(&format!("{}:0", host.host()), false).is_ok();
    if !host.is_some_and(is_local)
        || headers.contains_key(ORIGIN)
        || text("sec-fetch-site").is_some_and(|site| site != "none")
    {
        let why = "without tokens, the API serves only programs that call it as localhost, and no web page";
        return Err(Problem::new(ProblemKind::Forbidden, why));
    }
    // A worker without tokens is in test mode. This caller would take a test payment for real
    // money.
    if text(AUTHORIZATION.as_str()).is_some_and(has_live_key) {
        let why = "this worker is in test mode, and the request has a live key";
        return Err(Problem::new(ProblemKind::Forbidden, why));
    }
    Ok(())
}

/// Whether an `Authorization` header has a live key of Stripe: as a bearer token, or as the user
/// of basic authentication.
fn has_live_key(authorization: &str) -> bool {
    let credential = authorization.split_whitespace().last().unwrap_or_default();
    let basic = BASE64_STANDARD_NO_PAD.decode(credential.trim_end_matches('='));
    let is_live = |key: &str| key.contains("k_live_");
    is_live(authorization) || basic.is_ok_and(|user| is_live(&String::from_utf8_lossy(&user)))
}
