//! The node's HTTP routes still have every released parameter, status and field, and accept every
//! request that they accepted.

use anyhow::Result;

use crate::shared::{features::HTTP_LEASES, openapi::check_releases};

const LEASES_TODAY: &str = include_str!("../../docs/reference/openapi-leases.json");

#[test]
fn the_lease_routes_of_every_release_are_still_there() -> Result<()> {
    check_releases(HTTP_LEASES, "openapi-leases.json", LEASES_TODAY)
}
