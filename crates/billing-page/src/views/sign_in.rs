//! The form that asks for a token, and the page for a request that has only a sign-in's cookie.

use axum::response::Response;
use http::{HeaderValue, StatusCode, header::WWW_AUTHENTICATE};
use maud::{Html, html};

use super::layout;
use crate::sign_ins::PAGE_SECRET;
use crate::visit::Fields;
use crate::words::sentence;

/// The field with which a posted form only asks to be shown again.
const PREVIEW: &str = "preview";

/// Whether a posted sign-in has the fields of an action's form too.
pub fn has_unsent(fields: &Fields) -> bool {
    !fields.get(PREVIEW).is_empty()
}

/// Renders the sign-in form with the HTTP status `code`. After the sign-in, the browser goes to
/// `next`. `problem` may be empty. The sign-in carries the fields of an `unsent` form along.
pub fn form(code: StatusCode, next: &str, problem: &str, unsent: Option<&Fields>) -> Response {
    let main = html! {
        form #sign-in .card.dialog method="post" action="/sign-in" {
            h1 { "Sign in" }
            @if !problem.is_empty() { p.banner.bad role="alert" { (sentence(problem)) } }
            input type="hidden" name="next" value=(next);
            @if let Some(fields) = unsent {
                p.banner.warn {
                    "Nothing was saved. After the sign-in, your form comes back with its values."
                }
                input type="hidden" name=(PREVIEW) value="1";
                @for (name, value) in fields.iter() {
                    @if !matches!(name, "next" | "token" | PREVIEW | PAGE_SECRET) {
                        input type="hidden" name=(name) value=(value);
                    }
                }
            }
            label {
                "Token"
                input type="password" name="token" required autofocus
                    autocomplete="current-password" aria-describedby="hint";
            }
            p #hint .note {
                "Paste the content of your token file, such as " code { "setup/ana.token" }
                ". Your operator got it from " code { "billingctl cluster setup" }
                ", or creates one with " code { "billingctl token create" } ". "
                "A browser with a client certificate needs no token."
            }
            div.buttons { button.primary { "Sign in" } }
        }
    };
    challenge(code, "Sign in", main)
}

/// Renders a page without data. assets/page.js asks for its URL again with the page secret, and
/// shows the answer in its place.
pub fn loader() -> Response {
    let main = html! {
        p #loader role="status" {}
        noscript { p { "A sign-in needs JavaScript." } }
    };
    challenge(StatusCode::UNAUTHORIZED, "Loading", main)
}

fn challenge(code: StatusCode, title: &str, main: Html) -> Response {
    let mut response = layout::page(None, code, title, main);
    response
        .headers_mut()
        .insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
    response
}
