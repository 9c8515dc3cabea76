//! The node's HTTP routes still have every parameter, status and field of the last release, and
//! accept every request that they accepted.

use anyhow::Result;

use crate::shared::openapi::check_last_release;

const LEASES_TODAY: &str = include_str!("../../docs/reference/openapi-leases.json");

#[test]
fn the_routes_of_the_last_release_are_still_there() -> Result<()> {
    check_last_release("openapi-leases", LEASES_TODAY)
}
