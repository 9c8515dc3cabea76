//! The form that asks for a token.

use axum::response::Response;
use http::{HeaderValue, StatusCode, header::WWW_AUTHENTICATE};
use maud::html;

use super::layout;
use crate::words::sentence;

/// Renders the sign-in form with the HTTP status `code`. After the sign-in, the browser goes to
/// `next`. `problem` may be empty.
pub fn form(code: StatusCode, next: &str, problem: &str) -> Response {
    let main = html! {
        form #sign-in .card.dialog method="post" action="/sign-in" {
            h1 { "Sign in" }
            @if !problem.is_empty() { p.banner.bad role="alert" { (sentence(problem)) } }
            input type="hidden" name="next" value=(next);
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
    let mut response = layout::page(None, code, "Sign in", main);
    response
        .headers_mut()
        .insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
    response
}
