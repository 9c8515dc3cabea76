//! Turns an HTTP request into a view, an action or a sign-in.

use std::sync::Arc;

use axum::body::to_bytes;
use axum::extract::{Request, State};
use axum::response::{IntoResponse, Redirect, Response};
use billing_access::{Origin, STRANGER_REFUSAL};
use http::header::{AUTHORIZATION, CONTENT_TYPE, SET_COOKIE};
use http::{HeaderValue, Method, StatusCode, request::Parts, uri::Authority};
use jiff::tz::TimeZone;
use tonic::{Code, Status};

use crate::api::Api;
use crate::sign_ins::{PAGE_SECRET, SIGN_IN_TIME, SignInKey};
use crate::views::{self, layout, sign_in};
use crate::visit::{Fields, Visit, cookie, time_zone};
use crate::words::{sentence, status_sentence};
use crate::{Site, download, guard};

/// A larger form is refused with 413.
const FORM_BYTES_MAX: usize = 16 << 10;

/// Answers any request: checks where it comes from, routes it by its path, and adds the security
/// headers.
pub async fn respond(State(site): State<Arc<Site>>, request: Request) -> Response {
    let made = site
        .thread
        .clone()
        .run(async move { route(&site, request).await });
    let mut response = made
        .await
        .unwrap_or_else(|status| layout::error(None, &status));
    guard::add_response_headers(response.headers_mut());
    response
}

async fn route(site: &Site, request: Request) -> Response {
    let (head, body) = request.into_parts();
    let host = match guard::check(&site.options, &head.method, &head.headers) {
        Ok(host) => host,
        Err(why) => return (StatusCode::FORBIDDEN, why).into_response(),
    };
    let Some(origin) = head.extensions.get::<Origin>().cloned() else {
        return StatusCode::INTERNAL_SERVER_ERROR.into_response();
    };
    if origin.is_stranger {
        return (StatusCode::FORBIDDEN, sentence(STRANGER_REFUSAL)).into_response();
    }
    let Ok(body) = to_bytes(body, FORM_BYTES_MAX).await else {
        let why = "The form is too large or incomplete. Nothing was changed.";
        return (StatusCode::PAYLOAD_TOO_LARGE, why).into_response();
    };
    let form = Fields::parse(&body);
    let cookie = SignInCookie::read(site, &host, &head, &form);
    let authorization = head.headers.get(AUTHORIZATION).cloned();
    let needs_script = authorization.is_none() && cookie.lacks_page_secret();
    let api = Api {
        node: site.node.clone(),
        origin,
        authorization: cookie.authorization().or(authorization),
        seen: None,
    };
    let asset =
        |kind: &'static str, text: &'static str| ([(CONTENT_TYPE, kind)], text).into_response();
    let url = head.uri.path_and_query().map_or("/", |url| url.as_str());
    match (head.method.as_str(), head.uri.path()) {
        ("GET", "/page.css") => asset("text/css", include_str!("../assets/page.css")),
        ("GET", "/page.js") => asset("text/javascript", include_str!("../assets/page.js")),
        ("GET", "/icon.svg") => asset("image/svg+xml", include_str!("../assets/icon.svg")),
        ("GET", "/sign-in") => sign_in::form(StatusCode::OK, "/", "", None),
        ("POST", "/sign-in") => begin_sign_in(api, &cookie, &form).await,
        ("POST", "/sign-out") => cookie.replace(None, "/"),
        ("GET", _) if needs_script => sign_in::loader(),
        // The script asks for a download with a form, which can carry the page secret.
        ("GET" | "HEAD", _) | ("POST", "/action" | "/invoices.csv" | "/movements.csv") => {
            let shown = show(site, api, &head, url, &form).await;
            let is_action = head.method == Method::POST && head.uri.path() == "/action";
            let unsent = is_action.then_some(&form);
            shown.unwrap_or_else(|status| refuse(&status, &cookie, url, unsent))
        }
        _ => StatusCode::METHOD_NOT_ALLOWED.into_response(),
    }
}

async fn show(
    site: &Site,
    api: Api,
    head: &Parts,
    url: &str,
    form: &Fields,
) -> Result<Response, Status> {
    let visit = Visit {
        identity: api.identity().await?,
        is_current: api.catch_up(&*site.env.clock).await,
        node: api.status().await?,
        ledger: api.ledger().await,
        site,
        api,
        url,
        query: Fields::parse(head.uri.query().unwrap_or_default().as_bytes()),
        now_ms: site.env.clock.wall_ms(),
        zone: time_zone(&head.headers).unwrap_or(TimeZone::UTC),
        shown_versions: guard::header(&head.headers, "shown-versions").unwrap_or_default(),
    };
    let shown = match head.uri.path() {
        "/" => views::overview::show(&visit).await,
        "/invoices" => views::list::show(&visit).await,
        "/invoices.csv" => download::invoices(&visit).await,
        "/movements" => views::movements::show(&visit).await,
        "/movements.csv" => download::movements(&visit).await,
        "/search" => views::search::show(&visit).await,
        "/invoice" => views::invoice::show(&visit).await,
        "/cluster" => views::cluster::show(&visit).await,
        "/action" => views::action::show(&visit, form, head.method == Method::POST).await,
        _ => Err(Status::not_found("this address has no page")),
    };
    Ok(shown.unwrap_or_else(|status| layout::error(Some(&visit), &status)))
}

