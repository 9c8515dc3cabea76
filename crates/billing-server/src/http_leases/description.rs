//! Completes the OpenAPI file, whose routes and schemas come from the code that serves them.

use billing_env::VERSION;
use utoipa::openapi::security::{Http, HttpAuthScheme, SecurityRequirement, SecurityScheme};
use utoipa::openapi::{Content, InfoBuilder, OpenApi, Ref, ResponseBuilder};

use super::problem;

const ABOUT: &str = "Leases, which are locks that expire, and the permission to charge an invoice \
    once. Every node of a cluster answers every request. Name your ledger in the header \
    `Billing-Ledger`, and use only an answer whose header of that name has the same value.";
const COMMON_ERRORS: [(&str, &str); 7] = [
    ("400", "The request is invalid."),
    (
        "401",
        "The node checks roles, and does not know the caller.",
    ),
    ("403", "The caller lacks the role, or may be a web page."),
    (
        "413",
        "The body has more than 4 KiB, or 256 KiB for `finish`, `answer-look-up` and `batch`.",
    ),
    ("415", "The body is not JSON."),
    (
        "421",
        "The node has another ledger. Repeat the request at another node.",
    ),
    ("503", "Repeat the request at another node."),
];
/// Those of them that only a request with a body gets.
const BODY_ERRORS: [&str; 2] = ["413", "415"];

/// Adds the title, the bearer token and the error responses that all routes have in common.
pub fn with_common_parts(mut description: OpenApi) -> OpenApi {
    let info = InfoBuilder::new().title("billingd leases").version(VERSION);
    description.info = info.description(Some(ABOUT)).build();
    let components = description.components.get_or_insert_default();
    let bearer = SecurityScheme::Http(Http::new(HttpAuthScheme::Bearer));
    components.add_security_scheme("token", bearer);
    let no_scopes: [&str; 0] = [];
    description.security = Some(vec![SecurityRequirement::new("token", no_scopes)]);
    let paths = description.paths.paths.values_mut();
    for operation in paths.flat_map(|path| path.post.iter_mut().chain(&mut path.get)) {
        for (status, text) in COMMON_ERRORS {
            if operation.request_body.is_none() && BODY_ERRORS.contains(&status) {
                continue;
            }
            let content = Content::new(Some(Ref::from_schema_name("Problem")));
            let response = ResponseBuilder::new()
                .description(text)
                .content(problem::MEDIA_TYPE, content);
            let responses = &mut operation.responses.responses;
            responses.insert(status.to_owned(), response.into());
        }
    }
    description
}
