//! The HTTP API still has every route, parameter, status and field of the last release, and accepts
//! every request that it accepted. `process/api/manual.rs` checks that the worker follows the file.

use anyhow::{Context, Result};
use serde_json::{Value, json};

use crate::shared::openapi::{breaking_changes, check_last_release};

const TODAY: &str = include_str!("../../../docs/reference/openapi.json");

#[test]
fn the_http_api_of_the_last_release_is_still_there() -> Result<()> {
    check_last_release("openapi", TODAY)
}

#[test]
#[ignore = "long"]
fn only_additions_that_no_caller_notices_are_allowed() -> Result<()> {
    let released: Value = serde_json::from_str(TODAY)?;
    let events = "/paths/~1v1~1events/get";
    let request = "/components/schemas/CreditRequest";
    let response = "/components/schemas/Entry";
    let text = json!({ "type": "string" });
    let required = json!(["kind", "amount_minor", "currency", "id", "test", "note"]);
    for (is_allowed, object, key, value) in [
        (true, format!("{request}/properties"), "note", &text),
        (true, format!("{response}/properties"), "note", &text),
        (true, response.into(), "required", &required),
        (false, request.into(), "required", &required),
        (false, response.into(), "required", &json!(["id"])),
        (false, format!("{response}/properties"), "test", &text),
        (false, format!("{request}/properties"), "kind", &json!(null)),
        (
            false,
            format!("{events}/parameters/0"),
            "required",
            &json!(true),
        ),
        (
            false,
            format!("{events}/parameters/0/schema"),
            "maxLength",
            &json!(9),
        ),
        (false, format!("{events}/responses"), "410", &json!(null)),
        (false, "/paths".into(), "/v1/events", &json!({ "post": {} })),
    ] {
        let mut changed = released.clone();
        changed.pointer_mut(&object).context("no such object")?[key] = value.clone();
        let broken = breaking_changes(&released, &changed);
        assert_eq!(broken.is_empty(), is_allowed, "{object} {key}: {broken:?}");
    }
    Ok(())
}