/// The response to a viewer whom the node does not let read. `unsent` is the form that the viewer
/// has posted, if any.
fn refuse(
    status: &Status,
    cookie: &SignInCookie<'_>,
    url: &str,
    unsent: Option<&Fields>,
) -> Response {
    match status.code() {
        Code::Unauthenticated => {
            cookie.end();
            let why = cookie
                .id
                .map_or("", |_| "Your sign-in has ended. Nothing was changed.");
            sign_in::form(StatusCode::UNAUTHORIZED, url, why, unsent)
        }
        Code::PermissionDenied => {
            sign_in::form(StatusCode::FORBIDDEN, url, &status_sentence(status), unsent)
        }
        _ => layout::error(None, status),
    }
}

async fn begin_sign_in(mut api: Api, cookie: &SignInCookie<'_>, form: &Fields) -> Response {
    let next = Some(form.get("next"))
        .filter(|next| is_own_url(next))
        .unwrap_or("/");
    let unsent = sign_in::has_unsent(form).then_some(form);
    let again = |why| sign_in::form(StatusCode::UNAUTHORIZED, next, why, unsent);
    let refused = || again("This node does not know that token.");
    if cookie.page_secret.is_none() {
        return again(
            "The sign-in needs JavaScript, and a browser that lets this site store data.",
        );
    }
    let Ok(mut bearer) = HeaderValue::try_from(format!("Bearer {}", form.get("token").trim()))
    else {
        return refused();
    };
    bearer.set_sensitive(true);
    api.authorization = Some(bearer);
    // The token must be valid by itself.
    api.origin.certificate = None;
    match api.identity().await {
        Ok(identity) if !identity.name.is_empty() => {
            let mut response = cookie.replace(api.authorization, next);
            if unsent.is_some() {
                // The browser then posts the fields again, and they only ask for the preview.
                *response.status_mut() = StatusCode::TEMPORARY_REDIRECT;
            }
            response
        }
        Err(status) if status.code() != Code::Unauthenticated => layout::error(None, &status),
        Ok(_) | Err(_) => refused(),
    }
}

/// Browsers read `//host` and `/\host` as another site, and skip tabs and line breaks.
fn is_own_url(url: &str) -> bool {
    matches!(url.as_bytes(), [b'/', b'a'..=b'z', ..])
        && url.bytes().all(|byte| byte.is_ascii_graphic())
}

struct SignInCookie<'a> {
    site: &'a Site,
    /// Contains the port, so that nodes on one machine do not replace each other's cookie.
    name: String,
    id: Option<u128>,
    /// The cookie counts only together with it.
    page_secret: Option<u128>,
    /// The page's script has made the request, whether it has a secret or not.
    is_from_script: bool,
}

impl<'a> SignInCookie<'a> {
    fn read(site: &'a Site, host: &Authority, head: &Parts, form: &Fields) -> SignInCookie<'a> {
        let prefix = if site.options.tls { "__Host-" } else { "" };
        let name = format!("{prefix}billingd-{}", host.port_u16().unwrap_or(0));
        let id = cookie(&head.headers, &name).and_then(|id| u128::from_str_radix(id, 16).ok());
        let header = guard::header(&head.headers, PAGE_SECRET);
        let page_secret = header.unwrap_or_else(|| form.get(PAGE_SECRET));
        SignInCookie {
            site,
            name,
            id,
            page_secret: u128::from_str_radix(page_secret, 16).ok(),
            is_from_script: header.is_some(),
        }
    }

    fn key(&self) -> Option<SignInKey> {
        Some(SignInKey {
            cookie: self.id?,
            page_secret: self.page_secret?,
        })
    }

    /// Whether the request has only the cookie of a sign-in, as when a viewer follows a link.
    fn lacks_page_secret(&self) -> bool {
        let is_known = |id| self.site.sign_ins.lock().has_cookie(id);
        !self.is_from_script && self.id.is_some_and(is_known)
    }

    fn authorization(&self) -> Option<HeaderValue> {
        self.site
            .sign_ins
            .lock()
            .authorization(self.key()?, self.site.env.clock.boottime())
    }

    fn end(&self) {
        if let Some(key) = self.key() {
            self.site.sign_ins.lock().end(key);
        }
    }

    /// Ends the present sign-in, begins another if there is a token, and redirects to `next`.
    fn replace(&self, authorization: Option<HeaderValue>, next: &str) -> Response {
        self.end();
        let Site {
            env,
            options,
            sign_ins,
            ..
        } = self.site;
        let proof = authorization.zip(self.page_secret);
        let (id, age_s) = proof.map_or((0, 0), |(authorization, page_secret)| {
            let key = SignInKey {
                cookie: u128::from_le_bytes(env.random.id()),
                page_secret,
            };
            sign_ins
                .lock()
                .begin(key, authorization, env.clock.boottime());
            (key.cookie, SIGN_IN_TIME.as_secs())
        });
        let name = &self.name;
        let secure = if options.tls { "; Secure" } else { "" };
        let cookie =
            format!("{name}={id:x}; Path=/; Max-Age={age_s}; HttpOnly; SameSite=Strict{secure}");
        ([(SET_COOKIE, cookie)], Redirect::to(next)).into_response()
    }
}
