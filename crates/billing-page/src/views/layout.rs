//! The frame around every view. assets/page.js refreshes the elements with `data-live`.

use axum::response::{IntoResponse, Response};
use billing_explain::text::clean;
use http::StatusCode;
use maud::{DOCTYPE, Html, html};
use tonic::{Code, Status};

use super::banners;
use crate::visit::Visit;
use crate::words::status_sentence;

const NAVIGATION: [(&str, &str); 4] = [
    ("/", "Overview"),
    ("/invoices", "Invoices"),
    ("/movements", "Movements"),
    ("/cluster", "System"),
];

/// Renders a page with the cluster's banners, which the browser refreshes by itself.
pub fn live(visit: &Visit<'_>, title: &str, content: Html) -> Response {
    let main = html! {
        div.freshness {
            span #connection role="status" {}
            span #read-at data-live data-current[visit.is_current] {
                "Read at " (visit.local_time(visit.now_ms))
            }
            button #pause .plain type="button" hidden { "Pause updates" }
            noscript { a href="" { "Reload" } }
        }
        p #done .banner.good tabindex="-1" {
            "Your change is saved. This page shows the result."
        }
        div #banners data-live aria-live="polite" { (banners::all(visit)) }
        div #content data-live { (content) }
    };
    page(Some(visit), StatusCode::OK, title, main)
}

/// As [`live`], but without refreshes: for a view that is slow to read in a large ledger.
pub fn still(visit: &Visit<'_>, title: &str, content: Html) -> Response {
    let main = html! {
        div.freshness {
            span { "Read at " (visit.local_time(visit.now_ms)) ". This list does not update." }
            a href=(visit.url) { "Read it again" }
        }
        (banners::all(visit))
        (content)
    };
    page(Some(visit), StatusCode::OK, title, main)
}

/// Wraps `main` in the HTML document, with the menu and the footer. Without a `visit`, the page
/// shows nothing about the cluster.
pub fn page(visit: Option<&Visit<'_>>, code: StatusCode, title: &str, main: Html) -> Response {
    let document = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                meta name="color-scheme" content="light dark";
                title { (clean(title)) " · billingd" }
                link rel="icon" href="/icon.svg";
                link rel="stylesheet" href="/page.css";
                script type="module" src="/page.js" {}
            }
            body {
                header {
                    a.skip href="#main" { "Skip to content" }
                    a.brand href="/" { img src="/icon.svg" alt=""; "billingd" }
                    @if let Some(visit) = visit { (menu(visit)) }
                }
                main #main { @if let Some(visit) = visit { (test_mode(visit)) } (main) }
                @if let Some(Visit { node, .. }) = visit {
                    footer #footer data-live {
                        "Ledger " (node.ledger_id) " · node " (node.node_id)
                        " · billingd " (node.version)
                    }
                }
            }
        }
    };
    (code, axum::response::Html(document.into_string())).into_response()
}

/// A ledger stays live after its first charge with real money. The banner speaks only of workers,
/// because the ledger cannot know the mode of an application's own charge.
fn test_mode(visit: &Visit<'_>) -> Html {
    html! {
        div #test-mode data-live {
            @if !visit.ledger.live && visit.ledger.has_test_attempts {
                p { strong { "Test mode." } " Workers move no real money." }
            }
        }
    }
}

fn menu(visit: &Visit<'_>) -> Html {
    let path = visit.url.split('?').next();
    html! {
        span #mode data-live {
            @if visit.ledger.live { span.badge.good title="Charges move real money" { "Live" } }
        }
        nav aria-label="Main" {
            @for (to, name) in NAVIGATION {
                a href=(to) aria-current=[(path == Some(to)).then_some("page")] { (name) }
            }
        }
        form role="search" action="/search" {
            input type="search" name="q" required maxlength="512" autocapitalize="off"
                spellcheck="false" aria-label="Invoice, customer or payment"
                placeholder="Invoice, name, payment";
            button { "Search" }
        }
        div #viewer data-live {
            span {
                bdi { (clean(&visit.identity.name)) } " "
                small {
                    @if !visit.identity.roles_checked { "no sign-in needed" }
                    @else if visit.is_operator() { "operator" }
                    @else if visit.is_clerk() { "clerk" }
                    @else { "read only" }
                }
            }
            @if visit.api.authorization.is_some() {
                form method="post" action="/sign-out" { button.plain { "Sign out" } }
            } @else if !visit.is_operator() {
                a href="/sign-in" { "Sign in" }
            }
        }
    }
}

/// Renders the error page for a request that failed before it could change anything. The HTTP
/// status follows from the gRPC code.
pub fn error(visit: Option<&Visit<'_>>, status: &Status) -> Response {
    let (code, title) = match status.code() {
        Code::NotFound => (StatusCode::NOT_FOUND, "Not found"),
        Code::InvalidArgument => (StatusCode::BAD_REQUEST, "Not a valid request"),
        Code::PermissionDenied | Code::Unauthenticated => (StatusCode::FORBIDDEN, "Not allowed"),
        _ => (StatusCode::SERVICE_UNAVAILABLE, "The node cannot answer"),
    };
    let main = html! {
        div.card.dialog {
            h1 { (title) }
            p { (status_sentence(status)) " Nothing was changed." }
            p { a href="/" { "Go to the overview" } }
        }
    };
    page(visit, code, title, main)
}
