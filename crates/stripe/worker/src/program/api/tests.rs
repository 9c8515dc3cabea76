//! Sends requests to the API's router with a token of each role. No worker runs behind the router.

use std::collections::BTreeSet;

use anyhow::Context;
use axum::body::{Body, to_bytes};
use axum::http::header::{ALLOW, AUTHORIZATION};
use axum::response::Response;
use billing_access::{Identity, Role};
use billing_env::Env;
use hyper::service::Service;
use hyper_util::service::TowerToHyperService;

use super::*;

const ROLES: [Role; 4] = [
    Role::Application,
    Role::Accounting,
    Role::Reader,
    Role::Node,
];
const APPLICATION: &[Role] = &[Role::Application];
const ACCOUNTING: &[Role] = &[Role::Accounting];
/// The role `node` includes `reader`.
const READERS: &[Role] = &ROLES;

/// The routes of the OpenAPI file, and the roles that may use each.
const LISTED_ROUTES: [(&str, &[Role]); 9] = [
    ("POST /v1/invoices/{id}/charge", APPLICATION),
    ("GET /v1/invoices/{id}", READERS),
    ("PUT /v1/invoices/{id}", APPLICATION),
    ("POST /v1/invoices/{id}/pay-now", APPLICATION),
    ("POST /v1/invoices/{id}/cancel", APPLICATION),
    ("PUT /v1/invoices/{id}/deferral", APPLICATION),
    ("DELETE /v1/invoices/{id}/deferral", APPLICATION),
    ("PUT /v1/invoices/{id}/credits/{credit}", ACCOUNTING),
    ("GET /v1/events", READERS),
];

const OTHER_ROUTES: [(&str, &[Role]); 5] = [
    ("GET /openapi.json", READERS),
    ("HEAD /v1/invoices/{id}", READERS),
    ("PUT /v1/invoices/a%2Fcredits%2Fb", APPLICATION),
    ("POST /v1/payment_intents", APPLICATION),
    ("GET /v1/customers/cus_1", APPLICATION),
];

struct TestApi {
    router: Router,
    tokens: Vec<(Role, String)>,
}

impl TestApi {
    fn new() -> Result<TestApi> {
        let env = Env::real();
        let mut file = TokenFile::default();
        let mut tokens = Vec::new();
        for role in ROLES {
            let (token, _) = file.create(Identity::new(role.as_str(), [role])?, &*env.random);
            tokens.push((role, token));
        }
        let access = Arc::new(Access::new(file, None));
        // Without its queue, the API answers every call with 503.
        let (api, _) = Api::new(env.clock);
        let router = router(api, Some(access), None, ApiMetrics::new())?;
        Ok(TestApi { router, tokens })
    }

    /// `line` is a method and a path, whose parameters get their names as values.
    async fn send(&self, line: &str, token: &str) -> Result<Response> {
        let (method, path) = line.split_once(' ').context("no path")?;
        let request = Request::builder()
            .method(method)
            .uri(path.replace(['{', '}'], ""))
            .header(AUTHORIZATION, format!("Bearer {token}"))
            .body(Body::empty())?;
        let service = TowerToHyperService::new(self.router.clone());
        Ok(service.call(request).await?)
    }
}

#[tokio::test]
async fn each_route_admits_only_its_roles() -> Result<()> {
    let api = TestApi::new()?;
    for (line, admitted) in LISTED_ROUTES.into_iter().chain(OTHER_ROUTES) {
        assert_eq!(api.send(line, "wrong").await?.status(), 401, "{line}");
        for (role, token) in &api.tokens {
            let status = api.send(line, token).await?.status().as_u16();
            if admitted.contains(role) {
                assert!(
                    [200, 400, 415, 503].contains(&status),
                    "{line}, {role}: {status}"
                );
            } else {
                assert_eq!(status, 403, "{line}, {role}");
            }
        }
    }
    Ok(())
}

#[tokio::test]
async fn the_table_of_roles_has_every_route_of_the_openapi_file() -> Result<()> {
    let api = TestApi::new()?;
    let response = api.send("GET /openapi.json", &api.tokens[0].1).await?;
    let body = to_bytes(response.into_body(), usize::MAX).await?;
    let description: serde_json::Value = serde_json::from_slice(&body)?;
    let mut described = BTreeSet::new();
    for (path, methods) in description["paths"].as_object().context("no paths")? {
        for method in methods.as_object().context("no methods")?.keys() {
            described.insert(format!("{} {path}", method.to_uppercase()));
        }
    }
    let listed = LISTED_ROUTES.map(|(line, _)| line.to_owned());
    assert_eq!(described, BTreeSet::from(listed));
    Ok(())
}

#[tokio::test]
async fn an_unknown_path_or_method_is_refused_for_every_role() -> Result<()> {
    let api = TestApi::new()?;
    // These roles get the status, and all others 403.
    for (line, roles, status, allow) in [
        ("GET /nothing", READERS, 404, None),
        ("POST /nothing", APPLICATION, 404, None),
        ("PUT /nothing", ACCOUNTING, 404, None),
        ("PUT /v1/events/1", APPLICATION, 404, None),
        ("PUT /v1/invoices/a/b", ACCOUNTING, 404, None),
        ("GET /v1/invoices/a/charge", READERS, 405, Some("POST")),
        ("PUT /v1/invoices/a/charge", ACCOUNTING, 405, Some("POST")),
        (
            "POST /v1/invoices/a/credits/b",
            APPLICATION,
            405,
            Some("PUT"),
        ),
        (
            "DELETE /v1/invoices/a",
            APPLICATION,
            405,
            Some("GET,HEAD,PUT"),
        ),
        ("PUT /openapi.json", ACCOUNTING, 405, Some("GET,HEAD")),
    ] {
        assert_eq!(api.send(line, "wrong").await?.status(), 401, "{line}");
        for (role, token) in &api.tokens {
            let response = api.send(line, token).await?;
            let wanted = if roles.contains(role) { status } else { 403 };
            assert_eq!(response.status(), wanted, "{line}, {role}");
            let allowed = response
                .headers()
                .get(ALLOW)
                .map(|methods| methods.to_str());
            assert_eq!(allowed.transpose()?, allow, "{line}, {role}");
        }
    }
    Ok(())
}
